//! Connects [`lag`](super::lag) with the engine. That part measures how far the data of each service is behind, which
//! is what a failover would lose. It does not know the engine, so this file tells it of changes and answers what it
//! reads.

use pickbox_types::cuts::CutStatus;
use pickbox_types::name::RelPath;
use pickbox_types::observation::OwnService;
use pickbox_types::record::FileId;
use pickbox_types::service_lag::{REPORT_VALID_MS, ServiceProgress};

use crate::agreed::Touched;
use crate::engine::clients::explain::PendingItem;
use crate::engine::fatal::Fatal;
use crate::engine::lag::{Carrier, LagView, Lags, Moment, Service};
use crate::engine::pending::reason::Wait;
use crate::engine::ports::{Outgoing, WatchRequest};
use crate::engine::state::Engine;
use crate::placed::LocalId;

impl Engine {
    pub(super) fn lag_moment(&self) -> Moment {
        Moment { index: self.index.position().index.get(), ms: self.clock.now_ms }
    }

    /// Takes the measurements out of the engine, so that they can borrow the engine as their view. Nothing that the
    /// view answers depends on them, so they are not missed meanwhile.
    fn with_lags<T>(&mut self, work: impl FnOnce(&mut Lags, &Self) -> T) -> T {
        let mut lags = std::mem::take(&mut self.lags);
        let result = work(&mut lags, self);
        self.lags = lags;
        result
    }

    /// Takes up the services that the rules name now. `own` has the directories of this writer.
    pub(super) fn follow_lags(&mut self, own: &[RelPath]) {
        let mut services = Vec::new();
        for (directory, writer) in self.index.rules().writers() {
            let record = self.index.services().at(&directory);
            // A rule `writer` alone, with neither a lock nor a record of a service, is no service: no host takes it
            // over, so there is no loss to measure. Either is enough. An older supervisor sets the lock, but makes no
            // record. A service that was just added has a record, but no lock until a supervisor claims it. Asking for
            // both would leave these services out of the reports.
            if writer.lock.is_some() || record.is_some() {
                // The watcher looks for open files that the service has written, and passes over those last modified
                // before its turn. Without a recorded turn, only writes from now on count.
                let turn = record.and_then(|record| record.turns.last());
                let began_ms = || turn.map_or_else(|| self.wall_now_ms(), |turn| turn.began_ms);
                let own_since_ms = own.contains(&directory).then(began_ms);
                services.push(Service { directory, own_since_ms });
            }
        }
        // True if the services that this host writes, or their turns, have changed.
        if self.lags.follow(services, self.lag_moment()) {
            // Only a writer measures unsent changes, so other hosts do not pay for a list of the changed rows.
            self.pending.list_changes(!self.lags.own().is_empty());
            self.tell_watcher_services();
        }
    }

    /// Tells the watcher which services this node writes. It follows their open files, and where cuts are on it only
    /// marks paths instead of reading files.
    pub(super) fn tell_watcher_services(&mut self) {
        let own = self.lags.own().iter().map(|(directory, began_ms)| OwnService {
            directory: directory.clone(),
            began_ms: *began_ms,
            has_cuts: self.cuts.covers(directory),
        });
        self.out.push_back(Outgoing::Watch(WatchRequest::Services(own.collect())));
    }

    /// Notes the changes of the entry that is being applied. This comes before they are queued for placing, while it
    /// can still be seen whether the former version of each file was placed.
    pub(super) fn note_service_changes(&mut self, touched: &[Touched]) {
        if self.lags.has_services() {
            self.with_lags(|lags, view| lags.note_changes(touched, view));
        }
    }

    /// Backdates a change that the watcher has kept back for so long, for example because its file was open.
    pub(super) fn change_was_delayed(&mut self, path: &RelPath, by_ms: u64) -> Result<(), Fatal> {
        let Some(id) = self.resolve_local(path)? else { return Ok(()) };
        self.with_lags(|lags, view| lags.change_was_delayed(id, by_ms, view))
    }

    /// Brings the measurements up to date with the pending work.
    pub(super) fn lags_pass(&mut self) -> Result<(), Fatal> {
        if !self.lags.has_services() {
            return Ok(());
        }
        for id in self.pending.take_changed() {
            if self.with_lags(|lags, view| lags.review_unsent(id, view))? {
                // The row is unsent only because of an ended snapshot. Dropping that changes no pending work, so
                // without another review the row would stay unsent for ever.
                self.pending.list_again(id);
            }
        }
        self.with_lags(|lags, view| lags.review_lacking(view))
    }

    /// Measures all services.
    pub(super) fn service_progress(&mut self) -> Result<Vec<ServiceProgress>, Fatal> {
        self.lags_pass()?;
        Ok(self.with_lags(|lags, view| lags.report(view)))
    }
}

impl LagView for Engine {
    fn now(&self) -> Moment {
        self.lag_moment()
    }

    fn carrier_of(&self, id: LocalId) -> Result<Option<Carrier>, Fatal> {
        let snapshots = &self.contents.snapshots;
        let is_unsent = match self.pending.reason(id) {
            // Under `open=skip`, the look at an open lock file never ends. An empty file has no data to lose, and must
            // not count as a lag that grows for ever. A file with bytes does count, since a failover would lose them.
            // So does a row without a file, which may be an unsent deletion.
            Some(Wait::Look { .. }) => self.seen_stat(id)?.is_none_or(|stat| stat.size > 0),
            // `is_unsettled`: the row has pending work for a change that the log may lack. A row whose snapshot is no
            // longer on offer (`has_ended`) may have none and yet be unsent; its lag would vanish.
            _ => self.pending.is_unsettled(id) || snapshots.has_ended(id),
        };
        // A snapshot is a copy of a file that keeps changing, which is offered in its place. The carrier tells when the
        // version on its way was read; after its commit, the lag counts from then. An ended snapshot comes first,
        // because only that answer has the row reviewed again.
        Ok(is_unsent.then(|| match self.pending.offer(id) {
            _ if snapshots.has_ended(id) => Carrier::EndedSnapshot,
            // The ticket tells one snapshot from the next. A snapshot that is proposed keeps this answer: as
            // `Proposal`, it would count as a new version, read later than it was, and the lag would seem too small.
            Some(offer) if snapshots.is_on_offer(id) => Carrier::Snapshot(offer.ticket),
            _ if self.pending.is_in_flight(id) => Carrier::Proposal,
            _ => Carrier::NothingYet,
        }))
    }

    fn paths_of_row(&self, id: LocalId) -> Result<Vec<RelPath>, Fatal> {
        self.paths_of_item(PendingItem::Row(id))
    }

    fn lacks(&self, file: FileId) -> bool {
        self.lacks_since(file).is_some()
    }

    fn lacking_count(&self) -> usize {
        // *Unplaced* files are queued to be written. *Outdated* ones are not, because an undecided change of this disk
        // is in their way.
        self.inbound.unplaced.all().len() + self.inbound.outdated.all().len()
    }

    fn knows_all_lacking(&self) -> bool {
        // The files that the folder lacks are found when the start has replayed the log. After a power outage, the
        // first scan finds more: those that were placed, and lost. The search for lacking files is not repeated, so an
        // earlier one would miss these. Cuts could then begin, and the first would delete them on all hosts.
        self.is_live() && !self.is_recovering()
    }

    fn visit_lacking(&self, visit: &mut dyn FnMut(FileId, &[RelPath], u64)) -> Result<(), Fatal> {
        for (since, id) in self.inbound.unplaced.all().chain(self.inbound.outdated.all()) {
            // A deleted file has no record, so the newest entry stands in for that of its deletion.
            let made =
                self.index.record(id)?.map_or(self.index.position().index, |record| record.made());
            // `since` may be far too early: it is zero for files that a start or a state transfer has queued. `made`
            // misses a later rename or change of attributes. So the later one is the better guess.
            visit(id, &self.paths_of_item(PendingItem::File(id))?, since.max(made).get());
        }
        Ok(())
    }

    fn uncut_since_ms(&self, directory: &RelPath) -> Option<u64> {
        self.cuts.unsent_since_ms(directory)
    }

    fn cut_status(&self, directory: &RelPath) -> Option<CutStatus> {
        self.cuts.status(directory, self.clock.now_ms)
    }

    fn sends_patches(&self, directory: &RelPath) -> bool {
        // Patches need cuts. Without them, whole files travel, and the shorter limit of the lag would raise false alarms.
        self.cuts.covers(directory)
    }

    fn report_of_writer(&self, directory: &RelPath) -> Option<&ServiceProgress> {
        // An old report may be from a host that is down, or is no longer the writer.
        let since_ms = self.clock.now_ms.saturating_sub(REPORT_VALID_MS);
        let mut all =
            self.cluster.peer_statuses.heard_since(since_ms).flat_map(|status| &status.services);
        // Standbys report on the service too, but do not know when its changes were made.
        all.find(|report| report.writer.is_some() && report.directory == *directory)
    }
}
