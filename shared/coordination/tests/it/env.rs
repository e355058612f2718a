//! Clients of the coordinators for the tests, and a proxy that disturbs their connections.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use coordination::{Cluster, Config};
use local::coordinators::CoordinatorCluster;
pub(crate) use testkit::{cluster, wait_until};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::watch,
    task::{AbortHandle, JoinSet},
};

/// The shortest lease that etcd grants with its default election timeout.
pub(crate) const TTL: Duration = Duration::from_secs(2);
/// Time limit for everything that does not wait for a lease.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns a client for a test's own coordinators, with a timeout that is longer than an election.
pub(crate) fn client(coordinators: &CoordinatorCluster) -> Cluster {
    connect(coordinators.endpoints())
}

pub(crate) fn connect(endpoints: impl IntoIterator<Item = String>) -> Cluster {
    let config = Config { patience: TIMEOUT, ..Config::new(endpoints, "test") };
    Cluster::new(config).unwrap()
}

/// Kills the member this client uses and returns its index.
pub(crate) async fn kill_current_member(coordinators: &CoordinatorCluster, cluster: &Cluster) -> usize {
    let member = current_member(coordinators, cluster);
    coordinators.kill(member).await;
    member
}

pub(crate) fn current_member(coordinators: &CoordinatorCluster, cluster: &Cluster) -> usize {
    coordinators.endpoints().iter().position(|endpoint| endpoint == cluster.endpoint()).unwrap()
}

/// Waits for a future and fails the test after [`TIMEOUT`].
pub(crate) async fn with_timeout<T>(what: &str, future: impl Future<Output = T>) -> T {
    let late = |_| panic!("{what}: timed out after {TIMEOUT:?}");
    tokio::time::timeout(TIMEOUT, future).await.unwrap_or_else(late)
}

/// A TCP proxy in front of a coordinator that can stop forwarding while connections stay open.
pub(crate) struct Proxy {
    address: SocketAddr,
    state: Arc<watch::Sender<State>>,
    task: AbortHandle,
}

#[derive(Debug, Default)]
struct State {
    is_frozen: bool,
    cuts: u32,
}

impl Proxy {
    /// Starts a proxy in front of `http://host:port`.
    pub(crate) async fn start(endpoint: &str) -> Self {
        let target: SocketAddr = endpoint.strip_prefix("http://").unwrap().parse().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let state = Arc::new(watch::channel(State::default()).0);
        let task = tokio::spawn(accept(listener, target, Arc::clone(&state))).abort_handle();
        Self { address, state, task }
    }

    pub(crate) fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Stops forwarding in both directions.
    pub(crate) fn freeze(&self) {
        self.state.send_modify(|state| state.is_frozen = true);
    }

    /// Resumes forwarding, starting with the data held back.
    pub(crate) fn thaw(&self) {
        self.state.send_modify(|state| state.is_frozen = false);
    }

    /// Closes all connections and discards the data held back. New connections are forwarded.
    pub(crate) fn cut(&self) {
        self.state.send_modify(|state| *state = State { is_frozen: false, cuts: state.cuts + 1 });
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn accept(listener: TcpListener, target: SocketAddr, state: Arc<watch::Sender<State>>) {
    let mut connections = JoinSet::new();
    while let Ok((near, _)) = listener.accept().await {
        let state = state.subscribe();
        let cuts = state.borrow().cuts;
        connections.spawn(async move {
            let Ok(far) = TcpStream::connect(target).await else { return };
            let ((near_in, near_out), (far_in, far_out)) = (near.into_split(), far.into_split());
            let mut cut = state.clone();
            tokio::select! {
                _ = cut.wait_for(|state| state.cuts > cuts) => {}
                _ = forward(near_in, far_out, state.clone(), cuts) => {}
                _ = forward(far_in, near_out, state, cuts) => {}
            }
        });
    }
}

async fn forward(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    mut state: watch::Receiver<State>,
    cuts: u32,
) -> std::io::Result<()> {
    let mut buffer = vec![0; 16 * 1024];
    loop {
        let read = from.read(&mut buffer).await?;
        if read == 0 {
            return Ok(());
        }
        // A cut discards the data held back, whichever task notices it first.
        let flows = state.wait_for(|state| !state.is_frozen).await.is_ok_and(|state| state.cuts == cuts);
        if !flows {
            return Ok(());
        }
        to.write_all(&buffer[..read]).await?;
    }
}
