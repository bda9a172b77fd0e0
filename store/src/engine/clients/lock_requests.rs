//! Requests for a new lock. Waiting clients repeat them, so one for a lock that is taken is refused here, and costs no
//! entry of the log.

use pickbox_types::files::FileAnswer;
use pickbox_types::locks::LockOp;
use pickbox_types::name::RelPath;
use pickbox_types::op::Op;
use pickbox_types::requests::{Answer, Request};

use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::outbound::api_write::ApiWrite;
use crate::engine::state::Engine;

impl Engine {
    /// Accepts a request for a lock. One that seems free is proposed at once, since the log checks again.
    pub(super) fn lock_request(
        &mut self,
        request: Request,
        path: RelPath,
        ttl_ms: u64,
    ) -> Result<(), Fatal> {
        // A refusal needs a fresh read, since this node may not have applied the release yet. A node that may not write
        // skips that: proposing then fails with its halt, which is the true reason. A lock that seems free needs no
        // read, which would cost a round trip to the majority.
        // The empty list is that of the tokens whose locks are no obstacle: a request for a new lock brings none.
        if self.may(Activity::Write) && self.index.locks().is_free(&path, &[]).is_err() {
            return self.read(request);
        }
        self.propose_lock(request, path, ttl_ms);
        Ok(())
    }

    /// Decides about a lock that seemed taken, now that this node has applied what the cluster had committed.
    pub(super) fn lock_after_read(&mut self, request: Request, path: RelPath, ttl_ms: u64) {
        match self.index.locks().is_free(&path, &[]) {
            Ok(()) => self.propose_lock(request, path, ttl_ms),
            Err(refusal) => (request.reply)(Answer::File(FileAnswer::Not(refusal))),
        }
    }

    fn propose_lock(&mut self, request: Request, path: RelPath, ttl_ms: u64) {
        self.take_write(ApiWrite::new(request, Op::Lock(LockOp::Take { path, ttl_ms })));
    }
}
