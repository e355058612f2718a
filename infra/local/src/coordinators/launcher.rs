//! One member of a coordination cluster.

use std::{
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use super::{Config, StartError};
use crate::{
    data_folder::DataFolder,
    folder,
    ports::ReservedPort,
    process::ProcessSpec,
    readiness::{self, Readiness},
    servers::Ports,
};

/// Fixed client port of the first member. The next two members have the next two ports.
const CLIENT_PORT: u16 = 8091;
/// Distance from a member's fixed client port to its peer port.
const PEER_PORT_DISTANCE: u16 = 3;
/// Identifies the cluster, together with the names and addresses of its members.
const CLUSTER_TOKEN: &str = "plumbline";
/// Answers 200 if the member has a leader.
pub(crate) const HEALTH_PATH: &str = "/health";

/// Starts one cluster member, always with the same data and ports.
#[derive(Debug)]
pub(crate) struct MemberLauncher {
    /// Counted from 1.
    number: u16,
    program: PathBuf,
    folder: PathBuf,
    log: PathBuf,
    clients: ReservedPort,
    peers: ReservedPort,
    /// All members, as `name=http://address,…`.
    cluster: String,
}

/// Returns the fixed client and peer port of a member, numbered from 1.
pub(crate) fn fixed_ports(number: u16) -> [u16; 2] {
    let (group, index) = ((number - 1) / PEER_PORT_DISTANCE, (number - 1) % PEER_PORT_DISTANCE);
    let clients = CLIENT_PORT + 2 * PEER_PORT_DISTANCE * group + index;
    [clients, clients + PEER_PORT_DISTANCE]
}

impl MemberLauncher {
    /// Reserves the ports and creates the folders of all members.
    pub(crate) fn all(config: &Config, program: &Path, data_folder: &DataFolder) -> Result<Vec<Self>, StartError> {
        let mut members = (1..=config.members)
            .map(|number| Self::new(number, config, program, data_folder))
            .collect::<Result<Vec<_>, _>>()?;
        let address = |member: &Self| format!("{}={}", member_name(member.number), url(&member.peers));
        let cluster = members.iter().map(address).collect::<Vec<_>>().join(",");
        members.iter_mut().for_each(|member| member.cluster.clone_from(&cluster));
        Ok(members)
    }

    fn new(number: u16, config: &Config, program: &Path, data_folder: &DataFolder) -> Result<Self, StartError> {
        let folder = data_folder.coordinators().join(member_name(number));
        folder::create_dir(&folder, 0o700, None)
            .map_err(|source| StartError::Folder { folder: folder.clone(), source })?;
        let [clients, peers] = fixed_ports(number).map(|port| reserve_port(number, port, config.ports));
        let log = data_folder.log_file(&part_name(number));
        let (program, cluster) = (program.to_owned(), String::new());
        Ok(Self { number, program, folder, log, clients: clients?, peers: peers?, cluster })
    }

    pub(crate) fn number(&self) -> u16 {
        self.number
    }

    /// Returns the address for clients.
    pub(crate) fn address(&self) -> SocketAddr {
        self.clients.address()
    }

    /// Returns the URL for clients.
    pub(crate) fn endpoint(&self) -> String {
        url(&self.clients)
    }

    pub(crate) fn log(&self) -> &Path {
        &self.log
    }

    /// Returns the reserved ports. Keep them as long as the member may be restarted.
    pub(crate) fn into_ports(self) -> Vec<ReservedPort> {
        vec![self.clients, self.peers]
    }

    /// Uses only flags that etcd has, too.
    pub(crate) fn spec(&self) -> ProcessSpec {
        let (clients, peers) = (url(&self.clients), url(&self.peers));
        let flags = [
            ("--name", member_name(self.number).as_str()),
            ("--data-dir", &self.folder.to_string_lossy()),
            ("--listen-client-urls", &clients),
            ("--advertise-client-urls", &clients),
            ("--listen-peer-urls", &peers),
            ("--initial-advertise-peer-urls", &peers),
            ("--initial-cluster", &self.cluster),
            // Ignored by a member that has data.
            ("--initial-cluster-state", "new"),
            ("--initial-cluster-token", CLUSTER_TOKEN),
        ]
        .map(|(flag, value)| [flag.to_owned(), value.to_owned()]);
        let spec = ProcessSpec::new(part_name(self.number), &self.program, &self.log);
        // Lets the port offset change between starts. As a variable, because etcd would refuse the flag.
        let env = vec![("ETCD_PIN_INITIAL_CLUSTER".to_owned(), "true".to_owned())];
        ProcessSpec { env, args: flags.into_iter().flatten().collect(), dir: self.folder.clone(), ..spec }
    }

    pub(crate) async fn check_ready(&self) -> io::Result<()> {
        match readiness::check(self.address(), HEALTH_PATH).await {
            Readiness::Ready => Ok(()),
            Readiness::NotReady(reason) | Readiness::Unreachable(reason) => Err(io::Error::other(reason)),
        }
    }
}

fn reserve_port(number: u16, port: u16, ports: Ports) -> Result<ReservedPort, StartError> {
    match ports {
        Ports::Free => ReservedPort::reserve_any().map_err(StartError::NoPort),
        Ports::Fixed { offset } => {
            let port =
                port.checked_add(offset).ok_or_else(|| StartError::Offset { part: part_name(number), offset })?;
            ReservedPort::reserve(port).map_err(|port_in_use| StartError::Port { part: part_name(number), port_in_use })
        }
    }
}

/// Returns the member's name in the cluster.
fn member_name(number: u16) -> String {
    format!("coordinator-{number}")
}

/// Returns the member's name in messages and logs.
fn part_name(number: u16) -> String {
    format!("coordinator#{number}")
}

fn url(port: &ReservedPort) -> String {
    format!("http://{}", port.address())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fixed_ports_are_as_documented_and_distinct() {
        assert_eq!([1, 2, 3].map(fixed_ports), [[8091, 8094], [8092, 8095], [8093, 8096]]);
        assert_eq!([4, 5].map(fixed_ports), [[8097, 8100], [8098, 8101]]);
    }
}
