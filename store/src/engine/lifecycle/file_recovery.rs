//! Recovers the files that a former run left in staging and quarantine, the two directories beside the folder.
//!
//! A new version is made in staging and then exchanged with the file in the folder. So after a kill, a name in staging
//! may have the new version, or the file that came out, which may hold a user's edit. No file is deleted without a look
//! at its content. A file whose hash is in its name was made from the log; any other one may be a displaced edit.
//!
//! | name in staging | what it is |
//! |---|---|
//! | `c.HASH` | a complete content |
//! | `t.*` | a temporary file |
//! | `k.HASH` | bytes from the log on their way to the history |
//! | `FILE.ENTRY.HASH` | a new version, or the file that it was exchanged with |
//! | `FILE.out.HASH` | a file that was taken out of the folder |

use std::collections::BTreeMap;

use pickbox_fs::UNFINISHED_FILE;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::moment_scope::is_marker;
use pickbox_types::name::Name;
use pickbox_types::record::{Body, FileId};
use pickbox_types::stat::{Kind, Stat};

use crate::contents::file_hash::FileIds;
use crate::engine::databases::late_writes::parse_kept_wal;
use crate::engine::disk::state_dir::names_in;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::displaced::Written;
use crate::engine::inbound::stage::return_whole;
use crate::engine::inbound::staged::{content_of_whole, file_of_staged};
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// Clears staging at a start. `before` has the former rows of the files whose placing the last run was just
    /// recording.
    pub(super) fn recover_staging(
        &mut self,
        before: &BTreeMap<FileId, Placed>,
    ) -> Result<(), Fatal> {
        for name in names_in(&self.disk.staging)? {
            let text = String::from_utf8_lossy(name.as_bytes()).into_owned();
            if text.starts_with("c.") || text.starts_with("t.") {
                // Neither is a displaced edit. `contents::staging::recover` verifies the complete contents, and removes
                // or sets aside the temporary files. A complete one is noted, so that it goes when nothing needs it.
                if let Some(content) = content_of_whole(&name) {
                    self.contents.staging_gc.found(content);
                }
                continue;
            }
            // The daemon was still writing it; no user's file has this name.
            if text == UNFINISHED_FILE {
                self.disk.staging.unlink(&name)?;
                continue;
            }
            let Some(stat) = self.disk.staging.look(&name).known()? else { continue };
            if self.finish_quarantining(&name, &stat)? {
                continue;
            }
            let file = file_of_staged(&name);
            let hash = text.rsplit('.').next().unwrap_or_default();
            self.recover_staged(&name, stat, file, hash, before)?;
        }
        Ok(())
    }

    /// Moves a file to quarantine if its row is there already: the run ended between the two.
    fn finish_quarantining(&mut self, name: &Name, stat: &Stat) -> Result<bool, Fatal> {
        let Some(id) = self.tables()?.of_inode(stat.ino)? else { return Ok(false) };
        // `quarantine_it` writes a displaced row before it moves the file. A row in the folder may have this inode too,
        // but has no name in quarantine: no sweep would find the file under it.
        let Some(row) = self.row(id)?.filter(Placed::is_displaced) else { return Ok(false) };
        // Inode numbers are reused. Under the row of another file, this one would be compared with the wrong base.
        Ok(row.seen.is_some_and(|seen| seen.stat.same_inode(stat))
            // If the move fails, the caller examines the file like one without a row. Otherwise a possible edit would
            // stay in staging unnoticed.
            && self.disk.staging.rename_no_replace(name, &self.disk.quarantine, &row.name).is_ok())
    }

    /// Removes a file in staging, or moves it to the history or to quarantine. `file` and `hash` are those in its name.
    fn recover_staged(
        &mut self,
        name: &Name,
        stat: Stat,
        file: Option<FileId>,
        hash: &str,
        before: &BTreeMap<FileId, Placed>,
    ) -> Result<(), Fatal> {
        // Only an empty directory can be removed like this, and nothing is lost with it.
        if stat.kind == Kind::Directory && self.disk.staging.rmdir(name).is_ok() {
            return Ok(());
        }
        let content = match stat.kind {
            Kind::File => self.hash_staged(name, hash)?,
            _ => None,
        };
        // Such a file has the hash in its name too, but it came out of the folder: it belongs into the history, and a
        // program may still be writing to it. The name always begins with a file id: `displaced_name` has a form
        // without one for rows without a base, but `take_away` never removes those.
        let is_outgoing = name.as_bytes().windows(5).any(|part| part == b".out.");
        let target =
            (stat.kind == Kind::Symlink).then(|| self.disk.staging.read_link(name)).transpose()?;
        if let Some(content) = content.or(target.map(|(_, to)| ContentId::of(&to)))
            && !is_outgoing
            && content.to_string().get(..16) == Some(hash)
        {
            // Its hash is the one in its name: the file was made from the log and never placed. A `k.` file never gets
            // here, since its name has the whole hash.
            return self.remove_staged(name, content, stat.size);
        }
        // `adopts_former`: the folder was this node's own, and its rows are lost. A `k.` file is from the log in any
        // case, and in quarantine it could return to the folder as an edit.
        if self.adopts_former() && !name.as_bytes().starts_with(b"k.") {
            // The folder is adopted without its rows, so the file's origin is unknown. Once the log is applied, its
            // content can be compared with known versions.
            let seen = self.seen(stat, None, None);
            return self.quarantine_it(name, seen, None);
        }
        // The version that the file had in the folder. If the placing got as far as the exchange, only the former row
        // has it.
        let base = match file {
            Some(file) => match before.get(&file) {
                Some(old) => old.base.clone(),
                None => match self.row_of(file)? {
                    Some(local) => self.row(local)?.and_then(|row| row.base),
                    None => None,
                },
            },
            None => None,
        };
        let body = content.map(|content| Body::File { size: stat.size, content });
        // It is the replaced version, unedited. A symlink has no `body` here, so it is compared in quarantine.
        let expected = base.as_ref().is_some_and(|base| Some(&base.view.body) == body.as_ref());
        // A power outage tears files that the daemon wrote, so their hashes need not match their names.
        let is_ours = self.lifecycle.outage.is_some() || name.as_bytes().starts_with(b"k.");
        let is_known = body.as_ref().map_or(Ok(false), |body| self.is_content_known(body))?;
        // An empty file counts as damage of the outage, whatever its times. This mostly saves a stay in quarantine,
        // where `is_left_by_outage` finds the same unless the times show a later change. Without an outage, a user may
        // have emptied it. Other kinds have no bytes to lose, so their size of 0 shows no damage.
        let is_emptied =
            self.lifecycle.outage.is_some() && stat.kind == Kind::File && stat.size == 0;
        // Without a base it is no edit of a file, if the daemon may have written it or the log has its bytes.
        // From quarantine it would enter the folder as a new file. With a base, known bytes may be a user's return to
        // an old version. After an outage, an edit without a base cannot be told from a torn file of the daemon, so it
        // goes to the history too.
        let is_stray_copy = base.is_none() && (is_ours || is_known);
        if expected || is_emptied || is_stray_copy {
            // With a known body it goes to the history. It waits in quarantine while a program has it open for writing.
            let seen = self.seen(stat, body, None);
            return self.retire(name, &seen, None, Written::Maybe);
        }
        // It may be an edit. Without a body it goes to quarantine, where it is read and compared with its base.
        // There `is_left_by_outage` keeps a torn version from being sent.
        let seen = self.seen(stat, None, None);
        self.retire(name, &seen, base, Written::Maybe)
    }

    /// Removes a staged file. A large one may be the copy that made this node part of the majority that has the
    /// content, so it is kept as a received content.
    fn remove_staged(&mut self, name: &Name, content: ContentId, size: u64) -> Result<(), Fatal> {
        if size > INLINE_BYTES_MAX {
            self.contents.staging_gc.found(content);
            return Ok(return_whole(&self.disk.staging, name, content)?);
        }
        Ok(self.disk.staging.unlink(name)?)
    }

    /// The content id of a file in staging; `None` if it cannot be read. The same bytes have two ids: their SHA-256,
    /// and the root of a tree of block hashes, which patched files use. This returns the id that begins with `named`,
    /// or a tree id that the log knows, or else the SHA-256.
    fn hash_staged(&self, name: &Name, named: &str) -> Result<Option<ContentId>, Fatal> {
        let Ok(file) = self.disk.staging.open_read(name) else { return Ok(None) };
        let Ok(ids) = FileIds::of(&file) else { return Ok(None) };
        let found = ids.find(|content| {
            let is_named = content.to_string().get(..16) == Some(named);
            let body = Body::File { size: ids.size, content };
            // Under its SHA-256, a version that the log has by its tree id would differ from its base, and pass for an
            // edit. The SHA-256 needs no look-up, since it is the result anyway.
            Ok::<_, Fatal>(is_named || (content.is_tree() && self.is_content_known(&body)?))
        })?;
        Ok(Some(found.unwrap_or(ids.sha256.into_id())))
    }

    /// Makes pending work of each entry in quarantine at a start, since it may hold the only copy of an edit.
    pub(super) fn recover_quarantine(&mut self) -> Result<(), Fatal> {
        for name in names_in(&self.disk.quarantine)? {
            // The write-ahead log of a replaced database has no row; `recover_kept_wals` takes it up.
            if parse_kept_wal(&name).is_some() {
                continue;
            }
            if is_marker(&name) {
                // A marker only served to send an event to the watcher of the last run. One that stays does no harm.
                drop(self.disk.quarantine.unlink(&name));
                continue;
            }
            let known = self.row_at(LocalId::QUARANTINE, &name)?;
            if let Some((id, row)) = known {
                // Versions before 0.3.0 let the look-up from a file of the log to its row lead to a displaced row, in
                // place of the one in the folder. Writing the row again ends that.
                self.tables()?.put(id, Some(&row))?;
                self.pending.quarantine(id);
                continue;
            }
            // The entry has lost its row. If it is a directory of the log that only waited here for its name (it was
            // *evicted*), claiming it would return it as a user's new one, and its entries would count as deleted.
            if !self.reclaim_evicted(&name)? {
                self.claim_file(name)?;
            }
            self.lifecycle.recovered += 1;
        }
        Ok(())
    }
}
