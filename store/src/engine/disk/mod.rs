//! The folder and the state directory on this host's disk.
//!
//! Which folder this is:
//!
//! - `folder_identity` checks at the start that it is the one of the last run.
//! - `stamp` checks that it has not gone back in time.
//! - `sent_mark` shows whether it has all that this node has sent, and `sent_mark_adapter` acts on that.
//! - `root` stops replication while it is gone.
//! - `folder_mode` makes a new node's folder as private as the others'.
//!
//! Its directories:
//!
//! - `state_dir` has those of the store: staging, quarantine and history.
//! - `directories` keeps those of the rows open.
//! - `looks` examines entries, with "unknown" as a third answer.
//! - `swapped` notices a rename that moved the wrong file.
//! - `directory_times` replicates their modification times.
//! - `directory_notes` tells a user's time from the daemon's.
//! - `former_times` remembers the time of a directory that is being emptied.
//!
//! Owners and access lists:
//!
//! - `attributes` translates between the log's names and this host's numbers.
//! - `owners` follows the accounts of this host.
//! - `foreign_group` limits a group's rights where owners are not replicated.
//! - `access_lists` translates ACLs.
//! - `access_list_scan` has the state of the one-time scan for them.
//! - `long_lists` keeps those that are too long for the log.
//! - `unnamed_rows` holds files back until the name service has answered.
//! - `account_waits` lists their rows by look-up.
//!
//! Space and time:
//!
//! - `space` has the limits of free space.
//! - `shortage` pauses the engine below them.
//! - `tick` does the timer work.

pub(super) mod access_list_scan;
pub(in crate::engine) mod access_lists;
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
mod sent_mark;
mod sent_mark_adapter;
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

use self::access_list_scan::AccessListScan;
use self::account_waits::UnnamedRows;
use self::directory_notes::DirectoryNotes;
use self::folder_identity::Standing;
use self::former_times::FormerTimes;
use self::owners::Owners;
use self::sent_mark::SentMark;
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
    /// Where new files are made before they are renamed into the folder.
    pub(super) staging: Dir,
    /// Where files wait that the daemon has moved out of the folder.
    pub(super) quarantine: Dir,
    pub(super) state: StateDir,
    pub(super) space: Space,
    pub(super) history: Arc<HistoryStore>,
    /// Open directories, by their rows.
    pub(super) dirs: HashMap<LocalId, Arc<Dir>>,
    /// Whether the rows describe this folder, and whether it is still there. While it is gone, nothing is placed or
    /// proposed, or its files would be deleted on all hosts.
    pub(super) standing: Standing,
    /// The directories whose modification time has to be sent or set.
    pub(super) times: DirectoryNotes,
    /// The times of directories from before the daemon removed their entries. A deleted directory that stays for its
    /// ignored files gets that time back, or `ls -t` would show the remains of an old release as the newest.
    former_times: FormerTimes,
    /// The extended attribute with cluster and node by which a start recognises the folder, if the file system keeps
    /// it. Each checkpoint sets it again if a tool has removed it.
    mark: Option<String>,
    /// What this disk remembers of the node's proposals. `None` until the first run on it has replayed the log.
    sent: Option<SentMark>,
    pub(super) owners: Owners,
    /// The rows that wait for the name service.
    pub(super) unnamed: UnnamedRows,
    /// Rows whose access lists were too long for the log when they were last compared. An alarm names them, since only
    /// the owner has access to these files on the other hosts.
    long_lists: BTreeSet<LocalId>,
    /// How far the one-time scan for access lists is.
    pub(super) lists_read: AccessListScan,
    mode: FolderMode,
}

/// Whether a new node has made its folder as private as an older member's. Files must not be placed before, or users
/// could read them who cannot on the other hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FolderMode {
    /// Nothing is placed until a member answers, or until this time, which is set once files could be placed. The older
    /// members may be down or too old to answer, and without a limit the node would never place a file.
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
        standing: Standing,
        mark: Option<String>,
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
            sent: None,
            owners,
            unnamed: UnnamedRows::default(),
            long_lists: BTreeSet::new(),
            lists_read: AccessListScan::load(index)?,
            // `load_folder_mode` sets `Awaited` later in the start, if the node is new.
            mode: FolderMode::Settled,
        })
    }
}
