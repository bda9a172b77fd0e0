//! Notices that large files arrive too slowly to be of use. While they still move, nothing else reports them. Transfers
//! that stand still count as slow too.

use pickbox_types::transfers::Direction;

use crate::contents::TransferProgress;

/// Bytes a second, for all transfers of a direction together, since they share the link. It lies just below the lowest
/// value of the setting `bulk-rate`, so a limit that the admin has chosen causes no notice by itself.
const RATE_MIN: u64 = 30_000;
/// How long transfers must be slow for a notice. A shorter time is a hiccup of the network.
const CRAWLING_MS_MIN: u64 = 30_000;

/// The transfers of one direction, while they are slow.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Crawl {
    /// Since when they have been slow without a break.
    since_ms: Option<u64>,
    rate: u64,
}

impl Crawl {
    /// Takes in the content worker's report of all transfers.
    pub(super) fn note(&mut self, all: &[TransferProgress], direction: Direction, now_ms: u64) {
        // A complete transfer has nothing left to move, and must not look slow. Without any other, the rate is `None`.
        let unfinished = all
            .iter()
            .filter(|transfer| transfer.direction == direction && transfer.present < transfer.size);
        let rate = unfinished.map(|transfer| transfer.rate).reduce(u64::saturating_add);
        self.rate = rate.unwrap_or(0);
        let is_slow = rate.is_some_and(|rate| rate < RATE_MIN);
        self.since_ms = is_slow.then(|| self.since_ms.unwrap_or(now_ms));
    }

    /// The notice for the status, if they have been slow for long.
    pub(super) fn notice(self, direction: Direction, now_ms: u64) -> Option<String> {
        let slow_ms = now_ms.saturating_sub(self.since_ms?);
        let verb = if direction == Direction::In { "reach" } else { "leave" };
        (slow_ms >= CRAWLING_MS_MIN).then(|| {
            format!(
                "large files {verb} this host at only {} kB/s, and have been slow for {} s. `pickbox transfers` lists \
                 them. Check the link for lost packets, and the setting bulk-rate on both hosts",
                self.rate / 1_000,
                slow_ms / 1_000
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn incoming(rate: u64) -> TransferProgress {
        TransferProgress {
            subject: None,
            direction: Direction::In,
            peers: Vec::new(),
            size: 100_000,
            present: 0,
            reused: 0,
            rate,
        }
    }

    #[test]
    fn only_a_lasting_crawl_of_all_transfers_together_gets_a_notice() {
        let notice_after = |reports: &[&[TransferProgress]], direction| {
            let mut crawl = Crawl::default();
            for (now_ms, report) in (0..).step_by(20_000).zip(reports) {
                crawl.note(report, direction, now_ms);
            }
            crawl.notice(direction, 40_000)
        };
        let slow = &[incoming(5_000)][..];
        let notice = notice_after(&[slow, slow], Direction::In).unwrap();
        assert!(notice.starts_with("large files reach this host at only 5 kB/s"), "{notice}");
        assert_eq!(notice_after(&[slow, slow], Direction::Out), None);
        assert_eq!(notice_after(&[&[], slow], Direction::In), None);
        assert_eq!(notice_after(&[slow, &[]], Direction::In), None);
        assert_eq!(notice_after(&[slow, &vec![incoming(5_000); 6]], Direction::In), None);
    }
}
