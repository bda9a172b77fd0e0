//! Flushes the folder of another node, so that its removal leaves no changes behind.
//!
//! That node's status would not do: it lacks the changes that its watcher has not reported yet, and a busy node always
//! has some that are pending.

use crossbeam_channel::{Receiver, TryRecvError};
use pickbox_raft_core::ids::NodeId;
use pickbox_types::level::Level;
use pickbox_types::name::RelPath;
use pickbox_types::requests::{Answer, Query, Request};

use crate::engine::clients::remote_holds::{ANSWER_MS, SENT_MAX};
use crate::engine::clients::sent_decisions::SentDecision;
use crate::engine::cluster::peer_requests::{FlushOutcome, PeerRequest, PeerResponse};
use crate::engine::fatal::Fatal;
use crate::engine::gates::Halt;
use crate::engine::state::Engine;

/// A flush of this folder that another node waits for.
#[derive(Debug)]
pub(super) struct PeerFlush {
    from: NodeId,
    /// The number that the response repeats.
    number: u64,
    answer: Receiver<Answer>,
}

impl Engine {
    /// Accepts a client's flush of any node.
    pub(super) fn flush_host(
        &mut self,
        request: Request,
        node: &str,
        timeout_ms: u64,
    ) -> Result<(), Fatal> {
        if node == self.listed_name() {
            self.flush(request, RelPath::root(), timeout_ms);
            return Ok(());
        }
        // The status of that node shows whether it is online and new enough.
        self.request_cluster_status(request)
    }

    /// Sends a client's flush to the node that it names, after the status of the other nodes was requested.
    pub(in crate::engine) fn send_flush(
        &mut self,
        request: Request,
        node: String,
        timeout_ms: u64,
    ) -> Result<(), Fatal> {
        let holder = match self.peer_to_flush(&node) {
            Ok(peer) => peer,
            Err(refusal) => {
                (request.reply)(refusal);
                return Ok(());
            }
        };
        // The other node times out first, since only it can say what it has waited for.
        let until_ms = self.clock.now_ms.saturating_add(timeout_ms).saturating_add(ANSWER_MS);
        let sent = SentDecision { request, holder, holder_name: node, until_ms };
        let number = self.clients.barriers.decisions.insert(sent);
        self.ask_peer(holder, number, PeerRequest::Flush { timeout_ms })
    }

    /// The node of this name, or the answer that says why it is not asked.
    fn peer_to_flush(&self, node: &str) -> Result<NodeId, Answer> {
        let peer = self.peers().into_iter().find(|peer| self.member_name(*peer) == node);
        let peer = peer.ok_or(Answer::NotFound)?;
        match self.cluster.peer_statuses.current(peer) {
            None => Err(Answer::Unreachable(format!("{node} is offline or does not answer"))),
            // The level only identifies a release that understands the message.
            Some(status) if status.rules.newest < Level::SAFETY => Err(Answer::Blocked(format!(
                "{node} runs an older version of Pickbox: run `pickbox flush` on {node}"
            ))),
            Some(_) if self.clients.barriers.decisions.len() >= SENT_MAX => Err(Answer::Busy),
            Some(_) => Ok(peer),
        }
    }

    /// Begins a flush for another node.
    pub(in crate::engine) fn flush_for(
        &mut self,
        from: NodeId,
        number: u64,
        timeout_ms: u64,
    ) -> Result<(), Fatal> {
        let answer = self.ask_as_client(Query::Flush { below: RelPath::root(), timeout_ms })?;
        self.clients.barriers.peer_flushes.push(PeerFlush { from, number, answer });
        Ok(())
    }

    /// Tells the other nodes of their flushes that have ended.
    pub(in crate::engine) fn peer_flushes_pass(&mut self) -> Result<(), Fatal> {
        for flush in std::mem::take(&mut self.clients.barriers.peer_flushes) {
            match flush.answer.try_recv() {
                Ok(answer) => {
                    let response = PeerResponse::Flush(outcome_of(answer));
                    self.respond_to_peer(flush.from, flush.number, response)?;
                }
                Err(TryRecvError::Empty) => self.clients.barriers.peer_flushes.push(flush),
                Err(TryRecvError::Disconnected) => {}
            }
        }
        Ok(())
    }
}

fn outcome_of(answer: Answer) -> FlushOutcome {
    match answer {
        Answer::Flushed(index) => FlushOutcome::Done(index),
        Answer::Partial(partial) => FlushOutcome::Partial(partial),
        Answer::Blocked(why) => FlushOutcome::Blocked(why),
        Answer::NoSpace => FlushOutcome::Blocked(Halt::NoSpace.cause().to_owned()),
        Answer::TimedOut(why) | Answer::Unavailable(why) => FlushOutcome::Late(why),
        Answer::NoQuorum => FlushOutcome::Late(Halt::NoLeader.cause().to_owned()),
        _ => FlushOutcome::Late("too many requests are waiting".to_owned()),
    }
}

impl From<FlushOutcome> for Answer {
    fn from(outcome: FlushOutcome) -> Self {
        match outcome {
            FlushOutcome::Done(index) => Self::Flushed(index),
            FlushOutcome::Partial(partial) => Self::Partial(partial),
            FlushOutcome::Late(why) => Self::TimedOut(why),
            FlushOutcome::Blocked(why) => Self::Blocked(why),
        }
    }
}
