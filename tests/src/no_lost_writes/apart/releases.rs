//! Releases of a web site, switched by a link: in the end all is there where the link leads.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use super::Program;
use crate::no_lost_writes::content::{hash, hex};
use crate::no_lost_writes::site::Site;

/// The last ones that are kept.
const KEPT: u32 = 3;
/// What says which files there are, written last.
const LIST: &str = "list";

/// Makes one release after the other, until the end is called: so rarely that each is everywhere before the next.
pub(super) fn write(mut program: Program<'_>) {
    let home = program.home("releases");
    let mut number = 0;
    while !program.is_over() {
        number += 1;
        if release(&mut program, &home, number).is_ok() {
            program.book.count("release");
        }
        program.pause(8_000, 20_000);
    }
}

fn release(program: &mut Program<'_>, home: &Path, number: u32) -> io::Result<()> {
    let directory = home.join(format!("r{number}"));
    fs::create_dir_all(&directory)?;
    let mut list = vec!["x".to_owned()];
    for file in 0..program.random.between(2, 12) {
        let length = if program.random.per_mille(250) { 250_000 } else { 900 };
        let mut text =
            format!("x release {number} file {file} of node{} ", program.node + 1).into_bytes();
        text.resize(length, b'.');
        fs::write(directory.join(format!("f{file}")), &text)?;
        list.push(format!("f{file} {}", hex(&hash(&text))));
    }
    fs::write(directory.join(LIST), list.join("\n"))?;
    let link = home.join("current.new");
    let _ = fs::remove_file(&link);
    symlink(format!("r{number}"), &link)?;
    fs::rename(&link, home.join("current"))?;
    match number.checked_sub(KEPT) {
        Some(old @ 1..) => fs::remove_dir_all(home.join(format!("r{old}"))),
        _ => Ok(()),
    }
}

/// Visits the sites of all nodes, until the end is called. A link that comes early is counted: after a fault it may take
/// longer to bring a release than anything waits (P10).
pub(super) fn read(mut program: Program<'_>) {
    let above = program.folder.join(super::DIRECTORY).join("releases");
    let mut early = BTreeSet::new();
    while !program.is_over() {
        for site in fs::read_dir(&above).into_iter().flatten().flatten() {
            if visit(&site.path()).is_err_and(|(release, _)| early.insert(release)) {
                program.book.count("release seen early");
            }
        }
        program.pause(1, 30);
    }
}

/// Which release a site shows, and what it lacks, if it lacks anything.
fn visit(site: &Path) -> Result<(), (PathBuf, String)> {
    let link = site.join("current");
    let Ok(release) = fs::read_link(&link) else { return Ok(()) };
    let directory = site.join(&release);
    let Err(what) = is_whole(&directory) else { return Ok(()) };
    // It may have been switched twice and taken away while it was looked at.
    if fs::read_link(&link).is_ok_and(|now| now == release) {
        Err((directory, what))
    } else {
        Ok(())
    }
}

/// Looks at all sites once the nodes have come to rest.
pub(super) fn judge(site: &Site) {
    let above = site.folder.join(super::DIRECTORY).join("releases");
    for page in fs::read_dir(above).into_iter().flatten().flatten() {
        if let Err((release, what)) = visit(&page.path()) {
            site.book.broken(format!("{} is not whole: {what}", release.display()));
        }
    }
}

fn is_whole(directory: &Path) -> Result<(), String> {
    let list =
        fs::read_to_string(directory.join(LIST)).map_err(|error| format!("{LIST}: {error}"))?;
    for line in list.lines().skip(1) {
        let Some((name, expected)) = line.split_once(' ') else { continue };
        let bytes = fs::read(directory.join(name)).map_err(|error| format!("{name}: {error}"))?;
        if hex(&hash(&bytes)) != expected {
            return Err(format!("{name} is another one"));
        }
    }
    Ok(())
}
