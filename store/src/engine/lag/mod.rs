//! Measures how far the data of each service is behind, which is what a failover would lose.
//!
//! On the writer, the [lag](pickbox_types::service_lag) is the age of the oldest change that the log lacks. On any
//! other host it is that of the oldest change that its folder lacks. Each change is assigned to its service when it
//! arises, so that a report searches nothing. [`Lags`] does not know the engine; `lag_adapter` connects it.
//!
//! - `view`: what it reads of the rest of the host.
//! - `unsent`: follows the writer's changes into the log.
//! - `lacking`: follows the log's changes into the folder.
//! - `timeline`: when the changes in each entry were made.
//! - `oldest`: a set that knows its oldest member.
//! - `verdict`: whether a lag is a problem.
//! - `report`: puts these together for the status.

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
    /// Whether `lacking` has all files that the folder lacks. It is filled from the entries as they are applied, so it
    /// needs a search after a start, for a new service, and after entries were skipped.
    is_complete: bool,
    /// The unsent rows that have a version on its way.
    reads: BTreeMap<LocalId, VersionRead>,
    /// The services of this writer, each with the start of its turn in milliseconds since 1970. A turn is the time for
    /// which one host is the writer. The watcher needs its start to tell which open files the service has written.
    own: Vec<(RelPath, u64)>,
}

/// The measurements of one service. Times are in milliseconds of this run.
#[derive(Debug, Default)]
struct ServiceLag {
    /// Whether this host is its writer.
    is_own: bool,
    /// The entry from which on its changes are in the timeline.
    began_index: u64,
    /// When this host began to measure it. That stands in for the unknown times of earlier changes.
    began_ms: u64,
    timeline: Timeline,
    /// The rows with changes that the log lacks, by the time of the first.
    unsent: Oldest<LocalId>,
    /// The files with changes that the folder lacks, by the entry of the first. Some may be placed by now.
    lacking: Oldest<FileId>,
    verdict: LagVerdict,
}

impl Lags {
    /// Notes that the agreed state was replaced without the entries that led to it, so that their files have to be
    /// searched.
    pub(super) fn skip_entries(&mut self) {
        self.is_complete = false;
    }

    /// The services that have one of these paths.
    fn at<'a>(&'a mut self, paths: &'a [RelPath]) -> impl Iterator<Item = &'a mut ServiceLag> {
        let has = |directory: &RelPath| paths.iter().any(|path| path.is_within(directory));
        self.services
            .iter_mut()
            .filter(move |(directory, _)| has(directory))
            .map(|(_, service)| service)
    }

    /// Takes up the services that the rules name now. Returns whether [`Self::own`] has changed, which the caller has
    /// to tell the watcher.
    pub(super) fn follow(&mut self, services: Vec<Service>, now: Moment) -> bool {
        let mut former = std::mem::take(&mut self.services);
        let mut own = Vec::new();
        for Service { directory, own_since_ms } in services {
            // The folder may lack files of a new service from entries that were not followed. Without a search, it
            // would count as having all of them.
            self.is_complete &= former.contains_key(&directory);
            let mut service = former.remove(&directory).unwrap_or_else(|| ServiceLag {
                began_index: now.index,
                began_ms: now.ms,
                ..ServiceLag::default()
            });
            let is_own = own_since_ms.is_some();
            if std::mem::replace(&mut service.is_own, is_own) != is_own {
                // A writer and a standby measure different things: rows that were unsent in an earlier turn would give
                // the next one a false lag, and the former verdict would keep a lag below the limit a problem.
                // `timeline` and `lacking` stay, since they follow the log in either role.
                service.unsent = Oldest::default();
                service.verdict = LagVerdict::default();
            }
            own.extend(own_since_ms.map(|began_ms| (directory.clone(), began_ms)));
            self.services.insert(directory, service);
        }
        if own == self.own {
            return false;
        }
        // Nothing else would remove the rows of a service that this host no longer writes.
        self.reads
            .retain(|id, _| self.services.values().any(|service| service.unsent.contains(*id)));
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

    /// Whether the folder is known to show all committed changes of a service. Cuts are turned on only then, since they
    /// would delete what it lacks; so "unknown" counts as no.
    pub(super) fn has_all_files_of(&self, directory: &RelPath) -> bool {
        self.is_complete
            && self.services.get(directory).is_some_and(|service| service.lacking.first().is_none())
    }
}
