//! The way from the tree that is in place to the wanted one: the order of the changes, and the directories that were moved.
//! Pure.
//!
//! All of this is only advice. Without it, a pass reaches the same tree path by path.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use pickbox_admin::mirror::OrderedChange;
use pickbox_types::name::RelPath;

use crate::tree::{WantedTree, take_moved, within};

/// The place of a change among the others. Zero is before all that are known.
pub(crate) type Rank = u64;

/// A directory that got its path by a move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Arrival {
    /// The path that it had in the tree that is in place; `None` if it came from outside.
    pub(crate) origin: Option<RelPath>,
    pub(crate) rank: Rank,
}

#[derive(Debug, Default)]
pub(crate) struct Course {
    /// The last change of each path.
    ranks: BTreeMap<RelPath, Rank>,
    arrivals: BTreeMap<RelPath, Arrival>,
    /// The names that directories have left, and when.
    left: BTreeMap<RelPath, Rank>,
    last: Rank,
}

impl Course {
    /// Adds the next changes. Those of one log entry must come together.
    pub(crate) fn add(&mut self, changes: &[OrderedChange]) {
        let is_together = |one: &OrderedChange, other: &OrderedChange| match (one, other) {
            (OrderedChange::Move { index, .. }, OrderedChange::Move { index: next, .. }) => {
                index == next
            }
            _ => false,
        };
        for group in changes.chunk_by(is_together) {
            self.last += 1;
            let mut moves = Vec::new();
            for change in group {
                match change {
                    OrderedChange::Edit(path) => drop(self.ranks.insert(path.clone(), self.last)),
                    OrderedChange::Move { from, to, .. } => {
                        moves.push((from.as_ref(), to.as_ref()));
                    }
                }
            }
            self.add_moves(moves);
        }
    }

    fn add_moves(&mut self, mut moves: Vec<(Option<&RelPath>, Option<&RelPath>)>) {
        // A directory that leaves another one does not travel with it.
        moves.sort_by_key(|(from, _)| Reverse(*from));
        let (mut ranks, mut arrivals) = (Vec::new(), Vec::new());
        for (from, to) in moves {
            let origin = from.and_then(|from| {
                self.arrivals.get(from).map_or(Some(from.clone()), |it| it.origin.clone())
            });
            if let Some(from) = from {
                self.left.insert(from.clone(), self.last);
                let carried = take_moved(&mut self.ranks, from, to.unwrap_or(from));
                ranks.extend(carried.into_iter().filter(|_| to.is_some()));
                let carried = take_moved(&mut self.arrivals, from, to.unwrap_or(from));
                arrivals.extend(carried.into_iter().filter(|_| to.is_some()));
            }
            arrivals.extend(to.map(|to| (to.clone(), Arrival { origin, rank: self.last })));
        }
        self.ranks.extend(ranks);
        self.arrivals.extend(arrivals);
    }

    pub(crate) fn rank(&self, path: &RelPath) -> Rank {
        self.ranks.get(path).copied().unwrap_or_default()
    }

    /// The last change at or below a path.
    pub(crate) fn last_within(&self, top: &RelPath) -> Rank {
        within(&self.ranks, top).map(|(_, rank)| *rank).max().unwrap_or_default()
    }

    /// The paths that may have got another directory. One that takes the name of a moved one is its successor, even if the
    /// log has it as a new directory.
    pub(crate) fn arrivals(&self) -> BTreeMap<RelPath, Arrival> {
        let successors = self
            .left
            .iter()
            .map(|(path, rank)| (path.clone(), Arrival { origin: None, rank: *rank }));
        successors.chain(self.arrivals.clone()).collect()
    }

    pub(crate) fn has_arrival(&self, path: &RelPath) -> bool {
        self.arrivals.contains_key(path)
    }

    /// The moves are done, or the rest goes path by path.
    pub(crate) fn forget_moves(&mut self) {
        self.arrivals.clear();
        self.left.clear();
    }

    /// The names that directories have left, and that nothing has taken.
    pub(crate) fn gaps<'a>(&'a self, wanted: &'a WantedTree) -> impl Iterator<Item = &'a RelPath> {
        self.left.keys().filter(|path| !wanted.contains_key(path))
    }
}
