//! `pickbox transfers`, and the line of progress of commands that wait.

use argh::{ArgsInfo, FromArgs};
use crossbeam_channel::{RecvTimeoutError, bounded};
use pickbox_admin::client::Target;
use pickbox_admin::transfers::transfers_table;
use pickbox_admin::{Code, StatusReport};

use crate::client::ask::{fetch_status, with_client};
use crate::client::{Session, SharedFlags};
use crate::exit::{CliError, Exit};
use crate::text::output::{Progress, show, show_json};

/// Show the large files that this node is sending or receiving. Each line has the progress, the rate, the time left
/// and the other nodes.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "transfers")]
pub(crate) struct TransfersArguments {}

pub(crate) fn transfers(shared: &SharedFlags) -> Result<Exit, CliError> {
    let StatusReport { transfers, node_id, version, counters, .. } =
        fetch_status(Session::open(shared, &[])?.target())?;
    if !counters.contains_key("transfers") {
        let text = format!("{node_id} runs version {version}, which does not report its transfers");
        return Err(CliError::Refused { code: Code::Unsupported, text });
    }
    if shared.json {
        show_json(&transfers)?;
    } else if transfers.is_empty() {
        show(format!("{node_id} is not sending or receiving any large file.\n").as_bytes())?;
    } else {
        show(transfers_table(&transfers).as_bytes())?;
    }
    Ok(Exit::Ok)
}

/// Runs `wait`. Meanwhile a terminal shows what the node still has to do.
pub(crate) fn with_progress<T>(target: &Target, wait: impl FnOnce() -> T) -> T {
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
