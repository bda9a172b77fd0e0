//! What happens when the cuts of a service keep failing.
//!
//! The alternative to a cut is to send files one by one. That mixes moments: a standby could get a state that the
//! service never had. It is sound only for one SQLite database beside files that are never overwritten, such as
//! uploads. Those files are sent before the database, so no row of it lacks its file, and each file has only one
//! version that a row can mean.
//!
//! Such a service *falls back* to single files for a while, or until it does anything else. Any other service *stalls*:
//! the log stays at its last cut, and the attempts go on. If that cut gets too old, `takeover_bar` makes takeovers
//! wait for the admin.

use pickbox_types::cuts::{CutTrouble, STALE_CUT_MS};
use pickbox_types::name::RelPath;
use pickbox_types::record::{Body, Record};
use pickbox_types::stat::Kind;

use super::Cuts;
use super::service::{ServiceCuts, Trouble};
use super::step::Step;
use crate::engine::fatal::Fatal;
use crate::engine::outbound::transfers::content_of;
use crate::engine::takeover_bar::CutHealth;

impl Step<'_> {
    /// Decides what follows now that cuts keep failing. `covers` is the number of the last flush that the failed attempt
    /// would have satisfied.
    pub(super) fn fall_back_or_stall(
        &mut self,
        service: &mut ServiceCuts,
        trouble: Trouble,
        covers: u64,
    ) -> Result<(), Fatal> {
        let directory = service.directory.clone();
        let kind = trouble.kind;
        if let Some(database) = self.sole_database(service)? {
            log::warn!("event=cuts_given_up directory=\"{directory}\" reason={kind:?}");
            service.switch.fall_back(service.pace.fall_back(self.now_ms), database);
        } else {
            // Each further attempt ends here too, so only a new cause is logged.
            if service.trouble.as_ref().is_none_or(|known| known.kind != kind) {
                log::warn!("event=cuts_stalled directory=\"{directory}\" reason={kind:?}");
            }
            // A flush fails with the cause instead of waiting, unless the next attempt has good prospects.
            let is_waiting_in_vain = match kind {
                // A file stays unreadable. But a refusal by the log has no kind of its own, and comes as this one
                // without a file. After that, the next attempt compares everything again.
                CutTrouble::Unreadable => !trouble.files.is_empty(),
                // A service that has ended can be read for as long as it takes, so the last flush of a move keeps
                // waiting. It does so for `Outsider` too, although a process outside the service may go on writing.
                _ => !service.has_ended(),
            };
            if is_waiting_in_vain && let Some(directory) = self.cuts.directory_of(&directory) {
                directory.refuse_flushes(covers, kind);
            }
        }
        service.trouble = Some(trouble);
        Ok(())
    }

    /// The SQLite database of a service that may fall back: the draft of the failed cut changes that database, and
    /// otherwise only adds new files. `None` if single files could give a state that never existed. Deletions need no
    /// check: among single files, they wait for the database (`writers/commit_order.rs`). Its journal and write-ahead
    /// log do not count, since they are never replicated.
    fn sole_database(&self, service: &ServiceCuts) -> Result<Option<RelPath>, Fatal> {
        let changed =
            service.draft.present().filter(|(_, entry)| entry.seen.stat.kind == Kind::File);
        // A file with only new attributes has the same bytes at both moments, and must not count as overwritten.
        let changed: Vec<_> = changed.filter(|(_, entry)| entry.has_new_bytes()).collect();
        // Only a database is kept in order with the files beside it. Other files, sent singly, would mix moments.
        let Some((database, _)) = changed.iter().find(|(path, _)| self.is_sqlite_file(path)) else {
            return Ok(None);
        };
        for (path, _) in changed.iter().filter(|(path, _)| path != database) {
            // The database could arrive together with the wrong version of this file.
            let is_overwritten = content_of(self.view.index().record_at(path)?.as_ref()).is_some();
            // Two databases would be copied at different moments. A new one that cannot be read passes here, but
            // `overwritten_beside` ends the fallback for it before it is sent.
            if is_overwritten || self.is_sqlite_file(path) {
                return Ok(None);
            }
        }
        // A file that is open for writing can be overwritten at any time, although this draft does not show it.
        if self.open_beside(service, database)?.is_some() {
            return Ok(None);
        }
        Ok(Some((*database).clone()))
    }

    /// Whether the file at a path begins with SQLite's header. One that cannot be read does not count.
    pub(super) fn is_sqlite_file(&self, path: &RelPath) -> bool {
        let Some((parent, name)) = path.split() else { return false };
        let file = self.view.folder().dir(&parent).and_then(|dir| dir.open_read(&name));
        file.is_ok_and(|file| file.database_header().is_some())
    }

    /// A file other than the database that the log has, and that is open for writing. It forbids single files, because
    /// its writes would be sent late, or not be noticed. A new open file, such as an upload, overwrites nothing and is
    /// allowed.
    fn open_beside(
        &self,
        service: &ServiceCuts,
        database: &RelPath,
    ) -> Result<Option<RelPath>, Fatal> {
        // The watcher knows the files with write events. The supervisor also knows those that are written without any.
        let written = self.view.open_for_writing().iter();
        let mut paths: Vec<_> =
            written.filter(|path| path.is_within(&service.directory)).cloned().collect();
        for ino in service.supervisor.open.keys() {
            paths.extend(self.rows_of_inode(service, *ino)?.into_iter().map(|(_, path)| path));
        }
        for path in paths.into_iter().filter(|path| path != database) {
            // A lock file is open all the time, but stays empty, so it has no writes to lose, and must not cost the
            // service its fallback. A file that cannot be examined counts as not empty: it may have writes, and a
            // standby would get the database without them.
            let is_empty = self.view.folder().look(&path).is_surely(|stat| stat.size == 0);
            if !is_empty && content_of(self.view.index().record_at(&path)?.as_ref()).is_some() {
                return Ok(Some(path));
            }
        }
        Ok(None)
    }

    /// A file of the service that waits to be sent, and that the fallback cannot carry: it replaces a version in the
    /// log, or is a second database.
    fn overwritten_beside(
        &mut self,
        service: &ServiceCuts,
        database: &RelPath,
    ) -> Result<Option<RelPath>, Fatal> {
        for id in self.view.unsent_rows() {
            let Some((row, path)) = self.view.rows().get(id)?.zip(self.view.rows().path(id)?)
            else {
                continue;
            };
            let Some(seen) = row.seen.filter(|seen| seen.stat.kind == Kind::File) else { continue };
            // Files elsewhere are no part of the service's state. The database is overwritten by each commit, and would
            // end every fallback at once.
            if !path.is_within(&service.directory) || path == *database {
                continue;
            }
            let is_overwritten = match (self.view.index().record_at(&path)?, seen.body) {
                (Some(Record { body: logged @ Body::File { .. }, .. }), Some(body)) => {
                    logged != body
                }
                // The file is not hashed yet, so its time has to tell.
                (Some(Record { body: Body::File { .. }, attributes, .. }), None) => {
                    attributes.mtime != seen.stat.mtime
                }
                // The log has no file there, so there is no former version that a row of the database could mean.
                _ => false,
            };
            // The database could arrive with the wrong version of an overwritten file, and a second database would be
            // from another moment.
            if is_overwritten || self.view.may_be_database(id)? {
                return Ok(Some(path));
            }
        }
        Ok(None)
    }

    /// Ends the fallback of a service that does more than single files can carry. That it has only added files so far
    /// does not show that it will stay so.
    pub(super) fn review_fallback(&mut self, service: &mut ServiceCuts) -> Result<(), Fatal> {
        let Some(database) = service.switch.fallback_database(self.now_ms) else {
            return Ok(());
        };
        let overwritten = self.overwritten_beside(service, database)?;
        if let Some(path) = overwritten.or(self.open_beside(service, database)?) {
            log::warn!("event=fallback_ended directory=\"{}\" path=\"{path}\"", service.directory);
            service.switch.end_fallback();
        }
        Ok(())
    }

    /// Decides which directories must send no single files, because they are about to get cuts again. It runs before
    /// each proposal of single files, so that the overwrite which ends a fallback is itself withheld.
    pub(super) fn review_single_files(&mut self) -> Result<(), Fatal> {
        self.cuts.returning.clear();
        // `services` has all turns of this host, and `directories` only those in which cuts are on now.
        let without = self
            .cuts
            .services
            .keys()
            .filter(|directory| !self.cuts.directories.contains_key(*directory));
        for directory in without.cloned().collect::<Vec<_>>() {
            self.with_service(&directory, |step, service| {
                step.review_fallback(service)?;
                if service.switch.withholds_single_files(&step.standing(service)) {
                    step.cuts.returning.push(service.directory.clone());
                }
                Ok(())
            })?;
        }
        Ok(())
    }
}

impl Cuts {
    /// How the cuts of a directory fare.
    pub(in crate::engine) fn health(&self, directory: &RelPath, now_ms: u64) -> CutHealth {
        // A service that has fallen back sends single files, so the age of its last cut says nothing.
        let cutting = self.services.get(directory).filter(|_| self.covers(directory));
        // Old changes alone are not enough: a large cut may simply take long. Nor are failures alone, while a takeover
        // would lose only recent changes. Either would keep the standbys from taking over for no reason.
        match cutting.filter(|it| it.pace.keeps_failing()).map(|it| it.draft.since_ms) {
            None => CutHealth::Working,
            Some(Some(since_ms)) if now_ms >= since_ms + STALE_CUT_MS => CutHealth::Stale,
            Some(_) => CutHealth::Failing,
        }
    }
}
