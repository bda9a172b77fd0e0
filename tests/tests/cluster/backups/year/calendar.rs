//! Lets days pass for the daemons, by `calendar.c`. All other programs keep the real time.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use pickbox_support::clock;

/// Room for ten years.
const TABLE_BYTES: u64 = 4096 * 8;
/// A midnight is announced so long before, so that no daemon has seen a file with a later time.
const NOTICE: Duration = Duration::from_millis(50);

pub(super) struct Calendar {
    table: File,
    /// The words before the command of a daemon.
    pub(super) launcher: Vec<String>,
}

impl Calendar {
    pub(super) fn new(directory: &Path) -> Self {
        let [source, library, path] =
            ["calendar.c", "calendar.so", "midnights"].map(|it| directory.join(it));
        fs::write(&source, include_str!("calendar.c")).unwrap();
        let mut compiler = Command::new("cc");
        compiler
            .args(["-shared", "-fPIC", "-O2", "-Wall", "-Wextra", "-Werror", "-o"])
            .args([&library, &source]);
        assert!(
            compiler.arg(format!("-DTABLE=\"{}\"", path.display())).status().unwrap().success()
        );
        let table = File::create(path).unwrap();
        table.set_len(TABLE_BYTES).unwrap();
        let launcher = vec!["env".to_owned(), format!("LD_PRELOAD={}", library.display())];
        let mut calendar = Self { table, launcher };
        calendar.next_day();
        calendar
    }

    pub(super) fn next_day(&mut self) {
        let midnight = i64::try_from((clock::wall() + NOTICE).as_nanos()).unwrap();
        self.table.write_all(&midnight.to_ne_bytes()).unwrap();
        // The times of files lag by up to a tick of the kernel.
        std::thread::sleep(2 * NOTICE);
    }
}
