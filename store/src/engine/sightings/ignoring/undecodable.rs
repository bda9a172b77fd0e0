//! Keeps the new files on this host that lie below an ignore file which cannot be decoded.
//!
//! Such an ignore file may be meant to cover any of them, and a secret that has spread cannot be recalled. But ignoring
//! everything would stop the files that the cluster has already, so those go on being replicated. Directories are sent
//! too: one of those files may have been moved into them. So are ignore files, or the repair could not be sent.

use pickbox_types::alarm::Alarm;
use pickbox_types::ignored::{IGNORE_FILE, Ignored, is_ignore_file};
use pickbox_types::name::RelPath;
use pickbox_types::problem_kind::ProblemKind;

use crate::engine::fatal::Fatal;
use crate::engine::sightings::ignoring::ignore_state::is_directory;
use crate::engine::sightings::left_out::LeftOut;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

/// Whether a row is a file that the log never had, and that a rule could keep out of it.
pub(super) fn is_new_file(row: &Placed) -> bool {
    row.base.is_none() && !is_directory(row) && !is_ignore_file(&row.name)
}

impl Engine {
    /// Leaves out a row if it is a new file below an undecodable ignore file, and returns whether it is.
    pub(in crate::engine) fn withholds_new(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<bool, Fatal> {
        if !is_new_file(row) || !self.sightings.ignoring.has_undecodable() {
            return Ok(false);
        }
        // A row in quarantine has no path for an ignore file to be above. It is asked about again when it has returned.
        let Some(path) = self.path_of_row(id)? else { return Ok(false) };
        // Only the rules in force count here. While such an ignore file is not in the log yet, `waits_for_rules` keeps
        // the new files from being proposed.
        if self.ignore_rules_here()?.undecodable_above(&path).is_none() {
            return Ok(false);
        }
        // The bytes of a large file travel before its proposal, and must not reach other nodes either.
        self.cancel_offer(id);
        self.leave_out(id, LeftOut::UndecodableRules)?;
        Ok(true)
    }

    /// Whether an undecodable ignore file is above a path: one in force, one that was edited here and is not in the log
    /// yet, or one of the `further` rules, which a service's cut is about to send. A cut does not ask
    /// `waits_for_rules`, so it needs all three.
    pub(in crate::engine) fn has_undecodable_rules(
        &mut self,
        path: &RelPath,
        further: &Ignored,
    ) -> Result<bool, Fatal> {
        let here = self.ignore_rules_here()?;
        let to_come = self.rules_to_come()?;
        Ok([&*here, &to_come, further].iter().any(|rules| rules.undecodable_above(path).is_some()))
    }

    /// Compares the files that were left out again, after the rules have changed. That leaves them out anew if their
    /// ignore file is still undecodable.
    pub(super) fn review_withheld(&mut self) -> Result<(), Fatal> {
        let all =
            self.sightings.left_out.iter().filter(|(_, why)| **why == LeftOut::UndecodableRules);
        for path in all.map(|(path, _)| path.clone()).collect::<Vec<_>>() {
            self.sightings.left_out.remove(&path);
            if let Some(id) = self.resolve_local(&path)? {
                self.settle(id)?;
            }
        }
        Ok(())
    }

    /// The alarm about undecodable ignore files. Any user of the host may read alarms, so it names no path.
    pub(in crate::engine) fn undecodable_alarm(&self) -> Option<Alarm> {
        self.sightings.ignoring.has_undecodable().then(|| {
            let text = format!(
                "a {IGNORE_FILE} file cannot be decoded, so the new files below its directory stay on {}: save it \
                 as UTF-8. `pickbox status` there names it in its `ignore` lines",
                self.name
            );
            Alarm::new(ProblemKind::StillIgnored, text)
        })
    }
}
