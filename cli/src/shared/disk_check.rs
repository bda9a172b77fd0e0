//! Has a node check its disk, and waits for the result.

use pickbox_admin::Code;
use pickbox_admin::client::Target;
use pickbox_admin::table::bytes_words;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{Progress, show_json, show_text};
use pickbox_base::text::subject::advised;
use pickbox_client::StatusPoll;
use pickbox_client::ask::{Output, ask_ok};
use pickbox_types::scrub::{Findings, ScrubReport};

pub(crate) fn check(request: &str, target: &Target, output: Output) -> Result<Exit, CliError> {
    ask_ok(target.clone(), request)?;
    let (node, report) = await_report(target)?;
    match output {
        Output::Json => show_json(&report)?,
        Output::People => show_text(&advised(&for_people(&node, &report)))?,
    }
    Ok(if report.problems.count == 0 { Exit::Ok } else { Exit::Failed })
}

fn await_report(target: &Target) -> Result<(String, ScrubReport), CliError> {
    let mut progress = Progress::new("read".to_owned());
    let mut poll = StatusPoll::new(target, None);
    loop {
        let status = poll.next_report()?;
        // After a restart, a report would be that of another check.
        let Some(report) = status.scrub.filter(|_| !poll.was_interrupted()) else {
            let text = format!("{} was restarted during the check: run this again", status.node_id);
            return Err(CliError::Refused { code: Code::Unknown, text });
        };
        if report.done {
            return Ok((status.node_id, report));
        }
        progress.tell(report.bytes, None);
    }
}

fn for_people(node: &str, report: &ScrubReport) -> String {
    let ScrubReport { files, versions, bytes, skipped, absent, repaired, problems, .. } = report;
    let mut lines = Vec::new();
    for (word, Findings { count, first }) in [("repaired", repaired), ("PROBLEM", problems)] {
        lines.extend(first.iter().map(|sentence| format!("{word}: {sentence}\n")));
        let more = count.saturating_sub(u64::try_from(first.len()).unwrap_or(u64::MAX));
        lines.extend((more > 0).then(|| format!("{word}: {more} more\n")));
    }
    lines.extend((*absent > 0).then(|| {
        format!(
            "note: this host lacks {absent} of the old versions, because they were overwritten in place, removed \
             here, or are from before it joined. `pickbox restore PATH` fetches them from other hosts\n"
        )
    }));
    let (bytes, repaired, problems) = (bytes_words(*bytes), repaired.count, problems.count);
    lines.concat()
        + &format!(
            "{node}: read {files} files and {versions} old versions ({bytes}), skipped {skipped} that were changing; \
             {repaired} repaired, {problems} problems\n"
        )
}
