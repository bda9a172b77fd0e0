//! What happens when the cuts of a service keep failing.
//!
//! Single files mix moments. That is sound only for one SQLite database beside files that are never overwritten, because
//! no row then lacks its file. Such a service *falls back* to single files, until it does anything else. Any other one
//! *stalls*: the log stays at its last cut, and the attempts go on.

use pickbox_types::cuts::{CutTrouble, STALE_CUT_MS};
use pickbox_types::name::RelPath;
use pickbox_types::record::{Body, Record};
use pickbox_types::services::{HostTrouble, ServiceAction};
use pickbox_types::stat::Kind;

use super::service::{ServiceCuts, Trouble};
use super::step::Step;
use crate::engine::fatal::Fatal;
use crate::engine::outbound::transfers::content_of;

/// The pause before a report about a stale cut is repeated.
const REPORT_AGAIN_MS: u64 = 2_000;

impl Step<'_> {
    /// Cuts keep failing. The last attempt would have satisfied the flushes up to this number.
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
            if service.trouble.as_ref().is_none_or(|it| it.kind != kind) {
                log::warn!("event=cuts_stalled directory=\"{directory}\" reason={kind:?}");
            }
            let is_in_vain = match kind {
                // Without a file it was the log that refused, and the next attempt compares everything again.
                CutTrouble::Unreadable => !trouble.files.is_empty(),
                // Nothing limits the pause of a service that has ended.
                _ => !service.has_ended(),
            };
            if is_in_vain && let Some(directory) = self.cuts.directory_of(&directory) {
                directory.refuse_flushes(covers, kind);
            }
        }
        service.trouble = Some(trouble);
        service.is_current = false;
        Ok(())
    }

    /// The only file that the service overwrites, if that is an SQLite database.
    fn sole_database(&self, service: &ServiceCuts) -> Result<Option<RelPath>, Fatal> {
        let changed = service.draft.present().filter(|(_, it)| it.seen.stat.kind == Kind::File);
        let changed: Vec<_> = changed.filter(|(_, it)| it.has_new_bytes()).collect();
        let Some((database, _)) = changed.iter().find(|(path, _)| self.is_sqlite_file(path)) else {
            return Ok(None);
        };
        for (path, _) in changed.iter().filter(|(path, _)| path != database) {
            if content_of(self.view.index().record_at(path)?.as_ref()).is_some()
                || self.is_sqlite_file(path)
            {
                return Ok(None);
            }
        }
        Ok(self.open_beside(service, database)?.is_none().then(|| (*database).clone()))
    }

    pub(super) fn is_sqlite_file(&self, path: &RelPath) -> bool {
        let Some((parent, name)) = path.split() else { return false };
        let file = self.view.folder().dir(&parent).and_then(|dir| dir.open_read(&name));
        file.is_ok_and(|it| it.database_header().is_some())
    }

    /// A file of the log beside the database that is open for writing. Its writes would be sent late, or not be noticed.
    fn open_beside(
        &self,
        service: &ServiceCuts,
        database: &RelPath,
    ) -> Result<Option<RelPath>, Fatal> {
        let written = self.view.open_for_writing().iter();
        let mut paths: Vec<_> =
            written.filter(|it| it.is_within(&service.directory)).cloned().collect();
        for ino in service.supervisor.open.keys() {
            paths.extend(self.rows_of_inode(service, *ino)?.into_iter().map(|(_, path)| path));
        }
        for path in paths.into_iter().filter(|it| it != database) {
            // A lock file stays empty.
            let is_empty = self.view.folder().look(&path).is_surely(|it| it.size == 0);
            if !is_empty && content_of(self.view.index().record_at(&path)?.as_ref()).is_some() {
                return Ok(Some(path));
            }
        }
        Ok(None)
    }

    /// A file beside the database whose version in the log is about to be replaced, or that is a further database.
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
            let Some(seen) = row.seen.filter(|it| it.stat.kind == Kind::File) else { continue };
            if !path.is_within(&service.directory) || path == *database {
                continue;
            }
            let is_overwritten = match (self.view.index().record_at(&path)?, seen.body) {
                (Some(Record { body: logged @ Body::File { .. }, .. }), Some(body)) => {
                    logged != body
                }
                (Some(Record { body: Body::File { .. }, attributes, .. }), None) => {
                    attributes.mtime != seen.stat.mtime
                }
                _ => false,
            };
            if is_overwritten || self.view.may_be_database(id)? {
                return Ok(Some(path));
            }
        }
        Ok(None)
    }

    /// Ends the fallback of a service that does more than single files can carry.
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

    /// Decides which directories send no single files, because they are about to get cuts again. It runs before each draft.
    pub(super) fn review_single_files(&mut self) -> Result<(), Fatal> {
        self.cuts.returning.clear();
        let without =
            self.cuts.services.keys().filter(|it| !self.cuts.directories.contains_key(*it));
        for directory in without.cloned().collect::<Vec<_>>() {
            self.with_service(&directory, |step, service| {
                step.review_fallback(service)?;
                if service.switch.holds_single_files(&step.standing(service)) {
                    step.cuts.returning.push(service.directory.clone());
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Keeps the log's word on whether the last cut is too old for a takeover, since the standbys cannot ask a dead host.
    pub(super) fn report_stale_cut(&mut self, service: &mut ServiceCuts) {
        let now_ms = self.now_ms;
        let Some(record) = self.view.index().services().at(&service.directory) else { return };
        let Some(turn) = record.cut_turn() else { return };
        let is_stale = service.pace.keeps_failing()
            && service.draft.since_ms.is_some_and(|since_ms| now_ms >= since_ms + STALE_CUT_MS);
        let trouble = match record.stale_turn() {
            _ if now_ms < service.report_ms || !record.hosts.contains_key(&turn.node) => return,
            None if is_stale => Some(HostTrouble::LeftBehind),
            Some(_) if service.is_current => None,
            _ => return,
        };
        service.report_ms = now_ms + REPORT_AGAIN_MS;
        self.change_service(&service.directory, ServiceAction::Stand { name: None, trouble });
    }
}
