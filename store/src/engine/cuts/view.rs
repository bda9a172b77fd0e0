//! All that the state machine of cuts can read of the rest of the host. The engine implements it, and so do the tests,
//! which therefore need no engine.

use std::collections::BTreeSet;
use std::sync::Arc;

use pickbox_fs::{Dir, Folder, Found};
use pickbox_raft_core::ids::NodeId;
use pickbox_types::ignored::Ignored;
use pickbox_types::kept_cuts::GuardTerms;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::Body;
use pickbox_types::stat::Stat;

use crate::contents::{Quorum, Ticket};
use crate::engine::fatal::Fatal;
use crate::engine::rows::RowReader;
use crate::engine::sightings::left_out::AllLeftOut;
use crate::index::IndexDb;
use crate::patches::PatchStore;
use crate::placed::{LocalId, Seen};
use crate::securing::Obstacle;

/// A fact about this host that is true or false at the moment. [`CutView::meets`] tells which.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Condition<'a> {
    /// The host has replayed the log. Until then, the entries and the *turns* (the times for which a host holds a
    /// service's lock) that it sees may be long past.
    Live,
    /// The first scan is done, all ignore rules are known, and no halt forbids sending. A cut that is taken earlier
    /// could miss changes, or carry ignored files.
    MaySend,
    /// The host is comparing the files that the folder had when it joined. Cuts are not turned on meanwhile, or the
    /// first would send those files before they are judged.
    Adopting,
    /// This run began after a power outage, which may have damaged what a service had not synced. So the first cut asks
    /// the history to keep the one before it.
    AfterOutage,
    /// The disk is too full to write to, so copies go to memory and no patches are made.
    ShortOfSpace,
    /// The file system can clone a file, which is quicker than copying it.
    HasReflinks,
    /// The cluster has other members. A single host makes no patches, since it has nobody to send them to.
    HasPeers,
    /// A proposal of this host is in flight. It may still complete a cut, so that cut cannot be called failed yet.
    Proposing,
    /// This host is the writer of a directory. The log refuses the cuts of any other.
    Writes(&'a RelPath),
    /// The folder is known to have all files of a service. Otherwise the first cut would delete those that it lacks.
    HasAllOf(&'a RelPath),
    /// A scrub has found the file of a row corrupt, or suspects so. Rereading it would send the corruption as an edit.
    Distrusts(LocalId),
    /// This offer of a file to the peers makes no progress. If a peer has refused the file for lack of room, the others
    /// will not make up for it, so the status names that cause. The cut goes on waiting.
    OfferStalls(Ticket),
}

/// Reads the log, the rows, the folder and the ignore rules, and changes none of them. The methods that take
/// `&mut self` fill caches.
pub(in crate::engine) trait CutView {
    /// The id of this node.
    fn me(&self) -> NodeId;
    /// Milliseconds of this run.
    fn now_ms(&self) -> u64;
    /// Milliseconds since 1970.
    fn wall_ms(&self) -> u64;
    /// Whether a condition is true now.
    fn meets(&self, condition: Condition<'_>) -> bool;
    /// The number of checkpoints in this run. When it rises, the folder and the index have become durable. Cuts are
    /// turned on only after a rise. Otherwise a power outage could lose placed files, and the next cut would delete
    /// them on all hosts.
    fn checkpoints(&self) -> u64;
    /// Which hosts must hold a file before a cut with it is proposed.
    fn quorum(&self) -> Quorum;
    /// The limits beyond which deletions or overwrites count as a mass change.
    fn guard_terms(&self) -> GuardTerms;

    fn index(&self) -> &IndexDb;
    fn rows(&self) -> RowReader<'_>;
    /// The rows with a change that is on its way as a single file. A service whose cuts have failed may send single
    /// files only while none of these overwrites a file beside its database.
    fn unsent_rows(&self) -> Vec<LocalId>;
    /// The paths that exist on the disk but cannot be replicated. A survey looks at them again, so that the status
    /// stops listing those that are gone.
    fn left_out(&self) -> &AllLeftOut;
    /// The files that the watcher has last reported as open for writing.
    fn open_for_writing(&self) -> &BTreeSet<RelPath>;

    fn folder(&self) -> &Folder;
    /// The directory for the copies of a cut.
    fn staging(&self) -> &Dir;
    fn patches(&self) -> &Arc<PatchStore>;
    /// Looks at a name in the directory of a row.
    fn look(&mut self, parent: LocalId, name: &Name) -> Found;
    /// Whether the file of a row may be an SQLite database. A second database forbids single files, since the two would
    /// be copied at different moments.
    fn may_be_database(&mut self, id: LocalId) -> Result<bool, Fatal>;
    /// Reads the owner and the attributes of the entry `name` in `dir`. `known` is what its row says. An [`Obstacle`]
    /// concerns only this attempt, while a [`Fatal`] ends the node.
    fn read_entry(
        &mut self,
        dir: &Dir,
        name: &Name,
        stat: &Stat,
        body: Option<Body>,
        known: Option<&Seen>,
    ) -> Result<Result<Seen, Obstacle>, Fatal>;

    /// Whether a rule in force ignores a path.
    fn is_ignored(&mut self, path: &RelPath, is_dir: bool) -> Result<bool, Fatal>;
    /// The ignore rules that were edited here and that the log does not have yet. A cut obeys them already.
    fn rules_to_come(&self) -> Result<Ignored, Fatal>;
    /// Whether an ignore file that cannot be decoded is above a path, here or among `further` rules. A new file there
    /// may be meant to stay on this host.
    fn has_undecodable_rules(&mut self, path: &RelPath, further: &Ignored) -> Result<bool, Fatal>;
}
