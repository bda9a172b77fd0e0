//! Recognises SQLite's files by their content, and sees and takes the locks that SQLite uses.

use std::ops::Range;

use pickbox_types::name::Name;
use pickbox_types::sqlite::{DatabaseHeader, HEADER_BYTES, MAGIC_BYTES, SideFile};

use super::{Dir, File, Kind};
use crate::lease::LockRequest;

impl File {
    /// Its header, if it is a database.
    #[must_use]
    pub fn database_header(&self) -> Option<DatabaseHeader> {
        DatabaseHeader::parse(&self.read_up_to(HEADER_BYTES).ok()?)
    }

    /// Takes a read lock on these bytes until this file is closed. False if a program has a write lock there.
    #[must_use]
    pub fn try_read_lock(&self, bytes: Range<u32>) -> bool {
        self.handle.lock_in_the_way(LockRequest::TakeRead, bytes).is_none()
    }

    /// The same for a write lock. It must have been opened for writing.
    #[must_use]
    pub fn try_write_lock(&self, bytes: Range<u32>) -> bool {
        self.handle.lock_in_the_way(LockRequest::TakeWrite, bytes).is_none()
    }

    /// Whether a program has a write lock on any of these bytes.
    #[must_use]
    pub fn is_write_locked(&self, bytes: Range<u32>) -> bool {
        self.handle.lock_in_the_way(LockRequest::TestRead, bytes).is_some()
    }

    /// Whether a program has any lock on any of these bytes.
    #[must_use]
    pub fn is_locked(&self, bytes: Range<u32>) -> bool {
        self.handle.lock_in_the_way(LockRequest::TestWrite, bytes).is_some()
    }

    /// The number of a process that has a lock on any of these bytes, if the kernel tells.
    #[must_use]
    pub fn locked_by(&self, bytes: Range<u32>) -> Option<u32> {
        self.handle.lock_in_the_way(LockRequest::TestWrite, bytes).filter(|process| *process != 0)
    }

    /// Whether another descriptor has it open, also just for reading. False if that cannot be told.
    #[must_use]
    pub fn is_open_elsewhere(&self) -> bool {
        self.handle.is_open_elsewhere()
    }

    /// Makes programs that open this file for writing wait until it is closed here. False if one has it open already,
    /// or the daemon may not. It must have been opened for reading.
    #[must_use]
    pub fn hold_lease(&self) -> bool {
        self.handle.hold_lease()
    }
}

impl Dir {
    /// The name of the database to which a journal or shared-memory file with this name belongs, or would belong. For
    /// other names, this makes no system call.
    #[must_use]
    pub fn database_beside(&self, name: &Name) -> Option<Name> {
        let (kind, database) = SideFile::parse_name(name)?;
        if self.stat(name).is_ok_and(|stat| stat.kind != Kind::File) {
            return None;
        }
        let first_bytes = || self.open_read(name).ok()?.read_up_to(MAGIC_BYTES).ok();
        let is_side_file = match self.stat(&database) {
            Ok(stat) if stat.kind != Kind::File => false,
            // A database is empty until its first commit, and a journal begins with zeros until it is synced.
            Ok(stat) if stat.size == 0 => {
                first_bytes().is_some_and(|it| kind.has_magic(&it) || it == [0; MAGIC_BYTES])
            }
            Ok(_) => match self.open_read(&database) {
                Ok(file) => file.database_header().is_some(),
                Err(_) => first_bytes().is_some_and(|it| kind.has_magic(&it)),
            },
            // Elsewhere it would damage the next database with that name.
            Err(_) => first_bytes().is_some_and(|it| kind.has_magic(&it)),
        };
        is_side_file.then_some(database)
    }
}

#[cfg(test)]
mod tests {
    use pickbox_types::sqlite::example_database;
    use pickbox_types::sqlite::wal::example_wal;

    use super::*;
    use crate::Folder;

    #[test]
    fn a_name_alone_makes_no_side_file() {
        let dir = tempfile::tempdir().unwrap();
        let files: [(&str, &[u8], bool); 10] = [
            ("app", &example_database(&[1]), false),
            ("app-shm", b"", true),
            ("new", b"", false),
            ("new-journal", &[0; 512], true),
            ("new-wal", b"a text", false),
            ("deleted-wal", &example_wal(1, &[]), true),
            ("travel", b"a text", false),
            ("travel-journal", b"day one", false),
            ("work-journal", b"day one", false),
            ("empty-journal", b"", false),
        ];
        for (name, bytes, _) in files {
            std::fs::write(dir.path().join(name), bytes).unwrap();
        }
        std::fs::create_dir(dir.path().join("app-journal")).unwrap();
        let folder = Folder::open(dir.path()).unwrap();
        let is_side =
            |name: &str| folder.root().database_beside(&Name::new(name).unwrap()).is_some();
        for (name, _, expected) in files {
            assert_eq!(is_side(name), expected, "{name}");
        }
        assert!(!is_side("app-journal"), "a directory");
    }
}
