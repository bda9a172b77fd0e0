//! Decides which changes of the log wait for large files on their way into this disk.
//!
//! The bytes of a small file come with its entry, but those of a large one may have to be fetched. A later small change
//! would overtake it, and programs would see an index, a link or a git ref before the files that it names. So a change
//! waits for a second for any earlier large file, and longer for one that it leads to ([`super`] has the limits). Under
//! the rule `order=strict` it waits without a limit. A change of a service waits only for the files of its *zone*, the
//! service's directory.
//!
//! Under `order=strict`, deletions come last. An index that changes again while it waits moves to the end, and until it
//! is placed this disk has the old one, which names the deleted files.

use pickbox_raft_core::ids::Index;
use pickbox_types::name::DEPTH_MAX;
use pickbox_types::record::{Body, FileId, Record};
use pickbox_types::stat::Kind;
use pickbox_types::zones::Zone;

use crate::contents::ContentCommand;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::wait_reason::WaitReason;
use crate::engine::order::is_git;
use crate::engine::order::lane::target;
use crate::engine::outbound::transfers::content_of;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;
use crate::placed::LocalId;

impl Engine {
    /// Notes the result of an attempt to place a file. `waits` is `None` if it was placed. Later changes wait for it
    /// only as long as it is its content that is missing.
    pub(in crate::engine) fn note_content_wait(
        &mut self,
        id: FileId,
        waits: Option<&WaitReason>,
    ) -> Result<(), Fatal> {
        // A link that waits keeps its former target from being deleted. This notes or ends that.
        self.link_waits_in(id, waits)?;
        // A file that is placed or waits for anything else leaves the strict queue. At its head, one that can never be
        // placed, for lack of a permission say, would stop all strict changes.
        if !matches!(waits, Some(WaitReason::StrictOrder(_))) {
            self.order.strict.leave(id);
        }
        // Only placing renews a file's allowance of waiting. If another wait did too, a busy file might never be
        // placed.
        if waits.is_none() {
            self.order.in_order_over(id);
        }
        if matches!(waits, Some(WaitReason::Content(_))) {
            return self.comes_in(id);
        }
        self.order.coming_in.arrived(id);
        Ok(())
    }

    /// Notes that a file lacks its content, so that later changes wait for it.
    pub(super) fn comes_in(&mut self, id: FileId) -> Result<(), Fatal> {
        // A file without a row is new on this disk. It is missing since its creation, whatever versions it had since.
        let record = self.row_of(id)?.map_or(Ok(None), |_| self.index.record(id))?;
        let since = record.as_ref().map_or(id.index, Record::made);
        let zone = self.zone_of_file(id)?;
        // `expect` makes strict changes wait for the file. `set_off` begins the waits with a time limit, for it and for
        // the directories above it. A transfer under way keeps its beginning, so the test before it only saves work.
        self.order.coming_in.expect(id, since.get(), zone);
        // A standby needs the files of a service for a takeover, so their fetches go ahead of others.
        if zone.is_service()
            && let Some(content) = content_of(self.index.record(id)?.as_ref())
        {
            self.out.push_back(Outgoing::Content(ContentCommand::Prefer(content, zone)));
        }
        if !self.order.coming_in.is_under_way(id) {
            let above = self.files_above(id)?;
            self.order.coming_in.set_off(id, above, self.clock.now_ms);
        }
        Ok(())
    }

    /// The reason why a file must not be placed before a large one; `None` if it may be placed.
    pub(in crate::engine) fn waits_for_content(
        &mut self,
        id: FileId,
    ) -> Result<Option<WaitReason>, Fatal> {
        self.update_zones()?;
        if let Some(earlier) = self.strictly_before(id)? {
            return Ok(Some(WaitReason::StrictOrder(earlier)));
        }
        // A link that waits for its new target still leads to this deleted file, and would lead nowhere.
        if let Some(link) = self.link_to_deleted_file(id)? {
            return Ok(Some(WaitReason::BehindLargeFile(link)));
        }
        // A large file is to take over its name, which would be missing until that has arrived.
        if let Some(heir) = self.heir_coming_in(id)? {
            return Ok(Some(WaitReason::BehindLargeFile(heir)));
        }
        // A link that is changed again and again, each time to new large files, must be placed at some time. This
        // comes after the strict order, which has no time limit, so an overdue link does not break that.
        if self.is_link_overdue(id) {
            return Ok(None);
        }
        // The usual case: no large file is on its way, and no earlier change still waits for one. The exit is a
        // shortcut that saves the look-ups below. It needs the second test because a waiting change is not placed at
        // the moment when its large file arrives, and this one must not overtake it in between.
        let is_idle =
            self.order.coming_in.is_idle() && !self.inbound.stuck.is_any_held_up_before(id);
        // A file that waits in quarantine for its name (`is_aside`) is missing from the folder, so it must come back
        // without delay. A file that lacks its own content has to get as far as requesting it, or the fetches would run
        // one after the other.
        if is_idle || self.is_aside(id)? || self.lacks_bytes(id)? {
            return Ok(None);
        }
        let now = self.clock.now_ms;
        if let Some(earlier) = self.overtaken_by(id)?
            && self.may_wait_in_order(id)?
        {
            return Ok(Some(WaitReason::Later(earlier)));
        }
        // `holds_back`: a large file at or below `here` is on its way, and the long limit is not over.
        for here in self.file_leads_to(id)? {
            if self.order.coming_in.holds_back(here, now) {
                return Ok(Some(WaitReason::BehindLargeFile(here)));
            }
        }
        Ok(self.held_up_in_repository(id)?.map(WaitReason::BehindLargeFile))
    }

    /// An earlier change of the same repository that still waits. Changes that waited together are placed in order.
    fn held_up_in_repository(&self, id: FileId) -> Result<Option<FileId>, Fatal> {
        let Some(repository) = self.repository_of_file(id)? else { return Ok(None) };
        Ok(self.inbound.stuck.held_up_in(repository, id))
    }

    /// A file could not be placed. If it waits for a large file, so do the later changes of its git repository, or a
    /// ref could arrive before its objects.
    pub(in crate::engine) fn note_wait_in_repository(&mut self, id: FileId) -> Result<(), Fatal> {
        // A deleted file, which has no record, holds nothing up: it may be waiting for such a later change itself, and
        // nothing depends on it. `Later` is the short wait for any earlier large file, and `BehindLargeFile` the long
        // one for a file that it leads to. Other reasons do not count: a missing content holds the repository back
        // through `coming_in`, strict changes have their own queue, and an error may last for ever.
        if let Some(WaitReason::Later(_) | WaitReason::BehindLargeFile(_)) =
            self.inbound.stuck.get(id)
            && self.index.record(id)?.is_some()
            && let Some(repository) = self.repository_of_file(id)?
        {
            self.inbound.stuck.hold_up_repository(id, repository);
        }
        Ok(())
    }

    /// A file that was changed earlier and still waits for its content, or for another such file.
    fn overtaken_by(&self, id: FileId) -> Result<Option<FileId>, Fatal> {
        let Some(own) = self.order_of(id)? else { return Ok(None) };
        let zone = self.zone_of_file(id)?;
        let mut recent = self.order.coming_in.recent(self.clock.now_ms).map(|(file, _)| file);
        let first = recent.find(|file| self.comes_into(zone, *file));
        // Only two candidates are tried: the oldest recent transfer of the zone, and the first file of any zone that
        // waits for one. If that file is in another zone, a change of a service can overtake a waiting one of its own.
        for earlier in first.into_iter().chain(self.inbound.stuck.later(1)) {
            // Within one entry the order is not known, so a file of the same entry counts as earlier. The file itself
            // can be a candidate, from its last attempt, and would wait for itself. `covers` keeps a service from
            // waiting for files outside its directory.
            if earlier != id
                && zone.covers(self.zone_of_file(earlier)?)
                && self.order_of(earlier)?.is_some_and(|earlier| earlier <= own)
            {
                return Ok(Some(earlier));
            }
        }
        Ok(None)
    }

    /// Whether a zone covers a file that lacks its content.
    fn comes_into(&self, zone: Zone, file: FileId) -> bool {
        self.order.coming_in.get(file).is_some_and(|(_, its)| zone.covers(its))
    }

    /// Whether a file may still wait for earlier changes. That is limited for each file, so that a busy one gets
    /// placed. A link always may: it often publishes the files before it, and `is_link_overdue` is its limit.
    fn may_wait_in_order(&mut self, id: FileId) -> Result<bool, Fatal> {
        if self.order.may_wait_in_order(id, self.clock.now_ms) {
            return Ok(true);
        }
        let record = self.index.record(id)?;
        Ok(record.is_some_and(|record| matches!(record.body, Body::Symlink { .. })))
    }

    /// The file for which another has to wait because of `order=strict`; `None` if it need not.
    fn strictly_before(&mut self, id: FileId) -> Result<Option<FileId>, Fatal> {
        // Without rules nothing is strict. A file in quarantine would be missing from the folder for the whole wait.
        if self.index.rules().is_empty() || self.is_aside(id)? {
            return Ok(None);
        }
        // `turn` is its place among the strict changes. It waits for the contents of all entries up to `entry`.
        let (turn, entry) = if let Some(record) = self.index.record(id)? {
            let kind = if record.body == Body::Directory { Kind::Directory } else { Kind::File };
            let local = self.row_of(id)?;
            // For a file on this disk, both its path here and that in the log count, so a rename into or out of a
            // strict directory waits.
            let is_strict = match local {
                Some(local) => self.is_strict_row(local)?,
                None => self.index.path_of(id)?.is_some_and(|path| self.is_strict(&path, kind)),
            };
            // A new directory is empty, so it names no missing file, and the large files in it cannot be placed without
            // it. A file without its content has to get as far as requesting it, or the fetches would run one after the
            // other.
            let is_new_directory = kind == Kind::Directory && local.is_none();
            if !is_strict || is_new_directory || self.lacks_bytes(id)? {
                return Ok(None);
            }
            (record.changed, record.changed)
        } else {
            let Some(local) = self.row_of(id)? else { return Ok(None) };
            if !self.is_strict_row(local)? {
                return Ok(None);
            }
            // A deletion gets the last turn. After a start its entry is not known, so it waits for all contents.
            let since = self.inbound.unplaced.since_of(id).filter(|since| *since > Index::ZERO);
            (Index::MAX, since.unwrap_or(Index::MAX))
        };
        let zone = self.zone_of_file(id)?;
        let inbound = &self.inbound;
        let order = &mut self.order;
        // Files that were not tried yet may turn out to lack their content. So the next in the queue counts too, unless
        // it comes from a later entry. It may be of any zone, but it holds this change up only until it has been tried.
        let next =
            inbound.unplaced.first(1).pop().filter(|file| {
                inbound.unplaced.since_of(*file).is_some_and(|since| since <= entry)
            });
        // Strict changes are placed one after the other, so only the first of a zone looks for large files.
        if !order.strict.enter(id, turn, zone) {
            return Ok(order.strict.first(zone));
        }
        // The file itself may still be listed from the time when it lacked its content, and would wait for itself.
        let mut earlier = self.order.coming_in.up_to(entry.get());
        Ok(earlier.find(|other| *other != id && self.comes_into(zone, *other)).or(next))
    }

    /// Places strict changes whose turn has come, up to `most` in each zone.
    pub(in crate::engine) fn place_strict(&mut self, most: usize) -> Result<(), Fatal> {
        self.order.strict.zones().into_iter().try_for_each(|zone| self.place_strict_in(zone, most))
    }

    fn place_strict_in(&mut self, zone: Zone, most: usize) -> Result<(), Fatal> {
        for _ in 0..most {
            let Some(id) = self.order.strict.first(zone) else { break };
            // `try_place` does not check for a full disk, on which the file's new row could not be written.
            if self.is_short_of_space() {
                break;
            }
            self.try_place(id)?;
            // It still waits, and so do all behind it.
            if self.order.strict.first(zone) == Some(id) {
                break;
            }
        }
        Ok(())
    }

    /// Whether the bytes of a file have to come from another node.
    pub(in crate::engine) fn lacks_bytes(&self, id: FileId) -> Result<bool, Fatal> {
        let Some(record) = self.index.record(id)? else { return Ok(false) };
        let Body::File { content, size } = record.body else { return Ok(false) };
        // The bytes may have come with the entry (`incoming`), be kept for several equal files (`repeated`), be in the
        // file already, as after a rename, or wait in staging.
        let is_here = size == 0
            || self.inbound.incoming.has(id, content)
            || self.inbound.repeated.get(content).is_some()
            || self.is_placed(id, content)?
            || self.look_in_staging(content).surely_exists();
        Ok(!is_here)
    }

    /// The entry that changed a file last, or the one since which its deletion waits. `None` for files from a start or
    /// from another node's whole state: they have no order.
    fn order_of(&self, id: FileId) -> Result<Option<Index>, Fatal> {
        let Some(since) = self.inbound.unplaced.since_of(id).filter(|since| *since > Index::ZERO)
        else {
            return Ok(None);
        };
        Ok(Some(self.index.record(id)?.map_or(since, |record| record.changed)))
    }

    /// Whether a file was moved to quarantine until its name is free. It must not be missing for longer than needed.
    pub(in crate::engine) fn is_aside(&self, id: FileId) -> Result<bool, Fatal> {
        let Some(local) = self.row_of(id)? else { return Ok(false) };
        Ok(self.row(local)?.is_some_and(|row| row.parent == LocalId::QUARANTINE))
    }

    /// The files and directories whose large files a change must not get ahead of: its git repository, the target of a
    /// link, and a directory itself if its rename or new mode would publish it incomplete.
    fn file_leads_to(&self, id: FileId) -> Result<Vec<FileId>, Fatal> {
        let mut all: Vec<_> = self.repository_of_file(id)?.into_iter().collect();
        let Some(record) = self.index.record(id)? else { return Ok(all) };
        match &record.body {
            // A directory that is new on this disk must not wait for the files in it, since they need it.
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

    /// Whether this disk has a file of the log already, but at another place or with other attributes.
    fn is_elsewhere(&self, id: FileId, record: &Record) -> Result<bool, Fatal> {
        let Some(local) = self.row_of(id)? else { return Ok(false) };
        let base = self.row(local)?.and_then(|row| row.base);
        Ok(base.is_some_and(|base| base.view != self.agreed_of(record).view))
    }

    /// The directories above a file in the log, the nearest first.
    pub(super) fn files_above(&self, id: FileId) -> Result<Vec<FileId>, Fatal> {
        let mut above = Vec::new();
        let mut at = id;
        while above.len() < DEPTH_MAX
            && at != FileId::ROOT
            && let Some(record) = self.index.record(at)?
        {
            at = record.parent;
            above.push(at);
        }
        Ok(above)
    }

    /// The topmost git repository above a file in the log; on this disk, if the log has deleted the file. A repository
    /// is a directory named `.git`, or one with git's entries, such as a bare one. The topmost counts, so that a
    /// submodule below `.git` keeps its order with the repository around it.
    pub(in crate::engine) fn repository_of_file(
        &self,
        id: FileId,
    ) -> Result<Option<FileId>, Fatal> {
        let Some(Record { parent, .. }) = self.index.record(id)? else {
            let Some(row) = self.row_of(id)? else { return Ok(None) };
            let Some(repository) = self.repository_of_row(row)? else { return Ok(None) };
            return self.file_of(repository);
        };
        self.order.repositories.around(parent, self.index.position(), || {
            let mut found = None;
            for at in self.files_above(id)? {
                let is_named_so = self.index.record(at)?.is_some_and(|record| is_git(&record.name));
                if is_named_so || self.index.is_repository(at)? {
                    found = Some(at);
                }
            }
            Ok(found)
        })
    }
}
