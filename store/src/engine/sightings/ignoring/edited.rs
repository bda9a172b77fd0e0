//! Rules that were edited here and are not in the log yet.
//!
//! Only the rules of the log are in force. But a user may save a rule together with the secret that it is for, and a
//! secret that was sent cannot be recalled. So edited ignore files are proposed before all others, and files that they
//! would ignore are not proposed until the log has decided about them.

use std::collections::BTreeMap;
use std::sync::Arc;

use pickbox_fs::{FolderError, Found};
use pickbox_types::content_id::ContentId;
use pickbox_types::ignored::{IGNORE_BYTES_MAX, IGNORE_FILE, Ignored, Rules, is_ignore_file};
use pickbox_types::name::Name;
use pickbox_types::stat::Kind;

use crate::engine::fatal::Fatal;
use crate::engine::sightings::ignoring::ignore_state::is_directory;
use crate::engine::sightings::ignoring::undecodable::is_new_file;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// Notes whether a row is an ignore file with edits that the log does not have. `is_ahead` says that the row has,
    /// or may have, a change to propose.
    pub(in crate::engine) fn rules_edited(&mut self, id: LocalId, row: &Placed, is_ahead: bool) {
        if !is_ignore_file(&row.name) {
            // It may have been one before a rename.
            self.sightings.ignoring.edited.remove(&id);
            return;
        }
        // `deleted` has the ignore files that were deleted here while the log still has them. If one is back and equals
        // the log's, that is forgotten. If it is back with other contents, it stays noted, so that the new version is
        // not sent as an edit. An edit is a decision about the rules, and releases the files whose lines it removes. A
        // deletion is often a side effect, as of `git checkout`, and must release nothing. A row that is *missing*
        // still has its `seen`, although its file has left the name and may not come back.
        if row.seen.is_some() && !is_ahead && !self.pending.is_missing(id) {
            self.sightings.ignoring.deleted.remove(&id);
        }
        // An ignore file over the limit is never proposed, so a wait for it would not end. The former rules stay in
        // force, and files that only its new lines cover are sent. A deleted one (no `seen`) brings no line to wait
        // for.
        let is_small = row.seen.as_ref().is_some_and(|seen| seen.stat.size <= IGNORE_BYTES_MAX);
        if is_ahead && is_small {
            let rules = row.content().and_then(|content| self.read_rules(id, row, content));
            // Rules that cannot be read may cover anything, so everything below them waits.
            let rules = rules.unwrap_or_else(Rules::unknown);
            self.sightings.ignoring.edited.insert(id, Arc::new(rules));
        } else {
            self.sightings.ignoring.edited.remove(&id);
        }
    }

    /// The rules in the file of a row. Its bytes are not in memory while it is held, or after a start.
    fn read_rules(&mut self, id: LocalId, row: &Placed, content: ContentId) -> Option<Rules> {
        if let Some(bytes) = self.outbound.data.get(id, content) {
            return Some(Rules::parse(bytes));
        }
        let (_, bytes) = self.dir(row.parent).ok()?.read_small(&row.name, IGNORE_BYTES_MAX).ok()?;
        // `names` checks the hash. If the file was saved again since, these are not the rules that will be proposed.
        bytes.filter(|bytes| content.names(bytes)).map(|bytes| Rules::parse(&bytes))
    }

    /// The rules of an ignore file that the log does not have yet.
    pub(in crate::engine) fn rules_edited_in(&self, id: LocalId) -> Option<Arc<Rules>> {
        self.sightings.ignoring.edited.get(&id).cloned()
    }

    /// The rows of the edited ignore files. Those that are neither on their way to the log, held nor being read are
    /// dropped first, since files would wait for them for ever.
    pub(in crate::engine) fn edited_rules(&mut self) -> Vec<LocalId> {
        let edited = &mut self.sightings.ignoring.edited;
        let pending = &self.pending;
        // In each of these states the rules may still reach the log: a held edit may be approved, and a file that is
        // being read is queued afterwards. Dropping them would let the secrets that they cover be sent first.
        edited.retain(|id, _| {
            pending.is_ahead(*id) || pending.is_held(*id) || pending.awaits_look(*id)
        });
        edited.keys().copied().collect()
    }

    /// The edited rules by paths of this disk.
    pub(in crate::engine) fn rules_to_come(&self) -> Result<Ignored, Fatal> {
        let mut files = BTreeMap::new();
        for (id, rules) in self.sightings.ignoring.edited.clone() {
            let Some(parent) = self.row(id)?.map(|row| row.parent) else { continue };
            if let Some(path) = self.path_of_row(parent)? {
                files.insert(path, rules);
            }
        }
        // After a rejoin or a power outage, the disk may have an older ignore file, which the log's version replaces.
        // The files that only its lines cover may be secrets, so each gets a *pin*, which keeps it ignored on this host
        // without a line. While the old file cannot be read, they are not known, so its whole directory waits.
        for id in &self.sightings.ignoring.unread {
            if let Some(path) = self.path_of_row(*id)? {
                files.insert(path, Arc::new(Rules::unknown()));
            }
        }
        Ok(Ignored::new(files))
    }

    /// Whether a new directory has an ignore file that the watcher has not reported yet; if so, it is asked to. Events
    /// for single entries can overtake the listing of the directory, and those entries would be sent before their
    /// rules.
    pub(in crate::engine) fn has_unreported_rules(&mut self, id: LocalId) -> Result<bool, Fatal> {
        let name = Name::made(IGNORE_FILE.to_owned());
        // It is reported, so from now on its entry in `edited` makes the other files wait.
        if self.row_at(id, &name)?.is_some() {
            return Ok(false);
        }
        let is_there = match self.look(id, &name) {
            // No entry of a directory that is closed to the daemon can be sent either.
            Found::Unknown(FolderError::Blocked { .. }) => false,
            // Any other failed look counts as an ignore file: a wait can be made up for, and a sent secret cannot.
            found => found.may_be(|stat| stat.kind == Kind::File),
        };
        let Some(path) = self.path_of_row(id)? else { return Ok(false) };
        if !is_there {
            return Ok(false);
        }
        let path = path.join(&name);
        // At an ignored path the file never gets a row, and the wait would not end. `checked` is only defensive: it
        // tests the names of the path, which come from rows.
        if path.checked().is_err() || self.ignored_here(&path, false)?.is_some() {
            return Ok(false);
        }
        self.ask_while_waiting(id, &name)?;
        Ok(true)
    }

    /// Whether the edited rules would ignore a row, so that it must wait for them.
    pub(in crate::engine) fn waits_for_rules(
        &self,
        id: LocalId,
        row: &Placed,
        to_come: &Ignored,
    ) -> Result<bool, Fatal> {
        // An ignore file never waits, or it could wait for itself.
        if to_come.is_empty() || is_ignore_file(&row.name) {
            return Ok(false);
        }
        // A row in quarantine has no path for a rule to match.
        let Some(path) = self.path_of_row(id)? else { return Ok(false) };
        // An ignore file that cannot be decoded will withhold all new files below it. Those that the cluster has are no
        // secrets, and go on being replicated.
        Ok(to_come.by(&path, is_directory(row)).is_some()
            || (is_new_file(row) && to_come.undecodable_above(&path).is_some()))
    }
}
