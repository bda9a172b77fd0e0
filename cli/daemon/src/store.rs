//! Opens the store, and says why it fails.

use std::path::Path;
use std::sync::Arc;

use crossbeam_channel::{Receiver, Sender, bounded};
use pickbox_base::exit::{self, AnyError};
use pickbox_base::settings::options::DaemonOptions;
use pickbox_fs::{Accounts, Folder};
use pickbox_raft::Parts;
use pickbox_raft::disk::RealDisk;
use pickbox_store::agreed::level;
use pickbox_store::contents::chunk_index::ChunkIndex;
use pickbox_store::contents::history::HistoryStore;
use pickbox_store::contents::worker::{ContentParts, ContentWorker};
use pickbox_store::contents::{ContentCommand, staging};
use pickbox_store::engine::{self, Engine, Fatal, FolderMismatch, StateDir};

/// Commands and events between the engine and the content worker.
const CONTENT_QUEUE_MAX: usize = 1024;
/// Events of the content worker that wait for the engine. Each may hold a content of 32 KiB.
const CONTENT_EVENTS_MAX: usize = 128;
/// Pages of the namespace that may wait for the engine.
const PAGES_MAX: usize = 16;

/// The store's parts, before they have threads.
pub(super) struct Store {
    pub(super) engine: Engine,
    pub(super) worker: ContentWorker,
    pub(super) contents: Sender<ContentCommand>,
    pub(super) content_events: Receiver<pickbox_store::contents::ContentEvent>,
    pub(super) peers: Receiver<(pickbox_raft_core::ids::NodeId, Vec<u8>)>,
    pub(super) sync_folder: Folder,
    pub(super) history: Arc<HistoryStore>,
}

impl Store {
    pub(super) fn open(
        options: &DaemonOptions,
        folder: Folder,
        state: StateDir,
        index: pickbox_store::index::IndexDb,
        parts: &Parts<RealDisk>,
        accounts: Accounts,
    ) -> Result<Self, AnyError> {
        let me = &parts.me;
        let history = Arc::new(state.history()?.limited_to(options.history_size.bytes()));
        let staging_dir = state.child("staging")?;
        let recovered = staging::recover(&staging_dir)?;
        let (contents, commands) = bounded(CONTENT_QUEUE_MAX);
        let (events, content_events) = bounded(CONTENT_EVENTS_MAX);
        let (to_engine, peers) = bounded(PAGES_MAX);
        let worker = ContentWorker::new(ContentParts {
            node: me.node,
            incarnation: me.incarnation,
            folder: Arc::new(folder.reopen()?),
            watched: Arc::new(state.child("quarantine")?),
            staging: Arc::new(staging_dir),
            recovered,
            history: history.clone(),
            catalog: Box::new(index.reader()),
            chunks: ChunkIndex::new(state.dir()?),
            rate_limit: options.bulk_rate.limit(),
            scrub_interval: options.scrub_interval,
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
                existing_files: options.existing_files,
                holds: options.hold_rule,
                brake: options.brake_rule,
                owners: options.owner_rule,
                accounts,
                missing_accounts: options.missing_accounts.clone(),
                newest: level::NEWEST,
            },
            index,
        )
        .map_err(|error| store_error(error, &options.data_dir))?;
        Ok(Self { engine, worker, contents, content_events, peers, sync_folder, history })
    }
}

/// Why the store does not start, in words.
fn store_error(error: Fatal, folder: &Path) -> AnyError {
    match error {
        Fatal::FolderMismatch(why) => format!(
            "the folder {} is refused: {why}. Nothing was changed.{} If the folder is on a separate file \
             system, mount it; if it was moved, move it back. To use it as it is, start once with \
             --accept-folder: missing and outdated files are fetched again, contents that the cluster \
             does not know are kept, and nothing is deleted on other hosts.",
            folder.display(),
            if why == FolderMismatch::Copied {
                " If the host that it was copied from is still running, delete this copy of the state and \
                 join under a new name."
            } else {
                ""
            }
        )
        .into(),
        other => store_failure(&other).into(),
    }
}

/// Why the store ended, in words.
pub(super) fn store_failure(error: &Fatal) -> String {
    let why = exit::with_causes(error);
    if error.is_no_space() {
        format!(
            "the disk of the state directory is full ({why}). No data was lost. Free some space, then start \
             the daemon again or let the service manager restart it"
        )
    } else {
        why
    }
}
