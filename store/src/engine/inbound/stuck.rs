//! Files that could not be placed, by what they wait for. When a content comes, only the files that wait for it are
//! tried, so a hundred thousand waiting files cost no more than one.
//!
//! Waiting files also keep their order, because some must not overtake others: a ref of git must not appear before the
//! large pack that it needs. A file's *place* is its number in that order. Retries are bounded, so each group has a
//! cursor that gives all its files their turn.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use foldhash::HashMap;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;
use pickbox_types::record::FileId;

use crate::engine::inbound::wait_reason::WaitReason;

/// Files that could not be placed, each with the reason.
#[derive(Debug, Default)]
pub(in crate::engine) struct Stuck {
    /// The reason of each file. The other collections are indexes of this one.
    whys: BTreeMap<FileId, WaitReason>,
    /// Files that wait for a content that is being fetched. They are tried when it comes.
    of_content: BTreeMap<ContentId, BTreeSet<FileId>>,
    /// All others that are tried again from time to time.
    others: BTreeSet<FileId>,
    /// Those of `others` that the file system refuses. They may need a person, so reports list them first.
    blocked: BTreeSet<FileId>,
    /// Those of `others` that wait for the name service.
    of_accounts: BTreeSet<FileId>,
    /// Files that wait for an earlier large file, in the order in which they came.
    later: BTreeMap<u64, FileId>,
    /// The place of each file. A file keeps it when its reason changes, or later files would overtake it.
    places: HashMap<FileId, u64>,
    /// Files that the log has changed since they were last tried. They get their places at the next try.
    renewed: BTreeSet<FileId>,
    /// The files that later changes of their git repository wait for, by repository and place.
    in_repositories: BTreeMap<(FileId, u64), FileId>,
    /// The key of each file in `in_repositories`.
    repository_places: HashMap<FileId, (FileId, u64)>,
    /// Files that wait for a large file because they lead to it, as a symlink does, by place. Each may wait for a
    /// different large file, so all are tried in turn, whereas `later` is tried from its front.
    together: BTreeMap<u64, FileId>,
    /// The place for the next file.
    next: u64,
    /// The last one of `others` that was tried again.
    tried: Option<FileId>,
    /// The place in `together` that is tried next.
    led: u64,
    /// The last content that [`Self::next_contents`] returned.
    asked: Option<ContentId>,
}

impl Stuck {
    /// Notes why a file waits. Returns the content for which no file waits any more, if there is one, so that the
    /// caller can end its fetch.
    pub(in crate::engine) fn insert(&mut self, id: FileId, why: WaitReason) -> Option<ContentId> {
        let place = self.place_of(id);
        let left = self.remove(id);
        self.next = self.next.max(place + 1);
        self.places.insert(id, place);
        match &why {
            WaitReason::Content(content) => {
                self.of_content.entry(*content).or_default().insert(id);
            }
            WaitReason::Blocked(_) => {
                self.blocked.insert(id);
                self.others.insert(id);
            }
            WaitReason::BehindLargeFile(_) => {
                self.together.insert(place, id);
            }
            WaitReason::Later(_) => {
                self.later.insert(place, id);
            }
            WaitReason::Account(_) => {
                self.of_accounts.insert(id);
                self.others.insert(id);
            }
            WaitReason::Row(_)
            | WaitReason::Look(..)
            | WaitReason::Retry
            | WaitReason::Stranded
            | WaitReason::StrictOrder(_)
            | WaitReason::NameVacated
            | WaitReason::GitLock
            | WaitReason::RemovalsFirst
            | WaitReason::Patching
            | WaitReason::DatabaseInUse(..)
            | WaitReason::DirectoryFirst
            | WaitReason::Repeats { .. } => {
                self.others.insert(id);
            }
        }
        self.whys.insert(id, why);
        // The new reason may be the same content again.
        left.filter(|content| !self.wants(*content))
    }

    /// The path at which the file system has refused a file.
    pub(in crate::engine) fn refused_at(&self, id: FileId) -> Option<&RelPath> {
        match self.whys.get(&id)? {
            WaitReason::Blocked(error) => Some(error.path()),
            _ => None,
        }
    }

    /// The place of a file. One that is new here, or has changed since its last try, comes after all others.
    fn place_of(&self, id: FileId) -> u64 {
        match self.places.get(&id) {
            Some(place) if !self.renewed.contains(&id) => *place,
            _ => self.next,
        }
    }

    /// Lets later changes of a git repository wait for a file that was just inserted.
    pub(in crate::engine) fn hold_up_repository(&mut self, id: FileId, repository: FileId) {
        let key = (repository, self.place_of(id));
        self.in_repositories.insert(key, id);
        self.repository_places.insert(id, key);
    }

    fn release_repository(&mut self, id: FileId) {
        if let Some(key) = self.repository_places.remove(&id) {
            self.in_repositories.remove(&key);
        }
    }

    /// Moves a waiting file to the end, because the log has changed it: its new version must not overtake earlier
    /// changes. That includes those which are applied and not tried yet, so it moves once more when it is tried. Until
    /// then it holds up no repository: under its former place, the changes that are now ahead of it would wait for it.
    pub(in crate::engine) fn renew(&mut self, id: FileId) {
        self.release_repository(id);
        if let Some(place) = self.places.get_mut(&id) {
            for queue in [&mut self.later, &mut self.together] {
                if queue.remove(place).is_some() {
                    queue.insert(self.next, id);
                }
            }
            *place = self.next;
            self.next += 1;
            self.renewed.insert(id);
        }
    }

    /// Removes a file. Returns the content for which no file waits any more, if there is one, so that the caller can
    /// end its fetch.
    pub(in crate::engine) fn remove(&mut self, id: FileId) -> Option<ContentId> {
        let why = self.whys.remove(&id)?;
        self.others.remove(&id);
        self.blocked.remove(&id);
        self.of_accounts.remove(&id);
        self.renewed.remove(&id);
        self.release_repository(id);
        if let Some(place) = self.places.remove(&id) {
            self.later.remove(&place);
            self.together.remove(&place);
        }
        let WaitReason::Content(content) = why else { return None };
        let ids = self.of_content.get_mut(&content)?;
        ids.remove(&id);
        if !ids.is_empty() {
            return None;
        }
        self.of_content.remove(&content);
        Some(content)
    }

    pub(in crate::engine) fn get(&self, id: FileId) -> Option<&WaitReason> {
        self.whys.get(&id)
    }

    pub(in crate::engine) fn is_empty(&self) -> bool {
        self.whys.is_empty()
    }

    /// All files, first those that the file system refuses, last those that wait for a content.
    pub(in crate::engine) fn iter(&self) -> impl Iterator<Item = (FileId, &WaitReason)> {
        let others = self.blocked.iter().chain(self.others.difference(&self.blocked));
        let all = others
            .chain(self.together.values())
            .chain(self.later.values())
            .chain(self.of_content.values().flatten());
        all.filter_map(|id| Some((*id, self.whys.get(id)?)))
    }

    /// Files that the file system refuses.
    pub(in crate::engine) fn blocked(&self) -> &BTreeSet<FileId> {
        &self.blocked
    }

    /// Whether any file waits for the name service.
    pub(in crate::engine) fn awaits_accounts(&self) -> bool {
        !self.of_accounts.is_empty()
    }

    /// Whether a file waits for a content.
    pub(in crate::engine) fn wants(&self, content: ContentId) -> bool {
        self.of_content.contains_key(&content)
    }

    /// Files that wait for a content.
    pub(in crate::engine) fn waiting_for(&self, content: ContentId) -> Vec<FileId> {
        self.of_content.get(&content).into_iter().flatten().copied().collect()
    }

    /// The next contents for which files wait, in turn.
    pub(in crate::engine) fn next_contents(&mut self, limit: usize) -> Vec<ContentId> {
        let from = self.asked.take().map_or(Unbounded, Excluded);
        let next: Vec<_> = self
            .of_content
            .range((from, Unbounded))
            .take(limit)
            .map(|(content, _)| *content)
            .collect();
        if next.len() == limit {
            self.asked = next.last().copied();
        }
        next
    }

    /// The first files that wait for an earlier large file. They have no cursor, because they are retried in order:
    /// the caller stops at the first that still has to wait.
    pub(in crate::engine) fn later(&self, limit: usize) -> Vec<FileId> {
        self.later.values().take(limit).copied().collect()
    }

    /// The next files that lead to a large file, in turn.
    pub(in crate::engine) fn next_together(&mut self, limit: usize) -> Vec<FileId> {
        let mut rest = self.together.range(self.led..);
        let next = rest.by_ref().take(limit).map(|(_, id)| *id).collect();
        self.led = rest.next().map_or(0, |(place, _)| *place);
        next
    }

    /// Whether a file that came before this one waits for another, large file. Files that wait for their own content do
    /// not count: the caller asks `order.coming_in` about those. Nor do `others`: an error may last for ever, and
    /// strict changes have their own queue.
    pub(in crate::engine) fn is_any_held_up_before(&self, id: FileId) -> bool {
        let place = self.place_of(id);
        [&self.together, &self.later].iter().any(|queue| queue.range(..place).next().is_some())
    }

    /// The last file before this one that holds up a git repository. Any earlier one makes this file wait, or a ref
    /// could appear before its objects; the nearest is named. Later ones may be waiting for this one.
    pub(in crate::engine) fn held_up_in(&self, repository: FileId, id: FileId) -> Option<FileId> {
        let mut earlier =
            self.in_repositories.range((repository, 0)..(repository, self.place_of(id)));
        earlier.next_back().map(|(_, id)| *id)
    }

    /// The next files to try again, in turn.
    pub(in crate::engine) fn next(&mut self, limit: usize) -> Vec<FileId> {
        next_of(&self.others, &mut self.tried, limit)
    }
}

/// The next files of a set behind the last one. It begins anew at the end of the set.
fn next_of(all: &BTreeSet<FileId>, last: &mut Option<FileId>, limit: usize) -> Vec<FileId> {
    let from = last.take().map_or(Unbounded, Excluded);
    let next: Vec<_> = all.range((from, Unbounded)).take(limit).copied().collect();
    if next.len() == limit {
        *last = next.last().copied();
    }
    next
}

#[cfg(test)]
mod tests {
    use pickbox_fs::FolderError;
    use pickbox_types::name::RelPath;

    use super::*;

    fn file(ordinal: u32) -> FileId {
        FileId { ordinal, ..FileId::ROOT }
    }

    #[test]
    fn a_content_wakes_what_waits_for_it_and_nothing_else() {
        let [one, two] = [b"1", b"2"].map(|text| ContentId::of(text));
        let mut stuck = Stuck::default();
        for (number, why) in [
            (1, WaitReason::Content(one)),
            (2, WaitReason::Content(two)),
            (3, WaitReason::Content(one)),
            (4, WaitReason::Retry),
            (5, WaitReason::Blocked(FolderError::NoSpace(RelPath::root()))),
        ] {
            stuck.insert(file(number), why);
        }
        assert_eq!(stuck.waiting_for(one), [file(1), file(3)]);
        assert_eq!((stuck.iter().count(), stuck.blocked().len()), (5, 1));
        assert_eq!(
            [stuck.next(1), stuck.next(9), stuck.next(9)],
            [vec![file(4)], vec![file(5)], vec![file(4), file(5)]]
        );
        let mut both = [one, two];
        both.sort_unstable();
        assert_eq!([stuck.next_contents(1), stuck.next_contents(1)], both.map(|it| vec![it]));
        assert_eq!([stuck.next_contents(9), stuck.next_contents(9)], [vec![], both.to_vec()]);
        for number in 1..=5 {
            stuck.remove(file(number));
        }
        assert!(stuck.is_empty() && !stuck.wants(one) && stuck.next(9).is_empty());
    }
}
