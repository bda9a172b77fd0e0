//! Follows the events of the gallery, and knows which pictures it must have.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use super::events::{self, Event, Happening};

/// A picture whose row was acknowledged.
#[derive(Clone, Copy, Debug)]
pub(super) struct Picture {
    pub(super) host: usize,
    pub(super) at: Duration,
}

/// A start of the gallery.
#[derive(Clone, Copy, Debug)]
pub(super) struct Start {
    pub(super) host: usize,
    pub(super) at: Duration,
    /// Whether no other gallery was running.
    pub(super) is_alone: bool,
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    file: PathBuf,
    offset: usize,
    starts: Vec<Start>,
    live: BTreeMap<String, Picture>,
    /// Those that a flush has acknowledged.
    flushed: BTreeSet<String>,
    /// Those that a later start has lacked.
    lost: BTreeMap<String, Picture>,
    added_since_start: usize,
}

impl Ledger {
    pub(super) fn new(file: PathBuf) -> Self {
        Self { file, ..Self::default() }
    }

    /// Reads the new events, and checks what each start has found.
    pub(super) fn follow(&mut self) {
        for Event { host, at, what } in events::read(&self.file, &mut self.offset) {
            // A frozen host goes on for a moment when it wakes up.
            let is_current = self.starts.last().is_some_and(|start| start.host == host);
            match what {
                Happening::Started { rows, damage, is_alone } => {
                    assert!(damage.is_empty(), "host {host} has started with {damage:?}");
                    for (name, picture) in self.live.extract_if(.., |it, _| !rows.contains(it)) {
                        assert!(!self.flushed.contains(&name), "{name} was flushed, and is lost");
                        self.lost.insert(name, picture);
                    }
                    self.starts.push(Start { host, at, is_alone });
                    self.added_since_start = 0;
                }
                Happening::Added(name) if is_current => {
                    self.live.insert(name, Picture { host, at });
                    self.added_since_start += 1;
                }
                Happening::Added(name) => _ = self.lost.insert(name, Picture { host, at }),
                Happening::Removing(name) => {
                    self.lost.remove(&name);
                    self.live.remove(&name);
                }
            }
        }
    }

    pub(super) fn starts(&self) -> &[Start] {
        &self.starts
    }

    pub(super) fn added_since_start(&self) -> usize {
        self.added_since_start
    }

    /// The pictures that the running gallery has.
    pub(super) fn live(&self) -> BTreeSet<String> {
        self.live.keys().cloned().collect()
    }

    /// A flush has acknowledged these.
    pub(super) fn promise(&mut self, names: BTreeSet<String>) {
        self.flushed.extend(names);
    }

    pub(super) fn take_lost(&mut self) -> BTreeMap<String, Picture> {
        std::mem::take(&mut self.lost)
    }
}
