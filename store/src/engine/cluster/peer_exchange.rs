//! Sends requests to the engines of other nodes, and hands their requests and responses to the parts that they concern.
//!
//! A request carries a number, which its responses repeat. Messages may be lost, so a sender repeats a question until
//! it is answered. A node that cannot answer truthfully yet therefore just stays silent. A person's decision about a
//! hold is not repeated: a second one would be told that there is no such hold.

use pickbox_raft_core::ids::NodeId;
use pickbox_types::requests::{Answer, HoldChoice};

use crate::engine::cluster::latency_tracker::FOLLOWS;
use crate::engine::cluster::peer_requests::{PeerRequest, PeerResponse, QUESTIONS_VERSION};
use crate::engine::deletions::rejections::Decider;
use crate::engine::fatal::Fatal;
use crate::engine::outbound::bulk_pace::PACES;
use crate::engine::peer_message::PeerMessage;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;

impl Engine {
    /// Sends a request to another node. The responses repeat `number`.
    pub(in crate::engine) fn ask_peer(
        &mut self,
        to: NodeId,
        number: u64,
        question: PeerRequest,
    ) -> Result<(), Fatal> {
        let version = QUESTIONS_VERSION;
        self.send_to_peer(to, &PeerMessage::Ask { version, number, question })
    }

    /// Sends a response to another node. `bounded` cuts its lists and texts, so that it fits into a message.
    pub(in crate::engine) fn respond_to_peer(
        &mut self,
        to: NodeId,
        number: u64,
        told: PeerResponse,
    ) -> Result<(), Fatal> {
        let version = QUESTIONS_VERSION;
        let told = told.bounded();
        self.send_to_peer(to, &PeerMessage::Tell { version, number, told })
    }

    /// Answers the request of another node.
    pub(in crate::engine) fn asked(
        &mut self,
        from: NodeId,
        version: u8,
        number: u64,
        question: &PeerRequest,
    ) -> Result<(), Fatal> {
        if version != QUESTIONS_VERSION {
            // The request may mean something else in that version. Only an asker that also reads this node's version
            // sees the answer; `told` below would drop it.
            return self.respond_to_peer(from, number, PeerResponse::Unknown);
        }
        // A *hold* is a set of changes that await approval. The person who decides may be on another node.
        let decider = |hold: &str| Decider::Peer { from, number, hold: hold.to_owned() };
        let told = match question {
            PeerRequest::Placed { index, below } => self.placed_for(from, number, *index, below)?,
            PeerRequest::Why { path } => PeerResponse::Why(Box::new(self.facts_of(path)?)),
            PeerRequest::Contents { contents } => match self.lacks(contents)? {
                Some(told) => told,
                // This node cannot know yet what it has, and a wrong "lacks" could make a content count as lost. The
                // other node repeats the request.
                None => return Ok(()),
            },
            // A person paused or resumed all nodes.
            PeerRequest::Order(order) => {
                if !self.ordered(order)? {
                    // The disk is full. Without a response, the sender repeats the order.
                    return Ok(());
                }
                // Also if this node has a later order, so that the sender stops repeating this one.
                PeerResponse::Ordered { at_ms: order.at_ms }
            }
            PeerRequest::FolderMode => match self.own_folder_mode() {
                Some(told) => told,
                // A new node asks for the permissions of the folder's top directory, so that its own is no more open.
                // If this node is new too, its folder may still be too open, and must not be copied.
                None => return Ok(()),
            },
            PeerRequest::Approve { hold } => {
                let answer = self.approve(&HoldChoice::One(hold.clone()))?;
                return self.answer_decider(decider(hold), answer);
            }
            PeerRequest::Reject { hold } => {
                // This also restores the deletions that were committed before the hold began. It sends the response
                // itself, after waiting a while for those restores.
                return self.reject_with_escaped(decider(hold), &HoldChoice::One(hold.clone()));
            }
            PeerRequest::HeldFiles { hold, skip } => match self.held_files(hold, *skip)? {
                Answer::HeldFiles(page) => PeerResponse::HeldFiles(page),
                refusal => return self.answer_decider(decider(hold), refusal),
            },
            PeerRequest::SnapshotEnds { name, before } => {
                // This comes beside the log, because a node with a full disk applies no entries, and deleting a
                // snapshot may be what frees it. `before` keeps a late message from hitting a newer snapshot of that
                // name. If the message is lost, only the space is freed later.
                self.snapshot_ends(name, *before);
                return Ok(());
            }
            PeerRequest::MirrorSignsOff { name } => {
                // The mirror has ended a run with `--once`, so its absence from now on is intended.
                self.mirror_signs_off(name);
                return Ok(());
            }
            PeerRequest::Flush { timeout_ms } => return self.flush_for(from, number, *timeout_ms),
            PeerRequest::NodeStatus => {
                // A client looks at the status on that node, so this one measures its latency too.
                self.looked_at();
                // The status has parts from outside the engine, so it is completed and sent there.
                let store = Box::new(self.store_status()?);
                self.out.push_back(Outgoing::NodeStatus { to: from, number, store });
                return Ok(());
            }
        };
        self.respond_to_peer(from, number, told)
    }

    /// Takes the response of another node.
    pub(in crate::engine) fn told(
        &mut self,
        from: NodeId,
        version: u8,
        number: u64,
        told: PeerResponse,
    ) -> Result<(), Fatal> {
        if version != QUESTIONS_VERSION {
            log::debug!("event=answer_of_other_version from={from} version={version}");
            return Ok(());
        }
        // The response is cut again, so that a faulty peer cannot fill this node's memory.
        match told.bounded() {
            PeerResponse::Why(facts) => {
                self.clients.barriers.path_reports.take_facts(from, number, *facts);
            }
            PeerResponse::NodeStatus(status, path_hash) => {
                self.cluster.peer_statuses.take_status(from, status, self.clock.now_ms);
                // `take_status` has cleared the hash of the peer's folder path. By it, the status counts the hosts that
                // have the folder at another path.
                self.cluster.peer_statuses.note_path(from, path_hash);
            }
            PeerResponse::Lacks { contents } => self.lacks_answered(from, number, contents),
            PeerResponse::Ordered { at_ms } => self.cluster.pause.known_by(from, at_ms),
            // A new node takes from its top directory the rights to list and search that the peer's denies. Any answer
            // will do, whatever its number: no right is ever added, and only the first one has an effect.
            PeerResponse::FolderMode { mode } => self.close_folder_like(mode)?,
            PeerResponse::Decided { count } => {
                let count = usize::try_from(count).unwrap_or(usize::MAX);
                self.clients.barriers.decisions.answer(from, number, Answer::Decided { count });
            }
            PeerResponse::OverwritesDecided { count } => {
                let count = usize::try_from(count).unwrap_or(usize::MAX);
                let answer = Answer::OverwritesDecided { count };
                self.clients.barriers.decisions.answer(from, number, answer);
            }
            PeerResponse::HeldFiles(page) => {
                self.clients.barriers.decisions.answer(from, number, Answer::HeldFiles(page));
            }
            PeerResponse::Flush(outcome) => {
                self.clients.barriers.decisions.answer(from, number, outcome.into());
            }
            PeerResponse::NoHold { why } => {
                self.clients.barriers.decisions.answer(from, number, Answer::NoHold(why));
            }
            // What is left answers whether an entry is placed. The number tells who asked: the pacing of large batches,
            // the measuring of the latency, or a client that waits.
            told if number == PACES => self.outbound.pace.heard(from, Some(&told)),
            told if number == FOLLOWS => self.latency_response(from, &told),
            told => {
                // This client may ask for the status next, and must not get a cached one from before the entry. No
                // client learns of the answers in the two arms above.
                if let PeerResponse::Placed { index } = told {
                    self.cluster.peer_statuses.note_confirmed(from, index);
                }
                let now_ms = self.clock.now_ms;
                self.clients.barriers.waits.take_response(from, number, told, now_ms);
            }
        }
        Ok(())
    }
}
