//! The steps of the daemons' parts, and of the log and the network between them.

use pickbox_raft_core::log::Content;
use pickbox_store::engine::Event;
use pickbox_types::content_id::ContentId;
use pickbox_types::op::Op;

use super::features::Feature;
use super::people::lock;
use super::replicated_log::{carried, change_of, content_of};
use super::world::World;

/// Steps of one part in one round.
const STEPS_MAX: usize = 400;
/// The same for the watcher, which stays busy while it waits for a time.
const LOOKS_MAX: usize = 60;

/// A part of a daemon, or of what connects it to the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    /// The watcher takes a turn.
    Look,
    /// The engine takes a sighting.
    Hear,
    /// Its proposal goes into the log.
    Commit,
    /// It gets an entry.
    Deliver,
    /// It gets the index for its fresh reads.
    Confirm,
    /// One of its messages reaches another engine.
    Send,
    Offer,
    Fetch,
    /// A job on patches ends.
    Job,
    Sync,
    /// The engine takes a turn without an event.
    Turn,
}

impl Part {
    pub(super) const ALL: [Self; 11] = [
        Self::Look,
        Self::Hear,
        Self::Commit,
        Self::Deliver,
        Self::Confirm,
        Self::Send,
        Self::Offer,
        Self::Fetch,
        Self::Job,
        Self::Sync,
        Self::Turn,
    ];
}

impl World {
    /// One step of one part of a daemon; whether there was anything to do.
    pub(super) fn machinery(&mut self, at: usize, part: Part) -> Result<bool, String> {
        self.follow_witness()?;
        let (epoch, now) = (self.epoch, self.now_us);
        let host = &mut self.hosts[at];
        let did = match part {
            Part::Commit if !host.is_heard() => false,
            Part::Deliver if !host.hears() || host.lacks_leader => false,
            Part::Offer | Part::Fetch if host.is_cut_off => false,
            Part::Look => host.look(epoch, now).map(|()| false)?,
            Part::Hear => host.hear(now)?,
            Part::Commit => self.commit(at)?,
            Part::Deliver => {
                self.ask_for_state(at)?;
                self.hosts[at].deliver(now, self.log.entries())?
            }
            Part::Confirm => {
                host.confirm_read(now, self.log.entries())? || self.tell_left_out(at)?
            }
            Part::Send => self.send(at)?,
            Part::Offer => self.offer(at)?,
            Part::Fetch => self.fetch(at)?,
            Part::Job => self.end_job(at)?,
            Part::Sync => host.sync(now)? || host.end_scrub(now)? || host.verify_after_cut(now)?,
            Part::Turn => host.turn(now).map(|()| false)?,
        };
        if did && !matches!(part, Part::Hear | Part::Send) {
            self.tell(format!("host {at}: {part:?} ({})", self.hosts[at].next));
        }
        self.tell(String::new());
        self.collect_answers()?;
        if did {
            self.judge_filling(at)?;
        }
        Ok(did)
    }

    /// Each part of a host but a slow one does all that it can; whether the folder or the log may have changed.
    pub(super) fn round(&mut self, at: usize, slow: Option<Part>) -> Result<bool, String> {
        let mut any = false;
        for part in Part::ALL.into_iter().filter(|part| Some(*part) != slow) {
            for _ in 0..if part == Part::Look { LOOKS_MAX } else { STEPS_MAX } {
                let did = self.machinery(at, part)?;
                // Nodes keep asking each other. What has no watch is told of with every walk, changed or not.
                let recurs =
                    part == Part::Send || part == Part::Hear && self.conditions.lacks_watches();
                any |= did && !recurs;
                // Looks are not told from idle turns.
                let looks_on = part == Part::Look && slow.is_none() && self.is_watcher_busy(at);
                if !did && !looks_on {
                    break;
                }
                if part == Part::Look {
                    self.machinery(at, Part::Hear)?;
                    self.pass(1_000);
                }
            }
        }
        Ok(any)
    }

    fn is_watcher_busy(&self, at: usize) -> bool {
        self.hosts[at].takes_sightings() && !self.hosts[at].has_seen_all()
    }

    fn send(&mut self, at: usize) -> Result<bool, String> {
        let Some((to, bytes)) = self.hosts[at].up.as_mut().and_then(|up| up.messages.pop_front())
        else {
            return Ok(false);
        };
        let (from, is_heard) = (self.hosts[at].id, self.hosts[at].is_heard());
        let receiver = self.hosts.iter_mut().find(|host| host.id == to);
        match receiver.filter(|host| host.up.is_some() && host.hears() && is_heard) {
            Some(_) if self.random.per_mille(self.conditions.lost_messages) => {
                self.report.tally.note("a message is lost");
            }
            Some(receiver) => {
                receiver.give(self.now_us, Event::Peer(from, bytes))?;
                self.report.tally.note("a message is delivered");
            }
            None => self.hosts[at].tell_unreachable(self.now_us, to)?,
        }
        Ok(true)
    }

    pub(super) fn commit(&mut self, at: usize) -> Result<bool, String> {
        self.follow_witness()?;
        if !self.has_leader() {
            return Ok(false);
        }
        let Some(proposal) = self.hosts[at].up.as_mut().and_then(|up| up.proposed.take()) else {
            return Ok(false);
        };
        if self.refuse_holders(at, &proposal)? {
            return Ok(true);
        }
        let content = Content::Proposal((*proposal).clone());
        self.check_proposal(at, &content)?;
        let change = change_of(&content).filter(|_| !self.remnants.is_empty());
        self.log.append(content)?;
        change.iter().try_for_each(|change| self.check_remnants(at, change))?;
        self.note_last_entry()?;
        self.check_areas()?;
        // It is committed only because a majority has it.
        self.follow_witness()?;
        Ok(true)
    }

    /// Nothing is committed that no program ever finished, or that is ignored.
    fn check_proposal(&mut self, at: usize, proposal: &Content) -> Result<(), String> {
        let change = change_of(proposal).ok_or("a change that cannot be read")?;
        let ops: Vec<_> = change.ops.iter().map(in_short).collect();
        self.tell(format!("host {at}: proposes as {}: {ops:?}", self.log.len() + 1));
        let written = lock(&self.written);
        for (path, new) in change.ops.iter().flat_map(carried) {
            let Some(content) = content_of(&new.body) else { continue };
            let text = || String::from_utf8_lossy(new.inline.as_deref().unwrap_or_default());
            if written.secrets.contains_key(&content) {
                return Err(format!("host {at} commits an ignored file as {path}: {}", text()));
            }
            let is_restored = self.committed.contains_key(&content);
            if !is_restored && !written.may_commit(content, self.now_us) {
                let open_us = written.passed.get(&content).map(|since_us| self.now_us - since_us);
                return Err(format!(
                    "host {at} commits what nobody finished as {path}, open for {open_us:?} us: {}",
                    text()
                ));
            }
            self.committed.entry(content).or_default().get_or_insert(self.log.len());
            self.held.extend(new.inline.clone().map(|bytes| (content, bytes)));
        }
        Ok(())
    }

    fn offer(&mut self, at: usize) -> Result<bool, String> {
        let mut holders = None;
        if self.features.has(Feature::Witness) {
            if self.hosts[at].report_again(self.now_us)? {
                return Ok(true);
            }
            let peers = self.reachable_from(at).into_iter().map(|peer| self.hosts[peer].id);
            let peers: Vec<_> = peers.collect();
            holders = self.hosts[at].choose_offer(&peers);
            if holders.is_none() {
                return Ok(false);
            }
        }
        if let Some(did) = self.offer_patch(at)? {
            return Ok(did);
        }
        let Some(bytes) = self.hosts[at].offer(self.now_us, holders.clone())? else {
            return Ok(false);
        };
        let content = ContentId::of(&bytes);
        self.witness.note_holders(&holders.unwrap_or_default(), content);
        self.offered.insert(content);
        self.held.insert(content, bytes);
        Ok(true)
    }

    fn fetch(&mut self, at: usize) -> Result<bool, String> {
        if self.fetch_patched(at)? {
            return Ok(true);
        }
        let with_bytes = |content: ContentId| {
            let bytes = if content.is_tree() {
                self.find_unpatched(content)
            } else {
                self.held.get(&content).cloned().or_else(|| self.find(content))
            };
            Some((content, bytes?))
        };
        let wants = self.hosts[at].wants().into_iter();
        let Some((content, bytes)) =
            wants.filter(|it| self.is_within_reach(at, *it)).find_map(with_bytes)
        else {
            return Ok(false);
        };
        self.hosts[at].fetched(self.now_us, content, &bytes)?;
        Ok(true)
    }
}

fn in_short(op: &Op) -> String {
    let text = match op {
        Op::Create { at, new } => format!("create {} {:?}", at.path, new.body),
        Op::Replace { at, new, .. } => format!("replace {} {:?}", at.path, new.body),
        Op::Move { id, to } => format!("move {id} to {}", to.path),
        Op::Delete { id, .. } => format!("delete {id}"),
        Op::Attributes { id, attributes, .. } => {
            format!("mode {id} {:o} {:?}", attributes.mode, attributes.xattrs.lists().access)
        }
        Op::Cut(part) => {
            let paths: Vec<_> = part.steps.iter().map(|step| step.target().to_string()).collect();
            return format!(
                "cut from step {}, last {}: {}",
                part.offset,
                part.is_last,
                paths.join(" ")
            );
        }
        other => format!("{other:?}"),
    };
    text.chars().take(110).collect()
}
