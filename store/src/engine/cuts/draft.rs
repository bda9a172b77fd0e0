//! The differences between a service's directory and its rows or the log, as far as they are known.
//!
//! A draft outlasts failed attempts, so that their work is not lost.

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
    /// They have to be secured. An outdated result may save work.
    Wanted(Option<Secured>),
    Secured(Secured),
}

/// A file, directory or symlink on the disk.
#[derive(Debug)]
pub(super) struct DraftEntry {
    /// Without the body of a regular file.
    pub(super) seen: Seen,
    pub(super) origin: Option<Origin>,
    pub(super) bytes: DraftBytes,
    /// Whether the last cut lacked this inode at this path.
    pub(super) is_new: bool,
}

/// Whether metadata and events exclude that a file was written since it had the `stat` `then`.
pub(super) fn is_unwritten(then: &Stat, now: &Stat, suspicion: Suspicion) -> bool {
    match suspicion {
        Suspicion::Attributes => then.same_content_hint(now),
        Suspicion::Unknown | Suspicion::Closed => then.same_to_ctime(now),
        Suspicion::Written => false,
    }
}

impl DraftBytes {
    /// What is left of it after another mark of its file.
    pub(super) fn after_mark(self, now: &Stat, suspicion: Suspicion) -> Self {
        match self {
            Self::Secured(it)
                if it.trust == Trust::Synced && is_unwritten(&it.stat, now, suspicion) =>
            {
                Self::Secured(it)
            }
            Self::Secured(it) => Self::Wanted(Some(it)),
            Self::Wanted(earlier) => Self::Wanted(earlier),
            Self::Known => Self::Wanted(None),
        }
    }
}

impl DraftEntry {
    pub(super) fn secured(&self) -> Option<&Secured> {
        if let DraftBytes::Secured(secured) = &self.bytes { Some(secured) } else { None }
    }

    /// Whether it may have bytes that the log lacks.
    pub(super) fn has_new_bytes(&self) -> bool {
        !matches!(
            self.bytes,
            DraftBytes::Known | DraftBytes::Secured(Secured { bytes: SecuredBytes::Expected, .. })
        )
    }

    /// Whether it can have changed since it was secured, although it is closed and has no mark.
    pub(super) fn is_in_doubt(&self) -> bool {
        match &self.bytes {
            DraftBytes::Known => false,
            DraftBytes::Wanted(_) => true,
            DraftBytes::Secured(it) => {
                it.trust == Trust::Nothing
                    || it.has_other_writer
                    || it.database.is_some()
                    || !it.stat.same_to_ctime(&self.seen.stat)
            }
        }
    }
}

/// The next cut.
#[derive(Debug, Default)]
pub(super) struct CutDraft {
    /// `None`: the cut has nothing there.
    pub(super) entries: BTreeMap<RelPath, Option<DraftEntry>>,
    /// The marks of the survey that is under way.
    pub(super) unsurveyed: CutMarks,
    /// The inodes that have to be read although they look unchanged. Their marks name the paths of their rows, which
    /// a renamed directory has outdated.
    pub(super) doubted: BTreeSet<u64>,
    /// The time of its oldest mark.
    pub(super) since_ms: Option<u64>,
    /// The rules of the ignore files in its new directories.
    pub(super) rules: Ignored,
    /// The former paths of its renamed directories. What was ignored there stays on this host.
    pub(super) renamed: BTreeMap<RelPath, RelPath>,
    /// The files that have to be sent although the log has their content elsewhere.
    pub(super) unmovable: BTreeSet<RelPath>,
    /// Whether a path changed too quickly for a survey before the pause.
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
        let alike = paths.take_while(|path| path.as_bytes().starts_with(directory.as_bytes()));
        let depth = directory.names().count();
        alike
            .filter(|path| path.is_within(directory))
            .filter_map(|path| path.names().nth(depth))
            .collect()
    }

    /// The path that an entry had before a directory above it was renamed.
    pub(super) fn former_path(&self, path: &RelPath) -> Option<RelPath> {
        let parent = |it: &RelPath| Some(it.split()?.0);
        std::iter::successors(parent(path), parent)
            .find_map(|it| path.rebased(&it, self.renamed.get(&it)?))
    }

    /// Has the files secured again for which `is_outdated` holds.
    pub(super) fn unsecure(&mut self, is_outdated: impl Fn(&Secured) -> bool) {
        for (_, entry) in self.present_mut() {
            if let DraftBytes::Secured(it) | DraftBytes::Wanted(Some(it)) = &entry.bytes
                && is_outdated(it)
            {
                entry.bytes = DraftBytes::Wanted(None);
            }
        }
    }

    /// The size of the secured files for whose bytes `counts` holds.
    pub(super) fn size_of(&self, counts: impl Fn(&SecuredBytes) -> bool) -> u64 {
        self.present()
            .filter_map(|(_, it)| it.secured())
            .filter(|it| counts(&it.bytes))
            .map(|it| it.stat.size)
            .sum()
    }
}
