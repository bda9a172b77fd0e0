//! Keeps a name filled while what takes it over is on its way: out to the log, and into this disk.
//!
//! After `mv data data.old; mv new data`, the first rename could arrive at once, and the new file only after its
//! transfer. So the rename waits for it, and the other hosts show the old file until then, as after an overwrite. The same
//! holds for a directory, and for the deletions in a directory that is replaced.
//!
//! The file or directory that takes over a vacated name is its *heir*. A large file is *offered* to the other nodes
//! before it is proposed. All waits here end by time or with a transfer.

use pickbox_fs::{FolderError, Found};
use pickbox_types::content_id::INLINE_BYTES_MAX;
use pickbox_types::name::Name;
use pickbox_types::record::FileId;
use pickbox_types::stat::{Kind, Stat};

use crate::engine::deletions::MISSING_MS;
use crate::engine::fatal::Fatal;
use crate::engine::order::WAIT_MS;
use crate::engine::pending::reason::Blocker;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

/// How long the rename of a directory or a large file waits for the second rename of a swap.
const SWAP_MS: u64 = 100;
/// How long the rename of a small file waits for the second rename of a swap. Such renames are many, and should be
/// quick.
const SMALL_SWAP_MS: u64 = 20;
/// The most renames that are followed when each takes the name that the one before has left.
const CHAIN_MAX: usize = 16;

/// Whether the other hosts may need long to get something.
fn is_bulky(stat: &Stat) -> bool {
    stat.kind == Kind::Directory || stat.size > INLINE_BYTES_MAX
}

impl Engine {
    /// Why the change of a row waits for what has taken its name, or may be about to; `None` if it does not.
    pub(super) fn wait_for_heir(&mut self, id: LocalId) -> Result<Option<Blocker>, Fatal> {
        // If the heir was renamed too, it may be waiting for an heir of its own.
        let mut at = id;
        for _ in 0..CHAIN_MAX {
            let Some(row) = self.row(at)? else { break };
            if row.seen.is_none() {
                return self.wait_for_heir_of_deleted(at);
            }
            let Some((parent, name)) = self.vacated_name(&row)? else { break };
            if self.may_get_heir(at, &row, parent, &name)? {
                return Ok(Some(Blocker::LargeFile(self.tables()?.at(parent, &name)?)));
            }
            // The chain ends at a free name, or back at the row itself if the renames form a ring.
            let Some(heir) = self.tables()?.at(parent, &name)?.filter(|heir| *heir != id) else {
                break;
            };
            if self.is_on_its_way_out(heir)? {
                return Ok(Some(Blocker::LargeFile(Some(heir))));
            }
            at = heir;
        }
        Ok(None)
    }

    /// Why a deletion waits: something large is on its way to the name of the deleted row, or of a deleted directory
    /// above it. The other hosts keep the old files until then.
    fn wait_for_heir_of_deleted(&mut self, id: LocalId) -> Result<Option<Blocker>, Fatal> {
        // This saves the search while no large file is on its way out.
        if !self.order.going_out.has_files() {
            return Ok(None);
        }
        for gone in self.rows_above(id)?.into_iter().chain([id]) {
            // A directory above that still exists has left no name, and no row is its own heir.
            let Some(row) = self.row(gone)?.filter(|row| row.seen.is_none()) else { continue };
            let heir = self.tables()?.at(row.parent, &row.name)?.filter(|heir| *heir != gone);
            if heir.map_or(Ok(false), |heir| self.is_on_its_way_out(heir))? {
                return Ok(Some(Blocker::LargeFile(heir)));
            }
        }
        Ok(None)
    }

    /// Whether an heir is a large file that is being offered, or a directory with one.
    fn is_on_its_way_out(&mut self, heir: LocalId) -> Result<bool, Fatal> {
        let now_ms = self.clock.now_ms;
        if self.pending.is_offered(heir) {
            // A busy database is left off the list of transfers, so that it delays no other changes. As an heir it has
            // to be on that list.
            self.sets_off(heir)?;
        }
        let going_out = &mut self.order.going_out;
        let pending = &self.pending;
        // Beyond the usual time limit, only a file that `is_offered` keeps the name filled. One that rests between two
        // offers is listed too, but no transfer would end the wait for it.
        Ok(going_out.holds_name(heir, now_ms, |file| pending.is_offered(file)))
    }

    /// The name from which a user has renamed the file of a row.
    pub(super) fn vacated_name(&self, row: &Placed) -> Result<Option<(LocalId, Name)>, Fatal> {
        let Some(base) = row.base.as_ref().filter(|_| row.seen.is_some()) else { return Ok(None) };
        let former = &base.view.place;
        let Some(parent) = former.parent else { return Ok(None) };
        if *former == self.place_of(row)? {
            return Ok(None);
        }
        Ok(self.row_of(parent)?.map(|parent| (parent, former.name.clone())))
    }

    /// Whether something bulky is, or may soon be, at a vacated name and can be neither offered nor proposed yet.
    fn may_get_heir(
        &mut self,
        id: LocalId,
        row: &Placed,
        parent: LocalId,
        name: &Name,
    ) -> Result<bool, Fatal> {
        // If the log has deleted the file, the other hosts have nothing at the name to keep.
        let Some(record) = row.base.as_ref().map_or(Ok(None), |base| self.index.record(base.id))?
        else {
            return Ok(false);
        };
        let directory = self.path_of_row(parent)?.unwrap_or_default();
        // Nothing can take a name in a directory that is gone.
        if let Err(FolderError::Absent(_)) = self.disk.folder.dir(&directory) {
            return Ok(false);
        }
        let order = &mut self.order;
        // `named` is the entry that gave the file its name in the log. With it, a further rename gets a wait of its
        // own.
        let waited_ms = order.vacated_for_ms(id, record.named, self.clock.now_ms);
        let was_bulky = row.seen.as_ref().is_some_and(|seen| is_bulky(&seen.stat));
        // The second rename of a swap may not have happened yet, so each rename waits a moment for it.
        let swap_ms = if self.clients.barriers.flushes.await_commit() {
            // A client waits for the changes that were made before its flush, and is not delayed for one that may
            // follow.
            0
        } else if was_bulky {
            SWAP_MS
        } else {
            SMALL_SWAP_MS
        };
        if waited_ms < swap_ms {
            order.wake_at(self.clock.now_ms + swap_ms - waited_ms, self.clock.now_ms);
            return Ok(true);
        }
        // Large files are on their way, and may be part of the swap. A walk may take a moment to report those of a new
        // directory, so the rename waits a little longer: `MISSING_MS`, the time that a vanished file gets to turn up
        // elsewhere. That of a small file does not, as those are many. `follows` keeps a service from waiting for
        // transfers outside its directory, since a takeover loses what it has not sent.
        if was_bulky
            && waited_ms < MISSING_MS
            && order.going_out.under_way().any(|file| order.services.follows(id, file))
        {
            return Ok(true);
        }
        let stat = match self.look(parent, name) {
            Found::Present(stat) => stat,
            Found::Absent => return Ok(false),
            // There may be an heir, and without a wait its name would be missing on the other hosts. The limit keeps a
            // lasting error from holding the rename back.
            Found::Unknown(_) => return Ok(waited_ms < MISSING_MS),
        };
        let heir = self.tables()?.at(parent, name)?;
        // A small heir arrives at once. A database in use has to be copied first, whatever its size.
        let is_slow = is_bulky(&stat) || heir.is_some_and(|heir| self.databases.has(heir));
        // Once the heir is ready, the caller decides whether it is a transfer to wait for. Until then it may not be on
        // offer, so the caller would let the rename go alone, and the name would be missing on the other hosts. It is
        // not ready while it has no row, has yet to be read (`awaits_look`), has a proposal whose outcome must come
        // before its next one (`is_in_flight`), or is held back behind an earlier large file.
        let is_ready = heir.is_some_and(|heir| {
            !self.pending.awaits_look(heir)
                && !self.pending.is_in_flight(heir)
                && self.large_file_before(heir).is_none()
        });
        let path = directory.join(name);
        // The watcher reports a file only once its writer has closed it, which may take long. A directory is reported
        // at once. Without a limit, an heir that stays open would hold the rename back for ever.
        let most_ms = if stat.kind == Kind::Directory { MISSING_MS } else { WAIT_MS };
        // An ignored heir is never sent.
        Ok(is_slow
            && !is_ready
            && waited_ms < most_ms
            && self.ignored_here(&path, stat.kind == Kind::Directory)?.is_none())
    }

    /// The heir for whose content the move or deletion of a file waits before it is placed: what the log has at the
    /// name that the file still has on this disk.
    pub(super) fn heir_coming_in(&mut self, id: FileId) -> Result<Option<FileId>, Fatal> {
        let Some(local) = self.row_of(id)? else { return Ok(None) };
        let mut leaving = vec![local];
        // A deleted file also stays while a directory above it waits for an heir, or the old directory would be empty
        // until the new one has arrived. A file that still has a record only moves, and waits just for its own heir.
        // `has_files` saves the search while no content is on its way here.
        if self.order.coming_in.has_files() && self.index.record(id)?.is_none() {
            leaving.extend(self.rows_above(local)?);
        }
        for at in leaving {
            // Only a file of the log that is on this disk fills a name that placing could vacate.
            let Some(row @ Placed { base: Some(_), seen: Some(_), .. }) = self.row(at)? else {
                continue;
            };
            let Some(parent) = self.file_of(row.parent)? else { continue };
            let heir = self.index.lookup(parent, &row.name)?;
            // If the log has the same file at that name, the name is not vacated, and the file would wait for itself.
            let Some(heir) =
                heir.filter(|heir| row.base.as_ref().is_some_and(|base| base.id != *heir))
            else {
                continue;
            };
            let now_ms = self.clock.now_ms;
            if self.inbound.unplaced.has_turn(heir) && self.lacks_bytes(heir)? {
                // It is still in the queue for placing (`has_turn`), so it has not asked for its content and is not
                // listed as travelling. Without this, the name would be vacated just before its transfer begins. An
                // heir whose bytes are here follows at once.
                self.comes_in(heir)?;
            }
            // A fetch is retried until it succeeds, so each one counts as still travelling.
            if self.order.coming_in.holds_name(heir, now_ms, |_| true) {
                return Ok(Some(heir));
            }
        }
        Ok(None)
    }
}
