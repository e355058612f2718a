//! Runs the command with a separate data folder and separate ports.

use std::{
    collections::BTreeSet,
    fs,
    net::TcpListener,
    path::Path,
    process::{Command, Output, Stdio},
    sync::{Mutex, OnceLock},
    thread,
    time::{Duration, Instant},
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use rand::Rng;
use tempfile::TempDir;
use tokio::{
    runtime,
    sync::{Semaphore, SemaphorePermit},
};

/// Ports of a shop with one instance of each service, and of two more inventory instances, without the offset.
const PORTS: [u16; 20] = [
    4317, 4318, 8081, 8082, 8083, 8091, 8092, 8093, 8094, 8095, 8096, 8182, 8282, 15432, 15433, 16379, 16686, 19092,
    19093, 21211,
];
/// Keeps all ports below the range of outgoing connections (from 32,768).
const OFFSETS: std::ops::Range<u16> = 1_000..11_000;
/// Ports of all installations in this process. Their shops may not be running yet.
static RESERVED_PORTS: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());

/// Limits the number of running shops: on two cores, more of them run into each other's timeouts.
pub(crate) static SHOP_SLOTS: Semaphore = Semaphore::const_new(2);

/// Waits for a slot. Async tests can't start a second runtime on their own thread.
fn acquire_slot() -> SemaphorePermit<'static> {
    let acquire = || runtime::Builder::new_current_thread().build().unwrap().block_on(SHOP_SLOTS.acquire()).unwrap();
    thread::spawn(acquire).join().unwrap()
}

fn reserve_offset() -> u16 {
    let mut reserved = RESERVED_PORTS.lock().unwrap();
    let is_free = |port| !reserved.contains(&port) && TcpListener::bind(("127.0.0.1", port)).is_ok();
    let mut offsets = std::iter::repeat_with(|| rand::rng().random_range(OFFSETS));
    let offset = offsets.find(|offset| PORTS.into_iter().all(|port| is_free(port + offset))).unwrap();
    reserved.extend(PORTS.map(|port| port + offset));
    offset
}

/// A data folder and ports for one shop, which is stopped on drop.
pub(crate) struct Installation {
    folder: TempDir,
    offset: u16,
    /// Taken when the first shop is started.
    slot: OnceLock<SemaphorePermit<'static>>,
}

impl Installation {
    pub(crate) fn new() -> Self {
        Self { folder: tempfile::tempdir().unwrap(), offset: reserve_offset(), slot: OnceLock::new() }
    }

    /// Selects other ports for the next start.
    pub(crate) fn change_ports(&mut self) {
        self.offset = reserve_offset();
    }

    pub(crate) fn data_dir(&self) -> &Path {
        self.folder.path()
    }

    pub(crate) fn port_offset(&self) -> String {
        format!("--port-offset={}", self.offset)
    }

    /// Returns a port with the offset of this installation.
    pub(crate) fn port(&self, port: u16) -> u16 {
        port + self.offset
    }

    /// Returns the command for this installation.
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        if ["up", "demo"].contains(&arguments[0]) {
            self.slot.get_or_init(acquire_slot);
        }
        let mut command = plumbline(arguments);
        // No command may ask a proxy for 127.0.0.1. This one is a port of the shop that does not speak HTTP.
        command
            .env("http_proxy", format!("http://127.0.0.1:{}", self.port(15432)))
            .env_remove("no_proxy")
            .env_remove("NO_PROXY");
        command.env("PLUMBLINE_DATA_DIR", self.data_dir());
        command
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> Outcome {
        Outcome::of(&mut self.command(arguments))
    }

    /// Returns the candidates for the last word of a command line.
    pub(crate) fn complete(&self, words: &[&str]) -> String {
        Outcome::of(self.command(&[&["--", "plumbline"], words].concat()).env("PLUMBLINE_COMPLETE", "fish"))
            .success()
            .stdout
    }

    /// Returns the JSON at a port and path.
    pub(crate) fn get(&self, port: u16, path: &str) -> serde_json::Value {
        let url = format!("http://127.0.0.1:{}{path}", self.port(port));
        let get = async { reqwest::get(url).await.unwrap().json().await.unwrap() };
        runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(get)
    }

    /// Runs `up --detach`, which must succeed.
    pub(crate) fn up(&self) -> Outcome {
        self.run(&["up", "--detach", &self.port_offset()]).success()
    }

    /// Returns the command lines of all processes that contain the data folder.
    pub(crate) fn processes(&self) -> Vec<String> {
        let folder = self.data_dir().to_str().unwrap();
        let processes = fs::read_dir("/proc").unwrap().flatten();
        let lines = processes.filter_map(|entry| fs::read_to_string(entry.path().join("cmdline")).ok());
        lines.filter(|line| line.contains(folder)).map(|line| line.replace('\0', " ")).collect()
    }
}

impl Drop for Installation {
    fn drop(&mut self) {
        let _ = self.command(&["down"]).stdout(Stdio::null()).stderr(Stdio::null()).status();
    }
}

/// Returns the command without an installation.
pub(crate) fn plumbline(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_plumbline"));
    command.args(arguments).stdin(Stdio::null()).env_remove("PLUMBLINE_DATA_DIR").env_remove("PLUMBLINE_COORDINATORS");
    command
}

/// Output and exit code of a command.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Outcome {
    pub(crate) fn of(command: &mut Command) -> Self {
        command.output().unwrap().into()
    }

    pub(crate) fn success(self) -> Self {
        assert_eq!(self.code, Some(0), "{self:#?}");
        self
    }

    pub(crate) fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|error| panic!("{error}: {self:#?}"))
    }

    /// Asserts the exit code, and that standard error contains all the texts.
    pub(crate) fn failure(self, code: i32, words: &[&str]) -> Self {
        assert_eq!(self.code, Some(code), "{self:#?}");
        assert!(words.iter().all(|word| self.stderr.contains(word)), "{words:?} in {self:#?}");
        self
    }
}

impl From<Output> for Outcome {
    fn from(Output { status, stdout, stderr }: Output) -> Self {
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Self { code: status.code(), stdout: text(stdout), stderr: text(stderr) }
    }
}

/// Polls until a condition is true.
pub(crate) fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !condition() {
        assert!(Instant::now() < deadline, "not within a minute: {what}");
        std::thread::park_timeout(Duration::from_millis(20));
    }
}

pub(crate) fn send_signal(pid: u32, signal: Signal) {
    kill(Pid::from_raw(i32::try_from(pid).unwrap()), signal).unwrap();
}
