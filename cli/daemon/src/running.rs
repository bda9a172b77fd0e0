//! Gives each part its thread, connects them by channels, and ends them in order.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use pickbox_admin::mirror::ClusterOwners;
use pickbox_base::exit::AnyError;
use pickbox_base::threads::{Ended, ThreadGroup};
use pickbox_raft::bulk::{BulkError, BulkHandle};
use pickbox_raft::disk::RealDisk;
use pickbox_raft::{Parts, api};
use pickbox_store::checksums::Checksums;
use pickbox_store::contents::ContentCommand;
use pickbox_store::engine::ports::WatchRequest;
use pickbox_store::engine::{Channels, ENGINE_TAG, Engine, Fatal, Reached, Taken};
use pickbox_store::syncer;
use pickbox_support::clock;
use pickbox_types::alert_board::BoardChange;
use pickbox_types::requests::{Freshness, Query, Request};
use pickbox_watch::{Ask, Watch, WatchError};

use crate::member_admin::{MemberRequest, serve_requests};
use crate::mirror_server::list::MirrorList;
use crate::mirror_server::service::MirrorService;
use crate::node::DaemonNode;
use crate::readmission::IS_CLONE;
use crate::startup_admin::StartupAdmin;
use crate::state_loss::StateLoss;
use crate::status_report::{self, FixedFacts};
use crate::store::{Store, store_failure};
use crate::token_admin::KeyAdmin;

/// Requests of clients that may wait for the engine.
const REQUESTS_MAX: usize = 1024;
/// Requests about members that may wait.
const MEMBER_REQUESTS_MAX: usize = 16;
/// How long a stop waits until the cluster knows of it.
const ANNOUNCEMENT: Duration = Duration::from_secs(2);
/// How long the threads may take to end before the process ends without them.
pub(super) const END: Duration = Duration::from_secs(5);

/// What is needed to end a running daemon.
pub(super) struct Running {
    pub(super) admin: pickbox_admin::Stopper,
    pub(super) engine: Sender<()>,
    pub(super) requests: Sender<Request>,
    pub(super) log: pickbox_raft::Handle,
    pub(super) watch: pickbox_watch::Handle,
    pub(super) contents: Sender<ContentCommand>,
}

impl Running {
    /// Tells the cluster that this daemon stops on purpose, so that its absence causes no alert for a while.
    pub(super) fn announce_stop(&self) {
        let (sender, answer) = bounded(1);
        let request = Request {
            query: Query::ChangeAlerts(BoardChange::Stopping),
            freshness: Freshness::Local,
            reply: Box::new(move |answer| drop(sender.try_send(answer))),
        };
        if self.requests.try_send(request).is_ok() {
            // Without an answer, the others take the stop for a failure.
            let _ = answer.recv_timeout(ANNOUNCEMENT);
        }
    }

    /// Ends the parts in order: first no new requests and sightings, then the last checkpoint,
    /// then the log, which hands leadership over.
    pub(super) fn stop(&self, endings: &Receiver<Ended>) {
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

pub(super) fn wait_for(endings: &Receiver<Ended>, name: &str) {
    while let Ok(ended) = endings.recv_timeout(END) {
        if let Some(failure) = &ended.failure {
            log::warn!("event=thread_failed thread={} error=\"{failure}\"", ended.name);
        }
        if ended.name == name {
            return;
        }
    }
}

pub(super) struct DaemonParts {
    pub(super) parts: Parts<RealDisk>,
    pub(super) store: Store,
    pub(super) watch: Watch,
    pub(super) watch_handle: pickbox_watch::Handle,
    pub(super) seen: Receiver<pickbox_types::observation::Sighting>,
    pub(super) startup_admin: StartupAdmin,
    pub(super) state_loss: StateLoss,
    pub(super) own: KeyAdmin,
    pub(super) facts: FixedFacts,
    pub(super) owners: ClusterOwners,
}

pub(super) fn spawn(threads: &mut ThreadGroup, daemon: DaemonParts) -> Result<Running, AnyError> {
    let DaemonParts {
        parts,
        store,
        watch,
        watch_handle,
        seen,
        startup_admin,
        state_loss,
        own,
        facts,
        owners,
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
        &facts,
    )?;
    let mirrors = spawn_mirrors(threads, &parts, &requests, owners)?;
    let Parts { consensus, log_writer, gate, bulk, .. } = parts;
    let again = Arc::clone(&state_loss.lost);
    let adopts = Arc::clone(&again);
    threads.start("consensus", move || log_failure(consensus.run(), &state_loss))?;
    threads.start("log-writer", move || {
        log_writer.run_on_disk();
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
    threads.start("apply", move || {
        let error = engine.run(&channels).err()?;
        if matches!(error, Fatal::FolderWentBack) {
            adopts.store(true, Ordering::Release);
        }
        Some(store_failure(&error))
    })?;
    let member_requests = spawn_members(threads, own, mirrors)?;
    startup_admin.hand_over_to(DaemonNode {
        checksums: Checksums::new(requests.clone()),
        engine: requests,
        member_requests,
        log: running.log.clone(),
        watch: watch_handle,
        name: node_name,
        started: clock::wall().as_secs(),
        facts,
    });
    Ok(running)
}

/// Why the log has stopped, unless it was asked to. Marks a state that must not be used again.
fn log_failure(stop: pickbox_raft::Stop, state_loss: &StateLoss) -> Option<String> {
    match stop {
        pickbox_raft::Stop::Asked => None,
        pickbox_raft::Stop::Lost { why, members } => {
            state_loss.mark(why.clone(), &members);
            Some(why)
        }
        pickbox_raft::Stop::Cloned { members } => {
            state_loss.mark_clone(&members);
            Some(IS_CLONE.to_owned())
        }
        other => Some(other.to_string()),
    }
}

struct StoreChannels {
    seen: Receiver<pickbox_types::observation::Sighting>,
    asked: Receiver<Request>,
    stop: Receiver<()>,
    watch: pickbox_watch::Handle,
}

fn spawn_store(
    threads: &mut ThreadGroup,
    parts: &Parts<RealDisk>,
    store: Store,
    ends: StoreChannels,
    facts: &FixedFacts,
) -> Result<(Engine, Channels), AnyError> {
    let Store { engine, worker, contents, content_events, peers, sync_folder, history } = store;
    let (jobs, sync_jobs) = bounded(1);
    let (sync_done, synced) = bounded(1);
    let (log, bulk) = (parts.handle.clone(), parts.bulk_handle.clone());
    threads.start("content", move || {
        worker.run();
        None
    })?;
    let index = engine.index_reader();
    threads.start("syncer", move || {
        syncer::run(&sync_folder, (&history, &index), &sync_jobs, &sync_done);
        None
    })?;
    let (status_log, status_watch) = (log.clone(), ends.watch.clone());
    let (watch, alarm) = (ends.watch, facts.alarm.clone());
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
                WatchRequest::FlushService(id, path) => Ask::FlushService(*id, path.clone()),
                WatchRequest::Focus(focus) => Ask::Focus(focus.clone()),
                WatchRequest::Ignore(ignored) => Ask::Ignore(ignored.clone()),
                WatchRequest::Rules(rules) => Ask::Rules(rules.clone()),
                WatchRequest::ReportOpenDatabases => Ask::ReportOpenDatabases,
                WatchRequest::Services(own) => Ask::Services(own.clone()),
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
        path_hash: facts.path_hash,
        vitals: Box::new(move |store| {
            status_report::vitals((store, &alarm), &status_log, &status_watch)
        }),
    };
    Ok((engine, channels))
}

fn send_page(bulk: &BulkHandle, to: pickbox_raft_core::ids::NodeId, bytes: &[u8]) -> Reached {
    let tagged = [&[ENGINE_TAG], bytes].concat();
    let sent = bulk.send(to, tagged);
    if let Err(error) = sent {
        log::debug!("event=page_not_sent to={to} error=\"{error}\"");
    }
    if sent == Err(BulkError::Unreachable) { Reached::No } else { Reached::Yes }
}

/// Starts what serves the mirrors.
fn spawn_mirrors(
    threads: &mut ThreadGroup,
    parts: &Parts<RealDisk>,
    engine: &Sender<Request>,
    owners: ClusterOwners,
) -> io::Result<MirrorList> {
    let list = MirrorList(engine.clone());
    let service = MirrorService::new(
        parts.gate.guests(),
        list.clone(),
        parts.handle.clone(),
        (parts.me.epoch, owners),
    );
    threads.start("mirrors", move || {
        service.run();
        None
    })?;
    Ok(list)
}

/// Starts what changes the members and the keys.
fn spawn_members(
    threads: &mut ThreadGroup,
    own: KeyAdmin,
    mirrors: MirrorList,
) -> io::Result<Sender<MemberRequest>> {
    let (sender, requests) = bounded(MEMBER_REQUESTS_MAX);
    threads.start("members", move || {
        serve_requests(&requests, &own, &mirrors);
        None
    })?;
    Ok(sender)
}
