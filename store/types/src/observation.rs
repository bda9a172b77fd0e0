//! What the watcher saw in the folder and beside it; the store compares it with the log.
//!
//! These are not events in order. An observation says what was at a path at that moment, with a
//! hint why the watcher looked. The same file may be observed many times.

use rustix::io::Errno;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::content_id::ContentId;
use crate::cuts::marks::CutMarks;
use crate::ignored::Ignored;
use crate::name::{Name, RelPath};
use crate::rules::RuleSet;
use crate::stat::{Kind, Stat};
use crate::zones::Zones;

/// Which watched tree a path belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Place {
    /// The user's folder.
    Folder,
    /// A single directory beside it, by its number: quarantine.
    Beside(u8),
}

/// Why the watcher looked: the set of reasons since the last look.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Hint(u16);

impl Hint {
    /// The name appeared (`IN_CREATE`).
    pub const CREATED: Self = Self(1);
    /// Bytes were written, or a writer closed the file: the content must be read in any case.
    pub const WROTE: Self = Self(1 << 1);
    /// It was renamed to this name.
    pub const MOVED_HERE: Self = Self(1 << 2);
    /// The name disappeared: the file was deleted or renamed. The name may be back by now.
    pub const WENT: Self = Self(1 << 3);
    /// Mode, owner, times or link count changed.
    pub const ATTRIBUTES: Self = Self(1 << 4);
    /// A listing found the name.
    pub const SCANNED: Self = Self(1 << 5);
    /// A walk of a directory that had just appeared found it: its writer's events may be lost.
    pub const FRESH: Self = Self(1 << 6);
    /// The store asked for it.
    pub const ASKED: Self = Self(1 << 7);
    /// Both halves of the rename are inside the folder: the other half is or was observed too.
    pub const PAIRED: Self = Self(1 << 8);
    /// Still open for writing after the longest wait: a snapshot, perhaps of an unfinished write.
    /// Another observation follows once the file is closed.
    pub const HOT: Self = Self(1 << 9);
    /// A deletion that did not wait for others, because none came shortly before it.
    pub const LONE: Self = Self(1 << 10);
    /// Other events of the file may be lost: the walk that makes up for them is not over, or it
    /// comes from a name whose events are not reported. For a directory that was moved: deletions
    /// in it may still be reported.
    pub const INCOMPLETE: Self = Self(1 << 11);
    /// A large file that `--hot PATTERN=skip` or `open=skip` covers: it must not be copied while it changes.
    pub const WHOLE_ONLY: Self = Self(1 << 12);
    /// A file with several names has changed without an event for this name.
    pub const LINKED: Self = Self(1 << 13);
    /// A new file that was complete, but not reported yet, at a [`Sighting::CopyMoment`].
    pub const PRECEDES_COPY: Self = Self(1 << 14);

    /// Whether any of `reasons` is set.
    #[must_use]
    pub const fn has(self, reasons: Self) -> bool {
        self.0 & reasons.0 != 0
    }

    /// The reasons of both.
    #[must_use]
    pub const fn with(self, more: Self) -> Self {
        Self(self.0 | more.0)
    }

    /// These reasons without those.
    #[must_use]
    pub const fn without(self, less: Self) -> Self {
        Self(self.0 & !less.0)
    }

    /// The reasons that both have.
    #[must_use]
    pub const fn only(self, those: Self) -> Self {
        Self(self.0 & those.0)
    }

    /// Whether the file that had the name was deleted or has left the folder. Another one may have the name by now.
    #[must_use]
    pub const fn shows_deletion(self) -> bool {
        // After a rename to this name, the pair is that of the new file.
        self.has(Self::WENT) && (!self.has(Self::PAIRED) || self.has(Self::MOVED_HERE))
    }

    /// Whether the content must be read rather than guessed from `statx(2)`.
    #[must_use]
    pub const fn wants_content(self) -> bool {
        self.has(Self::WROTE.with(Self::FRESH).with(Self::ASKED).with(Self::HOT).with(Self::LINKED))
    }
}

impl std::fmt::Debug for Hint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let names = [
            (Self::CREATED, "created"),
            (Self::WROTE, "wrote"),
            (Self::MOVED_HERE, "moved-here"),
            (Self::WENT, "went"),
            (Self::ATTRIBUTES, "attributes"),
            (Self::SCANNED, "scanned"),
            (Self::FRESH, "fresh"),
            (Self::ASKED, "asked"),
            (Self::PAIRED, "paired"),
            (Self::HOT, "hot"),
            (Self::LONE, "lone"),
            (Self::INCOMPLETE, "incomplete"),
            (Self::WHOLE_ONLY, "whole-only"),
            (Self::LINKED, "linked"),
            (Self::PRECEDES_COPY, "precedes-copy"),
        ];
        f.debug_set()
            .entries(names.iter().filter(|(hint, _)| self.has(*hint)).map(|(_, name)| *name))
            .finish()
    }
}

/// What was at the path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seen {
    /// Nothing; the directory exists.
    Gone,
    /// A directory; its entries are observed separately.
    Directory(Stat),
    /// A symbolic link.
    Symlink {
        /// The link itself.
        stat: Stat,
        /// Its target.
        target: Vec<u8>,
    },
    /// A file of at most [`crate::content_id::INLINE_BYTES_MAX`] that had no writer and did not
    /// change while it was read: `stat` and `data` belong together.
    Small {
        /// The metadata that belongs to the bytes.
        stat: Stat,
        /// SHA-256 of `data`.
        content: ContentId,
        /// All bytes.
        data: Vec<u8>,
        /// Whether it is known to have had no attributes meanwhile, other than the labels of its host.
        is_bare: bool,
    },
    /// A larger file without a writer. Its content must be hashed elsewhere.
    Large(Stat),
    /// A file without a sign of a write: only its metadata was read. Ask to have it examined if
    /// `stat` is unexpected.
    StatOnly(Stat),
    /// A program has the file open for writing. It is observed again when that program is done.
    Busy(Stat),
    /// A pipe, socket, device, or another file system.
    Special(Stat),
    /// It exists and may not be read.
    Unreadable(Errno),
    /// The directory that should hold it does not exist, or is no directory.
    ParentGone,
}

impl Seen {
    /// Its metadata, if there is any.
    #[must_use]
    pub fn stat(&self) -> Option<&Stat> {
        match self {
            Self::Directory(stat)
            | Self::Symlink { stat, .. }
            | Self::Small { stat, .. }
            | Self::Large(stat)
            | Self::StatOnly(stat)
            | Self::Busy(stat)
            | Self::Special(stat) => Some(stat),
            Self::Gone | Self::Unreadable(_) | Self::ParentGone => None,
        }
    }
}

/// What was at one path at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observation {
    /// The watched tree.
    pub place: Place,
    /// The path in it.
    pub path: RelPath,
    /// Inode number of the directory that holds it, which the log may have renamed since; 0 if
    /// unknown.
    pub dir_ino: u64,
    /// What was there.
    pub seen: Seen,
    /// Why the watcher looked.
    pub hint: Hint,
}

impl Observation {
    /// One entry of [`Sighting::Looked`] as an observation.
    #[must_use]
    pub fn from_walk((dir, dir_ino): (&RelPath, u64), name: &Name, stat: Stat) -> Self {
        let seen = match stat.kind {
            Kind::Special => Seen::Special(stat),
            _ => Seen::StatOnly(stat),
        };
        Self { place: Place::Folder, path: dir.join(name), dir_ino, seen, hint: Hint::SCANNED }
    }
}

/// Who waits for the watcher to report all earlier changes. Each part of the engine numbers its own questions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// Clients that flush.
    Flush(u64),
    /// The next cut of a service.
    Cut(u64),
    /// A round that orders the commits of databases with the files beside them.
    Round(u64),
    /// Files that may be rotten, unless the event of a write is still on its way.
    Rot(u64),
    /// The comparison of the folder with the log by `fsck`.
    FolderCheck(u64),
}

/// The end of a flush, with the files that it could not wait for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flushed {
    /// The question that it answers.
    pub id: Question,
    /// Number of files that changed before the flush and are open for writing.
    pub open_count: usize,
    /// Some of these files.
    pub open: Vec<RelPath>,
}

impl Flushed {
    /// The answer when no file is open.
    #[must_use]
    pub fn without_open_files(id: Question) -> Self {
        Self { id, open_count: 0, open: Vec::new() }
    }
}

/// The moment that the copy of a database shows. Each file that was complete then has been reported, or will be with
/// [`Hint::PRECEDES_COPY`] or as [`Sighting::DeletedUnseen`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopyMoment {
    /// The writer's directory that has the database. The moment says nothing about other files.
    pub directory: RelPath,
    /// The exceptions: new directories that may have had no watch yet.
    pub unwatched: Vec<RelPath>,
    /// The paths that were deleted before it, and not reported since.
    pub deleted: BTreeSet<RelPath>,
}

impl CopyMoment {
    /// Whether what was last reported at a path is in the directory, and still existed.
    #[must_use]
    pub fn had(&self, path: &RelPath) -> bool {
        let parent = |path: &RelPath| path.split().map(|(parent, _)| parent);
        path.is_within(&self.directory)
            && !std::iter::successors(Some(path.clone()), parent)
                .any(|it| self.deleted.contains(&it))
    }
}

/// A message from the watcher to the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sighting {
    /// An observation of one path.
    Saw(Observation),
    /// Entries of one directory that a walk found, without its subdirectories and without files
    /// that show signs of a change. Only their metadata was read, as in [`Seen::StatOnly`] with
    /// [`Hint::SCANNED`]. At most a few hundred at a time, so that a folder of a million files is
    /// reported in bounded pieces.
    Looked {
        /// The directory; it was reported before.
        dir: RelPath,
        /// Its inode number: the log may have renamed it since.
        ino: u64,
        /// Names in it, unordered, with their metadata.
        looks: Vec<(Name, Stat)>,
    },
    /// The complete list of names in one directory, because a walk listed it or because it
    /// appeared. If the store has placed a name there that is not in `names`, the file may have
    /// vanished, or have come after the listing: ask to have it examined. The names themselves are
    /// observed separately, before or after this.
    Listed {
        /// The directory.
        dir: RelPath,
        /// Its inode number: the log may have renamed it since.
        ino: u64,
        /// All its names, unordered.
        names: Vec<Name>,
    },
    /// A walk could not list a directory: no file below it may be taken as deleted.
    Unlisted {
        /// The directory.
        dir: RelPath,
        /// The error.
        errno: Errno,
    },
    /// The copy of a database shows this moment.
    CopyMoment(CopyMoment),
    /// A file of that moment was deleted before it could be examined.
    DeletedUnseen(RelPath),
    /// The last observation shows a change of a service that the watcher had kept back.
    Delayed {
        /// The path of that observation.
        path: RelPath,
        /// The age of the change.
        by_ms: u64,
    },
    /// Paths in a directory with cuts that have had events. They are not examined.
    Marked(CutMarks),
    /// Events were lost. Until a later walk of the whole folder has ended, changes are reported in no order.
    EventsLost,
    /// A walk of this subtree begins, because events were lost or the store asked for it.
    WalkStarted(RelPath),
    /// A walk of this subtree ended, and everything that it found was reported.
    WalkDone {
        /// Where it began.
        top: RelPath,
        /// Whether every directory could be listed. Deletions may be concluded only then.
        complete: bool,
    },
    /// All deletions known so far have been reported, and no walk is under way: they may be weighed
    /// as a whole (trap T20). This comes after everything from which a deletion may be concluded.
    DeletionsComplete,
    /// The folder was moved, deleted or unmounted: stop placing, raise the alarm (trap T20).
    RootGone,
    /// The same folder is back at its path; a walk of all of it follows.
    RootBack,
    /// Everything that was written before the flush was requested has been reported (trap T28).
    Flushed(Flushed),
}

impl Sighting {
    /// The observations of single paths in it.
    #[must_use]
    pub fn into_looks(self) -> Vec<Observation> {
        match self {
            Self::Saw(look) => vec![look],
            Self::Looked { dir, ino, looks } => looks
                .into_iter()
                .map(|(name, stat)| Observation::from_walk((&dir, ino), &name, stat))
                .collect(),
            _ => Vec::new(),
        }
    }
}

/// Which changes the watcher reports ahead of their turn.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WatchFocus {
    /// The services.
    pub zones: Zones,
    /// Whether all other changes have to wait, because the engine has no room for them.
    pub is_exclusive: bool,
}

/// A service whose writer is this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnService {
    /// Its directory.
    pub directory: RelPath,
    /// When its turn began, in milliseconds since 1970.
    pub began_ms: u64,
    /// Whether its changes reach the log in cuts.
    pub has_cuts: bool,
}

/// A request of the engine to the watcher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchRequest {
    /// Observe this path again and read its content.
    Examine(RelPath),
    /// Walk this directory again.
    Rescan(RelPath),
    /// Send [`Sighting::Flushed`] when everything written before has been reported (trap T28).
    Flush(Question),
    /// The same for the directory of a service only.
    FlushService(Question, RelPath),
    /// Report the changes of services ahead of others.
    Focus(WatchFocus),
    /// New ignore rules: ignored paths are neither watched nor observed.
    Ignore(Arc<Ignored>),
    /// New rules by pattern, for their key `open`.
    Rules(Arc<RuleSet>),
    /// From now on, observe SQLite databases without waiting for their close.
    ReportOpenDatabases,
    /// The services whose writer is this node.
    Services(Vec<OwnService>),
}
