//! Changes that wait for a large file, out to the log and into this disk. The rules are in [`super`].

use pickbox_raft::core::ids::Index as LogIndex;

use crate::agreed::repository::is_repository;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::staged::whole_name;
use crate::engine::inbound::wait_reason::WaitReason;
use crate::engine::order::WAIT_MS;
use crate::engine::order::lane::target;
use crate::engine::state::Engine;
use crate::folder::Kind;
use crate::index::IndexError;
use crate::name::{DEPTH_MAX, Name};
use crate::placed::LocalId;
use crate::record::{Body, FileId, Record};

fn is_git(name: &Name) -> bool {
    name.as_bytes() == b".git"
}

impl Engine {
    /// A file is on offer to the other nodes.
    pub(in crate::engine) fn goes_out(&mut self, id: LocalId) -> Result<(), Fatal> {
        if self.databases.keeps_changing(id, self.clock.now_ms) {
            return self.note_unsent(id);
        }
        let above = self.rows_above(id)?;
        self.order.going_out.insert(id, above, self.clock.now_ms);
        self.note_unsent(id)
    }

    /// Whether a row has to wait for a large file before it is proposed.
    pub(in crate::engine) fn waits_for_offer(&mut self, id: LocalId) -> Result<bool, Fatal> {
        let waits = self.is_held_back(id)?;
        self.link_waits_out(id, waits)
    }

    fn is_held_back(&mut self, id: LocalId) -> Result<bool, Fatal> {
        if !self.has_scanned() && self.is_young_link(id)? {
            return Ok(true);
        }
        if self.pending.is_offered(id) {
            return Ok(false);
        }
        if self.keeps_name_out(id)? {
            return Ok(true);
        }
        if self.order.going_out.is_idle() {
            return Ok(false);
        }
        if self.comes_later(id) {
            return Ok(true);
        }
        let now = self.clock.now_ms;
        for here in self.leads_to(id)? {
            if self.order.going_out.holds_back(here, now) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a row is a link that was changed lately. Until the first walk is over, its target may be unknown.
    fn is_young_link(&self, id: LocalId) -> Result<bool, Fatal> {
        let body = self.row(id)?.and_then(|row| row.seen).and_then(|seen| seen.body);
        let since_ms = self.pending.queued_ms(id).unwrap_or_default();
        Ok(matches!(body, Some(Body::Symlink { .. })) && self.clock.now_ms < since_ms + WAIT_MS)
    }

    /// Whether a row was changed after a large file that is on its way, and still has to wait for it.
    pub(in crate::engine) fn comes_later(&self, id: LocalId) -> bool {
        let first = self.order.going_out.first(self.clock.now_ms);
        first
            .zip(self.pending.queued_ms(id))
            .is_some_and(|((_, began_ms), since_ms)| began_ms <= since_ms)
    }

    /// The rows that a row leads to: the target of a link, a directory itself for the files in it, its git repository.
    fn leads_to(&self, id: LocalId) -> Result<Vec<LocalId>, Fatal> {
        let Some(row) = self.row(id)? else { return Ok(Vec::new()) };
        let mut all: Vec<_> = self.repository_of_row(id)?.into_iter().collect();
        match row.seen.as_ref().and_then(|seen| seen.body.as_ref()) {
            Some(Body::Directory) if row.base.is_some() => all.push(id),
            Some(Body::Symlink { target: to }) => {
                let directory = self.path_of_row(row.parent)?;
                if let Some(path) = directory.and_then(|directory| target(&directory, to)) {
                    all.extend(self.resolve_local(&path)?);
                }
            }
            _ => {}
        }
        Ok(all)
    }

    /// Notes whether a file waits for its content.
    pub(in crate::engine) fn note_content_wait(
        &mut self,
        id: FileId,
        waits: Option<&WaitReason>,
    ) -> Result<(), Fatal> {
        self.link_waits_in(id, waits)?;
        self.note_strict_wait(id, waits)?;
        if waits.is_none() {
            self.order.in_order_over(id);
        }
        if !matches!(waits, Some(WaitReason::Content(_))) {
            self.order.coming_in.remove(id);
        } else if !self.order.coming_in.contains(id) {
            let above = self.files_above(id)?;
            self.order.coming_in.insert(id, above, self.clock.now_ms);
        }
        Ok(())
    }

    /// The reason why a file must not be placed before a large one; `None` if it may be placed.
    pub(in crate::engine) fn waits_for_content(
        &mut self,
        id: FileId,
    ) -> Result<Option<WaitReason>, Fatal> {
        if self.waits_in_strict_order(id)? {
            return Ok(Some(WaitReason::StrictOrder));
        }
        if self.is_deleted_link_target(id)? || self.keeps_name_in(id)? {
            return Ok(Some(WaitReason::BehindLargeFile));
        }
        if self.is_link_overdue(id) {
            return Ok(None);
        }
        // A file without its content asks for it at once; only the others wait.
        if self.order.coming_in.is_idle() || self.is_aside(id)? || self.lacks_bytes(id)? {
            return Ok(None);
        }
        let now = self.clock.now_ms;
        if self.is_overtaking(id)? && self.may_wait_in_order(id)? {
            return Ok(Some(WaitReason::Later));
        }
        for here in self.file_leads_to(id)? {
            if self.order.coming_in.holds_back(here, now) {
                return Ok(Some(WaitReason::BehindLargeFile));
            }
        }
        Ok(None)
    }

    /// Whether a file that was changed earlier still waits for its content, or for another such file.
    fn is_overtaking(&self, id: FileId) -> Result<bool, Fatal> {
        let Some(own) = self.order_of(id)? else { return Ok(false) };
        let first = self.order.coming_in.first(self.clock.now_ms).map(|(first, _)| first);
        for earlier in first.into_iter().chain(self.inbound.stuck.later(1)) {
            // Within one change the order is not known.
            if earlier != id && self.order_of(earlier)?.is_some_and(|earlier| earlier <= own) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a file may still wait for earlier changes. A link always may.
    fn may_wait_in_order(&mut self, id: FileId) -> Result<bool, Fatal> {
        if self.order.may_wait_in_order(id, self.clock.now_ms) {
            return Ok(true);
        }
        let record = self.index.record(id)?;
        Ok(record.is_some_and(|record| matches!(record.body, Body::Symlink { .. })))
    }

    /// Whether the bytes of a file have to come from another node.
    pub(in crate::engine) fn lacks_bytes(&self, id: FileId) -> Result<bool, Fatal> {
        let Some(record) = self.index.record(id)? else { return Ok(false) };
        let Body::File { content, size } = record.body else { return Ok(false) };
        let is_here = size == 0
            || self.inbound.incoming.has(id, content)
            || self.is_placed(id, content)?
            || self.disk.staging.stat(&whole_name(content)).is_ok();
        Ok(!is_here)
    }

    /// The entry that changed a file last, or the one since which its deletion waits. `None` for files from a start or
    /// from another node's whole state: they have no order.
    fn order_of(&self, id: FileId) -> Result<Option<LogIndex>, Fatal> {
        let Some(since) =
            self.inbound.unplaced.since_of(id).filter(|since| *since > LogIndex::ZERO)
        else {
            return Ok(None);
        };
        Ok(Some(self.index.record(id)?.map_or(since, |record| record.changed)))
    }

    /// Whether a thing is out of the folder until its name is free. It must not be missing for longer than needed.
    pub(in crate::engine) fn is_aside(&self, id: FileId) -> Result<bool, Fatal> {
        let Some(local) = self.row_of(id)? else { return Ok(false) };
        Ok(self.row(local)?.is_some_and(|row| row.parent == LocalId::QUARANTINE))
    }

    /// What a file of the log leads to, as [`Self::leads_to`].
    fn file_leads_to(&self, id: FileId) -> Result<Vec<FileId>, Fatal> {
        let mut all: Vec<_> = self.repository_of_file(id)?.into_iter().collect();
        let Some(record) = self.index.record(id)? else { return Ok(all) };
        match &record.body {
            Body::Directory if self.is_elsewhere(id, &record)? => all.push(id),
            Body::Symlink { target: to } => {
                let directory = self.index.path_of(record.parent)?;
                if let Some(path) = directory.and_then(|directory| target(&directory, to)) {
                    all.extend(self.index.resolve(&path)?);
                }
            }
            _ => {}
        }
        Ok(all)
    }

    /// Whether a thing of the log stands on this disk, elsewhere or with another mode.
    fn is_elsewhere(&self, id: FileId, record: &Record) -> Result<bool, Fatal> {
        let Some(local) = self.row_of(id)? else { return Ok(false) };
        let base = self.row(local)?.and_then(|row| row.base);
        Ok(base.is_some_and(|base| base.view != self.agreed_of(record).view))
    }

    /// The directories above a row, the nearest first.
    pub(super) fn rows_above(&self, id: LocalId) -> Result<Vec<LocalId>, Fatal> {
        let (mut above, mut at) = (Vec::new(), id);
        while above.len() < DEPTH_MAX
            && let Some(row) = self.row(at)?
            && at != LocalId::ROOT
        {
            at = row.parent;
            above.push(at);
        }
        Ok(above)
    }

    /// The directories above a file in the log, the nearest first.
    pub(super) fn files_above(&self, id: FileId) -> Result<Vec<FileId>, Fatal> {
        let (mut above, mut at) = (Vec::new(), id);
        while above.len() < DEPTH_MAX
            && at != FileId::ROOT
            && let Some(record) = self.index.record(at)?
        {
            at = record.parent;
            above.push(at);
        }
        Ok(above)
    }

    /// The topmost git repository above a row.
    fn repository_of_row(&self, id: LocalId) -> Result<Option<LocalId>, Fatal> {
        let mut found = None;
        for at in self.rows_above(id)? {
            let is_named_so = self.row(at)?.is_some_and(|row| is_git(&row.name));
            if is_named_so || self.is_repository(at)? {
                found = Some(at);
            }
        }
        Ok(found)
    }

    fn is_repository(&self, directory: LocalId) -> Result<bool, Fatal> {
        let tables = self.tables()?;
        Ok(is_repository(|name| -> Result<_, IndexError> {
            let Some(id) = tables.at(directory, name)? else { return Ok(None) };
            let seen = tables.get(id)?.and_then(|row| row.seen);
            Ok(seen.map(|seen| seen.stat.kind == Kind::Directory))
        })?)
    }

    /// The topmost git repository above a file in the log; on this disk, if the log has deleted the file.
    pub(in crate::engine) fn repository_of_file(
        &self,
        id: FileId,
    ) -> Result<Option<FileId>, Fatal> {
        if self.index.record(id)?.is_none() {
            let Some(row) = self.row_of(id)? else { return Ok(None) };
            let Some(repository) = self.repository_of_row(row)? else { return Ok(None) };
            return self.file_of(repository);
        }
        let mut found = None;
        for at in self.files_above(id)? {
            let is_named_so = self.index.record(at)?.is_some_and(|record| is_git(&record.name));
            if is_named_so || self.index.is_repository(at)? {
                found = Some(at);
            }
        }
        Ok(found)
    }
}
