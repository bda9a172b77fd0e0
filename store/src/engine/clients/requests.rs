//! The entrance for all requests of clients, and the one queue through which their writes reach the log.
//!
//! A request is answered at once from what this node knows, or handed to the part that waits on its behalf. One that
//! must not be decided on stale state goes through `read`, which first lets this node catch up with the cluster.

use pickbox_types::files::{FileAnswer, FileRefusal, Source, Step, Transaction};
use pickbox_types::op::{Op, Refusal};
use pickbox_types::requests::{Answer, Freshness, HoldChoice, Query, Request};

use crate::engine::cluster::leader_state::REFUSED_AFTER_MS;
use crate::engine::cuts::CutEvent;
use crate::engine::deletions::rejections::Decider;
use crate::engine::fatal::Fatal;
use crate::engine::gates::{Activity, Halt};
use crate::engine::outbound::api_write::ApiWrite;
use crate::engine::state::Engine;

impl Engine {
    /// Accepts a request of a client.
    pub(in crate::engine) fn request(&mut self, request: Request) -> Result<(), Fatal> {
        match request.query.clone() {
            Query::Put { path, data } => {
                let content = Source::Bytes(data);
                self.forward(request, Step::Put { path, content })?;
            }
            Query::Remove { path } => self.forward(request, Step::Remove(path))?,
            Query::File(query) => self.file_request(request, query)?,
            Query::Status => {
                let status = self.store_status()?;
                (request.reply)(Answer::Status(Box::new(status)));
            }
            Query::Cluster => self.request_cluster_status(request)?,
            // Holds are this host's own state, so they need no read. The same goes for `Lost`.
            Query::Held => (request.reply)(Answer::Held(self.holds()?)),
            // Only the host that has a hold knows its files. Its status is fetched first, to learn whether it is online
            // and new enough; then the request is sent on to it. `holder_of` is `None` unless the id names another
            // member, so all other requests are decided here.
            Query::HeldFiles { hold, .. }
                if self.holder_of(&HoldChoice::One(hold.clone())).is_some() =>
            {
                self.request_cluster_status(request)?;
            }
            Query::HeldFiles { hold, skip } => (request.reply)(self.held_files(&hold, skip)?),
            Query::IgnoredFiles { skip } => (request.reply)(self.ignored_files(skip)?),
            // The hold is another host's, and only that host can decide it. The decision is sent on once its status is
            // here.
            Query::Approve(choice) | Query::Reject(choice) if self.holder_of(&choice).is_some() => {
                self.request_cluster_status(request)?;
            }
            Query::Approve(choice) => (request.reply)(self.approve(&choice)?),
            // The first deletions of an accident were committed before the hold began: they *escaped* it. A rejection
            // restores them too, and its answer waits a while for that.
            Query::Reject(choice) => self.reject_with_escaped(Decider::Client(request), &choice)?,
            // An *order* to pause or resume is stored on this disk and sent to the others beside the log, so it works
            // without a majority.
            Query::SetPause(scope, why) => self.order_request(request, scope, why)?,
            Query::Scrub(kind) => (request.reply)(self.order_scrub(kind)?),
            // These depend on the latest agreed state. The first two ask all members, including those that joined a
            // moment ago.
            Query::RaiseLevel
            | Query::CompareClocks
            | Query::Log(_)
            | Query::Version { .. }
            | Query::Cat { .. }
            | Query::Find(_)
            | Query::Conflicts(_)
            | Query::Rules
            | Query::Services
            | Query::Forget(..)
            | Query::ForgetHook(_)
            | Query::ChangeRules(_)
            | Query::Resolve { .. } => self.read(request)?,
            // The log checks a change of a service against the latest state when it applies it. So a read comes first
            // only if the cluster's level seems too low, which another node may just have raised.
            Query::ChangeService(_) => self.service_change_request(request)?,
            Query::Lost(lost) => (request.reply)(self.answer_about_lost(&lost)),
            Query::PauseService(message) => {
                self.step_cuts(CutEvent::Supervisor(request, &message))?;
            }
            Query::Mirrors(query) => self.mirror_request(request, query)?,
            Query::Why(path) => self.why(request, &path)?,
            Query::SetHook(status) => (request.reply)(self.set_hook(*status)),
            Query::ClearHook(name) => (request.reply)(self.clear_hook(&name)),
            // The *board* lets the hosts send each alert only once. There is none while some members could not read
            // such an entry. Nor is there one while no host has a hook that reports alerts, which only saves entries
            // that no hook would use. The next arm then tells the client so, from what this node has applied.
            Query::ChangeAlerts(change) if self.index.alert_board().is_some() => {
                self.take_write(ApiWrite::new(request, Op::Alerts(change)));
            }
            Query::Alerts | Query::ChangeAlerts(_) => {
                (request.reply)(Answer::Alerts(self.index.alert_board().cloned()));
            }
            Query::Flush { below, timeout_ms } => self.flush(request, below, timeout_ms),
            Query::FlushHost { node, timeout_ms } => self.flush_host(request, &node, timeout_ms)?,
            Query::Wait { index: Some(index), .. } => self.wait_for(request, index)?,
            Query::Wait { index: None, .. } => {
                // The wait is for all that is committed. Only a majority can say what that is, even if the client asked
                // for a local read.
                self.read(Request { freshness: Freshness::Fresh, ..request })?;
            }
        }
        Ok(())
    }

    /// Runs a transaction of one step, and translates its answer for the simple commands.
    fn forward(&mut self, request: Request, step: Step) -> Result<(), Fatal> {
        let client = request.reply;
        let reply = move |answer| {
            client(match answer {
                Answer::File(FileAnswer::Done(index)) => Answer::Committed(index),
                Answer::File(FileAnswer::Not(FileRefusal::Cannot(_, why))) => Answer::Refused(why),
                Answer::File(FileAnswer::Not(FileRefusal::Locked { .. })) => {
                    Answer::Refused(Refusal::Locked)
                }
                Answer::File(FileAnswer::Not(FileRefusal::Fenced(fence))) => Answer::Fenced(fence),
                other => other,
            });
        };
        let request = Request { reply: Box::new(reply), ..request };
        self.transact(request, Transaction { steps: vec![step], ..Transaction::default() })
    }

    /// Queues a write for the next proposal, or refuses it.
    pub(in crate::engine) fn take_write(&mut self, write: ApiWrite) {
        // Several halts can hold at once, and `halted_answer` names only the first. So the write has to pass each
        // of them: an admin's pause may coincide with a halt under which this node could not see the write through.
        let is_exempt = self.gates().stopping(Activity::Write).all(|halt| passes(&write, halt));
        if let Some(refusal) = self.halted_answer(Activity::Write)
            && !is_exempt
        {
            self.end_write(write, refusal);
            return;
        }
        // This is longer than an election takes. A write that was never proposed is certain not to happen, whereas a
        // queued one might be committed long after its client has given up.
        if self.has_no_leader_for(REFUSED_AFTER_MS) {
            self.end_write(write, Answer::NoQuorum);
            return;
        }
        // Queued writes keep their bytes in memory.
        if !self.outbound.api_writes.has_room_for(&write) {
            self.end_write(write, Answer::Busy);
            return;
        }
        self.outbound.api_writes.push_back(write);
    }

    /// Answers all waiting clients, because the node stops.
    pub(in crate::engine) fn give_up_requests(&mut self) {
        let answer = Answer::Unavailable("the daemon is stopping".into());
        // These are the queued writes. Those of the proposal in flight get no answer and are dropped with the engine:
        // they may still be committed, so a refusal could be false.
        for write in self.outbound.api_writes.take_all() {
            write.refuse(answer.clone());
        }
        self.clients.reads.give_up(&answer);
        self.clients.barriers.flushes.give_up(&answer);
        // A report about a path is useful even without the facts of the other nodes.
        self.clients.barriers.path_reports.answer_all();
        // Requests about other hosts' holds get an answer of their own: a decision may or may not have taken effect.
        self.clients.barriers.decisions.give_up(|_| true);
        self.cluster.peer_statuses.give_up(&answer);
        self.clients.barriers.waits.give_up(&answer);
        self.clients.content_reads.give_up(&answer);
        self.give_up_drafts(&answer);
        // A supervisor that has paused its service for a cut is told to let it run.
        for (request, run) in self.cuts.release_supervisors() {
            (request.reply)(Answer::PauseService(run));
        }
        self.deletions.rejections.give_up();
        self.clients.changes.give_up(&answer);
    }
}

/// Whether a write is accepted under a halt that stops writes.
fn passes(write: &ApiWrite, halt: Halt) -> bool {
    match write.op {
        // It ends the one halt, and changes no file.
        Op::Raise(_) => halt == Halt::OldFormat || is_mild(halt),
        _ => is_mild(halt) && passes_mild_halts(write),
    }
}

/// Whether a node under this halt still follows the log and has a sound state, so that it can see a write through.
/// The other halts that stop writes mean that it applies no entries, or that its state differs from the majority's.
fn is_mild(halt: Halt) -> bool {
    // `OnReserve`: the disk is full, but the node is the writer of a service and goes on sending that service's changes.
    matches!(halt, Halt::Paused | Halt::OnReserve)
}

/// Whether a write is accepted under a mild halt. None of these changes a file, and a refusal would do harm.
fn passes_mild_halts(write: &ApiWrite) -> bool {
    match write.op {
        // The record of a service says how a turn ended, whether its writer has sent everything, and what the admin
        // wants: without it, the service could be neither stopped nor handed over. And alerts must still be recorded.
        Op::Service(_) | Op::Alerts(_) => true,
        // A running command would lose its lock without renewals, and others would wait for one that is not released.
        // `keeps_lock` is true only for these two. A new lock is refused: nothing that runs depends on it yet.
        _ => write.keeps_lock(),
    }
}
