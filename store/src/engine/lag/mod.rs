//! Measures how far the data of each service is behind; see [`pickbox_types::service_lag`].
//!
//! `unsent` follows the writer's changes into the log, and `lacking` those of the log into the folder. Each change is
//! assigned to its service when it arises, so that `report` searches nothing.

mod lacking;
mod oldest;
mod report;
mod timeline;
mod unsent;
mod verdict;

use std::collections::BTreeMap;

use self::oldest::Oldest;
use self::timeline::Timeline;
use self::unsent::VersionRead;
use self::verdict::LagVerdict;
use crate::engine::fatal::Fatal;
use crate::engine::ports::{Outgoing, WatchRequest};
use crate::engine::state::Engine;
use crate::name::RelPath;
use crate::observation::OwnService;
use crate::placed::LocalId;
use crate::record::FileId;

/// The measurements of all services.
#[derive(Debug, Default)]
pub(super) struct Lags {
    services: BTreeMap<RelPath, ServiceLag>,
    /// Whether the files were added that the folder lacked before their services were followed.
    is_complete: bool,
    /// The unsent rows that have a version on its way.
    reads: BTreeMap<LocalId, VersionRead>,
    /// The services of this writer, as the watcher was told.
    own: Vec<OwnService>,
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
}

impl Engine {
    /// Takes up the services that the rules name now. `own` has the directories of this writer.
    pub(super) fn follow_lags(&mut self, own: &[RelPath]) {
        let (mut former, mut watched) = (std::mem::take(&mut self.lags.services), Vec::new());
        for (directory, writer) in self.index.rules().writers() {
            let record = self.index.services().at(&directory);
            if writer.lock.is_none() && record.is_none() {
                continue;
            }
            self.lags.is_complete &= former.contains_key(&directory);
            let mut service = former.remove(&directory).unwrap_or_else(|| ServiceLag {
                began_index: self.index.position().index.get(),
                began_ms: self.clock.now_ms,
                ..ServiceLag::default()
            });
            let is_own = own.contains(&directory);
            if std::mem::replace(&mut service.is_own, is_own) != is_own {
                (service.unsent, service.verdict) = (Oldest::default(), LagVerdict::default());
            }
            if is_own {
                let turn = record.and_then(|it| it.turns.last());
                let began_ms = turn.map_or_else(|| self.wall_now_ms(), |it| it.began_ms);
                watched.push(OwnService {
                    directory: directory.clone(),
                    began_ms,
                    has_cuts: false,
                });
            }
            self.lags.services.insert(directory, service);
        }
        if watched != self.lags.own {
            let Lags { services, reads, .. } = &mut self.lags;
            reads.retain(|id, _| services.values().any(|it| it.unsent.contains(*id)));
            self.pending.list_changes(!watched.is_empty());
            self.lags.own = watched;
            self.tell_watcher_services();
        }
    }

    /// Tells the watcher which services this node writes.
    pub(super) fn tell_watcher_services(&mut self) {
        let own = self
            .lags
            .own
            .iter()
            .map(|it| OwnService { has_cuts: self.cuts.covers(&it.directory), ..it.clone() });
        let own = own.collect();
        self.out.push_back(Outgoing::Watch(WatchRequest::Services(own)));
    }

    /// Whether the folder shows all committed changes of a service.
    pub(super) fn has_all_files_of(&self, directory: &RelPath) -> bool {
        self.lags.is_complete
            && self.lags.services.get(directory).is_some_and(|it| it.lacking.first().is_none())
    }

    /// Brings the measurements up to date with the pending work.
    pub(super) fn lags_turn(&mut self) -> Result<(), Fatal> {
        if self.lags.services.is_empty() {
            return Ok(());
        }
        self.review_unsent()?;
        self.review_lacking()
    }
}
