//! How far the transfers are, for people and for the offering nodes.

use std::time::Duration;

use super::pull::PullStage;
use super::{Machine, PullKey, TICK};
use crate::contents::message::Message;
use crate::contents::{TransferProgress, TransferSubject};
use crate::transfers::Direction;

/// The rate at which a count of bytes grows.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Meter {
    pub(super) bytes: u64,
    at: Duration,
    /// Bytes a second, mostly of the last two seconds; `None` before the first reading.
    pub(super) rate: Option<u64>,
}

impl Meter {
    pub(super) fn starting(at: Duration) -> Self {
        Self { at, ..Self::default() }
    }

    /// Takes a reading, unless the last one is too recent. Returns whether the count has grown.
    pub(super) fn read(&mut self, bytes: u64, now: Duration) -> bool {
        let (grown, elapsed) = (bytes.saturating_sub(self.bytes), now.saturating_sub(self.at));
        if elapsed < TICK / 2 {
            return false;
        }
        let rate =
            u64::try_from(u128::from(grown) * 1_000 / elapsed.as_millis()).unwrap_or(u64::MAX);
        let rate = self.rate.map_or(rate, |former| former / 4 * 3 + rate / 4);
        *self = Self { bytes, at: now, rate: Some(rate) };
        grown > 0
    }
}

impl Machine {
    /// Tells the offering nodes how far their files are. They hear nothing else while chunks are copied on this disk.
    pub(super) fn tick_progress(&mut self) {
        let mut news = Vec::new();
        for (key, pull) in &mut self.pulls.all {
            if pull.stage != PullStage::Queued
                && pull.meter.read(pull.present, self.now)
                && let PullKey::Offer { origin, id } = *key
            {
                news.push((
                    origin,
                    Message::Progress { id, present: pull.present, reused: pull.reused },
                ));
            }
        }
        for (origin, progress) in news {
            self.send_if_understood(origin, progress);
        }
    }

    /// The transfers to and from this node that have run for a moment.
    #[must_use]
    pub fn transfers(&self) -> Vec<TransferProgress> {
        let incoming = self.pulls.all.values().filter_map(|pull| {
            let subject = pull.path.clone().map(TransferSubject::Path);
            let helpers = pull.senders.difference(&pull.lacking).filter(|peer| **peer != pull.from);
            Some(TransferProgress {
                subject: subject.or(pull.sealed.map(TransferSubject::Content)),
                direction: Direction::In,
                peers: [&pull.from].into_iter().chain(helpers).copied().collect(),
                size: pull.size,
                present: pull.present,
                reused: pull.reused,
                rate: pull.meter.rate?,
            })
        });
        incoming.chain(self.outgoing_transfers()).collect()
    }
}
