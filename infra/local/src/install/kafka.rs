//! Installs Kafka from Maven artifacts and prepares it to start in less than a second.

use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use super::{ServerPrograms, cache, error::InstallError, programs::Java};
use crate::{
    account::{self, Account},
    data_folder::DataFolder,
    folder,
    ports::ReservedPort,
    process::Process,
    readiness,
    servers::{
        Server,
        kafka::{ClassData, KafkaLauncher, broker_config},
    },
};

/// The version of Kafka to install.
pub const KAFKA_VERSION: &str = "4.3.1";

const POM: &str = include_str!("../../kafka/pom.xml");
/// The cluster ID: 16 bytes in Base64. Always the same, so that the formatted log folder can be copied.
const CLUSTER: &str = "UGx1bWJsaW5lLWxvY2FsLQ";
/// The jars need 45 MB, the class data archive 48 MB and Maven's downloads 67 MB.
const REQUIRED_SPACE: u64 = 250 << 20;
/// Timeout for the run that creates the class data archive, on a loaded machine.
const FIRST_RUN_TIMEOUT: Duration = Duration::from_secs(90);

/// An installed Kafka.
#[derive(Debug, Clone)]
pub struct KafkaInstallation {
    folder: PathBuf,
    java: String,
}

impl KafkaInstallation {
    /// Returns the folder of the jars.
    pub fn lib(&self) -> PathBuf {
        self.folder.join("lib")
    }

    /// Returns a log folder formatted by `kafka-storage format`, to copy.
    pub(crate) fn formatted(&self) -> PathBuf {
        self.folder.join("formatted")
    }

    /// Returns the class data archive of the broker (JVM class data sharing). It depends on the Java version and the
    /// jars.
    pub(crate) fn class_data(&self) -> PathBuf {
        self.folder.join(format!("classes-{}.jsa", self.java))
    }
}

pub(super) fn is_downloaded() -> bool {
    cache::cache_dir().join(entry_name()).exists()
}

fn entry_name() -> String {
    format!("kafka-{KAFKA_VERSION}")
}

/// Installs Kafka in [`cache_dir`](super::cache_dir) if it is missing.
///
/// Downloads the jars with Maven (up to 67 MB), formats a log folder to copy, and runs a broker once to create a class
/// data archive. [`Servers::start`](crate::servers::Servers::start) calls this function. If several processes call it
/// at once, one installs and the others wait.
///
/// # Errors
/// Returns an error if Java or Maven is missing or too old, if Maven fails, if the cache can't be written, or if the
/// broker doesn't start.
pub async fn install_kafka() -> Result<KafkaInstallation, InstallError> {
    let programs = ServerPrograms::find(&[Server::Kafka].into()).map_err(InstallError::Missing)?;
    install_kafka_with(&programs, account::server_account()?.as_ref()).await
}

pub(crate) async fn install_kafka_with(
    programs: &ServerPrograms,
    account: Option<&Account>,
) -> Result<KafkaInstallation, InstallError> {
    let (maven, java) = (programs.maven.clone(), programs.java.clone());
    let download = move || cache::get_or_create(&entry_name(), |staging| download_jars(&maven, &java, staging));
    let folder = tokio::task::spawn_blocking(download).await.map_err(|_| InstallError::Interrupted)??;
    let kafka = KafkaInstallation { folder, java: programs.java.version.clone() };
    create_class_data(&kafka, &programs.java, account).await?;
    Ok(kafka)
}

fn download_jars(maven: &Path, java: &Java, staging: &Path) -> Result<(), InstallError> {
    let failed = |source| InstallError::folder(staging, source);
    cache::check_free_space(REQUIRED_SPACE)?;
    folder::create_dir(staging, 0o755, None).map_err(failed)?;
    folder::write_file(&staging.join("pom.xml"), POM, 0o644, None).map_err(failed)?;
    let mut package = Command::new(maven);
    package.args(["-q", "-B", "package"]).current_dir(staging);
    folder::run_command(package, None, "").map_err(InstallError::Maven)?;
    format(java, staging).map_err(|source| InstallError::Prepare { what: "Kafka's log folder", source })?;
    make_readable(staging).map_err(failed)
}

fn format(java: &Java, staging: &Path) -> io::Result<()> {
    let formatted = staging.join("formatted");
    let settings = staging.join("format.properties");
    fs::write(&settings, broker_config(&formatted, 9092, 9093))?;
    let mut command = Command::new(&java.program);
    command.args(["-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-cp", "lib/*", "kafka.tools.StorageTool", "format"]);
    command.args(["-t", CLUSTER, "-c"]).arg(&settings).current_dir(staging);
    folder::run_command(command, None, "")?;
    fs::remove_file(settings)
}

/// Makes the files readable for the servers' account, even if root's umask is restrictive.
fn make_readable(staging: &Path) -> io::Result<()> {
    let mut command = Command::new("chmod");
    command.args(["-R", "a+rX"]).arg(staging);
    folder::run_command(command, None, "").map(drop)
}

/// Runs a broker once in a temporary folder, so that the JVM archives the loaded classes.
async fn create_class_data(
    kafka: &KafkaInstallation,
    java: &Java,
    account: Option<&Account>,
) -> Result<(), InstallError> {
    let archive = kafka.class_data();
    if archive.exists() {
        return Ok(());
    }
    let wait = || cache::lock(&cache::cache_dir(), &entry_name());
    let _lock = tokio::task::spawn_blocking(wait).await.map_err(|_| InstallError::Interrupted)??;
    if archive.exists() {
        return Ok(());
    }
    let failed = |source| InstallError::Prepare { what: "Kafka's class data", source };
    let data_folder = DataFolder::temporary(account).map_err(failed)?;
    let fresh = data_folder.server_dir(Server::Kafka).join("classes.jsa");
    let broker = KafkaLauncher {
        java: java.program.clone(),
        kafka: kafka.clone(),
        port: ReservedPort::reserve_any().map_err(InstallError::Port)?,
        controller_port: ReservedPort::reserve_any().map_err(InstallError::Port)?,
        class_data: ClassData::Make(fresh.clone()),
        durable: false,
    };
    broker.prepare(&data_folder).map_err(failed)?;
    let process = Process::spawn(broker.spec(&data_folder), &data_folder.reaper)?;
    readiness::wait_until_ready(&process, FIRST_RUN_TIMEOUT, || broker.check_ready()).await?;
    process.stop(FIRST_RUN_TIMEOUT).await;
    move_archive(&fresh, &archive).map_err(failed)
}

/// Copies the archive to its place atomically. The copy belongs to this user, not to the servers' account.
fn move_archive(fresh: &Path, archive: &Path) -> io::Result<()> {
    let staging = archive.with_extension("new");
    fs::copy(fresh, &staging)?;
    fs::set_permissions(&staging, Permissions::from_mode(0o644))?;
    fs::rename(staging, archive)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_matches_the_pom() {
        assert!(POM.contains(&format!("<kafka.version>{KAFKA_VERSION}</kafka.version>")));
    }
}
