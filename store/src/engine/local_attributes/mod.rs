//! Finds the extended attributes of this host's services that are not replicated (such as `security.*`), and that a
//! move of the service to another host would drop.
//!
//! [`LocalAttributes`] does not know the engine; `local_attributes_adapter` connects it. It is told of each such
//! attribute that the engine reads anyway, so a change costs nothing further. The files that have not changed are found
//! by one walk in the background, when this run becomes the writer of a service.
//!
//! It keeps only some paths for each attribute (`examples`), and *reviews* them after changes: it drops those that have
//! lost the attribute. If all are gone although there were more, they are *exhausted*, and another walk finds the rest.
//! The result, a *finding*, has the names of the attributes and one path. It goes into the log, because this host may
//! be dead when another one takes over.

mod examples;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use pickbox_types::name::{Name, RelPath};
use pickbox_types::services::AttributeFinding;

use self::examples::Examples;
use crate::engine::fatal::Fatal;

/// A walk ends its step for one tick when it has looked at so many entries.
const LOOKS_PER_TICK: usize = 256;
/// The shortest time between two checks of the examples, and between two reports.
const REVIEW_MS: u64 = 1_000;
/// A walk for further examples waits so many times as long as the last walk took, which bounds the share of walking.
const WALK_PAUSE_FACTOR: u64 = 10;
/// With more renamed directories than this to walk, the whole service is walked instead.
const MOVED_MAX: usize = 1_024;

/// What a look at a path has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Look {
    /// The names of its attributes that count. There are none if it is gone, ignored, or covered by `attributes=drop`.
    Known(Vec<Vec<u8>>),
    /// It cannot be read, or has left its path and the log does not know where to. It stays an example meanwhile.
    Unknown,
}

/// An entry of a directory.
#[derive(Debug)]
pub(super) struct Child {
    pub(super) name: Name,
    pub(super) is_directory: bool,
}

/// All that the search knows of the host.
pub(super) trait AttributeView {
    /// The next page of the known entries of a directory, in the order of their names. It is empty at the end.
    fn children(&self, directory: &RelPath, after: Option<&Name>) -> Result<Vec<Child>, Fatal>;
    /// Reads the attributes of a path from the disk.
    fn look_at(&mut self, path: &RelPath) -> Result<Look, Fatal>;
}

/// A directory that a walk has not finished.
#[derive(Debug)]
struct Unwalked {
    path: RelPath,
    /// The last entry that was looked at. Without one, the directory itself comes first.
    after: Option<Name>,
}

/// The search in one service.
#[derive(Debug)]
struct Search {
    directory: RelPath,
    /// Whether this host is still its writer. Afterwards no example is removed, since they are what was dropped. Only a
    /// walk that is under way may still add some.
    is_writer: bool,
    examples: Examples,
    unwalked: Vec<Unwalked>,
    /// The ticks for which the last walk of the whole service has run.
    walk_ticks: u64,
    /// The time of that walk's last step.
    walked_ms: u64,
    /// Whether anything has changed since the examples were checked.
    is_changed: bool,
    /// The earliest time of the next review.
    review_ms: u64,
    /// The last finding of this turn that the log is known to have got.
    reported: Option<AttributeFinding>,
}

impl Search {
    fn new(directory: RelPath) -> Self {
        let mut search = Self {
            directory,
            is_writer: true,
            examples: Examples::default(),
            unwalked: Vec::new(),
            walk_ticks: 0,
            walked_ms: 0,
            is_changed: false,
            review_ms: 0,
            reported: None,
        };
        search.walk_all();
        search
    }

    fn walk_all(&mut self) {
        self.unwalked = vec![Unwalked { path: self.directory.clone(), after: None }];
        self.walk_ticks = 0;
        self.examples.begin_walk();
    }

    fn note(&mut self, path: &RelPath, view: &mut impl AttributeView) -> Result<(), Fatal> {
        // An unknown path gives no name to note. The walk does not return to it, and still counts as complete. Its
        // attributes are found only when the engine or a later walk reads them.
        if let Look::Known(names) = view.look_at(path)? {
            for name in &names {
                self.examples.insert(name, path);
            }
        }
        Ok(())
    }

    fn walk(&mut self, view: &mut impl AttributeView) -> Result<(), Fatal> {
        let mut looks = 0;
        while looks < LOOKS_PER_TICK
            && let Some(Unwalked { path, after }) = self.unwalked.pop()
        {
            if after.is_none() {
                self.note(&path, view)?;
            }
            let children = view.children(&path, after.as_ref())?;
            looks += 1 + children.len();
            // The directory comes back for its next page, after the subdirectories of this one.
            if let Some(last) = children.last() {
                self.unwalked.push(Unwalked { path: path.clone(), after: Some(last.name.clone()) });
            }
            for Child { name, is_directory } in children {
                if is_directory {
                    self.unwalked.push(Unwalked { path: path.join(&name), after: None });
                } else {
                    self.note(&path.join(&name), view)?;
                }
            }
        }
        Ok(())
    }

    /// When a walk has to find the files for which there was no room among the examples.
    fn next_walk_ms(&self) -> Option<u64> {
        let pause_ms = WALK_PAUSE_FACTOR * self.walk_ticks * crate::engine::clock::TICK_MS;
        // A former writer's directory has the new writer's files, so a walk would not find what was dropped.
        (self.is_writer && self.examples.are_exhausted()).then_some(self.walked_ms + pause_ms)
    }

    /// When the examples are checked. Only a change can take an attribute away, and a former writer's examples stay.
    fn next_review_ms(&self) -> Option<u64> {
        // A former writer's review would drop the examples whose files the new writer has replaced. This host could
        // then no longer report their loss. Without examples there is nothing to check, and the engine need not wake.
        (self.is_writer && self.is_changed && !self.examples.is_empty()).then_some(self.review_ms)
    }

    fn tick(&mut self, view: &mut impl AttributeView, now_ms: u64) -> Result<(), Fatal> {
        if self.next_review_ms().is_some_and(|due_ms| due_ms <= now_ms) {
            self.is_changed = false;
            self.review_ms = now_ms + REVIEW_MS;
            self.examples.review(|path| view.look_at(path))?;
        }
        // A walk that is under way is finished first.
        // Starting anew would discard its progress, and in a busy service it might never end.
        if self.unwalked.is_empty() && self.next_walk_ms().is_some_and(|due_ms| due_ms <= now_ms) {
            self.walk_all();
        }
        if !self.unwalked.is_empty() {
            self.walk(view)?;
            self.walk_ticks += 1;
            self.walked_ms = now_ms;
        }
        Ok(())
    }

    /// Whether the log should get the finding. `logged` is what it has as the writer's.
    fn has_news(&self, logged: Option<&AttributeFinding>) -> bool {
        let finding = self.examples.finding();
        // During a walk, or while one is owed for exhausted examples, a name may be missing although files still have
        // it. Taking it out of the log then would let a move drop it without a warning.
        let is_complete = self.unwalked.is_empty() && !self.examples.are_exhausted();
        match finding {
            // A former writer still reports what it found too late in its turn, or that loss would go unnoticed. It
            // compares with its own last report and not with the log, or it would bring back what the admin has
            // cleared. `goes_beyond` holds if the finding has a further name; the path does not count.
            // Without a finding, a report would only be a useless entry: a former writer's report erases nothing.
            _ if !self.is_writer => {
                finding.is_some_and(|finding| finding.goes_beyond(self.reported.as_ref()))
            }
            // Only a complete search may take an attribute out of the log.
            _ if is_complete => finding.as_ref() != logged,
            // After a restart, the log knows more than a walk that has just begun.
            _ => finding.is_some_and(|finding| finding.goes_beyond(logged)),
        }
    }
}

/// The searches in the services whose writer this run is, or has been.
#[derive(Debug, Default)]
pub(super) struct LocalAttributes(BTreeMap<RelPath, Search>);

impl LocalAttributes {
    /// Takes up the services whose writer this host is now. One that it has left keeps its examples if `stays` holds,
    /// as a record of what the move has dropped. That is so while the service exists, unless the turn is an old one
    /// that a start replays: its walk would search files that another writer has made since.
    pub(super) fn follow(&mut self, own: &[RelPath], stays: impl Fn(&RelPath) -> bool) {
        self.0.retain(|directory, _| own.contains(directory) || stays(directory));
        for search in self.0.values_mut() {
            search.is_writer &= own.contains(&search.directory);
        }
        for directory in own {
            // A service that comes back is searched anew, since other writers have changed its files meanwhile.
            if !self.0.get(directory).is_some_and(|search| search.is_writer) {
                self.0.insert(directory.clone(), Search::new(directory.clone()));
            }
        }
    }

    fn search_above(&mut self, path: &RelPath) -> Option<&mut Search> {
        // A former writer takes no notes: the files are another host's now, and say nothing about what was dropped.
        self.0.values_mut().find(|search| search.is_writer && path.is_within(&search.directory))
    }

    /// Whether this host is the writer of any service.
    pub(super) fn is_searching(&self) -> bool {
        self.0.values().any(|search| search.is_writer)
    }

    /// Takes the attributes that the engine has read at a path and that count. Even none are a change: an example may
    /// have lost its attribute.
    pub(super) fn read<'a>(&mut self, path: &RelPath, names: impl Iterator<Item = &'a [u8]>) {
        if let Some(search) = self.search_above(path) {
            search.is_changed = true;
            names.for_each(|name| search.examples.insert(name, path));
        }
    }

    /// Notes that the log has changed a path, which may have been an example.
    pub(super) fn changed(&mut self, path: &RelPath) {
        if let Some(search) = self.search_above(path) {
            search.is_changed = true;
        }
    }

    /// Queues a walk of what was renamed to this path. Its examples have their former paths, and its attributes and
    /// those below it may not be read again otherwise.
    pub(super) fn moved_to(&mut self, path: &RelPath) {
        match self.search_above(path) {
            Some(search) if search.unwalked.len() < MOVED_MAX => {
                search.unwalked.push(Unwalked { path: path.clone(), after: None });
            }
            // This bounds the queue. A walk of the whole service covers all that was in it.
            Some(search) => search.walk_all(),
            None => {}
        }
    }

    /// Searches all services again, because the rule `attributes` now covers other paths.
    pub(super) fn rules_changed(&mut self) {
        for search in self.0.values_mut().filter(|search| search.is_writer) {
            search.is_changed = true;
            search.walk_all();
        }
    }

    /// Does a bounded share of the work.
    pub(super) fn tick(&mut self, view: &mut impl AttributeView, now_ms: u64) -> Result<(), Fatal> {
        self.0.values_mut().try_for_each(|search| search.tick(view, now_ms))
    }

    /// When [`Self::tick`] has work.
    pub(super) fn deadline(&self, now_ms: u64) -> Option<u64> {
        let times = |search: &Search| {
            [
                (!search.unwalked.is_empty()).then_some(now_ms),
                search.next_walk_ms(),
                search.next_review_ms(),
            ]
        };
        self.0.values().flat_map(times).flatten().min()
    }

    /// What was found in each service.
    pub(super) fn findings(&self) -> impl Iterator<Item = (&RelPath, AttributeFinding)> {
        self.0
            .iter()
            .filter_map(|(directory, search)| Some((directory, search.examples.finding()?)))
    }

    /// The services whose finding the log lacks, each with that. `logged` gives what it has as the writer's.
    pub(super) fn news<'a>(
        &self,
        logged: impl Fn(&RelPath) -> Option<&'a AttributeFinding>,
    ) -> impl Iterator<Item = (&RelPath, Option<AttributeFinding>)> {
        let with_news =
            self.0.iter().filter(move |(directory, search)| search.has_news(logged(directory)));
        with_news.map(|(directory, search)| (directory, search.examples.finding()))
    }

    /// Notes that the log has got this finding.
    pub(super) fn reported(&mut self, directory: &RelPath, finding: Option<AttributeFinding>) {
        if let Some(search) = self.0.get_mut(directory) {
            search.reported = finding;
        }
    }
}
