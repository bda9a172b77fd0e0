//! The line of progress of commands that wait.

use crossbeam_channel::{RecvTimeoutError, bounded};
use pickbox_admin::StatusReport;
use pickbox_admin::client::Target;
use pickbox_base::text::output::Progress;

use crate::ask::with_client;

/// Runs `wait`. Meanwhile a terminal shows what the node still has to do.
pub fn with_progress<T>(target: &Target, wait: impl FnOnce() -> T) -> T {
    let mut progress = Progress::new("waiting".to_owned());
    if !progress.is_seen() {
        return wait();
    }
    std::thread::scope(|scope| {
        let (_waiting, end) = bounded::<()>(0);
        scope.spawn(move || {
            while end.recv_timeout(Progress::INTERVAL) == Err(RecvTimeoutError::Timeout) {
                // The wait itself reports a node that does not answer.
                let answer = with_client(target, |client| client.status(4 * Progress::INTERVAL));
                if let Ok(report) = answer {
                    progress.tell_text(&progress_text(&report));
                }
            }
        });
        wait()
    })
}

/// The transfer that takes longest, or how many changes are pending.
fn progress_text(report: &StatusReport) -> String {
    let longest = report
        .transfers
        .iter()
        .max_by_key(|transfer| transfer.size.saturating_sub(transfer.done_bytes));
    match (longest, report.transfers.len()) {
        (None, _) => report.verdict_line(),
        (Some(transfer), 1) => transfer.to_string(),
        (Some(transfer), count) => format!("{transfer}; {} more", count - 1),
    }
}
