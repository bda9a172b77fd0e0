//! What `wait --all` says is so: a program waits for what it did, and then looks into all folders.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::{DIRECTORY, Program};
use crate::cluster::Door;
use crate::no_lost_writes::content::{Hash, hash};

/// Files of one directory: more than [`super::super::tight::HELD`], so that who deletes all of them is asked.
const FILES: u64 = 40;
/// Seconds that a barrier may take; what takes longer says nothing.
const SECONDS: u64 = 20;
/// Longer than a node takes to say that it was too long.
const PATIENCE: Duration = Duration::from_secs(SECONDS + 10);

/// Changes files, waits and compares, until the end is called. Where `decides`, it deletes all of them now and then,
/// and rejects or approves that.
pub(super) fn work(mut program: Program<'_>, door: &Door, folders: &[PathBuf], decides: bool) {
    let home = program.home("agreed");
    while !program.is_over() {
        let is_emptied = decides && program.random.per_mille(500);
        if is_emptied {
            empty(&home);
        } else {
            change(&mut program, &home);
        }
        program.pause(0, 1_500);
        if decides && !decide(&mut program, door) {
            continue;
        }
        let is_so = ["FLUSH", "WAIT all"].iter().all(|barrier| {
            let answer = door.ask(&format!("{barrier} timeout {SECONDS}"), PATIENCE);
            program.book.say(format_args!("n{} {barrier}: {answer:?}", program.node + 1));
            // Files that other programs have open are elsewhere.
            answer.is_ok_and(|answer| {
                answer.starts_with("OK") || answer.contains(" open, 0 held, 0 unreadable;")
            })
        });
        if is_so {
            program.book.count(if is_emptied { "wait after a decision" } else { "wait for all" });
            compare(&program, folders);
        }
    }
}

fn change(program: &mut Program<'_>, home: &Path) {
    let _ = fs::create_dir_all(home);
    for number in 0..FILES {
        let path = home.join(format!("f{number}"));
        if program.random.per_mille(300) || !path.exists() {
            let length = if program.random.per_mille(100) { 60_000 } else { 300 };
            let mut text = format!("x {} ", program.random.next()).into_bytes();
            text.resize(length, b'.');
            // On a full disk it may be there in part, which is as good.
            let _ = fs::write(path, text);
        }
    }
}

fn empty(home: &Path) {
    for entry in fs::read_dir(home).into_iter().flatten().flatten() {
        let _ = fs::remove_file(entry.path());
    }
}

/// What is held on this node goes, or comes back; whether that is known.
fn decide(program: &mut Program<'_>, door: &Door) -> bool {
    let line = if program.random.per_mille(600) { "REJECT all" } else { "APPROVE all" };
    match door.ask(line, PATIENCE) {
        Ok(answer) if answer.starts_with("OK") => {
            program.book.say(format_args!("n{} {line}: {}", program.node + 1, answer.trim_end()));
            program.book.count(if line == "REJECT all" { "reject" } else { "approve" });
            true
        }
        Ok(answer) => answer.starts_with("ERROR not-found"),
        Err(_) => false,
    }
}

/// Nobody else works here, so all folders have to show the same.
fn compare(program: &Program<'_>, folders: &[PathBuf]) {
    let within = Path::new(DIRECTORY).join("agreed").join(format!("n{}", program.node + 1));
    let ours = read(&program.folder.join(&within));
    for (node, folder) in folders.iter().enumerate() {
        let theirs = read(&folder.join(&within));
        if theirs != ours {
            let differ = ours.iter().filter(|(name, hash)| theirs.get(*name) != Some(*hash));
            let names: Vec<&String> = differ.map(|(name, _)| name).take(5).collect();
            program.broken(format_args!(
                "`wait --all` was answered, and node{} has {} files of {}; otherwise: {names:?}",
                node + 1,
                theirs.len(),
                ours.len()
            ));
        }
    }
}

fn read(directory: &Path) -> BTreeMap<String, Hash> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| {
            let bytes = fs::read(entry.path()).ok()?;
            Some((entry.file_name().to_string_lossy().into_owned(), hash(&bytes)))
        })
        .collect()
}
