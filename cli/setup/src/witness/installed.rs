//! The witnesses that `pickbox setup` has made on this host, found by their drop-in files.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use pickbox_base::installed::host_files::HostFiles;
use pickbox_base::installed::instance::Instance;
use pickbox_base::settings::addresses::parse_ip;

use crate::unit;

const UNITS: &str = "/etc/systemd/system";
/// The directory for the states of witnesses, as the unit names it.
const STATE_DIR: &str = "/var/lib/pickbox-witnesses";

/// A witness that has a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InstalledWitness {
    /// The instance of its unit.
    pub(crate) name: String,
    /// The id of its cluster.
    pub(crate) cluster: String,
    /// Its name in that cluster.
    pub(crate) node_id: String,
    /// The IP address or host name at which the servers reach it.
    pub(crate) host: String,
    /// Whether that is the IP address of a router, which forwards the port to this host.
    pub(crate) is_behind_nat: bool,
    pub(crate) port: u16,
}

impl InstalledWitness {
    /// All witnesses of a host.
    pub(crate) fn all(host: &HostFiles) -> Vec<Self> {
        let read = |entry: String| {
            let name = entry.strip_prefix("pickbox-witness@")?.strip_suffix(".service.d")?;
            Instance::parse(Some(name)).ok()?;
            Self::parse(name, &host.text(&format!("{UNITS}/{entry}/{}", unit::ACCESS)))
        };
        host.names(UNITS).into_iter().filter_map(read).collect()
    }

    /// Reads the command line itself, so that an edit of it cannot be missed.
    fn parse(name: &str, drop_in: &str) -> Option<Self> {
        let line = |key: &str| drop_in.lines().rev().find_map(|line| line.strip_prefix(key));
        let words = shlex::split(line("ExecStart=")?)?;
        let value = |flag: &str| words.iter().skip_while(|word| *word != flag).nth(1);
        let advertised = value("--advertise").and_then(|it| it.parse::<SocketAddr>().ok());
        Some(Self {
            name: name.to_owned(),
            cluster: line("Cluster=")?.to_owned(),
            node_id: value("--node-id")?.clone(),
            host: advertised.map(|it| it.ip().to_string()).or_else(|| value("--host").cloned())?,
            is_behind_nat: advertised.is_some(),
            port: value("--port")?.parse().ok()?,
        })
    }

    /// The text of the drop-in file. systemd ignores a section that begins with `X-`.
    pub(super) fn settings(&self, program: &Path) -> String {
        let Self { cluster, node_id, host, port, .. } = self;
        let place = match parse_ip(host).filter(|_| self.is_behind_nat) {
            Some(IpAddr::V4(_)) => {
                format!("{} --advertise {}", Ipv4Addr::UNSPECIFIED, self.address())
            }
            Some(IpAddr::V6(_)) => {
                format!("{} --advertise {}", Ipv6Addr::UNSPECIFIED, self.address())
            }
            None => host.clone(),
        };
        format!(
            "# Written by `pickbox setup --witness`. To change the address, run it again with --host or --port.\n\
             [Service]\nExecStart=\n\
             ExecStart={} witness --state-dir {} --node-id {node_id} --host {place} --port {port} --token-file {}\n\
             [X-Pickbox]\nCluster={cluster}\n",
            unit::command_word(program),
            self.state_dir().display(),
            self.token().display()
        )
    }

    /// Where the servers reach it, as `HOST:PORT`.
    pub(crate) fn address(&self) -> String {
        match parse_ip(&self.host) {
            Some(ip) => SocketAddr::new(ip, self.port).to_string(),
            None => format!("{}:{}", self.host, self.port),
        }
    }

    pub(crate) fn unit(&self) -> String {
        format!("pickbox-witness@{}.service", self.name)
    }

    pub(super) fn drop_in(&self) -> PathBuf {
        Path::new(UNITS).join(format!("{}.d", self.unit())).join(unit::ACCESS)
    }

    pub(crate) fn state_dir(&self) -> PathBuf {
        Path::new(STATE_DIR).join(&self.name)
    }

    /// Where the token is until the witness is admitted.
    pub(super) fn token(&self) -> PathBuf {
        self.state_dir().join("token")
    }

    /// The command that sets it up again. Further flags can follow.
    pub(crate) fn setup_command(&self) -> String {
        format!("pickbox setup --witness --name {}", self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_drop_in_file_gives_back_each_kind_of_address() {
        for (host, is_behind_nat) in
            [("10.0.0.9", false), ("10.0.0.9", true), ("fd00::9", true), ("small.example", false)]
        {
            let witness = InstalledWitness {
                name: "a".to_owned(),
                cluster: "02".repeat(16),
                node_id: "small".to_owned(),
                host: host.to_owned(),
                is_behind_nat,
                port: 8002,
            };
            let text = witness.settings(Path::new("/opt/my tools/pickbox"));
            assert_eq!(InstalledWitness::parse("a", &text), Some(witness), "{text}");
        }
        assert_eq!(InstalledWitness::parse("a", "[Service]\nNice=5\n"), None);
    }
}
