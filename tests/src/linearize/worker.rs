//! One client: it asks one node, and remembers what it was told.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use pickbox_admin::Code;
use pickbox_admin::files::Terms;
use pickbox_admin::files::client::{Client, FileError};
use pickbox_admin::node::Freshness;
use pickbox_raft_core::ids::Index;
use pickbox_support::clock;
use pickbox_types::content_id::ContentId;
use pickbox_types::files::Expect;
use pickbox_types::name::RelPath;

use super::history::{Change, Expected, Operation, Outcome, Version};
use crate::cluster::Door;
use crate::raft_sim::Random;

/// A lock ends long after a client has given it back.
const LOCK: Duration = Duration::from_mins(1);
/// Pause after a node did not answer.
const PAUSE: Duration = Duration::from_millis(20);

/// What all clients have in common.
#[derive(Debug)]
pub(super) struct Task {
    /// When time began.
    pub begun: Instant,
    /// How many operations are still to be begun.
    pub left: AtomicU64,
    /// Files that they share.
    pub keys: u16,
}

/// What a client did, by name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Stat,
    Read,
    Put,
    PutIfVersion,
    Delete,
    Lock,
}

/// A client and its memory.
#[derive(Debug)]
pub(super) struct Worker<'a> {
    task: &'a Task,
    client: Client,
    random: Random,
    /// Distinguishes its contents from those of others.
    number: usize,
    count: u64,
    /// What it last saw of each file.
    seen: HashMap<u16, Version>,
    pub history: Vec<(Kind, Operation)>,
}

/// The number by which a content is known.
fn known_as(content: ContentId) -> u64 {
    let (first, _) = content.0.split_at(8);
    first.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

fn path(key: u16) -> RelPath {
    RelPath::new(format!("shared/{key}")).expect("a path")
}

impl<'a> Worker<'a> {
    pub(super) fn new(task: &'a Task, door: &Door, number: usize, seed: u64) -> Self {
        let mut client = Client::new(vec![door.address.into()]);
        // One try each: what comes of it is to be seen.
        client.patience = Duration::ZERO;
        let number_wide = u64::try_from(number).expect("few");
        Self {
            task,
            client,
            random: Random::new(seed.wrapping_add(number_wide.wrapping_mul(0x9e37_79b9))),
            number,
            count: 0,
            seen: HashMap::new(),
            history: Vec::new(),
        }
    }

    /// Works until enough is begun by all together.
    pub(super) fn run(mut self) -> Vec<(Kind, Operation)> {
        let begin = |left: u64| left.checked_sub(1);
        while self.task.left.try_update(Ordering::Relaxed, Ordering::Relaxed, begin).is_ok() {
            let key = u16::try_from(self.random.below(self.task.keys.into())).expect("few");
            match self.random.below(100) {
                0..50 => self.stat(key),
                50..60 => self.read(key),
                60..80 => self.put(key, Expected::Any, None),
                80..93 => self.put_if_version(key),
                93..98 => self.delete(key),
                _ => self.lock(key),
            }
        }
        self.history
    }

    fn now(&self) -> u64 {
        let since = clock::now().saturating_duration_since(self.task.begun);
        u64::try_from(since.as_nanos()).expect("not for centuries")
    }

    fn note(&mut self, kind: Kind, key: u16, begun: u64, outcome: Outcome) {
        let operation = Operation { key, begun, ended: self.now(), outcome };
        self.history.push((kind, operation));
        if outcome == Outcome::Refused || matches!(outcome, Outcome::Unknown(_)) {
            std::thread::sleep(PAUSE);
        }
    }

    fn stat(&mut self, key: u16) {
        let begun = self.now();
        let outcome = match self.client.stat(&path(key), Freshness::Fresh) {
            Ok(answer) => {
                let seen = answer.entry.and_then(|entry| {
                    let content = ContentId::parse_hex(&entry.sha256?)?;
                    Some(Version { index: entry.version, content: known_as(content) })
                });
                Outcome::Read { at: answer.index, seen }
            }
            Err(_) => Outcome::Refused,
        };
        if let Outcome::Read { seen: Some(version), .. } = outcome {
            self.seen.insert(key, version);
        }
        self.note(Kind::Stat, key, begun, outcome);
    }

    /// All bytes of the version that was current, which the client compares with its SHA-256.
    fn read(&mut self, key: u16) {
        let (begun, mut content) = (self.now(), Vec::new());
        let got = self.client.get(&path(key), Freshness::Fresh, &mut content, &mut |_, _| {});
        let outcome = match got {
            Ok(opened) => {
                let (index, content) = (opened.version.get(), known_as(ContentId::of(&content)));
                Outcome::Read { at: opened.index.get(), seen: Some(Version { index, content }) }
            }
            Err(FileError::Damaged(why)) => panic!("{}: {why}", path(key)),
            Err(_) => Outcome::Refused,
        };
        self.note(Kind::Read, key, begun, outcome);
    }

    fn put(&mut self, key: u16, expected: Expected, token: Option<u64>) {
        self.count += 1;
        let mut text = format!("client {} writes {} to {key}\n", self.number, self.count);
        // Most are small; some are too long for an entry of the log and have a way of their own.
        if self.random.per_mille(10) {
            text = text.repeat(1_500);
        }
        let content = Some(known_as(ContentId::of(text.as_bytes())));
        let change = Change { content, expected, token };
        let kind = if expected == Expected::Any { Kind::Put } else { Kind::PutIfVersion };
        self.change(kind, key, change, |client, path, terms| {
            client.put(path, terms, &mut text.as_bytes(), &mut |_| {})
        });
    }

    fn put_if_version(&mut self, key: u16) {
        if self.random.per_mille(700) {
            // Else it says what it remembers, which is old by now as a rule.
            self.stat(key);
        }
        let expected =
            self.seen.get(&key).map_or(Expected::Absent, |seen| Expected::Version(seen.index));
        self.put(key, expected, None);
    }

    fn delete(&mut self, key: u16) {
        let change = Change { content: None, expected: Expected::Any, token: None };
        self.change(Kind::Delete, key, change, Client::delete);
    }

    fn change(
        &mut self,
        kind: Kind,
        key: u16,
        change: Change,
        work: impl FnOnce(&mut Client, &RelPath, Terms) -> Result<Index, FileError>,
    ) {
        let expect = match change.expected {
            Expected::Any => None,
            Expected::Absent => Some(Expect::Absent),
            Expected::Version(index) => Some(Expect::Version(Index::new(index))),
        };
        let terms = Terms { expect, tokens: change.token.map(Index::new).into_iter().collect() };
        let begun = self.now();
        let outcome = match work(&mut self.client, &path(key), terms) {
            Ok(index) => Outcome::Changed { index: index.get(), change },
            Err(error) if error.has(Code::Conflict) => Outcome::Conflict(change.expected),
            Err(error) if error.is_unknown() => Outcome::Unknown(change),
            Err(_) => Outcome::Refused,
        };
        match (outcome, change.content) {
            (Outcome::Changed { index, .. }, Some(content)) => {
                self.seen.insert(key, Version { index, content });
            }
            _ => drop(self.seen.remove(&key)),
        }
        self.note(kind, key, begun, outcome);
    }

    /// Takes a lock, writes under it, and gives it back.
    fn lock(&mut self, key: u16) {
        let (begun, since) = (self.now(), clock::now());
        let Ok(token) = self.client.lock(&path(key), LOCK, None) else {
            return self.note(Kind::Lock, key, begun, Outcome::Refused);
        };
        self.put(key, Expected::Any, Some(token.get()));
        let until = self.client.unlock(&path(key), token);
        let is_held = clock::now().saturating_duration_since(since) < LOCK / 2;
        let outcome = match until {
            Ok(until) if is_held => Outcome::Held { token: token.get(), until: until.get() },
            _ => Outcome::Refused,
        };
        self.note(Kind::Lock, key, begun, outcome);
    }
}
