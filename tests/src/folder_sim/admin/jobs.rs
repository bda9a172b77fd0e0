//! Restores, undos and exports in the common area. They are judged against the trees that the log gives.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::Index;
use pickbox_restore::Verb;
use pickbox_restore::archive::Archive;
use pickbox_restore::batches::{Achieved, TaskRefusal};
use pickbox_restore::part::Part;
use pickbox_restore::put_back::last_loss;
use pickbox_restore::restore::{LaterItems, Restore};
use pickbox_restore::undo::Undo;
use pickbox_restore::whole::WholeDirectory;
use pickbox_types::content_id::ContentId;
use pickbox_types::files::{FileAnswer, FileQuery};
use pickbox_types::name::RelPath;
use pickbox_types::op::Op;
use pickbox_types::past::{Moment, PastQuery};
use pickbox_types::record::{Attributes, Body};
use pickbox_types::requests::Answer;
use pickbox_types::restoring::JobMark;
use pickbox_types::time::Time;

use super::draws::{Drawer, is_common, rel};
use super::session::{Ended, Session};
use crate::folder_sim::judge::is_within;
use crate::folder_sim::replicated_log::{index_at, length_at};
use crate::folder_sim::world::World;

/// The jobs that a run counts.
pub(in crate::folder_sim) const KINDS: &[&str] = &[
    "judged: a restore",
    "judged: a restore of the last loss",
    "judged: an undo",
    "judged: an export",
    "trial: the undo of a restore",
];

type Bodies = BTreeMap<String, Body>;
type Exported = BTreeMap<RelPath, (Body, Attributes)>;

/// The first path that differs, with both its states. A directory whose time the log did not know may get any.
fn first_change(before: &Exported, after: &Exported) -> Option<String> {
    before.keys().chain(after.keys()).find_map(|path| {
        let (former, mut later) = (before.get(path), after.get(path).cloned());
        if let (Some((Body::Directory, former)), Some((_, later))) = (former, &mut later)
            && former.mtime == Time::default()
        {
            later.mtime = former.mtime;
        }
        (former != later.as_ref()).then(|| format!("{path} from {former:?} to {later:?}"))
    })
}

fn require(holds: bool, otherwise: impl FnOnce() -> String) -> Result<(), Ended> {
    if holds { Ok(()) } else { Err(Ended::Wrong(otherwise())) }
}

impl World {
    /// Runs one command on a host while all else goes on.
    pub(in crate::folder_sim) fn run_job(&mut self, at: usize) -> Result<(), String> {
        self.in_session(at, true, |session, top| {
            let now = session.now()?;
            let then = session.some_index(now);
            match session.world.random.below(6) {
                0 => session.export(top, then).map(drop),
                1 => {
                    let lost = session.some_loss(then, now.index);
                    session.put_back(lost.as_ref().unwrap_or(top), now)
                }
                2 => session.restore((top, then), LaterItems::Keep, now).map(drop),
                3 => session.restore((top, then), LaterItems::Remove, now).map(drop),
                _ => session.undo_range(then, now),
            }
        })
    }

    /// At rest, the undo of a restore gives the former tree: an export has the same entries again.
    pub(in crate::folder_sim) fn restore_and_undo(&mut self) -> Result<(), String> {
        self.tell("--- trial: the undo of a restore".to_owned());
        let at = self.random.below(self.hosts.len());
        self.in_session(at, false, |session, top| {
            let now = session.now()?;
            let (before, then) = (session.export(top, now.index)?, session.some_index(now));
            let mark = session.restore((top, then), LaterItems::Remove, now)?;
            session.world.settle(1)?;
            let later = session.now()?;
            let job = Some((mark.began, mark.command));
            let (ranges, mark) = (vec![(now.index, later.index)], session.mark(now.index, later));
            let undo = Undo { top: &RelPath::root(), excluded: &[], node: None, job, ranges, mark };
            let plan = undo.plan(session, later.index)?.plan;
            let achieved = session.send(&plan.tasks, mark)?;
            let last = achieved.indices.last().map_or(later.index, |last| Index::new(*last));
            if achieved.missing.is_empty() && session.world.has_only_jobs(now.index, last) {
                let changed = first_change(&before, &session.export(top, last)?);
                require(changed.is_none(), || {
                    format!("the undo of a restore has changed {changed:?}")
                })?;
                session.world.report.tally.note("trial: the undo of a restore");
            }
            Ok(())
        })?;
        self.come_to_rest()
    }

    /// Returns the directory of a stopped service to a moment. No fault is left, so that must succeed.
    pub(in crate::folder_sim) fn restore_whole(
        &mut self,
        at: usize,
        path: &RelPath,
        then: Index,
    ) -> Result<(), String> {
        self.tell(format!("a job restores all of {path} to {then}"));
        Session::new(self, at, false)
            .restore_whole(path, then)
            .map_err(|ended| format!("the restore of {path} fails: {ended:?}"))
    }

    pub(super) fn in_session(
        &mut self,
        at: usize,
        is_disturbed: bool,
        job: impl FnOnce(&mut Session<'_>, &RelPath) -> Result<(), Ended>,
    ) -> Result<(), String> {
        if self.admin.is_in_job {
            return Ok(());
        }
        let path = Drawer { world: self, at }.common_path();
        let depth = if self.random.per_mille(700) { 1 } else { usize::MAX };
        let top = RelPath::root().join_all(path.names().take(depth));
        self.admin.is_in_job = true;
        let ended = job(&mut Session::new(self, at, is_disturbed), &top);
        self.admin.is_in_job = false;
        if let Err(Ended::Wrong(wrong)) = ended { Err(wrong) } else { Ok(()) }
    }

    fn bodies_at(&self, index: Index, top: &RelPath) -> Bodies {
        let (tree, top) = (self.log.tree(length_at(index)), top.to_string());
        let within = tree.iter().filter(|(path, _)| is_within(path, &top) && is_common(path));
        within.map(|(path, (_, body))| (path.clone(), body.clone())).collect()
    }

    /// Whether nothing but transactions of jobs was done after one entry, and up to another.
    fn has_only_jobs(&self, after: Index, last: Index) -> bool {
        self.log.changes_in(length_at(after)..length_at(last)).all(|change| {
            change.ops.iter().all(|op| matches!(op, Op::Transact(asked) if asked.job().is_some()))
        })
    }

    /// The tree that a job has left, if it did all its tasks and no other entry came between. Without such an entry, the
    /// log must find what the tasks expect.
    fn undisturbed(
        &self,
        now: Index,
        achieved: &Achieved<Ended>,
        top: &RelPath,
    ) -> Result<Option<Bodies>, Ended> {
        let last = achieved.indices.last().map_or(now, |last| Index::new(*last));
        let is_refused =
            achieved.missing.first().is_some_and(|(_, why)| *why == TaskRefusal::Changed);
        let is_alone = self.has_only_jobs(now, index_at(self.log.len()))
            && (length_at(now) + 1..=self.log.len()).all(|length| {
                achieved.indices.contains(&index_at(length).get())
                    || self.log.tree(length) == self.log.tree(length - 1)
            });
        require(!(is_refused && is_alone), || format!("the log refuses {:?}", achieved.missing))?;
        Ok((achieved.missing.is_empty() && is_alone).then(|| self.bodies_at(last, top)))
    }
}

impl Session<'_> {
    fn some_index(&mut self, now: Moment) -> Index {
        let (first, last) = (length_at(now.exact_since), length_at(now.index));
        index_at(first + self.world.random.below(last - first + 1))
    }

    /// A path that has lost what it held at `then`.
    fn some_loss(&mut self, then: Index, now: Index) -> Option<RelPath> {
        let [former, present] = [then, now].map(|it| self.world.bodies_at(it, &RelPath::root()));
        let lost = former.iter().filter(|(path, body)| present.get(*path) != Some(body));
        let lost: Vec<&String> = lost.map(|(path, _)| path).collect();
        self.world.random.pick(&lost).map(|path| rel(path))
    }

    fn mark(&mut self, after: Index, now: Moment) -> JobMark {
        let command = u32::try_from(self.world.random.below(1 << 30)).unwrap_or(0);
        JobMark { command, began: now.index, after, upto: now.index, is_last: false }
    }

    /// Writes the archive of a tree, and returns its entries.
    fn export(&mut self, top: &RelPath, index: Index) -> Result<Exported, Ended> {
        let (mut entries, mut bytes) = (Vec::new(), Vec::new());
        Part::whole(top).walk(index).visit(self, |path, entry| entries.push((path, entry)))?;
        let listed: Bodies =
            entries.iter().map(|(path, it)| (path.to_string(), it.body.clone())).collect();
        require(listed == self.world.bodies_at(index, top), || {
            format!("{top} at {index} is listed as {listed:?}")
        })?;
        let mut archive = Archive::new(&mut bytes);
        for (path, entry) in &entries {
            let data = match entry.body {
                Body::File { content, size } => self.content(content, size)?,
                _ => Vec::new(),
            };
            let begun = archive.begin(path, (&entry.body, &entry.attributes), None);
            begun
                .and_then(|()| archive.write(&data))
                .and_then(|()| archive.end())
                .map_err(|it| it.to_string())?;
        }
        self.world.report.tally.note("judged: an export");
        Ok(entries.into_iter().map(|(path, it)| (path, (it.body, it.attributes))).collect())
    }

    pub(super) fn content(&mut self, content: ContentId, size: u64) -> Result<Vec<u8>, Ended> {
        let mut data = Vec::new();
        while let Some(offset) = u64::try_from(data.len()).ok().filter(|offset| *offset < size) {
            match self.call(FileQuery::Past(PastQuery::Content { content, size, offset }))? {
                Answer::File(FileAnswer::Bytes(piece)) if !piece.is_empty() => data.extend(piece),
                _ => return Err(Ended::GaveUp),
            }
        }
        require(content.alike(&data) == content, || {
            format!("{content} is exported with other bytes")
        })?;
        Ok(data)
    }

    fn restore(
        &mut self,
        (path, at): (&RelPath, Index),
        later: LaterItems,
        now: Moment,
    ) -> Result<JobMark, Ended> {
        self.world.tell(format!("a job restores {path} to {at}: {later:?}"));
        let restore = Restore { path, at, later, lists_unchanged: false };
        let (plan, mark) =
            (restore.plan(self, now.index)?.ok_or(Ended::GaveUp)?, self.mark(at, now));
        let achieved = self.send(&plan.tasks, mark)?;
        if let Some(mut result) = self.world.undisturbed(now.index, &achieved, path)? {
            let wanted = self.world.bodies_at(at, path);
            result.retain(|path, _| later == LaterItems::Remove || wanted.contains_key(path));
            require(result == wanted, || {
                format!("{path} was {wanted:?}, and is restored as {result:?}")
            })?;
            self.world.report.tally.note("judged: a restore");
        }
        Ok(mark)
    }

    fn restore_whole(&mut self, path: &RelPath, then: Index) -> Result<(), Ended> {
        let now = self.now()?;
        let plan = WholeDirectory { path, now: now.index }.plan(self, then, LaterItems::Remove)?;
        let mark = self.mark(then, now);
        let missing = self.send(&plan.tasks, mark)?.missing;
        require(missing.is_empty(), || format!("it leaves out {missing:?}"))
    }

    /// A file gets a content that the folder has had, and nothing is removed.
    fn put_back(&mut self, path: &RelPath, now: Moment) -> Result<(), Ended> {
        self.world.tell(format!("a job restores the last loss of {path}"));
        let (plan, mark) =
            (last_loss(self, path, now.index)?.ok_or(Ended::GaveUp)?, self.mark(now.index, now));
        let achieved = self.send(&plan.tasks, mark)?;
        let is_gain =
            achieved.done.iter().all(|it| matches!(it.verb, Verb::Create | Verb::Replace));
        require(is_gain, || format!("it has done {:?}", achieved.done))?;
        if let Some(result) =
            self.world.undisturbed(now.index, &achieved, path)?.filter(|_| plan.left.is_empty())
        {
            let before = self.world.bodies_at(now.index, path);
            let keeps_all = before.keys().all(|path| result.contains_key(path));
            require(keeps_all && result != before, || format!("{before:?} has become {result:?}"))?;
            self.world.report.tally.note("judged: a restore of the last loss");
        }
        Ok(())
    }

    /// Takes back the changes of one host or of all, with the other areas excluded.
    fn undo_range(&mut self, after: Index, now: Moment) -> Result<(), Ended> {
        let trees =
            (0..=length_at(now.index)).flat_map(|length| self.world.log.tree(length).keys());
        let others: BTreeSet<_> =
            trees.filter(|path| !path.contains('/') && !is_common(path)).collect();
        let (excluded, top): (Vec<_>, _) =
            (others.into_iter().map(|path| rel(path)).collect(), RelPath::root());
        let name = self.world.random.pick(&[None, None, Some("node1"), Some("node2")]).flatten();
        self.world.tell(format!("a job takes back the changes of {name:?} after {after}"));
        let mark = self.mark(after, now);
        let undo = Undo {
            top: &top,
            excluded: &excluded,
            node: name,
            job: None,
            ranges: vec![(after, now.index)],
            mark,
        };
        let undone = undo.plan(self, now.index)?;
        let achieved = self.send(&undone.plan.tasks, mark)?;
        let mut changed = achieved.done.iter().flat_map(|it| it.from.iter().chain([&it.path]));
        require(changed.all(|path| is_common(&path.to_string())), || {
            format!("it has done {:?}", achieved.done)
        })?;
        let result = self.world.undisturbed(now.index, &achieved, &top)?;
        if let Some(result) = result.filter(|_| name.is_none() && undone.existing == 0) {
            let wanted = self.world.bodies_at(after, &top);
            require(result == wanted, || {
                format!("the tree was {wanted:?}, and is {result:?} after the undo")
            })?;
            self.world.report.tally.note("judged: an undo");
        }
        Ok(())
    }
}
