//! The administrator: sends requests to the daemons, and has each answer judged as soon as it is given.

mod answers;
mod draws;
mod followers;
mod hooks;
mod jobs;
mod mirror_list;
mod requests;
mod session;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_store::engine::Event;
use pickbox_types::content_id::ContentId;
use pickbox_types::files::DraftId;
use pickbox_types::name::RelPath;
use pickbox_types::requests::{Answer, Freshness, Query, Request};

use self::draws::Drawer;
pub(super) use self::followers::KINDS as MIRROR_KINDS;
pub(super) use self::jobs::KINDS as JOB_KINDS;
pub(super) use self::requests::{drawn_requests, undrawn_requests};
use super::judge::Unflushed;
use super::people::{Shared, lock};
use super::world::World;

/// What the administrator remembers.
#[derive(Debug, Default)]
pub(super) struct Admin {
    /// The requests that have no answer yet, by number.
    open: BTreeMap<u64, OpenRequest>,
    last_number: u64,
    answers: Shared<VecDeque<(u64, Answer)>>,
    /// Requests that go on with an answer, as a `wait` does with a `flush`, each with its host.
    next: VecDeque<(usize, Query)>,
    locks: Vec<HeldLock>,
    /// The ids of the holds that it has heard of.
    holds: Vec<String>,
    /// The empty drafts of each host.
    drafts: Vec<(usize, DraftId)>,
    /// The ticket that got each key of `once`.
    keys: BTreeMap<[u8; 12], u64>,
    /// Whether it has told all nodes to resume.
    has_resumed_all: bool,
    /// The number of times that the log has lost entries.
    recoveries: u64,
    /// Whether it is waiting for a restore, an undo or an export.
    is_in_job: bool,
    /// What it knows of the hooks.
    hooks: hooks::HookLedger,
    /// The mirror, once it has run.
    mirror: Option<followers::MirrorHost>,
    /// The contents that must leave all disks, each with the length of the log that says so.
    forgotten: BTreeSet<(ContentId, usize)>,
}

/// A request, and the world when it was sent.
#[derive(Debug)]
struct OpenRequest {
    at: usize,
    query: Query,
    asked_us: u64,
    /// The length of the log.
    length: usize,
    /// For each host, the life of its daemon and the moves of its folder.
    hosts: Vec<(u64, u64)>,
    /// The members that the host knew.
    peers: Vec<NodeId>,
    unflushed: Option<Unflushed>,
}

/// A lock that was granted and not given back.
#[derive(Debug)]
struct HeldLock {
    path: RelPath,
    token: Index,
    /// It lasts at least until this time.
    until_us: u64,
}

impl Admin {
    /// Forgets all that it knew of the log, which has lost entries.
    pub(super) fn forget_log(&mut self) {
        let answers = self.answers.clone();
        let Self { last_number, is_in_job, .. } = *self;
        *self = Self {
            last_number,
            answers,
            is_in_job,
            hooks: self.hooks.without_log(),
            recoveries: self.recoveries + 1,
            ..Self::default()
        };
    }

    /// The requests that wait for an answer, in words.
    pub(super) fn unanswered(&self) -> impl Iterator<Item = String> {
        self.open.values().map(|open| format!("host {} owes {}", open.at, in_short(&open.query)))
    }
}

fn in_short(value: &dyn std::fmt::Debug) -> String {
    format!("{value:?}").chars().take(300).collect()
}

impl World {
    /// Sends a request that goes on with an earlier answer, or one that it draws for this host.
    pub(super) fn administer(&mut self, at: usize) -> Result<(), String> {
        if let Some((at, query)) = self.admin.next.pop_front() {
            return self.ask(at, query);
        }
        match requests::draw(self, at) {
            Some(query) => self.ask(at, query),
            None => Ok(()),
        }
    }

    /// Gives a directory a writer, or takes it away. As one request among all others, this would be too rare: the rule has
    /// to meet files that are older than it, and users who change them.
    pub(super) fn change_writer(&mut self, at: usize) -> Result<(), String> {
        let change = Drawer { world: self, at }.change_writer();
        change.map_or(Ok(()), |change| self.ask(at, Query::ChangeRules(change)))
    }

    /// Sends a request, if the daemon runs.
    pub(super) fn ask(&mut self, at: usize, query: Query) -> Result<(), String> {
        if self.hosts[at].is_down() {
            return Ok(());
        }
        self.admin.last_number += 1;
        let (number, answers) = (self.admin.last_number, self.admin.answers.clone());
        self.tell(format!("host {at}: request {number}: {}", in_short(&query)));
        self.report.tally.note(requests::name_of(&query));
        self.expect_effects(&query);
        let open = OpenRequest {
            at,
            query: query.clone(),
            asked_us: self.now_us,
            length: self.log.len(),
            hosts: (0..self.hosts.len()).map(|at| self.mishaps_of(at)).collect(),
            peers: self.log.members_at(self.hosts[at].next),
            unflushed: matches!(query, Query::Flush { .. }).then(|| self.unflushed(at)),
        };
        self.admin.open.insert(number, open);
        let reply = Box::new(move |answer| lock(&answers).push_back((number, answer)));
        let request = Request { query, freshness: Freshness::Fresh, reply };
        self.hosts[at].give(self.now_us, Event::Request(request))?;
        self.collect_answers()
    }

    fn mishaps_of(&self, at: usize) -> (u64, u64) {
        (self.hosts[at].fs.life(), lock(&self.hosts[at].people).folder_moves)
    }

    /// Judges the answers that have come. A daemon that has died since may have answered from calls that all failed.
    pub(super) fn collect_answers(&mut self) -> Result<(), String> {
        let hosts = &self.hosts;
        self.admin.open.retain(|_, open| open.hosts[open.at].0 == hosts[open.at].fs.life());
        let answers = std::mem::take(&mut *lock(&self.admin.answers));
        for (number, answer) in answers {
            let Some(open) = self.admin.open.remove(&number) else { continue };
            let told = format!("host {}: answer {number}: {}", open.at, in_short(&answer));
            self.tell(told.clone());
            self.judge_answer(&open, &answer)
                .map_err(|wrong| format!("{wrong}; {told} to {}", in_short(&open.query)))?;
        }
        Ok(())
    }
}
