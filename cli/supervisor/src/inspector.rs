//! Reports what is wrong with a service although it runs. A thread does that, because it waits for the node and systemd.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, Sender, bounded};
use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::installed::service_layout::ServiceLayout;
use pickbox_client::services::{change_service, fetch_listed};
use pickbox_fs::processes;
use pickbox_support::terminal::shell_word;
use pickbox_types::requests::Freshness;
use pickbox_types::services::{ListedService, Notice, ServiceAction, ServiceRecord, TurnPhase};

use crate::background::Directory;
use crate::pausing::{DataPlace, Extent};
use crate::processes::ProcessStat;
use crate::signals::start_without_signals;
use crate::unit::{ServiceUnits, Unit, stamps};

/// The pause between two inspections.
const EVERY: Duration = Duration::from_secs(2);
/// The state of a listening socket in `proc_pid_net(5)`.
const LISTENS: &str = "0A";

/// The inspections of one turn. They end when this is dropped.
#[derive(Debug)]
pub(crate) struct Inspector {
    _alive: Sender<()>,
}

struct Inspection {
    directory: Directory,
    /// The unit after which the service is named.
    own: String,
    layout: ServiceLayout,
    /// The paths of its data.
    data: Vec<PathBuf>,
    service_units: ServiceUnits,
    lost_aliases: Vec<(String, String)>,
    extent: Extent,
    place: Option<DataPlace>,
    /// A process that it had at the last inspection.
    witness: Option<ProcessStat>,
}

impl Inspector {
    pub(crate) fn start(
        directory: &Directory,
        unit: &Unit,
        place: Option<DataPlace>,
    ) -> Result<Self, CliError> {
        let mut inspection = Inspection {
            directory: directory.clone(),
            own: unit.name().to_owned(),
            layout: unit.layout().clone(),
            data: unit.data().to_vec(),
            service_units: unit.service_units().clone(),
            lost_aliases: Vec::new(),
            extent: unit.extent(),
            place,
            witness: None,
        };
        let (alive, ended) = bounded(0);
        start_without_signals("inspect", move || {
            let (mut known, mut former) = (None, None::<String>);
            while ended.recv_timeout(EVERY) == Err(RecvTimeoutError::Timeout) {
                if known.replace(stamps()) != known {
                    inspection.read_units();
                }
                former = inspection.report(former.as_deref());
            }
        })?;
        Ok(Self { _alive: alive })
    }
}

impl Inspection {
    fn read_units(&mut self) {
        let host = Host::real();
        let named = self.layout.units(&self.own);
        if let Ok(service_units) = ServiceUnits::find(&host, &self.own, &named, &self.data) {
            self.service_units = service_units;
        }
        self.lost_aliases = self.service_units.lost_aliases(&host);
    }

    /// Tells the cluster of a finding that was there the last time too, as none during a restart is. Returns the finding.
    fn report(&mut self, former: Option<&str>) -> Option<String> {
        let Directory { target, path } = self.directory.clone();
        let records = fetch_listed(&target, Freshness::Local).ok()?;
        let ListedService { record, details, .. } =
            records.iter().find(|it| it.record.directory == path)?;
        let turn = record.running().filter(|it| it.phase == TurnPhase::Started)?;
        let finding = self.finding(record, &turn.node, &records);
        let notice = finding.as_deref().map(|it| Notice::new(it, false));
        if finding.as_deref() == former && details.notices.get(&turn.node) != notice.as_ref() {
            // It fails until the upgrade is finished.
            let _ = change_service(&target, &path, ServiceAction::Notice(notice));
        }
        finding
    }

    fn finding(
        &mut self,
        record: &ServiceRecord,
        node: &str,
        all: &[ListedService],
    ) -> Option<String> {
        let own = || self.extent.clone().current().own_processes(self.place.as_ref());
        let name = shell_word(record.label());
        if !self.witness.is_some_and(|it| it.is_alive()) {
            self.witness = own().into_iter().min_by_key(|it| it.started);
        }
        // With `--kill`, the admin has said that its processes are elsewhere.
        if self.witness.is_none()
            && !self.extent.has_containers
            && !self.layout.mounts("".as_ref()).is_empty()
        {
            let command = self.layout.command(&record.label(), "".as_ref());
            return Some(format!(
                "none of its processes is known, so Pickbox cannot watch or end them: run `{command}` with --unit or \
                 --container for what its unit starts, first on {node}"
            ));
        }
        let elsewhere = all.iter().map(|it| &it.record).find_map(|other| {
            let (name, turn) = (other.name.as_ref()?, other.running()?);
            (self.service_units.required_by.contains(name) && turn.node != node)
                .then_some((name, &turn.node))
        });
        if let Some((other, there)) = elsewhere.filter(|_| !accepts_other_hosts(&own())) {
            let other = shell_word(other);
            return Some(format!(
                "{other} depends on it and runs on {there}, and it accepts no connections from other hosts: run `pickbox \
                 service move {other} {node}`. To keep them together, remove {name}, and add its unit and data to {other}"
            ));
        }
        let (alias, unit) = self.lost_aliases.first()?;
        Some(format!(
            "other units require {alias}, which is missing: run `systemctl enable {unit}` on each host, and then \
             `pickbox service add` again"
        ))
    }
}

/// Whether one of the processes listens on an address that is not loopback. A container's ports may be published.
fn accepts_other_hosts(own: &[ProcessStat]) -> bool {
    let network = fs::read_link("/proc/self/ns/net").ok();
    let tables = ["tcp", "tcp6", "udp", "udp6"].map(|name| {
        (
            fs::read_to_string(format!("/proc/self/net/{name}")).unwrap_or_default(),
            name.starts_with("udp"),
        )
    });
    let sockets = tables
        .iter()
        .flat_map(|(text, is_udp)| text.lines().filter_map(|it| public_socket(it, *is_udp)));
    let sockets: BTreeSet<_> = sockets.collect();
    processes::all().filter(|it| own.iter().any(|own| own.pid == it.pid.cast_signed())).any(
        |process| {
            let mut links = process.descriptors().filter_map(|it| it.link.read_link().ok());
            process.path().join("ns/net").read_link().is_ok_and(|it| Some(it) != network)
                || links.any(|it| sockets.contains(&*it.to_string_lossy()))
        },
    )
}

/// The target of a descriptor for the socket in this line, if other hosts can connect to it.
fn public_socket(line: &str, is_udp: bool) -> Option<String> {
    let fields: Vec<_> = line.split_whitespace().collect();
    let [_, local, remote, state, _, _, _, _, _, inode, ..] = *fields else { return None };
    let hex = local.split_once(':')?.0.as_bytes();
    let words = hex.chunks(8).map(|it| u32::from_str_radix(str::from_utf8(it).ok()?, 16).ok());
    let bytes: Vec<_> =
        words.collect::<Option<Vec<_>>>()?.into_iter().flat_map(u32::to_ne_bytes).collect();
    let address = match <[u8; 4]>::try_from(&*bytes) {
        Ok(short) => IpAddr::from(Ipv4Addr::from(short)),
        Err(_) => Ipv6Addr::from(<[u8; 16]>::try_from(&*bytes).ok()?).to_canonical(),
    };
    let listens = if is_udp { remote.ends_with(":0000") } else { state == LISTENS };
    (listens && !address.is_loopback()).then(|| format!("socket:[{inode}]"))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::os::fd::AsRawFd;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_socket_on_loopback_is_not_public() {
        for (address, is_public) in [("127.0.0.1:0", false), ("0.0.0.0:0", true)] {
            let socket = TcpListener::bind(address).unwrap();
            let link = fs::read_link(format!("/proc/self/fd/{}", socket.as_raw_fd())).unwrap();
            let table = fs::read_to_string("/proc/self/net/tcp").unwrap();
            let mut found = table.lines().filter_map(|it| public_socket(it, false));
            assert_eq!(found.any(|it| link == std::path::Path::new(&it)), is_public);
        }
    }

    proptest! {
        #[test]
        fn a_connection_is_no_listener_whatever_its_address(address in "[0-9A-Fü]{0,33}") {
            prop_assert_eq!(public_socket(&format!("0: {address}:1 0:2 01 0 0 0 0 0 7"), false), None);
        }
    }
}
