//! Sightings: what the watcher saw in the folder, and what it is asked to look at.
//!
//! - `observe` takes in what the watcher reports, `appeared` finds the row that it is about: a new file, a changed one,
//!   or one that was renamed. `attributes` reads its user attributes and access lists, and `kept_content` decides
//!   whether it has to be read again.
//! - `settle` compares a row with the log and queues it: to be proposed, or to be placed.
//! - [`ignoring`] has the rules of `.pickboxignore`, [`left_out`] the paths that are not replicated.
//! - `lookups` asks the watcher to look again.

mod appeared;
pub(super) mod attribute_review;
pub(super) mod attributes;
mod closed;
mod former_paths;
pub(super) mod ignoring;
mod kept_content;
pub(super) mod left_out;
mod lookups;
mod observe;
mod observed_entry;
pub(super) mod owed_walk;
pub(super) mod pending_lookups;
mod renamed_away;
mod settle;
mod tick;

use std::collections::BTreeSet;

use pickbox_types::name::{Name, RelPath};
use pickbox_types::observation::Hint;
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;

use self::ignoring::IgnoreRules;
use self::left_out::AllLeftOut;
use self::pending_lookups::PendingLookups;
use self::renamed_away::RenamedAway;
use crate::placed::LocalId;

/// Most directories in [`Sightings::given_up`]; beyond it, the folder is walked.
pub(super) const GIVEN_UP_MAX: usize = 1024;
/// Time after which a look is asked for again.
pub(super) const LOOK_MS: u64 = 2_000;

/// What the watcher reported, and what it is asked for.
#[derive(Debug, Default)]
pub(super) struct Sightings {
    /// Directories whose contents must be listed again, by inode and birth time.
    pub(super) given_up: BTreeSet<(u64, Time)>,
    pub(super) lookups: PendingLookups,
    /// Directories that a walk has missed, and may still find under another name.
    missed_by_walk: BTreeSet<(LocalId, Name)>,
    /// The directory that was last asked for because an entry's look did not find it, and when. The answer ends that.
    missed_directory: Option<(RelPath, u64)>,
    /// The walk that makes up for lost events.
    pub(super) after_loss: owed_walk::Walk,
    /// Directories that stand for another directory of the log than before. Their contents are compared before anything
    /// is proposed.
    pub(super) renamed: BTreeSet<LocalId>,

    /// The large file that is taken in right now, if no program writes to it, or has done so for too long to wait for.
    /// With the hint of the look.
    unwritten: Option<(Stat, Hint)>,
    early_reads: attributes::EarlyReads,
    pub(super) review: attribute_review::AttributeReview,
    renamed_away: RenamedAway,
    pub(super) left_out: AllLeftOut,
    pub(super) open_for_writing: BTreeSet<RelPath>,
    pub(super) ignoring: IgnoreRules,
}
