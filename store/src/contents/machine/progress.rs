//! How far the transfers are, for people and for the offering nodes.

use pickbox_types::transfers::Direction;

use super::pull::PullStage;
use super::{Machine, PullKey};
use crate::contents::message::Message;
use crate::contents::{TransferProgress, TransferSubject};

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
            self.send(origin, progress);
        }
    }

    /// The transfers to and from this node that have run for a moment. One whose senders are all offline only waits.
    #[must_use]
    pub fn transfers(&self) -> Vec<TransferProgress> {
        let incoming = self.pulls.all.values().filter_map(|pull| {
            let subject = pull.path.clone().map(TransferSubject::Path);
            let helpers = pull.senders.difference(&pull.lacking).filter(|peer| **peer != pull.from);
            let senders = [&pull.from].into_iter().chain(helpers).copied();
            let peers: Vec<_> = senders.filter(|peer| self.is_up(*peer)).collect();
            (!peers.is_empty()).then_some(TransferProgress {
                subject: subject.or(pull.sealed.map(TransferSubject::Content)),
                direction: Direction::In,
                peers,
                size: pull.size,
                present: pull.present,
                reused: pull.reused,
                rate: pull.meter.rate?,
            })
        });
        incoming.chain(self.outgoing_transfers()).collect()
    }
}
