//! The state of the search for contents that no member has any more.
//!
//! A file whose content is lost is reverted or deleted (`lost_contents.rs`), so a wrong verdict destroys data. Each
//! search therefore asks all members, and counts only if all of them answer. A content that only silent members may have
//! is *unavailable*. That changes nothing by itself, but lets the admin go on without it.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::ContentId;

/// A content counts as lost after this many searches in a row in which no member had it. One is not enough: the content
/// may be moving between two places just when its member is asked.
const ROUNDS: u32 = 2;

/// The search that is under way.
#[derive(Debug)]
struct Asked {
    /// Answers repeat this, so that a late answer to a former search does not count.
    number: u64,
    /// Contents that no member has, as far as the answers say.
    contents: BTreeSet<ContentId>,
    /// Members that have not answered.
    silent: BTreeSet<NodeId>,
}

/// Contents that this node needs and no member may have.
#[derive(Debug, Default)]
pub(in crate::engine) struct ContentSearch {
    asked: Option<Asked>,
    /// Contents that no member had in the last search, and in how many searches in a row.
    doubtful: BTreeMap<ContentId, u32>,
    /// Contents that no member that answered had in the last search, and in how many searches in a row.
    unavailable: BTreeMap<ContentId, u32>,
    /// Members that did not answer that search.
    absent: BTreeSet<NodeId>,
    /// The number of the last search.
    number: u64,
    /// When the next search begins, in milliseconds of this run.
    pub(super) next_ms: u64,
}

impl ContentSearch {
    /// Begins a search among these members, in place of one that is still unanswered. Returns its number.
    pub(super) fn begin(&mut self, contents: BTreeSet<ContentId>, members: &[NodeId]) -> u64 {
        if let Some(unanswered) = self.asked.take() {
            self.count_unavailable(&unanswered);
        }
        self.number += 1;
        let silent = members.iter().copied().collect();
        self.asked = Some(Asked { number: self.number, contents, silent });
        self.number
    }

    /// Takes in the first answer of a member to the current search: the contents that it does not have.
    pub(super) fn answer(&mut self, from: NodeId, number: u64, lacking: &BTreeSet<ContentId>) {
        // Also a late answer counts here: a member behind a slow link is not gone.
        self.unavailable.retain(|content, _| lacking.contains(content));
        if let Some(asked) = self.asked.as_mut().filter(|asked| asked.number == number)
            && asked.silent.remove(&from)
        {
            asked.contents.retain(|content| lacking.contains(content));
        }
    }

    /// Ends a search that all members have answered: the lost contents, and in how many searches in a row no member had
    /// them. A member that does not answer may have any. The caller goes back to an older version at once, but deletes
    /// a file only at a higher count.
    pub(super) fn lost(&mut self) -> Vec<(ContentId, u32)> {
        let is_over = |asked: &mut Asked| asked.silent.is_empty();
        let Some(asked) = self.asked.take_if(is_over) else { return Vec::new() };
        self.count_unavailable(&asked);
        let contents = asked.contents;
        let rounds = |content| self.doubtful.get(&content).copied().unwrap_or_default() + 1;
        // A content that some member had this time drops out, so its count starts again.
        self.doubtful = contents.into_iter().map(|content| (content, rounds(content))).collect();
        let lost = self.doubtful.iter().filter(|(_, rounds)| **rounds >= ROUNDS);
        lost.map(|(content, rounds)| (*content, *rounds)).collect()
    }

    fn count_unavailable(&mut self, ended: &Asked) {
        let rounds = |content| self.unavailable.get(content).map_or(1, |it| it.saturating_add(1));
        self.unavailable =
            ended.contents.iter().map(|content| (*content, rounds(content))).collect();
        self.absent.clone_from(&ended.silent);
    }

    /// The contents that no member that answers has had for some searches.
    pub(super) fn unavailable(&self) -> impl Iterator<Item = ContentId> {
        self.unavailable
            .iter()
            .filter(|(_, rounds)| **rounds >= ROUNDS)
            .map(|(content, _)| *content)
    }

    /// The members that did not answer the last search that has ended.
    pub(super) fn absent(&self) -> impl Iterator<Item = NodeId> {
        self.absent.iter().copied()
    }

    /// Forgets former searches, because no content is missing. A search that is under way may stay: it then counts as
    /// the first, which is too few for a verdict.
    pub(super) fn clear(&mut self) {
        self.doubtful.clear();
        self.unavailable.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A content may be between two places just when a member is asked for it, and a member that does not answer may
    /// have it.
    #[test]
    fn only_what_all_lack_twice_is_nowhere() {
        let [one, two] = ["one", "two"].map(|text| ContentId::of(text.as_bytes()));
        let (both, members) = (BTreeSet::from([one, two]), [2, 3].map(NodeId::new));
        let mut search = ContentSearch::default();
        let ask = |search: &mut ContentSearch, told: [&BTreeSet<ContentId>; 2]| {
            let number = search.begin(both.clone(), &members);
            for (member, lacking) in members.into_iter().zip(told) {
                assert_eq!(search.lost(), []);
                search.answer(member, number - 1, &both);
                search.answer(member, number, lacking);
            }
            search.lost().into_iter().collect::<BTreeMap<_, _>>()
        };
        assert_eq!(ask(&mut search, [&both, &both]), BTreeMap::new());
        let only_one = BTreeSet::from([one]);
        assert_eq!(ask(&mut search, [&both, &only_one]), BTreeMap::from([(one, 2)]));
        assert_eq!(ask(&mut search, [&both, &both]), BTreeMap::from([(one, 3)]));
        assert_eq!(ask(&mut search, [&both, &both]), BTreeMap::from([(one, 4), (two, 2)]));
    }

    #[test]
    fn a_content_is_unavailable_until_a_member_that_has_it_answers_however_late() {
        let contents = BTreeSet::from([ContentId::of(b"one")]);
        let members = [2, 3].map(NodeId::new);
        let mut search = ContentSearch::default();
        for expected in [0, 0, 1, 1] {
            let number = search.begin(contents.clone(), &members);
            search.answer(members[0], number, &contents);
            assert_eq!((search.lost(), search.unavailable().count()), (Vec::new(), expected));
        }
        assert_eq!(search.absent().collect::<Vec<_>>(), [members[1]]);
        search.answer(members[1], 1, &BTreeSet::new());
        assert_eq!(search.unavailable().count(), 0);
    }
}
