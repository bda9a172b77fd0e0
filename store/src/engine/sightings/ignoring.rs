//! The rules of `.pickboxignore` on this node.
//!
//! The rules of the log are in force, so every node has the same ones from the same entry on. An ignored file has no
//! record and no row. One that the log still has leaves the tree (`untracking`, `last_versions`). Until then, and before
//! level 9 for good, it is dormant: its changes are not taken in, changes of the log are not placed, and its row stays
//! as it was. When a rule goes, disk and log are compared like at a start after a stop.
//!
//! The cluster's *level* says which features all of its nodes have. Before level 9, some of them could not apply the
//! operation that takes a file out of the tree.
//!
//! A rule matches paths. A file of this disk is judged by its path here, a file of the log by its path there. The two
//! differ only while a rename is under way:
//!
//! | path here  | path in the log | then                                                              |
//! |------------|-----------------|-------------------------------------------------------------------|
//! | replicated | replicated      | compared as usual                                                 |
//! | ignored    | ignored or gone | dormant                                                           |
//! | ignored    | replicated      | moved to its path in the log                                      |
//! | replicated | ignored         | moved to that path if it is free here, otherwise put into history |
//!
//! The last two lines are for renames by the log: the file here is still at the place of its base. It cannot stay at a
//! replicated path that the log has vacated, or it would be sent again as a new file. If the file has left the place of
//! its base, a user has moved it. After a move to an ignored path it is deleted in the log; one that leaves an ignored
//! path is new to it. Applying entries does not depend on any of this.
//!
//! Rules that were edited here are not in force before the log has them. Until then, files that they would ignore are
//! not proposed, so that rules and files that are copied together do not race each other.
//!
//! An ignored file may be a secret, which cannot be recalled once it is sent. So it stays on its host, whatever happens
//! to the directories above it or to its ignore file. A *pin* keeps one name ignored on this host after it has lost its
//! rule. A *home* is the former path of a moved directory: a directory that takes that path may get its ignored files.
//!
//! | file | job |
//! |---|---|
//! | `rule_files` | reads the ignore files of the log, and stores them in the index |
//! | `changes` | updates the rules when the log changes them |
//! | `paths` | says which rule ignores a path |
//! | `edited` | rules that were edited here and are not in the log yet |
//! | `ignore_state`, `ignored_rows` | what the rules mean for a row, and for placing its file |
//! | `review` | compares the files below a directory whose rules changed |
//! | `untracking` | takes ignored paths out of the cluster's tree |
//! | `last_versions` | copies their last versions into the history |
//! | `pins`, `pin_upkeep` | pins and homes; storing and ending them |
//! | `departures`, `departed` | pins the files that lose their rule by a move; the former paths of directories |
//! | `gaps` | the parts of a moved directory that could not be listed |
//! | `rule_deletions` | tells an edit of an ignore file, which releases files, from its loss |
//! | `lost_pins` | withholds what may have been pinned, if the pins are lost |
//! | `unreleased` | finds the pins that await the admin's decision |
//! | `undecodable` | withholds new files below an ignore file that cannot be decoded |
//! | `following`, `homecoming` | what a directory gets from the one that it replaces |
//! | `copies`, `trails` | makes those copies; remembers what became of each entry |
//! | `leftovers` | removes the files that may go with their directory |
//! | `work_names`, `rpm_names` | the built-in rule for the work files of package managers |
//! | `exemption` | tells the checks of the tests which rows may differ from the log |

mod changes;
mod copies;
mod departed;
mod departures;
mod edited;
#[cfg(any(test, feature = "simulated"))]
pub(in crate::engine) mod exemption;
mod following;
mod gaps;
mod homecoming;
mod ignore_state;
mod ignored_rows;
mod last_versions;
mod leftovers;
mod long_paths;
mod lost_pins;
mod paths;
mod pin_upkeep;
mod pins;
mod review;
mod rpm_names;
mod rule_deletions;
mod rule_files;
mod trails;
mod undecodable;
mod unreleased;
mod untracking;
mod work_names;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::departed::Departures;
use self::gaps::Gaps;
use self::last_versions::LastVersions;
pub(in crate::engine) use self::lost_pins::Lost;
use pickbox_types::content_id::ContentId;
use pickbox_types::ignored::{Ignored, Rules};
use pickbox_types::record::FileId;

use self::lost_pins::PinLoss;
use self::pins::{PinnedPaths, Pins};
use self::rpm_names::RpmNames;
use self::trails::{Arrivals, Trails};
use self::untracking::Untracking;
use crate::engine::sightings::owed_walk::Walk;
use crate::placed::LocalId;

/// An ignore file of the log.
#[derive(Clone, Debug)]
struct RuleFile {
    /// The directory to which its rules apply.
    dir: FileId,
    content: ContentId,
    /// It is stored so that a start can tell a file over the size limit, of which no line is in force, from an empty
    /// one.
    size: u64,
    rules: Arc<Rules>,
}

/// The rules that this node knows.
#[derive(Debug, Default)]
pub(in crate::engine) struct IgnoreRules {
    /// The ignore files of the log, by identity. The oldest come first, and are the ones in force if there are too
    /// many.
    files: BTreeMap<FileId, RuleFile>,
    /// Their contents that have a row of their own in the index, because the row with all rules is full. That one is
    /// written whole at each change, so it has to stay small.
    text_rows: BTreeSet<ContentId>,
    /// Their directories and all directories above. When one of these moves, the rules apply to other paths.
    dirs: BTreeSet<FileId>,
    /// The rules by paths of the log.
    agreed: Arc<Ignored>,
    /// The rules by paths of this disk.
    here: Arc<Ignored>,
    /// Whether `agreed` and `here` must be made anew, because rules or directories changed.
    stale: bool,
    /// Whether `here` must still be sent to the watcher.
    is_unsent: bool,
    /// Rules edited here that the log does not have yet, by the row of their file.
    edited: BTreeMap<LocalId, Arc<Rules>>,
    /// Directories that the log has deleted and that are kept for the ignored files in them.
    pub(in crate::engine) kept: BTreeSet<LocalId>,
    /// The names that are ignored only for as long as they may be work files of rpm.
    rpm_names: RpmNames,
    /// Dormant rows whose files are gone. No walk finds them when their rule goes.
    dormant_gone: BTreeSet<LocalId>,
    /// Whether the folder has been walked since the last rules became known.
    pub(in crate::engine) walk: Walk,
    /// The pins and homes of this host.
    pins: Pins,
    /// `agreed` and `here` together with the pins.
    pinned: PinnedPaths,
    /// The former paths of directories that have moved, with the rules of that time.
    departures: Departures,
    /// The parts of moved directories that are not searched for ignored files yet.
    gaps: Gaps,
    /// A loss of the pins, until the folder has been searched for the files that may have had one.
    loss: Option<PinLoss>,
    /// Directories with an ignore file from before a rejoin or a power outage that could not be read. The log's version
    /// replaces it, so the files that only its lines cover need pins. Until it is read, any file below may be such a
    /// secret, and nothing there is sent.
    unread: BTreeSet<LocalId>,
    /// Ignore files that were deleted here and that the log still has, by their rows.
    deleted: BTreeSet<LocalId>,
    /// The records that have to leave the tree because they are ignored.
    untracking: Untracking,
    /// The last versions of such records that are still to be copied into the history.
    last_versions: LastVersions,
    /// What became of the ignored entries of replaced directories.
    trails: Trails,
    /// New directories that came to their places by a rename. That marks a deployment, so only they get copies of the
    /// ignored files of the directory that they replace.
    arrivals: Arrivals,
    /// When the pins are checked next.
    check_ms: Option<u64>,
    /// Whether a directory may have come to a home since the homes were checked.
    has_new_directory: bool,
}

/// The rules before a change of them.
#[derive(Debug)]
struct FormerRules {
    agreed: Arc<Ignored>,
    here: Arc<Ignored>,
}

/// What a change of the rules can do to the files below a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RuleChange {
    /// Lines were only appended, and none with `!`, which could release a file. Pending work for the newly ignored
    /// files ends. No walk is needed, since no file that was passed over has to be found.
    Adds,
    /// Any other change, so some files may not be ignored any more. Besides what `Adds` does, everything below is
    /// compared and walked.
    TakesBack,
    /// The directory has another path: files below may be ignored now, or not any more.
    Moves,
}

impl RuleChange {
    fn between(old: &Rules, new: &Rules) -> Self {
        if new.only_adds_to(old) { Self::Adds } else { Self::TakesBack }
    }
}

impl IgnoreRules {
    /// Whether no ignore file, pin or unfinished search can ignore a path, so that callers can skip all checks. The
    /// built-in rule for work files applies all the same. Pins and searches count by themselves, because they outlast
    /// the deletion of the last ignore file: skipping the checks then would send the files that it ignored. A `loss`
    /// has such a search among the `gaps`. `edited` and `unread` ignore nothing: they delay proposals through
    /// `rules_to_come`, which does not ask here. `departures` only serve to make pins.
    pub(in crate::engine) fn is_empty(&self) -> bool {
        self.files.is_empty() && !self.pins.has_names() && self.gaps.is_empty()
    }

    /// Whether this host ignores files by pins, which belong to their directories.
    pub(in crate::engine) fn has_pins(&self) -> bool {
        self.pins.has_names()
    }

    /// The ignore files with edits that the log does not have yet.
    pub(in crate::engine) fn edited_rows(&self) -> Vec<LocalId> {
        self.edited.keys().copied().collect()
    }

    /// When the pins are checked next.
    pub(in crate::engine) fn check_ms(&self) -> Option<u64> {
        self.check_ms
    }

    /// Notes that the watcher was too busy to take the rules.
    pub(in crate::engine) fn mark_unsent(&mut self) {
        self.is_unsent = true;
    }

    /// Whether rules are in force whose content is not here yet. Until it is, everything below them counts as ignored,
    /// since any file there may be a secret that they cover.
    fn has_unknown(&self) -> bool {
        self.files.values().any(|file| file.rules.text().is_none())
    }

    /// Whether an ignore file cannot be decoded.
    fn has_undecodable(&self) -> bool {
        self.files.values().any(|file| file.rules.is_undecodable())
    }

    /// Whether the folder must still be walked, because files were passed over while rules were not known. An
    /// adoption waits for that walk, or an outdated file that it finds would be sent as an edit.
    pub(in crate::engine) fn is_walk_owed(&self) -> bool {
        self.walk != Walk::Done
    }

    /// Whether each tick has something to retry: sending the rules to the watcher, or getting their content.
    pub(in crate::engine) fn waits_for_time(&self) -> bool {
        self.is_unsent || self.has_unknown()
    }

    fn former(&self) -> FormerRules {
        FormerRules { agreed: self.agreed.clone(), here: self.here.clone() }
    }
}
