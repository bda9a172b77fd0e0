//! The *draft* of the next cut: where a service's directory differs from its rows or the log, as far as is known.
//!
//! A *survey* fills it from the *marks* of the paths that may have changed. A job then *secures* the changed bytes,
//! usually by a copy. Both run before the service is paused and again in the pause, so the draft has to know which
//! early copies are still good. It outlasts failed attempts, so that their work is not lost.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::content_id::ContentId;
use pickbox_types::cuts::marks::{CutMarks, Suspicion};
use pickbox_types::ignored::Ignored;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::stat::Stat;

use crate::placed::Seen;
use crate::securing::{Secured, SecuredBytes, Trust};

/// A file of the log whose content a file on the disk has, or may have.
#[derive(Clone, Debug)]
pub(super) struct Origin {
    pub(super) path: RelPath,
    pub(super) content: ContentId,
}

/// What is known of the bytes of an entry.
#[derive(Debug)]
pub(super) enum DraftBytes {
    /// They are those of its origin, or it is no regular file.
    Known,
    /// They have to be secured. An outdated copy is kept, since updating it is quicker than making a new one.
    Wanted(Option<Secured>),
    /// A job has secured them.
    Secured(Secured),
}

/// A file, directory or symlink on the disk.
#[derive(Debug)]
pub(super) struct DraftEntry {
    /// Its metadata, without the content of a regular file.
    pub(super) seen: Seen,
    /// The log's file whose content it may have. If so, the cut only renames that, or changes its attributes.
    pub(super) origin: Option<Origin>,
    pub(super) bytes: DraftBytes,
    /// Whether the last cut lacked this inode at this path.
    pub(super) is_new: bool,
}

/// Whether metadata and events exclude that a file was written since it had the `stat` `then`.
pub(super) fn is_unwritten(then: &Stat, now: &Stat, suspicion: Suspicion) -> bool {
    match suspicion {
        // Only events about attributes came, and they explain a new change time. So inode, size and modification time
        // decide.
        Suspicion::Attributes => then.same_content_hint(now),
        // No write was reported: the file was only found by a look (`Unknown`), or closed by a writer (`Closed`). So
        // its times decide, including the change time, which also shows a write after which the modification time was
        // set back. Where a close can hide a write, the survey has made it `Written` before.
        Suspicion::Unknown | Suspicion::Closed => then.same_to_ctime(now),
        // A write can leave all times as they were: within one tick of the clock, or when it was queued.
        Suspicion::Written => false,
    }
}

impl DraftBytes {
    /// What is still known of the bytes after their file was marked again.
    ///
    /// A copy stays good only if the file was synced before it was read. Without that, a write through a mapping need
    /// not change the times, so equal times prove nothing. An `Unsynced` copy is therefore kept only while nothing
    /// suggests a change, and a mark does.
    pub(super) fn after_mark(self, now: &Stat, suspicion: Suspicion) -> Self {
        match self {
            Self::Secured(secured)
                if secured.trust == Trust::Synced
                    && is_unwritten(&secured.stat, now, suspicion) =>
            {
                Self::Secured(secured)
            }
            Self::Secured(secured) => Self::Wanted(Some(secured)),
            Self::Wanted(earlier) => Self::Wanted(earlier),
            // The survey calls this only if it could not confirm that the file still has the bytes of its origin.
            Self::Known => Self::Wanted(None),
        }
    }
}

impl DraftEntry {
    pub(super) fn secured(&self) -> Option<&Secured> {
        if let DraftBytes::Secured(secured) = &self.bytes { Some(secured) } else { None }
    }

    /// Whether it may have bytes that the log lacks. `Expected` means that a job has found the content of its origin.
    pub(super) fn has_new_bytes(&self) -> bool {
        !matches!(
            self.bytes,
            DraftBytes::Known | DraftBytes::Secured(Secured { bytes: SecuredBytes::Expected, .. })
        )
    }

    /// Whether the pause has to look at it again, even if it is closed and has no mark. Otherwise the cut could have
    /// its bytes from before the pause, beside those of other files from the pause.
    pub(super) fn is_in_doubt(&self) -> bool {
        match &self.bytes {
            // There is no early copy that could be outdated, and a change would bring a mark.
            DraftBytes::Known => false,
            // It has no good copy yet, and the pause is the last chance to make one.
            DraftBytes::Wanted(_) => true,
            DraftBytes::Secured(secured) => {
                // Not even its times would show a write, as when it was written within the clock tick of the copy.
                // `Unsynced` is no reason for doubt. A program that writes later either has the file open in the pause
                // or has left a mark. In both cases the pause surveys the file anyway.
                let may_hide_write = secured.trust == Trust::Nothing;
                // An SQLite database is complete only with the journal or write-ahead log that it has in the pause.
                let needs_side_file = secured.database.is_some();
                // The metadata and the bytes of the entry are from different states of the file.
                let changed_before_copy = !secured.stat.same_to_ctime(&self.seen.stat);
                // A writer outside the service is not in the supervisor's list of open files.
                may_hide_write || secured.has_other_writer || needs_side_file || changed_before_copy
            }
        }
    }
}

/// The next cut.
#[derive(Debug, Default)]
pub(super) struct CutDraft {
    /// The paths that differ. `None`: the cut has nothing there.
    pub(super) entries: BTreeMap<RelPath, Option<DraftEntry>>,
    /// The marks of the survey that is under way.
    pub(super) unsurveyed: CutMarks,
    /// The inodes that have to be read although they look unchanged, since a write may have landed late. Their marks
    /// are not enough: those name the paths of their rows, which the rename of a directory outdates.
    pub(super) doubted: BTreeSet<u64>,
    /// The time of its oldest mark.
    pub(super) since_ms: Option<u64>,
    /// The rules of the ignore files in its new directories. They are not in force yet, but apply to this cut.
    pub(super) rules: Ignored,
    /// For the new path of each renamed directory, its former path. What was ignored there stays on this host.
    pub(super) renamed: BTreeMap<RelPath, RelPath>,
    /// The files that have to be sent although the log has their content elsewhere, because no rename can bring it
    /// here: the source stays, another file takes it, or the log has changed there.
    pub(super) unmovable: BTreeSet<RelPath>,
    /// Whether a path changed too quickly for a survey before the pause. Then even an empty draft needs a pause.
    pub(super) has_gaps: bool,
}

impl CutDraft {
    pub(super) fn len(&self) -> usize {
        self.entries.len() + self.unsurveyed.len()
    }

    pub(super) fn get_mut(&mut self, path: &RelPath) -> Option<&mut DraftEntry> {
        self.entries.get_mut(path)?.as_mut()
    }

    /// The entries that exist.
    pub(super) fn present(&self) -> impl Iterator<Item = (&RelPath, &DraftEntry)> {
        self.entries.iter().filter_map(|(path, entry)| Some((path, entry.as_ref()?)))
    }

    pub(super) fn present_mut(&mut self) -> impl Iterator<Item = (&RelPath, &mut DraftEntry)> {
        self.entries.iter_mut().filter_map(|(path, entry)| Some((path, entry.as_mut()?)))
    }

    /// The names in a directory at or below which it has entries.
    pub(super) fn names_in(&self, directory: &RelPath) -> BTreeSet<Name> {
        let paths = self.entries.range(directory..).map(|(path, _)| path);
        // The common prefix ends the search, but it also matches siblings, such as `data.old` for `data`.
        let alike = paths.take_while(|path| path.as_bytes().starts_with(directory.as_bytes()));
        let depth = directory.names().count();
        alike
            .filter(|path| path.is_within(directory))
            .filter_map(|path| path.names().nth(depth))
            .collect()
    }

    /// The path that an entry had before a directory above it was renamed.
    pub(super) fn former_path(&self, path: &RelPath) -> Option<RelPath> {
        let parent = |below: &RelPath| Some(below.split()?.0);
        std::iter::successors(parent(path), parent)
            .find_map(|above| path.rebased(&above, self.renamed.get(&above)?))
    }

    /// Drops the copies that `is_outdated` selects, so that their files are secured anew. They are unfit for reuse, as
    /// after a failed attempt, or their room is needed.
    pub(super) fn unsecure(&mut self, is_outdated: impl Fn(&Secured) -> bool) {
        for (_, entry) in self.present_mut() {
            // A copy that is only kept for an update goes too. It takes room as well, and the next job may take over
            // its bytes unread, as for a database whose times are unchanged.
            if let DraftBytes::Secured(secured) | DraftBytes::Wanted(Some(secured)) = &entry.bytes
                && is_outdated(secured)
            {
                entry.bytes = DraftBytes::Wanted(None);
            }
        }
    }

    /// The total size of the secured files whose kind of bytes `counts` selects.
    pub(super) fn size_of(&self, counts: impl Fn(&SecuredBytes) -> bool) -> u64 {
        self.present()
            .filter_map(|(_, entry)| entry.secured())
            .filter(|secured| counts(&secured.bytes))
            .map(|secured| secured.stat.size)
            .sum()
    }
}
