//! Takes the events of the content worker, also while the disk is full.
//!
//! The worker reads no messages while many of its events wait, and the requests of other hosts for the status are among
//! those messages. So a host with a full disk has to go on taking events, or it would soon seem to hang.

use std::collections::VecDeque;

use crate::contents::ContentEvent;

/// The most events that wait for space. Each answers a request of the engine, and may hold a content of 32 KiB. Further
/// ones stay in the worker's channel, so that memory is bounded and none is lost.
const HELD_MAX: usize = 1_024;

/// The events that wait until the disk has space.
#[derive(Debug, Default)]
pub(super) struct ContentEvents {
    held: VecDeque<ContentEvent>,
}

impl ContentEvents {
    /// Whether events wait here. The engine must not sleep then, since no channel would wake it for them. While the
    /// disk is full, the loop rests without asking this, so it does not spin.
    pub(super) fn has_rest(&self) -> bool {
        !self.held.is_empty()
    }

    /// The oldest event that waits, or else the one that `receive` brings.
    pub(super) fn next(
        &mut self,
        receive: impl FnOnce() -> Option<ContentEvent>,
    ) -> Option<ContentEvent> {
        self.held.pop_front().or_else(receive)
    }

    /// The next event that can be handled on a full disk. Those before it may lead to writes, so they are kept in their
    /// order for [`Self::next`].
    pub(super) fn next_without_space(
        &mut self,
        mut receive: impl FnMut() -> Option<ContentEvent>,
    ) -> Option<ContentEvent> {
        while self.held.len() < HELD_MAX {
            match receive()? {
                // Progress reports and the ends of other hosts' offers keep coming although the engine asks for
                // nothing, so they would fill the queue. The engine only notes them in memory. An end may overtake held
                // events: it only makes its content a candidate for the sweep of staging, which checks for itself
                // whether that is needed.
                event @ (ContentEvent::Transfers(..) | ContentEvent::Over(_)) => {
                    return Some(event);
                }
                event => self.held.push_back(event),
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::iter::{from_fn, repeat_with};

    use pickbox_types::content_id::ContentId;
    use pickbox_types::transfers::TransferCounts;

    use super::*;
    use crate::contents::AdvancingOffers;

    fn fetched(number: usize) -> ContentEvent {
        ContentEvent::Fetched(ContentId::of(&number.to_le_bytes()))
    }

    fn progress() -> ContentEvent {
        ContentEvent::Transfers(Vec::new(), TransferCounts::default(), AdvancingOffers::default())
    }

    #[test]
    fn without_space_only_reports_pass_and_the_rest_follows_in_order() {
        let mut events = ContentEvents::default();
        let mut worker = [fetched(1), progress(), fetched(2)].into_iter();
        let passed: Vec<_> = from_fn(|| events.next_without_space(|| worker.next())).collect();
        assert_eq!(passed, [progress()]);
        let mut worker = [fetched(3)].into_iter();
        let later: Vec<_> = from_fn(|| events.next(|| worker.next())).collect();
        assert_eq!(later, [1, 2, 3].map(fetched));
    }

    #[test]
    fn the_worker_keeps_what_is_beyond_the_limit() {
        let (mut events, mut worker) = (ContentEvents::default(), repeat_with(|| fetched(0)));
        assert_eq!(events.next_without_space(|| worker.next()), None);
        assert_eq!(from_fn(|| events.next(|| None)).count(), HELD_MAX);
    }
}
