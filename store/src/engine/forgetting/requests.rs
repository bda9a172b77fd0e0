//! The request to forget a path, and what clients learn of forgotten versions.
//!
//! `pickbox forget` removes the old versions of a path, such as a leaked secret, from all hosts. The request becomes an
//! entry of the log, and each node then clears its own disk.

use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::ContentId;
use pickbox_types::forget::{ForgetMode, ForgetProgress, ForgetReport};
use pickbox_types::op::{Op, Outcome};
use pickbox_types::requests::{Answer, Query, Request};

use crate::engine::fatal::Fatal;
use crate::engine::outbound::api_write::ApiWrite;
use crate::engine::state::Engine;
use crate::index::FORGET_FILES_MAX;

impl Engine {
    /// Reports what forgetting a path concerns, and proposes it unless this is a dry run.
    pub(in crate::engine) fn forget_request(&mut self, request: Request) -> Result<(), Fatal> {
        let Query::Forget(path, mode) = request.query.clone() else { return Ok(()) };
        let Some(plan) = self.index.forget_plan(&path)? else {
            (request.reply)(Answer::NotFound);
            return Ok(());
        };
        // Every node applies the entry in one step, so its work is bounded. The search for the files has a higher limit
        // of its own, which leaves room for those that come before the commit.
        if plan.files > FORGET_FILES_MAX {
            (request.reply)(Answer::Blocked(format!(
                "the path has had more than {FORGET_FILES_MAX} files: forget its subdirectories one by one. \
                 Nothing was changed"
            )));
            return Ok(());
        }
        // The report also names the snapshots and other files that lose these versions.
        let report = self.index.with_side_effects(plan)?;
        if mode == ForgetMode::DryRun {
            (request.reply)(Answer::Forgotten(Box::new(report)));
            return Ok(());
        }
        // The report was made before the commit. The client gets it with the entry, so that it can wait for each node.
        let client = request.reply;
        let reply = Box::new(move |answer| {
            client(match answer {
                Answer::Committed(index) => {
                    Answer::Forgotten(Box::new(ForgetReport { index: Some(index.get()), ..report }))
                }
                other => other,
            });
        });
        self.take_write(ApiWrite::new(Request { reply, ..request }, Op::Forget(path)));
        Ok(())
    }

    /// Writes the paths that the last entry has forgotten to the audit log, since forgetting cannot be undone.
    pub(in crate::engine) fn audit_forgetting(&self, origin: NodeId, outcomes: &[Outcome]) {
        for outcome in outcomes {
            if let Outcome::Forgotten(path) = outcome {
                let by = self.member_name(origin);
                let index = self.index.position().index;
                log::warn!(target: "audit", "event=forgotten path=\"{path}\" by={by} index={index}");
            }
        }
    }

    /// The answer to a client that wants a content, if that is forgotten. The bytes may still be on this disk, but must
    /// not be handed out.
    pub(in crate::engine) fn refuse_forgotten(
        &self,
        content: ContentId,
    ) -> Result<Option<Answer>, Fatal> {
        let text = "this version is gone: it was removed with `pickbox forget`";
        Ok(self.index.is_forgotten(content)?.then(|| Answer::Unavailable(text.to_owned())))
    }

    /// How far this node is with removing forgotten versions, and what it waits for.
    pub(in crate::engine) fn forget_progress(&self) -> ForgetProgress {
        let waits = match &self.forgetting.purge {
            // The order matters: a node that is done waits for nothing, even with a full disk. A full disk stops all
            // steps, so what they last waited for may be outdated.
            _ if self.forgetting.done >= self.index.last_forget() => None,
            _ if self.waits_for_space() => Some("its disk is full"),
            // The removal begins only when the log is applied.
            None => Some("it has not caught up with the cluster yet"),
            Some(purge) if purge.waits.is_some() => purge.waits.as_deref(),
            // The log and the history are cleared side by side. The log is named as long as it is not done.
            Some(purge) if purge.log.is_done => Some("it is searching its history"),
            Some(_) => Some("it is rewriting its replicated log, which needs 32 MiB of free space"),
        };
        ForgetProgress { done_index: self.forgetting.done.get(), waits: waits.map(str::to_owned) }
    }
}
