//! The daemon: opens the disk, starts a thread for each part, connects them by channels, and ends them in order.
//!
//! [`start`] reads the settings, this file starts the threads, and `node.rs` answers the requests of clients. An edit
//! takes this way:
//!
//! 1. The thread `watch` notices a changed file and sends it to `apply`.
//! 2. `apply` proposes the change to `consensus`, which replicates it; `log-writer` syncs it to the disk.
//! 3. When it is committed, `apply` gets it back on every node, and places the file where it is missing.

pub mod accounts;
pub mod dashboard;
mod founding;
mod heap;
mod http_endpoints;
pub mod joining;
pub mod kernel;
mod member_admin;
mod mirror_server;
mod node;
pub mod one_start;
mod opening;
mod process_usage;
pub mod readmission;
mod redundancy;
mod running;
pub mod sandbox;
pub mod start;
mod startup_admin;
mod state_guard;
mod state_loss;
mod status_report;
mod store;
mod token_admin;
mod token_uses;
mod watchdog;
pub mod witness;
mod writers;

use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crossbeam_channel::{Receiver, Sender, bounded, never, select, tick};
use pickbox_base::exit::AnyError;
use pickbox_base::notify::Notifier;
use pickbox_base::settings::options::{DaemonOptions, StartMode};
use pickbox_base::threads::{Ended, ThreadGroup};
use pickbox_fs::Folder;
use pickbox_raft::Start;
use pickbox_raft::disk::RealDisk;
use pickbox_raft::trace::{self, Tracer};
use pickbox_store::engine::open_index;
use pickbox_watch::Watch;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use self::one_start::UsedFlags;
use self::opening::{Opened, open, open_state, open_state_dir, policy};
use self::readmission::{MarkedAsClone, Readmission};
use self::running::{DaemonParts, END, Running, spawn, wait_for};
use self::startup_admin::StartupAdmin;
use self::state_guard::{Loss, StateGuard};
use self::state_loss::{StateLoss, index_error, log_error};
use self::status_report::FixedFacts;
use self::store::Store;
use self::token_admin::KeyAdmin;
use self::watchdog::Watchdog;

pub use opening::open_stopped;

/// Sightings that may wait for the engine before the watcher keeps them as mere marks.
const SIGHTINGS_MAX: usize = 256;

/// Runs the node until it is told to stop. `again` are the arguments with which this program starts
/// the same daemon.
///
/// # Errors
/// When it cannot start or go on.
pub fn run(options: &DaemonOptions, again: &[String]) -> Result<ExitCode, AnyError> {
    heap::raise_trim_threshold();
    let notifier = Notifier::from_environment();
    let is_opening = exit_on_signals()?;
    joining::refuse_witness_token(options)?;
    let options = &founding::settle(options, &notifier)?;
    let state = open_state(options)?;
    let (options, used) = &one_start::in_force(options, &state.disk)?;
    // Before any other thread: those that are born later are confined as this one is.
    let (opened, admin) = open(options, state, &notifier)?;
    let _confined = sandbox::enter(&policy(options), options.sandbox)?;
    let signals = Signals::new([SIGTERM, SIGINT])?;
    is_opening.store(false, Ordering::SeqCst);
    let cancelled = Arc::new(AtomicBool::new(false));
    let (stop, stops) = bounded(1);
    let mut threads = ThreadGroup::new();
    let handle = signals.handle();
    start_signals(&mut threads, signals, stop, cancelled.clone())?;
    let lost = Arc::new(AtomicBool::new(false));
    let doing = opened.doing(options);
    notifier.status(&doing);
    log_listening(&admin, options);
    let (folder, groups) = (opened.folder.reopen()?, opened.groups.clone());
    let startup_admin = StartupAdmin::open(&mut threads, admin, doing, folder, groups)?;
    let stopper = startup_admin.stopper.clone();
    if let Some(mark) = opened.barred_clone(options) {
        mark.stay_out(options, &opened.keys, &notifier, &cancelled);
        stopper.stop();
        wait_for(threads.endings(), "admin");
        return Ok(ExitCode::SUCCESS);
    }
    let begun = start((options, *used), opened, startup_admin, &mut threads, (&cancelled, &lost));
    if begun.is_err() {
        stopper.stop();
        wait_for(threads.endings(), "admin");
    }
    let (running, guard) = match begun {
        Err(_) if cancelled.load(Ordering::Acquire) => return Ok(ExitCode::SUCCESS),
        Err(error) if lost.load(Ordering::Acquire) || error.is::<MarkedAsClone>() => {
            return Err(restart_process(&error, again));
        }
        other => other?,
    };
    notifier.ready(&format!("{} serves {}", options.node_id, options.data_dir.display()));
    let failure = wait((&running, &guard), &stops, threads.endings(), &notifier)?;
    notifier.stopping();
    if failure.is_none() {
        running.announce_stop();
    }
    running.stop(threads.endings());
    handle.close();
    threads.join(END);
    // A thread may fail over a deleted directory before the guard sees it.
    match failure.as_ref().and_then(|_| guard.loss()) {
        Some(gone @ Loss::State) => return Err(gone.words(options).into()),
        // The service creates the directory before it starts the daemon.
        Some(gone @ Loss::WorkDir) if notifier.is_supervised() => {
            return Err(gone.words(options).into());
        }
        Some(gone) => return Err(restart_process(&gone.words(options).into(), again)),
        None => {}
    }
    match failure {
        None => Ok(ExitCode::SUCCESS),
        Some(Ended { failure, .. }) if lost.load(Ordering::Acquire) => {
            Err(restart_process(&failure.unwrap_or_default().into(), again))
        }
        Some(Ended { name, failure }) => {
            let why = failure.unwrap_or_else(|| "no reason was given".to_owned());
            Err(format!("the thread {name} stopped unexpectedly: {why}").into())
        }
    }
}

/// Lets SIGTERM and SIGINT end the process while the returned flag is set. The first process of a container ignores a
/// signal without a handler, and the start may wait for long.
fn exit_on_signals() -> io::Result<Arc<AtomicBool>> {
    let is_opening = Arc::new(AtomicBool::new(true));
    for signal in [SIGTERM, SIGINT] {
        signal_hook::flag::register_conditional_shutdown(signal, 0, Arc::clone(&is_opening))?;
    }
    Ok(is_opening)
}

/// The ending that explains the first one. The syncer ends when the engine does, and may be the quicker to say so.
fn cause_of(first: Ended, endings: &Receiver<Ended>) -> Ended {
    let follows_engine = first.name == "syncer" && first.failure.is_none();
    follows_engine.then(|| endings.recv_timeout(END).ok()).flatten().unwrap_or(first)
}

/// Waits for a signal, the end of any thread or the loss of a directory; says meanwhile that the node is at work, if it is.
fn wait(
    (running, guard): (&Running, &StateGuard),
    stops: &Receiver<()>,
    endings: &Receiver<Ended>,
    notifier: &Notifier,
) -> Result<Option<Ended>, AnyError> {
    let looks = notifier.look_every().map_or_else(never, tick);
    let mut watchdog = Watchdog::new(running.log.clone(), running.requests.clone());
    let rounds = tick(state_guard::LOOK_EVERY);
    loop {
        select! {
            recv(rounds) -> _ => match guard.loss() {
                Some(_) => return Ok(Some(Ended { name: "guard", failure: None })),
                None => guard.look(),
            },
            recv(stops) -> _ => return Ok(None),
            recv(endings) -> ended => return Ok(Some(cause_of(ended?, endings))),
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
        return format!("{why}. The daemon could not restart itself, because it cannot keep its capabilities: {error}")
            .into();
    }
    // The file may have been replaced meanwhile: this names the one that runs.
    let error = Command::new("/proc/self/exe").arg0(name).args(again).exec();
    format!("{why}. The daemon could not restart itself: {error}").into()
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

fn start(
    (options, used): (&DaemonOptions, UsedFlags),
    opened: Opened,
    startup_admin: StartupAdmin,
    threads: &mut ThreadGroup,
    (cancelled, lost): (&AtomicBool, &Arc<AtomicBool>),
) -> Result<(Running, StateGuard), AnyError> {
    let Opened {
        disk, keys, start, under_way, listener, folder, work, trace, mut accounts, ..
    } = opened;
    let state = open_state_dir(options, &folder, work.as_ref())?;
    let start = match under_way {
        None => start,
        Some(under_way) => Start::Joined(readmission::take_part_anew(
            options,
            &disk,
            (&state, &folder),
            under_way,
            (&keys, cancelled),
            &mut accounts,
        )?),
    };
    let mut state_loss = StateLoss {
        disk: disk.clone(),
        identity: readmission::identity(options, &disk)?.into_identity(),
        may_ask: matches!(options.start_mode, StartMode::Join(_)),
        lost: Arc::clone(lost),
    };
    let (index, position) = open_index(&state).map_err(|error| index_error(&error, &state_loss))?;
    let known = position.members.clone();
    let opened = pickbox_raft::open(pickbox_raft::Options {
        disk,
        listener,
        keys: keys.clone(),
        name: options.node_id.as_str().to_owned(),
        address: options.peer_address.to_string(),
        start,
        applied: position.applied,
        installed: position.installed.then_some(position.members),
        runs: index.sessions().runs().collect(),
        trace: start_trace(trace, threads)?,
        cancelled,
    });
    let mut parts = opened.map_err(|error| log_error(error, &known, &state_loss))?;
    parts.consensus.search_at(options.other_nodes());
    state_loss.identity = Some(parts.me.identity());
    note_joined(&state_loss.disk, used)?;
    log_start(&parts, options);
    // All parts work on the very directory that was checked.
    let watched = folder.reopen()?;
    let quarantine = state.path_of("quarantine");
    let guard = StateGuard::new(state_loss.disk.clone(), &state, options)?;
    let store = Store::open(options, folder, state, index, &parts, accounts)?;
    used.store(&state_loss.disk)?;
    let (sightings, seen) = bounded(SIGHTINGS_MAX);
    let beside = vec![Folder::open(&quarantine)?];
    let (watch, watch_handle) = Watch::new(watched, beside, options.watch.clone(), sightings)?;
    let own = KeyAdmin { log: parts.handle.clone(), keys, disk: state_loss.disk.clone() };
    let facts = FixedFacts::of(options, parts.me.epoch.get(), guard.alarm());
    let daemon = DaemonParts {
        parts,
        store,
        watch,
        watch_handle,
        seen,
        startup_admin,
        state_loss,
        own,
        facts,
        owners: options.owners(),
    };
    Ok((spawn(threads, daemon)?, guard))
}

fn log_listening(admin: &pickbox_admin::Admin, options: &DaemonOptions) {
    log::info!(
        "event=listening address={} admin={} monitor={}",
        options.peer_address,
        listed(admin.local_addresses()),
        listed(&admin.site_addresses(http_endpoints::MONITOR))
    );
}

fn log_start(parts: &pickbox_raft::Parts<RealDisk>, options: &DaemonOptions) {
    log::info!(
        "event=start node_id={} cluster={} key={} address={} folder=\"{}\"",
        parts.me.name,
        parts.me.cluster,
        parts.me.key,
        options.peer_address,
        options.data_dir.display()
    );
}

/// The node has its identity now: nothing must make it join again at the next start.
fn note_joined(disk: &RealDisk, used: UsedFlags) -> Result<(), AnyError> {
    used.store_joined(disk)?;
    one_start::drop_left_token(disk)?;
    Readmission::unmark(disk)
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

fn listed(addresses: &[SocketAddr]) -> String {
    addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}
