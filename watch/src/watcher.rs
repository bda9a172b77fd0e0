//! The state of the watcher: all that is known about the watched trees, and its figures for STATUS.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashSet, VecDeque};
use std::fmt;
use std::os::fd::RawFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use pickbox_fs::{Dir, Folder, FolderError, Whereabouts};
use pickbox_types::ignored::Ignored;
use pickbox_types::name::RelPath;
use pickbox_types::observation::{Place, Sighting};
use pickbox_types::zones::Zones;

use crate::cuts::CutDirectories;
use crate::dirty::{Marks, NameEvent, Noted};
use crate::hot::{HotPolicy, HotRules};
use crate::lane::{EnterReason, Lane};
use crate::limits::{self, WatchBudget};
use crate::linked::Linked;
use crate::lone_deletion::LoneDeletion;
use crate::moves::Moves;
use crate::notices::Notices;
use crate::old_paths::OldPaths;
use crate::service_files::{ServiceFiles, Services};
use crate::source::{AddError, EventSource, InotifyEvent};
use crate::tree::{DirId, Key, Tree};
use crate::unreadable::Unreadable;
use crate::walk::Walks;
use crate::wds::WatchDescriptors;

/// Interval at which an idle watcher checks that the folder is still at its path.
pub(crate) const CHECK_ROOT_EVERY: Duration = Duration::from_secs(2);

/// Why watching cannot start or continue.
#[derive(Debug)]
pub enum WatchError {
    /// This user has reached the limit of inotify instances.
    NoInstance {
        /// `fs.inotify.max_user_instances`; 0 when unreadable.
        limit: usize,
        /// The error of the system call.
        source: std::io::Error,
    },
    /// A watched directory cannot be opened or watched.
    Root(Place, FolderError),
    /// Not even the root could be watched.
    NoWatch(WatchBudget),
    /// The folder was unmounted and is back on another mount: everything must be opened again.
    Remounted,
    /// Polling or reading failed.
    Io(std::io::Error),
}

impl fmt::Display for WatchError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoInstance { limit, .. } => write!(
                f,
                "this user has reached the limit of {limit} inotify instances; run: sysctl \
                 -w fs.inotify.max_user_instances={}",
                limit.saturating_mul(4).max(512)
            ),
            Self::Root(place, _) => write!(f, "cannot watch {place:?}"),
            Self::NoWatch(budget) => budget.fmt(f),
            Self::Remounted => f.write_str("the folder was unmounted and mounted again"),
            Self::Io(_) => f.write_str("cannot watch the folder"),
        }
    }
}

impl std::error::Error for WatchError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::NoInstance { source, .. } | Self::Io(source) => Some(source),
            Self::Root(_, source) => Some(source),
            Self::NoWatch(_) | Self::Remounted => None,
        }
    }
}

/// Settings of the watcher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchOptions {
    /// Longest interval between two scans of the whole folder, which need no event; `None`: no
    /// scans.
    pub scan_every: Option<Duration>,
    /// The rules for files that stay open for writing.
    pub hot: HotRules,
}

impl Default for WatchOptions {
    fn default() -> Self {
        Self { scan_every: Some(Duration::from_hours(1)), hot: HotRules::default() }
    }
}

/// A file that a program keeps open for writing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenFile {
    /// Its path.
    pub path: RelPath,
    /// Whether it has been open for so long that snapshots are taken.
    pub is_hot: bool,
    /// The rule that applies to it.
    pub policy: HotPolicy,
}

/// The state of the watcher, for STATUS.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Bytes of events in the kernel's queue (`FIONREAD`).
    pub unread_bytes: u64,
    /// Marked names that are not reported yet, including open files.
    pub dirty: usize,
    /// Changed files that are open for writing.
    pub open_for_writing: usize,
    /// Sightings that the store has not taken yet.
    pub outbox: usize,
    /// Requests of the store that are not accepted yet.
    pub asked: usize,
    /// Walks running or waiting, and new directories not yet listed.
    pub walks: usize,
    /// Number of overflows of the kernel's queue or of our marks.
    pub overflows: u64,
    /// Whether the walk for changes lost in an overflow is still going on.
    pub is_recovering: bool,
    /// Number of walks of the whole folder, including one that is running.
    pub whole_walks: u64,
    /// Watches: needed, set and allowed.
    pub watches: WatchBudget,
    /// Directories without a watch: listed every 30 s.
    pub unwatched: usize,
    /// Files that have been open for writing for so long that snapshots are taken.
    pub hot: usize,
    /// Files with several names, checked every few seconds.
    pub linked: usize,
    /// Some of the files that are open for writing, those with snapshots first.
    pub open_files: Vec<OpenFile>,
    /// The directories of the services whose writer is this node.
    pub services: Vec<ServiceFiles>,
    /// The message about missing watches, if there are any.
    pub alarms: Vec<String>,
    /// Facts worth knowing that need no action, a sentence each.
    pub notices: Vec<String>,
}

/// Most open files in STATUS.
const OPEN_SHOWN_MAX: usize = 8;

/// A watched tree or directory.
#[derive(Debug)]
pub(crate) struct Root {
    pub(crate) place: Place,
    pub(crate) folder: Folder,
    pub(crate) dir: DirId,
}

/// All that is known about the watched trees.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts about the watcher")]
pub(crate) struct Watcher {
    pub(crate) source: EventSource,
    /// Events that were read from the source and are not applied yet.
    pub(crate) read_ahead: Vec<InotifyEvent>,
    /// The folder first, then the directories beside it.
    pub(crate) roots: Vec<Root>,
    pub(crate) tree: Tree,
    pub(crate) wds: WatchDescriptors,
    pub(crate) dirty: Marks,
    pub(crate) lone: LoneDeletion,
    /// The directory that was reached last in this turn, with its inode number. The marks of a
    /// burst come directory by directory.
    pub(crate) reached: RefCell<Option<(u64, Arc<Dir>)>>,
    pub(crate) moves: Moves,
    pub(crate) old_paths: OldPaths,
    /// New directories, to be watched and listed at once.
    pub(crate) fresh: Lane,
    /// Those of its jobs that have not begun.
    pub(crate) unbegun: BTreeSet<(Key, EnterReason)>,
    /// New directories whose watch is missing, or may be younger than an unread event.
    pub(crate) newly_watched: Vec<RelPath>,
    pub(crate) walks: Walks,
    pub(crate) unwatched: BTreeSet<DirId>,
    /// Directories where a file may have been written through a name that disappeared before it was
    /// examined.
    pub(crate) doubted: BTreeSet<DirId>,
    /// The ignore rules.
    pub(crate) ignored: Arc<Ignored>,
    pub(crate) linked: Linked,
    pub(crate) unreadable: Unreadable,
    pub(crate) notices: Notices,
    pub(crate) hot: HotRules,
    pub(crate) zones: Zones,
    pub(crate) services: Services,
    pub(crate) cuts: CutDirectories,
    /// Whether SQLite databases are reported while they are open.
    pub(crate) reports_open_databases: bool,
    pub(crate) outbox: VecDeque<Sighting>,
    /// Whether a deletion may have been reported since the last [`Sighting::DeletionsComplete`].
    pub(crate) has_reported_gone: bool,
    /// Whether files in new directories are being reported.
    pub(crate) tells_found: bool,
    /// The mark that is examined in its own turn. Only that one may be put off: the others are needed by it.
    pub(crate) turn_of: Option<u64>,
    /// All directories above the deleted names, with the count of deletions for which this was
    /// computed.
    pub(crate) above_went: (u64, HashSet<DirId>),
    pub(crate) overflow_count: u64,
    pub(crate) root_gone: bool,
    root_checked: Instant,
}

impl Watcher {
    /// Watches the folder and the directories beside it (numbered in this order), and requests a
    /// first walk of the folder.
    pub(crate) fn open(
        folder: Folder,
        beside: Vec<Folder>,
        options: WatchOptions,
        now: Instant,
    ) -> Result<Self, WatchError> {
        let source = EventSource::open(&folder).map_err(|source| WatchError::NoInstance {
            limit: limits::read("max_user_instances"),
            source,
        })?;
        let mut watcher = Self {
            source,
            read_ahead: Vec::new(),
            roots: Vec::new(),
            tree: Tree::default(),
            wds: WatchDescriptors::default(),
            dirty: Marks::default(),
            lone: LoneDeletion::default(),
            reached: RefCell::default(),
            moves: Moves::default(),
            old_paths: OldPaths::default(),
            fresh: Lane::default(),
            unbegun: BTreeSet::new(),
            newly_watched: Vec::new(),
            walks: Walks::new(options.scan_every, now),
            unwatched: BTreeSet::new(),
            doubted: BTreeSet::new(),
            ignored: Arc::default(),
            linked: Linked::new(now),
            unreadable: Unreadable::default(),
            notices: Notices::of(folder.root()),
            hot: options.hot,
            zones: Zones::default(),
            services: Services::default(),
            cuts: CutDirectories::default(),
            reports_open_databases: false,
            outbox: VecDeque::new(),
            has_reported_gone: false,
            tells_found: false,
            turn_of: None,
            above_went: (0, HashSet::new()),
            overflow_count: 0,
            root_gone: false,
            root_checked: now,
        };
        watcher.add_root(Place::Folder, folder)?;
        for (folder, number) in beside.into_iter().zip(0..) {
            watcher.add_root(Place::Beside(number), folder)?;
        }
        watcher.walks.request(RelPath::root());
        Ok(watcher)
    }

    fn add_root(&mut self, place: Place, folder: Folder) -> Result<(), WatchError> {
        let dir = self.tree.add_root(place);
        let wd = self.add_watch(folder.root(), place, None).map_err(|error| match error {
            AddError::Limit => WatchError::NoWatch(self.budget()),
            AddError::Gone(error) => WatchError::Io(error),
        })?;
        self.wds.add(wd, dir);
        if let Some(node) = self.tree.get_mut(dir) {
            (node.wd, node.ino) = (Some(wd), folder.identity().ino);
        }
        self.roots.push(Root { place, folder, dir });
        Ok(())
    }

    pub(crate) fn raw_fd(&self) -> RawFd {
        self.source.raw_fd()
    }

    pub(crate) fn folder(&self, place: Place) -> Option<&Folder> {
        self.roots.iter().find(|root| root.place == place).map(|root| &root.folder)
    }

    /// The node of the folder.
    pub(crate) fn root(&self) -> Option<DirId> {
        self.roots.first().map(|root| root.dir)
    }

    pub(crate) fn budget(&self) -> WatchBudget {
        let (limit, setting) = limits::watches_max();
        WatchBudget { needed: self.tree.linked_count(), used: self.wds.count(), limit, setting }
    }

    pub(crate) fn counts(&self) -> Counts {
        Counts {
            unread_bytes: self.source.unread_bytes(),
            dirty: self.dirty.len() + self.cuts.len(),
            open_for_writing: self.dirty.open_count(),
            outbox: self.outbox.len(),
            asked: 0,
            walks: self.walks.count() + self.fresh.len(),
            overflows: self.overflow_count,
            is_recovering: self.overflow_count > 0 && self.walks.seeks_everything(),
            whole_walks: self.walks.generation(),
            watches: self.budget(),
            unwatched: self.unwatched.len(),
            hot: self.dirty.hot_count(),
            linked: self.linked.len(),
            open_files: self.open_files(),
            services: Vec::new(),
            alarms: self.alarms(),
            notices: self.notices.lines(&self.tree, self.walks.scan_every()),
        }
    }

    /// Problems that need attention: missing watches (trap T4).
    fn alarms(&self) -> Vec<String> {
        let lacks = !self.unwatched.is_empty();
        lacks.then(|| self.budget().to_string()).into_iter().collect()
    }

    fn open_files(&self) -> Vec<OpenFile> {
        let mut open: Vec<_> = self.dirty.open_marks().collect();
        open.sort_by_key(|mark| (!mark.is_hot(), mark.first));
        let named = open.into_iter().filter_map(|mark| {
            let (_, dir) = self.tree.path(mark.key.dir)?;
            let path = dir.join(&mark.key.name);
            let policy = self.hot.policy(&path);
            Some(OpenFile { is_hot: mark.is_hot(), policy, path })
        });
        named.take(OPEN_SHOWN_MAX).collect()
    }

    /// Marks a name for an event, and keeps the node of its directory as long as the mark exists.
    pub(crate) fn note(&mut self, key: &Key, what: NameEvent, now: Instant) {
        if self.mark_for_cut(key, what, now) {
            return;
        }
        match self.dirty.note(key, what, now) {
            Noted::New => {
                self.tree.hold(key.dir);
                self.dirty.assign(key, self.zone_of(key));
            }
            Noted::Merged => {}
            Noted::Vanished => self.tree.release(key.dir),
            Noted::Full => self.lost_events(),
        }
    }

    /// Requests a walk of the whole folder, because events were lost.
    pub(crate) fn lost_events(&mut self) {
        self.overflow_count += 1;
        self.outbox.push_back(Sighting::EventsLost);
        self.walks.request(RelPath::root());
    }

    /// Our descriptor keeps the inode of a deleted folder, so no event reports its end.
    pub(crate) fn is_root_unlinked(&self) -> bool {
        let stat = self.folder(Place::Folder).map(|folder| folder.root().stat_self());
        matches!(stat, Some(Ok(stat)) if stat.nlink == 0)
    }

    /// Whether the folder is still at its path.
    pub(crate) fn is_root_here(&self) -> bool {
        let folder = self.folder(Place::Folder);
        folder.is_some_and(|folder| folder.whereabouts() == Whereabouts::Here)
    }

    /// Checks from time to time that the folder is still at its path: no event reports a mount over
    /// it or a rename of a directory above. When the folder is back, all of it is walked.
    ///
    /// # Errors
    /// [`WatchError::Remounted`].
    pub(crate) fn check_root(&mut self, now: Instant) -> Result<(), WatchError> {
        if now < self.root_checked + CHECK_ROOT_EVERY {
            return Ok(());
        }
        self.root_checked = now;
        let whereabouts = self.folder(Place::Folder).map(Folder::whereabouts);
        match whereabouts {
            _ if self.is_root_unlinked() => self.lose_root(),
            Some(Whereabouts::Here) if self.root_gone => {
                self.root_gone = false;
                self.outbox.push_back(Sighting::RootBack);
                self.walks.request(RelPath::root());
            }
            Some(Whereabouts::Absent | Whereabouts::Other) => self.lose_root(),
            Some(Whereabouts::Remounted) => {
                self.lose_root();
                return Err(WatchError::Remounted);
            }
            Some(Whereabouts::Here) => self.check_mounts(),
            None => {}
        }
        Ok(())
    }

    /// Reports that the folder is gone, so that missing files do not count as deleted.
    pub(crate) fn lose_root(&mut self) {
        if !self.root_gone {
            self.root_gone = true;
            self.outbox.push_back(Sighting::RootGone);
        }
    }

    /// The time of the next work that needs no event.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        let check = self.root_checked + CHECK_ROOT_EVERY;
        if self.root_gone {
            // What is marked waits for the folder.
            return Some(check);
        }
        [
            Some(check),
            self.fresh.next_due(),
            self.linked.next_due(),
            self.unreadable.next_due(),
            self.dirty.next_due(),
            self.lone.next_due(),
            self.cuts.next_due(),
            self.moves.next_due(),
            self.walks.next_due(self.has_to_sweep()),
        ]
        .into_iter()
        .flatten()
        .min()
    }
}
