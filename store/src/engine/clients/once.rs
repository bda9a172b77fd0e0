//! Claims of the keys of `pickbox once`, which runs a job on only one host: the one whose claim of the job's key is
//! committed first.

use pickbox_types::files::{FileAnswer, FileQuery, FileRefusal};
use pickbox_types::name::RelPath;
use pickbox_types::op::Op;
use pickbox_types::requests::{Answer, Query, Request};

use crate::engine::fatal::Fatal;
use crate::engine::outbound::api_write::ApiWrite;
use crate::engine::state::Engine;

impl Engine {
    /// Proposes a claim, unless its key is taken. It runs only after a majority has confirmed a read. A claim that was
    /// proposed without a majority could take the key later, when its client has given up, and then no host would run
    /// the job.
    pub(super) fn claim_request(&mut self, request: Request) -> Result<(), Fatal> {
        let Query::File(FileQuery::Once(claim)) = request.query else { return Ok(()) };
        let taken = self.index.taken_key(claim.key)?;
        // A key that has expired is no obstacle. Nor is one that this very claim has taken: a client that repeats its
        // request after a lost answer would be refused, and no host would run the job.
        let refusal = taken.and_then(|taken| taken.refusal(&claim, self.wall_now_ms()));
        match refusal {
            Some(refusal) => (request.reply)(Answer::File(FileAnswer::Not(refusal))),
            // A claim for no time only asks who has the key, and nobody does. Proposing it would cost an entry for a
            // mere question.
            None if claim.ttl_ms == 0 => {
                (request.reply)(Answer::File(FileAnswer::Not(FileRefusal::NotFound(
                    RelPath::root(),
                ))));
            }
            None => self.take_write(ApiWrite::new(request, Op::Once(claim))),
        }
        Ok(())
    }
}
