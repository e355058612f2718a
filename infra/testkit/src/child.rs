//! Child processes of a test: the test program itself, or a service.

use std::{
    env,
    io::{self, BufRead},
    net::SocketAddr,
    process::{Child, Command, ExitStatus, Stdio},
    thread,
    time::Duration,
};

use nix::{sys::signal::Signal, unistd::Pid};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines},
    process::{self, ChildStdin, ChildStdout},
    sync::{mpsc, oneshot},
    time::timeout,
};

/// The role of the process and its arguments, separated by spaces.
const ROLE: &str = "PLUMBLINE_TEST_ROLE";
/// Marks lines that the process sends to its parent. The test harness prints others.
const MESSAGE_PREFIX: &str = ">> ";
/// Timeout for the next line.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(60);

/// Log message of a service that contains its address.
const SERVICE_STARTED: &str = "service started";

/// A second process of the test program, killed when dropped.
///
/// It runs only the test `child::child`, which must act according to [`role`] and do nothing without a role.
#[derive(Debug)]
pub struct TestProcess {
    process: process::Child,
    output: Lines<BufReader<ChildStdout>>,
    input: ChildStdin,
}

impl TestProcess {
    /// Starts a process with a role and additional environment variables.
    ///
    /// # Panics
    /// Panics if the process doesn't start.
    pub fn start<'a>(role: &str, variables: impl IntoIterator<Item = (&'a str, String)>) -> Self {
        let program = env::current_exe().unwrap_or_else(|error| panic!("can't find the test program: {error}"));
        let mut command = process::Command::new(program);
        command.args(["--exact", "child::child", "--nocapture"]).env(ROLE, role).envs(variables);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut process = command.spawn().unwrap_or_else(|error| panic!("test process failed to start: {error}"));
        let output = BufReader::new(process.stdout.take().expect("standard output is piped")).lines();
        let input = process.stdin.take().expect("standard input is piped");
        Self { process, output, input }
    }

    /// Waits for the next line that the process [sends](send).
    ///
    /// # Panics
    /// Panics if the process exits, or sends nothing for a minute.
    pub async fn receive(&mut self) -> String {
        let next = async {
            loop {
                let line = self
                    .output
                    .next_line()
                    .await
                    .unwrap_or_else(|error| panic!("can't read from the test process: {error}"));
                let line = line.unwrap_or_else(|| panic!("test process has exited"));
                if let Some((_, message)) = line.split_once(MESSAGE_PREFIX) {
                    return message.to_owned();
                }
            }
        };
        timeout(MESSAGE_TIMEOUT, next)
            .await
            .unwrap_or_else(|_| panic!("test process sent nothing for {MESSAGE_TIMEOUT:?}"))
    }

    /// Returns all lines that the process sends before the line `end`.
    ///
    /// # Panics
    /// Panics if the process exits, or sends nothing for a minute.
    pub async fn receive_until(&mut self, end: &str) -> Vec<String> {
        let mut all = Vec::new();
        loop {
            match self.receive().await {
                last if last == end => return all,
                message => all.push(message),
            }
        }
    }

    /// Sends a line to the process, which receives it from [`messages`].
    ///
    /// # Panics
    /// Panics if the process has exited.
    pub async fn send(&mut self, line: &str) {
        let written = self.input.write_all(format!("{line}\n").as_bytes()).await;
        written.unwrap_or_else(|error| panic!("can't write to the test process: {error}"));
    }

    /// Sends a signal to the process.
    ///
    /// # Panics
    /// Panics if the process has exited.
    pub fn signal(&self, signal: Signal) {
        let pid = self.process.id().and_then(|pid| i32::try_from(pid).ok()).map(Pid::from_raw);
        let sent = nix::sys::signal::kill(pid.expect("the process is not reaped"), signal);
        sent.unwrap_or_else(|error| panic!("can't signal the test process: {error}"));
    }

    /// Kills the process (SIGKILL) and returns when it is gone.
    ///
    /// # Panics
    /// Panics if the process can't be killed.
    pub async fn kill(&mut self) {
        self.process.kill().await.unwrap_or_else(|error| panic!("can't kill the test process: {error}"));
    }
}

/// Returns the role of this process and its arguments, or `None` if it is not a [`TestProcess`].
pub fn role() -> Option<String> {
    env::var(ROLE).ok()
}

/// Sends a line to the parent.
pub fn send(line: &str) {
    println!("{MESSAGE_PREFIX}{line}");
}

/// Returns the lines that the parent sends.
pub fn messages() -> mpsc::UnboundedReceiver<String> {
    let (sender, messages) = mpsc::unbounded_channel();
    thread::spawn(move || io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
    messages
}

/// A service instance as a separate process, killed when dropped.
#[derive(Debug)]
pub struct ServiceProcess {
    child: Child,
    address: SocketAddr,
}

impl ServiceProcess {
    /// Starts a service with the command's environment variables and waits until it accepts requests.
    ///
    /// # Panics
    /// Panics if the service doesn't start.
    pub async fn start(mut command: Command) -> Self {
        command.env("PLUMBLINE_LOG", "info").env("PLUMBLINE_LOG_FORMAT", "json").stderr(Stdio::piped());
        let mut child = command.spawn().unwrap_or_else(|error| panic!("{command:?} failed to start: {error}"));
        let log = io::BufReader::new(child.stderr.take().expect("standard error is piped"));
        let (sender, address) = oneshot::channel();
        // Reads until the end: the service would block if the pipe were full.
        thread::spawn(move || {
            let mut sender = Some(sender);
            for line in log.lines().map_while(Result::ok) {
                if let Some(address) = address_in(&line)
                    && let Some(sender) = sender.take()
                {
                    let _ = sender.send(address);
                }
            }
        });
        let address = address.await.unwrap_or_else(|_| panic!("{command:?} exited during startup"));
        Self { child, address }
    }

    /// Returns the address of the service.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the process ID.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the exit status, or `None` if the process is running.
    ///
    /// # Panics
    /// Panics if the system doesn't return the status.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.child
            .try_wait()
            .unwrap_or_else(|error| panic!("can't read the status of process {}: {error}", self.child.id()))
    }
}

impl Drop for ServiceProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn address_in(line: &str) -> Option<SocketAddr> {
    let start = line.find("127.0.0.1:").filter(|_| line.contains(SERVICE_STARTED))?;
    let text: String = line[start..].chars().take_while(|c| c.is_ascii_digit() || matches!(c, '.' | ':')).collect();
    text.parse().ok()
}
