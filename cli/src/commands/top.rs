//! `pickbox top`: shows the cluster live, with rates and the busiest paths.

use std::fmt::Write;
use std::io::{self, IsTerminal, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::client::Target;
use pickbox_admin::table::{Side, bytes_words, table};
use pickbox_admin::transfers::transfers_table;
use pickbox_admin::{ClusterVerdict, StatusReport, json};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::duration::seconds;
use pickbox_base::text::output::{OutputReader, Palette, harmless, offer, show, window};
use pickbox_base::text::subject;
use pickbox_client::ask::{self, Output};
use pickbox_client::{Session, SharedFlags};
use pickbox_support::clock;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use serde::Serialize;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM, SIGWINCH};

use crate::commands::status::exit_of;

/// The default interval in seconds.
const EVERY_S: u64 = 1;
const EVERY_MAX_S: u64 = 3600;

/// Show the hosts, rates and busiest paths live. Press q to quit. With --json it prints a line for each interval,
/// with the fields of `pickbox status --json` and `rates`.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "top")]
pub(crate) struct TopArguments {
    /// time between two updates (default 1s)
    #[argh(option, default = "EVERY_S", arg_name = "duration", from_str_fn(seconds))]
    interval: u64,

    /// measure for one interval, print the result, and exit
    #[argh(switch)]
    once: bool,
}

/// What happens in a second, as the node that is asked sees it. Each node sees every change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
struct Rates {
    changes: f64,
    file_bytes: f64,
    log_bytes: f64,
    syncs: f64,
    messages: f64,
}

/// A status report and its time.
#[derive(Debug)]
struct StatusSample {
    at: Instant,
    report: StatusReport,
}

impl StatusSample {
    fn take(target: &Target) -> Result<Self, CliError> {
        let report = ask::fetch_status(target.clone())?.advised(&subject::adviser());
        Ok(Self { at: clock::now(), report })
    }

    /// The rates since an earlier report. A node that was restarted in between counts from zero.
    fn rates_since(&self, before: &Self) -> Rates {
        let seconds = self.at.saturating_duration_since(before.at).as_secs_f64().max(0.001);
        let rate = |names: &[&str]| {
            let counts = |sample: &Self| -> u64 {
                names.iter().filter_map(|name| sample.report.counters.get(*name)).sum()
            };
            let grown = counts(self).saturating_sub(counts(before));
            f64::from(u32::try_from(grown).unwrap_or(u32::MAX)) / seconds
        };
        Rates {
            changes: rate(&["files", "deleted"]),
            file_bytes: rate(&["bytes"]),
            log_bytes: rate(&["wal_bytes"]),
            syncs: rate(&["wal_syncs"]),
            messages: rate(&["messages_sent"]),
        }
    }
}

pub(crate) fn top(arguments: &TopArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    if !(1..=EVERY_MAX_S).contains(&arguments.interval) {
        return Err(CliError::Usage(format!(
            "--interval {}s is out of range: it must be between 1s and 1h.",
            arguments.interval
        )));
    }
    let target = Session::open(shared, &[])?.target().clone();
    let every = Duration::from_secs(arguments.interval);
    let first = StatusSample::take(&target)?;
    let is_seen = io::stdin().is_terminal() && window().is_some();
    match shared.output() {
        Output::People if is_seen && !arguments.once => watch(&target, every, first),
        output => stream(&target, every, first, output, arguments.once),
    }
}

/// Prints one report after the other, for programs and files.
fn stream(
    target: &Target,
    every: Duration,
    mut before: StatusSample,
    output: Output,
    once: bool,
) -> Result<Exit, CliError> {
    loop {
        std::thread::sleep(every);
        let sample = StatusSample::take(target)?;
        let rates = sample.rates_since(&before);
        let text = match output {
            Output::Json => json_line(&sample.report, rates)?,
            Output::People if once => frame(&sample.report, rates),
            Output::People => frame(&sample.report, rates) + "\n",
        };
        if offer(text.as_bytes())? == OutputReader::Gone || once {
            return Ok(exit_of(sample.report.verdict()));
        }
        before = sample;
    }
}

fn json_line(report: &StatusReport, rates: Rates) -> Result<String, CliError> {
    #[derive(Serialize)]
    struct Line<R> {
        #[serde(flatten)]
        report: R,
        rates: Rates,
    }
    let line = json::line(&Line { report: report.as_json(), rates });
    line.map(|line| line + "\n").map_err(|error| CliError::Answer(error.to_string()))
}

/// A report as text for people.
fn frame(report: &StatusReport, rates: Rates) -> String {
    let mut text = format!("{}\n{}\n", report.verdict_text(), report.nodes_text());
    // Writing to a String cannot fail.
    let _ = writeln!(
        text,
        "each second: {:.1} changes, {} of files, {} of log, {:.1} syncs, {:.1} messages",
        rates.changes,
        whole_bytes(rates.file_bytes),
        whole_bytes(rates.log_bytes),
        rates.syncs,
        rates.messages,
    );
    if let Some(hooks) = report.hooks_text() {
        text.extend(["\n", &hooks]);
    }
    if !report.transfers.is_empty() {
        text.extend(["\n", &transfers_table(&report.transfers)]);
    }
    if !report.busiest.is_empty() {
        let head = ["BYTES IN THE LAST HOUR", "BUSIEST PATHS"].map(str::to_owned).to_vec();
        let row = |busy: &pickbox_admin::status::BusyPath| {
            vec![bytes_words(busy.bytes_per_hour), busy.path.to_string()]
        };
        let rows: Vec<_> = std::iter::once(head).chain(report.busiest.iter().map(row)).collect();
        text.push('\n');
        text.push_str(&table(&rows, &[Side::Right]));
    }
    harmless(&text)
}

fn whole_bytes(bytes: f64) -> String {
    // Fractions of a byte do not matter.
    format!("{bytes:.0}").parse().map_or_else(|_| "much".to_owned(), bytes_words)
}

/// The terminal while the cluster is shown on it: a screen of its own, and keys without a newline. When this is
/// dropped, the terminal is as before.
struct Screen {
    former: Termios,
    /// Whether a signal to end has come.
    ended: Arc<AtomicBool>,
}

impl Screen {
    const ENTER: &[u8] = b"\x1b[?1049h\x1b[?25l";
    const LEAVE: &[u8] = b"\x1b[?25h\x1b[?1049l";

    fn open() -> Result<Self, CliError> {
        let former = tcgetattr(io::stdin()).map_err(terminal)?;
        let ended = Arc::new(AtomicBool::new(false));
        for signal in [SIGINT, SIGTERM, SIGHUP] {
            signal_hook::flag::register(signal, Arc::clone(&ended)).map_err(terminal)?;
        }
        // The signal only has to end the pause: the next frame has the new size.
        signal_hook::flag::register(SIGWINCH, Arc::default()).map_err(terminal)?;
        let mut raw = former.clone();
        raw.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
        tcsetattr(io::stdin(), OptionalActions::Flush, &raw).map_err(terminal)?;
        let screen = Self { former, ended };
        show(Self::ENTER)?;
        Ok(screen)
    }

    /// Shows as much of a frame as fits.
    fn draw(text: &str, verdict: ClusterVerdict) -> Result<(), CliError> {
        let Some((rows, columns)) = window() else { return Ok(()) };
        let mut frame = "\x1b[H".to_owned();
        let lines = text.lines().flat_map(|line| fitted(line, columns));
        for (number, line) in lines.take(rows.saturating_sub(1)).enumerate() {
            let line = if number == 0 { coloured(&line, verdict) } else { line };
            frame.extend([&line, "\x1b[K\r\n"]);
        }
        frame.push_str("\x1b[J");
        show(frame.as_bytes())
    }

    /// Pauses. Returns whether the user, or a signal, wants to end.
    fn rest(&self, until: Instant) -> Result<bool, CliError> {
        loop {
            let left = until.saturating_duration_since(clock::now());
            if self.ended.load(Ordering::Acquire) {
                return Ok(true);
            }
            let stdin = io::stdin();
            let mut keys = [PollFd::new(&stdin, PollFlags::IN)];
            let patience =
                Timespec::try_from(left).map_err(|_| terminal(io::ErrorKind::InvalidInput))?;
            match poll(&mut keys, Some(&patience)) {
                Ok(0) => return Ok(false),
                Ok(_) => {}
                Err(rustix::io::Errno::INTR) => return Ok(self.ended.load(Ordering::Acquire)),
                Err(errno) => return Err(terminal(errno)),
            }
            let mut key = [0];
            // The end of the input is an end too.
            if stdin.lock().read(&mut key).map_err(terminal)? == 0
                || b"qQ\x1b\x03\x04".contains(&key[0])
            {
                return Ok(true);
            }
        }
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // Errors cannot be shown any more.
        let _ = show(Self::LEAVE);
        let _ = tcsetattr(io::stdin(), OptionalActions::Flush, &self.former);
    }
}

fn terminal(error: impl Into<io::Error>) -> CliError {
    CliError::local("Cannot use the terminal")(error.into())
}

/// Fits a line into the terminal. Sentences are wrapped, since the command that helps stands at their end.
/// Tables and figures, which have two spaces in a row, are cut.
fn fitted(line: &str, columns: usize) -> Vec<String> {
    const INDENT: &str = "    ";
    let is_sentence = !line.trim_start().contains("  ") || is_reason(line);
    if !is_sentence || columns <= 2 * INDENT.len() {
        return vec![line.chars().take(columns).collect()];
    }
    let start = line.len() - line.trim_start().len();
    let (indent, words) = line.split_at(start);
    let (mut lines, mut last) = (Vec::new(), indent.to_owned());
    for word in words.split(' ') {
        let mut word: Vec<char> = word.chars().collect();
        let is_first = last.trim().is_empty();
        if !is_first && last.chars().count() + 1 + word.len() > columns {
            lines.push(std::mem::replace(&mut last, INDENT.to_owned()));
        } else if !is_first {
            last.push(' ');
        }
        // A path may be wider than the terminal.
        while last.chars().count() + word.len() > columns {
            let rest = word.split_off(columns.saturating_sub(last.chars().count()).min(word.len()));
            last.extend(word);
            lines.push(std::mem::replace(&mut last, INDENT.to_owned()));
            word = rest;
        }
        last.extend(word);
    }
    lines.push(last);
    lines
}

/// Whether this is one of the reasons below the verdict.
fn is_reason(line: &str) -> bool {
    line.strip_prefix("  ").is_some_and(|rest| !rest.starts_with(' '))
}

/// The line with its verdict in colour.
fn coloured(line: &str, verdict: ClusterVerdict) -> String {
    let (word, palette) = (verdict.to_string(), Palette::of_output());
    let Some(rest) = line.strip_prefix(&word) else { return line.to_owned() };
    let word = match verdict {
        ClusterVerdict::Ok => palette.good(&word),
        ClusterVerdict::Degraded => palette.warning(&word),
        ClusterVerdict::NoQuorum => palette.bad(&word),
    };
    word + rest
}

/// Shows the cluster on a terminal until the user ends it. A node that does not answer is asked again: its
/// failure may be what the user wants to see.
fn watch(target: &Target, every: Duration, first: StatusSample) -> Result<Exit, CliError> {
    let screen = Screen::open()?;
    let mut last = first;
    let mut text = frame(&last.report, Rates::default());
    loop {
        Screen::draw(&text, last.report.verdict())?;
        if screen.rest(clock::now() + every)? {
            return Ok(exit_of(last.report.verdict()));
        }
        match StatusSample::take(target) {
            Ok(sample) => {
                text = frame(&sample.report, sample.rates_since(&last));
                last = sample;
            }
            Err(error) => {
                text = format!(
                    "{error}\n\nRetrying. This is the last known state:\n\n{}",
                    frame(&last.report, Rates::default())
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Source: a terminal of 80 columns, which cut off `pickbox approve`.
    #[test]
    fn the_end_of_a_reason_is_shown() {
        let reason =
            "  node3: 2 changes wait (a  b: held): `pickbox why PATH` tells what to do about them";
        for columns in [20, 40, 80, 200] {
            let lines = fitted(reason, columns);
            assert!(lines.iter().all(|line| line.chars().count() <= columns), "{lines:?}");
            let whole = lines.join(" ").split_whitespace().collect::<Vec<_>>().join(" ");
            assert!(whole.ends_with("about them") && whole.contains("PATH`"), "{whole}");
        }
        let row = "node1  leader  18204  ok";
        assert_eq!(fitted(row, 10), ["node1  lea"]);
        let long = fitted(&format!("  n: {}", "x".repeat(50)), 20);
        assert_eq!(long.concat().matches('x').count(), 50);
        assert_eq!(fitted("", 80), [""]);
    }

    #[test]
    fn rates_are_of_a_second_and_never_negative() {
        let report = |changes: u64| {
            let json = serde_json::json!({
                "verdict": "ok", "reasons": [], "node_id": "node1", "cluster_id": "", "version": "",
                "role": "leader", "is_removed": false, "is_changing": false, "leader_id": "node1",
                "term": 1, "commit_index": 1, "applied_index": 1, "placed_index": 1, "pending": 0,
                "pending_parts": { "unread_bytes": 0, "dirty": 0, "undecided": 0, "unplaced": 0,
                    "held": 0, "blocked": 0, "open": 0 },
                "waiting": [], "alarms": [], "conflicts": 0, "root_digest": "", "members": [],
                "nodes": [], "counters": { "files": changes, "deleted": 0, "bytes": 1000 * changes },
            });
            serde_json::from_value::<StatusReport>(json).unwrap()
        };
        let start = clock::now();
        let sample = |at: u64, changes| StatusSample {
            at: start + Duration::from_secs(at),
            report: report(changes),
        };
        let rates = sample(4, 30).rates_since(&sample(2, 10));
        assert_eq!((rates.changes, rates.file_bytes), (10.0, 10_000.0));
        assert_eq!(
            sample(4, 0).rates_since(&sample(2, 10)),
            Rates::default(),
            "it was started anew"
        );
        let text = frame(&sample(0, 0).report, rates);
        assert!(text.contains("each second: 10.0 changes, 10 kB of files, 0 B of log"), "{text}");
        let line = json_line(&sample(0, 0).report, rates).unwrap();
        let line: serde_json::Value = serde_json::from_str(&line).unwrap();
        assert_eq!((&line["verdict"], &line["rates"]["changes"]), (&"ok".into(), &10.0.into()));
    }
}
