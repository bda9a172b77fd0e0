//! Knows which pending work is that of a service, and tells the watcher and the content worker where the services are.
//!
//! A takeover loses what was not sent, so a service must not wait behind a large file or a burst elsewhere in the
//! folder. Each service's directory is therefore a *zone*, whose changes wait only for each other. All other changes
//! are in the zone of the whole folder, and wait for those of services too.

use std::collections::{BTreeMap, BTreeSet};

use foldhash::HashMap;
use pickbox_types::name::RelPath;
use pickbox_types::observation::{Question, WatchFocus};
use pickbox_types::record::FileId;
use pickbox_types::services::Readers;
use pickbox_types::zones::{Zone, Zones};

use crate::contents::ContentCommand;
use crate::engine::fatal::Fatal;
use crate::engine::ports::{Outgoing, WatchRequest};
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

/// The queued rows that a zone covers, in order.
#[derive(Debug)]
pub(in crate::engine) struct ZoneRows {
    pub(in crate::engine) zone: Zone,
    pub(in crate::engine) rows: Vec<LocalId>,
}

/// The services, and their changes on the way to the log.
#[derive(Debug, Default)]
pub(in crate::engine) struct ServiceWork {
    zones: Zones,
    /// The services of other writers whose files no program reads on this node. Their files may be updated in place.
    without_readers: Zones,
    /// The zones of the pending rows of services. To look up all paths of a full outbox for each proposal would take
    /// longer than to make it.
    rows: HashMap<LocalId, Zone>,
    /// The services below a directory whose own change is queued. That change may make them private, so their files
    /// must not go ahead of it.
    behind_parents: BTreeSet<Zone>,
    /// Whether pending work may have come into another zone without changing itself: the services have changed, or a
    /// directory was moved.
    is_outdated: bool,
    /// The last request to the watcher about services.
    focus: WatchFocus,
    /// Whether the watcher had no room for that request, so that it has to be repeated.
    is_focus_refused: bool,
}

impl ServiceWork {
    pub(in crate::engine) fn zones(&self) -> &Zones {
        &self.zones
    }

    /// Whether a path is in a service of another writer whose files no program reads on this node.
    pub(in crate::engine) fn has_no_readers(&self, path: &RelPath) -> bool {
        self.without_readers.at(path).is_service()
    }

    /// Treats a directory as a service without readers, until the rules change.
    #[cfg(test)]
    pub(in crate::engine) fn assume_no_readers(&mut self, directory: RelPath) {
        self.without_readers = std::iter::once(directory).collect();
    }

    /// The zone that a pending row is in.
    pub(in crate::engine) fn zone(&self, id: LocalId) -> Zone {
        self.rows.get(&id).copied().unwrap_or_default()
    }

    /// The zone whose earlier changes a pending row waits for: its own, or the whole folder while a directory above its
    /// service has a change queued.
    pub(super) fn scope(&self, id: LocalId) -> Zone {
        Some(self.zone(id)).filter(|zone| !self.behind_parents.contains(zone)).unwrap_or_default()
    }

    /// Whether a row keeps its place behind an earlier one.
    pub(super) fn follows(&self, id: LocalId, earlier: LocalId) -> bool {
        self.scope(id).covers(self.zone(earlier))
    }

    /// Whether the watcher reports only the changes of services.
    pub(in crate::engine) fn is_focus_exclusive(&self) -> bool {
        self.focus.is_exclusive
    }

    /// The watcher's queue had no room for the last request about services.
    pub(in crate::engine) fn focus_not_taken(&mut self) {
        self.is_focus_refused = true;
    }

    /// The question to the watcher that is answered when all earlier changes of a zone are reported.
    pub(in crate::engine) fn flush_request(&self, id: Question, zone: Zone) -> Outgoing {
        let directory = self.zones.directory(zone);
        Outgoing::Watch(if directory.is_root() {
            WatchRequest::Flush(id)
        } else {
            WatchRequest::FlushService(id, directory)
        })
    }
}

impl Engine {
    /// Takes up the services that the rules and the records name now.
    pub(in crate::engine) fn follow_services(&mut self) {
        // A directory with one writer counts only if it is a service. Any other has no takeover to hurry for, and as a
        // zone it would lose its order with the rest of the folder. Neither sign of a service suffices alone: the log
        // has no records of services before level 10, and only a host that claims the directory puts a lock into the
        // rule. The rule that adding a service sets has none, nor has one that an admin sets.
        let services = self.index.rules().writers().filter(|(directory, writer)| {
            writer.lock.is_some() || self.index.services().at(directory).is_some()
        });
        let zones: Zones = services.map(|(directory, _)| directory).collect();
        let work = &mut self.order.services;
        if zones != work.zones {
            work.zones = zones.clone();
            work.is_outdated = true;
            self.out.push_back(Outgoing::Content(ContentCommand::Zones(zones)));
        }
        self.follow_readers();
    }

    /// The services of other writers whose files no program reads on this host: the admin has said so for this host, or
    /// for all hosts that have the service.
    fn services_without_readers(&self) -> impl Iterator<Item = RelPath> {
        let name = self.member_name(self.me);
        let rules = self.index.rules();
        rules.writers().filter_map(move |(directory, writer)| {
            let service = self.index.services().at(&directory)?;
            // On the writer, the service itself reads the files, whatever is declared about other programs.
            let is_wanted =
                writer.node != name && Readers::on(&name, service) == Readers::DeclaredNone;
            is_wanted.then_some(directory)
        })
    }

    /// Tells the content worker in which services no program reads files on this host. There it may write a new version
    /// into the *spare* of any file, its kept former version. Elsewhere a reader may still hold pages of that.
    fn follow_readers(&mut self) {
        let zones: Zones = self.services_without_readers().collect();
        if zones != self.order.services.without_readers {
            self.order.services.without_readers = zones.clone();
            self.out.push_back(Outgoing::Content(ContentCommand::WithoutReaders(zones)));
        }
    }

    /// Tells the watcher where the services are, and whether to report only their changes. That is so while the outbox
    /// is full: other changes wait in the watcher then, and those of services must not wait behind them.
    pub(in crate::engine) fn focus_watcher(&mut self) {
        // `takes_sightings` is also false while a start replays the log (before `is_live`). Then even the sightings of
        // services have to wait, since there is no current agreed picture to compare them with.
        let is_full = self.is_live() && !self.takes_sightings();
        let work = &mut self.order.services;
        let focus = WatchFocus {
            zones: work.zones.clone(),
            // Without services, the watcher would have nothing to report in that mode.
            is_exclusive: is_full && !work.zones.is_empty(),
        };
        if std::mem::take(&mut work.is_focus_refused) || focus != work.focus {
            work.focus = focus.clone();
            self.out.push_back(Outgoing::Watch(WatchRequest::Focus(focus)));
        }
    }

    /// The zone of a row. One that was moved into or out of a service counts as the service's. Either move changes the
    /// service's directory, so the service's later changes must not overtake it.
    pub(in crate::engine) fn zone_of_row(&self, id: LocalId) -> Result<Zone, Fatal> {
        if self.order.services.zones.is_empty() {
            return Ok(Zone::Folder);
        }
        let logged = self.file_of(id)?.map_or(Ok(None), |file| self.index.path_of(file))?;
        Ok(self.zone_among([self.path_of_row(id)?, logged]))
    }

    /// The zone of a file of the log. One that was moved into or out of a service counts as the service's.
    pub(in crate::engine) fn zone_of_file(&self, id: FileId) -> Result<Zone, Fatal> {
        if self.order.services.zones.is_empty() {
            return Ok(Zone::Folder);
        }
        let here = self.row_of(id)?.map_or(Ok(None), |row| self.path_of_row(row))?;
        Ok(self.zone_among([self.index.path_of(id)?, here]))
    }

    /// The service that has one of these paths, or else the whole folder.
    fn zone_among(&self, paths: [Option<RelPath>; 2]) -> Zone {
        let mut zones = paths.into_iter().flatten().map(|path| self.order.services.zones.at(&path));
        zones.find(|zone| zone.is_service()).unwrap_or_default()
    }

    /// Remembers the zone of a row that has a change to send.
    pub(in crate::engine) fn note_zone(&mut self, id: LocalId) -> Result<(), Fatal> {
        match self.zone_of_row(id)? {
            Zone::Folder => self.order.services.rows.remove(&id),
            zone @ Zone::Service(_) => self.order.services.rows.insert(id, zone),
        };
        Ok(())
    }

    /// The row of a directory has changed. If it was moved, it may have taken pending work into another zone.
    pub(in crate::engine) fn note_zone_crossing(
        &mut self,
        before: &Placed,
        now: &Placed,
    ) -> Result<(), Fatal> {
        let zones = &self.order.services.zones;
        if zones.is_empty() || (before.parent, &before.name) == (now.parent, &now.name) {
            return Ok(());
        }
        let zone = |row: &Placed| -> Result<_, Fatal> {
            Ok(self.path_of_row(row.parent)?.map(|directory| zones.at(&directory.join(&row.name))))
        };
        // Only the zone of the directory itself is compared. The move of one above a service does not count, so the
        // pending rows below it keep their zones until they are noted again. For a file that the log has in the
        // service, a new look-up would give the same zone anyway until the move is committed (`zone_of_row`).
        let has_crossed = zone(before)? != zone(now)?;
        self.order.services.is_outdated |= has_crossed;
        Ok(())
    }

    /// Looks up the zones of all pending work, if they may have changed.
    pub(super) fn update_zones(&mut self) -> Result<(), Fatal> {
        if !std::mem::take(&mut self.order.services.is_outdated) {
            return Ok(());
        }
        for id in self.pending.ids().collect::<Vec<_>>() {
            self.note_zone(id)?;
        }
        // These are all files whose contents this host lacks.
        for id in self.order.coming_in.up_to(u64::MAX).collect::<Vec<_>>() {
            self.comes_in(id)?;
        }
        // These are the changes under `order=strict` that wait to be placed.
        for (id, entry) in self.order.strict.entries().collect::<Vec<_>>() {
            let zone = self.zone_of_file(id)?;
            self.order.strict.enter(id, entry, zone);
        }
        Ok(())
    }

    /// Prepares a proposal. Returns the queued rows of each service that may go ahead of the others, in order. The
    /// service with the fewest is first, so that a burst in one service does not crowd out the others.
    pub(in crate::engine) fn service_queues(&mut self) -> Result<Vec<ZoneRows>, Fatal> {
        self.update_zones()?;
        let work = &mut self.order.services;
        let pending = &self.pending;
        work.rows.retain(|id, _| pending.is_unsettled(*id));
        work.behind_parents.clear();
        let mut queues = BTreeMap::<_, Vec<_>>::new();
        for (id, zone) in work.rows.iter().filter(|(id, _)| pending.is_queued(**id)) {
            queues.entry(*zone).or_default().push(*id);
        }
        let mut free = Vec::new();
        for (zone, mut rows) in queues {
            let top = self.resolve_local(&self.order.services.zones.directory(zone))?;
            let parents = top.map_or(Ok(Vec::new()), |top| self.rows_above(top))?;
            if parents.iter().any(|id| self.pending.is_queued(*id)) {
                // A change of a directory above may make the service's files private, so they stay behind it. Only a
                // queued change counts: it is about to be proposed, while any other could hold the service up for an
                // unknown time.
                self.order.services.behind_parents.insert(zone);
            } else {
                self.pending.sort_as_queued(&mut rows);
                free.push(ZoneRows { zone, rows });
            }
        }
        free.sort_by_key(|queue| queue.rows.len());
        Ok(free)
    }
}
