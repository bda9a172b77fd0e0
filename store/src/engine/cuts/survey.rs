//! Compares marked paths with their rows and with the log, and notes the differences in the draft.
//!
//! Before the pause the directory may change meanwhile. Each such change brings another mark, so the survey in the pause
//! corrects what an earlier one got wrong.

use std::collections::BTreeSet;
use std::sync::Arc;

use pickbox_fs::{Dir, FolderError, Found};
use pickbox_types::content_id::INLINE_BYTES_MAX;
use pickbox_types::cuts::WriteAccess;
use pickbox_types::cuts::marks::{CutMark, CutMarks, Suspicion};
use pickbox_types::cuts::open::{IoMode, OpenFile};
use pickbox_types::directory_time::stands_for;
use pickbox_types::ignored::{IGNORE_BYTES_MAX, Rules, is_ignore_file, is_own};
use pickbox_types::name::{Name, RelPath};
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
    Entry(Box<Sight>),
    Nothing,
    /// Whatever the log has.
    Exempt,
}

fn failed_at(path: &RelPath) -> impl Fn(FolderError) -> Interruption {
    |error| Interruption::File(path.clone(), error.into())
}

impl Step<'_> {
    /// Marks the open files that have changed without an event.
    pub(super) fn mark_open_files(&mut self, service: &mut ServiceCuts) -> Result<(), Fatal> {
        let closed = std::mem::take(&mut service.supervisor.closed);
        if !self.cuts.covers(&service.directory) {
            return Ok(());
        }
        let read = std::mem::take(&mut service.habits.mapped);
        let has_times = self.view.folder().times_mapped_writes();
        for path in closed.iter().flat_map(|ino| service.habits.names_of(*ino)) {
            self.mark(path, Suspicion::Closed);
        }
        let open = service.supervisor.open.iter().map(|(ino, file)| (*ino, *file));
        let all = open.chain(closed.iter().map(|ino| (*ino, WriteAccess::Writes.into())));
        for (ino, OpenFile { access, io }) in all.collect::<Vec<_>>() {
            let is_mapped = access == WriteAccess::Maps;
            service.habits.mapped.extend((is_mapped && has_times).then_some(ino));
            let has_ended_queue = !service.supervisor.open.contains_key(&ino)
                && service.doubts.mode_of(ino) > Some(IoMode::Synchronous);
            let suspicion = if is_mapped && !read.contains(&ino) || has_ended_queue {
                Suspicion::Written
            } else {
                Suspicion::Unknown
            };
            for (id, path) in self.rows_of_inode(service, ino)? {
                service.doubts.opened(ino, io);
                service.draft.doubted.extend((suspicion == Suspicion::Written).then_some(ino));
                let Some(Placed { parent, name, seen: Some(seen), .. }) =
                    self.view.rows().get(id)?
                else {
                    continue;
                };
                if suspicion == Suspicion::Written
                    || !self.view.look(parent, &name).is_surely(|now| is_unchanged(&seen, now))
                {
                    self.mark(path, suspicion);
                }
            }
        }
        Ok(())
    }

    /// Looks at the next of at `most` so many marked paths, or has the draft secured if none is left.
    pub(super) fn survey_next(
        &mut self,
        service: &mut ServiceCuts,
        most: usize,
    ) -> Result<(), Interruption> {
        let Some((path, mut mark)) = service.draft.unsurveyed.pop() else {
            return self.secure_draft(service);
        };
        if mark.suspicion == Suspicion::Closed && !self.view.folder().times_mapped_writes() {
            mark.suspicion = Suspicion::Written;
        }
        if let Err(why) = self.survey(service, &path, mark) {
            self.mark(path, mark);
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

    fn survey(
        &mut self,
        service: &mut ServiceCuts,
        path: &RelPath,
        mark: CutMark,
    ) -> Result<(), Interruption> {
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
        let now = sight.as_ref().map(|it| it.stat);
        if service.only_adds() && !self.takes_late(path, known, now)? {
            return Ok(());
        }
        let is_other = known.zip(now).is_none_or(|(known, now)| !known.same_inode(&now));
        let is_even = row
            .as_ref()
            .zip(record.as_ref())
            .map_or(Ok(false), |(row, record)| self.view.rows().is_as_logged(row, record))?;
        let is_directory = known.iter().chain(&now).any(|it| it.kind == Kind::Directory)
            || record.as_ref().is_some_and(|it| it.body == Body::Directory);
        if is_directory
            && (mark.is_tree
                || is_other && known != now
                || !is_even && !service.draft.entries.contains_key(path))
        {
            self.mark_entries(service, path)?;
        }
        let entry = sight
            .map(|sight| self.draft_entry(service, &sight, row.as_ref(), mark.suspicion))
            .transpose()?;
        self.mark_other_names(service, path, [known, now])?;
        if is_other
            && known != now
            && *path != service.directory
            && let Some((parent, _)) = path.split()
        {
            service.draft.unsurveyed.insert(parent, Suspicion::Attributes);
        }
        let is_settled = match (&entry, row, record) {
            (Some(entry), Some(Placed { seen: Some(seen), .. }), Some(record)) => {
                is_even && is_like(entry, &seen, &record)
            }
            (entry, row, record) => entry.is_none() && row.is_none() && record.is_none(),
        };
        if is_settled {
            service.draft.entries.remove(path);
            service.habits.forget_sole_name(path, now);
            if let Some(directory) = self.cuts.directory_of(path) {
                directory.uneven.remove(path);
            }
        } else {
            service.draft.entries.insert(path.clone(), entry);
        }
        Ok(())
    }

    /// The first marked path that is no longer as the survey found it. A mark alone does not say so, because a walk
    /// marks all that differs from the rows.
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
                // A walk also finds what a cut leaves out.
                (None, Found::Present(_)) => path.is_root() || *mark == Suspicion::Unknown.into(),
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
            Some(entry) => entry.as_ref().map(|it| it.seen.stat),
            None => self.view.rows().at_path(path)?.and_then(|(_, row)| row.seen).map(|it| it.stat),
        })
    }

    /// Looks at a path on the disk.
    fn find_for_cut(
        &mut self,
        draft: &mut CutDraft,
        path: &RelPath,
        record: Option<&Record>,
    ) -> Result<Finding, Interruption> {
        let (Some((parent, name)), false) = (path.split(), is_own(path)) else {
            return Ok(Finding::Exempt);
        };
        self.effect(CutEffect::Surveyed(path.clone()));
        let dir = match Found::from(self.view.folder().dir(&parent)) {
            Found::Present(dir) => dir,
            Found::Absent => return Ok(Finding::Nothing),
            Found::Unknown(error)
                if error.errno() == Errno::XDEV
                    || self.is_ignored_in_cut(draft, &parent, true)? =>
            {
                return Ok(Finding::Exempt);
            }
            Found::Unknown(error) => return Err(failed_at(path)(error)),
        };
        if let Some(database) = dir.database_beside(&name).known().map_err(failed_at(path))? {
            draft.unsurveyed.insert(parent.join(&database), Suspicion::Unknown);
            return Ok(Finding::Nothing);
        }
        let stat = dir.look(&name).known().map_err(failed_at(path))?;
        if is_ignore_file(&name) && self.follows_rules_in(&dir)? {
            if self.view.rows().at_path(path)?.and_then(|(_, row)| row.seen).map(|it| it.stat.ctime)
                != stat.map(|it| it.ctime)
            {
                self.effect(CutEffect::Watch(WatchRequest::Examine(path.clone())));
            }
            return Ok(Finding::Exempt);
        }
        // The engine takes such a file out of the tree by itself.
        let is_untracked = record.map_or(Ok(false), |it| {
            self.is_ignored_in_cut(draft, path, it.body == Body::Directory)
        })?;
        let nothing = if is_untracked { Finding::Exempt } else { Finding::Nothing };
        let Some(stat) = stat else { return Ok(nothing) };
        if self.is_ignored_in_cut(draft, path, stat.kind == Kind::Directory)? {
            return Ok(nothing);
        }
        let left_out = match stat.kind {
            Kind::Special if stat.dev != self.view.folder().identity().dev => LeftOut::Beyond,
            Kind::Special => LeftOut::Special,
            Kind::File if is_ignore_file(&name) && stat.size > IGNORE_BYTES_MAX => {
                LeftOut::LongRules
            }
            // A cut without the new file would be a state that never existed.
            Kind::File | Kind::Symlink
                if record.is_none()
                    && !is_ignore_file(&name)
                    && self.view.has_undecodable_rules(path, &draft.rules)? =>
            {
                self.effect(CutEffect::LeaveOut(path.clone(), LeftOut::UndecodableRules));
                return Err(Interruption::File(path.clone(), Obstacle::Unreadable));
            }
            _ if path.checked().is_err() => {
                return Err(Interruption::File(path.clone(), Obstacle::Unreadable));
            }
            _ => {
                return Ok(Finding::Entry(Box::new(Sight { path: path.clone(), dir, name, stat })));
            }
        };
        self.effect(CutEffect::LeaveOut(path.clone(), left_out));
        // A mount only hides what had the name.
        let is_mount = left_out == LeftOut::Beyond
            || record.is_some() && self.view.folder().mounts().points.contains(path);
        Ok(if is_mount { Finding::Exempt } else { nothing })
    }

    /// Whether the ignore file of a directory is replicated as anywhere else. That of a new directory comes with the cut.
    fn follows_rules_in(&self, dir: &Dir) -> Result<bool, Interruption> {
        Ok(self
            .view
            .rows()
            .is_known_directory(dir.path(), dir.stat_self().map_err(failed_at(dir.path()))?.ino)?)
    }

    /// Whether a rule keeps a path out of the cut: one in force, one on its way, or one for its former path.
    pub(super) fn is_ignored_in_cut(
        &mut self,
        draft: &CutDraft,
        path: &RelPath,
        is_dir: bool,
    ) -> Result<bool, Fatal> {
        Ok(self.view.is_ignored(path, is_dir)?
            || draft.rules.by(path, is_dir).is_some()
            || self.view.rules_to_come()?.certainly_by(path, is_dir).is_some()
            || draft.former_path(path).map_or(Ok(false), |it| self.view.is_ignored(&it, is_dir))?)
    }

    /// Marks all that is or was in a directory.
    fn mark_entries(
        &mut self,
        service: &mut ServiceCuts,
        path: &RelPath,
    ) -> Result<(), Interruption> {
        let mut names = known_names_in(self.view, path)?;
        names.append(&mut service.draft.names_in(path));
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

    /// A write through one name of a file raises no event for the others. `stats` are what the path had, and has.
    fn mark_other_names(
        &mut self,
        service: &mut ServiceCuts,
        path: &RelPath,
        stats: [Option<Stat>; 2],
    ) -> Result<(), Fatal> {
        let [known, now] = stats.map(|stat| stat.filter(|it| it.kind == Kind::File));
        if let Some(known) = known {
            service.habits.names.remove(&(known.ino, path.clone()));
        }
        let mut others = Vec::new();
        let is_unchanged = known.zip(now).is_some_and(|(known, now)| known.same_to_ctime(&now));
        for stat in known.iter().chain(&now).filter(|it| it.nlink > 1 && !is_unchanged) {
            let of_row = self
                .view
                .rows()
                .tables()?
                .of_inode(stat.ino)?
                .map_or(Ok(None), |id| self.view.rows().path(id))?;
            for other in service.habits.names_of(stat.ino).chain(of_row) {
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
        service.habits.names.extend(now.map(|it| (it.ino, path.clone())));
        Ok(())
    }

    /// The entry of the draft for something on the disk. `row` is the one at its path.
    fn draft_entry(
        &mut self,
        service: &mut ServiceCuts,
        sight: &Sight,
        row: Option<&Placed>,
        suspicion: Suspicion,
    ) -> Result<DraftEntry, Interruption> {
        let Sight { path, stat, .. } = sight;
        let has_inode = |row: &Placed| row.seen.as_ref().is_some_and(|it| it.stat.same_inode(stat));
        let is_new = !row.is_some_and(has_inode);
        let rows = self.view.rows();
        let elsewhere = if is_new { rows.tables()?.of_inode(stat.ino)? } else { None };
        let elsewhere = elsewhere.map_or(Ok(None), |id| rows.get(id))?;
        let own = elsewhere.iter().chain(row).find(|it| has_inode(it));
        let seen = self.seen_for_cut(
            &mut service.draft,
            sight,
            own.or(row).and_then(|it| it.seen.as_ref()),
        )?;
        let former = service
            .draft
            .entries
            .get_mut(path)
            .and_then(Option::take)
            .filter(|it| it.seen.stat.same_inode(stat));
        let logged = own
            .and_then(|it| it.base.as_ref())
            .map_or(Ok(None), |it| self.view.index().path_of(it.id))?;
        if stat.kind != Kind::File {
            service.draft.renamed.remove(path);
            if is_new && let Some(from) = logged {
                service.draft.renamed.insert(path.clone(), from);
            }
            return Ok(DraftEntry { seen, origin: None, bytes: DraftBytes::Known, is_new });
        }
        let suspicion = own.map_or(suspicion, |_| service.doubts.weigh(stat.ino, suspicion));
        let has_left = |from: &RelPath| {
            from.is_within(&service.directory)
                && !self.view.folder().look(from).may_be(|it| it.same_inode(stat))
        };
        let from = logged.filter(|from| {
            let may_move = !service.draft.unmovable.contains(path) && !service.only_adds();
            from != path && may_move && has_left(from)
        });
        if let Some(from) = &from
            && !service.draft.entries.contains_key(from)
        {
            service.draft.unsurveyed.insert(from.clone(), Suspicion::Unknown);
        }
        let origin = self.origin_at(from.unwrap_or_else(|| path.clone()), stat)?;
        // The content that the file was last known to have, and its metadata then.
        let then = match &former {
            _ if service.draft.doubted.contains(&stat.ino) => None,
            Some(DraftEntry { bytes: DraftBytes::Known, origin, seen, .. }) => {
                origin.as_ref().map(|it| (it.content, seen.stat))
            }
            Some(_) => None,
            None => own.and_then(|row| Some((row.content()?, row.seen.as_ref()?.stat))),
        };
        let is_known = then.zip(origin.as_ref()).is_some_and(|((content, then), origin)| {
            content == origin.content && is_unwritten(&then, stat, suspicion)
        });
        if service.is_paused()
            && former.as_ref().is_some_and(|it| !it.seen.stat.same_content_hint(stat))
        {
            service.habits.restless.insert(path.clone());
        }
        let content = |origin: &Option<Origin>| origin.as_ref().map(|it| it.content);
        let bytes = match former {
            _ if is_known && has_no_new_commits(service, sight) => DraftBytes::Known,
            Some(it) if it.has_new_bytes() || content(&it.origin) == content(&origin) => {
                it.bytes.after_mark(stat, suspicion)
            }
            _ => DraftBytes::Wanted(None),
        };
        Ok(DraftEntry { seen, origin, bytes, is_new })
    }

    /// The file of the log at a path, if one with this `stat` may well have its content.
    fn origin_at(&self, path: RelPath, stat: &Stat) -> Result<Option<Origin>, Fatal> {
        let Some(Record { body: Body::File { size, content }, attributes, .. }) =
            self.view.index().record_at(&path)?
        else {
            return Ok(None);
        };
        // A version of a database can be larger than its file, and a disk may keep coarser times than the log.
        let is_alike = stat.mtime == attributes.mtime
            || stat.mtime.nanos == 0 && stat.mtime.secs == attributes.mtime.secs
            || size == stat.size && size <= INLINE_BYTES_MAX;
        Ok(is_alike.then_some(Origin { path, content }))
    }

    /// Reads all but the bytes of a regular file. `known` is what its row says.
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
        if body.is_none()
            && is_ignore_file(name)
            && let (_, Some(text)) =
                dir.read_small(name, IGNORE_BYTES_MAX).map_err(failed_at(path))?
        {
            draft.rules = draft.rules.with_file(dir.path().clone(), Arc::new(Rules::parse(&text)));
        }
        let read = self.view.read_entry((dir, name, stat), body, known)?;
        read.map_err(|obstacle| Interruption::File(path.clone(), obstacle))
    }
}

/// The names that the rows and the log have in a directory.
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
        Kind::Directory => stands_for(stat.mtime, record.attributes.mtime),
        // Otherwise the row would keep an old change time, which counts as a change during each later pause.
        Kind::Symlink => entry.seen.body == seen.body && is_unchanged(seen, stat),
        Kind::File | Kind::Special => {
            matches!(entry.bytes, DraftBytes::Known) && is_unchanged(seen, stat)
        }
    };
    has_same_content && !entry.is_new && entry.seen.attributes() == seen.attributes()
}

/// Whether a file is no database, or its write-ahead log is as in the last cut.
fn has_no_new_commits(service: &ServiceCuts, Sight { path, dir, name, stat }: &Sight) -> bool {
    match service.habits.stamps.get(path) {
        Some(stamp) => stamp.is_current(dir, name),
        None => {
            !may_be_database(stat)
                || !filled_wal(dir, name).may_exist()
                || !has_side_content(dir, name)
        }
    }
}
