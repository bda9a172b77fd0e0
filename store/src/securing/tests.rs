//! What a pause has to read, and what spoils a cut.

use std::fs;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use pickbox_types::sqlite::example_database;
use pickbox_types::sqlite::wal::example_wal;

use super::*;
use crate::contents::CutCopy;

const MIB: u64 = 1 << 20;

/// A folder with the file `f`. It is its own staging.
struct Rig(tempfile::TempDir);

impl Rig {
    fn with(bytes: &[u8]) -> Self {
        let rig = Self(tempfile::tempdir().unwrap());
        fs::write(rig.0.path().join("f"), bytes).unwrap();
        rig.file().set_modified(UNIX_EPOCH).unwrap();
        rig
    }

    fn file(&self) -> fs::File {
        fs::File::options().write(true).open(self.0.path().join("f")).unwrap()
    }

    /// Returns the result with the number of bytes that the pause has read.
    fn secure(&self, method: Method, between: impl FnOnce()) -> (Secured, u64) {
        let securer = |round, job| {
            let folder = Folder::open(self.0.path()).unwrap();
            let copier = Copier::new(folder.root().reopen().unwrap(), job, Arc::default());
            Securer {
                folder,
                copier,
                round,
                fragmented: FragmentedFiles::default(),
                memory_left: 0,
                done: JobResult::default(),
            }
        };
        let order = |earlier| FileOrder {
            path: RelPath::new("f").unwrap(),
            method,
            cloning: Cloning::Unsupported,
            open: Some(WriteAccess::Appends.into()),
            expected: None,
            patch: None,
            earlier,
        };
        let (_, earlier) = securer(Round::Last, 1).run(vec![order(None)]).secured.remove(0);
        between();
        let mut pause = securer(Round::Pause, 2);
        pause.take(order(Some(earlier)), Securer::secure);
        (pause.done.secured.remove(0).1, pause.copier.read_bytes)
    }

    fn finish(&self, mut secured: Secured) -> Result<Vec<u8>, Obstacle> {
        secured.finish_copy()?;
        let SecuredBytes::Copy(copy) = &secured.bytes else { panic!("{secured:?}") };
        let CutCopy::Staged(name) = &copy.place else { panic!("{copy:?}") };
        Ok(fs::read(self.0.path().join(name.to_string())).unwrap())
    }
}

#[test]
fn the_pause_reads_only_the_ends_of_a_growing_file() {
    let rig = Rig::with(&vec![1; 1 << 20]);
    let (secured, read) = rig.secure(Method::Extend, || {
        rig.file().write_all_at(b"head", 0).unwrap();
        rig.file().write_all_at(b"tail", MIB).unwrap();
    });
    let paused = fs::read(rig.0.path().join("f")).unwrap();
    rig.file().write_all_at(b"later", MIB + 4).unwrap();
    assert_eq!(read, HEAD_BYTES + 4);
    assert!(rig.finish(secured) == Ok(paused));
    assert_eq!(fs::read_dir(rig.0.path()).unwrap().count(), 1, "a copy is left");
}

#[test]
fn a_write_into_the_middle_of_a_growing_file_spoils_the_cut() {
    let rig = Rig::with(&vec![1; 1 << 20]);
    let (secured, _) = rig.secure(Method::Extend, || {
        rig.file().write_all_at(b"middle", MIB / 2).unwrap();
        rig.file().write_all_at(b"tail", MIB).unwrap();
    });
    assert_eq!(rig.finish(secured).err(), Some(Obstacle::Changed));
}

#[test]
fn an_earlier_copy_keeps_none_of_its_bytes() {
    let (rig, zeros) = (Rig::with(&vec![1; 1 << 20]), vec![0; 600_000]);
    let (secured, _) =
        rig.secure(Method::Copy, || fs::write(rig.0.path().join("f"), &zeros).unwrap());
    assert!(rig.finish(secured) == Ok(zeros));
}

#[test]
fn the_pause_reads_only_the_log_of_a_database_and_the_copy_gets_its_commits() {
    let (mut pages, wal) = (vec![1; 9_000], example_wal(1, &[(2, 7, 9_000), (3, 8, 0)]));
    let rig = Rig::with(&example_database(&pages));
    let (secured, read) =
        rig.secure(Method::Copy, || fs::write(rig.0.path().join("f-wal"), &wal).unwrap());
    assert!(read <= u64::try_from(wal.len()).unwrap());
    pages[1] = 7;
    assert!(rig.finish(secured) == Ok(example_database(&pages)));
}

#[test]
fn a_database_that_has_changed_since_its_copy_is_copied_again() {
    let (rig, next) =
        (Rig::with(&example_database(&vec![1; 9_000])), example_database(&vec![2; 9_000]));
    let (secured, _) = rig.secure(Method::Copy, || rig.file().write_all_at(&next, 0).unwrap());
    assert!(rig.finish(secured) == Ok(next));
}
