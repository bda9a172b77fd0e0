//! An SQLite database with a write-ahead log, and an ignored file beside it.
//!
//! A cut has neither the log nor the ignored file, and has the database as its next connection would find it.

use pickbox_fs::simulated::FileSystem;
use pickbox_fs::simulated::user::Open;
use pickbox_types::content_id::ContentId;
use pickbox_types::sqlite::example_database;
use pickbox_types::sqlite::wal::{WalHeader, WalScan, WalWriter};
use rustix::io::Result;

use crate::folder_sim::services::TOP;
use crate::raft_sim::Random;

/// Their directory, within that of the store.
pub(super) const DATA: &str = "data";
/// The paths from the directory of the service.
pub(in crate::folder_sim::services) const DATABASE: &str = "store/data/app.db";
const WAL: &str = "store/data/app.db-wal";
const CACHE: &str = "store/data/cache";
const LOCK: &str = "store/data/lock";
const PAGE_BYTES: u16 = 512;
/// Enough for patches.
const PAGES: u8 = 140;

const COMMIT: &str = "database: a commit";
const UNFINISHED: &str = "database: a transaction stays open";
const HALF_CHECKPOINT: &str = "database: a checkpoint is half done";
const CHECKPOINT: &str = "database: a checkpoint";
const CACHED: &str = "database: an ignored file is written";
pub(super) const KINDS: [&str; 5] = [COMMIT, UNFINISHED, HALF_CHECKPOINT, CHECKPOINT, CACHED];

fn whole(path: &str) -> String {
    format!("{TOP}/{path}")
}

/// The bytes that the other hosts must have for a file of the disk; `None` if it stays on its host.
pub(in crate::folder_sim) fn replicated_bytes(fs: &FileSystem, path: &str) -> Option<Vec<u8>> {
    match path.strip_prefix(TOP).and_then(|it| it.strip_prefix('/')) {
        Some(WAL | CACHE) => None,
        Some(DATABASE) => Some(recovered(fs)),
        _ => Some(fs.read(path).unwrap_or_default()),
    }
}

/// Makes the files, before the first start of the service. Returns their contents.
pub(in crate::folder_sim::services) fn install(fs: &FileSystem) -> Result<[ContentId; 3]> {
    [TOP.to_owned(), whole("store"), whole("store/data")]
        .iter()
        .try_for_each(|it| fs.make_dir(it))?;
    let database = example_database(&vec![1; PAGES.into()]);
    let files = [
        ("store/data/.pickboxignore", b"cache\n".as_slice()),
        (LOCK, b"in use"),
        (DATABASE, &database),
    ];
    files.iter().try_for_each(|(path, bytes)| fs.write(&whole(path), bytes))?;
    fs.write_back();
    Ok(files.map(|(_, bytes)| ContentId::of(bytes)))
}

/// Leaves only the files that all hosts have.
pub(in crate::folder_sim::services) fn tidy(fs: &FileSystem) -> Result<()> {
    // Few hosts have them.
    let _ = fs.unlink(&whole(CACHE));
    if fs.stat(&whole(WAL)).is_ok() {
        copy_pages(fs, usize::MAX)?;
        fs.unlink(&whole(WAL))?;
    }
    Ok(())
}

/// The committed pages of the log, with their offsets in the database.
fn logged_pages(fs: &FileSystem) -> Vec<(usize, Vec<u8>)> {
    let log = fs.read(&whole(WAL)).unwrap_or_default();
    let Some(mut scan) = WalHeader::parse(&log).map(WalScan::new) else { return Vec::new() };
    let at = |offset| usize::try_from(offset).unwrap_or_default();
    scan.take(&log[at(scan.offset())..]);
    let page = |(to, from)| (at(to), log[at(from)..][..usize::from(PAGE_BYTES)].to_vec());
    scan.committed().pages.into_iter().map(page).collect()
}

/// The database with its commits.
pub(in crate::folder_sim) fn recovered(fs: &FileSystem) -> Vec<u8> {
    let mut bytes = fs.read(&whole(DATABASE)).unwrap_or_default();
    for (offset, page) in logged_pages(fs) {
        bytes.iter_mut().skip(offset).zip(page).for_each(|(old, new)| *old = new);
    }
    bytes
}

fn copy_pages(fs: &FileSystem, most: usize) -> Result<()> {
    // SQLite syncs its log before a checkpoint.
    fs.write_back();
    let file = fs.open(&whole(DATABASE))?;
    let mut pages = logged_pages(fs).into_iter().take(most);
    pages.try_for_each(|(offset, page)| file.write_at(&page, offset.try_into().unwrap_or(u64::MAX)))
}

/// The files that the service has open.
#[derive(Debug)]
struct Connection {
    database: Open,
    wal: Open,
    /// While a further file is open, the service never falls back to single files.
    lock: Open,
    frames: WalWriter,
}

/// The database during one run of the service.
#[derive(Debug)]
pub(super) struct Database {
    fs: FileSystem,
    random: Random,
    connection: Option<Connection>,
}

impl Database {
    /// `None` if the service has none.
    pub(super) fn find(fs: &FileSystem, seed: u64) -> Option<Self> {
        let database = Self { fs: fs.clone(), random: Random::new(seed), connection: None };
        fs.stat(&whole(DATABASE)).is_ok().then_some(database)
    }

    pub(super) fn open_inodes(&self) -> impl Iterator<Item = u64> {
        let files = self.connection.iter().flat_map(|it| [&it.database, &it.wal, &it.lock]);
        files.filter_map(|it| Some(it.stat().ok()?.ino))
    }

    /// Does one thing, and returns its kind.
    pub(super) fn work(&mut self) -> Result<&'static str> {
        let (choice, text) = (self.random.below(12), format!("{:016x}", self.random.next()));
        let Some(connection) = self.connection.as_mut().filter(|_| choice > 0) else {
            return self.checkpoint().map(|()| CHECKPOINT);
        };
        match choice {
            1 | 2 => copy_pages(&self.fs, self.random.below(4)).map(|()| HALF_CHECKPOINT),
            3 | 4 => self.fs.write(&whole(CACHE), text.as_bytes()).map(|()| CACHED),
            _ => {
                // The first page has the header.
                let number = u32::try_from(self.random.between(2, PAGES.into())).unwrap_or(2);
                let (kind, count) =
                    if choice < 8 { (UNFINISHED, 0) } else { (COMMIT, PAGES.into()) };
                let page = text.repeat(usize::from(PAGE_BYTES) / text.len());
                let frame = connection.frames.frame(number, page.as_bytes(), count);
                connection.wal.append(&frame).map(|()| kind)
            }
        }
    }

    /// Copies all commits into the database, and begins a new log.
    fn checkpoint(&mut self) -> Result<()> {
        copy_pages(&self.fs, usize::MAX)?;
        self.fs.write_back();
        let [database, wal, lock] = [DATABASE, WAL, LOCK].map(|it| self.fs.open(&whole(it)));
        let salt = [(); 2].map(|()| u32::try_from(self.random.next() >> 32).unwrap_or_default());
        let (frames, header) = WalWriter::new(PAGE_BYTES.into(), salt);
        let connection = Connection { database: database?, wal: wal?, lock: lock?, frames };
        connection.wal.truncate(0)?;
        connection.wal.append(&header)?;
        self.connection = Some(connection);
        Ok(())
    }
}
