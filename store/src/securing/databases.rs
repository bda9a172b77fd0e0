//! Secures SQLite databases. Their side files are not replicated, so a cut has what the next connection would make of them.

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
    /// Copies the file of a database before the pause, if that shortens the pause.
    pub(super) fn prepare_database(
        &mut self,
        order: &mut FileOrder,
        source: &Source,
    ) -> Result<Option<Secured>, Obstacle> {
        let Source { dir, name, file } = source;
        // The journal of a dead program is rolled back now. After the turn, that would be a change of a former writer.
        if OpenDatabase::open(dir, name).is_surely(|it| it.needs_rollback(dir) && recover(dir, it))
        {
            return Ok(None);
        }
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
        // With a rollback journal, the header shows each commit.
        let is_sure = if database.header.uses_wal {
            stillness.as_ref().is_some_and(Stillness::stops_checkpoints)
                || !may_hide_writes(dir, &secured.stat)
        } else {
            !database.is_half_written(dir)
        };
        if !is_sure {
            return Ok(None);
        }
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
                    // The commit need not write to the file again.
                    secured.trust = Trust::Nothing;
                }
            }
        }
        let is_current = |it: &mut Secured| {
            it.stat.same_to_ctime(&secured.stat)
                && it.database.as_ref().is_some_and(|it| it.header == database.header)
                && (matches!(it.bytes, SecuredBytes::Copy(_))
                    || it.trust != Trust::Nothing && secured.remainder.is_none())
        };
        secured.bytes = match order.earlier.take_if(is_current) {
            Some(earlier) => earlier.bytes,
            None => SecuredBytes::Copy(self.copy(order, &database.file, secured.stat.size)?),
        };
        // A process outside the service must not make a version corrupt.
        let is_still = |it: &SecuredDatabase| {
            it.stamp.is_current(&source.dir, &source.name)
                && database.file.database_header() == Some(it.header)
        };
        if secured.database.as_deref().is_some_and(is_still) {
            Ok(secured)
        } else {
            Err(Obstacle::Changed)
        }
    }
}

/// The state of a database, before it is read.
fn look_at(order: &FileOrder, source: &Source) -> Result<(OpenDatabase, Secured), Obstacle> {
    let stamp = DatabaseStamp::of(&source.dir, &source.name)
        .present()
        .filter(|it| source.file.stat().is_ok_and(|own| own.same_inode(&it.database)));
    let (stamp, database) = stamp
        .zip(OpenDatabase::open(&source.dir, &source.name).present())
        .ok_or(Obstacle::Changed)?;
    let has_other_writer = order.has_other_writer(&source.file);
    let secured = Secured {
        stat: stamp.database,
        bytes: SecuredBytes::Expected,
        trust: if stamp.is_racy { Trust::Nothing } else { Trust::Unsynced },
        has_other_writer,
        // SQLite writes synchronously, whatever else its process does.
        writer: order.writer(has_other_writer).map(|_| IoMode::Synchronous),
        database: Some(Box::new(SecuredDatabase { header: database.header, stamp })),
        remainder: None,
        patch: None,
    };
    Ok((database, secured))
}
