//! What the gallery has told its clients, on all hosts: a file of JSON lines that no fault touches.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

/// One line.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Event {
    pub(super) host: usize,
    pub(super) at: Duration,
    pub(super) what: Happening,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Happening {
    /// The gallery has started, and found this.
    Started { rows: BTreeSet<String>, damage: Vec<String>, is_alone: bool },
    /// The row of a picture is committed.
    Added(String),
    /// Its row will be deleted.
    Removing(String),
}

/// A clock that all processes share.
pub(super) fn now() -> Duration {
    clock_gettime(ClockId::Monotonic).try_into().unwrap_or_default()
}

pub(super) fn append(file: &Path, host: usize, what: Happening) {
    let line = serde_json::to_string(&Event { host, at: now(), what }).expect("JSON") + "\n";
    let file = File::options().append(true).create(true).open(file);
    file.and_then(|mut file| file.write_all(line.as_bytes())).expect("the events");
}

/// The whole lines from the byte `offset` on, which moves behind them.
pub(super) fn read(file: &Path, offset: &mut usize) -> Vec<Event> {
    let text = fs::read_to_string(file).unwrap_or_default();
    let lines = text[*offset..].split_inclusive('\n').filter(|line| line.ends_with('\n'));
    let parse = |line: &str| {
        *offset += line.len();
        serde_json::from_str(line).expect("an event")
    };
    lines.map(parse).collect()
}
