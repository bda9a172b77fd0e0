//! Recognises SQLite's files by their content, and sees and takes the locks that SQLite uses.

use std::ops::Range;

use pickbox_types::name::Name;
use pickbox_types::sqlite::{DatabaseHeader, HEADER_BYTES, MAGIC_BYTES, SideFile};
use rustix::io::Errno;

use super::{Dir, File, FolderError, Found, Kind};
use crate::lease::LockRequest;

impl File {
    /// Its header, if it is a database and can be read. [`Dir::database`] tells those two apart.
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
    /// Opens the file at a name and reads its header. It is absent also if it is no database.
    pub fn database(&self, name: &Name) -> Found<(File, DatabaseHeader)> {
        self.first_bytes(name, HEADER_BYTES)
            .and_then(|(file, bytes)| DatabaseHeader::parse(&bytes).map(|it| (file, it)).into())
    }

    fn first_bytes(&self, name: &Name, most: usize) -> Found<(File, Vec<u8>)> {
        self.file(name).and_then(|file| match file.read_up_to(most) {
            Ok(bytes) => Found::Present((file, bytes)),
            Err(error) => {
                Found::Unknown(self.error(name, Errno::from_io_error(&error).unwrap_or(Errno::IO)))
            }
        })
    }

    /// The name of the database to which a journal or shared-memory file with this name belongs, or would belong. For
    /// other names, this makes no system call.
    pub fn database_beside(&self, name: &Name) -> Found<Name> {
        let Some((kind, database)) = SideFile::parse_name(name) else { return Found::Absent };
        if self.look(name).is_surely(|stat| stat.kind != Kind::File) {
            return Found::Absent;
        }
        let begins = |test: &dyn Fn(&[u8]) -> bool| match self.first_bytes(name, MAGIC_BYTES) {
            // A file that this process may not read cannot be sent either.
            Found::Unknown(FolderError::Blocked { .. }) => Found::Absent,
            found => found.filter(|(_, bytes)| test(bytes)).map(drop),
        };
        let has_magic = || begins(&|bytes| kind.has_magic(bytes));
        let beside = match self.look(&database) {
            Found::Present(stat) if stat.kind != Kind::File => Found::Absent,
            // A database is empty until its first commit, and a journal begins with zeros until it is synced.
            Found::Present(stat) if stat.size == 0 => {
                begins(&|bytes| kind.has_magic(bytes) || bytes == [0; MAGIC_BYTES])
            }
            Found::Present(_) => match self.database(&database) {
                // Its permissions will not change by themselves, so the file beside it has to tell.
                Found::Unknown(FolderError::Blocked { .. }) => has_magic(),
                found => found.map(drop),
            },
            // Elsewhere it would damage the next database with that name.
            Found::Absent => has_magic(),
            Found::Unknown(error) => Found::Unknown(error),
        };
        match beside {
            Found::Unknown(_) if has_magic().surely_exists() => Found::Present(database),
            beside => beside.map(|()| database),
        }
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
            |name: &str| folder.root().database_beside(&Name::new(name).unwrap()).surely_exists();
        for (name, _, expected) in files {
            assert_eq!(is_side(name), expected, "{name}");
        }
        assert!(!is_side("app-journal"), "a directory");
    }
}
