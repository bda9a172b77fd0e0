//! Fresh reads: an answer that is not older than its question, on any node. Some changes pass through here too, so that
//! they are checked against all that the cluster has committed.
//!
//! The log is asked for the index that a reader must have applied (`ReadIndex`; Ongaro's thesis, 6.4):
//! the leader notes its commit index and makes sure that it still leads. This uses no clock and no lease.
//! One question to the log stands for all reads that waited when it was asked. Later reads wait for the
//! next question, since an index noted before their arrival could be older than they are. If the log
//! cannot confirm a read, it is asked once more; then the read is refused.

use pickbox_raft::api::Command;
use pickbox_raft_core::ids::{Index, ReadId};
use pickbox_types::files::FileQuery;
use pickbox_types::past::{PastQuery, TreeQuery};
use pickbox_types::requests::{Answer, Freshness, Query, Request};

use crate::engine::clients::read_queue::{QueuedRead, READS_MAX};
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;

impl Engine {
    /// Accepts a read. It is answered at once if the client accepts stale state or no later entry matters.
    pub(in crate::engine) fn read(&mut self, request: Request) -> Result<(), Fatal> {
        // Neither needs a majority, so both work on a node that is cut off, and cost no round trip.
        if request.freshness == Freshness::Local || self.is_decided(&request.query) {
            return self.answer_read(request);
        }
        // Updates the halt for a full disk, which is checked next.
        self.is_short_of_space();
        if let Some(refusal) = self.halted_answer(Activity::Read) {
            // This node applies nothing now, so the read would wait for long; or its agreed tree is wrong.
            (request.reply)(refusal);
        } else if self.clients.reads.len() >= READS_MAX {
            (request.reply)(Answer::Busy);
        } else {
            self.clients.reads.push(request, self.clock.now_ms);
        }
        Ok(())
    }

    /// Whether later entries of the log cannot change the answer: the query names an entry that this node has applied.
    /// These four read a version or a tree as of that entry. For an entry that is not applied yet, an answer at once
    /// would give older bytes or a false refusal.
    fn is_decided(&self, query: &Query) -> bool {
        let (Query::Cat { index, .. }
        | Query::Version { index, .. }
        | Query::File(
            FileQuery::Draft { from: Some((_, index)), .. }
            | FileQuery::Past(PastQuery::Tree(TreeQuery { index, .. })),
        )) = query
        else {
            // An empty draft (a file that a client fills before it commits it) reads nothing from the log.
            // `begin_draft` checks the free space itself.
            return matches!(query, Query::File(FileQuery::Draft { from: None, .. }));
        };
        *index <= self.index.position().index
    }

    /// Asks the log on behalf of all reads that arrived in this pass.
    pub(in crate::engine) fn ask_for_reads(&mut self) {
        if let Some(id) = self.clients.reads.next_question() {
            self.out.push_back(Outgoing::Log(Command::Read(id)));
        }
    }

    /// Takes the log's answer to a question: the index that its reads must see, or `None` if it could not confirm one.
    pub(in crate::engine) fn read_at(
        &mut self,
        id: ReadId,
        index: Option<Index>,
    ) -> Result<(), Fatal> {
        // The question is gone if all its reads were refused meanwhile.
        let Some(reads) = self.clients.reads.take_question(id) else { return Ok(()) };
        let Some(index) = index else {
            self.clients.reads.retry(reads);
            return Ok(());
        };
        // A `wait` needed only the index. It waits for the entries itself, with the client's timeout instead of that of
        // reads.
        let is_wait = |read: &QueuedRead| matches!(read.request.query, Query::Wait { .. });
        let (waits, reads): (Vec<_>, Vec<_>) = reads.into_iter().partition(is_wait);
        self.clients.reads.confirm(index, reads);
        for wait in waits {
            self.wait_for(wait.request, index)?;
        }
        self.answer_applied_reads()
    }

    /// Answers some of the reads whose index is applied.
    pub(in crate::engine) fn answer_applied_reads(&mut self) -> Result<(), Fatal> {
        for read in self.clients.reads.take_ready(self.readable_index()) {
            self.answer_read(read.request)?;
        }
        Ok(())
    }

    /// Whether the next pass answers reads, without an event.
    pub(in crate::engine) fn has_reads_to_answer(&self) -> bool {
        self.clients.reads.has_ready(self.readable_index())
    }

    /// The entry up to which reads are answered. Those of a new cluster wait for its level, on which they may depend.
    fn readable_index(&self) -> Index {
        if self.is_cluster_new() { Index::ZERO } else { self.index.position().index }
    }

    /// Refuses all reads: the node stops, or has no space to go on.
    pub(in crate::engine) fn give_up_reads(&mut self, answer: &Answer) {
        self.clients.reads.give_up(answer);
    }

    /// Reads or changes the list of mirrors or that of rules.
    fn answer_list_request(&mut self, request: Request) -> Result<(), Fatal> {
        if matches!(request.query, Query::Mirrors(_)) {
            self.answer_mirror_read(request);
            return Ok(());
        }
        self.rules_request(request)
    }

    /// Carries out a request about files, now that this node has applied enough.
    fn answer_file_read(&mut self, request: Request, query: FileQuery) -> Result<(), Fatal> {
        match query {
            FileQuery::Draft { from, announced_bytes } => {
                self.begin_draft(request, from, announced_bytes)?;
            }
            // Only a transaction that names old versions gets here. A stale node would refuse it falsely. Their bytes are
            // gathered before it is proposed.
            FileQuery::Transact(asked) => self.bring_back(request, asked)?,
            // Only a request for a lock that seemed taken gets here. Without the read, it could be refused for a lock
            // that was released through another node.
            FileQuery::Lock { path, ttl_ms, .. } => self.lock_after_read(request, path, ttl_ms),
            // Claims the key of a job for `pickbox once`. Proposed without a confirmed majority, the claim could commit
            // after its client has gone, and no host would run the job.
            FileQuery::Once(_) => self.claim_request(request)?,
            FileQuery::Past(query) => self.past_request(request, query)?,
            query => (request.reply)(Answer::File(self.read_file(&query)?)),
        }
        Ok(())
    }

    /// Carries out a request, now that this node has applied enough.
    fn answer_read(&mut self, request: Request) -> Result<(), Fatal> {
        let lines = match &request.query {
            Query::Log(path) => self.versions(path)?,
            Query::Find(content) => self.find(*content)?,
            Query::Cat { path, index, offset } => {
                let body = self.body_as_of(path, *index)?;
                let offset = *offset;
                return self.cat(request, body, offset);
            }
            Query::Version { path, index, offset } => {
                let offset = *offset;
                return match self.version_named(path, *index)? {
                    Ok(version) => self.cat(request, Some(version.body), offset),
                    // The path never had a version, so there are no others to suggest.
                    Err(none) if none.there.is_empty() => {
                        (request.reply)(Answer::NotFound);
                        Ok(())
                    }
                    Err(none) => {
                        (request.reply)(Answer::NoVersion(none));
                        Ok(())
                    }
                };
            }
            Query::Conflicts(after) => {
                (request.reply)(Answer::Conflicts(self.conflicts(*after)?));
                return Ok(());
            }
            // A stale list could lack a service, or name its former writer. A change gets here only if the cluster's
            // level seemed too low for it, as it may just after an upgrade.
            Query::Services | Query::ChangeService(_) => {
                return self.answer_service_request(request);
            }
            // Plans which versions of a path are to be forgotten. A stale node would leave the newest out of its
            // report, or give a false `NotFound`.
            Query::Forget(..) => return self.forget_request(request),
            // Takes a hook off the agreed list of hooks. A stale list would give a false `NotFound`.
            Query::ForgetHook(hook) => {
                self.forget_hook(hook.clone(), request);
                return Ok(());
            }
            // Ends a conflict. A stale node might not know the conflict, or name versions that the log then refuses.
            Query::Resolve { .. } => return self.resolve(request),
            // A change needs a certain level (the features that all members have), and another node may have raised
            // that a moment ago.
            Query::Rules | Query::ChangeRules(_) | Query::Mirrors(_) => {
                return self.answer_list_request(request);
            }
            // Both ask all members, for their versions or their clocks. A stale list would miss one that has just
            // joined.
            Query::RaiseLevel | Query::CompareClocks => {
                return self.request_cluster_status(request);
            }
            Query::File(query) => {
                let query = query.clone();
                return self.answer_file_read(request, query);
            }
            // These never get here: they are handled without a read, or a wait has left in `read_at`.
            Query::Put { .. }
            | Query::Remove { .. }
            | Query::Status
            | Query::PauseService(_)
            | Query::Lost(_)
            | Query::Flush { .. }
            | Query::Wait { .. }
            | Query::Held
            | Query::HeldFiles { .. }
            | Query::IgnoredFiles { .. }
            | Query::SetPause(..)
            | Query::Scrub(_)
            | Query::Approve(_)
            | Query::Reject(_)
            | Query::Why(_)
            | Query::SetHook(_)
            | Query::ClearHook(_)
            | Query::Alerts
            | Query::ChangeAlerts(_)
            | Query::FlushHost { .. }
            | Query::Cluster => return Ok(()),
        };
        let found = !lines.is_empty();
        (request.reply)(if found { Answer::Versions(lines) } else { Answer::NotFound });
        Ok(())
    }
}
