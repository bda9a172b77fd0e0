//! The same operation on all nodes at once, as a configuration tool makes it, and then one more on a single node. The
//! folders must become equal and come to rest.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, lchown};
use std::path::{Path, PathBuf};

use super::{DIRECTORY, Program};
use crate::attributes::AttributeChange;
use crate::raft_sim::Random;

const NAMES: [&str; 6] = ["a", "b", "c", "d", "d/a", "d/b"];
/// A user who is not the daemons'.
const OTHER_USER: u32 = 4243;

/// Works until the end is called.
pub(super) fn work(mut program: Program<'_>, folders: &[PathBuf]) {
    while !program.is_over() {
        let seed = program.random.next();
        let only = program.random.per_mille(300).then(|| program.random.below(folders.len()));
        let chosen =
            folders.iter().enumerate().filter(|(node, _)| only.is_none_or(|only| only == *node));
        let done = chosen
            .filter(|(_, folder)| act(&folder.join(DIRECTORY).join("together"), seed).is_ok());
        if done.count() > 1 {
            program.book.count("same on several nodes");
        }
        program.pause(20, 300);
    }
}

/// Makes the operation that the seed stands for.
fn act(home: &Path, seed: u64) -> io::Result<()> {
    let mut random = Random::new(seed);
    let [one, other] = [(); 2].map(|()| home.join(random.pick(&NAMES).unwrap_or("a")));
    fs::create_dir_all(home)?;
    match random.below(12) {
        0..3 => fs::write(
            one,
            format!("{seed} {}", "x".repeat(random.pick(&[0, 0, 40_000]).unwrap_or(0))),
        ),
        3..6 => fs::rename(one, other),
        6 => fs::create_dir(one),
        7 => fs::set_permissions(
            one,
            Permissions::from_mode(random.pick(&[0o700, 0o755]).unwrap_or(0o700)),
        ),
        8 => fs::remove_file(&one).or_else(|_| fs::remove_dir_all(&one)),
        9 => lchown(one, random.pick(&[0, OTHER_USER]), None),
        10 => Ok(AttributeChange::of_user(&mut random).apply(fs::File::open(one)?)?),
        _ => Ok(AttributeChange::of_list(&mut random).apply(fs::File::open(one)?)?),
    }
}
