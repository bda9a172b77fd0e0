//! The service of the drill: one SQLite row and one upload for each picture. It knows nothing of Pickbox.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use super::events::{self, Happening};
use crate::sqlite_transactions::SqliteShell;

pub(super) const DATABASE: &str = "gallery.db";
pub(super) const UPLOADS: &str = "uploads";
/// The pause between two requests.
const PAUSE: Duration = Duration::from_millis(40);
/// The size of the database, apart from the rows of pictures.
const FILLER_BYTES: usize = 2_000_000;
/// The gallery grows to so many pictures, and then loses as many as it gains.
const PICTURES: usize = 300;

/// The bytes of a picture. One in 25 takes longer to replicate than the database.
fn picture(name: &str) -> Vec<u8> {
    let size = if crc32fast::hash(name.as_bytes()).is_multiple_of(25) { 1_000_000 } else { 20_000 };
    name.repeat(size / name.len()).into_bytes()
}

/// The name of a picture's upload: its own, or that of a deleted one, after a `+`.
fn file_name(name: &str) -> &str {
    name.split_once('+').map_or(name, |(_, reused)| reused)
}

/// Whether the gallery in a directory has the whole upload of a picture.
pub(super) fn has_upload(directory: &Path, name: &str) -> bool {
    fs::read(directory.join(UPLOADS).join(file_name(name)))
        .is_ok_and(|bytes| bytes == picture(name))
}

pub(super) fn rows(shell: &mut SqliteShell) -> BTreeSet<String> {
    shell.run("select name from pictures;").split_whitespace().map(str::to_owned).collect()
}

/// Serves requests in `directory` until it is killed. `shared` is the file of events.
pub fn serve(host: usize, directory: &Path, shared: &Path, journal_mode: &str) {
    let running = File::create(shared.with_extension("running")).expect("a file");
    let is_alone = running.try_lock().is_ok();
    let uploads = directory.join(UPLOADS);
    fs::create_dir_all(&uploads).expect("a directory");
    let mut shell = SqliteShell::open(&directory.join(DATABASE));
    let checked = shell.run(&format!(
        ".timeout 20000\npragma synchronous=extra; pragma journal_mode={journal_mode};
         create table if not exists pictures(name text);
         create table if not exists filler as select randomblob({FILLER_BYTES}); pragma integrity_check;"
    ));
    let mut all = rows(&mut shell);
    let lacking = all.iter().filter(|name| !has_upload(directory, name));
    let mut damage: Vec<_> = lacking.map(|name| format!("{name} lacks its upload")).collect();
    damage.extend((checked != format!("{journal_mode} ok")).then_some(checked));
    events::append(shared, host, Happening::Started { rows: all.clone(), damage, is_alone });
    let mut vacant = None;
    for number in 1..=u64::MAX {
        std::thread::sleep(PAUSE);
        // The newest picture may go before any other host has had it.
        let doomed = match number % 4 {
            0 if number % 20 == 0 => all.pop_last(),
            0 => all.pop_first(),
            2 if all.len() > PICTURES => all.pop_first(),
            _ => None,
        };
        if let Some(name) = doomed {
            events::append(shared, host, Happening::Removing(name.clone()));
            commit(&mut shell, &format!("delete from pictures where name = '{name}'"));
            fs::remove_file(uploads.join(file_name(&name))).expect("an upload");
            vacant = (number % 8 == 0).then(|| format!("+{}", file_name(&name)));
        } else {
            let reused = vacant.take().unwrap_or_default();
            let name = format!("{:016}-{host}{reused}", events::now().as_micros());
            let mut file = File::create_new(uploads.join(file_name(&name))).expect("a new file");
            file.write_all(&picture(&name)).and_then(|()| file.sync_all()).expect("a disk");
            drop(file);
            commit(&mut shell, &format!("insert into pictures values('{name}')"));
            events::append(shared, host, Happening::Added(name.clone()));
            all.insert(name);
        }
    }
}

fn commit(shell: &mut SqliteShell, statement: &str) {
    assert_eq!(shell.run(&format!("{statement}; select changes();")), "1", "{statement}");
}
