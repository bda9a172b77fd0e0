//! The command line of a daemon, and the options that it becomes after all checks.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use log::LevelFilter;
use pickbox_admin::members::{NodeName, PeerAddress};
use pickbox_admin::mirror::ClusterOwners;
use pickbox_raft::address;
use pickbox_store::engine::{ExistingFilesPolicy, FolderRule};
use pickbox_types::brake::BrakeRule;
use pickbox_types::breaker::HoldRule;
use pickbox_types::owner::{AccountMapping, MissingAccount, OwnerRule};
use pickbox_watch::{HotRules, WatchOptions};
use rustix::process::{Uid, geteuid};

use crate::exit::CliError;
use crate::settings::addresses::{self, Availability};
use crate::settings::bulk_rate::BulkRate;
use crate::settings::config::holds_state;
use crate::settings::history_size::HistorySize;
use crate::settings::sandbox_mode::SandboxMode;
use crate::text::{duration, text_input};

/// The default admin port is this far above the port for peers.
pub const ADMIN_PORT_ABOVE: u16 = 1000;
/// The default monitor port is this far below the port for peers.
const MONITOR_PORT_BELOW: u16 = 2000;

/// The default port of the dashboard.
pub const DASHBOARD_PORT: u16 = 8080;

/// Shortest time between two scans of the whole folder, in seconds: more than a scan takes.
const SCAN_INTERVAL_MIN_S: u64 = 5;
/// Longest time: a year.
const SCAN_INTERVAL_MAX_S: u64 = 365 * 24 * 60 * 60;

/// Run the daemon that replicates a folder on this host. It stays in the foreground and logs to standard error.
#[derive(Debug, FromArgs, ArgsInfo)]
#[expect(clippy::struct_excessive_bools, reason = "each is a switch of the command line")]
pub struct DaemonArguments {
    /// name of this host in the cluster: 1 to 64 letters, digits, dots, underscores or dashes (default: its host
    /// name)
    #[argh(option)]
    node_id: Option<String>,

    /// IP address or host name at which the other hosts reach this one. With a name, the daemon listens on all
    /// addresses of the host (default 127.0.0.1)
    #[argh(option, default = "String::from(\"127.0.0.1\")")]
    host: String,

    /// TCP port on which to listen for the other hosts, such as 8001 (required)
    #[argh(option)]
    port: Option<u16>,

    /// HOST:PORT at which the other hosts reach this one, if that differs from --host and --port, for example behind
    /// NAT
    #[argh(option)]
    advertise: Option<String>,

    /// TCP port for the `pickbox` command and other admin clients (default: --port + 1000)
    #[argh(option)]
    admin_port: Option<u16>,

    /// IP address for admin clients (default: loopback only). An address that other hosts can reach is used
    /// in addition to loopback, and requires --admin-token-file
    #[argh(option)]
    admin_host: Option<String>,

    /// file with the token that admin clients on other hosts must send: at least 16 characters, mode 0600
    #[argh(option)]
    admin_token_file: Option<PathBuf>,

    /// group whose users can read and change every file in the folder, whatever its mode, and remove hosts. The
    /// default, pickbox, grants this for every folder of the host that uses it, including root's private keys
    #[argh(option, default = "String::from(pickbox_admin::DEFAULT_ADMIN_GROUP)")]
    admin_group: String,

    /// group whose users can read and watch every file in the folder and its history, whatever its mode, but change
    /// nothing (default: none)
    #[argh(option)]
    reader_group: Option<String>,

    /// path of the Unix socket for admin clients, or none (default: admin.sock in the state directory)
    #[argh(option)]
    admin_socket: Option<PathBuf>,

    /// HTTP port for metrics and health checks; 0 turns it off (default: --port - 2000)
    #[argh(option)]
    monitor_port: Option<u16>,

    /// IP address for metrics and health checks (default: loopback only). An address that other hosts can
    /// reach is used in addition to loopback, for example by Prometheus
    #[argh(option)]
    monitor_host: Option<String>,

    /// host name to accept in HTTP requests, besides localhost and IP addresses; can be repeated
    #[argh(option)]
    http_name: Vec<String>,

    /// HTTP port of the web dashboard, on loopback; 0 turns it off (default 8080). If several daemons on a host use
    /// the same port, the first one serves it. If another program has the port, the daemon runs without a dashboard
    #[argh(option)]
    dashboard_port: Option<u16>,

    /// the folder to replicate (default data/NODE-ID)
    #[argh(option)]
    data_dir: Option<PathBuf>,

    /// directory for the daemon's state: keys, replicated log and file history (default: .FOLDER.pickbox next to the
    /// folder)
    #[argh(option)]
    state_dir: Option<PathBuf>,

    /// directory for the file history and for unfinished files, on the same mount as the folder (default: the
    /// state directory, or .pickbox-state in the folder if the state directory is on another mount)
    #[argh(option)]
    work_dir: Option<PathBuf>,

    /// create a new cluster with this host as the first one; ignored once the daemon has state
    #[argh(switch)]
    bootstrap: bool,

    /// join the cluster of the daemon at HOST:PORT. Unless that daemon runs on this host as the same user,
    /// --token-file is required. Once it has joined, this daemon uses the address only to find the other hosts while
    /// it has no leader
    #[argh(option)]
    join: Option<String>,

    /// join a cluster with the token in this file (- for standard input). `pickbox token create` prints one on a
    /// host of the cluster. The token contains the address of that host, so --join is optional
    #[argh(option)]
    token_file: Option<PathBuf>,

    /// HOST:PORT of another host of the cluster; repeat it for each. With --bootstrap, a daemon without state
    /// creates a cluster only after all of these hosts have answered that they have none. With --token-file, it
    /// waits for the cluster and for that file. A daemon with state uses these addresses to find hosts that have
    /// moved
    #[argh(option, arg_name = "address")]
    peer: Vec<String>,

    /// for debugging: append a line of JSON to this file for each step of the Raft protocol; the file grows
    /// quickly
    #[argh(option)]
    trace: Option<PathBuf>,

    /// set the daemon's state aside and join again as a new host, keeping the folder. Use it after this host was
    /// removed or the cluster was re-created; it requires --join or --token-file. It applies only once: to use it
    /// again, first start without it, or pass a new token
    #[argh(switch)]
    rejoin: bool,

    /// start although the folder is not the one this daemon used before, for example after a restore from a backup.
    /// Missing files are fetched again, not treated as deleted. It applies only once: to use it again, first start
    /// without it
    #[argh(switch)]
    accept_folder: bool,

    /// when joining with a folder that is not empty: add its files to the cluster. If a file differs, one
    /// version becomes a conflict copy
    #[argh(switch)]
    merge: bool,

    /// when joining with a folder that is not empty: use the cluster's files, and move local files that are extra or
    /// different into discarded/ in the state directory
    #[argh(switch)]
    discard_local: bool,

    /// FILES,PERCENT or off: hold back deletions until they are approved if, within ten minutes, more than FILES
    /// files and more than PERCENT percent of all files are deleted on this host (default 100,25)
    #[argh(option)]
    hold_deletes: Option<String>,

    /// FILES or off: hold back overwrites until they are approved if more than FILES files are overwritten on this
    /// host and their old versions would no longer fit the history (default 3)
    #[argh(option)]
    hold_overwrites: Option<String>,

    /// keep: replicate the owner and group of each file, by name or else by number (requires root, and is the
    /// default for root). numeric: the same by number only, also in ACLs, for files of containers (requires root;
    /// set it on every host). own: files from other hosts belong to the daemon's user (default for other users)
    #[argh(option)]
    owners: Option<String>,

    /// the same as --owners keep
    #[argh(switch)]
    keep_owners: bool,

    /// a user and group that this host is not meant to have, so that their files are not reported as a problem: a
    /// name, a number that has no name, or * for all. Can be repeated
    #[argh(option)]
    missing_account: Vec<MissingAccount>,

    /// time between full scans of the folder, which find changes that raise no event, such as writes through
    /// mmap. For example 15m or 1h; a number alone is seconds, and 0 turns scans off (default 1h)
    #[argh(option, default = "3600", from_str_fn(duration::seconds))]
    scan_interval: u64,

    /// how to treat files that stay open for writing. PATTERN=snapshot replicates them after 30 seconds and again
    /// when they change (default); PATTERN=skip replicates them only once they are closed (it does not exclude them).
    /// Patterns are as in .gitignore. Can be repeated; the last match wins
    #[argh(option)]
    hot: Vec<String>,

    /// bandwidth limit in each direction for files over 32 KiB: bytes per second (512K, 10M), bits per second
    /// (20Mbit), or a schedule in local time such as "08:00,2M 19:00,off" (default off)
    #[argh(option, default = "BulkRate::default()")]
    bulk_rate: BulkRate,

    /// disk space for old versions, for example 500M or 20G. With auto they get a tenth of the disk, and may borrow
    /// free space for a day (default auto)
    #[argh(option, default = "HistorySize::default()")]
    history_size: HistorySize,

    /// time between scrubs, which slowly read all files to find and repair corruption. For example 12h or
    /// 30d; a number alone is seconds, and 0 turns scrubs off (default 7d)
    #[argh(option, default = "604_800", from_str_fn(duration::seconds))]
    scrub_interval: u64,

    /// how long a mirror may be offline before this host reports that as a problem. For example 10m or 2h; a number
    /// alone is seconds, and 0 never reports it (default 1m)
    #[argh(option, default = "60", from_str_fn(duration::seconds))]
    mirror_timeout: u64,

    /// how much to log: error, warn, info, debug or trace (default info)
    #[argh(option, default = "LevelFilter::Info")]
    log_level: LevelFilter,

    /// auto: restrict the daemon's access to files, ports and privileges as far as the kernel supports it.
    /// require: refuse to start without the full sandbox. off: no sandbox, for debugging (default auto)
    #[argh(option, default = "SandboxMode::default()")]
    sandbox: SandboxMode,

    /// settings file, whose keys are the names of these flags; flags and variables such as `PICKBOX_PORT`
    /// override it. none reads no file
    /// (default: /etc/pickbox/pickbox.toml if it exists)
    #[argh(option)]
    pub config: Option<String>,

    /// check the settings, print each effective value and where it comes from, and exit
    #[argh(switch)]
    pub check_config: bool,

    /// print the version
    #[argh(switch)]
    pub version: bool,
}

/// The options of a daemon, checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DaemonOptions {
    /// The node's name.
    pub node_id: NodeName,
    /// Where peers reach it.
    pub peer_address: PeerAddress,
    /// The value of `--host`, if it is a host name. The node then listens on all addresses.
    pub host_name: Option<String>,
    /// Where it listens for peers.
    pub listen_address: SocketAddr,
    /// The TCP addresses of the admin protocol, loopback first, and who may use it.
    pub admin: AdminOptions,
    /// The port of metrics and health.
    pub monitor: Option<OptionalPort>,
    /// The addresses of metrics and health, loopback first.
    pub monitor_hosts: Vec<IpAddr>,
    /// Further names of this host for HTTP.
    pub http_names: Vec<String>,
    /// The port of the dashboard.
    pub dashboard: Option<OptionalPort>,
    /// The folder, an absolute path.
    pub data_dir: PathBuf,
    /// The state directory, an absolute path; neither inside the folder nor around it.
    pub state_dir: PathBuf,
    /// The directory for what must be on the folder's mount, an absolute path; apart from the other two.
    pub work_dir: Option<PathBuf>,
    /// How a node without state begins.
    pub start_mode: StartMode,
    /// The nodes that a node without state asks whether the cluster exists.
    pub peers: Vec<PeerAddress>,
    /// The file for a trace of the consensus, if there is to be one.
    pub trace: Option<PathBuf>,
    /// The file with the join token; `-` for standard input.
    pub token_file: Option<PathBuf>,
    /// Whether to leave the state behind and join as a new member.
    pub rejoin: bool,
    /// Whether another folder than that of the last run is accepted.
    pub folder_rule: FolderRule,
    /// What to do with files that are in the folder when the node joins.
    pub existing_files: ExistingFilesPolicy,
    /// When deletions made here are held.
    pub hold_rule: HoldRule,
    /// When overwrites made here are held.
    pub brake_rule: BrakeRule,
    /// Whether users and groups are replicated.
    pub owner_rule: OwnerRule,
    /// Whether users and groups are matched by name or by number.
    pub account_mapping: AccountMapping,
    /// The accounts that this host is not meant to have.
    pub missing_accounts: Vec<MissingAccount>,
    /// How the folder is watched.
    pub watch: WatchOptions,
    /// The limit for large files.
    pub bulk_rate: BulkRate,
    /// The space for old versions.
    pub history_size: HistorySize,
    /// The pause between two scrubs in the background, if there are any.
    pub scrub_interval: Option<Duration>,
    /// How long a mirror may be offline, if that is limited.
    pub mirror_timeout: Option<Duration>,
    /// The log level.
    pub log_level: LevelFilter,
    /// How much of the sandbox is required.
    pub sandbox: SandboxMode,
}

/// The admin interface of a daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminOptions {
    /// TCP addresses; if one is not loopback, there is a token file.
    pub addresses: Vec<SocketAddr>,
    /// The file with the token for clients on other hosts; an absolute path.
    pub token_file: Option<PathBuf>,
    /// The admin group, whose users have the rights of the daemon's user.
    pub group: String,
    /// The reader group, whose users may read every file.
    pub reader_group: Option<String>,
    /// The unix socket, if there is to be one.
    pub socket: Option<AdminSocket>,
}

impl AdminOptions {
    /// The address for clients on this host.
    pub fn local_address(&self) -> Option<SocketAddr> {
        addresses::usable(&self.addresses, Availability::of_ip).first().copied()
    }
}

/// The absolute path of the unix socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminSocket {
    /// From the command line. The daemon does not start without it.
    Given(PathBuf),
    /// The default, in the state directory.
    Default(PathBuf),
}

impl AdminSocket {
    /// The path.
    #[must_use]
    pub fn path(&self) -> &Path {
        match self {
            Self::Given(path) | Self::Default(path) => path,
        }
    }
}

/// A port that the daemon can do without.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OptionalPort {
    /// The port.
    pub number: u16,
    /// Where it comes from.
    pub origin: PortOrigin,
}

/// Where a port comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortOrigin {
    /// The command line.
    Given,
    /// The default.
    Default,
}

/// How a node without state begins. A node with state goes on with what it has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StartMode {
    /// Neither: an error for a node without state.
    None,
    /// Found a cluster.
    Bootstrap,
    /// Join a cluster by the node at this address, or by the one that the join token names.
    Join(Option<PeerAddress>),
}

impl StartMode {
    /// The value of `--join`, if no node can be at such an address.
    pub(super) fn invalid_address(&self) -> Option<&str> {
        let Self::Join(Some(member)) = self else { return None };
        let is_invalid = |text: &&str| address::literal(text).is_none() && !address::is_valid(text);
        Some(member.as_str()).filter(is_invalid)
    }

    /// The addresses of members that `--join` names.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let Self::Join(member) = self else { return Vec::new() };
        member.iter().map(ToString::to_string).collect()
    }
}

impl DaemonOptions {
    /// The setting `owners` in force.
    #[must_use]
    pub fn owners(&self) -> ClusterOwners {
        match (self.owner_rule, self.account_mapping) {
            (OwnerRule::Own, _) => ClusterOwners::Own,
            (OwnerRule::Keep, AccountMapping::ByName) => ClusterOwners::Kept,
            (OwnerRule::Keep, AccountMapping::ByNumber) => ClusterOwners::Numeric,
        }
    }

    /// The addresses of other nodes in the settings: those of `--join` and `--peer`.
    pub fn other_nodes(&self) -> Vec<String> {
        let peers = self.peers.iter().filter(|peer| **peer != self.peer_address);
        self.start_mode.addresses().into_iter().chain(peers.map(ToString::to_string)).collect()
    }

    /// The value of `--host`.
    #[must_use]
    pub fn host(&self) -> String {
        self.host_name.clone().unwrap_or_else(|| self.listen_address.ip().to_string())
    }
}

impl DaemonArguments {
    /// Checks everything that can be checked without touching the host, except for its current directory.
    ///
    /// # Errors
    /// With [`CliError::Usage`], whose text is a sentence.
    pub fn check(self) -> Result<DaemonOptions, CliError> {
        let node_id = parse_node_id(self.node_id.as_deref())?;
        let (host, host_name) = parse_host(&self.host)?;
        let port = self.port.filter(|&port| port != 0).ok_or_else(no_port)?;
        let admin_port = admin_port(port, self.admin_port)?;
        let admin_host = self.admin_host.as_deref();
        let token_file = self.admin_token_file.as_deref();
        let token_file = token_file.map(|path| absolute("--admin-token-file", path)).transpose()?;
        let admin_hosts = admin_hosts(host, admin_host, token_file.as_deref())?;
        let (data_dir, state_dir) = self.directories()?;
        let work_dir = self.work_dir.as_deref().map(|it| absolute("--work-dir", it)).transpose()?;
        check_apart(&data_dir, &state_dir, work_dir.as_deref())?;
        let socket = admin_socket(self.admin_socket.as_deref(), &data_dir, &state_dir)?;
        let member = self.join.as_deref().map(|text| parse_member(text, host)).transpose()?;
        // With peers, the first node may turn out to be one that joins.
        let only_founds = self.bootstrap && self.peer.is_empty();
        // `--bootstrap` stays in the settings of the first host, which may later have to decide like any other.
        let is_founding = only_founds && !holds_state(&state_dir);
        let to_join = self.token_file.as_deref().filter(|_| only_founds || !self.bootstrap);
        let start_mode = parse_start_mode(self.bootstrap, member, to_join)?;
        if self.rejoin && !matches!(start_mode, StartMode::Join(_)) {
            return Err(usage(
                "--rejoin needs --join HOST:PORT or --token-file FILE, to know which host to ask.",
            ));
        }
        let owners = match (self.keep_owners, self.owners.as_deref()) {
            (true, None | Some("keep")) => Some("keep"),
            (true, Some(_)) => {
                return Err(usage("Pass either --keep-owners or --owners, not both."));
            }
            (false, owners) => owners,
        };
        let listen = SocketAddr::new(host, port);
        Ok(DaemonOptions {
            node_id,
            peer_address: advertised(listen, host_name.as_deref(), self.advertise.as_deref())?,
            host_name,
            listen_address: listen,
            admin: AdminOptions {
                addresses: admin_hosts.into_iter().map(|ip| (ip, admin_port).into()).collect(),
                token_file,
                group: self.admin_group,
                reader_group: self.reader_group,
                socket,
            },
            monitor: optional_port(self.monitor_port, port.checked_sub(MONITOR_PORT_BELOW)),
            monitor_hosts: monitor_hosts(host, self.monitor_host.as_deref())?,
            http_names: self.http_name.into_iter().map(http_name).collect::<Result<_, _>>()?,
            dashboard: optional_port(self.dashboard_port, Some(DASHBOARD_PORT)),
            data_dir,
            state_dir,
            work_dir,
            start_mode,
            peers: self.peer.iter().map(|text| parse_other_node(text)).collect::<Result<_, _>>()?,
            token_file: self.token_file,
            trace: self.trace.as_deref().map(|path| absolute("--trace", path)).transpose()?,
            rejoin: self.rejoin,
            folder_rule: if self.accept_folder { FolderRule::Accept } else { FolderRule::Marked },
            existing_files: parse_existing_files(is_founding, self.merge, self.discard_local)?,
            hold_rule: parse_holds(self.hold_deletes.as_deref())?,
            brake_rule: parse_brake(self.hold_overwrites.as_deref())?,
            owner_rule: parse_owners(owners, geteuid())?,
            account_mapping: account_mapping(owners),
            missing_accounts: self.missing_account,
            watch: watch_options(self.scan_interval, &self.hot)?,
            bulk_rate: self.bulk_rate,
            history_size: self.history_size,
            scrub_interval: scrub_interval(self.scrub_interval)?,
            mirror_timeout: unless_zero(self.mirror_timeout),
            log_level: self.log_level,
            sandbox: self.sandbox,
        })
    }

    /// The folder and the state directory, as absolute paths.
    ///
    /// # Errors
    /// With [`CliError::Usage`].
    pub(crate) fn directories(&self) -> Result<(PathBuf, PathBuf), CliError> {
        let data_dir = match &self.data_dir {
            Some(path) => path.clone(),
            None => Path::new("data").join(parse_node_id(self.node_id.as_deref())?.as_str()),
        };
        let data_dir = absolute("--data-dir", &data_dir)?;
        let state_dir = match &self.state_dir {
            Some(path) => absolute("--state-dir", path)?,
            None => default_state_dir(&data_dir)?,
        };
        Ok((data_dir, state_dir))
    }
}

fn unless_zero(seconds: u64) -> Option<Duration> {
    (seconds > 0).then(|| Duration::from_secs(seconds))
}

fn scrub_interval(seconds: u64) -> Result<Option<Duration>, CliError> {
    if u32::try_from(seconds).is_err() {
        return Err(usage("--scrub-interval is too long. Pass 0 to turn scrubs off."));
    }
    Ok((seconds > 0).then(|| Duration::from_secs(seconds)))
}

fn watch_options(scan_interval: u64, hot: &[String]) -> Result<WatchOptions, CliError> {
    let hot = HotRules::parse(hot.iter().map(String::as_str))
        .map_err(|error| usage(format!("--hot {error}. For example --hot '*.db=skip'.")))?;
    if (1..SCAN_INTERVAL_MIN_S).contains(&scan_interval) || scan_interval > SCAN_INTERVAL_MAX_S {
        return Err(usage(format!(
            "--scan-interval {scan_interval}s is out of range. Pass a duration from {SCAN_INTERVAL_MIN_S}s \
             to 365d, or 0 to turn scans off."
        )));
    }
    let scan_every = (scan_interval > 0).then(|| Duration::from_secs(scan_interval));
    Ok(WatchOptions { scan_every, hot })
}

fn usage(text: impl Into<String>) -> CliError {
    CliError::Usage(text.into())
}

/// The name from `--node-id`, or else the host name.
///
/// # Errors
/// If that is not a valid name for a node.
pub fn parse_node_id(text: Option<&str>) -> Result<NodeName, CliError> {
    let Some(text) = text else {
        return NodeName::parse(&short_host_name()).ok_or_else(|| {
            usage(
                "--node-id NAME is missing, and the host name is not a valid node name. Pass one, for \
                 example --node-id node1.",
            )
        });
    };
    NodeName::parse(text).ok_or_else(|| {
        usage(format!(
            "--node-id '{}' cannot be used. A name has 1 to 64 letters, digits, dots, underscores or \
             dashes, and does not start with a dot or a dash.",
            text.escape_debug()
        ))
    })
}

/// The host's name up to its first dot.
fn short_host_name() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    name.split('.').next().unwrap_or_default().to_owned()
}

/// The IP address to listen on, and the host name if `--host` is one. It is not looked up: a node starts without a
/// name server, and many hosts have their own name at a loopback address.
pub(super) fn parse_host(text: &str) -> Result<(IpAddr, Option<String>), CliError> {
    let name = addresses::parse_name(text);
    let ip = addresses::parse_ip(text).or(name.as_ref().map(|_| Ipv4Addr::UNSPECIFIED.into()));
    Ok((ip.ok_or_else(|| not_a_host(text))?, name))
}

/// The error for a bad value of `--host`.
#[must_use]
pub fn not_a_host(text: &str) -> CliError {
    usage(format!(
        "--host '{}' is not an IP address or a host name. Pass one without a port, such as 10.0.0.1, fd00::1 \
         or web1.example.org.",
        text.escape_debug()
    ))
}

fn parse_address(flag: &str, text: &str) -> Result<IpAddr, CliError> {
    addresses::parse_ip(text).ok_or_else(|| {
        usage(format!(
            "{flag} '{}' is not an IP address. Pass an address of this host, such as 10.0.0.1 or fd00::1. \
             Host names other than localhost are not supported.",
            text.escape_debug()
        ))
    })
}

/// The addresses of the admin protocol: loopback, whatever the address for peers is, and the given one.
fn admin_hosts(
    peers: IpAddr,
    given: Option<&str>,
    token_file: Option<&Path>,
) -> Result<Vec<IpAddr>, CliError> {
    let address = given.map(|text| parse_address("--admin-host", text)).transpose()?;
    match address {
        Some(address) if !address.to_canonical().is_loopback() && token_file.is_none() => {
            Err(usage(format!(
                "--admin-host {address} can be reached from other hosts, so it requires --admin-token-file \
                 FILE, a file of mode 0600 with the token that clients must send. To avoid opening the \
                 port, run pickbox through ssh instead."
            )))
        }
        _ => Ok(addresses::for_clients(peers, address)),
    }
}

/// The addresses of the metrics. These have no names of files, so no secret is needed.
fn monitor_hosts(peers: IpAddr, given: Option<&str>) -> Result<Vec<IpAddr>, CliError> {
    let address = given.map(|text| parse_address("--monitor-host", text)).transpose()?;
    Ok(addresses::for_clients(peers, address))
}

/// A name as it stands in the field `Host`, without a port.
fn http_name(name: String) -> Result<String, CliError> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_');
    if !name.is_empty() && name.bytes().all(is_plain) {
        return Ok(name);
    }
    Err(usage(format!(
        "--http-name '{}' is not a host name. Pass a name without a port, such as web1.example.org.",
        name.escape_debug()
    )))
}

fn admin_socket(
    given: Option<&Path>,
    data_dir: &Path,
    state_dir: &Path,
) -> Result<Option<AdminSocket>, CliError> {
    let Some(path) = given else {
        return Ok(Some(AdminSocket::Default(state_dir.join("admin.sock"))));
    };
    if path == "none" {
        return Ok(None);
    }
    let path = absolute("--admin-socket", path)?;
    if path.starts_with(data_dir) {
        let shown = path.display();
        return Err(usage(format!(
            "--admin-socket {shown} is inside the replicated folder. Choose a path outside it."
        )));
    }
    if !pickbox_admin::fits_socket(&path) {
        let shown = path.display();
        return Err(usage(format!(
            "--admin-socket {shown} is too long: the path of a Unix socket can have at most 107 bytes."
        )));
    }
    Ok(Some(AdminSocket::Given(path)))
}

/// The address that peers use for a node that listens there.
pub(super) fn advertised(
    listen: SocketAddr,
    name: Option<&str>,
    given: Option<&str>,
) -> Result<PeerAddress, CliError> {
    let (flag, text) = match (given, name) {
        (Some(text), _) => ("--advertise", text.to_owned()),
        (None, Some(name)) => ("--host", format!("{name}:{}", listen.port())),
        (None, None) if listen.ip().is_unspecified() => {
            return Err(usage(format!(
                "--host {} listens on all addresses of this host, but the other hosts need one to connect \
                 to. Also pass --advertise HOST:PORT.",
                listen.ip()
            )));
        }
        (None, None) => ("--host", listen.to_string()),
    };
    let is_valid = |peer: &PeerAddress| address::is_valid(peer.as_str());
    parse_peer(&text, listen.ip()).filter(is_valid).ok_or_else(|| not_host_port(flag, &text))
}

/// Parses `--join`. An invalid host name passes here, because a node with state starts with it: see
/// [`StartMode::invalid_address`].
fn parse_member(text: &str, own: IpAddr) -> Result<PeerAddress, CliError> {
    parse_peer(text, own).ok_or_else(|| not_host_port("--join", text))
}

fn parse_peer(text: &str, own: IpAddr) -> Option<PeerAddress> {
    let literal = addresses::parse_peer(text, own).map(|address| address.to_string());
    PeerAddress::parse(&literal.unwrap_or_else(|| text.to_ascii_lowercase()))
}

/// The error for a flag whose value is not the address of a node.
pub(super) fn not_host_port(flag: &str, text: &str) -> CliError {
    usage(format!(
        "{flag} '{}' is not HOST:PORT, such as web1.example.org:8001, 10.0.0.1:8001 or [fd00::1]:8001.",
        text.escape_debug()
    ))
}

fn parse_other_node(text: &str) -> Result<PeerAddress, CliError> {
    PeerAddress::parse(text).ok_or_else(|| {
        usage(format!(
            "--peer '{}' is not HOST:PORT, such as node2:8001, 10.0.0.2:8001 or [fd00::2]:8001.",
            text.escape_debug()
        ))
    })
}

fn admin_port(port: u16, given: Option<u16>) -> Result<u16, CliError> {
    let admin = given.or_else(|| port.checked_add(ADMIN_PORT_ABOVE)).filter(|&admin| admin != 0);
    match admin {
        Some(admin) if admin == port => Err(usage(format!(
            "--admin-port {admin} is the same as --port. They must be different ports."
        ))),
        Some(admin) => Ok(admin),
        None => Err(usage(format!(
            "--admin-port is needed, because its default, {port} + {ADMIN_PORT_ABOVE}, is above 65535."
        ))),
    }
}

fn optional_port(given: Option<u16>, default: Option<u16>) -> Option<OptionalPort> {
    let chosen = match given {
        Some(number) => OptionalPort { number, origin: PortOrigin::Given },
        None => OptionalPort { number: default?, origin: PortOrigin::Default },
    };
    (chosen.number != 0).then_some(chosen)
}

fn parse_start_mode(
    bootstrap: bool,
    join: Option<PeerAddress>,
    token_file: Option<&Path>,
) -> Result<StartMode, CliError> {
    match (bootstrap, join, token_file) {
        (false, None, None) => Ok(StartMode::None),
        (false, None, Some(_)) => Ok(StartMode::Join(None)),
        (true, None, None) => Ok(StartMode::Bootstrap),
        (true, ..) => Err(usage(
            "--bootstrap cannot be combined with --join or --token-file. Start the first host of a cluster \
             with --bootstrap, and the others with --join HOST:PORT or --token-file FILE.",
        )),
        (false, Some(member), _) => Ok(StartMode::Join(Some(member))),
    }
}

/// How a daemon of this user treats owners: only root may give files away (chown(2)).
fn parse_owners(text: Option<&str>, daemon: Uid) -> Result<OwnerRule, CliError> {
    match text {
        None | Some("keep" | "numeric") if daemon.is_root() => Ok(OwnerRule::Keep),
        None | Some("own") => Ok(OwnerRule::Own),
        Some(how @ ("keep" | "numeric")) => Err(usage(format!(
            "--owners {how} needs root, because only root can change the owner of a file, and this daemon \
             runs as user {daemon}. Start it as root, or remove the setting: files from other hosts then \
             belong to the daemon's user."
        ))),
        Some(other) => Err(usage(format!(
            "--owners '{}' is not valid. Use keep (replicate owners and groups by name), numeric (by number) \
             or own (files belong to the daemon's user).",
            other.escape_debug()
        ))),
    }
}

fn account_mapping(owners: Option<&str>) -> AccountMapping {
    if owners == Some("numeric") { AccountMapping::ByNumber } else { AccountMapping::ByName }
}

/// What to do with the files that a node brings along.
fn parse_existing_files(
    founds: bool,
    merge: bool,
    discard: bool,
) -> Result<ExistingFilesPolicy, CliError> {
    match (founds, merge, discard) {
        (_, true, true) => Err(usage(
            "--merge cannot be combined with --discard-local. The first adds this host's files to the \
             cluster, the second moves them aside.",
        )),
        (true, _, true) => Err(usage(
            "--discard-local cannot be combined with --bootstrap: a new cluster starts with the files of \
             its first host.",
        )),
        (false, false, true) => Ok(ExistingFilesPolicy::Discard),
        (_, true, false) => Ok(ExistingFilesPolicy::Merge),
        (_, false, false) => Ok(ExistingFilesPolicy::Ask),
    }
}

/// When deletions are held.
fn parse_holds(text: Option<&str>) -> Result<HoldRule, CliError> {
    let bounds = |text: &str| {
        let (files, percent) = text.split_once(',')?;
        let (files, percent) = (files.trim().parse().ok()?, percent.trim().parse().ok()?);
        (percent < 100).then_some(HoldRule::Above { files, percent })
    };
    match text {
        None => Ok(HoldRule::default()),
        Some("off") => Ok(HoldRule::Off),
        Some(text) => bounds(text).ok_or_else(|| {
            usage(format!(
                "--hold-deletes '{}' is not valid. Use FILES,PERCENT with a percentage under 100, such as \
                 100,25, or off.",
                text.escape_debug()
            ))
        }),
    }
}

/// When overwrites are held.
fn parse_brake(text: Option<&str>) -> Result<BrakeRule, CliError> {
    match text {
        None => Ok(BrakeRule::default()),
        Some("off") => Ok(BrakeRule::Off),
        Some(text) => text.parse().map(BrakeRule::Above).map_err(|_| {
            usage(format!(
                "--hold-overwrites '{}' is not valid. Use a number of files, such as 3, or off.",
                text.escape_debug()
            ))
        }),
    }
}

/// The path of a flag as an absolute one, without `.` and `..` where that is safe.
pub(super) fn absolute(flag: &str, path: &Path) -> Result<PathBuf, CliError> {
    let shown = path.display();
    if path.as_os_str().is_empty() {
        return Err(usage(format!("{flag} is empty. Pass a path, or leave it out.")));
    }
    let path = text_input::path(path).map_err(|why| usage(format!("{flag} {why}")))?;
    std::path::absolute(path)
        .map_err(CliError::local(format!("Cannot make {shown} an absolute path")))
}

/// `.NAME.pickbox` beside the folder NAME: the state belongs to the folder, whatever the node is called.
///
/// # Errors
/// If the path does not end in a name.
pub fn default_state_dir(data_dir: &Path) -> Result<PathBuf, CliError> {
    let name = data_dir.file_name().ok_or_else(|| {
        let shown = data_dir.display();
        usage(format!("--data-dir {shown} does not end in a name, so there is no default state directory. Also pass \
             --state-dir DIR."))
    })?;
    let mut state = std::ffi::OsString::from(".");
    state.push(name);
    state.push(".pickbox");
    Ok(data_dir.with_file_name(state))
}

pub(super) fn no_port() -> CliError {
    usage(
        "--port PORT is missing. It is the port on which the other hosts reach this one, for example --port 8001.",
    )
}

fn check_apart(data_dir: &Path, state_dir: &Path, work_dir: Option<&Path>) -> Result<(), CliError> {
    let overlaps = |one: &Path, other: &Path| one.starts_with(other) || other.starts_with(one);
    if let Some(work) = work_dir.filter(|it| overlaps(it, data_dir) || overlaps(it, state_dir)) {
        return Err(usage(format!(
            "--work-dir {} overlaps with the folder or the state directory. Choose a directory of its own.",
            work.display()
        )));
    }
    if overlaps(data_dir, state_dir) {
        return Err(usage(format!(
            "--data-dir {} and --state-dir {} must not be inside each other. Choose a state directory \
             outside the folder.",
            data_dir.display(),
            state_dir.display()
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::words;

    fn check(line: &str) -> Result<DaemonOptions, CliError> {
        let words = words::split(line.split_whitespace().map(Into::into));
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let arguments = DaemonArguments::from_args(&["pickboxd"], &words);
        arguments.map_err(|early| CliError::Usage(early.output))?.check()
    }

    fn refusal(line: &str) -> String {
        let error = check(line).unwrap_err();
        assert_eq!(error.exit().number(), 64, "{error}");
        error.to_string()
    }

    #[test]
    fn few_flags_are_enough() {
        let options = check("--node-id node2 --port 8002 --join 127.0.0.1:8001").unwrap();
        assert_eq!(options.peer_address.as_str(), "127.0.0.1:8002");
        assert_eq!(options.admin.addresses, ["127.0.0.1:9002".parse().unwrap()]);
        assert_eq!(options.admin.group, "pickbox");
        let socket = options.admin.socket.unwrap();
        assert!(socket.path().ends_with("data/.node2.pickbox/admin.sock"), "{socket:?}");
        assert_eq!(options.monitor.unwrap().number, 6002);
        assert!(options.data_dir.is_absolute() && options.data_dir.ends_with("data/node2"));
        assert!(options.state_dir.ends_with("data/.node2.pickbox"));
        assert!(
            matches!(options.start_mode, StartMode::Join(Some(address)) if address.as_str() == "127.0.0.1:8001")
        );
    }

    /// The first host keeps `--bootstrap` in its settings, and may return from an old snapshot like any other.
    #[test]
    fn a_founder_with_a_state_decides_about_its_files_by_the_flags_alone() {
        let state = tempfile::tempdir().unwrap();
        std::fs::write(state.path().join("identity"), "").unwrap();
        let line =
            format!("--node-id a --port 1 --bootstrap --state-dir {}", state.path().display());
        assert_eq!(check(&line).unwrap().existing_files, ExistingFilesPolicy::Ask);
        let options = check(&format!("{line} --discard-local")).unwrap();
        assert_eq!(options.existing_files, ExistingFilesPolicy::Discard);
    }

    /// Peers are met on any address, clients on this host alone.
    #[test]
    fn a_node_with_a_host_name_listens_everywhere_for_peers_only() {
        let options = check("--node-id a --port 1 --host Web1.lan --join web2:1").unwrap();
        assert_eq!(options.peer_address.as_str(), "web1.lan:1");
        assert!(options.listen_address.ip().is_unspecified());
        assert_eq!(options.admin.addresses, ["127.0.0.1:1001".parse().unwrap()]);
        assert_eq!(options.start_mode.addresses(), ["web2:1"]);
        let options = check("--node-id a --port 1 --host 10.0.0.7 --advertise web1:9").unwrap();
        assert_eq!((options.peer_address.as_str(), options.host_name), ("web1:9", None));
    }

    #[test]
    fn an_address_of_the_network_is_for_peers() {
        let options = check("--node-id a --port 1 --host 10.0.0.7").unwrap();
        assert_eq!(options.peer_address.as_str(), "10.0.0.7:1");
        assert_eq!(options.admin.addresses, ["127.0.0.1:1001".parse().unwrap()]);
        let line = "--node-id a --port 1 --host 0.0.0.0 --advertise 10.0.0.7:9 --token-file t";
        let options = check(line).unwrap();
        assert_eq!(options.listen_address, "0.0.0.0:1".parse().unwrap());
        assert_eq!(options.peer_address.as_str(), "10.0.0.7:9");
        assert_eq!(
            (options.start_mode, options.token_file),
            (StartMode::Join(None), Some("t".into()))
        );
        let options = check("--node-id a --port 1 --host fe80::1").unwrap();
        assert_eq!(
            options.admin.addresses,
            ["[::1]:1001".parse().unwrap(), "127.0.0.1:1001".parse().unwrap()]
        );
    }

    #[test]
    fn every_flag_may_be_written_with_an_equals_sign() {
        let options = check(
            "--node-id=node1 --host=localhost --port=18001 --admin-port=19001 --monitor-port=1 \
             --dashboard-port=2 --data-dir=/tmp/x --state-dir=/tmp/y --bootstrap --log-level=debug",
        )
        .unwrap();
        assert_eq!(options.admin.addresses, ["127.0.0.1:19001".parse().unwrap()]);
        assert_eq!(options.monitor, Some(OptionalPort { number: 1, origin: PortOrigin::Given }));
        assert_eq!(options.state_dir, Path::new("/tmp/y"));
        assert_eq!(
            (options.start_mode, options.log_level),
            (StartMode::Bootstrap, LevelFilter::Debug)
        );
    }

    /// Source: the admin port is for this host, whatever address the peers have.
    #[test]
    fn the_admin_protocol_is_on_loopback_unless_said_otherwise() {
        let base = "--node-id a --port 1";
        let addresses = |more: &str| {
            let options = check(&format!("{base} {more}")).unwrap();
            let all = options.admin.addresses.iter().map(ToString::to_string);
            all.collect::<Vec<_>>().join(" ")
        };
        assert_eq!(addresses("--host ::1"), "[::1]:1001 127.0.0.1:1001");
        assert_eq!(addresses("--host fd00::1 --admin-host ::1"), "[::1]:1001");
        assert_eq!(addresses("--admin-host 127.0.0.2"), "127.0.0.2:1001");
        let token = "--admin-token-file t";
        assert_eq!(
            addresses(&format!("--admin-host 10.0.0.5 {token}")),
            "127.0.0.1:1001 10.0.0.5:1001"
        );
        assert_eq!(addresses(&format!("--admin-host 0.0.0.0 {token}")), "0.0.0.0:1001");
    }

    #[test]
    fn the_admin_socket_is_where_one_says() {
        let base = "--node-id a --port 1";
        let socket = |more: &str| check(&format!("{base} {more}")).unwrap().admin.socket;
        assert_eq!(socket("--admin-socket none"), None);
        let given = AdminSocket::Given("/run/pickbox/admin.sock".into());
        assert_eq!(socket("--admin-socket /run/pickbox/admin.sock"), Some(given));
        let long = format!("{base} --admin-socket /{}", "x".repeat(107));
        assert!(refusal(&long).contains("too long"));
    }

    #[test]
    fn what_cannot_work_is_refused_with_a_reason() {
        for (line, words) in [
            ("--node-id a", "--port PORT is missing"),
            ("--node-id -a --port 1", "--node-id"),
            ("--node-id a --port 1 --data-dir=", "--data-dir is empty"),
            ("--node-id a --port 1 --admin-socket=", "--admin-socket is empty"),
            ("--node-id a/b --port 1", "cannot be used"),
            ("--node-id a --port 1 --bootstrap --join b:1", "combined with --join"),
            ("--node-id a --port 1 --bootstrap --token-file t", "combined with --join"),
            ("--node-id a --port 1 --rejoin", "--rejoin needs"),
            ("--node-id a --port 1 --advertise b", "is not HOST:PORT"),
            ("--node-id a --port 1 --join b", "is not HOST:PORT"),
            ("--node-id a --port 1 --host 0.0.0.0", "--advertise"),
            ("--node-id a --port 1 --host example.org:1", "is not an IP address"),
            ("--node-id a --port 1 --admin-host 0.0.0.0", "requires --admin-token-file"),
            ("--node-id a --port 1 --admin-host 10.0.0.5", "requires --admin-token-file"),
            ("--node-id a --port 1 --admin-host x", "--admin-host 'x' is not an IP address"),
            (
                "--node-id a --port 1 --data-dir /x --admin-socket /x/s",
                "inside the replicated folder",
            ),
            ("--node-id a --port 65000", "--admin-port is needed"),
            ("--node-id a --port 5 --admin-port 5", "different ports"),
            ("--node-id a --port 1 --data-dir /x --state-dir /x/y", "inside each other"),
            ("--node-id a --port 1 --data-dir /x/y --state-dir /x", "inside each other"),
            ("--node-id a --port 1 --data-dir /x --work-dir /x/y", "overlaps"),
            ("--node-id a --port 1 --data-dir /", "--state-dir"),
            ("--node-id a --port 1 --owners mine", "Use keep"),
            ("--node-id a --port 1 --merge --discard-local", "cannot be combined"),
            ("--node-id a --port 1 --bootstrap --discard-local", "cannot be combined"),
            ("--node-id a --port 1 --advertise 10.0.1:8001", "is not HOST:PORT"),
            ("--node-id a --port 1 --keep-owners --owners own", "not both"),
            ("--node-id a --port 1 --scan-interval 250ms", "from 5s to 365d"),
            ("--node-id a --port 1 --scan-interval soon", "such as 90s"),
            ("--node-id a --port 1 --scrub-interval 99999d", "too long"),
            ("--node-id a --port 1 --hold-deletes 5", "Use FILES,PERCENT"),
            ("--node-id a --port 1 --hold-overwrites 5,5", "Use a number of files"),
            ("--node-id a --port 1 --hold-deletes 5,100", "under 100"),
            ("--node-id a --port 1 --hold-deletes -1,5", "Use FILES,PERCENT"),
        ] {
            let text = refusal(line);
            assert!(text.contains(words), "{line}: {text}");
        }
    }

    #[test]
    fn localhost_works_wherever_an_address_does() {
        let line =
            "--node-id a --port 2 --host localhost --advertise localhost:3 --join localhost:1";
        let options = check(line).unwrap();
        assert_eq!(options.peer_address.as_str(), "127.0.0.1:3");
        assert_eq!(options.start_mode, StartMode::Join(PeerAddress::parse("127.0.0.1:1")));
    }

    #[test]
    fn deletions_are_held_as_one_says() {
        let rule = |more: &str| check(&format!("--node-id a --port 1 {more}")).unwrap().hold_rule;
        assert_eq!(rule(""), HoldRule::Above { files: 100, percent: 25 });
        assert_eq!(rule("--hold-deletes 0,0"), HoldRule::Above { files: 0, percent: 0 });
        assert_eq!(rule("--hold-deletes off"), HoldRule::Off);
    }

    /// Source: SECURITY.md: root keeps owners; any other user owns what it places.
    #[test]
    fn only_root_keeps_owners() {
        let (root, user) = (Uid::ROOT, Uid::from_raw(1000));
        let rule = |text, daemon| parse_owners(text, daemon).unwrap();
        assert_eq!((rule(None, root), rule(None, user)), (OwnerRule::Keep, OwnerRule::Own));
        assert_eq!(rule(Some("keep"), root), OwnerRule::Keep);
        assert_eq!(
            (rule(Some("own"), root), rule(Some("own"), user)),
            (OwnerRule::Own, OwnerRule::Own)
        );
        let why = parse_owners(Some("keep"), user).unwrap_err().to_string();
        assert!(why.contains("needs root") && why.contains("user 1000"), "{why}");
        assert_eq!(rule(Some("numeric"), root), OwnerRule::Keep);
        let why = parse_owners(Some("numeric"), user).unwrap_err().to_string();
        assert!(why.contains("--owners numeric needs root"), "{why}");
    }
}
