//! Keeps the tests that start a program apart from those that close files.
//!
//! A child has copies of all descriptors of its parent until it calls exec. If a test in another
//! thread closes a file in that moment, the file stays open: no close is reported yet, and a lease
//! is refused.

use std::io;
use std::process::{Command, Output};
use std::sync::{Condvar, Mutex};

/// The number of [`NoForks`] that exist. A `RwLock` would block a test that needs two of them.
static HOLDERS: Mutex<usize> = Mutex::new(0);
static RELEASED: Condvar = Condvar::new();

/// While one exists, no test starts a program.
pub(crate) struct NoForks(());

impl NoForks {
    pub(crate) fn hold() -> Self {
        *HOLDERS.lock().unwrap() += 1;
        Self(())
    }
}

impl Drop for NoForks {
    fn drop(&mut self) {
        *HOLDERS.lock().unwrap() -= 1;
        RELEASED.notify_all();
    }
}

/// Runs a program while no [`NoForks`] exists.
pub(crate) fn output(command: &mut Command) -> io::Result<Output> {
    let _alone = RELEASED.wait_while(HOLDERS.lock().unwrap(), |holders| *holders > 0).unwrap();
    command.output()
}

#[test]
fn a_file_is_closed_at_once_while_other_tests_start_programs() {
    use pickbox_fs::lease::{Lease, ignore_sigio, open_for_writing};
    ignore_sigio().unwrap();
    let file = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    let reader = std::fs::File::open(&file).unwrap();
    std::thread::scope(|scope| {
        let starter = scope.spawn(|| (0..100).all(|_| output(&mut Command::new("true")).is_ok()));
        while !starter.is_finished() {
            let no_forks = NoForks::hold();
            let writer = std::fs::File::options().append(true).open(&file).unwrap();
            std::thread::yield_now();
            drop(writer);
            assert_ne!(open_for_writing(&reader), Lease::Busy);
            drop(no_forks);
            std::thread::yield_now();
        }
        assert!(starter.join().unwrap());
    });
}
