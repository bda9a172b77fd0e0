//! What is mounted in the folder, and from it.
//!
//! - A mount *in* the folder may hide replicated files ([`covered`]). Programs then use other files than the cluster has.
//! - A mount of a single file *from* the folder stays with its inode, so it shows an old version once the file is
//!   replaced. The daemon sees only some of these mounts. It learns of the others when a program saves through one
//!   ([`saves`]).
//!
//! [`Mounts`] does not know the engine. Its adapter is `mount_adapter`.

pub(super) mod covered;
pub(super) mod saves;

use std::collections::BTreeSet;

use pickbox_fs::{Folder, FolderMounts, MountTableWatch};
use pickbox_types::name::RelPath;
use pickbox_types::stat::{Kind, Stat};

use self::saves::Saves;

/// The longest time for which the engine sleeps. Neither a mount nor a write to an old version wakes it.
pub(super) const CHECK_MS: u64 = 2_000;

/// The mounts that concern the folder.
#[derive(Debug)]
pub(super) struct Mounts {
    table: MountTableWatch,
    /// The mounts as of the last reading of the table.
    known: FolderMounts,
    /// The mount points that hid replicated files at the last review.
    hiding: BTreeSet<RelPath>,
    pub(super) saves: Saves,
}

/// How the mount points in the folder have changed.
#[derive(Debug, Default)]
pub(super) struct MountChanges {
    pub(super) mounted: Vec<RelPath>,
    pub(super) unmounted: Vec<RelPath>,
}

impl Mounts {
    pub(super) fn new(folder: &Folder, saves: Saves) -> Self {
        // The watch comes first, so that no change falls between the two.
        let table = MountTableWatch::new(folder);
        Self { table, known: folder.mounts(), hiding: BTreeSet::new(), saves }
    }

    /// Reads the mount table if something was mounted or unmounted. Otherwise it costs one system call.
    pub(super) fn poll(&mut self, folder: &Folder) -> MountChanges {
        if self.table.has_changed() { self.read(folder) } else { MountChanges::default() }
    }

    /// Brings the mount points up to date, also if one has moved with a directory above it. The kernel does not report
    /// that as a change of the table, so the table is read each time, unless there is no mount point that could move.
    pub(super) fn refresh(&mut self, folder: &Folder) -> MountChanges {
        if self.known.points.is_empty() { self.poll(folder) } else { self.read(folder) }
    }

    fn read(&mut self, folder: &Folder) -> MountChanges {
        let former = std::mem::replace(&mut self.known, folder.mounts());
        MountChanges {
            mounted: self.known.points.difference(&former.points).cloned().collect(),
            unmounted: former.points.difference(&self.known.points).cloned().collect(),
        }
    }

    /// The mount points below the top of the folder.
    pub(super) fn points(&self) -> &BTreeSet<RelPath> {
        &self.known.points
    }

    /// Whether a mount that the daemon can see shows this single file. A program may still save through that mount, so
    /// the file stays in quarantine when it is replaced, like an open one.
    pub(super) fn shows_file(&self, stat: &Stat) -> bool {
        // The set has only regular files, so the test of the kind matters only if a number was reused since the table
        // was read.
        stat.kind == Kind::File && self.known.files.contains(&stat.ino)
    }

    /// The mount points that hid replicated files at the last review.
    pub(super) fn hiding(&self) -> &BTreeSet<RelPath> {
        &self.hiding
    }

    /// Takes the result of a *review*: the engine's check of each mount point against the log. Each is logged only
    /// once.
    pub(super) fn set_hiding(&mut self, hiding: BTreeSet<RelPath>) {
        for point in hiding.difference(&self.hiding) {
            log::warn!("event=mount_hides_files path=\"{point}\"");
        }
        self.hiding = hiding;
    }
}
