//! Knows whether a folder that is new to this node has had all files yet. Until then it is *filling*, and a load
//! balancer should send no requests to this host. The answer is stored, because a node that restarts without a majority
//! cannot find it out.

use pickbox_types::name::RelPath;

use crate::engine::clients::shown::{Shown, WaitGoal};
use crate::engine::disk::folder_identity::Standing;
use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::Filling;
use crate::engine::lifecycle::engine_tables::{meta_of, set_meta_of};
use crate::engine::ports::FolderCondition;
use crate::engine::state::Engine;
use crate::index::IndexDb;

/// The row of the engine's table that exists until the folder is filled.
const FILLING_ROW: &str = "filling";

/// Stores that the folder must be filled; durable with the next checkpoint.
pub(super) fn note(index: &IndexDb) -> Result<(), Fatal> {
    set_meta_of(index, FILLING_ROW, &[])
}

impl Engine {
    pub(super) fn load_filling(&mut self) -> Result<(), Fatal> {
        if meta_of(&self.index, FILLING_ROW)?.is_some() {
            self.lifecycle.filling = Filling::Starting;
        }
        Ok(())
    }

    /// Ends the filling once the folder has the files that the cluster had at this start.
    pub(in crate::engine) fn advance_filling(&mut self) -> Result<(), Fatal> {
        // The goal is fixed once, or a busy cluster would never let the filling end. Before the scan has ended and an
        // operator has decided about existing files, it is not known what the folder lacks.
        if self.lifecycle.filling == Filling::Starting
            && self.has_scanned()
            && !self.awaits_adoption_decision()
        {
            // The scan ends only after this run's opening entry is applied, so the index has all earlier entries.
            self.lifecycle.filling = Filling::Until(self.index.position().index);
        }
        let Filling::Until(last) = self.lifecycle.filling else { return Ok(()) };
        let progress = self.folder_progress()?;
        // The other answers are "not yet" and "not until a person helps". With either, the folder is incomplete,
        // however long that lasts.
        if self.shows(&mut WaitGoal::new(last, RelPath::root()), progress)? == Shown::Yes {
            self.lifecycle.filling = Filling::Ending;
            // This asks for a checkpoint, which stores the end even if no entry follows.
            self.lifecycle.bytes_since_checkpoint = self.lifecycle.bytes_since_checkpoint.max(1);
        }
        Ok(())
    }

    /// Adds the end of the filling to the checkpoint that is being written, which also syncs the files.
    pub(super) fn store_filling(&mut self) -> Result<(), Fatal> {
        if self.lifecycle.filling == Filling::Ending {
            self.drop_meta(FILLING_ROW)?;
            self.lifecycle.filling = Filling::Over;
        }
        Ok(())
    }

    /// Whether the folder is fit to be served.
    pub(in crate::engine) fn folder_condition(&self) -> FolderCondition {
        match self.lifecycle.filling {
            _ if self.disk.standing == Standing::Gone => FolderCondition::Missing,
            Filling::Starting | Filling::Until(_) => FolderCondition::Incomplete,
            // The files are there. A crash before the end is stored only repeats the filling.
            Filling::Ending | Filling::Over => FolderCondition::Filled,
        }
    }
}
