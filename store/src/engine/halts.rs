//! Finds out which *halts* hold on this node, and words them for clients. A halt is a state that stops whole
//! activities, such as a full disk. [`crate::engine::gates`] says what each one means and stops.
//!
//! No halt is stored. Each is computed from the facts of the part that owns them, so none can be out of date.

use pickbox_types::requests::Answer;

use crate::engine::disk::folder_identity::Standing;
use crate::engine::gates::{Activity, Gates, Halt};
use crate::engine::state::Engine;

const OLD_FORMAT: &str = "no files are replicated and no service starts, because the cluster still has the format of a \
    release before 0.7.0. Upgrade all hosts, and run `pickbox finish-upgrade`. Edits in the folder are sent after that";

impl Engine {
    /// The halts that hold now.
    pub(super) fn gates(&self) -> Gates {
        // A node that joins with files in its folder, and without `--merge` or `--discard-local`, first compares them
        // with the log (`ComparingFiles`). As soon as one differs, an operator has to decide (`ExistingFiles`).
        let is_asking = self.awaits_adoption_decision();
        // `is_asking` ends with the operator's flag, or with a comparison that found no difference. Without it, every
        // node would stay halted. `has_existing_files` only chooses between the two halts: the first fails waiting
        // clients at once and raises an alarm, which would be wrong for a comparison that may still end by itself.
        let has_existing_files = self.undecided_count() > 0;
        Gates::new(|halt| match halt {
            Halt::FolderGone => self.disk.standing == Standing::Gone,
            Halt::ExistingFiles => is_asking && has_existing_files,
            // A full disk *stalls* a node, which then only answers requests. The writer of a service does not stall: it
            // goes on sending with reserved space, or it would lose its lock with changes unsent.
            Halt::NoSpace => self.is_stalled(),
            Halt::OnReserve => self.waits_for_space() && !self.is_stalled(),
            // The log has an entry that only a later version understands.
            Halt::OldVersion => self.cluster.unsupported.is_some(),
            Halt::OldFormat => self.awaits_upgrade(),
            // The digest of this node's agreed tree differs from the majority's.
            Halt::Outvoted => self.cluster.comparison.is_outvoted(),
            Halt::Paused => self.cluster.pause.is_on(),
            // This node is too far behind for the log, needs the whole state of another one, and could not take it
            // over.
            Halt::StateRefused => self.state_trouble().is_some(),
            Halt::Replaying => !self.is_live() && !self.awaits_upgrade(),
            Halt::ComparingFiles => is_asking && !has_existing_files,
            Halt::Recovering => self.is_recovering(),
            // A folder that is new to this node is *adopted*: its files are matched with the log. Nothing is placed
            // before the scan has found them, or equal files would be fetched needlessly. `Scanning` holds then too,
            // but does not stop placing.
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
            // A full disk has its own error code, since clients decide by codes and not by messages.
            Halt::NoSpace | Halt::OnReserve => Answer::NoSpace,
            halt => Answer::Blocked(self.halt_line(halt)),
        })
    }

    /// The line of `pickbox status` about a halt: the details that its part knows, or else its general cause.
    pub(super) fn halt_line(&self, halt: Halt) -> String {
        let details = match halt {
            Halt::FolderGone => self.root_trouble(),
            Halt::ExistingFiles => self.adoption_trouble(),
            Halt::NoSpace | Halt::OnReserve => self.space_trouble(),
            Halt::OldVersion => self.version_trouble(),
            Halt::OldFormat => Some(OLD_FORMAT.to_owned()),
            Halt::Outvoted => self.digest_trouble(),
            Halt::Paused => self.pause_trouble(),
            Halt::StateRefused => self.state_trouble(),
            _ => None,
        };
        details.unwrap_or_else(|| halt.cause().to_owned())
    }
}
