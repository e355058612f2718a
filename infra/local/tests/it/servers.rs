//! Real servers: startup, durability, access control, replication and cleanup.

use std::{path::PathBuf, time::Duration};

use local::servers::{Config, DataLocation, ProcessState, ReplicationStatus, Server, Servers, StartError};
use sqlx::{Connection, Executor, PgConnection, Row};
use testkit::wait_for;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

const COUNT: &str = "SELECT count(*)::int FROM counted";

async fn start(set: impl IntoIterator<Item = Server>) -> Servers {
    Servers::start(Config::test(set), |_| {}).await.unwrap()
}

/// Returns the data folder, which contains the logs.
fn folder(servers: &Servers) -> PathBuf {
    let log = servers.log(Server::Postgres);
    log.ancestors().nth(2).unwrap().to_owned()
}

async fn request(address: std::net::SocketAddr, request: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

#[tokio::test(flavor = "multi_thread")]
async fn all_servers_start_and_stop_without_leaving_files() {
    let servers = start(Server::ALL).await;
    for server in Server::ALL {
        assert!(matches!(servers.state(server), Some(ProcessState::Running { .. })), "{server}");
        assert!(servers.log(server).is_file(), "{server}");
    }
    assert!(request(servers.memcached().address(), "version\r\nquit\r\n").await.starts_with("VERSION 1."));
    let reply = request(servers.redis().address(), "PING\r\nQUIT\r\n").await;
    assert!(reply.starts_with("-NOAUTH"), "{reply}");

    let folder = folder(&servers);
    assert!(folder.is_dir());
    servers.stop().await;
    assert!(!folder.exists(), "{}", folder.display());
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_postgres_keeps_committed_data() {
    let servers = start([Server::Postgres]).await;
    let url = servers.postgres().create_database("kept", "keeper").await.unwrap();
    let mut connection = PgConnection::connect(&url).await.unwrap();
    connection.execute("CREATE TABLE kept AS SELECT 42 AS n").await.unwrap();
    servers.kill(Server::Postgres).await.unwrap();
    assert!(matches!(servers.state(Server::Postgres), Some(ProcessState::Ended(_))));
    servers.restart(Server::Postgres).await.unwrap();

    let mut connection = PgConnection::connect(&url).await.unwrap();
    let n: i32 = connection.fetch_one("SELECT n FROM kept").await.unwrap().get(0);
    assert_eq!(n, 42);
    servers.stop().await;
}

/// Returns whether System V shared memory exists that this process created (proc_sysvipc(5)).
fn has_shared_memory(pid: u32) -> bool {
    let segments = std::fs::read_to_string("/proc/sysvipc/shm").unwrap();
    segments.lines().skip(1).any(|line| line.split_whitespace().nth(4) == Some(&*pid.to_string()))
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_postgres_leaves_no_shared_memory() {
    let servers = start([Server::Postgres]).await;
    let Some(ProcessState::Running { pid, .. }) = servers.state(Server::Postgres) else { panic!("not running") };
    assert!(has_shared_memory(pid));
    drop(servers);
    assert!(!has_shared_memory(pid));
}

#[tokio::test(flavor = "multi_thread")]
async fn databases_are_private_and_the_auditor_is_read_only() {
    let servers = start([Server::Postgres]).await;
    let postgres = servers.postgres();
    let own = postgres.create_database("one", "one").await.unwrap();
    let other = postgres.create_database("two", "two").await.unwrap();
    assert_eq!(postgres.create_database("one", "one").await.unwrap(), own, "created only once");
    PgConnection::connect(&own).await.unwrap().execute("CREATE TABLE t AS SELECT 1 AS n").await.unwrap();

    let strange = other.strip_suffix("/two").unwrap().to_owned() + "/one";
    let error = PgConnection::connect(&strange).await.unwrap_err().to_string();
    assert!(error.contains("permission denied"), "{error}");
    let wrong = own.replacen("one:", "one:not-", 1);
    assert!(PgConnection::connect(&wrong).await.unwrap_err().to_string().contains("password authentication failed"));

    let mut auditor = PgConnection::connect(&postgres.read_only_url("one")).await.unwrap();
    auditor.fetch_one("SELECT n FROM t").await.unwrap();
    for statement in ["INSERT INTO t VALUES (2)", "DROP TABLE t", "CREATE TABLE u (n int)"] {
        assert!(auditor.execute(statement).await.is_err(), "{statement}");
    }
    servers.stop().await;
}

/// Creates a database and returns its URLs on the primary and on the replica, once it is replicated.
async fn database(servers: &Servers) -> (String, String) {
    let primary = servers.postgres().create_database("shop", "keeper").await.unwrap();
    let replica = servers.replica().url("shop", "keeper");
    run(&primary, "CREATE TABLE IF NOT EXISTS counted (n int)").await;
    wait_for("the replica to have the table", async || read(&replica, "SELECT count(*)::int FROM counted").await).await;
    (primary, replica)
}

async fn run(url: &str, statement: &'static str) {
    PgConnection::connect(url).await.unwrap().execute(statement).await.unwrap();
}

/// Reads a number. Returns `None` if the server is unavailable.
async fn read(url: &str, statement: &'static str) -> Option<i32> {
    let mut connection = PgConnection::connect(url).await.ok()?;
    connection.fetch_one(statement).await.ok().map(|row| row.get(0))
}

async fn wait_for_status(
    servers: &Servers,
    what: &str,
    condition: impl Fn(&ReplicationStatus) -> bool,
) -> ReplicationStatus {
    wait_for(what, async || servers.replica().replication_status().await.ok().filter(|status| condition(status))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_replicates_and_is_read_only() {
    let servers = testkit::private_replicated_postgres().await;
    let (primary, replica) = database(&servers).await;
    run(&primary, "INSERT INTO counted SELECT generate_series(1, 1000)").await;
    wait_for("all rows", async || read(&replica, COUNT).await.filter(|count| *count == 1000)).await;

    let mut connection = PgConnection::connect(&replica).await.unwrap();
    let error = connection.execute("INSERT INTO counted VALUES (1)").await.unwrap_err().to_string();
    assert!(error.contains("read-only"), "{error}");
    // The positions are read one after the other, and PostgreSQL writes a little WAL while idle.
    let has_no_lag = |status: &ReplicationStatus| status.primary_position.as_deref() == Some(&*status.replay_position);
    let status = wait_for_status(&servers, "no lag", has_no_lag).await;
    assert!(status.streaming && !status.paused && status.lag.is_zero(), "{status:?}");
    assert_eq!(status.lag_bytes, Some(0));
    servers.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_replica_returns_stale_data_until_resumed() {
    let servers = testkit::private_replicated_postgres().await;
    let (primary, replica) = database(&servers).await;
    servers.replica().pause_replay().await.unwrap();
    run(&primary, "INSERT INTO counted VALUES (1)").await;

    let status = wait_for_status(&servers, "a lag", |status| status.lag_bytes > Some(0)).await;
    assert!(status.paused && status.lag > Duration::ZERO, "{status:?}");
    assert_ne!(status.primary_position.as_deref(), Some(&*status.replay_position));
    assert_eq!((read(&primary, COUNT).await, read(&replica, COUNT).await), (Some(1), Some(0)));

    servers.replica().resume_replay().await.unwrap();
    wait_for("the row", async || read(&replica, COUNT).await.filter(|count| *count == 1)).await;
    servers.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_replica_catches_up() {
    let servers = testkit::private_replicated_postgres().await;
    let (primary, replica) = database(&servers).await;
    servers.kill(Server::Replica).await.unwrap();
    assert!(matches!(servers.state(Server::Replica), Some(ProcessState::Ended(_))));
    assert_eq!(read(&replica, COUNT).await, None);
    run(&primary, "INSERT INTO counted SELECT generate_series(1, 1000)").await;
    servers.restart(Server::Replica).await.unwrap();
    wait_for("all rows", async || read(&replica, COUNT).await.filter(|count| *count == 1000)).await;
    servers.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_works_without_its_primary_and_reconnects() {
    let servers = testkit::private_replicated_postgres().await;
    let (primary, replica) = database(&servers).await;
    servers.kill(Server::Postgres).await.unwrap();
    assert_eq!((read(&primary, COUNT).await, read(&replica, COUNT).await), (None, Some(0)));
    let status = servers.replica().replication_status().await.unwrap();
    assert_eq!((status.primary_position, status.lag_bytes), (None, None));
    // The replica can restart without its primary.
    servers.restart(Server::Replica).await.unwrap();
    assert_eq!(read(&replica, COUNT).await, Some(0));

    servers.restart(Server::Postgres).await.unwrap();
    run(&primary, "INSERT INTO counted VALUES (1)").await;
    wait_for("the row", async || read(&replica, COUNT).await.filter(|count| *count == 1)).await;
    servers.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_is_copied_again_after_a_start_without_it() {
    let folder = folder_for_all();
    let start = async |set: &[Server]| {
        let set = set.iter().copied().collect();
        let data = DataLocation::Persistent(folder.path().join("data"));
        let config = Config { servers: set, data, ..Config::test([]) };
        Servers::start(config, |_| {}).await.unwrap()
    };
    let both = [Server::Postgres, Server::Replica];
    let servers = start(&both).await;
    database(&servers).await;
    servers.stop().await;

    let servers = start(&both[..1]).await;
    let primary = servers.postgres().create_database("shop", "keeper").await.unwrap();
    run(&primary, "INSERT INTO counted VALUES (1)").await;
    // The replication slot is dropped while there is no replica.
    let slots = "SELECT count(*)::int FROM pg_replication_slots";
    assert_eq!(read(&servers.postgres().url("shop", "keeper"), slots).await, Some(0));
    servers.stop().await;

    let servers = start(&both).await;
    let replica = servers.replica().url("shop", "keeper");
    wait_for("the row", async || read(&replica, COUNT).await.filter(|count| *count == 1)).await;
    servers.stop().await;
}

/// Creates a folder that the servers' account can access, whichever user runs the test.
fn folder_for_all() -> tempfile::TempDir {
    use std::os::unix::fs::PermissionsExt;
    let folder = tempfile::tempdir().unwrap();
    std::fs::set_permissions(folder.path(), std::fs::Permissions::from_mode(0o755)).unwrap();
    folder
}

#[tokio::test]
async fn replica_requires_a_primary() {
    let error = Servers::start(Config::test([Server::Replica]), |_| {}).await.unwrap_err();
    assert!(matches!(error, StartError::NoPrimary), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_replica_does_not_prevent_vacuuming() {
    let servers = testkit::private_replicated_postgres().await;
    let (primary, replica) = database(&servers).await;
    run(&primary, "INSERT INTO counted SELECT generate_series(1, 1000)").await;
    wait_for("all rows", async || read(&replica, COUNT).await.filter(|count| *count == 1000)).await;
    servers.kill(Server::Replica).await.unwrap();
    run(&primary, "DELETE FROM counted").await;
    wait_for("the rows to be removed", async || {
        run(&primary, "VACUUM counted").await;
        read(&primary, "SELECT pg_relation_size('counted')::int").await.filter(|size| *size == 0)
    })
    .await;
    servers.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn init_script_of_the_containers_completes_an_interrupted_run() {
    let servers = start([Server::Postgres]).await;
    let url = servers.postgres().url("postgres", "plumbline");
    run(&url, "CREATE ROLE plumbline_order LOGIN PASSWORD 'secret'").await;
    let (address, data) = (servers.postgres().address(), tempfile::tempdir().unwrap());
    std::fs::write(data.path().join("pg_hba.conf"), "").unwrap();
    let mut script =
        std::process::Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../docker/postgres/databases.sh"));
    script.envs(
        ["ORDER", "INVENTORY", "AUDIT", "REPLICATOR"].map(|role| (format!("PLUMBLINE_{role}_PASSWORD"), "secret")),
    );
    script.env("PGHOST", "127.0.0.1").env("PGPORT", address.port().to_string()).env("PGDATA", data.path());
    script.env("POSTGRES_USER", "plumbline").env("PGPASSWORD", url.split([':', '@']).nth(2).unwrap());
    // The second run finds a complete volume without the marker, as earlier releases left it.
    for _ in 0..2 {
        assert!(script.status().unwrap().success());
        std::fs::remove_file(data.path().join("plumbline-initialized")).unwrap();
    }
    for (role, database) in [("order", "order"), ("inventory", "inventory"), ("audit", "order")] {
        run(&format!("postgres://plumbline_{role}:secret@{address}/plumbline_{database}"), "SELECT").await;
    }
    servers.stop().await;
}
