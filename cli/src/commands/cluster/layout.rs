//! The nodes of a local cluster and the places of their files.

use std::fs;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use pickbox_base::exit::CliError;
use pickbox_base::settings::options::{ADMIN_PORT_ABOVE, default_state_dir};
use pickbox_base::text::text_input;
use pickbox_support::terminal::shell_path;
use serde::{Deserialize, Serialize};

use super::settings::Settings;

/// The default root directory.
const ROOT_DEFAULT: &str = "data";
/// The default number of nodes.
const NODES_DEFAULT: u16 = 3;
const PORT_DEFAULT: u16 = 8001;
/// The admin port of a record without one.
const ADMIN_PORT_DEFAULT: u16 = 9001;
/// Most nodes of a local cluster.
const NODES_MAX: u16 = 30;
/// How many numbers are tried to find a free name and free ports.
const NUMBERS_TRIED: u16 = 200;
/// Pid files, logs and the record live here, beside the folders.
const RUN_DIR: &str = ".pickbox-cluster";

/// A cluster of nodes on this machine.
#[derive(Debug)]
pub(crate) struct Layout {
    root: PathBuf,
    record: Record,
    /// How many nodes were started before. `stop` must find them all, even after a later start of
    /// fewer nodes.
    nodes_before: u16,
    /// Whether nodes that were added later are included: not if the user gave a number.
    scope: Scope,
}

/// Selects nodes of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    /// All nodes in the record.
    All,
    /// The first ones, up to this number.
    First,
}

/// The record of a cluster, `RUN_DIR/cluster.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    #[serde(flatten)]
    settings: Settings,
    /// Entries of the root that this tool created: `clean` deletes only these.
    made: Vec<String>,
    /// Nodes that were added later, with their own names and ports.
    #[serde(default)]
    more: Vec<AddedNode>,
}

impl Record {
    fn nodes(&self) -> u16 {
        self.settings.nodes.unwrap_or(NODES_DEFAULT)
    }

    fn port(&self) -> u16 {
        self.settings.port.unwrap_or(PORT_DEFAULT)
    }

    fn admin_port(&self) -> u16 {
        let above = self.port().checked_add(ADMIN_PORT_ABOVE).unwrap_or(ADMIN_PORT_DEFAULT);
        self.settings.admin_port.unwrap_or(above)
    }
}

/// A node that was added later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct AddedNode {
    name: String,
    #[serde(flatten)]
    ports: Ports,
}

/// The addresses of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ports {
    pub(crate) peer: SocketAddr,
    pub(crate) admin: SocketAddr,
    /// `None` for the default of the daemon.
    #[serde(default)]
    pub(crate) monitor: Option<u16>,
}

/// A node of the cluster.
#[derive(Clone, Debug)]
pub(crate) struct LocalNode {
    pub(crate) name: String,
    pub(crate) peer: SocketAddr,
    pub(crate) admin: SocketAddr,
    pub(crate) monitor: Option<u16>,
    pub(crate) dashboard: Option<u16>,
    /// The program that runs the daemon, if not the one beside this program, and its first
    /// arguments.
    pub(crate) binary: Option<PathBuf>,
    pub(crate) binary_args: Vec<String>,
    pub(crate) folder: PathBuf,
    pub(crate) state: PathBuf,
    pub(crate) pid_file: PathBuf,
    pub(crate) log_file: PathBuf,
}

impl LocalNode {
    /// Whether it was started before: then it neither founds a cluster nor joins one.
    pub(crate) fn has_state(&self) -> bool {
        fs::read_dir(&self.state).is_ok_and(|mut entries| entries.next().is_some())
    }

    /// The default place of its admin socket.
    pub(crate) fn admin_socket(&self) -> PathBuf {
        self.state.join("admin.sock")
    }
}

impl Layout {
    /// The cluster in the folder that `said` names. Settings come from `said`, then from the
    /// record, then from the defaults.
    pub(crate) fn choose(said: Settings) -> Result<Self, CliError> {
        let root = said.data_dir.clone().unwrap_or_else(|| ROOT_DEFAULT.into());
        let root =
            text_input::path(&root).map_err(|why| CliError::Usage(format!("The folder {why}")))?;
        let shown = root.display();
        let root = std::path::absolute(&root)
            .map_err(CliError::local(format!("Cannot find the absolute path of {shown}")))?;
        let before = read_record(&root)?;
        let nodes_before = before.as_ref().map_or(0, Record::nodes);
        let mut before = before.unwrap_or_default();
        if nodes_before > 0 {
            // Existing nodes keep their ports.
            before.settings.admin_port.get_or_insert(ADMIN_PORT_DEFAULT);
        }
        let scope = if said.nodes.is_some() { Scope::First } else { Scope::All };
        let record = Record { settings: said.or(before.settings), ..before };
        check_ports(&record)?;
        Ok(Self { root, record, nodes_before, scope })
    }

    /// All nodes, node1 first.
    pub(crate) fn nodes(&self) -> Vec<LocalNode> {
        let first: Vec<AddedNode> =
            (0..self.record.nodes()).filter_map(|offset| self.numbered(offset)).collect();
        let is_first = |one: &AddedNode| first.iter().any(|other| other.name == one.name);
        let more = self.record.more.iter().filter(|one| self.scope == Scope::All && !is_first(one));
        first.iter().chain(more).filter_map(|one| self.place(one)).collect()
    }

    /// The directory of the folders.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// The flag that leads a suggested command to this cluster from any directory, with a space in front.
    pub(crate) fn flag(&self) -> String {
        format!(" --data-dir {}", shell_path(&self.root))
    }

    /// The number of nodes, if the user gave one.
    pub(crate) fn count_asked_for(&self) -> Option<u16> {
        (self.scope == Scope::First).then(|| self.record.nodes())
    }

    /// The nodes that have been started at least once, in any way.
    pub(crate) fn existing(&self) -> Vec<LocalNode> {
        let mut nodes = self.nodes();
        nodes.retain(|node| node.has_state() || node.pid_file.exists());
        if self.scope == Scope::All {
            let mut by_hand = self.started_by_hand();
            by_hand.retain(|node| nodes.iter().all(|known| known.name != node.name));
            nodes.extend(by_hand);
        }
        nodes
    }

    /// The nodes that `pickbox node start` created here. Only the names node1, node2 and so on
    /// count: a folder in real use has its state beside it too, and must not be taken for a test.
    pub(crate) fn started_by_hand(&self) -> Vec<LocalNode> {
        let made = self.made();
        (0..NUMBERS_TRIED)
            .filter_map(|offset| self.place(&self.numbered(offset)?))
            .filter(|node| node.has_state() && !made.contains(&node.state))
            .collect()
    }

    /// The node with this number, from 0. A node that was added later keeps its ports.
    fn numbered(&self, offset: u16) -> Option<AddedNode> {
        let name = format!("node{}", offset + 1);
        if let Some(known) = self.record.more.iter().find(|one| one.name == name) {
            return Some(known.clone());
        }
        Some(AddedNode { name, ports: self.ports(offset)? })
    }

    /// The addresses of the node with this number, from 0.
    fn ports(&self, offset: u16) -> Option<Ports> {
        let Record { settings, .. } = &self.record;
        let host = settings.host.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
        let monitor = match settings.monitor_port {
            None | Some(0) => settings.monitor_port,
            Some(base) => Some(base.checked_add(offset)?),
        };
        Some(Ports {
            peer: SocketAddr::new(host, self.record.port().checked_add(offset)?),
            admin: SocketAddr::new(admin_host(host), self.record.admin_port().checked_add(offset)?),
            monitor,
        })
    }

    fn place(&self, node: &AddedNode) -> Option<LocalNode> {
        let AddedNode { name, ports: Ports { peer, admin, monitor } } = node.clone();
        let run = self.root.join(RUN_DIR);
        let folder = self.root.join(&name);
        let Settings { dashboard_port, binary, binary_args, .. } = self.record.settings.clone();
        Some(LocalNode {
            peer,
            admin,
            monitor,
            dashboard: dashboard_port,
            binary,
            binary_args: binary_args.unwrap_or_default(),
            state: default_state_dir(&folder).ok()?,
            pid_file: run.join(format!("{name}.pid")),
            log_file: run.join(format!("{name}.log")),
            folder,
            name,
        })
    }

    /// Adds a node; [`Layout::prepare`] records it.
    pub(crate) fn add(&mut self, name: String, ports: Ports) -> Option<LocalNode> {
        self.record.more.retain(|one| one.name != name);
        let node = AddedNode { name, ports };
        self.record.more.push(node.clone());
        self.place(&node)
    }

    /// The next unused name without files here, with the next free ports.
    pub(crate) fn next(&self, is_member: impl Fn(&str) -> bool) -> Option<(String, Ports)> {
        let known = self.nodes();
        let is_used = |address: SocketAddr| {
            known.iter().any(|node| [node.peer, node.admin].contains(&address))
                || TcpListener::bind(address).is_err()
        };
        let is_free = |node: &LocalNode| {
            let is_known = known.iter().any(|one| one.name == node.name);
            !(is_known || is_member(&node.name) || node.folder.exists() || node.state.exists())
        };
        let node = (0..NUMBERS_TRIED)
            .filter_map(|offset| self.numbered(offset).and_then(|node| self.place(&node)))
            .find(is_free)?;
        let ports = (0..NUMBERS_TRIED)
            .filter_map(|offset| self.ports(offset))
            .find(|ports| !is_used(ports.peer) && !is_used(ports.admin))?;
        Some((node.name, ports))
    }

    /// Creates the directory for pid files and logs, and records what will be created.
    pub(crate) fn prepare(&mut self) -> Result<(), CliError> {
        let run = self.root.join(RUN_DIR);
        for path in self.nodes().into_iter().flat_map(|node| [node.folder, node.state]) {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if !path.exists() && !self.record.made.contains(&name) {
                self.record.made.push(name);
            }
        }
        let mut record = self.record.clone();
        record.settings.nodes = Some(record.nodes().max(self.nodes_before));
        record.settings.admin_port = Some(record.admin_port());
        fs::create_dir_all(&run)
            .map_err(CliError::local(format!("Cannot create the directory {}", run.display())))?;
        write_record(&run.join("cluster.json"), &record)
    }

    /// The recorded entries that [`Layout::prepare`] created and that still exist.
    pub(crate) fn made(&self) -> Vec<PathBuf> {
        let made = self.record.made.iter().filter(|name| is_plain(name));
        let paths = made.map(String::as_str).chain([RUN_DIR]).map(|name| self.root.join(name));
        paths.filter(|path| path.exists()).collect()
    }

    /// Deletes these entries, and the root if it is empty then.
    pub(crate) fn remove(&self, paths: &[PathBuf]) -> Result<(), CliError> {
        for path in paths {
            fs::remove_dir_all(path)
                .map_err(CliError::local(format!("Cannot delete {}", path.display())))?;
        }
        match fs::remove_dir(&self.root) {
            Err(error) if error.kind() != ErrorKind::DirectoryNotEmpty => {
                Err(CliError::local(format!("Cannot delete {}", self.root.display()))(error))
            }
            _ => Ok(()),
        }
    }
}

/// Where a daemon with this peer address listens for commands.
pub(super) fn admin_host(host: IpAddr) -> IpAddr {
    match host {
        host if host.is_loopback() => host,
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::LOCALHOST),
    }
}

/// Whether it is a plain file name: the record may have been edited.
fn is_plain(name: &str) -> bool {
    !name.is_empty() && !name.contains('/') && name != "." && name != ".."
}

fn check_ports(record: &Record) -> Result<(), CliError> {
    let usage = |text: String| Err(CliError::Usage(text));
    let nodes = record.nodes();
    if !(1..=NODES_MAX).contains(&nodes) {
        return usage(format!("-n {nodes}: a local cluster has 1 to {NODES_MAX} nodes."));
    }
    let monitor = record.settings.monitor_port.filter(|&port| port != 0);
    let bases = [
        ("-p", Some(record.port())),
        ("-a", Some(record.admin_port())),
        ("MONITOR_BASE_PORT", monitor),
    ];
    let bases = bases.map(|(flag, base)| base.map(|base| (flag, base)));
    for (flag, base) in bases.into_iter().flatten() {
        if base == 0 || base.checked_add(nodes - 1).is_none() {
            return usage(format!(
                "{flag} {base}: {nodes} nodes need {nodes} consecutive ports between 1 and 65535."
            ));
        }
        let near = |&(other, port): &(&str, u16)| other != flag && port.abs_diff(base) < nodes;
        if let Some((other, port)) = bases.into_iter().flatten().find(near) {
            return usage(format!(
                "{flag} {base} and {other} {port} overlap. For {nodes} nodes they must be at least {nodes} apart."
            ));
        }
    }
    Ok(())
}

fn read_record(root: &Path) -> Result<Option<Record>, CliError> {
    let path = root.join(RUN_DIR).join("cluster.json");
    let text = match fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        other => other.map_err(CliError::local(format!("Cannot read {}", path.display())))?,
    };
    let broken = |error: serde_json::Error| CliError::Local {
        doing: format!("Cannot parse {}", path.display()),
        source: io::Error::other(error),
    };
    serde_json::from_str(&text).map(Some).map_err(broken)
}

fn write_record(path: &Path, record: &Record) -> Result<(), CliError> {
    let doing = format!("Cannot write {}", path.display());
    let text = serde_json::to_string_pretty(record).map_err(io::Error::other);
    text.and_then(|text| fs::write(path, text)).map_err(CliError::local(doing))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(root: &Path, nodes: Option<u16>, ports: Option<[u16; 2]>) -> Settings {
        let [port, admin_port] = [0, 1].map(|which| ports.map(|ports| ports[which]));
        Settings { nodes, port, admin_port, data_dir: Some(root.to_owned()), ..Settings::default() }
    }

    fn layout(root: &Path, nodes: Option<u16>) -> Layout {
        Layout::choose(said(root, nodes, None)).unwrap()
    }

    #[test]
    fn a_cluster_is_remembered() {
        let root = tempfile::tempdir().unwrap();
        layout(root.path(), Some(5)).prepare().unwrap();
        let again = layout(root.path(), None).nodes();
        assert_eq!(again.len(), 5);
        assert_eq!(again[4].peer.port(), 8005);
        assert_eq!(again[4].admin.port(), 9005);
        assert_eq!(again[4].state, root.path().join(".node5.pickbox"));
    }

    /// Clusters side by side need one port only to be said. One that was made before that keeps what it has.
    #[test]
    fn admin_ports_follow_the_ports_for_peers() {
        let root = tempfile::tempdir().unwrap();
        let apart = Settings { port: Some(12_001), ..said(root.path(), None, None) };
        let mut made = Layout::choose(apart).unwrap();
        assert_eq!(made.nodes()[1].admin.port(), 13_002);
        made.prepare().unwrap();
        assert_eq!(layout(root.path(), None).nodes()[1].admin.port(), 13_002);
        let record = root.path().join(RUN_DIR).join("cluster.json");
        let text = fs::read_to_string(&record).unwrap().replace("13001", "null");
        fs::write(&record, text).unwrap();
        assert_eq!(layout(root.path(), None).nodes()[1].admin.port(), 9002);
    }

    /// A node that came later keeps its ports, counts when no number is said, and is not started
    /// twice when one is.
    #[test]
    fn a_further_node_is_remembered() {
        let root = tempfile::tempdir().unwrap();
        let mut three = layout(root.path(), Some(3));
        three.prepare().unwrap();
        let at = |port: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        three = layout(root.path(), None);
        let ports = Ports { peer: at(8105), admin: at(9105), monitor: None };
        three.add("node5".to_owned(), ports).unwrap();
        three.prepare().unwrap();
        let names = |count| -> Vec<(String, u16)> {
            let nodes = layout(root.path(), count).nodes();
            nodes.into_iter().map(|node| (node.name, node.peer.port())).collect()
        };
        assert_eq!(names(None).last().unwrap(), &("node5".to_owned(), 8105));
        assert_eq!((names(None).len(), names(Some(3)).len()), (4, 3));
        assert_eq!(names(Some(5))[4], ("node5".to_owned(), 8105));
        assert_eq!(names(Some(5)).len(), 5);
    }

    #[test]
    fn the_next_node_takes_what_nobody_has() {
        let root = tempfile::tempdir().unwrap();
        layout(root.path(), Some(1)).prepare().unwrap();
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = taken.local_addr().unwrap().port();
        fs::create_dir(root.path().join("node2")).unwrap();
        // Its first pair is node1's, its second has a port that another program uses.
        let layout =
            Layout::choose(said(root.path(), None, Some([port - 1, port - 1 + 300]))).unwrap();
        let (name, Ports { peer, admin, .. }) = layout.next(|name| name == "node3").unwrap();
        assert_eq!(name, "node4", "node2 has a folder, node3 is a member");
        assert!(peer.port() > port && admin.port() == peer.port() + 300, "{peer} {admin}");
    }

    #[test]
    fn clean_deletes_only_what_was_made() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("node1")).unwrap();
        fs::write(root.path().join("node1/mine"), "mine").unwrap();
        layout(root.path(), Some(2)).prepare().unwrap();
        fs::create_dir(root.path().join("node2")).unwrap();
        let again = layout(root.path(), None);
        again.remove(&again.made()).unwrap();
        assert!(root.path().join("node1/mine").exists());
        assert!(!root.path().join("node2").exists());
        assert!(again.made().is_empty(), "nothing is left to clean");
    }

    #[test]
    fn only_nodes_that_were_started_exist() {
        let root = tempfile::tempdir().unwrap();
        let names =
            |nodes: Vec<LocalNode>| nodes.into_iter().map(|node| node.name).collect::<Vec<_>>();
        assert!(layout(root.path(), None).existing().is_empty());
        layout(root.path(), Some(3)).prepare().unwrap();
        for name in ["node2", "node7", "shared"] {
            fs::create_dir_all(root.path().join(format!(".{name}.pickbox/wal"))).unwrap();
        }
        assert_eq!(names(layout(root.path(), None).existing()), ["node2", "node7"]);
        assert_eq!(names(layout(root.path(), Some(3)).existing()), ["node2"]);
        assert_eq!(names(layout(root.path(), None).started_by_hand()), ["node7"]);
    }

    #[test]
    fn ports_that_do_not_fit_are_refused() {
        let root = tempfile::tempdir().unwrap();
        let refuses = |nodes, ports| Layout::choose(said(root.path(), Some(nodes), ports)).is_err();
        assert!(refuses(0, None));
        assert!(refuses(3, Some([65534, 9001])));
        assert!(refuses(3, Some([9000, 9001])));
        assert!(refuses(3, Some([0, 9001])));
        assert!(!refuses(3, Some([8998, 9001])));
    }

    /// Each node has the next port of each kind, and what a file said is remembered.
    #[test]
    fn what_a_file_says_is_remembered() {
        let root = tempfile::tempdir().unwrap();
        let settings = Settings {
            monitor_port: Some(7001),
            dashboard_port: Some(8081),
            host: Some("10.0.0.9".parse().unwrap()),
            binary: Some("pickbox".into()),
            binary_args: Some(vec!["node".to_owned(), "multi".to_owned()]),
            ..said(root.path(), Some(2), None)
        };
        Layout::choose(settings).unwrap().prepare().unwrap();
        let node = layout(root.path(), None).nodes().pop().unwrap();
        assert_eq!((node.monitor, node.dashboard), (Some(7002), Some(8081)));
        assert_eq!(node.peer, "10.0.0.9:8002".parse().unwrap());
        assert_eq!(node.admin, "127.0.0.1:9002".parse().unwrap(), "clients are on this machine");
        assert_eq!((node.binary, node.binary_args.len()), (Some("pickbox".into()), 2));
    }
}
