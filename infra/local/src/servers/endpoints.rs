//! Addresses and credentials of servers, and databases with their roles.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use hmac::{Hmac, KeyInit as _, Mac as _};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use sqlx::{ConnectOptions, Connection, Executor, PgConnection, Row, postgres::PgConnectOptions};

use super::{config::Server, replication::Replica};
use crate::{install::SUPERUSER, secrets::PasswordKey};

/// The role with read access to all databases.
pub(super) const AUDITOR: &str = "plumbline_auditor";

const STARTED: &str = "the server was started";

/// Maximum length of an identifier in PostgreSQL, in bytes (NAMEDATALEN - 1).
const MAX_IDENTIFIER_LENGTH: usize = 63;

/// Number of hash iterations. More of them protect weak passwords, but the passwords here have 128 random bits. With
/// the usual 4,096 a login takes about 40 ms, because sqlx yields to other tasks every few iterations.
const SCRAM_ITERATIONS: u32 = 1;

/// Addresses and credentials of the started servers. The JSON contains the key of all passwords.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ServerEndpoints {
    pub(super) postgres: Option<Postgres>,
    #[serde(default)]
    pub(super) replica: Option<Replica>,
    pub(super) redis: Option<Redis>,
    pub(super) memcached: Option<Memcached>,
    pub(super) kafka: Option<Kafka>,
}

impl ServerEndpoints {
    /// Returns PostgreSQL.
    ///
    /// # Panics
    /// Panics if the server was not started. The same applies to the other servers.
    pub fn postgres(&self) -> &Postgres {
        self.postgres.as_ref().expect(STARTED)
    }

    /// Returns PostgreSQL's replica.
    pub fn replica(&self) -> &Replica {
        self.replica.as_ref().expect(STARTED)
    }

    /// Returns Redis.
    pub fn redis(&self) -> &Redis {
        self.redis.as_ref().expect(STARTED)
    }

    /// Returns memcached.
    pub fn memcached(&self) -> &Memcached {
        self.memcached.as_ref().expect(STARTED)
    }

    /// Returns Kafka.
    pub fn kafka(&self) -> &Kafka {
        self.kafka.as_ref().expect(STARTED)
    }
}

/// Address and credentials of PostgreSQL. Creates databases.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Postgres {
    address: SocketAddr,
    socket: Option<PathBuf>,
    secrets: PasswordKey,
}

impl Postgres {
    pub(super) fn new(address: SocketAddr, socket: Option<PathBuf>, secrets: PasswordKey) -> Self {
        Self { address, socket, secrets }
    }

    /// Returns the address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the folder of the Unix socket, or `None` if its path would be too long.
    pub fn socket_folder(&self) -> Option<&Path> {
        self.socket.as_deref()
    }

    /// Returns the URL of a database, with the password of a role created by
    /// [`create_database`](Self::create_database).
    pub fn url(&self, database: &str, role: &str) -> String {
        format!("postgres://{role}:{}@{}/{database}", self.password(role), self.address)
    }

    /// Returns the URL of a database for a role that can only read. It can read all tables, including future ones.
    pub fn read_only_url(&self, database: &str) -> String {
        self.url(database, AUDITOR)
    }

    pub(super) fn password(&self, role: &str) -> String {
        self.secrets.password(&format!("{}/{role}", Server::Postgres.name()))
    }

    /// Returns the SCRAM verifier of a role's password.
    pub(super) fn verifier(&self, role: &str) -> String {
        scram_verifier(&self.password(role))
    }

    pub(super) fn options(&self, role: &str, database: &str) -> PgConnectOptions {
        let options = PgConnectOptions::new().host(&self.address.ip().to_string()).port(self.address.port());
        options.username(role).password(&self.password(role)).database(database)
    }

    /// Creates a database and its owner if they are missing, and returns the URL with the owner's password.
    ///
    /// Apart from the owner, only the role of [`read_only_url`](Self::read_only_url) can connect to the database.
    ///
    /// # Errors
    /// Returns an error if a name is invalid or PostgreSQL is unavailable.
    pub async fn create_database(&self, name: &str, role: &str) -> Result<String, DatabaseError> {
        for name in [name, role] {
            check_name(name)?;
        }
        let mut connection = self.connect_quietly().await?;
        self.ensure_role(&mut connection, role, "").await?;
        self.ensure_database(&mut connection, name, role).await?;
        connection.close().await?;
        Ok(self.url(name, role))
    }

    /// Connects as the superuser. Statements are not logged if they are slow or fail, because they may contain
    /// passwords.
    pub(super) async fn connect_quietly(&self) -> sqlx::Result<PgConnection> {
        let quiet = [("log_min_duration_statement", "-1"), ("log_min_error_statement", "panic")];
        self.options(SUPERUSER, "postgres").options(quiet).connect().await
    }

    /// Creates a role with these privileges, if it is missing.
    pub(super) async fn ensure_role(
        &self,
        connection: &mut PgConnection,
        role: &str,
        privileges: &str,
    ) -> sqlx::Result<()> {
        let exists = sqlx::query("SELECT EXISTS (SELECT FROM pg_roles WHERE rolname = $1)").bind(role);
        if exists.fetch_one(&mut *connection).await?.get(0) {
            return Ok(());
        }
        let statement = format!("CREATE ROLE {role} LOGIN {privileges} PASSWORD '{}'", self.verifier(role));
        connection.execute(sqlx::AssertSqlSafe(statement)).await.map(drop)
    }

    async fn ensure_database(&self, connection: &mut PgConnection, name: &str, role: &str) -> sqlx::Result<()> {
        let exists = sqlx::query("SELECT EXISTS (SELECT FROM pg_database WHERE datname = $1)").bind(name);
        if !exists.fetch_one(&mut *connection).await?.get::<bool, _>(0) {
            let statement = format!("CREATE DATABASE {name} OWNER {role}");
            connection.execute(sqlx::AssertSqlSafe(statement)).await?;
        }
        let grants = format!(
            "REVOKE CONNECT, TEMPORARY ON DATABASE {name} FROM PUBLIC; GRANT CONNECT ON DATABASE {name} TO {AUDITOR}"
        );
        connection.execute(sqlx::AssertSqlSafe(grants)).await.map(drop)
    }
}

/// Address and credentials of Redis.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Redis {
    address: SocketAddr,
    secrets: PasswordKey,
}

impl Redis {
    pub(super) fn new(address: SocketAddr, secrets: PasswordKey) -> Self {
        Self { address, secrets }
    }

    /// Returns the address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the URL with the password.
    pub fn url(&self) -> String {
        format!("redis://:{}@{}/0", self.password(), self.address)
    }

    pub(super) fn password(&self) -> String {
        self.secrets.password(Server::Redis.name())
    }
}

/// Address of memcached.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Memcached {
    address: SocketAddr,
}

impl Memcached {
    pub(super) fn new(address: SocketAddr) -> Self {
        Self { address }
    }

    /// Returns the address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the URL.
    pub fn url(&self) -> String {
        format!("memcache://{}", self.address)
    }
}

/// Address of Kafka.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Kafka {
    address: SocketAddr,
}

impl Kafka {
    pub(super) fn new(address: SocketAddr) -> Self {
        Self { address }
    }

    /// Returns the address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the value for a client's `bootstrap.servers`.
    pub fn bootstrap(&self) -> String {
        self.address.to_string()
    }
}

/// The database could not be created.
#[derive(Debug, thiserror::Error)]
pub enum DatabaseError {
    /// The name would need quoting.
    #[error(
        "invalid database or role name {0:?}; expected a to z, 0 to 9 and _, beginning with a letter, at most 63 characters"
    )]
    Name(String),
    /// PostgreSQL is unavailable or rejected a statement.
    #[error("creating the database failed: {0}")]
    Postgres(#[from] sqlx::Error),
}

fn check_name(name: &str) -> Result<(), DatabaseError> {
    let has_valid_characters = name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    let is_valid = has_valid_characters
        && name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.len() <= MAX_IDENTIFIER_LENGTH;
    if is_valid { Ok(()) } else { Err(DatabaseError::Name(name.to_owned())) }
}

/// Returns a verifier for SCRAM-SHA-256 (RFC 5802, section 3; RFC 7677), which PostgreSQL accepts in place of the
/// password. The password must be ASCII.
fn scram_verifier(password: &str) -> String {
    scram_verifier_with(password, &rand::random::<[u8; 16]>(), SCRAM_ITERATIONS)
}

fn scram_verifier_with(password: &str, salt: &[u8], iterations: u32) -> String {
    let salted = salted(password.as_bytes(), salt, iterations);
    let stored: [u8; 32] = Sha256::digest(hmac(&salted, &[b"Client Key"])).into();
    let server = hmac(&salted, &[b"Server Key"]);
    let (salt, stored, server) = (STANDARD.encode(salt), STANDARD.encode(stored), STANDARD.encode(server));
    format!("SCRAM-SHA-256${iterations}:{salt}${stored}:{server}")
}

/// `Hi` in RFC 5802: PBKDF2 with one block.
fn salted(password: &[u8], salt: &[u8], iterations: u32) -> [u8; 32] {
    let mut last = hmac(password, &[salt, &1_u32.to_be_bytes()]);
    let mut all = last;
    for _ in 1..iterations {
        last = hmac(password, &[&last]);
        all.iter_mut().zip(last).for_each(|(all, last)| *all ^= last);
    }
    all
}

fn hmac(key: &[u8], parts: &[&[u8]]) -> [u8; 32] {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes keys of every length");
    parts.iter().for_each(|part| mac.update(part));
    mac.finalize().into_bytes().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_names_are_valid() {
        for name in ["plumbline_order", "t1"] {
            assert!(check_name(name).is_ok());
        }
        for bad in ["", "1t", "a-b", "A", "a; DROP", "ä", &"a".repeat(64)] {
            assert!(matches!(check_name(bad), Err(DatabaseError::Name(name)) if name == bad));
        }
    }

    /// The example of RFC 7677, section 3: checks the client's proof and the server's signature.
    #[test]
    fn verifier_matches_the_example_of_rfc_7677() {
        let salt = STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let message: &[u8] = b"n=user,r=rOprNGfwEbeRWgbNEkqO,\
            r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096,\
            c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let verifier = scram_verifier_with("pencil", &salt, 4096);
        let (_, keys) = verifier.rsplit_once('$').unwrap();
        let keys = keys.split(':').map(|key| STANDARD.decode(key).unwrap()).collect::<Vec<_>>();
        let [stored, server]: [Vec<u8>; 2] = keys.try_into().unwrap();
        let signature = STANDARD.encode(hmac(&server, &[message]));
        assert_eq!(signature, "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
        let mut key = hmac(&stored, &[message]);
        let proof = STANDARD.decode("dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=").unwrap();
        key.iter_mut().zip(proof).for_each(|(key, proof)| *key ^= proof);
        assert_eq!(Sha256::digest(key).to_vec(), stored, "the proof contains the key whose hash is stored");
    }
}
