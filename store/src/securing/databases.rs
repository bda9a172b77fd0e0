//! Copies the SQLite databases of a cut.
//!
//! Their *side files*, the rollback journal and the write-ahead log, are not replicated. So a cut has what the next
//! connection would make of them: the pause copies the side file, and it is applied to the copy of the database
//! afterwards.
//!
//! Copying a large database would make the pause long. So it is copied just before, while a `Stillness` (locks like
//! those of a reader) puts off the writes to its main file. The pause then only checks that this copy is still good.

use pickbox_types::cuts::open::IoMode;

use super::secured::{Obstacle, Remainder, Secured, SecuredBytes, SecuredDatabase, Trust};
use super::{FileOrder, Securer, Source};
use crate::sqlite::SideFile;
use crate::sqlite::files::{DatabaseStamp, OpenDatabase, has_side_content, may_hide_writes};
use crate::sqlite::paused::{Recovery, Stillness};
use crate::sqlite::placing::recover;

/// A smaller database is copied in the pause, which disturbs its programs less than holding it still.
const HELD_BYTES_MIN: u64 = 4 << 20;

impl Securer {
    /// Copies the main file of a database before the pause, if that shortens the pause. `None` leaves it to the pause.
    pub(super) fn prepare_database(
        &mut self,
        order: &mut FileOrder,
        source: &Source,
    ) -> Result<Option<Secured>, Obstacle> {
        let Source { dir, name, file } = source;
        // The journal of a dead program is rolled back now. If that happened after the turn, it would count as a change
        // by a host that is no longer the writer. The file has then changed, and is left to the pause.
        if OpenDatabase::open(dir, name)
            .is_surely(|database| database.needs_rollback(dir) && recover(dir, database))
        {
            return Ok(None);
        }
        // Without commits in a side file, the main file is the whole database. If the log has that, nothing is copied.
        if !has_side_content(dir, name) {
            let (_, unread) = look_at(order, source)?;
            if self.is_as_expected(order, file, unread.stat.size)? {
                return Ok(Some(unread));
            }
        }
        if file.stat()?.size < HELD_BYTES_MIN {
            return Ok(None);
        }
        let spare = self.copier.new_name();
        let stillness = Stillness::begin(dir, name, &self.copier.staging, spare);
        let (database, mut secured) = look_at(order, source)?;
        // An early copy is useful only if the pause can tell whether it is still good. With a write-ahead log, only
        // checkpoints write the main file: they must be stopped, or sure to change its times. With a rollback journal,
        // the header shows each commit, but the copy must not begin in the middle of one.
        let is_sure = if database.header.uses_wal {
            stillness.as_ref().is_some_and(Stillness::stops_checkpoints)
                || !may_hide_writes(dir, &secured.stat)
        } else {
            !database.is_half_written(dir)
        };
        if !is_sure {
            return Ok(None);
        }
        // This time counts like a pause when the next cut is scheduled.
        if stillness.as_ref().is_some_and(Stillness::delays_commits) {
            self.done.commits_wait_since.get_or_insert(dir.wall());
        }
        self.done.stillness.extend(stillness);
        // A clone would stop its readers too, and for ever longer, because each one splits the file into more extents.
        secured.bytes = SecuredBytes::Copy(self.copier.copy(file, secured.stat.size, None)?);
        Ok(Some(secured))
    }

    /// Secures a database and its side file in the pause.
    pub(super) fn secure_database(
        &mut self,
        order: &mut FileOrder,
        source: &Source,
    ) -> Result<Secured, Obstacle> {
        let (database, mut secured) = look_at(order, source)?;
        match Recovery::of(&source.dir, &database)? {
            // The file may have half of a transaction, and no journal on the disk can undo that.
            Recovery::Impossible => return Err(Obstacle::BusyDatabase),
            Recovery::Nothing => {}
            Recovery::Apply(kind, side) => {
                let length = side.stat()?.size;
                let copy = match self.copier.clone_file(&side, length)? {
                    Some((clone, _)) => clone,
                    None => self.copier.copy(&side, length, None)?,
                };
                secured.remainder = Some(Box::new(Remainder::Recover(kind, copy)));
                if kind == SideFile::Journal {
                    // The copy is rolled back. The transaction can still commit without writing to the main file again,
                    // so equal times will not mean that the database equals this copy.
                    secured.trust = Trust::Nothing;
                }
            }
        }
        let is_current = |earlier: &mut Secured| {
            let is_main_file_unchanged = earlier.stat.same_to_ctime(&secured.stat)
                && earlier.database.as_ref().is_some_and(|then| then.header == database.header);
            let has_copy = matches!(earlier.bytes, SecuredBytes::Copy(_));
            // An earlier finding that the log has this content comes without a copy. It is enough only if times can be
            // trusted, and there is no side file to apply.
            let needs_no_copy = earlier.trust != Trust::Nothing && secured.remainder.is_none();
            is_main_file_unchanged && (has_copy || needs_no_copy)
        };
        secured.bytes = match order.earlier.take_if(is_current) {
            Some(earlier) => earlier.bytes,
            None => SecuredBytes::Copy(self.copy(order, &database.file, secured.stat.size)?),
        };
        // A process outside the service is not paused. If it has written meanwhile, the copies may make a corrupt
        // database.
        let is_still = |then: &SecuredDatabase| {
            then.stamp.is_current(&source.dir, &source.name)
                && database.file.database_header() == Some(then.header)
        };
        if secured.database.as_deref().is_some_and(is_still) {
            Ok(secured)
        } else {
            Err(Obstacle::Changed)
        }
    }
}

/// Opens a database and notes its state, before it is read. The result has no bytes yet.
fn look_at(order: &FileOrder, source: &Source) -> Result<(OpenDatabase, Secured), Obstacle> {
    // The stamp is taken by name, so it has to be of the file that the job has open.
    let stamp = DatabaseStamp::of(&source.dir, &source.name)
        .present()
        .filter(|stamp| source.file.stat().is_ok_and(|own| own.same_inode(&stamp.database)));
    let (stamp, database) = stamp
        .zip(OpenDatabase::open(&source.dir, &source.name).present())
        .ok_or(Obstacle::Changed)?;
    let has_other_writer = order.has_other_writer(&source.file);
    let secured = Secured {
        stat: stamp.database,
        bytes: SecuredBytes::Expected,
        // After a write within this tick of the clock, a further one could leave the times as they are.
        trust: if stamp.is_racy { Trust::Nothing } else { Trust::Unsynced },
        has_other_writer,
        // SQLite writes synchronously, whatever else its process does, so no write of it can land late.
        writer: order.writer(has_other_writer).map(|_| IoMode::Synchronous),
        database: Some(Box::new(SecuredDatabase { header: database.header, stamp })),
        remainder: None,
        patch: None,
    };
    Ok((database, secured))
}
