//! Kafka, as one node that is both broker and controller (KRaft).

use std::{
    io,
    path::{Path, PathBuf},
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::config::Server;
use crate::{data_folder::DataFolder, folder, install, ports::ReservedPort, process::ProcessSpec};

/// A Metadata request of version 1 (KIP-4) without topics: length, API key 3, version 1, correlation ID 1, no client
/// ID, an empty list of topics. The response begins with its length, the correlation ID and the number of live brokers.
const METADATA_REQUEST: [u8; 18] = [0, 0, 0, 14, 0, 3, 0, 1, 0, 0, 0, 1, 0xFF, 0xFF, 0, 0, 0, 0];

/// Whether Kafka's JVM reads or creates the class data archive.
#[derive(Debug, Clone)]
pub(crate) enum ClassData {
    /// Read the archive if it is present and valid.
    Use,
    /// Create the archive when the JVM exits.
    Make(PathBuf),
}

/// Starts Kafka.
#[derive(Debug)]
pub(crate) struct KafkaLauncher {
    pub(crate) java: PathBuf,
    pub(crate) kafka: install::KafkaInstallation,
    pub(crate) port: ReservedPort,
    pub(crate) controller_port: ReservedPort,
    pub(crate) class_data: ClassData,
    /// Whether messages are synced before they are acknowledged. Otherwise JIT compilation is reduced, too: startup
    /// takes a third less time, but throughput under load is lower.
    pub(crate) durable: bool,
}

impl KafkaLauncher {
    /// Copies the formatted log folder if there is none yet, and writes the configuration.
    pub(crate) fn prepare(&self, data_folder: &DataFolder) -> io::Result<()> {
        let dir = data_folder.server_dir(Server::Kafka);
        let (log, temp_dir) = (dir.join("data"), dir.join("tmp"));
        if !log.exists() {
            let staging = dir.join("data.new");
            folder::remove_dir(&staging)?;
            folder::copy_dir(&self.kafka.formatted(), &staging, data_folder.user)?;
            std::fs::rename(&staging, &log)?;
        }
        folder::create_dir(&temp_dir, 0o700, data_folder.user)?;
        let mut config = broker_config(&log, self.port.port(), self.controller_port.port());
        if self.durable {
            // By default Kafka relies on replicas instead of the disk, and there are none.
            config.push_str("log.flush.interval.messages=1\n");
        }
        folder::write_file(&dir.join("server.properties"), &config, 0o600, data_folder.user)
    }

    pub(crate) fn spec(&self, data_folder: &DataFolder) -> ProcessSpec {
        let dir = data_folder.server_dir(Server::Kafka);
        let mut args: Vec<String> = ["-Xmx256m", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-XX:+ExitOnOutOfMemoryError"]
            .map(String::from)
            .to_vec();
        args.extend((!self.durable).then(|| "-XX:TieredStopAtLevel=1".to_owned()));
        args.push(match &self.class_data {
            ClassData::Use => format!("-XX:SharedArchiveFile={}", self.kafka.class_data().display()),
            ClassData::Make(file) => format!("-XX:ArchiveClassesAtExit={}", file.display()),
        });
        args.push(format!("-Djava.io.tmpdir={}", dir.join("tmp").display()));
        // One line per event with a timestamp, without the 400 lines of configuration at each start.
        args.push("-Dorg.slf4j.simpleLogger.showDateTime=true".to_owned());
        args.push("-Dorg.slf4j.simpleLogger.dateTimeFormat=yyyy-MM-dd'T'HH:mm:ss.SSSXXX".to_owned());
        args.push("-Dorg.slf4j.simpleLogger.log.org.apache.kafka.common.config.AbstractConfig=warn".to_owned());
        args.extend(["-cp".to_owned(), self.kafka.lib().join("*").display().to_string()]);
        args.extend(["kafka.Kafka".to_owned(), dir.join("server.properties").display().to_string()]);
        let spec = ProcessSpec::new(Server::Kafka.name(), &self.java, data_folder.log(Server::Kafka));
        ProcessSpec { args, dir, user: data_folder.user, ..spec }
    }

    /// Checks that the broker responds and is registered with the controller. Before that, clients find no broker.
    pub(crate) async fn check_ready(&self) -> io::Result<()> {
        let mut stream = TcpStream::connect(self.port.address()).await?;
        stream.write_all(&METADATA_REQUEST).await?;
        let length = stream.read_u32().await?;
        let mut response = vec![0; length.min(64 * 1024) as usize];
        stream.read_exact(&mut response).await?;
        match response.get(4..8) {
            Some([0, 0, 0, 0]) | None => Err(io::Error::other("broker not registered with the controller yet")),
            Some(_) => Ok(()),
        }
    }
}

/// Returns the configuration of a node with its data in `log`.
pub(crate) fn broker_config(log: &Path, port: u16, controller_port: u16) -> String {
    format!(
        "process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:{controller_port}
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}
controller.listener.names=CONTROLLER
log.dirs={log}

# There is only one node.
num.partitions=6
offsets.topic.replication.factor=1
offsets.topic.num.partitions=4
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1

# Topics are created explicitly and keep their messages by default.
auto.create.topics.enable=false
log.retention.ms=-1
message.max.bytes=4194304
replica.fetch.max.bytes=4194304

# The first member of a consumer group doesn't wait for others.
group.initial.rebalance.delay.ms=0
log.cleaner.dedupe.buffer.size=2097152
",
        log = log.display()
    )
}
