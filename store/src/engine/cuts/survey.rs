//! Compares the paths that may have changed with their rows and with the log, and notes the differences for the next
//! cut.
//!
//! Such a path has a *mark*, whose `Suspicion` says how far the file's times can be trusted. The comparison is the
//! *survey*, and the list of differences is the *draft*. A survey reads metadata only; a job copies the bytes
//! afterwards. A service's `habits` are what earlier attempts have learnt about its files. Its `doubts` are the files
//! that were read while open for writing, and may have got bytes since under the same times.
//!
//! A survey runs before the service is paused, and again in the pause. During the first the directory may change. Each
//! such change brings another mark, so the survey in the pause corrects what an earlier one got wrong.

use std::collections::BTreeSet;
use std::sync::Arc;

use pickbox_fs::{Dir, FolderError, Found};
use pickbox_types::content_id::INLINE_BYTES_MAX;
use pickbox_types::cuts::WriteAccess;
use pickbox_types::cuts::marks::{CutMark, CutMarks, Suspicion};
use pickbox_types::cuts::open::{IoMode, OpenFile};
use pickbox_types::directory_time::stands_for;
use pickbox_types::ignored::{IGNORE_BYTES_MAX, Rules, is_ignore_file, is_own};
use pickbox_types::name::{Name, PATH_BYTES_MAX, RelPath};
use pickbox_types::observation::WatchRequest;
use pickbox_types::record::{Body, Record};
use pickbox_types::stat::{Kind, Stat};
use rustix::io::Errno;

use super::draft::{CutDraft, DraftBytes, DraftEntry, Origin, is_unwritten};
use super::ports::CutEffect;
use super::service::{Interruption, ServiceCuts};
use super::step::{Step, Task};
use super::view::CutView;
use crate::engine::fatal::Fatal;
use crate::engine::row_view::is_unchanged;
use crate::engine::sightings::left_out::LeftOut;
use crate::placed::{Placed, Seen};
use crate::securing::Obstacle;
use crate::sqlite::files::{filled_wal, has_side_content, may_be_database};

/// An entry on the disk that belongs in the cut.
struct Sight {
    path: RelPath,
    dir: Dir,
    name: Name,
    stat: Stat,
}

/// What a cut has at a path.
enum Finding {
    /// A file, directory or symlink.
    Entry(Box<Sight>),
    /// Nothing, so the cut deletes whatever the log has there.
    Nothing,
    /// The path is not for the cut to decide, so the log keeps whatever it has there.
    Exempt,
}

fn failed_at(path: &RelPath) -> impl Fn(FolderError) -> Interruption {
    |error| Interruption::File(path.clone(), error.into())
}

impl Step<'_> {
    /// Marks the files that the service has open, or has just closed, if they may have changed. The watcher misses
    /// writes through mappings, asynchronous writes, and those through a name that is gone.
    pub(super) fn mark_open_files(&mut self, service: &mut ServiceCuts) -> Result<(), Fatal> {
        let closed = std::mem::take(&mut service.supervisor.closed);
        // Cuts are off, so no survey would take the marks.
        if !self.cuts.covers(&service.directory) {
            return Ok(());
        }
        // These were marked as written at an earlier call. A mark stays until a survey has taken it, so they are read
        // before the next cut, if they have not been yet.
        let mapped_and_read = std::mem::take(&mut service.habits.mapped);
        let has_times = self.view.folder().times_mapped_writes();
        // This reaches the files that are only in the draft. The loop below finds only those with rows.
        for path in closed.iter().flat_map(|ino| service.habits.names_of(*ino)) {
            self.mark(path, Suspicion::Closed);
        }
        let open = service.supervisor.open.iter().map(|(ino, file)| (*ino, *file));
        let all = open.chain(closed.iter().map(|ino| (*ino, WriteAccess::Writes.into())));
        for (ino, OpenFile { access, io }) in all.collect::<Vec<_>>() {
            let is_mapped = access == WriteAccess::Maps;
            // Reading a mapped file includes a sync, after which the next write changes its times. Until then, or on a
            // file system where that does not hold, its times prove nothing.
            if is_mapped && has_times {
                service.habits.mapped.insert(ino);
            }
            let may_hide_mapped_write = is_mapped && !mapped_and_read.contains(&ino);
            // The file is closed, so its queued writes have landed, perhaps after the last reading and under the same
            // times. Only asynchronous and direct writes can be queued, and without a new reading they would never be
            // sent.
            let has_ended_queue = !service.supervisor.open.contains_key(&ino)
                && service.doubts.mode_of(ino) > Some(IoMode::Synchronous);
            let suspicion = if may_hide_mapped_write || has_ended_queue {
                Suspicion::Written
            } else {
                Suspicion::Unknown
            };
            for (id, path) in self.rows_of_inode(service, ino)? {
                // This notes how the file is written. Without it, one with queued writes would not be read again after
                // its close.
                service.doubts.opened(ino, io);
                if suspicion == Suspicion::Written {
                    // The survey then reads it even if a renamed directory has outdated the path of the mark.
                    service.draft.doubted.insert(ino);
                }
                let Some(Placed { parent, name, seen: Some(seen), .. }) =
                    self.view.rows().get(id)?
                else {
                    continue;
                };
                // An open file that is surely unchanged gets no mark, or an idle service would have attempts without
                // end. After a failed look it gets one, since no event may ever report its write.
                if suspicion == Suspicion::Written
                    || !self.view.look(parent, &name).is_surely(|now| is_unchanged(&seen, now))
                {
                    self.mark(path, suspicion);
                }
            }
        }
        Ok(())
    }

    /// Surveys the next marked path, and schedules up to `most - 1` more. If none is left, the copying begins.
    pub(super) fn survey_next(
        &mut self,
        service: &mut ServiceCuts,
        most: usize,
    ) -> Result<(), Interruption> {
        let Some((path, mut mark)) = service.draft.unsurveyed.pop() else {
            return self.secure_draft(service);
        };
        // On this file system, the writer may have changed the file through a mapping and left its times as they were.
        if mark.suspicion == Suspicion::Closed && !self.view.folder().times_mapped_writes() {
            mark.suspicion = Suspicion::Written;
        }
        if let Err(why) = self.survey(service, &path, mark) {
            // The mark must not get lost. A path that changes under the survey of a running service is left to the
            // pause.
            self.mark(path, mark);
            // Before the pause, a change is normal, and failing for it would leave a busy service without cuts. In the
            // pause it comes from another process, and no later survey would fill the gap. Any other obstacle, such as
            // an unreadable file, would not go away in the pause.
            if service.is_paused() || !matches!(why, Interruption::File(_, Obstacle::Changed)) {
                return Err(why);
            }
            service.draft.has_gaps = true;
        }
        if most > 1 {
            self.then(&service.directory, Task::Survey(most - 1));
        }
        Ok(())
    }

    /// Brings the draft up to date at one path, and marks the further paths that a change there implies.
    fn survey(
        &mut self,
        service: &mut ServiceCuts,
        path: &RelPath,
        mark: CutMark,
    ) -> Result<(), Interruption> {
        // The top of the folder has no row and no record to compare. Only its entries can go into a cut.
        if path.is_root() {
            return if mark.is_tree { self.mark_entries(service, path) } else { Ok(()) };
        }
        let row = self.view.rows().at_path(path)?.map(|(_, row)| row);
        let record = self.view.index().record_at(path)?;
        let known = self.known_for_cut(&service.draft, path)?;
        let sight = match self.find_for_cut(&mut service.draft, path, record.as_ref())? {
            Finding::Exempt => {
                service.draft.entries.remove(path);
                return Ok(());
            }
            Finding::Entry(sight) => Some(sight),
            Finding::Nothing => None,
        };
        let now = sight.as_ref().map(|sight| sight.stat);
        // A process outside the service is not paused, and can write a file and commit an SQL row for it before the
        // database is copied. So a second survey in the pause (`only_adds`) adds such files.
        // `takes_late` refuses a deletion, since the copied database may still name that file. It refuses a database,
        // since a newer copy could name files that are later still. Their marks stay for the next cut.
        if service.only_adds() && !self.takes_late(path, known, now)? {
            return Ok(());
        }
        // Something has come, gone, or been replaced by another inode.
        let is_replaced =
            known != now && known.zip(now).is_none_or(|(known, now)| !known.same_inode(&now));
        let is_row_as_logged = row
            .as_ref()
            .zip(record.as_ref())
            .map_or(Ok(false), |(row, record)| self.view.rows().is_as_logged(row, record))?;
        let is_directory = known.iter().chain(&now).any(|stat| stat.kind == Kind::Directory)
            || record.as_ref().is_some_and(|record| record.body == Body::Directory);
        // A directory that is renamed or replaced raises no events for its entries. And where its row differs from the
        // log, those below may too; once it is in the draft, they have been looked at. Without marks for its entries,
        // the cut would lack their changes or deletions. `is_tree` asks for them outright, as after lost events.
        let is_newly_uneven = !is_row_as_logged && !service.draft.entries.contains_key(path);
        if is_directory && (mark.is_tree || is_replaced || is_newly_uneven) {
            self.mark_entries(service, path)?;
        }
        let entry = sight
            .map(|sight| self.draft_entry(service, &sight, row.as_ref(), mark.suspicion))
            .transpose()?;
        self.mark_other_names(service, path, [known, now])?;
        // A name that comes or goes changes the time of its directory. The one above the service is not in the cut.
        if is_replaced
            && *path != service.directory
            && let Some((parent, _)) = path.split()
        {
            service.draft.unsurveyed.insert(parent, Suspicion::Attributes);
        }
        // A path leaves the draft only if disk, row and log all agree. If just the row differs, the cut has no step for
        // it, but the row is corrected when the cut lands.
        let is_settled = match (&entry, row, record) {
            (Some(entry), Some(Placed { seen: Some(seen), .. }), Some(record)) => {
                is_row_as_logged && is_like(entry, &seen, &record)
            }
            (entry, row, record) => entry.is_none() && row.is_none() && record.is_none(),
        };
        if is_settled {
            service.draft.entries.remove(path);
            // The row leads from the inode to this path, so only the names of hard links have to stay in memory.
            service.habits.forget_sole_name(path, now);
            if let Some(directory) = self.cuts.directory_of(path) {
                // Its row matches the log, so it needs no extra comparison when cuts end.
                directory.uneven.remove(path);
            }
        } else {
            service.draft.entries.insert(path.clone(), entry);
        }
        Ok(())
    }

    /// The first marked path that is no longer as the survey found it. This stands in for the pause of a service that
    /// has ended. A mark alone does not prove a change, because a walk of the watcher marks all that differs from the
    /// rows.
    pub(super) fn changed_since_survey(
        &self,
        draft: &CutDraft,
        marks: &CutMarks,
    ) -> Result<Option<RelPath>, Fatal> {
        for (path, mark) in marks.all() {
            let is_same = match (self.known_for_cut(draft, path)?, self.view.folder().look(path)) {
                // The entries of a directory have marks of their own.
                (Some(known), Found::Present(now)) if now.kind == Kind::Directory => {
                    known.same_inode(&now)
                }
                (Some(known), Found::Present(now)) => known.same_to_ctime(&now),
                (None, Found::Absent) => true,
                // A walk also marks what a cut leaves out, such as a socket. A name that is really new has a stronger
                // mark. The top of the folder has no row, so it is never known.
                (None, Found::Present(_)) => path.is_root() || *mark == Suspicion::Unknown.into(),
                // It is gone, or the look has failed. A wrong "same" would seal a cut of a directory that has changed.
                _ => false,
            };
            if !is_same {
                return Ok(Some(path.clone()));
            }
        }
        Ok(None)
    }

    /// What was last seen at a path, by the survey or else by the rows.
    pub(super) fn known_for_cut(
        &self,
        draft: &CutDraft,
        path: &RelPath,
    ) -> Result<Option<Stat>, Fatal> {
        Ok(match draft.entries.get(path) {
            Some(entry) => entry.as_ref().map(|entry| entry.seen.stat),
            None => {
                self.view.rows().at_path(path)?.and_then(|(_, row)| row.seen).map(|seen| seen.stat)
            }
        })
    }

    /// Looks at a path on the disk, and decides what the cut has there.
    fn find_for_cut(
        &mut self,
        draft: &mut CutDraft,
        path: &RelPath,
        record: Option<&Record>,
    ) -> Result<Finding, Interruption> {
        // This is only defensive: only the top has no name, and `survey` has dealt with that.
        let Some((parent, name)) = path.split() else { return Ok(Finding::Exempt) };
        // Pickbox's own files are never replicated.
        if is_own(path) {
            return Ok(Finding::Exempt);
        }
        self.effect(CutEffect::Surveyed(path.clone()));
        let dir = match Found::from(self.view.folder().dir(&parent)) {
            Found::Present(dir) => dir,
            Found::Absent => return Ok(Finding::Nothing),
            // A mount only hides the files of the log, and an ignored directory need not be readable.
            Found::Unknown(error)
                if error.errno() == Errno::XDEV
                    || self.is_ignored_in_cut(draft, &parent, true)? =>
            {
                return Ok(Finding::Exempt);
            }
            // Taking an unreadable directory for an empty one would delete its files on all hosts.
            Found::Unknown(error) => return Err(failed_at(path)(error)),
        };
        // SQLite's journal and write-ahead log are not replicated. Their commits travel in the copy of the database. If
        // the log has such a file, the cut deletes it (`Nothing`), since it does not belong to the new version of the
        // database.
        if let Some(database) = dir.database_beside(&name).known().map_err(failed_at(path))? {
            draft.unsurveyed.insert(parent.join(&database), Suspicion::Unknown);
            return Ok(Finding::Nothing);
        }
        let stat = dir.look(&name).known().map_err(failed_at(path))?;
        // An ignore file is replicated singly, with its own guards against exposing files. If it has changed, the
        // watcher is asked to report it in the usual way. That needs the log to have its directory
        // (`follows_rules_in`); otherwise it could not be sent singly, and comes with the cut.
        if is_ignore_file(&name) && self.follows_rules_in(&dir)? {
            if self
                .view
                .rows()
                .at_path(path)?
                .and_then(|(_, row)| row.seen)
                .map(|seen| seen.stat.ctime)
                != stat.map(|stat| stat.ctime)
            {
                self.effect(CutEffect::Watch(WatchRequest::Examine(path.clone())));
            }
            return Ok(Finding::Exempt);
        }
        // A file that the log has and a rule now ignores is taken out of the tree by the engine, which leaves it on the
        // disks. A cut would delete it on the other hosts.
        let is_untracked = record.map_or(Ok(false), |record| {
            self.is_ignored_in_cut(draft, path, record.body == Body::Directory)
        })?;
        let nothing = if is_untracked { Finding::Exempt } else { Finding::Nothing };
        let Some(stat) = stat else { return Ok(nothing) };
        if self.is_ignored_in_cut(draft, path, stat.kind == Kind::Directory)? {
            return Ok(nothing);
        }
        let left_out = match stat.kind {
            // The root of another file system.
            Kind::Special if stat.dev != self.view.folder().identity().dev => LeftOut::Beyond,
            Kind::Special => LeftOut::Special,
            // Rules have to fit into a log entry. No line of a longer file is in force on any host, so it holds no
            // other file back. The status reports it.
            Kind::File if is_ignore_file(&name) && stat.size > IGNORE_BYTES_MAX => {
                LeftOut::LongRules
            }
            // Rules that cannot be decoded may be meant to keep this new file private, so it must not be sent. A cut
            // without it would be a state that never existed, so the attempt fails. A file that the log has is shared
            // already, and a directory has no bytes to expose. An ignore file has to pass, since it may be the repair.
            Kind::File | Kind::Symlink
                if record.is_none()
                    && !is_ignore_file(&name)
                    && self.view.has_undecodable_rules(path, &draft.rules)? =>
            {
                self.effect(CutEffect::LeaveOut(path.clone(), LeftOut::UndecodableRules));
                return Err(Interruption::File(path.clone(), Obstacle::Unreadable));
            }
            // The log cannot take this path, and the cut would be incomplete without it. Its directory is named
            // instead, since no client could decode this path either.
            _ if path.as_bytes().len() > PATH_BYTES_MAX => {
                return Err(Interruption::File(parent, Obstacle::Unreadable));
            }
            _ => {
                return Ok(Finding::Entry(Box::new(Sight { path: path.clone(), dir, name, stat })));
            }
        };
        self.effect(CutEffect::LeaveOut(path.clone(), left_out));
        // A mount only hides what had the name, so that must not be deleted on the other hosts. One of the same file
        // system has the same device, so only the list of mount points shows it. That list matters only if the log has
        // something to lose there.
        let is_mount = left_out == LeftOut::Beyond
            || record.is_some() && self.view.folder().mounts().points.contains(path);
        Ok(if is_mount { Finding::Exempt } else { nothing })
    }

    /// Whether the ignore file of a directory is replicated singly, which needs the log to have that directory. The
    /// ignore file of a new directory comes with the cut.
    fn follows_rules_in(&self, dir: &Dir) -> Result<bool, Interruption> {
        Ok(self
            .view
            .rows()
            .is_known_directory(dir.path(), dir.stat_self().map_err(failed_at(dir.path()))?.ino)?)
    }

    /// Whether a rule keeps a path out of the cut. Besides those in force, the rules count that come with this cut or
    /// are on their way to the log, and those for its path before a directory was renamed. Otherwise a private file
    /// would be sent just before its rule takes effect, or because its directory has moved.
    pub(super) fn is_ignored_in_cut(
        &mut self,
        draft: &CutDraft,
        path: &RelPath,
        is_dir: bool,
    ) -> Result<bool, Fatal> {
        Ok(self.view.is_ignored(path, is_dir)?
            || draft.rules.by(path, is_dir).is_some()
            // Only a real match counts here, not an edited ignore file whose text is still unknown.
            || self.view.rules_to_come()?.certainly_by(path, is_dir).is_some()
            || draft
                .former_path(path)
                .map_or(Ok(false), |former| self.view.is_ignored(&former, is_dir))?)
    }

    /// Marks all that is or was in a directory. The names from rows, log and draft are needed to find deletions.
    fn mark_entries(
        &mut self,
        service: &mut ServiceCuts,
        path: &RelPath,
    ) -> Result<(), Interruption> {
        let mut names = known_names_in(self.view, path)?;
        names.append(&mut service.draft.names_in(path));
        // An ignored directory is not listed: nothing in it is sent, and if it were unreadable, each cut would fail.
        if !self.is_ignored_in_cut(&service.draft, path, true)?
            && let Some(dir) =
                Found::from(self.view.folder().dir(path)).known().map_err(failed_at(path))?
        {
            names.extend(dir.names().known().map_err(failed_at(path))?.unwrap_or_default());
        }
        for name in names {
            service.draft.unsurveyed.insert(path.join(&name), CutMark::TREE);
        }
        Ok(())
    }

    /// Marks the other hard links of a changed file, since a write through one name raises no event for the others.
    /// `stats` are what the path had before, and what it has now.
    fn mark_other_names(
        &mut self,
        service: &mut ServiceCuts,
        path: &RelPath,
        stats: [Option<Stat>; 2],
    ) -> Result<(), Fatal> {
        let [known, now] = stats.map(|stat| stat.filter(|stat| stat.kind == Kind::File));
        if let Some(known) = known {
            service.habits.names.remove(&(known.ino, path.clone()));
        }
        let mut others = Vec::new();
        let is_unchanged = known.zip(now).is_some_and(|(known, now)| known.same_to_ctime(&now));
        // With one link there is no other name. Unchanged names must not mark each other, or the survey would never
        // end.
        for stat in known.iter().chain(&now).filter(|stat| stat.nlink > 1 && !is_unchanged) {
            let of_row = self
                .view
                .rows()
                .tables()?
                .of_inode(stat.ino)?
                .map_or(Ok(None), |id| self.view.rows().path(id))?;
            for other in service.habits.names_of(stat.ino).chain(of_row) {
                // `path` is being surveyed already, and a cut changes nothing outside its service.
                if other != *path && other.is_within(&service.directory) {
                    others.push(other);
                }
            }
        }
        for other in others {
            // Before the pause, the names of a busy file would mark each other without end.
            if service.is_paused() {
                service.draft.unsurveyed.insert(other, Suspicion::Unknown);
            } else {
                self.mark(other, Suspicion::Unknown);
            }
        }
        service.habits.names.extend(now.map(|stat| (stat.ino, path.clone())));
        Ok(())
    }

    /// The entry of the draft for something on the disk. `row` is the one at its path. This decides whether the entry
    /// was renamed, and whether its bytes have to be read.
    fn draft_entry(
        &mut self,
        service: &mut ServiceCuts,
        sight: &Sight,
        row: Option<&Placed>,
        suspicion: Suspicion,
    ) -> Result<DraftEntry, Interruption> {
        let Sight { path, stat, .. } = sight;
        let has_inode =
            |row: &Placed| row.seen.as_ref().is_some_and(|seen| seen.stat.same_inode(stat));
        let is_new = !row.is_some_and(has_inode);
        let rows = self.view.rows();
        // `own` is the row of this inode, wherever that is. It tells a renamed file from a new one.
        let elsewhere = if is_new { rows.tables()?.of_inode(stat.ino)? } else { None };
        let elsewhere = elsewhere.map_or(Ok(None), |id| rows.get(id))?;
        let own = elsewhere.iter().chain(row).find(|row| has_inode(row));
        // A file without a row of its own falls back on that of the file it replaces. With equal numbers it then keeps
        // that owner's names. Translating the numbers anew could send a change of this host's accounts as an edit.
        let seen = self.seen_for_cut(
            &mut service.draft,
            sight,
            own.or(row).and_then(|row| row.seen.as_ref()),
        )?;
        let former = service
            .draft
            .entries
            .get_mut(path)
            .and_then(Option::take)
            .filter(|entry| entry.seen.stat.same_inode(stat));
        let logged = own
            .and_then(|row| row.base.as_ref())
            .map_or(Ok(None), |base| self.view.index().path_of(base.id))?;
        if stat.kind != Kind::File {
            // The ignore rules for the former path of a renamed directory still apply to its entries. Unless `is_new`,
            // the row at this path has the inode already, so this cut does not move it.
            service.draft.renamed.remove(path);
            if is_new && let Some(from) = logged {
                service.draft.renamed.insert(path.clone(), from);
            }
            return Ok(DraftEntry { seen, origin: None, bytes: DraftBytes::Known, is_new });
        }
        // The close of a file with queued writes counts as a write, since those land under unchanged times. Doubts go
        // by inode number, so they apply only to a file with a row of its own: a new one may have reused the number.
        let suspicion = own.map_or(suspicion, |_| service.doubts.weigh(stat.ino, suspicion));
        let from = logged.filter(|from| self.counts_as_rename(service, from, path, stat));
        // The draft has to say what the former path has now. If it does, that path is not queued again: two swapped
        // files would queue each other without end.
        if let Some(from) = &from
            && !service.draft.entries.contains_key(from)
        {
            service.draft.unsurveyed.insert(from.clone(), Suspicion::Unknown);
        }
        let origin = self.origin_at(from.unwrap_or_else(|| path.clone()), stat)?;
        // The content that the file was last known to have, and its metadata then. The draft is newer than the row. A
        // file that may hide a late write has no known content.
        let then = match &former {
            _ if service.draft.doubted.contains(&stat.ino) => None,
            Some(DraftEntry { bytes: DraftBytes::Known, origin, seen, .. }) => {
                origin.as_ref().map(|origin| (origin.content, seen.stat))
            }
            // An earlier survey has found that its bytes need reading, which the older row must not overrule.
            Some(_) => None,
            None => own.and_then(|row| Some((row.content()?, row.seen.as_ref()?.stat))),
        };
        // The bytes need no reading if the log has that content, and the file was not written since.
        let is_known = then.zip(origin.as_ref()).is_some_and(|((content, then), origin)| {
            content == origin.content && is_unwritten(&then, stat, suspicion)
        });
        // It has changed since the survey before the pause, so the next attempt does not copy it early. That only
        // saves a copy that would be outdated again.
        if service.is_paused()
            && former.as_ref().is_some_and(|former| !former.seen.stat.same_content_hint(stat))
        {
            service.habits.restless.insert(path.clone());
        }
        let content = |origin: &Option<Origin>| origin.as_ref().map(|origin| origin.content);
        let bytes = match former {
            // A commit to a write-ahead log leaves the file of its database unchanged.
            _ if is_known && has_no_new_commits(service, sight) => DraftBytes::Known,
            // The work of an earlier job is kept, so that the pause need not repeat it. A copy (`has_new_bytes`) has
            // the file's own bytes, whatever the origin. Otherwise the file was only found equal to its former origin.
            // If the present one has another content, the cut would give the file those wrong bytes.
            Some(former)
                if former.has_new_bytes() || content(&former.origin) == content(&origin) =>
            {
                former.bytes.after_mark(stat, suspicion)
            }
            _ => DraftBytes::Wanted(None),
        };
        Ok(DraftEntry { seen, origin, bytes, is_new })
    }

    /// Whether the cut renames the log's file `from` to `path`, where its inode is now. That saves sending the bytes.
    fn counts_as_rename(
        &self,
        service: &ServiceCuts,
        from: &RelPath,
        path: &RelPath,
        stat: &Stat,
    ) -> bool {
        // A cut changes nothing outside its service.
        if from == path || !from.is_within(&service.directory) {
            return false;
        }
        // An earlier attempt could not plan this rename. And the second survey of a pause must not remove a name, which
        // a copied database may still refer to.
        if service.draft.unmovable.contains(path) || service.only_adds() {
            return false;
        }
        // The former name has to be surely gone. If it is still there, this is a hard link, and a rename would remove
        // that name on the other hosts.
        !self.view.folder().look(from).may_be(|there| there.same_inode(stat))
    }

    /// The file of the log at a path, if one with this `stat` may well have its content. A job then compares before it
    /// copies. That reading would be wasted on a large file with another time, but is cheap for a small one.
    fn origin_at(&self, path: RelPath, stat: &Stat) -> Result<Option<Origin>, Fatal> {
        let Some(Record { body: Body::File { size, content }, attributes, .. }) =
            self.view.index().record_at(&path)?
        else {
            return Ok(None);
        };
        // An equal time suffices, even with another size: a version of a database includes its write-ahead log, and can
        // be larger than its file. A disk may keep only whole seconds.
        let is_alike = stat.mtime == attributes.mtime
            || (stat.mtime.nanos == 0 && stat.mtime.secs == attributes.mtime.secs)
            || (size == stat.size && size <= INLINE_BYTES_MAX);
        Ok(is_alike.then_some(Origin { path, content }))
    }

    /// Reads everything about an entry except the bytes of a regular file. `known` is what its row says.
    fn seen_for_cut(
        &mut self,
        draft: &mut CutDraft,
        sight: &Sight,
        known: Option<&Seen>,
    ) -> Result<Seen, Interruption> {
        let Sight { path, dir, name, stat } = sight;
        let body = match stat.kind {
            Kind::Directory => Some(Body::Directory),
            Kind::Symlink => {
                Some(Body::Symlink { target: dir.read_link(name).map_err(failed_at(path))?.1 })
            }
            Kind::File | Kind::Special => None,
        };
        // The rules of a new directory are not in force yet, but have to keep files out of this very cut. Only a
        // regular file, which has no `body` yet, can hold rules.
        if body.is_none()
            && is_ignore_file(name)
            && let (_, Some(text)) =
                dir.read_small(name, IGNORE_BYTES_MAX).map_err(failed_at(path))?
        {
            draft.rules = draft.rules.with_file(dir.path().clone(), Arc::new(Rules::parse(&text)));
        }
        let read = self.view.read_entry(dir, name, stat, body, known)?;
        read.map_err(|obstacle| Interruption::File(path.clone(), obstacle))
    }
}

/// The names that the rows and the log have in a directory, and those that are noted as not replicated. The last are
/// needed so that the note of a vanished one is dropped, or the status would list it for ever.
pub(in crate::engine) fn known_names_in(
    view: &dyn CutView,
    path: &RelPath,
) -> Result<BTreeSet<Name>, Fatal> {
    let mut names = view.left_out().names_in(path);
    if let Some(id) = view.rows().resolve(path)? {
        let mut after = None;
        while let Some(page) = view.rows().next_children(id, &mut after)? {
            names.extend(page.into_iter().map(|(name, _)| name));
        }
    }
    if let Some(file) = view.index().resolve(path)? {
        names.extend(
            view.index().children(file, None, usize::MAX)?.into_iter().map(|(name, _)| name),
        );
    }
    Ok(names)
}

/// Whether an entry is as its row has `seen` it, and a directory has the time of its record.
fn is_like(entry: &DraftEntry, seen: &Seen, record: &Record) -> bool {
    let stat = &entry.seen.stat;
    let has_same_content = match stat.kind {
        // Placing sets a directory's time a few microseconds after the log's, which is no change (`stands_for`). It is
        // the log's time that the cut has to correct, so the record decides.
        Kind::Directory => stands_for(stat.mtime, record.attributes.mtime),
        // A link with a new change time stays in the draft. Otherwise its row would keep the old one, which would count
        // as a change during each later pause.
        Kind::Symlink => entry.seen.body == seen.body && is_unchanged(seen, stat),
        Kind::File | Kind::Special => {
            matches!(entry.bytes, DraftBytes::Known) && is_unchanged(seen, stat)
        }
    };
    // Another inode (`is_new`) has to get into the row even if all else is equal.
    has_same_content && !entry.is_new && entry.seen.attributes() == seen.attributes()
}

/// Whether a file is no SQLite database, or its write-ahead log has no commits that the last cut lacked.
fn has_no_new_commits(service: &ServiceCuts, sight: &Sight) -> bool {
    let Sight { path, dir, name, stat } = sight;
    // A *stamp* has the metadata of the database and its write-ahead log. It is stored only when the log has the cut
    // with those commits.
    match service.habits.stamps.get(path) {
        Some(stamp) => stamp.is_current(dir, name),
        None => {
            // The cheap tests come first: a size that no database has, then no write-ahead log or an empty one, and
            // last whether the side files add anything. A look that fails counts as new commits, or those might never
            // be sent.
            !may_be_database(stat)
                || !filled_wal(dir, name).may_exist()
                || !has_side_content(dir, name)
        }
    }
}
