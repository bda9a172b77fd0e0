//! The daemon: opens the disk, starts a thread for each part, connects them by channels, and ends them in order.

use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::net::TcpListener;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, after, bounded, never, select, tick};
use pickbox_admin::http::Site;
use pickbox_admin::token::AdminToken;
use pickbox_admin::{Admin, Limits};
use pickbox_raft::api;
use pickbox_raft::bulk::{BulkError, BulkHandle};
use pickbox_raft::clock;
use pickbox_raft::core::members::Members;
use pickbox_raft::disk::RealDisk;
use pickbox_raft::identity::Identity;
use pickbox_raft::keys::KeyRing;
use pickbox_raft::trace::{self, Tracer};
use pickbox_raft::{Parts, Start};
use pickbox_store::agreed::level;
use pickbox_store::contents::worker::{ContentParts, ContentWorker};
use pickbox_store::contents::{ContentCommand, history::HistoryStore, staging};
use pickbox_store::engine::ports::{Request, WatchRequest};
use pickbox_store::engine::{
    Channels, ENGINE_TAG, Engine, Fatal, FolderMismatch, FolderRule, Reached, StateDir, Taken,
    open_index,
};
use pickbox_store::folder::{Accounts, Folder, FolderError};
use pickbox_store::{engine, locate, syncer};
use pickbox_watch::{Ask, Watch, WatchError};
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::accounts;
use crate::exit::{self, AnyError, CliError};
use crate::http_endpoints;
use crate::joining::{self, KnownClusters};
use crate::member_admin::{MemberRequest, serve_requests};
use crate::node::DaemonNode;
use crate::notify::Notifier;
use crate::options::{AdminOptions, AdminSocket, DaemonOptions, StartMode};
use crate::readmission::{self, Found, Readmission};
use crate::sandbox::{self, Policy};
use crate::secret_file;
use crate::startup_admin::StartupAdmin;
use crate::status_report;
use crate::threads::{Ended, ThreadGroup};
use crate::token_admin::KeyAdmin;
use crate::watchdog::Watchdog;

/// Sightings that may wait for the engine before the watcher keeps them as mere marks.
const SIGHTINGS_MAX: usize = 256;
/// Requests of clients that may wait for the engine.
const REQUESTS_MAX: usize = 1024;
/// Commands and events between the engine and the content worker.
const CONTENT_QUEUE_MAX: usize = 4096;
/// Requests about members that may wait.
const MEMBER_REQUESTS_MAX: usize = 16;
/// Pages of the namespace that may wait for the engine.
const PAGES_MAX: usize = 16;
/// How often a missing folder is looked for at the start, and after how many looks it is told again.
const FOLDER_LOOK_EVERY: Duration = Duration::from_millis(500);
const FOLDER_LOOKS_A_LINE: u32 = 20;
/// How long the threads may take to end before the process ends without them.
const END: Duration = Duration::from_secs(5);

/// Runs the node until it is told to stop. `again` are the arguments with which this program starts
/// the same daemon.
///
/// # Errors
/// When it cannot start or go on.
pub fn run(options: &DaemonOptions, again: &[String]) -> Result<ExitCode, AnyError> {
    let notifier = Notifier::from_environment();
    // Before any other thread: those that are born later are confined as this one is.
    let (opened, admin) = open(options, &notifier)?;
    let _confined = sandbox::enter(&policy(options), options.sandbox)?;
    let signals = Signals::new([SIGTERM, SIGINT])?;
    let cancelled = Arc::new(AtomicBool::new(false));
    let (stop, stops) = bounded(1);
    let mut threads = ThreadGroup::new();
    let handle = signals.handle();
    start_signals(&mut threads, signals, stop, cancelled.clone())?;
    let lost = Arc::new(AtomicBool::new(false));
    let doing = opened.doing(options);
    notifier.status(&doing);
    log::info!(
        "event=listening address={} admin={} monitor={}",
        options.peer_address,
        listed(admin.local_addresses()),
        listed(&admin.site_addresses(http_endpoints::MONITOR))
    );
    let startup_admin = StartupAdmin::open(&mut threads, admin, doing)?;
    let stopper = startup_admin.stopper.clone();
    let begun = start(options, opened, startup_admin, &mut threads, (&cancelled, &lost));
    if begun.is_err() {
        stopper.stop();
        wait_for(threads.endings(), "admin");
    }
    let running = match begun {
        Err(_) if cancelled.load(Ordering::Acquire) => return Ok(ExitCode::SUCCESS),
        Err(error) if lost.load(Ordering::Acquire) => return Err(restart_process(&error, again)),
        other => other?,
    };
    notifier.ready(&format!("{} serves {}", options.node_id, options.data_dir.display()));
    let failure = wait(&running, &stops, threads.endings(), &notifier)?;
    notifier.stopping();
    running.stop(threads.endings());
    handle.close();
    threads.join(END);
    match failure {
        None => Ok(ExitCode::SUCCESS),
        Some(Ended { failure, .. }) if lost.load(Ordering::Acquire) => {
            Err(restart_process(&failure.unwrap_or_default().into(), again))
        }
        Some(Ended { name, failure }) => {
            let why = failure.unwrap_or_else(|| "it ended unasked".to_owned());
            Err(format!("the thread {name} ended: {why}").into())
        }
    }
}

/// Waits for a signal, or the end of any thread; says meanwhile that the node is at work, if it is.
fn wait(
    running: &Running,
    stops: &Receiver<()>,
    endings: &Receiver<Ended>,
    notifier: &Notifier,
) -> Result<Option<Ended>, AnyError> {
    let looks = notifier.look_every().map_or_else(never, tick);
    let mut watchdog = Watchdog::new(running.log.clone(), running.requests.clone());
    loop {
        select! {
            recv(stops) -> _ => return Ok(None),
            recv(endings) -> ended => return Ok(Some(ended?)),
            recv(looks) -> _ => {
                if watchdog.look() {
                    notifier.alive();
                }
            }
        }
    }
}

/// Starts this program over, as the same process: its state was found to be lost and is marked so,
/// and a start leaves it behind; or its folder is on another mount now. Comes back only with an error.
fn restart_process(why: &AnyError, again: &[String]) -> AnyError {
    log::error!("event=begin_anew why=\"{why}\"");
    let name = std::env::args_os().next().unwrap_or_default();
    if let Err(error) = sandbox::keep_over_exec() {
        return format!("{why}; and starting over failed: capabilities cannot be kept: {error}")
            .into();
    }
    // The file may have been replaced meanwhile: this names the one that runs.
    let error = Command::new("/proc/self/exe").arg0(name).args(again).exec();
    format!("{why}; and starting over failed: {error}").into()
}

fn start_signals(
    threads: &mut ThreadGroup,
    mut signals: Signals,
    stop: Sender<()>,
    cancelled: Arc<AtomicBool>,
) -> io::Result<()> {
    threads.start("signals", move || {
        for signal in signals.forever() {
            log::info!("event=signal number={signal}");
            cancelled.store(true, Ordering::Release);
            // A second signal while the first is worked on changes nothing.
            let _ = stop.try_send(());
        }
        None
    })
}

/// What is needed to end a running daemon.
struct Running {
    admin: pickbox_admin::Stopper,
    engine: Sender<()>,
    requests: Sender<Request>,
    log: pickbox_raft::Handle,
    watch: pickbox_watch::Handle,
    contents: Sender<ContentCommand>,
}

impl Running {
    /// Ends the parts in order: first no new requests and sightings, then the last checkpoint,
    /// then the log, which hands leadership over.
    fn stop(&self, endings: &Receiver<Ended>) {
        self.admin.stop();
        let _ = self.watch.ask(Ask::Stop);
        if self.engine.try_send(()).is_ok() {
            wait_for(endings, "apply");
        }
        let _ = self.contents.try_send(ContentCommand::Stop);
        if self.log.send(api::Command::Shutdown).is_ok() {
            wait_for(endings, "consensus");
        }
    }
}

fn wait_for(endings: &Receiver<Ended>, name: &str) {
    while let Ok(ended) = endings.recv_timeout(END) {
        if let Some(failure) = &ended.failure {
            log::warn!("event=thread_failed thread={} error=\"{failure}\"", ended.name);
        }
        if ended.name == name {
            return;
        }
    }
}

/// Opens the state directory of a node that must not run.
pub(crate) fn open_stopped(state_dir: &Path) -> Result<RealDisk, CliError> {
    if !state_dir.join("identity").exists() {
        return Err(CliError::Cluster(format!(
            "There is no node's state at {}: name the state directory, such as data/.node1.pickbox.",
            state_dir.display()
        )));
    }
    RealDisk::open(state_dir).map_err(|error| {
        CliError::Cluster(if error.is_locked() {
            format!("pickboxd is running on {}: stop it first.", state_dir.display())
        } else {
            error.to_string()
        })
    })
}

/// Makes the folder and the state directory if this is a first start, never later: a folder that
/// is not there may just not be mounted yet (trap T20).
fn prepare(options: &DaemonOptions) -> Result<(RealDisk, Start), AnyError> {
    let (folder, state) = (&options.data_dir, &options.state_dir);
    let (is_new, had_no_folder) = (!state.exists(), !folder.exists());
    if is_new && options.start_mode == StartMode::None {
        return Err(no_state(state));
    }
    if folder.exists() && !folder.is_dir() && is_new {
        return Err(format!(
            "{} is no directory: --data-dir takes the folder that is replicated",
            folder.display()
        )
        .into());
    }
    if is_new {
        std::fs::create_dir_all(folder)
            .map_err(|error| cannot("make the folder", folder, &error))?;
        if let Some(parent) = state.parent() {
            std::fs::create_dir_all(parent).map_err(|error| cannot("make", parent, &error))?;
        }
    }
    let disk = RealDisk::open(state).map_err(|error| {
        if error.is_locked() {
            format!("another pickboxd is running on {}: stop that one first", state.display())
        } else {
            error.to_string()
        }
    })?;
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
            .map_err(|error| cannot("make the folder", folder, &error))?;
    }
    if had_no_folder && matches!(start, Start::Join { .. }) {
        log::info!(
            "event=folder_made path=\"{}\" note=\"nothing was there, so this is a new node; if {} had a folder before, \
             stop it and look at --data-dir\"",
            folder.display(),
            options.node_id
        );
    }
    if matches!(start, Start::Bootstrap) {
        log::info!(
            "event=founding path=\"{}\" note=\"there is no state, so a NEW cluster is founded; if {} was in one before, \
             stop it and look at --data-dir\"",
            folder.display(),
            options.node_id
        );
    }
    Ok((disk, start))
}

/// How a node without state joins. Refuses the folder of another cluster before any member is asked.
fn join_without_state(options: &DaemonOptions) -> Result<Start, AnyError> {
    let (seeds, token) = joining::seeds(options)?;
    let of_folder = match Folder::open(&options.data_dir) {
        Ok(folder) => joining::cluster_of_folder(options, &folder)?,
        // It is made or waited for later.
        Err(_) => None,
    };
    let of_token = token.as_ref().map(|token| token.cluster);
    let known = KnownClusters { token: of_token, state: None, folder: of_folder };
    let cluster = joining::cluster_to_join(options, known)?;
    Ok(Start::Join { seeds, token, cluster })
}

/// Refuses to found a cluster over the folder of a node that has lost its state: the node would be
/// alone, and its edits would reach no other node.
fn is_no_members(options: &DaemonOptions) -> Result<(), AnyError> {
    let (folder, is_accepted) = (&options.data_dir, options.folder_rule == FolderRule::Accept);
    let mark = Folder::open(folder).ok().and_then(|folder| folder.root().mark());
    let Some(mark) = mark.filter(|_| !is_accepted) else { return Ok(()) };
    let cluster = mark.split(' ').nth(2).unwrap_or_default();
    Err(format!(
        "the folder {} is that of a node of cluster {cluster}, and there is no state at {}. To take its place again, start with \
         --join HOST:PORT of a member instead of --bootstrap. To found another cluster with these files, add \
         --accept-folder once",
        folder.display(),
        options.state_dir.display()
    )
    .into())
}

fn no_state(path: &Path) -> AnyError {
    format!(
        "there is no state at {}: start with --bootstrap to found a cluster, or with --join HOST:PORT",
        path.display()
    )
    .into()
}

fn cannot(what: &str, path: &Path, error: &io::Error) -> String {
    format!("cannot {what} {}: {error}", path.display())
}

/// What is opened by its path or port while everything can be.
struct Opened {
    disk: RealDisk,
    keys: KeyRing,
    start: Start,
    under_way: Option<Readmission>,
    listener: TcpListener,
    folder: Folder,
    trace: Option<File>,
    accounts: Accounts,
}

impl Opened {
    /// What the node does until it takes part.
    fn doing(&self, options: &DaemonOptions) -> String {
        let name = &options.node_id;
        match (&self.start, &options.start_mode) {
            _ if self.under_way.is_some() => format!("{name} asks to be let in anew"),
            (Start::Join { .. }, StartMode::Join(Some(address))) => {
                format!("{name} asks {address} to let it in")
            }
            (Start::Join { .. }, _) => format!("{name} asks to be let in"),
            _ => format!("{name} opens its state"),
        }
    }
}

fn open(options: &DaemonOptions, notifier: &Notifier) -> Result<(Opened, Admin), AnyError> {
    let (disk, start) = prepare(options)?;
    let under_way = readmission::under_way(options, &disk)?;
    let has_state = matches!(start, Start::Existing);
    let keys = joining::keys(&disk, has_state, options.rejoin)?;
    let listener = pickbox_raft::listen(options.listen_address)?;
    let admin = admin_options(&options.admin, http_endpoints::of(options))?;
    let admin = Admin::bind(admin).map_err(http_endpoints::not_bound)?;
    let folder = await_folder(&options.data_dir, notifier)?;
    let trace = options.trace.as_deref().map(open_trace).transpose()?;
    let accounts = Accounts::with_service(accounts::service(options));
    Ok((Opened { disk, keys, start, under_way, listener, folder, trace, accounts }, admin))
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
                        "cannot open the folder {}: {error}; if it is on a file system of its own, mount it first",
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
    file.map_err(|error| cannot("open the trace", path, &error).into())
}

/// Where it is asked, and by whom.
fn admin_options(
    options: &AdminOptions,
    sites: Vec<Site>,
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
                "admin=no_socket path=\"{}\": no unix socket can have so long a path; --admin-socket names a \
                 shorter one",
                path.display()
            );
            None
        }
        other => other.as_ref().map(|socket| socket.path().to_owned()),
    };
    Ok(pickbox_admin::ServerOptions {
        addresses: options.addresses.clone(),
        socket,
        group: Some(options.group.clone()),
        token,
        sites,
        limits: Limits::default(),
    })
}

/// What the daemon will need of the machine.
fn policy(options: &DaemonOptions) -> Policy {
    let optional = [options.monitor, options.dashboard].into_iter().flatten();
    let admin = &options.admin;
    let own = admin.addresses.iter().chain([&options.listen_address]).map(SocketAddr::port);
    let socket_dir = admin.socket.as_ref().and_then(|socket| socket.path().parent());
    // The join token is read late by a node that takes part anew.
    let join_token = options.token_file.iter().filter(|path| *path != Path::new("-"));
    Policy {
        folder: options.data_dir.clone(),
        state_dir: options.state_dir.clone(),
        written: options.trace.iter().cloned().collect(),
        read: admin.token_file.iter().chain(join_token).cloned().collect(),
        sockets: socket_dir.into_iter().map(Path::to_owned).collect(),
        ports: own.chain(optional.map(|port| port.number)).collect(),
    }
}

/// Opens the state directory, which must be apart from the folder.
fn open_state_dir(options: &DaemonOptions, folder: &Folder) -> Result<StateDir, AnyError> {
    let state = StateDir::open(options.state_dir.clone())?;
    if !state.is_apart(folder)? {
        return Err(format!(
            "the folder {} and the state directory {} lie inside each other, by way of a link or a mount: \
             the folder holds users' files and nothing else. Say another --state-dir.",
            options.data_dir.display(),
            options.state_dir.display()
        )
        .into());
    }
    Ok(state.beside(folder, &options.data_dir)?)
}

fn start(
    options: &DaemonOptions,
    opened: Opened,
    startup_admin: StartupAdmin,
    threads: &mut ThreadGroup,
    (cancelled, lost): (&AtomicBool, &Arc<AtomicBool>),
) -> Result<Running, AnyError> {
    let Opened { disk, keys, start, under_way, listener, folder, trace, accounts } = opened;
    let state = open_state_dir(options, &folder)?;
    let start = match under_way {
        None => start,
        Some(under_way) => Start::Joined(readmission::take_part_anew(
            options,
            &disk,
            (&state, &folder),
            under_way,
            (&keys, cancelled),
        )?),
    };
    let is_anew = matches!(start, Start::Joined(_));
    let (index, position) = open_index(&state).map_err(|error| store_failure(&error))?;
    let applied = position.applied;
    let mut state_loss = StateLoss {
        disk: disk.clone(),
        identity: readmission::identity(options, &disk)?.into_identity(),
        may_ask: matches!(options.start_mode, StartMode::Join(_)),
        lost: Arc::clone(lost),
    };
    let known = position.members.clone();
    let opened = pickbox_raft::open(pickbox_raft::Options {
        disk,
        listener,
        keys: keys.clone(),
        name: options.node_id.as_str().to_owned(),
        address: options.peer_address.to_string(),
        start,
        applied,
        installed: position.installed.then_some(position.members),
        runs: index.sessions().runs().collect(),
        trace: start_trace(trace, threads)?,
        cancelled,
    });
    let parts = opened.map_err(|error| log_error(error, &known, &state_loss))?;
    state_loss.identity = Some(parts.me.identity());
    if is_anew {
        // It has its new identity.
        Readmission::unmark(&state_loss.disk)?;
    }
    log::info!(
        "event=start node_id={} cluster={} key={} address={} folder=\"{}\"",
        parts.me.name,
        parts.me.cluster,
        parts.me.key,
        options.peer_address,
        options.data_dir.display()
    );
    // All parts work on the very directory that was checked.
    let watched = folder.reopen()?;
    let quarantine = state.path_of("quarantine");
    let store = Store::open(options, folder, state, index, &parts, accounts)?;
    let (sightings, seen) = bounded(SIGHTINGS_MAX);
    let beside = Folder::open(&quarantine)?;
    let (watch, watch_handle) =
        Watch::new(watched, vec![beside], options.watch.clone(), sightings)?;
    let own = KeyAdmin { log: parts.handle.clone(), keys, disk: state_loss.disk.clone() };
    let daemon = DaemonParts {
        parts,
        store,
        watch,
        watch_handle,
        seen,
        startup_admin,
        state_loss,
        own,
        places: [options.data_dir.clone(), options.state_dir.clone()],
    };
    spawn(threads, daemon)
}

/// Starts the trace's thread, if a trace was asked for.
fn start_trace(file: Option<File>, threads: &mut ThreadGroup) -> Result<Option<Tracer>, AnyError> {
    let Some(file) = file else { return Ok(None) };
    let (tracer, writer) = trace::trace(file);
    threads.start("trace", move || {
        writer.run();
        None
    })?;
    Ok(Some(tracer))
}

/// Why the log cannot be opened. If it is not to be trusted, a mark says so from now on.
fn log_error(error: pickbox_raft::Error, indexed: &Members, state_loss: &StateLoss) -> AnyError {
    match &error {
        // The index was not written together with the log: it may know more, or less.
        pickbox_raft::Error::Rot { source, members } => {
            let is_older = members.next_id < indexed.next_id;
            state_loss.mark(source.to_string(), if is_older { indexed } else { members });
        }
        pickbox_raft::Error::LogBehind { .. } => state_loss.mark(error.to_string(), indexed),
        _ => {}
    }
    error.into()
}

/// Why the store does not start, in words.
fn store_error(error: Fatal, folder: &Path) -> AnyError {
    match error {
        Fatal::FolderMismatch(why) => format!(
            "the folder {} is refused: {why}. Nothing was changed.{} If it is on a file system of its own, \
             mount it; if it was moved, move it back. To go on with it as it is, start once with \
             --accept-folder: what it lacks is put there again, what differs is kept as a conflict copy, \
             nothing counts as deleted.",
            folder.display(),
            if why == FolderMismatch::Copied {
                " If the node that it was copied from still runs, delete this copy of its state and join under a name of its own."
            } else {
                ""
            }
        )
        .into(),
        other => store_failure(&other).into(),
    }
}

/// Why the store ended, in words.
fn store_failure(error: &Fatal) -> String {
    let why = exit::with_causes(error);
    if error.is_no_space() {
        format!(
            "the disk of the state directory is full ({why}). Nothing is lost: free some space and start \
             the daemon again, or let the service manager do so"
        )
    } else {
        why
    }
}

/// The store's parts, before they have threads.
struct Store {
    engine: Engine,
    worker: ContentWorker,
    contents: Sender<ContentCommand>,
    content_events: Receiver<pickbox_store::contents::ContentEvent>,
    peers: Receiver<(pickbox_raft::core::ids::NodeId, Vec<u8>)>,
    sync_folder: Folder,
    history: Arc<HistoryStore>,
}

impl Store {
    fn open(
        options: &DaemonOptions,
        folder: Folder,
        state: StateDir,
        index: pickbox_store::index::Index,
        parts: &Parts<RealDisk>,
        accounts: Accounts,
    ) -> Result<Self, AnyError> {
        let me = &parts.me;
        let history = Arc::new(HistoryStore::open(state.child("history")?)?);
        let staging_dir = state.child("staging")?;
        let recovered = staging::recover(&staging_dir)?;
        let locate = locate::locator(index.reader());
        let (contents, commands) = bounded(CONTENT_QUEUE_MAX);
        let (events, content_events) = bounded(CONTENT_QUEUE_MAX);
        let (to_engine, peers) = bounded(PAGES_MAX);
        let worker = ContentWorker::new(ContentParts {
            node: me.node,
            incarnation: me.incarnation,
            folder: Arc::new(folder.reopen()?),
            staging: staging_dir,
            recovered,
            history: history.clone(),
            locate,
            wire: Box::new(parts.bulk_handle.clone()),
            messages: parts.bulk_events.clone(),
            commands,
            events,
            engine: to_engine,
        });
        let sync_folder = folder.reopen()?;
        let engine = Engine::open(
            engine::EngineOptions {
                me: me.node,
                name: me.name.clone(),
                incarnation: me.incarnation,
                folder,
                state,
                history: history.clone(),
                cluster: me.cluster,
                folder_rule: options.folder_rule,
                brought: options.existing_files,
                holds: options.hold_rule,
                owners: options.owner_rule,
                accounts,
                newest: level::NEWEST,
            },
            index,
        )
        .map_err(|error| store_error(error, &options.data_dir))?;
        Ok(Self { engine, worker, contents, content_events, peers, sync_folder, history })
    }
}

struct DaemonParts {
    parts: Parts<RealDisk>,
    store: Store,
    watch: Watch,
    watch_handle: pickbox_watch::Handle,
    seen: Receiver<pickbox_store::observation::Sighting>,
    startup_admin: StartupAdmin,
    state_loss: StateLoss,
    own: KeyAdmin,
    /// The folder and the state directory.
    places: [PathBuf; 2],
}

/// What it takes to note that the state of this node is lost.
struct StateLoss {
    disk: RealDisk,
    identity: Option<Identity>,
    /// Whether somebody was named who can take it in again.
    may_ask: bool,
    lost: Arc<AtomicBool>,
}

impl StateLoss {
    /// Notes that the state is lost, so that the next start leaves it behind. Not if nobody is
    /// there who could take this node in: then the state is all there is.
    fn mark(&self, why: String, members: &Members) {
        let readmission = Readmission::new(self.identity.as_ref(), why, members);
        if !readmission.knows_others() && !self.may_ask {
            return;
        }
        match readmission.mark(&self.disk) {
            Ok(()) => self.lost.store(true, Ordering::Release),
            Err(error) => log::error!("event=mark_failed error=\"{error}\""),
        }
    }
}

fn spawn(threads: &mut ThreadGroup, daemon: DaemonParts) -> Result<Running, AnyError> {
    let DaemonParts {
        parts,
        store,
        watch,
        watch_handle,
        seen,
        startup_admin,
        state_loss,
        own,
        places,
    } = daemon;
    let (requests, asked) = bounded(REQUESTS_MAX);
    let (engine_stop, engine_stops) = bounded(1);
    let running = Running {
        admin: startup_admin.stopper.clone(),
        engine: engine_stop,
        requests: requests.clone(),
        log: parts.handle.clone(),
        watch: watch_handle.clone(),
        contents: store.contents.clone(),
    };
    let node_name = parts.me.name.clone();
    let channels = spawn_store(
        threads,
        &parts,
        store,
        StoreChannels { seen, asked, stop: engine_stops, watch: watch_handle.clone() },
    )?;
    let Parts { consensus, log_writer, gate, bulk, .. } = parts;
    let again = Arc::clone(&state_loss.lost);
    threads.start("consensus", move || match consensus.run() {
        pickbox_raft::Stop::Asked => None,
        pickbox_raft::Stop::Lost { why, members } => {
            state_loss.mark(why.clone(), &members);
            Some(why)
        }
        other => Some(other.to_string()),
    })?;
    threads.start("log-writer", move || {
        log_writer.run();
        None
    })?;
    threads.start("gate", move || gate.run().err().map(|error| error.to_string()))?;
    threads.start("bulk", move || bulk.run().err().map(|error| error.to_string()))?;
    threads.start("watch", move || {
        let error = watch.run().err()?;
        if matches!(error, WatchError::Remounted) {
            again.store(true, Ordering::Release);
        }
        Some(error.to_string())
    })?;
    let (engine, channels) = channels;
    threads
        .start("apply", move || engine.run(&channels).err().map(|error| store_failure(&error)))?;
    let member_requests = spawn_members(threads, own)?;
    startup_admin.hand_over_to(DaemonNode {
        engine: requests,
        member_requests,
        log: running.log.clone(),
        watch: watch_handle,
        name: node_name,
        started: clock::wall().as_secs(),
        places,
    });
    Ok(running)
}

struct StoreChannels {
    seen: Receiver<pickbox_store::observation::Sighting>,
    asked: Receiver<Request>,
    stop: Receiver<()>,
    watch: pickbox_watch::Handle,
}

fn spawn_store(
    threads: &mut ThreadGroup,
    parts: &Parts<RealDisk>,
    store: Store,
    ends: StoreChannels,
) -> Result<(Engine, Channels), AnyError> {
    let Store { engine, worker, contents, content_events, peers, sync_folder, history } = store;
    let (jobs, sync_jobs) = bounded(1);
    let (sync_done, synced) = bounded(1);
    let (log, bulk) = (parts.handle.clone(), parts.bulk_handle.clone());
    threads.start("content", move || {
        worker.run();
        None
    })?;
    threads.start("syncer", move || {
        syncer::run(&sync_folder, &history, &sync_jobs, &sync_done);
        None
    })?;
    let (vitals_log, vitals_watch) = (log.clone(), ends.watch.clone());
    let watch = ends.watch;
    let channels = Channels {
        deliveries: parts.deliveries.clone(),
        sightings: ends.seen,
        contents: content_events,
        peers,
        requests: ends.asked,
        synced,
        stop: ends.stop,
        log: Box::new(move |command| {
            // The log ends before the engine only when the node does.
            let _ = log.send(command);
        }),
        watch: Box::new(move |ask| {
            let ask = match ask {
                WatchRequest::Examine(path) => Ask::Examine(path.clone()),
                WatchRequest::Rescan(path) => Ask::Walk(path.clone()),
                WatchRequest::Flush(id) => Ask::Flush(*id),
                WatchRequest::Ignore(ignored) => Ask::Ignore(ignored.clone()),
            };
            match watch.ask(ask) {
                // One that has ended is the end of the node as well.
                Ok(()) | Err(pickbox_watch::NotTaken::Ended(_)) => Taken::Yes,
                Err(pickbox_watch::NotTaken::Full(_)) => Taken::No,
            }
        }),
        content: Box::new(move |command| {
            let _ = contents.send(command);
        }),
        peer: Box::new(move |to, bytes| send_page(&bulk, to, &bytes)),
        sync: jobs,
        vitals: Box::new(move |store| status_report::vitals(store, &vitals_log, &vitals_watch)),
    };
    Ok((engine, channels))
}

fn send_page(bulk: &BulkHandle, to: pickbox_raft::core::ids::NodeId, bytes: &[u8]) -> Reached {
    let tagged = [&[ENGINE_TAG], bytes].concat();
    let sent = bulk.send(to, tagged);
    if let Err(error) = sent {
        log::debug!("event=page_not_sent to={to} error=\"{error}\"");
    }
    if sent == Err(BulkError::Unreachable) { Reached::No } else { Reached::Yes }
}

/// Starts what changes the members and the keys.
fn spawn_members(threads: &mut ThreadGroup, own: KeyAdmin) -> io::Result<Sender<MemberRequest>> {
    let (sender, requests) = bounded(MEMBER_REQUESTS_MAX);
    threads.start("members", move || {
        serve_requests(&requests, &own);
        None
    })?;
    Ok(sender)
}

fn listed(addresses: &[SocketAddr]) -> String {
    addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}
