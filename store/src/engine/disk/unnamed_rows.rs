//! Local files that cannot be sent yet, because the names of their owner or of the accounts in their ACL are unknown.
//!
//! Sent without its name, the number would be taken for that of an account that has none, and other hosts would give the
//! file to the wrong account.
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
            // The name service has answered, but the file has changed or cannot be read, so it is looked at again soon.
            Ok(_) => self.clock.now_ms + LOOK_MS,
            Err(unknown) => {
                // No timer is needed: the tick settles the row when the look-up has its answer.
                self.disk.unnamed.insert(id, unknown);
                u64::MAX
            }
        };
        // The row may be in the outbox from an earlier change, and must not leave with the placeholder.
        self.pending.unqueue(id);
        // The watcher does not look into the quarantine, so a row there would wait for ever for a look. The sweep of
        // each tick still visits it. That tells an edit by its bytes alone, so an unedited file goes to the history
        // without the names. An edit is kept, and counts as unread until it has them.
        if row.parent != LocalId::QUARANTINE {
            self.await_look(id, row, at_ms)?;
        }
        Ok(true)
    }

    /// `seen`, with the names that the name service knows now. It still has placeholders if the ACL cannot be read.
    fn with_names(&mut self, row: &Placed, seen: &Seen) -> Result<Seen, AccountUnknown> {
        let mut named = seen.clone();
        if seen.lacks_owner_names() {
            let owners = &mut self.disk.owners;
            let ids = seen.stat.ids();
            // `with_former_words` keeps a user or group that the row had a name for. Its number may only stand in for a
            // missing account, which would be sent as root or as a bare number.
            named.owner = owners
                .accounts
                .describe(ids)?
                .map(|owner| owners.with_former_words(owner, ids, Some(seen)));
        }
        // This saves a reading: an ACL without placeholders needs nothing from the disk.
        if !seen.xattrs.lacks_names() {
            return Ok(named);
        }
        // The row has no numbers for its ACL, so that is read from the disk again.
        let Ok((found, _)) =
            self.dir(row.parent).and_then(|dir| dir.user_attributes(&row.name, &seen.stat))
        else {
            return Ok(named);
        };
        // Reading turns a failed look-up into a placeholder. These two calls tell which look-up to wait for: of a
        // number on the disk, or of a name in the row. The second is needed to tell an entry that a user has removed
        // from one that is left out because its account is missing.
        self.disk.owners.accounts.require_names(&found.lists)?;
        self.disk.owners.accounts.lists(&seen.attributes().xattrs)?;
        let read = self.read_attributes(row.parent, &row.name, &seen.stat, Some(seen));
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
