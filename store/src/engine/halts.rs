//! Which halts hold on this node, and their lines in STATUS. [`crate::engine::gates`] says what each one stops.
//!
//! Each fact stays with the part that owns it, so the gates are never out of date.

use pickbox_types::requests::Answer;

use crate::engine::disk::folder_identity::Standing;
use crate::engine::gates::{Activity, Gates, Halt};
use crate::engine::state::Engine;

impl Engine {
    /// The halts that hold now.
    pub(super) fn gates(&self) -> Gates {
        let is_asking = self.awaits_adoption_decision();
        let has_existing_files = self.pending.awaiting_operator_count() > 0;
        Gates::new(|halt| match halt {
            Halt::FolderGone => self.disk.standing == Standing::Gone,
            Halt::ExistingFiles => is_asking && has_existing_files,
            Halt::NoSpace => self.is_stalled(),
            Halt::OnReserve => self.waits_for_space() && !self.is_stalled(),
            Halt::OldVersion => self.cluster.unsupported.is_some(),
            Halt::Outvoted => self.cluster.comparison.is_outvoted(),
            Halt::Paused => self.cluster.pause.is_on(),
            Halt::StateRefused => self.state_trouble().is_some(),
            Halt::Replaying => !self.is_live(),
            Halt::ComparingFiles => is_asking && !has_existing_files,
            Halt::Recovering => self.is_recovering(),
            Halt::AdoptionScan => self.lifecycle.adoption.is_some() && !self.has_scanned(),
            Halt::Scanning => !self.has_scanned(),
            Halt::FolderMode => self.awaits_folder_mode(),
            Halt::NoLeader => !self.knows_leader(),
        })
    }

    /// Whether no halt stops an activity.
    pub(super) fn may(&self, activity: Activity) -> bool {
        self.gates().check(activity).is_ok()
    }

    /// The answer to a request that a halt stops; `None` if none does.
    pub(super) fn halted_answer(&self, activity: Activity) -> Option<Answer> {
        Some(match self.gates().check(activity).err()? {
            Halt::NoSpace | Halt::OnReserve => Answer::NoSpace,
            halt => Answer::Blocked(self.halt_line(halt)),
        })
    }

    /// The line of STATUS about a halt, with the details that its part knows.
    pub(super) fn halt_line(&self, halt: Halt) -> String {
        let details = match halt {
            Halt::FolderGone => self.root_trouble(),
            Halt::ExistingFiles => self.adoption_trouble(),
            Halt::NoSpace | Halt::OnReserve => self.space_trouble(),
            Halt::OldVersion => self.version_trouble(),
            Halt::Outvoted => self.digest_trouble(),
            Halt::Paused => self.pause_trouble(),
            Halt::StateRefused => self.state_trouble(),
            _ => None,
        };
        details.unwrap_or_else(|| halt.cause().to_owned())
    }
}
