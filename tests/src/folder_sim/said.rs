//! What the daemons write to their log, for the story.

use std::cell::RefCell;

thread_local! {
    static SAID: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

struct Said;

impl log::Log for Said {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        SAID.with_borrow_mut(|said| said.push(format!("  log: {}", record.args())));
    }

    fn flush(&self) {}
}

/// Listens from now on, in this process. What a former run of this thread said last is forgotten.
pub(super) fn listen() {
    drop(take());
    // Who listens already goes on.
    if log::set_logger(&Said).is_ok() {
        let tells_rows = std::env::var_os("FOLDER_ROWS").is_some();
        log::set_max_level(if tells_rows {
            log::LevelFilter::Trace
        } else {
            log::LevelFilter::Debug
        });
    }
}

/// All lines since the last call, of the daemons of this thread.
pub(super) fn take() -> Vec<String> {
    SAID.take()
}
