//! All changes in the order of the log, as `WATCH` tells them, in a file beside the folders: for the judge, and
//! to find the cause of a failure.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::site::Site;

pub(super) const FILE: &str = "changes.log";
/// Between two tries to find a node that tells.
const PAUSE: Duration = Duration::from_millis(200);
/// A node that says nothing for so long may be cut off.
const PATIENCE: Duration = Duration::from_secs(3);

/// Writes them down until the end is called.
pub(super) fn follow(sites: &[Site], path: &Path, end: &AtomicBool) {
    let mut file = File::create(path).expect("a file");
    let mut from = 0;
    for site in sites.iter().cycle() {
        if end.load(Ordering::Relaxed) {
            return;
        }
        // Whatever went wrong, the next node goes on where this one ended.
        let _ = listen(site, &mut from, &mut file, end);
        std::thread::sleep(PAUSE);
    }
}

/// The hashes of all contents that were written down.
pub(super) fn contents(path: &Path) -> HashSet<String> {
    let text = fs::read_to_string(path).expect("the changes");
    text.split("\"sha256\":\"")
        .skip(1)
        .filter_map(|rest| Some(rest.get(..64)?.to_owned()))
        .collect()
}

fn listen(site: &Site, from: &mut u64, file: &mut File, end: &AtomicBool) -> io::Result<()> {
    let mut stream = site.door.connect(PATIENCE)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    writeln!(stream, "WATCH . from {from}")?;
    for line in BufReader::new(stream).lines() {
        let line = line?;
        if let Some(index) = number_after(&line, "\"upto\":") {
            *from = index;
        } else {
            writeln!(file, "{line}")?;
        }
        if end.load(Ordering::Relaxed) {
            break;
        }
    }
    Ok(())
}

fn number_after(line: &str, key: &str) -> Option<u64> {
    let (_, rest) = line.split_once(key)?;
    rest.split(|letter: char| !letter.is_ascii_digit()).next()?.parse().ok()
}
