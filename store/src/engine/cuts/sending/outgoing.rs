//! One cut on its way to the log: which of its files a majority holds, and which of its steps the log has.
//!
//! A cut is proposed only when a majority holds each of its files, so that it survives the loss of this host. Until
//! then each file has an *offer*, by which the peers fetch it, and which also computes its hash. The steps then go to
//! the log in *parts*, one to an entry, and take effect together with the last.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_types::content_id::ContentId;
use pickbox_types::cut_part::{CutPart, first_part};
use pickbox_types::files::Step;
use pickbox_types::name::RelPath;
use pickbox_types::op::{Incoming, Op};
use pickbox_types::record::Body;
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;

use crate::contents::{Quorum, Ticket, UNREADABLE};
use crate::engine::clients::pending_transactions::Part;
use crate::engine::cuts::sealed::{CutContent, CutFile, SealedCut, SendFailure};

/// A cut that is being sent.
#[derive(Debug)]
pub(super) struct OutgoingCut {
    pub(super) directory: RelPath,
    /// The entry that granted the writer's lock. The log refuses the cut if another turn has begun.
    token: Index,
    /// When the directory last stood still, if that is known. The last entry bears this time.
    paused_ms: Option<u64>,
    /// Counts the cuts of this run, so that a part of an abandoned cut of the same turn is not taken for one of this.
    number: u64,
    /// An offered file has the placeholder [`UNREADABLE`] as its content, until its offer has told the hash.
    steps: Vec<Step<Incoming>>,
    /// Operations that preserve the cut before this one in the history, as before a mass deletion. They go into the
    /// entry of the last part, so that the loss cannot take effect without them.
    companions: Vec<Op>,
    /// The number of steps that the log has collected.
    collected: usize,
    offers: BTreeMap<Ticket, CutOffer>,
    /// The offers that no majority holds.
    awaited: BTreeSet<Ticket>,
    /// For some awaited offers, the nodes that have no room for them.
    full_nodes: BTreeMap<Ticket, BTreeSet<NodeId>>,
    /// The hashes of the offers, as far as they are known.
    contents: BTreeSet<ContentId>,
    /// Whether its last part was in a proposal. From then on it may take effect even if this host gives it up.
    is_proposed: bool,
    failure: Option<SendFailure>,
}

/// An offered file of a cut.
#[derive(Debug)]
struct CutOffer {
    /// The position of its step in the cut.
    step: usize,
    /// The change time in the pause, of a file that is read in the folder instead of a copy. The content worker misses a
    /// write after which the mtime was restored, but this shows it.
    ctime: Option<Time>,
    /// Whether the offer is a patch, so that the step has the version already.
    is_patch: bool,
    /// The last majority that held it. It is empty until there was one.
    holders: Vec<NodeId>,
}

/// The next entry of a cut.
#[derive(Debug)]
pub(in crate::engine) struct CutEntry {
    pub(in crate::engine) ops: Vec<Op>,
    /// The nodes that the leader checks for a majority.
    pub(in crate::engine) holders: Option<BTreeSet<NodeId>>,
    /// The time of the pause, if the cut takes effect with this entry.
    pub(in crate::engine) wall_ms: Option<u64>,
}

impl OutgoingCut {
    /// Calls `offer` for each file whose bytes are not in its step.
    pub(super) fn new(
        cut: SealedCut,
        number: u64,
        mut offer: impl FnMut(RelPath, &CutFile) -> Ticket,
    ) -> Self {
        let SealedCut { directory, token, paused_ms, steps: sealed, companions } = cut;
        let mut offers = BTreeMap::new();
        let mut steps = Vec::with_capacity(sealed.len());
        for (step, sealed) in sealed.into_iter().enumerate() {
            // An empty file has nothing to fetch, and travels in its step.
            if let Step::Put { path, content: CutContent::File(file) } = &sealed
                && file.stat.size > 0
            {
                // The service cannot write to a copy, so only a file that is read in the folder needs this check.
                let ctime = file.copy.is_none().then_some(file.stat.ctime);
                offers.insert(
                    offer(path.clone(), file),
                    CutOffer { step, ctime, is_patch: file.patched.is_some(), holders: Vec::new() },
                );
            }
            steps.push(sealed.map(|content| match content {
                CutContent::Here(new) => new,
                CutContent::File(CutFile {
                    patched: Some((content, size)), attributes, ..
                }) => Incoming { body: Body::File { size, content }, attributes, inline: None },
                CutContent::File(CutFile { stat: Stat { size, .. }, attributes, .. }) => {
                    let inline = (size == 0).then(Vec::new);
                    let content = inline.as_deref().map_or(UNREADABLE, ContentId::of);
                    Incoming { body: Body::File { size, content }, attributes, inline }
                }
            }));
        }
        Self {
            directory,
            token,
            paused_ms,
            number,
            steps,
            companions,
            collected: 0,
            awaited: offers.keys().copied().collect(),
            offers,
            full_nodes: BTreeMap::new(),
            contents: BTreeSet::new(),
            is_proposed: false,
            failure: None,
        }
    }

    pub(super) fn tickets(&self) -> impl DoubleEndedIterator<Item = Ticket> {
        self.offers.keys().copied()
    }

    /// The offers in the order in which to end them: the newest first, or each end would open one that is still queued.
    pub(super) fn tickets_to_end(&self) -> impl Iterator<Item = Ticket> {
        self.tickets().rev()
    }

    pub(super) fn has_offer(&self, ticket: Ticket) -> bool {
        self.offers.contains_key(&ticket)
    }

    /// Whether a part is of this cut: of the same turn (`token`), and not of an abandoned cut of that turn (`number`).
    /// Counting another cut's part would make this one skip steps, or seem to be in the log.
    pub(super) fn has_part(&self, part: &CutPart) -> bool {
        (self.token, self.number) == (part.token, part.number)
    }

    pub(super) fn is_proposed(&self) -> bool {
        self.is_proposed
    }

    /// Whether its next part can be proposed. An awaited file could be lost with this host, and its step may still have
    /// the placeholder. A spoiled cut would be a state that never existed.
    pub(super) fn is_ready(&self) -> bool {
        self.awaited.is_empty() && self.failure.is_none()
    }

    pub(super) fn failure(&self) -> Option<&SendFailure> {
        self.failure.as_ref()
    }

    /// The awaited offers that nodes have refused for lack of room, with those nodes.
    pub(super) fn full_nodes(&self) -> &BTreeMap<Ticket, BTreeSet<NodeId>> {
        &self.full_nodes
    }

    /// Notes that a majority holds a file, which had this `stat` when it was read, and enters its hash into its step.
    pub(super) fn held(&mut self, ticket: Ticket, part: &Part, stat: &Stat) {
        let Some(offer) = self.offers.get_mut(&ticket) else { return };
        let Some(Step::Put { content: new, .. }) = self.steps.get_mut(offer.step) else { return };
        let sent = Body::File { size: part.size, content: part.content };
        // The offer of a patch tells the hash of the patch, but the step has to name the version that it leads to.
        let body = if offer.is_patch { new.body.clone() } else { sent };
        let is_first = offer.holders.is_empty();
        // Bytes that were written after the pause would make the cut a state that never existed. The first report is
        // checked by the change time, and later ones against the first.
        let is_as_sealed = if is_first {
            offer.ctime.is_none_or(|ctime| ctime == stat.ctime)
        } else {
            new.body == body
        };
        if !is_as_sealed {
            return self.spoil(ticket);
        }
        new.body = body;
        offer.holders = part.holders.iter().copied().collect();
        self.awaited.remove(&ticket);
        self.full_nodes.remove(&ticket);
        // Another offer keeps the same content on the peers, so this one is not needed. That is checked only at the
        // first report: at a later one, the offer would find its own hash, and the content would lose its only offer.
        // The caller sees that the ticket is gone, and ends the offer.
        if is_first && !self.contents.insert(part.content) {
            self.offers.remove(&ticket);
        }
    }

    /// Notes that no majority holds a file any more. No further part is proposed until one does.
    pub(super) fn await_again(&mut self, ticket: Ticket) {
        self.awaited.insert(ticket);
    }

    /// Waits again for the files whose holders are no majority now that the members have changed.
    pub(super) fn regroup(&mut self, quorum: &Quorum) {
        let short = self
            .offers
            .iter()
            .filter(|(_, offer)| !quorum.satisfied(|node| offer.holders.contains(&node)));
        self.awaited.extend(short.map(|(ticket, _)| *ticket));
    }

    /// Notes that a node has no room for a file. That matters only while the file lacks its majority.
    pub(super) fn note_full(&mut self, ticket: Ticket, node: NodeId) {
        if self.awaited.contains(&ticket) {
            self.full_nodes.entry(ticket).or_default().insert(node);
        }
    }

    /// Fails the whole cut, because a file has changed or cannot be read. Without that file it would not be a true
    /// state. The ticket must be one of its offers, which the callers have checked: any other would clear the failure.
    pub(super) fn spoil(&mut self, ticket: Ticket) {
        let step = self.offers.get(&ticket).and_then(|offer| self.steps.get(offer.step));
        self.failure = step.map(|step| SendFailure::File(step.target().clone()));
    }

    /// Notes that the log has collected a part.
    pub(super) fn advance(&mut self, part: &CutPart) {
        self.collected += part.steps.len();
    }

    /// The entry with the first steps that the log lacks.
    pub(super) fn next_entry(&mut self, quorum: &Quorum) -> CutEntry {
        let rest = self.steps.get(self.collected..).unwrap_or_default();
        let steps = first_part(rest).to_vec();
        let is_last = steps.len() == rest.len();
        let offset = u32::try_from(self.collected).unwrap_or(u32::MAX);
        let directory = self.directory.clone();
        let token = self.token;
        let number = self.number;
        let mut ops = vec![Op::Cut(CutPart { directory, token, number, offset, steps, is_last })];
        // An earlier part changes no file, so the leader has no holders to check, and it needs no time.
        if !is_last {
            return CutEntry { ops, holders: None, wall_ms: None };
        }
        self.is_proposed = true;
        ops.extend(self.companions.iter().cloned());
        CutEntry { ops, holders: self.holders(quorum), wall_ms: self.paused_ms }
    }

    /// The holders that the proposal names, for the leader to check against the present members: those that have all
    /// files. Each file has a majority, but it need not be the same one. If the common holders are too few, the
    /// smallest majority stands for all. `None` if nothing was offered.
    fn holders(&self, quorum: &Quorum) -> Option<BTreeSet<NodeId>> {
        let all = || self.offers.values().map(|offer| &offer.holders);
        // The holders of any file would do while the members stay the same. The smallest set has the fewest to spare,
        // so the leader is likeliest to refuse it after a change of members. That is no proof for the other files.
        let fewest: BTreeSet<_> =
            all().min_by_key(|holders| holders.len())?.iter().copied().collect();
        let mut common = fewest.clone();
        common.retain(|node| all().all(|holders| holders.contains(node)));
        // Naming too few would get a sound cut refused each time. The leader then checks only the holders of one file.
        // The others are checked here, by `regroup`, when this node learns of new members.
        Some(if quorum.satisfied(|node| common.contains(&node)) { common } else { fewest })
    }
}
