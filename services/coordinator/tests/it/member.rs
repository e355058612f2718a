//! Member processes, their log events, and clients for them.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    path::PathBuf,
    process::{Child, Command, ExitStatus, Stdio},
    sync::{
        atomic::{AtomicU16, Ordering},
        mpsc,
    },
    time::{Duration, Instant},
};

use consensus::api::etcdserverpb::{PutRequest, RangeRequest, StatusRequest, StatusResponse};
use coordinator::proto::{
    etcdserverpb::{
        auth_client::AuthClient, cluster_client::ClusterClient, kv_client::KvClient, lease_client::LeaseClient,
        maintenance_client::MaintenanceClient, watch_client::WatchClient,
    },
    v3electionpb::election_client::ElectionClient,
    v3lockpb::lock_client::LockClient,
};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde_json::Value;
use tonic::{
    Code, Status,
    transport::{Channel, Endpoint},
};

/// Time limit for all operations, enough for a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) const READY: &str = "ready to serve client requests";

/// The ports and the data directory of a member, running or not.
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) data: PathBuf,
    pub(crate) client_port: u16,
    pub(crate) peer_port: u16,
}

impl Node {
    pub(crate) fn new(folder: &tempfile::TempDir, name: &str) -> Self {
        let (client_port, peer_port) = (free_port(), free_port());
        Self { name: name.to_owned(), data: folder.path().join(name), client_port, peer_port }
    }

    pub(crate) fn client_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.client_port)
    }

    pub(crate) fn peer_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.peer_port)
    }

    pub(crate) fn start(&self, cluster: &[&Self], more: &[&str]) -> Member {
        Member::spawn(self.command(cluster, more))
    }

    pub(crate) fn command(&self, cluster: &[&Self], more: &[&str]) -> Command {
        let entry = |node: &&Self| format!("{}={}", node.name, node.peer_url());
        let cluster = cluster.iter().map(entry).collect::<Vec<_>>().join(",");
        let mut command = coordinator();
        command.args(["--name", &self.name, "--data-dir"]).arg(&self.data);
        command.args(["--listen-client-urls", &self.client_url(), "--advertise-client-urls", &self.client_url()]);
        command.args(["--listen-peer-urls", &self.peer_url(), "--initial-advertise-peer-urls", &self.peer_url()]);
        command.args(["--initial-cluster", &cluster]).args(more);
        command
    }

    pub(crate) async fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel().await)
    }

    pub(crate) async fn members(&self) -> ClusterClient<Channel> {
        ClusterClient::new(self.channel().await)
    }

    pub(crate) async fn channel(&self) -> Channel {
        let endpoint = Endpoint::from_shared(self.client_url()).unwrap();
        endpoint.connect_timeout(TIMEOUT).timeout(TIMEOUT).connect().await.unwrap()
    }

    pub(crate) async fn status(&self) -> StatusResponse {
        let mut maintenance = MaintenanceClient::new(self.channel().await);
        maintenance.status(StatusRequest::default()).await.unwrap().into_inner()
    }

    pub(crate) async fn put(&self, key: &'static str, value: &'static str) {
        let request = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
        self.kv().await.put(request).await.unwrap();
    }

    pub(crate) async fn get(&self, key: &'static str) -> Option<String> {
        let request = RangeRequest { key: key.into(), ..RangeRequest::default() };
        let response = self.kv().await.range(request).await.unwrap().into_inner();
        response.kvs.first().map(|pair| String::from_utf8(pair.value.to_vec()).unwrap())
    }

    /// Returns the status line and the body of an HTTP response.
    pub(crate) fn http(&self, path: &str) -> (String, String) {
        http(self.client_port, path)
    }
}

pub(crate) fn http(port: u16, path: &str) -> (String, String) {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: here\r\nConnection: close\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.lines().next().unwrap().to_owned(), body.to_owned())
}

pub(crate) fn coordinator() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_plumbline-coordinator"));
    command.env_clear().stdin(Stdio::null());
    command
}

/// Returns a port that no other member of these tests uses. It is below the kernel's range for outgoing connections, so
/// it stays free while the member is down.
fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    // Each test process starts at a different port.
    let start = std::process::id() as u16 % 100 * 100;
    let ports = std::iter::repeat_with(|| 10_000 + (start + NEXT.fetch_add(1, Ordering::Relaxed)) % 10_000);
    ports.take(1_000).find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()).unwrap()
}

/// A member process. Killed when dropped.
pub(crate) struct Member {
    process: Child,
    events: mpsc::Receiver<Value>,
    received: Vec<Value>,
}

impl Member {
    pub(crate) fn spawn(mut command: Command) -> Self {
        let mut process = command.stderr(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(process.stderr.take().unwrap()).lines();
        let (sender, events) = mpsc::channel();
        std::thread::spawn(move || {
            for line in lines.map_while(Result::ok) {
                // Other lines are from a panic, and are shown in the test's output.
                match serde_json::from_str(&line) {
                    Ok(event) => drop(sender.send(event)),
                    Err(_) => eprintln!("{line}"),
                }
            }
        });
        Self { process, events, received: Vec::new() }
    }

    /// Waits for an event whose message contains a text. Past events count too.
    pub(crate) fn wait_for(&mut self, message: &str) -> Value {
        self.wait_until(message, |event| event["msg"].as_str().is_some_and(|text| text.contains(message)))
    }

    pub(crate) fn wait_until(&mut self, what: &str, matches: impl Fn(&Value) -> bool) -> Value {
        if let Some(event) = self.received.iter().find(|event| matches(event)) {
            return event.clone();
        }
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let remaining = deadline.saturating_duration_since(Instant::now());
            let Ok(event) = self.events.recv_timeout(remaining) else {
                panic!("missing event: {what}; received: {:#?}", self.received)
            };
            self.received.push(event.clone());
            if matches(&event) {
                return event;
            }
        }
    }

    /// Returns the latest events.
    pub(crate) fn last_events(&mut self, count: usize) -> &[Value] {
        self.received.extend(self.events.try_iter());
        &self.received[self.received.len().saturating_sub(count)..]
    }

    pub(crate) fn terminate(&self) {
        self.signal(Signal::SIGTERM);
    }

    /// Pauses the process. Connections stay open, but nothing is answered.
    pub(crate) fn pause(&self) {
        self.signal(Signal::SIGSTOP);
    }

    /// Resumes the process.
    pub(crate) fn resume(&self) {
        self.signal(Signal::SIGCONT);
    }

    /// Limits the size of the process's files, to simulate a full disk. `None` removes the limit.
    pub(crate) fn limit_files(&self, bytes: Option<u64>) {
        let limit = bytes.map_or("unlimited".to_owned(), |bytes| bytes.to_string());
        let arguments = [format!("--pid={}", self.process.id()), format!("--fsize={limit}:")];
        assert!(Command::new("prlimit").args(arguments).status().unwrap().success());
    }

    fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.process.id().try_into().unwrap()), signal).unwrap();
    }

    pub(crate) fn kill(mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }

    /// Waits until the process exits. Its last events can still be read afterwards.
    pub(crate) fn wait(&mut self) -> ExitStatus {
        self.process.wait().unwrap()
    }

    /// Returns the resident memory in bytes.
    pub(crate) fn resident(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/statm", self.process.id())).unwrap();
        status.split(' ').nth(1).unwrap().parse::<u64>().unwrap() * 4_096
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // Fails if the process has already exited.
        self.process.kill().ok();
        self.process.wait().ok();
    }
}

/// A single-member cluster and a connection to it.
pub(crate) struct SingleMemberCluster {
    pub(crate) channel: Channel,
    _member: Member,
    _folder: tempfile::TempDir,
}

impl SingleMemberCluster {
    pub(crate) async fn start() -> Self {
        Self::start_with(&[]).await
    }

    pub(crate) async fn start_with(flags: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let node = Node::new(&folder, "one");
        let mut member = node.start(&[&node], flags);
        member.wait_for(READY);
        Self { channel: node.channel().await, _member: member, _folder: folder }
    }

    pub(crate) fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel.clone())
    }

    pub(crate) fn watch(&self) -> WatchClient<Channel> {
        WatchClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }

    pub(crate) fn lease(&self) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel.clone())
    }

    pub(crate) fn maintenance(&self) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.channel.clone())
    }

    pub(crate) fn auth(&self) -> AuthClient<Channel> {
        AuthClient::new(self.channel.clone())
    }

    pub(crate) fn lock(&self) -> LockClient<Channel> {
        LockClient::new(self.channel.clone())
    }

    pub(crate) fn election(&self) -> ElectionClient<Channel> {
        ElectionClient::new(self.channel.clone())
    }
}

/// Returns the code and text of an error.
pub(crate) fn error_of<T: std::fmt::Debug>(result: Result<T, Status>) -> (Code, String) {
    let status = result.unwrap_err();
    (status.code(), status.message().to_owned())
}

/// Returns a code and text to compare with [`error_of`].
pub(crate) fn expected_error(code: Code, text: &str) -> (Code, String) {
    (code, text.to_owned())
}
