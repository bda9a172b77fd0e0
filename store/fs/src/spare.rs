//! Turns a former version of a file into a later one, by writing only the pages that differ.
//!
//! After sendfile(2) or splice(2), a socket or pipe holds pages of a file that nothing has open, and no call shows that.
//! So a file that was in the folder only grows. The exceptions are an SQLite database, which is written in place anyway,
//! and a file of which the admin has declared that nothing reads it.

use std::io;

use pickbox_types::name::Name;

use super::file::PAGE_BYTES;
use super::inherit::is_made_by_kernel;
use super::{Dir, File, Holes, Properties};

/// The mode of a file that was in the folder and is being updated. It differs from that of a new file, so that no later
/// run uses such a file for another content.
const SPARE_MODE: u16 = 0o700;

impl Dir {
    /// Whether this file has no other name, and nothing has it open or mapped.
    /// False if the kernel cannot tell. Only for the daemon's own directories, where no program can open it later.
    #[must_use]
    pub fn is_unshared(&self, name: &Name) -> bool {
        self.open_unshared(name).is_some()
    }

    fn open_unshared(&self, name: &Name) -> Option<File> {
        // Those file systems have users that a lease does not show.
        let file = self.open_read(name).ok().filter(|_| self.silent_file_system().is_none())?;
        (file.stat().ok()?.nlink == 1 && file.handle.is_open_only_here()).then_some(file)
    }

    /// Opens an [unshared](Self::is_unshared) file to [update](File::update_at) it into a version of this size. It becomes
    /// private to the daemon, and loses its extended attributes.
    #[must_use]
    pub fn open_to_update(&self, name: &Name, size: u64) -> Option<File> {
        let file = self.open_unshared(name)?;
        let fixed_bytes = if file.database_header().is_some() { 0 } else { file.stat().ok()?.size };
        if size <= fixed_bytes {
            return None;
        }
        self.make_private(name, &file, fixed_bytes)
    }

    /// The same for a file that no program has read. Any of its bytes may change.
    #[must_use]
    pub fn open_unread_to_update(&self, name: &Name) -> Option<File> {
        self.make_private(name, &self.open_unshared(name)?, 0)
    }

    fn make_private(&self, name: &Name, file: &File, fixed_bytes: u64) -> Option<File> {
        let owner = self.stat_self().ok()?.ids();
        let own = Properties { owner: Some(owner), mode: SPARE_MODE, ..Properties::OURS };
        file.set_properties(file.stat().ok()?, own).ok()?;
        let listed = super::xattrs::list(&file.handle).ok()?;
        let names = listed.split(|byte| *byte == 0);
        for attribute in names.filter(|it| !it.is_empty() && !is_made_by_kernel(it)) {
            file.handle.remove_attribute(attribute).ok()?;
        }
        let file = File { fixed_bytes, ..self.open_ours(name).ok()? };
        (file.stat().ok()?.uid == owner.uid).then_some(file)
    }
}

impl File {
    /// As [`Self::write_sparse_at`], but leaves the pages alone that have these bytes already.
    ///
    /// # Errors
    /// As [`Self::write_all_at`]; `PermissionDenied` if that would change bytes that a reader may hold.
    pub fn update_at(&self, bytes: &[u8], offset: u64, holes: Holes) -> io::Result<()> {
        let mut present = vec![0; bytes.len()];
        // What cannot be read is written.
        let known = self.read_some_at(&mut present, offset).unwrap_or(0);
        present.truncate(known);
        let fixed = usize::try_from(self.fixed_bytes.saturating_sub(offset))
            .unwrap_or(usize::MAX)
            .min(bytes.len());
        if present.get(..fixed) != bytes.get(..fixed) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        for run in differing_runs(&present, bytes, offset) {
            let run = run.start.max(fixed)..run.end;
            let at = offset + u64::try_from(run.start).unwrap_or_default();
            self.write_sparse_at(bytes.get(run).unwrap_or_default(), at, holes)?;
        }
        Ok(())
    }
}

/// The parts of `wanted` that are in pages where `present` differs or has ended. Both begin at `offset` of a file.
fn differing_runs(present: &[u8], wanted: &[u8], offset: u64) -> Vec<std::ops::Range<usize>> {
    let into = usize::try_from(offset).map_or(0, |offset| offset % PAGE_BYTES);
    let (mut runs, mut start) = (Vec::<std::ops::Range<usize>>::new(), 0);
    while start < wanted.len() {
        let end = ((into + start + 1).next_multiple_of(PAGE_BYTES) - into).min(wanted.len());
        match runs.last_mut() {
            _ if present.get(start..end) == wanted.get(start..end) => {}
            Some(last) if last.end == start => last.end = end,
            _ => runs.push(start..end),
        }
        start = end;
    }
    runs
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::MetadataExt;

    use proptest::prelude::*;
    use rustix::fs::{XattrFlags, listxattr, setxattr};

    use super::*;
    use crate::Folder;

    proptest! {
        #[test]
        fn the_runs_make_the_wanted_bytes_and_touch_only_pages_that_differ(
            (present_len, wanted_len, offset) in (0..20_000_usize, 0..20_000_usize, 0..9_000_usize),
            changed in prop::collection::vec(0..20_000_usize, 0..4),
        ) {
            let (mut present, mut wanted) = (vec![1; present_len], vec![1; wanted_len]);
            changed.iter().filter(|at| **at < wanted_len).for_each(|at| wanted[*at] = 2);
            let page = |at: usize| (offset + at) / PAGE_BYTES;
            let differing = (0..wanted_len).filter(|at| present.get(*at) != wanted.get(*at));
            let pages: std::collections::BTreeSet<_> = differing.map(page).collect();
            let runs = differing_runs(&present, &wanted, offset.try_into().unwrap());
            present.resize(wanted_len, 0);
            for at in runs.into_iter().flatten() {
                prop_assert!(pages.contains(&page(at)));
                present[at] = wanted[at];
            }
            prop_assert_eq!(present, wanted);
        }
    }

    #[test]
    fn only_a_file_that_nothing_else_can_see_is_updated() {
        let home = tempfile::tempdir().unwrap();
        let (folder, name) = (Folder::open(home.path()).unwrap(), Name::new("f").unwrap());
        let (path, backup) = (home.path().join("f"), home.path().join("backup"));
        fs::write(&path, "old").unwrap();
        setxattr(&path, "user.note", b"old", XattrFlags::empty()).unwrap();
        let reader = fs::File::open(&path).unwrap();
        assert!(folder.root().open_to_update(&name, 5).is_none(), "it is open");
        drop(reader);
        fs::hard_link(&path, &backup).unwrap();
        assert!(folder.root().open_to_update(&name, 5).is_none(), "it has a second name");
        fs::remove_file(backup).unwrap();
        assert!(folder.root().open_to_update(&name, 3).is_none(), "it would not grow");
        let file = folder.root().open_to_update(&name, 5).unwrap();
        assert!(file.update_at(b"newer", 0, Holes::Pages).is_err());
        assert!(file.update_at(b"xer", 2, Holes::Pages).is_err());
        file.update_at(b"lder", 1, Holes::Pages).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"older");
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o077, 0);
        assert_eq!(listxattr(&path, &mut [0_u8; 256]), Ok(0));
    }
}
