//! The trial of `snapshot create --copy`: a host loses its power as soon as it says that it has the copies.

use pickbox_raft_core::ids::Index;
use pickbox_store::contents::history::{HistoryObject, HistoryStore};
use pickbox_store::engine::StateDir;
use pickbox_types::content_id::ContentId;
use pickbox_types::files::FileQuery;
use pickbox_types::node_status::NodeStatus;
use pickbox_types::past::PastQuery;
use pickbox_types::record::Body;
use pickbox_types::requests::Query;
use pickbox_types::snapshots::{SnapshotChange, SnapshotName};

use super::replicated_log::length_at;
use super::world::World;

/// Rounds of all daemons in which the copies must be made.
const ROUNDS_MAX: usize = 400;

impl World {
    pub(super) fn copy_snapshot_and_cut(&mut self) -> Result<(), String> {
        self.tell("--- trial: a copied snapshot and a power cut".to_owned());
        let at = self.random.below(self.hosts.len());
        self.user_writes(at, "folder/copied/small", false)?;
        self.user_writes(at, "folder/copied/large", true)?;
        self.settle(1)?;
        let name: SnapshotName = "copied".parse().map_err(|error| format!("{error:?}"))?;
        let create = SnapshotChange::Create { name: name.clone(), is_copied: true };
        self.ask(at, Query::File(FileQuery::Past(PastQuery::ChangeSnapshots(create))))?;
        let victim = self.random.below(self.hosts.len());
        let index = self.await_copies(victim, &name)?;
        self.hosts[victim].kill();
        self.cut_power(victim);
        self.report.tally.note("trial: a copied snapshot and a power cut");
        self.check_copies(victim, index)
    }

    /// Polls the status of a host as the command does. Returns the index of the snapshot.
    fn await_copies(&mut self, at: usize, name: &SnapshotName) -> Result<Index, String> {
        let mut gap = None;
        for _ in 0..ROUNDS_MAX {
            (0..self.hosts.len()).try_for_each(|at| self.round(at, None).map(drop))?;
            self.pass(200_000);
            let mut snapshots = self.log.state().snapshots().all().iter();
            let Some(index) = snapshots.find(|it| it.name == *name).map(|it| it.index) else {
                continue;
            };
            gap = NodeStatus::of(&self.hosts[at].status(self.now_us)?).gap_of(index.get());
            if gap.is_some_and(|it| it.missing + it.uncopied == 0) {
                return Ok(index);
            }
        }
        Err(format!("host {at} does not finish the copies of a snapshot: {gap:?}"))
    }

    /// The history of a stopped host has every file of a tree.
    fn check_copies(&self, at: usize, index: Index) -> Result<(), String> {
        let state = self.hosts[at].fs.folder("state").and_then(StateDir::simulated);
        let history = state.and_then(|it| HistoryStore::open(it.child("history")?));
        let history = history.map_err(|error| error.to_string())?;
        for (path, (_, body)) in self.log.tree(length_at(index)) {
            let Body::File { content, size: 1.. } = *body else { continue };
            let is_packed =
                history.read_packed(content).is_some_and(|it| ContentId::of(&it) == content);
            if !is_packed && !matches!(history.open_verified(content), Ok(HistoryObject::Intact(_)))
            {
                return Err(format!("a power cut has taken the copy of {path} from host {at}"));
            }
        }
        Ok(())
    }
}
