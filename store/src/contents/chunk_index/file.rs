//! The file of the chunk index. redb verifies a file only after a crash, and may panic over a damaged one. A cache must
//! not keep a node from running, so a file that is closed in order gets a checksum beside it.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use redb::backends::FileBackend;
use redb::{Database, Error};

/// Memory that the database may use to keep pages.
const CACHE_BYTES: usize = 1024 * 1024;
/// A larger file gets no checksum, which would delay the stop.
const SUMMED_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Opens the database, or creates it.
pub(super) fn open(path: &Path) -> Result<Database, Error> {
    if let Ok(stored) = fs::read(path.with_extension("sum")) {
        fs::remove_file(path.with_extension("sum"))?;
        if checksum(path).is_ok_and(|sum| sum[..] != stored) {
            return Err(Error::Corrupted("the file does not match its checksum".to_owned()));
        }
    }
    let backend = FileBackend::new(open_private(path)?)?;
    // If it panics all the same, the next run does not find the file.
    let aside = path.with_extension("opening");
    fs::rename(path, &aside)?;
    let opened = Database::builder().set_cache_size(CACHE_BYTES).create_with_backend(backend);
    fs::rename(&aside, path)?;
    Ok(opened?)
}

pub(super) fn close(database: Database, path: &Path) {
    drop(database);
    if path.metadata().is_ok_and(|found| found.len() <= SUMMED_BYTES_MAX) {
        // Without a checksum it is taken as it is, and with half of one it is built anew.
        let _ = checksum(path)
            .and_then(|sum| open_private(&path.with_extension("sum"))?.write_all(&sum));
    }
}

fn open_private(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(0o600).open(path)
}

fn checksum(path: &Path) -> io::Result<[u8; 4]> {
    let (mut file, mut hasher) = (BufReader::new(File::open(path)?), crc32fast::Hasher::new());
    while let bytes @ [_, ..] = file.fill_buf()? {
        let len = bytes.len();
        hasher.update(bytes);
        file.consume(len);
    }
    Ok(hasher.finalize().to_le_bytes())
}
