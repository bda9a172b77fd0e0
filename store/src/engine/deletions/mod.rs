//! The guard against accidents. It holds the changes of this node for a person, for two reasons:
//!
//! - Many files go, and nothing takes their place (`weigh`, `losses`, `replacements`). To ignore many files is the same
//!   for the cluster's tree (`rule_holds`).
//! - Bytes would be lost that no history can keep, whether they are deleted or overwritten (`overwrites`).
//!
//! `bystanders` and `services` keep unrelated deletions out of a hold. `holds` decides it, and
//! `escaped` restores what passed before. `review` ends it if its files are replaced.
//!
//! A large hold is prepared (`survey`), filled and decided (`decisions`) in slices, so that requests are answered meanwhile.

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

/// A file that lost its place to another one may be found elsewhere for this time. Then it counts as deleted.
pub(super) const MISSING_MS: u64 = 500;
/// The rows of holds that one pass works on. The simulator has few files, and needs slices too.
const SLICE_ROWS: usize = 512;
const SIMULATED_SLICE_ROWS: usize = 8;

/// What the guard knows.
#[derive(Debug)]
pub(super) struct Deletions {
    pub(super) held: HeldDeletions,
    pub(super) slice_rows: usize,
    ended_series: Option<EndedSeries>,
    intake: Option<Intake>,
    pub(super) reviews: Reviews,
    pub(super) decisions: Decisions,
    pub(super) rejections: OpenRejections,
    summaries: HoldSummaries,
    overwrites: Overwrites,
    repositories: Repositories,
    vacancies: Vacancies,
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
