//! All that the cuts know of the rest of the host.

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

/// Something that holds for the host, or does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Condition<'a> {
    /// It has replayed the log.
    Live,
    /// The disk can be compared with the log, and nothing forbids to send the result.
    MaySend,
    /// It compares the files that the folder had when it joined.
    Adopting,
    /// This run began after a power outage.
    AfterOutage,
    ShortOfSpace,
    HasReflinks,
    /// The cluster has other members.
    HasPeers,
    /// A proposal of it is in flight.
    Proposing,
    /// It is the writer of a directory.
    Writes(&'a RelPath),
    /// The folder is known to have all files of a service.
    HasAllOf(&'a RelPath),
    /// A scrub has found the file of a row rotten.
    Distrusts(LocalId),
    OfferStalls(Ticket),
}

/// Reads the log, the rows, the folder and the ignore rules, and changes none of them. The methods that take
/// `&mut self` fill caches.
pub(in crate::engine) trait CutView {
    fn me(&self) -> NodeId;
    /// Milliseconds of this run.
    fn now_ms(&self) -> u64;
    /// Milliseconds since 1970.
    fn wall_ms(&self) -> u64;
    fn holds(&self, condition: Condition<'_>) -> bool;
    /// The number of checkpoints in this run.
    fn checkpoints(&self) -> u64;
    fn quorum(&self) -> Quorum;
    fn guard_terms(&self) -> GuardTerms;

    fn index(&self) -> &IndexDb;
    fn rows(&self) -> RowReader<'_>;
    /// The rows with a change that is on its way as a single file.
    fn unsent_rows(&self) -> Vec<LocalId>;
    fn left_out(&self) -> &AllLeftOut;
    /// The files that the watcher has last reported as open for writing.
    fn open_for_writing(&self) -> &BTreeSet<RelPath>;

    fn folder(&self) -> &Folder;
    fn staging(&self) -> &Dir;
    fn patches(&self) -> &Arc<PatchStore>;
    /// Looks at a name in the directory of a row.
    fn look(&mut self, parent: LocalId, name: &Name) -> Found;
    /// Whether the file of a row may be an SQLite database.
    fn may_be_database(&mut self, id: LocalId) -> Result<bool, Fatal>;
    /// Reads the owner and the attributes of an entry. `known` is what its row says.
    fn read_entry(
        &mut self,
        entry: (&Dir, &Name, &Stat),
        body: Option<Body>,
        known: Option<&Seen>,
    ) -> Result<Result<Seen, Obstacle>, Fatal>;

    /// Whether a rule in force ignores a path.
    fn is_ignored(&mut self, path: &RelPath, is_dir: bool) -> Result<bool, Fatal>;
    /// The edited rules that the log does not have yet.
    fn rules_to_come(&self) -> Result<Ignored, Fatal>;
    /// Whether an ignore file that cannot be decoded is above a path, here or among `further` rules.
    fn has_undecodable_rules(&mut self, path: &RelPath, further: &Ignored) -> Result<bool, Fatal>;
}
