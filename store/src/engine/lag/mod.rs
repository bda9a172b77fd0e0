//! Measures how far the data of each service is behind; see [`pickbox_types::service_lag`].
//!
//! `unsent` follows the writer's changes into the log, and `lacking` those of the log into the folder. Each change is
//! assigned to its service when it arises, so that `report` searches nothing.
//!
//! [`Lags`] does not know the engine. It reads through a [`LagView`], and `lag_adapter` connects it.

mod lacking;
mod oldest;
mod report;
#[cfg(test)]
mod tests;
mod timeline;
mod unsent;
mod verdict;
mod view;

use std::collections::BTreeMap;

use self::oldest::Oldest;
use self::timeline::Timeline;
use self::unsent::VersionRead;
use self::verdict::LagVerdict;
pub(super) use self::view::{Carrier, LagView, Moment, Service};
use pickbox_types::name::RelPath;
use pickbox_types::record::FileId;

use crate::placed::LocalId;

/// The measurements of all services.
#[derive(Debug, Default)]
pub(super) struct Lags {
    services: BTreeMap<RelPath, ServiceLag>,
    /// Whether the files were added that the folder lacked before their services were followed.
    is_complete: bool,
    /// The unsent rows that have a version on its way.
    reads: BTreeMap<LocalId, VersionRead>,
    /// The services of this writer.
    own: Vec<(RelPath, u64)>,
}

/// The measurements of one service. Times are in milliseconds of this run.
#[derive(Debug, Default)]
struct ServiceLag {
    is_own: bool,
    /// The entry from which on its changes are in the timeline.
    began_index: u64,
    began_ms: u64,
    timeline: Timeline,
    /// The rows with changes that the log lacks, by the time of the first.
    unsent: Oldest<LocalId>,
    /// The files with changes that the folder lacks, by the entry of the first. Some may be placed by now.
    lacking: Oldest<FileId>,
    verdict: LagVerdict,
}

impl Lags {
    /// The agreed state was replaced, without the entries that led to it.
    pub(super) fn skip_entries(&mut self) {
        self.is_complete = false;
    }

    /// The services that have one of these paths.
    fn at<'a>(&'a mut self, paths: &'a [RelPath]) -> impl Iterator<Item = &'a mut ServiceLag> {
        let has = |directory: &RelPath| paths.iter().any(|path| path.is_within(directory));
        self.services.iter_mut().filter(move |(directory, _)| has(directory)).map(|(_, it)| it)
    }

    /// Takes up the services that the rules name now. Returns whether [`Self::own`] has changed.
    pub(super) fn follow(&mut self, services: Vec<Service>, now: Moment) -> bool {
        let mut former = std::mem::take(&mut self.services);
        let mut own = Vec::new();
        for Service { directory, own_since_ms } in services {
            self.is_complete &= former.contains_key(&directory);
            let mut service = former.remove(&directory).unwrap_or_else(|| ServiceLag {
                began_index: now.index,
                began_ms: now.ms,
                ..ServiceLag::default()
            });
            let is_own = own_since_ms.is_some();
            if std::mem::replace(&mut service.is_own, is_own) != is_own {
                service.unsent = Oldest::default();
                service.verdict = LagVerdict::default();
            }
            own.extend(own_since_ms.map(|began_ms| (directory.clone(), began_ms)));
            self.services.insert(directory, service);
        }
        if own == self.own {
            return false;
        }
        self.reads.retain(|id, _| self.services.values().any(|it| it.unsent.contains(*id)));
        self.own = own;
        true
    }

    /// The services of this writer, each with its [`Service::own_since_ms`].
    pub(super) fn own(&self) -> &[(RelPath, u64)] {
        &self.own
    }

    pub(super) fn has_services(&self) -> bool {
        !self.services.is_empty()
    }

    /// Whether the folder shows all committed changes of a service.
    pub(super) fn has_all_files_of(&self, directory: &RelPath) -> bool {
        self.is_complete
            && self.services.get(directory).is_some_and(|it| it.lacking.first().is_none())
    }
}
