//! Gives rows to files outside the folder that no row stands for, so that none is forgotten there.
//!
//! Placing moves replaced and deleted files to quarantine, a directory beside the folder, whose *sweep* visits only
//! rows. A rename takes whatever has the name, so any file that left the folder may be a user's newest edit. Its row
//! can end first: by a late report about the former file, by a kill, or because the disk refused a step. Such a file is
//! *claimed*: it gets a row without a base. The sweep returns it to the folder, unless the log knows its content.

use pickbox_fs::Found;
use pickbox_types::name::Name;
use pickbox_types::record::Body;
use pickbox_types::stat::Kind;

use crate::contents::file_hash::FileIds;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::displaced::{Writers, writers};
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// Notes a name in quarantine if its row ceases to stand for a file there. Usually the file has left. If the look
    /// fails, the file may still be there, so it is noted too.
    pub(in crate::engine) fn note_unclaimed(&mut self, former: &Placed, row: Option<&Placed>) {
        // A row without `seen` stands for no file, even if it keeps the name, and the sweep drops it.
        let stays = row.is_some_and(|row| {
            row.seen.is_some() && (row.parent, &row.name) == (former.parent, &former.name)
        });
        if former.parent == LocalId::QUARANTINE
            && !stays
            && self.disk.quarantine.look(&former.name).may_exist()
        {
            self.inbound.unclaimed.insert(former.name.clone());
        }
    }

    /// Gives rows to the files that were noted, and moves those to quarantine that the disk refused before.
    pub(in crate::engine) fn claim_files(&mut self) -> Result<(), Fatal> {
        for name in std::mem::take(&mut self.inbound.unclaimed) {
            // A row may have come to stand for it since. A second row would take the name from that one, and with it
            // the base that tells of which version the file is an edit.
            if self.row_at(LocalId::QUARANTINE, &name)?.is_none_or(|(_, row)| row.seen.is_none()) {
                self.claim_file(name)?;
            }
        }
        // These are still in staging. If the disk refuses again, `quarantine_it` puts them back on the list.
        for (name, (seen, base)) in std::mem::take(&mut self.inbound.stranded) {
            self.quarantine_it(&name, seen, base)?;
        }
        Ok(())
    }

    /// Gives a row to a file in quarantine.
    pub(in crate::engine) fn claim_file(&mut self, name: Name) -> Result<(), Fatal> {
        let stat = match self.disk.quarantine.look(&name) {
            Found::Present(stat) => stat,
            Found::Absent => return Ok(()),
            Found::Unknown(_) => {
                // The next tick looks again.
                self.inbound.unclaimed.insert(name);
                return Ok(());
            }
        };
        log::info!("event=unclaimed_file name=\"{name}\"");
        // The file is hashed here, since the sweep reads only small files, and would take any large one for an edit.
        // While a program writes to it, its content stays unknown. Where the file system cannot tell, it is hashed all
        // the same: the sweep notices a later write by its size and time.
        let is_closed =
            stat.kind == Kind::File && writers(&self.disk.quarantine, &name) != Writers::Some;
        let file = is_closed.then(|| self.disk.quarantine.open_read(&name).ok()).flatten();
        let body = match file.and_then(|file| FileIds::of(&file).ok()) {
            Some(ids) => {
                let size = ids.size;
                // Equal bytes can have two ids, a SHA-256 and the root of a tree. The one that the log knows counts.
                // Under the other, an unedited old version would pass for an edit and return to the folder.
                let known =
                    ids.find(|content| self.is_content_known(&Body::File { size, content }))?;
                Some(Body::File { size, content: known.unwrap_or(ids.sha256.into_id()) })
            }
            // The sweep examines it itself, and returns it to the folder unless the log knows its content.
            None => None,
        };
        let id = self.rows.new_id();
        let seen = Some(self.seen(stat, body, None));
        self.pending.quarantine(id);
        self.set_row(
            id,
            Some(&Placed { parent: LocalId::QUARANTINE, name, seen, base: None, hold: None }),
        )
    }
}
