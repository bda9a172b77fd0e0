//! The file of the chunk index. redb verifies a file only after a crash, and may panic over a damaged one. A cache must
//! not keep a node from running, so a file that is closed in order gets a checksum beside it.

use std::io;

use pickbox_fs::{Dir, File, FolderError};
use pickbox_types::name::Name;
use redb::{Database, Error};

use crate::redb_file::FileBackend;

/// The name of the database in the state directory.
pub(crate) const CHUNK_INDEX: &str = "chunks.redb";
/// Its name while it is being opened. If that panics, the next run does not use it.
const OPENING: &str = "chunks.opening";
const CHECKSUM: &str = "chunks.sum";
/// Memory that the database may use to keep pages. Its keys are hashes, so beyond the cache each new chunk costs a
/// page read and written.
const CACHE_BYTES: usize = 8 * 1024 * 1024;
/// A larger file gets no checksum, which would delay the stop.
const SUMMED_BYTES_MAX: u64 = 256 * 1024 * 1024;

fn name(text: &str) -> Name {
    Name::made(text.to_owned())
}

pub(super) fn is_in(dir: &Dir) -> bool {
    dir.look(&name(CHUNK_INDEX)).surely_exists()
}

/// Opens the database, or creates it.
pub(super) fn open(dir: &Dir) -> Result<Database, Error> {
    let (file, stored) = take(dir).map_err(io::Error::other)?;
    if stored.is_some_and(|stored| !checksum(&file).is_ok_and(|sum| sum[..] == stored)) {
        return Err(Error::Corrupted("the file does not match its checksum".to_owned()));
    }
    let database =
        Database::builder().set_cache_size(CACHE_BYTES).create_with_backend(FileBackend(file))?;
    dir.rename_no_replace(&name(OPENING), dir, &name(CHUNK_INDEX)).map_err(io::Error::other)?;
    Ok(database)
}

/// The file under the name [`OPENING`], and its checksum, which is void from now on.
fn take(dir: &Dir) -> Result<(File, Option<Vec<u8>>), FolderError> {
    if !is_in(dir) {
        remove(dir);
        return Ok((dir.create_new(&name(OPENING))?, None));
    }
    let stored =
        dir.read_small(&name(CHECKSUM), 4).ok().map(|(_, bytes)| bytes.unwrap_or_default());
    if stored.is_some() {
        dir.unlink(&name(CHECKSUM))?;
    }
    dir.rename_no_replace(&name(CHUNK_INDEX), dir, &name(OPENING))?;
    Ok((dir.open_ours(&name(OPENING))?, stored))
}

pub(super) fn close(database: Database, dir: &Dir) {
    drop(database);
    if let Ok(file) = dir.open_read(&name(CHUNK_INDEX))
        && file.stat().is_ok_and(|stat| stat.size <= SUMMED_BYTES_MAX)
        && let (Ok(sum), Ok(stored)) = (checksum(&file), dir.create_new(&name(CHECKSUM)))
    {
        // With half a checksum, the index is built anew.
        let _ = stored.write_all_at(&sum, 0);
    }
}

pub(super) fn remove(dir: &Dir) {
    for text in [CHUNK_INDEX, OPENING, CHECKSUM] {
        // If one stays, the next use fails and comes here again.
        let _ = dir.unlink(&name(text));
    }
}

fn checksum(file: &File) -> io::Result<[u8; 4]> {
    let (mut hasher, mut buffer, mut offset) = (crc32fast::Hasher::new(), vec![0; 64 * 1024], 0);
    while let read @ 1.. = file.read_at(&mut buffer, offset)? {
        hasher.update(buffer.get(..read).unwrap_or_default());
        offset += u64::try_from(read).unwrap_or_default();
    }
    Ok(hasher.finalize().to_le_bytes())
}
