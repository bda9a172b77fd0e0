mod bystander_choice;
mod bystanders;
mod emptied;
mod escaped;
mod git;
mod git_paths;
pub(super) mod held_deletions;
mod holds;
pub(super) mod overwrite_count;
mod overwrites;
pub(super) mod rejections;
mod repositories;
mod successors;
mod vanish;
mod weigh;

use self::bystander_choice::Bystanders;
use self::held_deletions::HeldDeletions;
use self::overwrite_count::Overwrites;
use self::rejections::OpenRejections;
use self::repositories::Repositories;
use crate::brake::BrakeRule;
use crate::breaker::HoldRule;

/// A file that lost its place to another one may be found elsewhere for this time. Then it counts as deleted.
pub(super) const MISSING_MS: u64 = 500;

/// What the checks for mass deletion and mass overwriting know.
#[derive(Debug)]
pub(super) struct Deletions {
    pub(super) held: HeldDeletions,
    pub(super) rejections: OpenRejections,
    overwrites: Overwrites,
    repositories: Repositories,
    bystanders: Bystanders,
}

impl Deletions {
    pub(super) fn new(rule: HoldRule, brake: BrakeRule) -> Self {
        Self {
            held: HeldDeletions::by(rule),
            rejections: OpenRejections::default(),
            overwrites: Overwrites::by(brake),
            repositories: Repositories::default(),
            bystanders: Bystanders::default(),
        }
    }
}
