//! The guard against accidents. It *holds* changes of this node until a person approves them, for two reasons:
//!
//! - Many files go, and nothing takes their place. The *breaker* counts them over a *window* of ten minutes. To ignore
//!   many files is the same for the cluster's tree.
//! - Bytes would be lost that no history can keep, whether they are deleted or overwritten. The *brake* counts those.
//!
//! Deletions less than 2 s apart are a *series*, and are *weighed* (checked) together. A large hold is prepared, filled
//! and decided a *slice* of rows in each pass, so that requests are answered meanwhile.
//!
//! | file | job |
//! |---|---|
//! | `vanish.rs` | decides whether a file that left its place was moved or deleted |
//! | `emptied.rs` | delays the move of a directory until the deletions in it are committed |
//! | `weigh.rs` | decides whether a series passes or is held |
//! | `survey.rs` | what was read about a large series ahead of that decision |
//! | `losses.rs` | which deletions count |
//! | `exemptions.rs` | what never counts, also in the cuts of a service |
//! | `git.rs` | finds the deleted files that git still has |
//! | `git_paths.rs` | reads the links from a work tree to its repository |
//! | `repositories.rs` | the paths that each repository has, or has just removed |
//! | `replacements.rs` | lets new files make up for deleted ones |
//! | `vacancies.rs` | where and since when such a file counts |
//! | `bystanders.rs` | keeps unrelated deletions out of a hold |
//! | `services.rs` | keeps unaffected services out of a hold |
//! | `overwrites.rs` | holds changes whose old versions fit no history |
//! | `overwrite_count.rs` | the state of that check |
//! | `rule_holds.rs` | holds a change that would ignore many files |
//! | `held_deletions.rs` | the state of the check and of the holds |
//! | `holds.rs` | fills a hold, and carries out its approval or rejection |
//! | `decisions.rs` | the queue of that work |
//! | `escaped.rs` | restores the deletions that passed before a rejected hold began |
//! | `rejections.rs` | the progress of those restores |
//! | `review.rs` | ends a hold whose files were replaced |
//! | `reviews.rs` | when that is checked |
//! | `listing.rs` | lists the holds and their files |
//! | `summaries.rs` | the counts and sample paths of each hold |

mod bystanders;
mod decisions;
mod emptied;
mod escaped;
pub(super) mod exemptions;
mod git;
mod git_paths;
pub(super) mod held_deletions;
mod holds;
mod listing;
mod losses;
pub(super) mod overwrite_count;
mod overwrites;
pub(super) mod rejections;
mod replacements;
mod repositories;
mod review;
pub(super) mod reviews;
mod rule_holds;
mod services;
mod summaries;
mod survey;
mod vacancies;
mod vanish;
mod weigh;

use pickbox_types::brake::BrakeRule;
use pickbox_types::breaker::HoldRule;

use self::decisions::{Decisions, Intake};
use self::held_deletions::HeldDeletions;
use self::overwrite_count::Overwrites;
use self::rejections::OpenRejections;
use self::repositories::Repositories;
use self::reviews::Reviews;
use self::summaries::HoldSummaries;
use self::vacancies::Vacancies;
use self::weigh::EndedSeries;

/// A file that lost its place to another one may be found elsewhere for this time. Then it counts as deleted. Without
/// the wait, a file that was only renamed would be deleted on all hosts and sent as a new one.
pub(super) const MISSING_MS: u64 = 500;
/// The rows of holds that one pass works on.
const SLICE_ROWS: usize = 512;
/// The simulator has few files, and would never need a second slice of the ordinary size.
const SIMULATED_SLICE_ROWS: usize = 8;

/// What the guard knows.
#[derive(Debug)]
pub(super) struct Deletions {
    pub(super) held: HeldDeletions,
    pub(super) slice_rows: usize,
    /// The series whose rows are being read for its decision.
    ended_series: Option<EndedSeries>,
    /// The deletions that are on their way into a hold.
    intake: Option<Intake>,
    pub(super) reviews: Reviews,
    pub(super) decisions: Decisions,
    pub(super) rejections: OpenRejections,
    summaries: HoldSummaries,
    overwrites: Overwrites,
    repositories: Repositories,
    vacancies: Vacancies,
    /// The recent changes that passed although they made files ignored. They add up.
    ignored_lately: Vec<rule_holds::IgnoredLately>,
}

impl Deletions {
    pub(super) fn new(rule: HoldRule, brake: BrakeRule, is_simulated: bool) -> Self {
        Self {
            held: HeldDeletions::by(rule),
            slice_rows: if is_simulated { SIMULATED_SLICE_ROWS } else { SLICE_ROWS },
            ended_series: None,
            intake: None,
            reviews: Reviews::default(),
            decisions: Decisions::default(),
            rejections: OpenRejections::default(),
            summaries: HoldSummaries::default(),
            overwrites: Overwrites::by(brake),
            repositories: Repositories::default(),
            vacancies: Vacancies::default(),
            ignored_lately: Vec::new(),
        }
    }
}
