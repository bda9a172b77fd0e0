//! The state of the mass-deletion check and of its holds, and the messages about a hold.
//!
//! A deletion is known only to the node where the file was deleted, until that node proposes it. The *breaker*
//! ([`pickbox_types::breaker`]) counts the files that were lost within its *window* of ten minutes, and says when they
//! are too many. The row of a deleted file is in one of these states, which [`Pending`] owns:
//!
//! - *fresh*: not weighed yet ([`crate::engine::deletions::weigh`]). None is weighed before the watcher has reported all
//!   deletions that it knows ([`Sighting::DeletionsComplete`](pickbox_types::observation::Sighting::DeletionsComplete)), nor
//!   during a walk of the folder, which may find the same inode elsewhere.
//! - *passed*: in the outbox like any change.
//! - *held*: not proposed before a person approves. The state is stored in the row, so that it survives a restart. It
//!   ends if the file exists again, or is edited or deleted elsewhere.
//! - *approved*: proposed, whatever else is deleted. This state is stored in the row too.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use pickbox_types::breaker::{Breaker, HoldRule, WINDOW_MS};
use pickbox_types::ignored::IGNORE_FILE;
use pickbox_types::name::RelPath;
use pickbox_types::record::FileId;
use pickbox_types::requests::HoldChoice;
use pickbox_types::series::{Series, WAIT_MS_MAX};
use pickbox_types::time::Time;

use crate::engine::deletions::losses::{Fate, Loss};
use crate::engine::pending::Pending;
use crate::engine::ports::HoldLine;
use crate::placed::{HoldNote, LocalId};

/// The state of the mass-deletion check and of its holds.
#[derive(Debug, Default)]
pub(in crate::engine) struct HeldDeletions {
    pub(in crate::engine) rule: HoldRule,
    pub(in crate::engine) breaker: Breaker<Loss>,
    /// The latest run of deletions less than 2 s apart, which are weighed together.
    pub(in crate::engine) series: Series,
    /// Whether the watcher may report more deletions at once.
    gathering: bool,
    /// Whether the folder is being walked.
    walking: bool,
    /// The git work trees of the fresh deletions, while these wait for a git command to end. Only the index that it
    /// writes last shows whether git deleted the files.
    pub(super) work_trees: Option<BTreeSet<RelPath>>,
    /// The rows of fresh deletions by inode number, in case a file turns up elsewhere and was only moved. Each has its
    /// birth time, which tells it from a new file with the same number. It has its change time too if it had the
    /// content of its base, so that it need not be read again.
    pub(in crate::engine) gone: HashMap<u64, (LocalId, Time, Option<Time>)>,
    /// Facts about holds by number. Those without rows are dropped with the next hold.
    pub(super) holds: BTreeMap<u32, HoldFacts>,
    /// The hold that takes more deletions, and until when.
    newest: Option<(HoldNote, u64)>,
    /// Whether the holds of the last run were counted by the breaker.
    has_recalled: bool,
    /// The highest number of all holds so far.
    pub(super) last: u32,
    /// The files of the hold that a client is listing.
    pub(super) listed: Option<(u32, Vec<RelPath>)>,
}

/// What is known of a hold besides its rows.
#[derive(Debug, Default)]
pub(super) struct HoldFacts {
    pub(super) since_ms: u64,
    pub(super) kind: HoldKind,
    /// The directories of its rows. A deletion of one of them is held too, since the log cannot delete a directory in
    /// which it still has files.
    directories: BTreeSet<LocalId>,
    /// Until when new files can end it, in milliseconds of this run.
    young_until_ms: u64,
    /// The number of its deleted files that the breaker counted.
    lost: u64,
    /// How many of those are back, have a copy, or were replaced since.
    replaced: u64,
}

/// Why changes are held.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum HoldKind {
    /// Too many files were deleted.
    #[default]
    Deletions,
    /// The histories have no room for the deleted files. Later deletions of the same series join the hold, or a slow
    /// `rm -r` would pass in parts. Those of files from this id on pass: the files were made after the accident began.
    LargeDeletions(FileId),
    /// The histories have no room for the old versions.
    Overwrites,
    /// An ignore file, or the rename of a directory, would take too many files out of the tree.
    Rules,
}

impl HeldDeletions {
    pub(in crate::engine) fn by(rule: HoldRule) -> Self {
        Self { rule, ..Self::default() }
    }

    /// The watcher reported a deletion, and may report more.
    pub(in crate::engine) fn gather(&mut self) {
        self.gathering = true;
    }

    /// The watcher has reported all deletions that it knows.
    pub(in crate::engine) fn end_gathering(&mut self) {
        self.gathering = false;
    }

    pub(in crate::engine) fn walk_started(&mut self) {
        self.walking = true;
    }

    pub(in crate::engine) fn walk_done(&mut self) {
        self.walking = false;
    }

    pub(in crate::engine) fn is_walking(&self) -> bool {
        self.walking
    }

    /// Whether the fresh deletions may be weighed: the watcher has reported all that it knows, or they have waited long
    /// enough. The end of a walk is always awaited, since it may show that the files were only moved.
    ///
    /// Weighing while the watcher is still `gathering` would cut `rm -r` into parts, of which the first could pass.
    /// Without the time limit, a program that deletes all the time would keep every deletion from being sent.
    pub(super) fn is_reported(&self, now_ms: u64) -> bool {
        !self.walking && (!self.gathering || self.series.waited_ms(now_ms) >= WAIT_MS_MAX)
    }

    /// Drops what was kept for the fresh deletions, which pass or are held now.
    pub(super) fn decided(&mut self) {
        self.series.decided();
        self.work_trees = None;
        self.gone.clear();
    }

    /// Notes a hold that a row in this directory names.
    pub(super) fn note_hold(&mut self, note: HoldNote, directory: LocalId) {
        let facts = self.holds.entry(note.number).or_default();
        facts.since_ms = note.since_ms;
        facts.directories.insert(directory);
    }

    /// Notes why a hold was made, unless that is [`HoldKind::Deletions`]. Returns whether that is news.
    pub(super) fn note_kind(&mut self, number: u32, kind: HoldKind) -> bool {
        std::mem::replace(&mut self.holds.entry(number).or_default().kind, kind) != kind
    }

    /// Notes that the histories have no room for the deleted files of a hold. A hold of overwrites keeps its kind,
    /// which implies that already and says that not all its rows are deletions. A hold of ignore rules takes no
    /// deletions, and never comes here.
    pub(super) fn note_lack_of_room(&mut self, number: u32, newest: FileId) {
        if let Some(facts) =
            self.holds.get_mut(&number).filter(|facts| facts.kind != HoldKind::Overwrites)
        {
            facts.kind = HoldKind::LargeDeletions(newest);
        }
    }

    /// Notes what became of a deletion, if the breaker counts it. A held or escaped one (that passed before its hold
    /// began) adds to the losses of its hold.
    pub(super) fn set_fate(&mut self, file: FileId, fate: Fate) {
        let Some(loss) = self.breaker.get_mut(file) else { return };
        loss.fate = fate;
        if let Fate::Held(number) | Fate::Escaped(number) = fate {
            self.holds.entry(number).or_default().lost += 1;
        }
    }

    /// Notes that a loss of a hold is none any more.
    pub(super) fn note_replaced(&mut self, number: u32) {
        self.holds.entry(number).and_modify(|facts| facts.replaced += 1);
    }

    /// Whether at least half of the losses of a hold were replaced. Being under the limit again is not enough: if the
    /// limit was exceeded by one, a single new file would end the hold although nearly all files are still gone.
    ///
    /// `replaced > 0` is for a hold without counted losses, which would otherwise end although nothing was replaced.
    pub(super) fn is_mostly_replaced(&self, number: u32) -> bool {
        self.holds
            .get(&number)
            .is_some_and(|facts| facts.replaced > 0 && facts.replaced * 2 >= facts.lost)
    }

    /// The holds that new files can still end, as when an installer deletes first and writes later.
    ///
    /// Only a young hold for the number of files can end so: new files do not bring back bytes that no history has room
    /// for. With the rule off, the breaker would find nothing wrong with any hold, so a hold from an earlier run is
    /// left to a person.
    ///
    /// A hold is young for the window. After that the breaker forgets its losses, and would find no mass deletion
    /// although the files are still gone.
    pub(super) fn releasable(&self, now_ms: u64) -> Vec<u32> {
        let is_young =
            |facts: &HoldFacts| facts.kind == HoldKind::Deletions && now_ms < facts.young_until_ms;
        let holds =
            self.holds.iter().filter(|(_, facts)| is_young(facts) && self.rule != HoldRule::Off);
        holds.map(|(number, _)| *number).collect()
    }

    /// Whether all rows of a hold are deletions.
    pub(super) fn has_only_deletions(&self, number: u32) -> bool {
        let kind = self.holds.get(&number).map(|facts| facts.kind);
        matches!(kind, Some(HoldKind::Deletions | HoldKind::LargeDeletions(_)))
    }

    /// The open holds.
    pub(super) fn open<'a>(&'a self, pending: &'a Pending) -> impl Iterator<Item = &'a HoldFacts> {
        pending.holds().filter_map(|number| self.holds.get(&number))
    }

    /// The directories that have held rows, or had some.
    pub(super) fn directories(&self) -> impl Iterator<Item = LocalId> + '_ {
        self.holds.values().flat_map(|facts| &facts.directories).copied()
    }

    /// Whether overwrites wait for a decision.
    pub(in crate::engine) fn holds_overwrites(&self, pending: &Pending) -> bool {
        self.open(pending).any(|facts| facts.kind == HoldKind::Overwrites)
    }

    /// The holds of the last run that are younger than the window, by the wall clock; none after the first call. The
    /// newest of them takes more deletions. So a restart during an accident does not split it into two holds. Holds of
    /// ignore rules are left out, since they have no deletions. Their kind is known by then: the start has compared all
    /// rows, and `stays_held` has noted it.
    pub(super) fn recall(&mut self, pending: &Pending, now_ms: u64, wall_ms: u64) -> Vec<u32> {
        if std::mem::replace(&mut self.has_recalled, true) {
            return Vec::new();
        }
        self.drop_decided(pending);
        let mut young = Vec::new();
        for (number, facts) in
            self.holds.iter_mut().filter(|(_, facts)| facts.kind != HoldKind::Rules)
        {
            // The upper limit is for a wall clock that was set back, which would keep the hold young for longer.
            let left_ms = (facts.since_ms + WINDOW_MS).saturating_sub(wall_ms).min(WINDOW_MS);
            if left_ms > 0 {
                facts.young_until_ms = now_ms + left_ms;
                let note = HoldNote { number: *number, since_ms: facts.since_ms };
                self.newest = Some((note, facts.young_until_ms));
                young.push(*number);
            }
        }
        young
    }

    /// The hold for new deletions: the newest one if it is recent, or a new one.
    pub(super) fn hold_for(&mut self, pending: &Pending, now_ms: u64, wall_ms: u64) -> HoldNote {
        self.drop_decided(pending);
        // A hold of overwrites takes more changes at any age: overwriting may be slow, and one decision must cover it
        // all. It was chosen here too, so `recent` below is normally the same hold, and their order does not
        // matter then.
        let of_overwrites = self.holds.iter().rfind(|(_, held)| held.kind == HoldKind::Overwrites);
        let of_overwrites = of_overwrites
            .map(|(number, facts)| HoldNote { number: *number, since_ms: facts.since_ms });
        // Deletions a window after the last ones are another accident, and get a decision of their own. A hold that is
        // no longer in `holds` was decided, and a late answer about it must not apply to new deletions.
        let recent = self
            .newest
            .filter(|(note, until)| *until >= now_ms && self.holds.contains_key(&note.number));
        let open = recent.map(|(note, _)| note).or(of_overwrites);
        let note = open.unwrap_or_else(|| self.new_hold(now_ms, wall_ms));
        self.newest = Some((note, now_ms + WINDOW_MS));
        note
    }

    /// A hold without rows.
    pub(super) fn new_hold(&mut self, now_ms: u64, wall_ms: u64) -> HoldNote {
        // The number of a decided hold is not used again, so that a late answer cannot decide about another hold.
        let last = self.holds.last_key_value().map_or(0, |(number, _)| *number).max(self.last);
        self.last = last.saturating_add(1);
        let facts = HoldFacts {
            since_ms: wall_ms,
            young_until_ms: now_ms + WINDOW_MS,
            ..HoldFacts::default()
        };
        self.holds.insert(self.last, facts);
        HoldNote { number: self.last, since_ms: wall_ms }
    }

    /// Forgets the holds that have no rows.
    pub(super) fn drop_decided(&mut self, pending: &Pending) {
        self.holds.retain(|number, _| pending.held_in(*number).next().is_some());
    }
}

impl HoldFacts {
    /// Whether the hold exists because the histories have no room for the old versions of its files.
    pub(super) fn lacks_room(&self) -> bool {
        matches!(self.kind, HoldKind::Overwrites | HoldKind::LargeDeletions(_))
    }

    /// Whether it has rows in a directory.
    pub(super) fn covers(&self, directory: LocalId) -> bool {
        self.directories.contains(&directory)
    }
}

/// The numbers of the holds that a person approves or rejects; an error if there is no such hold on this node.
pub(super) fn chosen(
    undecided: Vec<u32>,
    choice: &HoldChoice,
    node_name: &str,
) -> Result<Vec<u32>, String> {
    match choice {
        HoldChoice::All if undecided.is_empty() => Err(format!(
            "nothing is held on {node_name}. To decide about the deletions of another host, pass the id of its \
             hold; `pickbox held` lists the ids"
        )),
        HoldChoice::All => Ok(undecided),
        HoldChoice::One(id) => {
            let (node, number) = id.rsplit_once('-').unwrap_or((node_name, id));
            // Each node numbers its own holds, so the number alone could decide another hold than the one meant. An id
            // with the name of another member was sent to that member, and does not come here.
            if node != node_name {
                return Err(format!(
                    "there is no hold {id}, because no host is named {node}; `pickbox held` lists the ids"
                ));
            }
            let held = undecided.into_iter().find(|held| number.parse() == Ok(*held));
            held.map(|held| vec![held]).ok_or_else(|| {
                format!("{node_name} has no hold {id}. It may be decided already; `pickbox held` lists the ids")
            })
        }
    }
}

/// The line of STATUS about a hold, with the commands that decide it. It has no file names, because more people may
/// read STATUS than the folder.
pub(in crate::engine) fn alarm(line: &HoldLine) -> String {
    let HoldLine { id, node, files, directories, .. } = line;
    let exemption = "If this is routine, `pickbox held` shows the line `pickbox rule set PATTERN hold=never` that exempts these files";
    // A hold of rules has one row: an ignore file, or a renamed directory.
    if line.is_of_rules && *directories > 0 {
        return format!(
            "a rename is held: a directory on {node} has a new path, at which many of its files are ignored. Mirrors \
             and copies would lose them (`pickbox held --files {id}` lists them). Run `pickbox approve {id}` to \
             rename it on all hosts, or `pickbox reject {id}` to restore its name"
        );
    }
    if line.is_of_rules {
        return format!(
            "ignore rules are held: a {IGNORE_FILE} file on {node} would stop the replication of many files, and \
             remove them from mirrors and copies (`pickbox held --files {id}` lists them). Run `pickbox approve {id}` \
             to apply the rules, or `pickbox reject {id}` to restore the former ones"
        );
    }
    if let Some(overwrites) = &line.overwrites {
        let undo = overwrites.undo_command(node).map(|command| {
            format!(", then `{command}` for those that were replicated before the hold")
        });
        return format!(
            "overwrites are held: {files} files were overwritten or replaced on {node}, and the history \
             has no room for their old versions. The other hosts still have them (`pickbox held --files {id}` lists \
             them). Run `pickbox approve {id}` to replicate the changes, or `pickbox reject {id}` to \
             restore the files{}. {exemption}",
            undo.unwrap_or_default()
        );
    }
    let why = if line.lacks_room {
        ", and the history has no room for them. The"
    } else {
        " within ten minutes, and the"
    };
    let files = format!("{files} {}", if *files == 1 { "file" } else { "files" });
    let directories =
        format!("{directories} {}", if *directories == 1 { "directory" } else { "directories" });
    format!(
        "deletions are held: {files} and {directories} were deleted on \
         {node}{why} other hosts still have them (`pickbox held --files {id}` \
         lists them). Run `pickbox approve {id}` to delete them on all hosts, or `pickbox \
         reject {id}` to restore them. {exemption}"
    )
}
