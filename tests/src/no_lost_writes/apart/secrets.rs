//! Files that say in their text who may read them, and a guest on every node who reads what he can.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use rustix::fs::{Dir, Mode, OFlags, XattrFlags, openat, setxattr};
use rustix::process::{Gid, Uid};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};

use super::Program;

const GUEST: u32 = 65534;
/// Somebody else whom lists name.
const STRANGER: u32 = 1;
/// How a text begins that he must not see.
const CLOSED: &str = "x for nobody";

/// Who may read a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum For {
    Nobody,
    Guest,
    All,
}

/// An access list of a file of its owner's alone, which lets one more user read.
fn list(user: u32) -> Vec<u8> {
    let entry = |tag: u8, rights: u8, who: u32| {
        [vec![tag, 0, rights, 0], who.to_le_bytes().to_vec()].concat()
    };
    let entries = [(1, 6, u32::MAX), (2, 4, user), (4, 0, u32::MAX), (16, 4, u32::MAX)];
    let mut bytes = vec![2, 0, 0, 0];
    for (tag, rights, who) in entries {
        bytes.extend(entry(tag, rights, who));
    }
    bytes.extend(entry(32, 0, u32::MAX));
    bytes
}

/// Writes such files, opens and closes them, until the end is called. Where deletions may be rejected, no directory is
/// emptied to be opened: what was in it would be back, and open.
pub(super) fn write(mut program: Program<'_>, empties: bool) {
    let home = program.home("secrets");
    let mut count = 0;
    while !program.is_over() {
        count += 1;
        let file = home.join(format!("f{}", program.random.between(0, 7)));
        let done = fs::create_dir_all(&home).and_then(|()| match program.random.between(0, 9) {
            0..6 => put(&mut program, &file, count),
            6..8 => reveal(&mut program, &file, count),
            _ if !empties => Ok(()),
            _ => empty_and_open(&mut program, &home, count),
        });
        if done.is_ok() {
            program.book.count("secret");
        }
        program.pause(10, 250);
    }
}

fn text(program: &mut Program<'_>, who: For, count: u32) -> Vec<u8> {
    let length = if program.random.per_mille(300) { 120_000 } else { 500 };
    let head = format!("x for {who:?} {count} on node{} ", program.node + 1).to_lowercase();
    let mut text = head.into_bytes();
    text.resize(length, b'.');
    text
}

fn create(path: &Path, text: &[u8]) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(0o600).open(path)?.write_all(text)
}

/// A new file at a name, in place of what is there.
fn put(program: &mut Program<'_>, path: &Path, count: u32) -> io::Result<()> {
    let who = program.random.pick(&[For::Nobody, For::Guest, For::All]).unwrap_or(For::Nobody);
    let new = path.with_extension("new");
    let _ = fs::remove_file(&new);
    create(&new, &text(program, who, count))?;
    let named = |user| setxattr(&new, "system.posix_acl_access", &list(user), XattrFlags::empty());
    match who {
        // That a list names somebody else makes the mode look as if the group might read.
        For::Nobody if program.random.per_mille(500) => named(STRANGER)?,
        For::Nobody => {}
        For::Guest => named(GUEST)?,
        For::All => fs::set_permissions(&new, Permissions::from_mode(0o644))?,
    }
    fs::rename(&new, path)
}

/// What was closed gets another text, and then everybody may read it.
fn reveal(program: &mut Program<'_>, path: &Path, count: u32) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).open(path)?;
    if file.metadata()?.mode() & 0o077 != 0 {
        return Ok(());
    }
    let text = text(program, For::All, count);
    file.set_len(0)?;
    file.write_all(&text)?;
    drop(file);
    program.pause(0, 20);
    fs::set_permissions(path, Permissions::from_mode(0o644))
}

/// A closed directory loses what is in it, and is opened.
fn empty_and_open(program: &mut Program<'_>, home: &Path, count: u32) -> io::Result<()> {
    let directory = home.join(format!("d{count}"));
    fs::DirBuilder::new().mode(0o700).create(&directory)?;
    for number in 0..3 {
        let path = directory.join(format!("s{number}"));
        create(&path, &text(program, For::Nobody, count))?;
        fs::set_permissions(&path, Permissions::from_mode(0o644))?;
    }
    program.pause(0, 400);
    for number in 0..3 {
        fs::remove_file(directory.join(format!("s{number}")))?;
    }
    fs::set_permissions(&directory, Permissions::from_mode(0o755))?;
    program.pause(0, 400);
    fs::remove_dir_all(&directory)
}

/// Reads as a guest, until the end is called.
pub(super) fn read(program: &Program<'_>) {
    let above = program.folder.join(super::DIRECTORY).join("secrets");
    let above = loop {
        match File::open(&above) {
            Ok(above) => break OwnedFd::from(above),
            Err(_) if program.is_over() => return,
            Err(_) => std::thread::sleep(std::time::Duration::from_millis(50)),
        }
    };
    // Of this thread alone.
    let (uid, gid) = (Uid::from_raw(GUEST), Gid::from_raw(GUEST));
    set_thread_groups(&[]).expect("root");
    set_thread_res_gid(gid, gid, gid).expect("root");
    set_thread_res_uid(uid, uid, uid).expect("root");
    let mut told = BTreeSet::new();
    while !program.is_over() {
        look(program, &above, "", &mut told);
        std::thread::sleep(std::time::Duration::from_millis(2));
    }
}

fn look(program: &Program<'_>, directory: &OwnedFd, path: &str, told: &mut BTreeSet<String>) {
    let Ok(entries) = Dir::read_from(directory) else { return };
    for entry in entries.flatten() {
        let name = entry.file_name().to_string_lossy();
        if name.starts_with('.') {
            continue;
        }
        let path = format!("{path}/{name}");
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK;
        let Ok(found) = openat(directory, entry.file_name(), flags, Mode::empty()) else {
            continue;
        };
        if entry.file_type().is_dir() {
            look(program, &found, &path, told);
            continue;
        }
        let mut head = vec![0; 40];
        let length = File::from(found).read(&mut head).unwrap_or(0);
        head.truncate(length);
        if head.starts_with(CLOSED.as_bytes()) && told.insert(path.clone()) {
            program.broken(format!("a guest reads {path}: {}", head.escape_ascii()));
        }
    }
}
