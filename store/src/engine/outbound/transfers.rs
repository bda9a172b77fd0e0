//! What the content worker has reported of large contents on their way: their progress, the offers that peers refuse,
//! and the contents that this node cannot fetch.
//!
//! An *offer* brings a local file to the other nodes, and a *fetch* brings a content here. The worker retries both by
//! itself. This state lets reports say why a file waits, and tell a transfer that only needs time from one that needs a
//! person.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::history_rows::HistoryFilter;
use pickbox_types::record::{Body, Record};
use pickbox_types::transfers::{Direction, TransferCounts};

use crate::contents::message::OfferRefusal;
use crate::contents::{AdvancingOffers, FetchFailure, Ticket, TransferProgress, TransferSubject};
use crate::engine::outbound::crawl::Crawl;
use crate::index::{IndexDb, IndexError};
use crate::placed::{LocalId, Placed};

/// Bytes a second below which a transfer counts as stalled. The rate of one that has stopped sinks only slowly to zero.
const FLOWING_RATE_MIN: u64 = 256;

/// Large contents under way, and what hinders them. It has entries only for current offers and fetches.
#[derive(Debug, Default)]
pub(in crate::engine) struct Transfers {
    /// Contents that the worker is to fetch and has not brought yet.
    pub(in crate::engine) fetching: HashSet<ContentId>,
    /// What the worker last said of the transfers.
    pub(in crate::engine) progress: Vec<TransferProgress>,
    pub(in crate::engine) counts: TransferCounts,
    /// The offers that the worker last reported as only needing time.
    advancing: AdvancingOffers,
    crawl_in: Crawl,
    crawl_out: Crawl,
    /// For each offered row, why peers cannot take it.
    refused: HashMap<LocalId, BTreeMap<NodeId, OfferRefusal>>,
    /// For each fetch that has failed, the last reason.
    missing: HashMap<ContentId, FetchFailure>,
}

impl Transfers {
    /// Takes in the worker's report.
    pub(super) fn reported(
        &mut self,
        progress: Vec<TransferProgress>,
        counts: TransferCounts,
        advancing: AdvancingOffers,
        now_ms: u64,
    ) {
        self.crawl_in.note(&progress, Direction::In, now_ms);
        self.crawl_out.note(&progress, Direction::Out, now_ms);
        self.progress = progress;
        self.counts = counts;
        self.advancing = advancing;
    }

    /// The notices about transfers that have been very slow for a while.
    pub(in crate::engine) fn notices(&self, now_ms: u64) -> impl Iterator<Item = String> {
        let incoming = self.crawl_in.notice(Direction::In, now_ms);
        incoming.into_iter().chain(self.crawl_out.notice(Direction::Out, now_ms))
    }

    /// The offer of a row is over.
    pub(in crate::engine) fn offer_over(&mut self, id: LocalId) {
        self.refused.remove(&id);
    }

    /// Notes why a peer cannot take the content of a row. Returns whether the reason is new: the peer is asked again
    /// every few seconds, and a repeated answer is not worth logging.
    pub(super) fn refuse(&mut self, id: LocalId, peer: NodeId, reason: OfferRefusal) -> bool {
        self.refused.entry(id).or_default().insert(peer, reason) != Some(reason)
    }

    /// The peers that cannot take the content of a row.
    pub(super) fn refusals(&self, id: LocalId) -> impl Iterator<Item = (NodeId, OfferRefusal)> {
        let refused = self.refused.get(&id).into_iter().flatten();
        refused.map(|(peer, reason)| (*peer, *reason))
    }

    /// Whether the offer of a row only takes time. A busy peer will come to it, but a full or failing disk needs a
    /// person.
    pub(super) fn is_advancing(&self, id: LocalId, ticket: Ticket) -> bool {
        self.advancing.contains(ticket)
            && self.refusals(id).all(|(_, reason)| reason == OfferRefusal::Busy)
    }

    /// Whether an open offer needs a node that is not receiving anything. An offer is *open* once it has left the
    /// worker's queue, and its flag says whether it advances. One that is still queued is not listed, and is never
    /// stalled itself.
    pub(in crate::engine) fn is_offer_stalled(&self, ticket: Ticket) -> bool {
        self.advancing.open.get(&ticket) == Some(&false)
    }

    /// Whether all fetches only take time. While this holds, a file that waits for a content is not reported as late,
    /// however long it waits.
    pub(in crate::engine) fn is_receiving(&self) -> bool {
        let incoming =
            || self.progress.iter().filter(|transfer| transfer.direction == Direction::In);
        let flowing = || incoming().filter(|transfer| transfer.rate >= FLOWING_RATE_MIN);
        let is_sending = |peer: &NodeId| flowing().any(|transfer| transfer.peers.contains(peer));
        // The other incoming transfers are offers of peers, which the log does not name yet.
        let mut fetches = incoming().filter(|transfer| {
            matches!(transfer.subject, Some(TransferSubject::Content(content)) if self.fetching.contains(&content))
});
        // A failed fetch may need a person, and other traffic must not hide it. One that the worker was too busy to
        // take is asked for again, and is not noted in `missing`.
        self.missing.is_empty()
            // The last test holds if no fetch is listed, so a file whose fetch never begins would never be reported.
            && flowing().next().is_some()
            // Each fetch gets bytes, or waits behind another transfer from the same node. So a transfer from one node
            // cannot hide that another node has stalled.
            && fetches.all(|fetch| fetch.peers.iter().any(is_sending))
    }

    /// A content has arrived, or is not needed any more.
    pub(in crate::engine) fn fetch_over(&mut self, content: ContentId) {
        self.missing.remove(&content);
    }

    /// The contents that may be lost. A scrub reports the files that wait for them, and all members are asked for them.
    /// Failures of this node's own disk are left out, since they say nothing about whether the content is lost. The
    /// order is sorted, so that it does not depend on the hash map.
    pub(in crate::engine) fn missing(&self) -> impl Iterator<Item = ContentId> {
        // Without `NobodyReachable`, a scrub would not name the files that wait for a host that is down. It cannot get
        // a file given up by itself: that needs the answer of every member that it lacks the content.
        let is_missing =
            |why| matches!(why, FetchFailure::NobodyHasIt | FetchFailure::NobodyReachable);
        let missing: BTreeSet<_> = self
            .missing
            .iter()
            .filter(|(_, why)| is_missing(**why))
            .map(|(content, _)| *content)
            .collect();
        missing.into_iter()
    }

    /// A content could not be fetched; the worker tries again.
    pub(in crate::engine) fn fetch_waits(&mut self, content: ContentId, why: FetchFailure) {
        self.missing.insert(content, why);
    }

    /// Whether an attempt to fetch a content has failed.
    pub(in crate::engine) fn has_failed(&self, content: ContentId) -> bool {
        self.missing.contains_key(&content)
    }

    /// Why the last attempt to fetch a content has failed, if it has.
    pub(in crate::engine) fn failure_of(&self, content: ContentId) -> Option<FetchFailure> {
        self.missing.get(&content).copied()
    }

    /// Why a content is not here yet, as a text that follows a path and a colon.
    pub(in crate::engine) fn why_missing(&self, content: ContentId) -> String {
        let Some(why) = self.missing.get(&content) else {
            return format!("its content {content} is being fetched");
        };
        match why {
            FetchFailure::NobodyHasIt => {
                format!("no reachable host has its content {content}; the request will be retried")
            }
            FetchFailure::NobodyReachable => {
                format!("the hosts that may have its content {content} cannot be reached")
            }
            FetchFailure::NoSpace => {
                format!("the disk has no space for its content {content}: free some space")
            }
            FetchFailure::Disk => {
                format!(
                    "a disk error prevented storing its content {content}: check the kernel \
                     log (dmesg)"
                )
            }
            FetchFailure::Busy => format!("its content {content} is queued behind other transfers"),
        }
    }
}

/// Why a node cannot take a content, as a text that follows its name.
pub(in crate::engine) fn words(reason: OfferRefusal) -> &'static str {
    match reason {
        OfferRefusal::NoSpace => "has no space for it",
        OfferRefusal::Busy => "is busy with other transfers",
        OfferRefusal::Disk => "cannot write to its disk",
    }
}

/// The content that a record names, if it is a file.
pub(in crate::engine) fn content_of(record: Option<&Record>) -> Option<ContentId> {
    match record?.body {
        Body::File { content, .. } => Some(content),
        Body::Directory | Body::Symlink { .. } => None,
    }
}

/// The content of a file that is too large for the log.
pub(in crate::engine) fn large_content(body: &Body) -> Option<ContentId> {
    match *body {
        Body::File { content, size } if size > INLINE_BYTES_MAX => Some(content),
        _ => None,
    }
}

/// The large version of which a row is an edit, as a hint to the receivers; `None` if they have to write a new file.
///
/// With this hint, a receiver may write the new bytes into its *spare*: the file of the version before that one, which
/// it has kept. A reader from that time may still hold pages of the spare. So the hint is only given if all three
/// versions have the same permissions, or private bytes could reach that reader. The sender checks this because a
/// receiver may not have learnt of new permissions yet.
pub(in crate::engine) fn basis_of(
    index: &IndexDb,
    row: &Placed,
) -> Result<Option<ContentId>, IndexError> {
    let Some((seen, base)) = row.seen.as_ref().zip(row.base.as_ref()) else { return Ok(None) };
    let before = index.newest_history(&HistoryFilter::File(base.id), 1)?.pop();
    let both = before.zip(index.record(base.id)?);
    let has_same_rights = base.view.attributes.has_rights_of(&seen.attributes())
        // A file that has had only one version has no row in the list of old versions, and its first edit would
        // otherwise get no hint. If the row is missing for another reason, the oldest permissions go unchecked.
        && both.is_none_or(|(before, now)| now.attributes.has_rights_of(&before.attributes));
    Ok(if has_same_rights { large_content(&base.view.body) } else { None })
}
