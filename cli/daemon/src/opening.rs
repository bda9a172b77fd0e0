//! Opens what the daemon needs by path or port, before the sandbox closes: state, folder, keys and listeners.

use std::fs::File;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::after;
use pickbox_admin::http::Site;
use pickbox_admin::token::AdminToken;
use pickbox_admin::{Admin, Limits};
use pickbox_base::exit::{AnyError, CliError};
use pickbox_base::notify::Notifier;
use pickbox_base::private_directory;
use pickbox_base::settings::addresses::{self, Availability};
use pickbox_base::settings::options::{AdminOptions, AdminSocket, DaemonOptions, StartMode};
use pickbox_base::settings::secret_file;
use pickbox_base::settings::system_paths::SystemPaths;
use pickbox_fs::{Accounts, Folder, FolderError};
use pickbox_raft::Start;
use pickbox_raft::disk::RealDisk;
use pickbox_raft::keys::KeyRing;
use pickbox_store::engine::{FolderRule, StateDir};

use crate::joining::{self, KnownClusters};
use crate::kernel::KernelSupport;
use crate::readmission::{self, CLONE_ADVICE, Found, IS_CLONE, Readmission};
use crate::sandbox::{self, Policy};
use crate::{accounts, http_endpoints, state_guard, witness};

/// How often a missing folder is looked for at the start, and after how many looks it is told again.
const FOLDER_LOOK_EVERY: Duration = Duration::from_millis(500);
const FOLDER_LOOKS_A_LINE: u32 = 20;

/// Opens the state directory of a node that must not run. A thread of root becomes the owner of the directory
/// for good, so that the daemon can still read what it writes there.
///
/// # Errors
/// If the node runs, or its state cannot be opened.
pub fn open_stopped(state_dir: &Path) -> Result<RealDisk, CliError> {
    if let KernelSupport::Missing(why) = KernelSupport::of_this_host() {
        return Err(CliError::Cluster(format!("{why}.")));
    }
    if state_dir.join(witness::RECORD_FILE).exists() {
        return Err(CliError::Cluster(format!(
            "{}. Run this command on a host that has the folder.",
            witness::not_for_servers(state_dir)
        )));
    }
    if matches!(state_dir.join("identity").try_exists(), Ok(false)) {
        return Err(CliError::Cluster(format!(
            "{} does not contain the state of a node. Pass the state directory, such as \
             data/.node1.pickbox.",
            state_dir.display()
        )));
    }
    if let Ok(found) = std::fs::symlink_metadata(state_dir)
        && found.uid() != 0
        && rustix::process::geteuid().is_root()
    {
        let doing =
            format!("Cannot switch to uid {}, the owner of the state directory", found.uid());
        sandbox::become_user(found.uid(), found.gid()).map_err(CliError::local(doing))?;
    }
    RealDisk::open(state_dir).map_err(|error| {
        CliError::Cluster(if error.is_locked() {
            format!("pickboxd is running on {}: stop it first.", state_dir.display())
        } else {
            error.to_string()
        })
    })
}

/// Opens the state directory of a witness, and makes it if it is missing.
pub(super) fn open_witness_state(state_dir: &Path) -> Result<RealDisk, CliError> {
    if let KernelSupport::Missing(why) = KernelSupport::of_this_host() {
        return Err(CliError::Cluster(format!("{why}.")));
    }
    if let Some(parent) = state_dir.parent() {
        std::fs::create_dir_all(parent)
            .map_err(CliError::local(format!("Cannot create {}", parent.display())))?;
    }
    RealDisk::open(state_dir).map_err(|error| {
        CliError::Cluster(if error.is_locked() {
            format!(
                "Another witness or pickboxd is running on {}: stop it first.",
                state_dir.display()
            )
        } else {
            error.to_string()
        })
    })
}

/// Makes the folder and the state directory if this is a first start, never later: a folder that
/// is not there may just not be mounted yet (trap T20).
pub(super) fn open_state(options: &DaemonOptions) -> Result<OpenedState, AnyError> {
    match KernelSupport::of_this_host() {
        KernelSupport::Missing(why) => return Err(why.into()),
        KernelSupport::Partial(why) => log::warn!("event=old_kernel note=\"{why}\""),
        KernelSupport::Full(_) => {}
    }
    let (folder, state) = (&options.data_dir, &options.state_dir);
    let (is_new, had_no_folder) = (!state.exists(), !folder.exists());
    if is_new && options.start_mode == StartMode::None {
        return Err(no_state(state));
    }
    if folder.exists() && !folder.is_dir() && is_new {
        return Err(format!(
            "{} is not a directory. --data-dir must be the folder to replicate",
            folder.display()
        )
        .into());
    }
    if is_new {
        std::fs::create_dir_all(folder)
            .map_err(|error| cannot("create the folder", folder, &error))?;
        if let Some(parent) = state.parent() {
            std::fs::create_dir_all(parent).map_err(|error| cannot("create", parent, &error))?;
        }
    }
    let disk = RealDisk::open(state).map_err(|error| {
        if error.is_locked() {
            format!("another pickboxd is running on {}: stop it first", state.display())
        } else {
            error.to_string()
        }
    })?;
    if witness::is_of_witness(&disk) {
        let what = witness::not_for_servers(state);
        return Err(format!(
            "{what}. Start it with `pickbox witness`, or pass another --state-dir"
        )
        .into());
    }
    Ok(OpenedState { disk, had_no_folder })
}

/// The state directory, locked.
pub(super) struct OpenedState {
    pub(super) disk: RealDisk,
    /// Whether the folder was missing before this start.
    had_no_folder: bool,
}

/// Decides how the node begins.
fn prepare(options: &DaemonOptions, opened: OpenedState) -> Result<(RealDisk, Start), AnyError> {
    let OpenedState { disk, had_no_folder } = opened;
    let (folder, state) = (&options.data_dir, &options.state_dir);
    let found = readmission::identity(options, &disk)?;
    let has_nothing = matches!(found, Found::Nothing) && Readmission::load(&disk)?.is_none();
    if has_nothing && options.start_mode == StartMode::None {
        return Err(no_state(state));
    }
    let start = match (&options.start_mode, !matches!(found, Found::Nothing)) {
        (_, true) | (StartMode::None, false) => Start::Existing,
        (StartMode::Bootstrap, false) => {
            is_no_members(options)?;
            Start::Bootstrap
        }
        (StartMode::Join(_), false) => join_without_state(options)?,
    };
    if !matches!(start, Start::Existing) {
        std::fs::create_dir_all(folder)
            .map_err(|error| cannot("create the folder", folder, &error))?;
    }
    if had_no_folder && matches!(start, Start::Join { .. }) {
        log::info!(
            "event=folder_made path=\"{}\" note=\"the folder did not exist, so this is a new node; if {} \
             had a folder before, stop the daemon and check this path\"",
            folder.display(),
            options.node_id
        );
    }
    if matches!(start, Start::Bootstrap) {
        log::info!(
            "event=founding path=\"{}\" note=\"there is no state, so a NEW cluster is created; if {} was in \
             a cluster before, stop the daemon and check this path\"",
            folder.display(),
            options.node_id
        );
    }
    Ok((disk, start))
}

/// How a node without state joins. Refuses the folder of another cluster before any member is asked.
fn join_without_state(options: &DaemonOptions) -> Result<Start, AnyError> {
    let of_folder = match Folder::open(&options.data_dir) {
        Ok(folder) => joining::cluster_of_folder(options, &folder)?,
        // It is made or waited for later.
        Err(_) => None,
    };
    let (seeds, token) = joining::seeds(options).map_err(|error| match of_folder {
        Some(_) => format!("{error} {}", state_guard::gone_words(options)).into(),
        None => error,
    })?;
    let of_token = token.as_ref().map(|token| token.cluster);
    let known = KnownClusters { token: of_token, state: None, folder: of_folder };
    let cluster = joining::cluster_to_join(options, known)?;
    Ok(Start::Join { seeds, token, cluster })
}

/// Refuses to found a cluster over the folder of a node that has lost its state: the node would be
/// alone, and its edits would reach no other node.
fn is_no_members(options: &DaemonOptions) -> Result<(), AnyError> {
    let (folder, is_accepted) = (&options.data_dir, options.folder_rule == FolderRule::Accept);
    let Ok(opened) = Folder::open(folder) else { return Ok(()) };
    let mark = joining::mark_of(&opened)?;
    let Some(mark) = mark.filter(|_| !is_accepted) else { return Ok(()) };
    let cluster = mark.split(' ').nth(2).unwrap_or_default();
    Err(format!(
        "the folder {} was used by a node of cluster {cluster}, but there is no state at {}. To return to \
         that cluster, start with --join HOST:PORT of a member instead of --bootstrap; for a service, see \
         docs/reference/hosts.md#if-its-state-was-deleted. To create a new cluster with these files, start once with --accept-folder",
        folder.display(),
        options.state_dir.display()
    )
    .into())
}

fn no_state(path: &Path) -> AnyError {
    format!(
        "there is no state at {}, so this is a new node. Start it with --bootstrap to create a cluster, or \
         with --join HOST:PORT or --token-file FILE to join one",
        path.display()
    )
    .into()
}

fn cannot(what: &str, path: &Path, error: &io::Error) -> String {
    format!("cannot {what} {}: {error}", path.display())
}

/// What is opened by its path or port while everything can be.
pub(super) struct Opened {
    pub(super) disk: RealDisk,
    pub(super) keys: KeyRing,
    pub(super) start: Start,
    pub(super) under_way: Option<Readmission>,
    pub(super) listener: TcpListener,
    pub(super) folder: Folder,
    pub(super) work: Option<Folder>,
    pub(super) trace: Option<File>,
    pub(super) accounts: Accounts,
    pub(super) groups: accounts::HostGroups,
}

impl Opened {
    /// The mark of a clone that was not told to rejoin.
    pub(super) fn barred_clone(&self, options: &DaemonOptions) -> Option<&Readmission> {
        self.under_way.as_ref().filter(|mark| mark.needs_token() && !options.rejoin)
    }

    /// What the node does until it takes part.
    pub(super) fn doing(&self, options: &DaemonOptions) -> String {
        let name = &options.node_id;
        match (&self.start, &options.start_mode) {
            _ if self.barred_clone(options).is_some() => format!("{IS_CLONE}. {CLONE_ADVICE}"),
            _ if self.under_way.is_some() => format!("{name} is waiting to rejoin the cluster"),
            (Start::Join { .. }, StartMode::Join(Some(address))) => {
                format!("{name} is waiting for {address} to let it join")
            }
            (Start::Join { .. }, _) => format!("{name} is waiting to join the cluster"),
            _ => format!("{name} is loading its state"),
        }
    }
}

pub(super) fn open(
    options: &DaemonOptions,
    state: OpenedState,
    notifier: &Notifier,
) -> Result<(Opened, Admin), AnyError> {
    let (disk, start) = prepare(options, state)?;
    let under_way = readmission::under_way(options, &disk)?;
    let has_state = matches!(start, Start::Existing);
    let keys = if options.rejoin && under_way.as_ref().is_some_and(Readmission::needs_token) {
        // The key of its original would admit a clone without a valid token.
        KeyRing::replace(&disk)?
    } else {
        joining::keys(&disk, has_state, options.rejoin)?
    };
    let listener = listen(options)?;
    let (names, groups) = accounts::service(options);
    let admin = admin_options(&options.admin, http_endpoints::of(options, &disk), groups.clone())?;
    let admin = Admin::bind(admin).map_err(http_endpoints::not_bound)?;
    http_endpoints::remember_ports_of_others(options, &admin, &disk);
    let folder = await_folder(&options.data_dir, notifier)?;
    warn_of_hooks(options);
    let trace = options.trace.as_deref().map(open_trace).transpose()?;
    let accounts = Accounts::new(names, options.account_mapping);
    let work = options.work_dir.as_deref().and_then(private_directory::open_work_dir);
    let opened =
        Opened { disk, keys, start, under_way, listener, folder, work, trace, accounts, groups };
    Ok((opened, admin))
}

/// Opens the port for peers. With a host name it is on all addresses, since the name may lead to another one at any
/// time; on those of IPv4 if the host has no IPv6.
pub(super) fn listen(options: &DaemonOptions) -> Result<TcpListener, pickbox_raft::Error> {
    listen_at(options.listen_address, options.host_name.as_deref())
}

/// The same for the address and the host name in `--host`.
pub(super) fn listen_at(
    address: SocketAddr,
    host_name: Option<&str>,
) -> Result<TcpListener, pickbox_raft::Error> {
    let both = host_name.and_then(|_| addresses::listen_on_all(address.port()).ok());
    both.map_or_else(|| pickbox_raft::listen(address), Ok)
}

/// Warns if the sandbox cannot keep the daemon from the hooks. Released versions accept such directories, so it
/// is no error.
fn warn_of_hooks(options: &DaemonOptions) {
    let real = |path: &Path| std::fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let system = SystemPaths::new(real, None);
    for directory in [&options.data_dir, &options.state_dir] {
        if let Some(guarded) = system.guarded(&real(directory)) {
            log::warn!(
                "event=system_files_exposed path=\"{}\" note=\"it overlaps with {}, which decides what \
                 runs as root on this host; choose another directory\"",
                directory.display(),
                guarded.display()
            );
        }
    }
}

/// Opens the folder, and waits for it, aloud, while it is not there: it may be on a file system that
/// is mounted later, and an empty one must not be made in its place (trap T20).
fn await_folder(path: &Path, notifier: &Notifier) -> Result<Folder, AnyError> {
    let mut looks: u32 = 0;
    loop {
        match Folder::open(path) {
            Err(FolderError::Absent(_)) => {}
            other => {
                return other.map_err(|error| {
                    format!(
                        "cannot open the folder {}: {error}. If it is on a separate file system, mount that \
                         first",
                        path.display()
                    )
                    .into()
                });
            }
        }
        if looks.is_multiple_of(FOLDER_LOOKS_A_LINE) {
            notifier.status(&format!("waiting for the folder {}", path.display()));
            log::warn!(
                "event=folder_missing path=\"{}\" action=\"waiting: mount it, or move it back\"",
                path.display()
            );
        }
        looks = looks.wrapping_add(1);
        // Nobody sends anything: it is the pause.
        let _ = after(FOLDER_LOOK_EVERY).recv();
    }
}

fn open_trace(path: &Path) -> Result<File, AnyError> {
    let file = File::options().append(true).create(true).mode(0o600).open(path);
    file.map_err(|error| cannot("open the trace file", path, &error).into())
}

/// Where it is asked, and by whom.
fn admin_options(
    options: &AdminOptions,
    sites: Vec<Site>,
    groups: accounts::HostGroups,
) -> Result<pickbox_admin::ServerOptions, AnyError> {
    let token = match &options.token_file {
        None => None,
        Some(path) => {
            let secret = secret_file::read(path)?;
            let token = AdminToken::new(&secret).map_err(|error| secret_file::bad(path, error))?;
            Some(token)
        }
    };
    let socket = match &options.socket {
        Some(AdminSocket::Default(path)) if !pickbox_admin::fits_socket(path) => {
            log::warn!(
                "admin=no_socket path=\"{}\": the path is too long for a Unix socket; choose a shorter one \
                 with --admin-socket",
                path.display()
            );
            None
        }
        other => other.as_ref().map(|socket| socket.path().to_owned()),
    };
    let addresses = addresses::usable(&options.addresses, Availability::of);
    for address in options.addresses.iter().filter(|address| !addresses.contains(address)) {
        log::warn!(
            "event=loopback_skipped address={address} note=\"this host lacks the address, or its port is in \
             use; clients must use the other loopback address\""
        );
    }
    Ok(pickbox_admin::ServerOptions {
        addresses,
        socket,
        group: Some(options.group.clone()),
        reader_group: options.reader_group.clone(),
        group_source: Arc::new(groups),
        token,
        sites,
        limits: Limits::default(),
    })
}

/// What the daemon will need of the machine.
pub(super) fn policy(options: &DaemonOptions) -> Policy {
    let optional = [options.monitor, options.dashboard].into_iter().flatten();
    let admin = &options.admin;
    let own = admin.addresses.iter().chain([&options.listen_address]).map(SocketAddr::port);
    let socket_dir = admin.socket.as_ref().and_then(|socket| socket.path().parent());
    // The join token is read late by a node that takes part anew.
    let join_token = options.token_file.iter().filter(|path| *path != Path::new("-"));
    Policy {
        folder: options.data_dir.clone(),
        state_dir: options.state_dir.clone(),
        work_dir: options.work_dir.clone().filter(|path| path.is_dir() && !path.is_symlink()),
        written: options.trace.iter().cloned().collect(),
        read: admin.token_file.iter().chain(join_token).cloned().chain(zone_files()).collect(),
        sockets: socket_dir.into_iter().map(Path::to_owned).collect(),
        ports: own.chain(optional.map(|port| port.number)).collect(),
    }
}

/// The paths that may have this host's time zone (tzset(3)). A daemon that restarts itself reads it in the sandbox.
fn zone_files() -> impl Iterator<Item = PathBuf> {
    let usual =
        ["/etc/localtime", "/usr/share/zoneinfo", "/usr/share/lib/zoneinfo", "/etc/zoneinfo"];
    let named = std::env::var("TZ").map(|zone| PathBuf::from(zone.trim_start_matches(':')));
    let chosen =
        [std::env::var_os("TZDIR").map(PathBuf::from), named.ok().filter(|it| it.is_file())];
    usual.into_iter().map(PathBuf::from).chain(chosen.into_iter().flatten())
}

/// Opens the state directory, which must be apart from the folder.
pub(super) fn open_state_dir(
    options: &DaemonOptions,
    folder: &Folder,
    work: Option<&Folder>,
) -> Result<StateDir, AnyError> {
    let state = StateDir::open(options.state_dir.clone())?;
    if !state.is_apart(folder)? {
        return Err(format!(
            "the folder {} and the state directory {} are inside each other, through a symlink or a mount. \
             Pass a --state-dir outside the folder.",
            options.data_dir.display(),
            options.state_dir.display()
        )
        .into());
    }
    let work = work.zip(options.work_dir.as_deref());
    if let Some((work, path)) = work
        && (folder.holds(work.root())? || work.holds(folder.root())?)
    {
        return Err(format!(
            "the folder {} and the work directory {} are inside each other, through a symlink or a mount. \
             Pass a --work-dir outside the folder.",
            options.data_dir.display(),
            path.display()
        )
        .into());
    }
    Ok(state.beside((folder, &options.data_dir), work)?)
}
