//! Reuses replicated PostgreSQL servers for one test after the other.

use std::{ops::Deref, sync::Mutex};

use super::next_id;
use local::servers::{Config, ProcessState, Server, Servers, StartError};

/// Servers that no test is using.
static UNUSED: Mutex<Vec<Servers>> = Mutex::new(Vec::new());

const SERVERS: [Server; 2] = [Server::Postgres, Server::Replica];

/// A PostgreSQL with a replica, for exclusive use by one test.
///
/// The test may kill, pause and restart both, and pause replication
/// ([`Replica::pause_replay`](local::servers::Replica::pause_replay)). Later tests of this process may reuse the
/// servers, unless this test fails.
#[derive(Debug)]
pub struct ReplicatedPostgres {
    /// `None` only during drop.
    servers: Option<Servers>,
}

impl ReplicatedPostgres {
    /// Returns unused servers whose replica is replicating, or starts new ones.
    pub(super) async fn acquire() -> Result<Self, StartError> {
        while let Some(servers) = pop() {
            if recover(&servers).await {
                return Ok(Self { servers: Some(servers) });
            }
            servers.stop().await;
        }
        Ok(Self { servers: Some(start().await?) })
    }

    /// Creates a database whose name begins with `name`, and returns its URLs on the primary and on the replica.
    ///
    /// # Panics
    /// Panics if the database can't be created.
    pub async fn database(&self, name: &str) -> (String, String) {
        let name = format!("{name}_{}", next_id());
        let created = self.postgres().create_database(&name, &name).await;
        let primary = created.unwrap_or_else(|error| panic!("could not create a test database: {error}"));
        (primary, self.replica().url(&name, &name))
    }
}

impl Deref for ReplicatedPostgres {
    type Target = Servers;

    fn deref(&self) -> &Servers {
        self.servers.as_ref().expect("the servers are removed only on drop")
    }
}

impl Drop for ReplicatedPostgres {
    fn drop(&mut self) {
        let servers = self.servers.take();
        if !std::thread::panicking() {
            unused().extend(servers);
        }
    }
}

pub(super) async fn start() -> Result<Servers, StartError> {
    Servers::start(Config::test(SERVERS), |_| {}).await
}

fn unused() -> std::sync::MutexGuard<'static, Vec<Servers>> {
    UNUSED.lock().expect("nothing panics while it holds the lock")
}

fn pop() -> Option<Servers> {
    unused().pop()
}

/// Resumes both servers and replication after a test. Returns `false` if one of the servers is not running.
async fn recover(servers: &Servers) -> bool {
    let runs =
        |server| matches!(servers.state(server), Some(ProcessState::Running { .. })) && servers.resume(server).is_ok();
    SERVERS.into_iter().all(runs) && servers.replica().resume_replay().await.is_ok()
}
