//! What a test needs beyond a base Debian with a C compiler and make.
//!
//! A test that cannot run prints a line `skipped: REASON` and passes. `scripts/list-skips` lists these lines at the end
//! of `make test` and `make test-cluster`, and in CI `scripts/no-skips` fails on them.

use std::path::{Path, PathBuf};
use std::{env, fs};

/// Stands among the programs of [`lacks`] for running as root.
pub const ROOT: &str = "root";

/// Whether any of these programs, or [`ROOT`], is missing. Reports a skip for each one that is.
///
/// Each program must be in the table of `scripts/setup`.
#[must_use]
pub fn lacks(needs: &[&str]) -> bool {
    let why_not = |need: &&str| match *need {
        ROOT => (!rustix::process::geteuid().is_root()).then(|| "it needs root".to_owned()),
        program => find(program).is_none().then(|| format!("{program} is not installed")),
    };
    let reasons: Vec<String> = needs.iter().filter_map(why_not).collect();
    for reason in &reasons {
        skip(reason);
    }
    !reasons.is_empty()
}

/// Reports that the running test, or a part of it, is left out.
pub fn skip(reason: &str) {
    println!("skipped: {reason}");
}

/// Looks for a program in `PATH`, and in `/usr/sbin`, which the `PATH` of an ordinary user lacks.
#[must_use]
pub fn find(program: &str) -> Option<PathBuf> {
    let system = Path::new("/usr/sbin");
    if program == "php-fpm" {
        // Debian appends the version to this name.
        let mut all = fs::read_dir(system).ok()?.flatten();
        let found = all.find(|entry| entry.file_name().to_string_lossy().starts_with(program));
        return found.map(|entry| entry.path());
    }
    let path = env::var_os("PATH").unwrap_or_default();
    let directories = env::split_paths(&path).chain([system.to_owned()]);
    directories.map(|directory| directory.join(program)).find(|file| file.is_file())
}
