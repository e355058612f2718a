//! A Redis server that a test may kill, pause and restore.

use std::{
    fs, io,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::{
    data_folder::DataFolder,
    install::{InstallError, ServerPrograms},
    ports::ReservedPort,
    process::{Process, ProcessSpec},
    readiness,
    servers::{Server, StartError},
};

const READY_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// After this time the server is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// A Redis server without a password and always on the same port. It saves its data only on SAVE, and loads the last
/// saved data when it starts.
#[derive(Debug)]
pub struct PrivateRedis {
    // In this order: the process must end before the data folder is dropped, which waits for it.
    process: Mutex<Arc<Process>>,
    program: PathBuf,
    port: ReservedPort,
    data_folder: DataFolder,
}

impl PrivateRedis {
    /// Starts the server.
    ///
    /// # Errors
    /// Returns an error if Redis is not installed or fails to start.
    pub async fn start() -> Result<Self, StartError> {
        let programs = ServerPrograms::find(&[Server::Redis].into()).map_err(InstallError::Missing)?;
        let data_folder =
            DataFolder::temporary(None).map_err(|source| StartError::folder(&std::env::temp_dir(), source))?;
        let port = ReservedPort::reserve_any().map_err(StartError::NoPort)?;
        let spawned = Process::spawn(spec(&programs.redis, &port, &data_folder), &data_folder.reaper);
        let process = Mutex::new(Arc::new(spawned.map_err(crate::servers::ServerError::from)?));
        let redis = Self { process, program: programs.redis, port, data_folder };
        redis.wait_until_ready().await;
        Ok(redis)
    }

    /// Returns the URL.
    pub fn url(&self) -> String {
        format!("redis://{}/0", self.port.address())
    }

    /// Returns the port on the loopback interface.
    pub fn port(&self) -> u16 {
        self.port.port()
    }

    /// Kills the server (SIGKILL) and returns when it is gone.
    pub async fn kill(&self) {
        let process = self.process();
        process.kill();
        process.wait_exit().await;
    }

    /// Suspends the server (SIGSTOP). Connections stay open, but it doesn't respond.
    pub fn pause(&self) {
        self.process().pause();
    }

    /// Resumes the paused server.
    pub fn resume(&self) {
        self.process().resume();
    }

    /// Restarts the server with the last saved data. Stops it first if it is running.
    ///
    /// # Panics
    /// Panics if the server doesn't start.
    pub async fn restart(&self) {
        self.process().stop(STOP_TIMEOUT).await;
        let spawned = Process::spawn(spec(&self.program, &self.port, &self.data_folder), &self.data_folder.reaper);
        let process = spawned.unwrap_or_else(|error| panic!("test Redis failed to restart: {error}"));
        *self.process.lock().expect("nothing panics while it holds the lock") = Arc::new(process);
        self.wait_until_ready().await;
    }

    /// Runs a command without quoted arguments and returns the reply in wire format (RESP 2).
    ///
    /// # Panics
    /// Panics if the server is unavailable or returns an error.
    pub async fn command(&self, words: &str) -> String {
        let reply = self.query(words).await.unwrap_or_else(|error| panic!("test Redis, {words:?}: {error}"));
        assert!(!reply.starts_with('-'), "test Redis, {words:?}: {reply}");
        reply
    }

    /// Makes this server a replica of another one, and waits until it has all data.
    ///
    /// # Panics
    /// Panics if the replica is not in sync after a minute.
    pub async fn replicate_from(&self, master: &Self) {
        self.command(&format!("REPLICAOF 127.0.0.1 {}", master.port())).await;
        let in_sync = async {
            let mut ticks = tokio::time::interval(POLL_INTERVAL);
            loop {
                ticks.tick().await;
                let info = self.command("INFO replication").await;
                if info.contains("master_link_status:up") && info.contains("master_sync_in_progress:0") {
                    return;
                }
            }
        };
        tokio::time::timeout(READY_TIMEOUT, in_sync).await.expect("the replica is in sync within a minute");
    }

    /// Makes this server a master again. It keeps its data.
    ///
    /// # Panics
    /// Panics if the server is unavailable.
    pub async fn promote(&self) {
        self.command("REPLICAOF NO ONE").await;
    }

    /// Returns the last saved data.
    ///
    /// # Errors
    /// Returns an error if nothing was saved.
    pub fn dump(&self) -> io::Result<Vec<u8>> {
        fs::read(self.dump_file())
    }

    /// Replaces the last saved data. `None` removes it.
    ///
    /// # Errors
    /// Returns an error if the file can't be written.
    pub fn restore_dump(&self, data: Option<&[u8]>) -> io::Result<()> {
        match (data, fs::exists(self.dump_file())?) {
            (Some(data), _) => fs::write(self.dump_file(), data),
            (None, true) => fs::remove_file(self.dump_file()),
            (None, false) => Ok(()),
        }
    }

    fn dump_file(&self) -> PathBuf {
        self.data_folder.server_dir(Server::Redis).join("dump.rdb")
    }

    fn process(&self) -> Arc<Process> {
        Arc::clone(&self.process.lock().expect("nothing panics while it holds the lock"))
    }

    async fn wait_until_ready(&self) {
        let ready = readiness::wait_until_ready(&self.process(), READY_TIMEOUT, || self.check_ready()).await;
        ready.unwrap_or_else(|error| panic!("test Redis not ready: {error}"));
    }

    async fn check_ready(&self) -> io::Result<()> {
        let reply = self.query("PING").await?;
        if reply == "+PONG" { Ok(()) } else { Err(io::Error::other(reply)) }
    }

    /// Runs an inline command and returns the reply in wire format (RESP 2).
    async fn query(&self, words: &str) -> io::Result<String> {
        let mut stream = TcpStream::connect(self.port.address()).await?;
        stream.write_all(format!("{words}\r\nQUIT\r\n").as_bytes()).await?;
        let mut reply = String::new();
        stream.read_to_string(&mut reply).await?;
        let reply_text = reply.strip_suffix("+OK\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok(reply_text.trim_end().to_owned())
    }
}

fn spec(program: &std::path::Path, port: &ReservedPort, data_folder: &DataFolder) -> ProcessSpec {
    let dir = data_folder.server_dir(Server::Redis);
    let number = port.port().to_string();
    let args = ["--bind", "127.0.0.1", "--port", &number, "--save", "", "--repl-diskless-sync-delay", "0"];
    let args = args.into_iter().map(str::to_owned).collect();
    ProcessSpec { args, dir, ..ProcessSpec::new("redis", program, data_folder.log(Server::Redis)) }
}
