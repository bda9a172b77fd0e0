//! Local files that cannot be sent yet, because the names of their owner or of the accounts in their ACL are unknown.
//!
//! The row of such a file has a placeholder in place of the name ([`Seen::lacks_names`]), so the wait survives a
//! restart. The row counts as unread: it is not sent, and nothing is placed over it.

use pickbox_fs::AccountUnknown;

use crate::engine::fatal::Fatal;
use crate::engine::sightings::LOOK_MS;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Seen};

impl Engine {
    /// Replaces the placeholders of a row by names. Returns whether some are still unknown: then the row is settled
    /// again once the name service answers.
    pub(in crate::engine) fn waits_for_names(
        &mut self,
        id: LocalId,
        row: &mut Placed,
    ) -> Result<bool, Fatal> {
        self.disk.unnamed.remove(id);
        let Some(seen) = row.seen.clone().filter(Seen::lacks_names) else { return Ok(false) };
        let at_ms = match self.with_names(row, &seen) {
            Ok(named) if !named.lacks_names() => {
                row.seen = Some(named);
                self.set_row(id, Some(row))?;
                return Ok(false);
            }
            // The file has changed, or cannot be read.
            Ok(_) => self.clock.now_ms + LOOK_MS,
            Err(unknown) => {
                self.disk.unnamed.insert(id, unknown);
                u64::MAX
            }
        };
        self.pending.unqueue(id);
        if row.parent != LocalId::QUARANTINE {
            self.await_look(id, row, at_ms)?;
        }
        Ok(true)
    }

    fn with_names(&mut self, row: &Placed, seen: &Seen) -> Result<Seen, AccountUnknown> {
        let mut named = seen.clone();
        if seen.lacks_owner_names() {
            let owners = &mut self.disk.owners;
            let ids = seen.stat.ids();
            named.owner = owners
                .accounts
                .describe(ids)?
                .map(|it| owners.with_former_words(it, ids, Some(seen)));
        }
        if !seen.xattrs.lacks_names() {
            return Ok(named);
        }
        let at = (row.parent, &row.name);
        let Ok((found, _)) =
            self.dir(row.parent).and_then(|dir| dir.user_attributes(&row.name, &seen.stat))
        else {
            return Ok(named);
        };
        self.disk.owners.accounts.require_names(&found.lists)?;
        self.disk.owners.accounts.lists(&seen.attributes().xattrs)?;
        let read = self.read_attributes(at, &seen.stat, Some(seen));
        Ok(named.with(read.ok().map(|read| read.attached)))
    }

    /// Repeats the look-ups that are due, and settles the rows whose look-up has an answer.
    pub(super) fn unnamed_rows_tick(&mut self) -> Result<(), Fatal> {
        for id in self.disk.unnamed.take_answered(&mut self.disk.owners.accounts) {
            self.settle(id)?;
        }
        Ok(())
    }
}
