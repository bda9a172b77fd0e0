//! Finds waits that can never end, by a depth-first search over "this work waits for that work". A wait never ends if
//! it leads back into its own chain, or to work that is not pending.

use std::collections::BTreeSet;
use std::fmt::Debug;

/// What some work waits for.
pub(super) enum Link<T> {
    /// The work waits for all of these items. The list is empty at the end of a chain.
    WaitsFor(Vec<T>),
    /// Nobody will do this work, so a wait for it never ends.
    NotPending,
}

/// A search that asks for the link of each item once.
pub(super) struct Search<T, F> {
    link_of: F,
    /// The items from the start of the search to the current one, each waiting for the next.
    chain: Vec<T>,
    /// All items that were visited.
    met: BTreeSet<T>,
}

impl<T: Copy + Ord + Debug, F: FnMut(T) -> Result<Link<T>, String>> Search<T, F> {
    pub(super) fn new(link_of: F) -> Self {
        Self { link_of, chain: Vec::new(), met: BTreeSet::new() }
    }

    /// Fails if the waits of an item lead back into the chain, or to work that is not pending.
    pub(super) fn follow(&mut self, item: T) -> Result<(), String> {
        if self.chain.contains(&item) {
            return Err(self.without_end(item));
        }
        // An item that was visited and is not in the chain has been followed to its ends. Two waits for the same work
        // are no circle.
        if !self.met.insert(item) {
            return Ok(());
        }
        let Link::WaitsFor(awaited) = (self.link_of)(item)? else {
            return Err(self.without_end(item));
        };
        self.chain.push(item);
        awaited.into_iter().try_for_each(|next| self.follow(next))?;
        self.chain.pop();
        Ok(())
    }

    fn without_end(&self, item: T) -> String {
        format!("a chain of waits has no end: {:?} wait for {item:?}", self.chain)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Item 6 is not pending.
        #[test]
        fn the_search_fails_exactly_if_some_work_is_never_done(waits in vec(vec(0..7_usize, 0..2), 6)) {
            let mut done = BTreeSet::new();
            for item in (0..6).cycle().take(36) {
                if waits[item].iter().all(|other| done.contains(other)) {
                    done.insert(item);
                }
            }
            let link_of = |item: usize| Ok(waits.get(item).cloned().map_or(Link::NotPending, Link::WaitsFor));
            let mut search = Search::new(link_of);
            prop_assert_eq!((0..6).try_for_each(|item| search.follow(item)).is_ok(), done.len() == 6);
        }
    }

    #[test]
    fn two_waits_for_the_same_work_are_no_circle() {
        let waits = [vec![1, 2], vec![3], vec![3], vec![]];
        assert_eq!(
            Search::new(|item: usize| Ok(Link::WaitsFor(waits[item].clone()))).follow(0),
            Ok(())
        );
    }
}
