//! Helpers for files that have left the folder: their names in quarantine, and whether they may go to the history.
//!
//! A file is *displaced* when a new version replaces it or the log deletes it. A program may still have it open, or
//! have written to it at the last moment. It waits in *quarantine*, a directory beside the folder, until both are ruled
//! out.

use pickbox_fs::lease::Lease;
use pickbox_fs::{Dir, File, FolderError};
use pickbox_raft_core::ids::Incarnation;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::name::{NAME_BYTES_MAX, Name};
use pickbox_types::reconcile::Place;
use pickbox_types::record::{Body, FileId};
use pickbox_types::stat::Stat;

use crate::contents::UNREADABLE;
use crate::engine::inbound::staged::parse_file_id;
use crate::placed::{LocalId, Placed};

/// Whether a program may still write to a file that has left the folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Writers {
    None,
    Some,
    /// The file system cannot tell. Callers keep such a file for a while.
    Unknown,
}

/// Whether a program may have written a file since its content was known. If none has, unexpected bytes are corruption,
/// and must not be sent as an edit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Written {
    No,
    Maybe,
}

/// Asks the kernel, by a lease, whether a program has a file open for writing.
pub(super) fn writers(dir: &Dir, name: &Name) -> Writers {
    match dir.open_read(name).map(|file| file.lease()) {
        Ok(Lease::Busy) => Writers::Some,
        // A failure that may pass, as when descriptors run out, says nothing about writers.
        Ok(Lease::Unknown) | Err(FolderError::Other { .. } | FolderError::Unstable(_)) => {
            Writers::Unknown
        }
        // Otherwise the file is gone or is no regular file, or the daemon lacks the permission to open it. That does
        // not pass, so no later test could tell more, and the file is taken to have no writer.
        Ok(Lease::Idle) | Err(_) => Writers::None,
    }
}

/// Whether a displaced file has the content that its metadata suggests. Two writes within a tick of the clock look
/// alike, so small files are read, which costs no more than the test for writers. Reading a large one would hold up the
/// engine, so its metadata has to do.
pub(super) fn verifies(dir: &Dir, name: &Name, content: ContentId, size: u64) -> bool {
    if size > INLINE_BYTES_MAX {
        return true;
    }
    match dir.read_small(name, INLINE_BYTES_MAX) {
        // Without `data`, the file has grown beyond the limit, so it was edited.
        Ok((_, data)) => data.is_some_and(|data| content.names(&data)),
        // If the daemon may not read it, its stat has to do, as for a large file. `Blocked` is a lack of permission,
        // which would keep the file in quarantine for ever. Any other error may pass, and the file may be an edit.
        Err(error) => matches!(error, FolderError::Blocked { .. }),
    }
}

/// The metadata of an open file, if it certainly has no writer and passes the test of [`verifies`]. This is the quick
/// way to the history, so any doubt gives `None`, and the file is judged in quarantine.
pub(super) fn stat_if_closed_with(
    dir: &Dir,
    name: &Name,
    file: &File,
    content: ContentId,
    size: u64,
) -> Option<Stat> {
    if file.lease() != Lease::Idle {
        return None;
    }
    if size > INLINE_BYTES_MAX {
        return file.stat().ok();
    }
    let (stat, data) = dir.read_small_from(name, file, INLINE_BYTES_MAX).ok()?;
    content.names(&data?).then_some(stat)
}

/// Whether a displaced file was replaced because the disk could not read it. The scrub gives such a file the marker
/// `UNREADABLE` as its content. Read errors are then expected, and must not keep it in quarantine for ever.
pub(super) fn was_unreadable(row: &Placed) -> bool {
    let body = row.base.as_ref().map(|base| &base.view.body);
    matches!(body, Some(Body::File { content: UNREADABLE, .. }))
}

/// The name in quarantine for a row: `q.RUN.ROW[-FILE][.NAME]`. Run and row make it unique. It has the file of the log
/// and the former name (`stood`), as far as they are known, so that the file finds its way back even if the row is
/// lost. A long name loses its end.
pub(in crate::engine) fn kept_name(
    run: Incarnation,
    row: LocalId,
    file: Option<FileId>,
    stood: Option<&Name>,
) -> Name {
    let file = file.map(|id| format!("-{}-{}-{}", id.epoch, id.index, id.ordinal));
    let kept = format!("q.{run}.{}{}", row.get(), file.unwrap_or_default());
    let Some(stood) = stood else { return Name::made(kept) };
    let mut bytes = [kept.as_bytes(), b".", stood.as_bytes()].concat();
    bytes.truncate(NAME_BYTES_MAX);
    Name::new(bytes).unwrap_or_else(|_| Name::made(kept))
}

/// The file of the log that a name in quarantine was made for.
pub(in crate::engine) fn former_file(kept: &Name) -> Option<FileId> {
    let numbers = kept.as_bytes().split(|byte| *byte == b'.').nth(2)?;
    parse_file_id(str::from_utf8(numbers).ok()?.split('-').skip(1))
}

/// The name that a file had before it went to quarantine; its name there if that does not contain it.
pub(super) fn former_name(kept: &Name) -> Name {
    let stood = kept.as_bytes().splitn(4, |byte| *byte == b'.').nth(3);
    stood.and_then(|bytes| Name::new(bytes).ok()).unwrap_or_else(|| kept.clone())
}

/// The row of a file of the log that goes to quarantine until its own name is free. Its base gets the new place too. So
/// the move is not proposed as a user's rename, and the difference from the log brings the file back.
pub(super) fn evicted(mut row: Placed, kept: Name) -> Placed {
    row.parent = LocalId::QUARANTINE;
    row.name = kept.clone();
    if let Some(base) = &mut row.base {
        base.view.place = Place { parent: None, name: kept };
    }
    row
}

#[cfg(test)]
mod tests {
    use pickbox_fs::simulated::FileSystem;
    use rustix::io::Errno;

    use super::*;

    #[test]
    fn a_file_that_cannot_be_opened_for_the_moment_may_have_a_writer() {
        let disk = FileSystem::new();
        disk.make_dir("quarantine").unwrap();
        let folder = disk.folder("quarantine").unwrap();
        let name = Name::new("report").unwrap();
        drop(folder.root().create_new(&name).unwrap());
        assert_eq!(writers(folder.root(), &name), Writers::None);
        disk.set_hook(Some(Box::new(|_| Err(Errno::MFILE))));
        assert_eq!(writers(folder.root(), &name), Writers::Unknown);
    }

    proptest::proptest! {
        #[test]
        fn a_name_in_quarantine_tells_its_file(
            ordinal in proptest::option::of(0..u32::MAX),
            stood in "[-.0-9a]{3,255}",
        ) {
            let file = ordinal.map(|ordinal| FileId { ordinal, ..FileId::ROOT });
            let stood = Name::new(stood).unwrap();
            let kept = kept_name(Incarnation::new(17), LocalId::ROOT, file, Some(&stood));
            assert_eq!(former_file(&kept), file);
            assert!(stood.as_bytes().starts_with(former_name(&kept).as_bytes()));
        }
    }

    /// A file comes back from quarantine under the name that it had, not under its name there.
    #[test]
    fn a_name_in_quarantine_tells_the_former_one() {
        let name = |text: &str| Name::new(text).unwrap();
        for (kept, former) in [
            ("q.17.23.report", "report"),
            ("q.17.23.report.2.txt", "report.2.txt"),
            ("q.17.23..hidden", ".hidden"),
            ("q.17.23", "q.17.23"),
        ] {
            assert_eq!(former_name(&name(kept)), name(former));
        }
    }
}
