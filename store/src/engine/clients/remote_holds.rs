//! Lists, approves and rejects a *hold* of another node: its deletions or overwrites that await a person's decision.
//! Only that node, the *holder*, knows them, so the request is sent on to it.
//!
//! The node that gets the request first asks for the status of the holder. So it knows before it sends anything whether
//! the holder is offline or too old, and can say that nothing was changed. A decision is sent once and never queued: by
//! the time an offline node is back, the hold may have grown beyond what the person saw.

use pickbox_raft_core::ids::NodeId;
use pickbox_types::requests::{Answer, HoldChoice, Query, Request};

use crate::engine::clients::sent_decisions::SentDecision;
use crate::engine::cluster::peer_requests::{PeerRequest, PeerResponse};
use crate::engine::deletions::rejections::Decider;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

/// Time that the holder has to answer a decision.
pub(super) const ANSWER_MS: u64 = 10_000;
/// Decisions that may wait for an answer; one more is answered `Busy`.
pub(super) const SENT_MAX: usize = 64;

impl Engine {
    /// The other member that the id of a hold (`NODE-NUMBER`) names; `None` if it names no other member. A choice of
    /// all holds always means this node.
    pub(super) fn holder_of(&self, choice: &HoldChoice) -> Option<NodeId> {
        let HoldChoice::One(id) = choice else { return None };
        let (node, _) = id.rsplit_once('-')?;
        self.peers().into_iter().find(|peer| self.member_name(*peer) == node)
    }

    /// Sends a decision to the holder, after the status of the other nodes was requested.
    pub(in crate::engine) fn send_decision(&mut self, request: Request) -> Result<(), Fatal> {
        let (holder, question) = match self.message_for(&request.query) {
            Ok(message) => message,
            Err(refusal) => {
                (request.reply)(refusal);
                return Ok(());
            }
        };
        let holder_name = self.member_name(holder);
        let until_ms = self.clock.now_ms + ANSWER_MS;
        let sent = SentDecision { request, holder, holder_name, until_ms };
        let number = self.clients.barriers.decisions.insert(sent);
        self.ask_peer(holder, number, question)
    }

    /// The holder and the message for it, or the answer that says why nothing is sent.
    fn message_for(&self, query: &Query) -> Result<(NodeId, PeerRequest), Answer> {
        let (hold, question) = match query.clone() {
            Query::Approve(HoldChoice::One(hold)) => (hold.clone(), PeerRequest::Approve { hold }),
            Query::Reject(HoldChoice::One(hold)) => (hold.clone(), PeerRequest::Reject { hold }),
            Query::HeldFiles { hold, skip } => {
                (hold.clone(), PeerRequest::HeldFiles { hold, skip })
            }
            _ => return Err(Answer::NotFound),
        };
        let is_listing = matches!(question, PeerRequest::HeldFiles { .. });
        // It was a member when the request arrived.
        let Some(holder) = self.holder_of(&HoldChoice::One(hold)) else {
            return Err(Answer::NoHold("the host of that hold has left the cluster".to_owned()));
        };
        let name = self.member_name(holder);
        // `None`: the holder did not answer the request for its status.
        match self.cluster.peer_statuses.current(holder) {
            None if is_listing => Err(Answer::Unreachable(format!(
                "{name} is offline or does not answer, and only {name} knows its held files. Try again when it is back"
            ))),
            None => Err(Answer::Unreachable(format!(
                "{name} is offline or does not answer, and only {name} can release or undo its held changes. \
                 Nothing was changed. Try again when it is back"
            ))),
            // Each request stays in memory until its answer or its timeout. This only bounds that memory.
            Some(_) if self.clients.barriers.decisions.len() >= SENT_MAX => Err(Answer::Busy),
            Some(_) => Ok((holder, question)),
        }
    }

    /// Answers a request about a hold of this node, which a person made on this node or on another one.
    pub(in crate::engine) fn answer_decider(
        &mut self,
        decider: Decider,
        answer: Answer,
    ) -> Result<(), Fatal> {
        let (from, number, hold) = match decider {
            Decider::Client(request) => {
                (request.reply)(answer);
                return Ok(());
            }
            Decider::Peer { from, number, hold } => (from, number, hold),
        };
        // The daemon's log on this host records which host the decision came from.
        let logged = |count| {
            log::warn!("event=hold_decided_remotely hold={hold} by={}", self.member_name(from));
            u64::try_from(count).unwrap_or(u64::MAX)
        };
        let response = match answer {
            Answer::Decided { count } => PeerResponse::Decided { count: logged(count) },
            Answer::OverwritesDecided { count } => {
                PeerResponse::OverwritesDecided { count: logged(count) }
            }
            Answer::NoHold(why) => PeerResponse::NoHold { why },
            // Only defensive: a decision has no other answers. The asker would wait for its timeout, and then say that
            // the outcome is unknown.
            _ => PeerResponse::Unknown,
        };
        self.respond_to_peer(from, number, response)
    }
}
