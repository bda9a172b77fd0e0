//! Events in the directories whose changes reach the log in cuts. The store looks at those files itself, while their
//! service is paused, so the watcher only passes the paths on.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use pickbox_types::cuts::marks::{CutMark, CutMarks, Suspicion};
use pickbox_types::ignored::is_ignore_file;
use pickbox_types::name::RelPath;
use pickbox_types::observation::{OwnService, Place, Sighting};
use pickbox_types::sqlite::SideFile;

use crate::dirty::NameEvent;
use crate::tree::Key;
use crate::watcher::Watcher;

/// How long marks are gathered, unless a flush asks for them.
const GATHER: Duration = Duration::from_millis(50);

/// The marks that are not passed on yet, by directory.
#[derive(Debug, Default)]
pub(crate) struct CutDirectories {
    marks: BTreeMap<RelPath, CutMarks>,
    due: Option<Instant>,
}

impl CutDirectories {
    /// The number of marks.
    pub(crate) fn len(&self) -> usize {
        self.marks.values().map(CutMarks::len).sum()
    }

    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.due
    }

    /// Whether a path is in one of the directories.
    pub(crate) fn has(&self, path: &RelPath) -> bool {
        self.marks.keys().any(|directory| path.is_within(directory))
    }

    fn mark(&mut self, path: &RelPath, mark: CutMark, now: Instant) {
        for (directory, marks) in &mut self.marks {
            if path.is_within(directory) {
                marks.insert_bounded(path.clone(), mark, directory);
            } else if mark.is_tree && directory.is_within(path) {
                marks.insert(directory.clone(), mark);
            } else {
                continue;
            }
            self.due.get_or_insert(now + GATHER);
        }
    }
}

fn mark_of(event: NameEvent) -> CutMark {
    match event {
        NameEvent::Created | NameEvent::MovedHere(_) | NameEvent::Went => CutMark::TREE,
        NameEvent::Modified => Suspicion::Written.into(),
        NameEvent::Closed => Suspicion::Closed.into(),
        NameEvent::Attributes => Suspicion::Attributes.into(),
        NameEvent::Found(_) => Suspicion::Unknown.into(),
    }
}

impl Watcher {
    /// Takes the services that this node has now.
    pub(crate) fn follow_services(&mut self, own: Vec<OwnService>, now: Instant) {
        let (with_cuts, others): (Vec<_>, _) = own.into_iter().partition(|it| it.has_cuts);
        self.services.follow(others, now);
        let mut former = std::mem::take(&mut self.cuts.marks);
        for OwnService { directory, .. } in with_cuts {
            let marks = former.remove(&directory).unwrap_or_default();
            self.cuts.marks.insert(directory, marks);
        }
        for directory in former.into_keys() {
            self.walks.request(directory);
        }
        // The store has to know all names of an inode.
        for key in self.linked.keys().cloned().collect::<Vec<_>>() {
            self.mark_for_cut(&key, NameEvent::Attributes, now);
        }
        let marked = self.dirty.all().map(|mark| &mark.key).filter(|key| self.is_cut(key));
        for key in marked.cloned().collect::<Vec<_>>() {
            self.mark_for_cut(&key, NameEvent::Created, now);
            let event = if self.dirty.hint(&key).wants_content() {
                NameEvent::Modified
            } else {
                NameEvent::Created
            };
            if self.mark_for_cut(&key, event, now) && self.dirty.discard(&key) {
                self.tree.release(key.dir);
            }
        }
    }

    /// Whether a name is in a directory with cuts.
    pub(crate) fn is_cut(&self, key: &Key) -> bool {
        self.path_for_cuts(key).is_some_and(|path| self.cuts.has(&path))
    }

    /// The path of a name in the folder, unless there are no cuts.
    fn path_for_cuts(&self, key: &Key) -> Option<RelPath> {
        if self.cuts.marks.is_empty() {
            return None;
        }
        let (place, parent) = self.tree.path(key.dir)?;
        (place == Place::Folder).then(|| parent.join(&key.name))
    }

    /// Notes an event for the next cut. Returns whether that is all it needs: ignore files are examined as elsewhere.
    pub(crate) fn mark_for_cut(&mut self, key: &Key, event: NameEvent, now: Instant) -> bool {
        let Some(path) = self.path_for_cuts(key) else { return false };
        self.cuts.mark(&path, mark_of(event), now);
        self.cuts.has(&path) && !is_ignore_file(&key.name)
    }

    /// Notes for the next cut that a file was deleted.
    pub(crate) fn mark_deletion_for_cut(&mut self, key: &Key, now: Instant) {
        if let Some(path) = self.path_for_cuts(key) {
            self.cuts.mark(&path, CutMark::DELETED, now);
        }
    }

    /// Passes the marks on if they are due.
    pub(crate) fn step_cut_marks(&mut self, now: Instant) {
        if self.cuts.due.is_some_and(|due| due <= now) {
            self.report_cut_marks();
        }
    }

    /// Passes the marks on.
    pub(crate) fn report_cut_marks(&mut self) {
        self.cuts.due = None;
        for marks in self.cuts.marks.values_mut() {
            // A rule for the side files of a database must not hide the commits in them.
            let is_side_file = |path: &RelPath| {
                path.split().is_some_and(|(_, name)| SideFile::parse_name(&name).is_some())
            };
            marks.retain(|path, _| {
                self.ignored.certainly_by(path, false).is_none() || is_side_file(path)
            });
            if !marks.is_empty() {
                self.outbox.push_back(Sighting::Marked(std::mem::take(marks)));
            }
        }
    }
}
