//! Logs that grow for the whole run, far beyond what fits into the replicated log: one stays open, the other is opened
//! for each line. On every node they must hold their first lines, in order, and nothing else.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};

use super::{DIRECTORY, Program};
use crate::no_lost_writes::site::Site;

const LINE_BYTES: usize = 1_024;
const NAMES: [&str; 2] = ["open", "reopened"];

fn line(number: usize) -> String {
    format!("{number:0>width$}\n", width = LINE_BYTES - 1)
}

/// Appends to both until the end is called.
pub(super) fn write(mut program: Program<'_>) {
    if let Err(error) = append(&mut program) {
        program.broken(format!("a growing file: {error}"));
    }
}

fn append(program: &mut Program<'_>) -> io::Result<()> {
    let home = program.home("growing");
    fs::create_dir_all(&home)?;
    let open = |name| OpenOptions::new().create(true).append(true).open(home.join(name));
    let (mut kept_open, mut number) = (open(NAMES[0])?, 0);
    while !program.is_over() {
        kept_open.write_all(line(number).as_bytes())?;
        open(NAMES[1])?.write_all(line(number).as_bytes())?;
        program.book.count("grow");
        number += 1;
        program.pause(50, 400);
    }
    Ok(())
}

/// Checks the logs of all nodes in one folder.
pub(super) fn judge(site: &Site) {
    for home in
        fs::read_dir(site.folder.join(DIRECTORY).join("growing")).into_iter().flatten().flatten()
    {
        let [open, reopened] =
            NAMES.map(|name| fs::read_to_string(home.path().join(name)).unwrap_or_default());
        let is_whole = open == (0..open.len() / LINE_BYTES).map(line).collect::<String>();
        let count = fs::read_dir(home.path()).map_or(0, Iterator::count);
        if !is_whole || open != reopened || count != NAMES.len() {
            let (path, lengths) = (home.path(), (open.len(), reopened.len()));
            site.book
                .broken(format!("{}: {count} growing files, of {lengths:?} bytes", path.display()));
        }
    }
}
