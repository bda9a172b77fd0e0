//! Sightings: what the watcher saw in the folder, and what it is asked to look at.
//!
//! A sighting is not an event. It says what was at a path at some moment, and may be outdated when it arrives.
//!
//! | file | job |
//! |---|---|
//! | `observe` | takes in the watcher's looks, walks and listings |
//! | `former_paths` | finds the directory that a sighting means after a rename |
//! | `observed_entry` | a file, symlink or directory as it was seen |
//! | `appeared` | finds and updates its row: a new file, a changed one, or a renamed one |
//! | `attributes` | reads its user attributes and access lists |
//! | `attribute_review` | which attributes a walk reads although the change time is the same |
//! | `kept_content` | lets a file keep its hash after a rename, a link or a `chmod` |
//! | `renamed_away` | the hashes of files whose old names were examined before their new ones |
//! | `settle` | compares a row with the log and queues it: to be proposed, or to be placed |
//! | `closed` | directories and files whose mode shuts out their owner |
//! | [`ignoring`] | the rules of `.pickboxignore` |
//! | [`left_out`] | the paths that cannot be replicated |
//! | `lookups`, `pending_lookups` | asks the watcher to look again, and remembers what is unanswered |
//! | `owed_listings` | the directories that have just arrived, perhaps without their contents |
//! | `owed_walk` | the progress of a walk that something waits for |
//! | `tick` | the timers |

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
mod owed_listings;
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
use self::owed_listings::OwedListings;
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
    /// Directories whose contents must be listed again, by inode and birth time. The rows of their contents were
    /// dropped or never made, and the watcher does not list a directory again just because it was renamed.
    pub(super) given_up: BTreeSet<(u64, Time)>,
    /// Those of them that have turned up lately, and other directories that were just moved.
    pub(super) owed_listings: OwedListings,
    /// The names that the watcher was asked to look at and has not reported yet.
    pub(super) lookups: PendingLookups,
    /// Directories that a walk has missed, and may still find under another name. They count as deleted only when it
    /// ends.
    missed_by_walk: BTreeSet<(LocalId, Name)>,
    /// The directory that was last asked for because an entry's look did not find it, and when. Without it, each entry
    /// would ask for the same directory again. The answer clears it.
    missed_directory: Option<(RelPath, u64)>,
    /// The walk that makes up for lost events.
    pub(super) after_loss: owed_walk::Walk,
    /// Directories whose rows have got another base, as when a directory that was made here is merged with one of the
    /// log. In the log, a file's place is a name in a directory, so their entries have moved although no event says so.
    /// They are compared before anything is proposed, or those moves would never be sent.
    pub(super) renamed: BTreeSet<LocalId>,

    /// The large file that is being taken in right now, with the *hint* of the look: the events because of which the
    /// watcher looked. It is set only if the watcher found the file ready to be read: no program writes to it, or one
    /// has done so for too long to wait for. Only then may `settle` have it read at once. Otherwise it asks for a look
    /// first, so that no half-written file is sent.
    unwritten: Option<(Stat, Hint)>,
    /// Attributes of files that had changed again when they were read, so that the look was dropped. That read precedes
    /// the next look. If the read after that look is equal, they held at it too.
    early_reads: attributes::EarlyReads,
    /// Which attributes the current walk reads although the change time is known.
    pub(super) review: attribute_review::AttributeReview,
    renamed_away: RenamedAway,
    pub(super) left_out: AllLeftOut,
    /// The files that were not read at their last look, because a program had them open for writing. They may have no
    /// row. `status` and `why` name the writer as the reason to wait, and a service's first cut takes them in. A repair
    /// waits for them, or the program's further writes would miss the repaired file.
    pub(super) open_for_writing: BTreeSet<RelPath>,
    pub(super) ignoring: IgnoreRules,
}
