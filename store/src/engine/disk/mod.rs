//! The folder and the state directory on this host's disk.
//!
//! [`folder_identity`] checks at the start that the folder is the one of the last run, and [`stamp`] that it is no older.
//! [`space`] has the limits of free space, [`state_dir`] the directories of the store, [`owners`] and `access_lists`
//! the accounts of this host.

pub(super) mod access_list_scan;
mod access_lists;
mod account_waits;
mod attributes;
mod directories;
mod directory_notes;
mod directory_times;
pub(super) mod folder_identity;
mod folder_mode;
mod foreign_group;
mod former_times;
pub(super) mod long_lists;
mod looks;
pub(super) mod owners;
mod root;
mod shortage;
mod space;
pub(super) mod stamp;
pub(super) mod state_dir;
pub(super) mod swapped;
mod tick;
mod unnamed_rows;

use std::collections::BTreeSet;
use std::sync::Arc;

use foldhash::HashMap;
use pickbox_fs::{Dir, Folder};
use pickbox_types::level::Level;

use self::access_list_scan::AccessListScan;
use self::account_waits::UnnamedRows;
use self::directory_notes::DirectoryNotes;
use self::folder_identity::Standing;
use self::former_times::FormerTimes;
use self::owners::Owners;
use self::space::Space;
use self::state_dir::StateDir;
use crate::contents::history::HistoryStore;
use crate::engine::fatal::Fatal;
use crate::index::IndexDb;
use crate::placed::LocalId;

/// The folder, and the store's own directories.
#[derive(Debug)]
pub(super) struct DiskState {
    pub(super) folder: Folder,
    pub(super) staging: Dir,
    pub(super) quarantine: Dir,
    pub(super) state: StateDir,
    pub(super) space: Space,
    pub(super) history: Arc<HistoryStore>,
    /// Open directories, by their rows.
    pub(super) dirs: HashMap<LocalId, Arc<Dir>>,
    pub(super) standing: Standing,
    pub(super) times: DirectoryNotes,
    former_times: FormerTimes,
    /// The mark on the folder, if the file system keeps one.
    mark: Option<String>,
    pub(super) owners: Owners,
    pub(super) unnamed: UnnamedRows,
    /// Rows whose access lists were too long for the log when they were last compared.
    long_lists: BTreeSet<LocalId>,
    pub(super) lists_read: AccessListScan,
    /// The level for which `lists_read` holds.
    lists_level: Level,
    mode: FolderMode,
}

/// Whether the mode of the folder itself is settled: see [`folder_mode`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FolderMode {
    /// Nothing is placed until a member answers, or until this time, which is set once files could be placed.
    Awaited {
        until_ms: Option<u64>,
    },
    Settled,
}

/// The directories that a [`DiskState`] works on.
#[derive(Debug)]
pub(super) struct Directories {
    pub(super) folder: Folder,
    pub(super) state: StateDir,
    pub(super) history: Arc<HistoryStore>,
}

impl DiskState {
    pub(super) fn new(
        directories: Directories,
        (standing, mark): (Standing, Option<String>),
        owners: Owners,
        index: &IndexDb,
    ) -> Result<Self, Fatal> {
        let Directories { folder, state, history } = directories;
        Ok(Self {
            folder,
            staging: state.child("staging")?,
            quarantine: state.child("quarantine")?,
            state,
            space: Space::default(),
            history,
            dirs: HashMap::default(),
            times: DirectoryNotes::default(),
            former_times: FormerTimes::default(),
            standing,
            mark,
            owners,
            unnamed: UnnamedRows::default(),
            long_lists: BTreeSet::new(),
            lists_read: AccessListScan::load(index)?,
            lists_level: index.level(),
            mode: FolderMode::Settled,
        })
    }
}
