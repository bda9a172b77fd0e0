//! What the cluster knows of each service: its name, its directory and its state, but never a command.
//!
//! The lock and the rule `writer` keep a service safe without these records. The records tell the standbys whose turn it
//! is, carry the admin's orders to the supervisors, and let the status say how a service has fared.

mod attributes;
mod change;
mod lost;
mod maintenance;
mod parts;
mod readers;
mod record;
mod settings;
mod takeover;
#[cfg(test)]
mod tests;
mod whole_cut;

use std::collections::BTreeMap;

use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use crate::level::Level;
use crate::locks::Locks;
use crate::name::RelPath;
use crate::rules::RuleSet;
use crate::turnover::HostFate;

pub use self::attributes::{
    ATTRIBUTE_NAMES_MAX, AttributeFinding, AttributeReport, AttributeReports, accepting_command,
};
pub use self::change::{ServiceAction, ServiceChange, ServiceRefusal, TurnReport};
pub use self::lost::{LostAction, LostReport, LostRequest, LostTurn};
pub use self::maintenance::{MAINTENANCE_MAX, Maintenance, MaintenanceStep, Maintenances};
pub use self::parts::{
    Ailment, HostCondition, ListedService, NOTICE_BYTES_MAX, Notice, ServiceDetails, ServiceParts,
    TurnDetails,
};
pub use self::readers::Readers;
pub use self::record::{
    CutRun, HostTrouble, MoveFailure, ServiceOrder, ServiceRecord, ServiceState, Turn, TurnEnd,
    TurnPhase,
};
pub use self::settings::{
    DifferenceKind, Fingerprint, SETTINGS_NAMES_MAX, SETTINGS_TAGS_MAX, SettingsDifference,
    SettingsFinding, SettingsHints, SettingsReports,
};
pub use self::takeover::Takeover;
pub use self::whole_cut::{WholeCut, stays_inside};

/// The most services that `pickbox service add` puts into one folder.
pub const SERVICES_MAX: usize = 100;
/// The most bytes of all records. A service for which there is no room runs without one.
pub const SERVICES_BYTES_MAX: usize = 88 * 1024;
/// The longest name of a service.
pub const SERVICE_NAME_BYTES_MAX: usize = 128;

/// Whether a service may have this name. These are the characters of a systemd unit.
#[must_use]
pub fn is_service_name(name: &str) -> bool {
    (1..=SERVICE_NAME_BYTES_MAX).contains(&name.len())
        && !name.starts_with(['-', '.'])
        && name.chars().all(|it| it.is_ascii_alphanumeric() || ":-_.@\\".contains(it))
}

/// The entry of the log that changes a record.
#[derive(Clone, Copy, Debug)]
pub struct ServiceEntry<'a> {
    /// The name of the node that has proposed it.
    pub node: &'a str,
    /// Its index.
    pub index: Index,
    /// Its time, in milliseconds since 1970.
    pub wall_ms: u64,
}

/// The services of a folder, the oldest first. The state row has their details and their maintenance apart from the
/// records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Services(
    Vec<ServiceRecord>,
    #[serde(skip)] BTreeMap<RelPath, ServiceDetails>,
    #[serde(skip)] Maintenances,
);

impl Services {
    /// The details of the services that have any, by directory.
    #[must_use]
    pub fn details(&self) -> &BTreeMap<RelPath, ServiceDetails> {
        &self.1
    }

    /// Completes records that were decoded.
    pub fn set_details(&mut self, details: BTreeMap<RelPath, ServiceDetails>) {
        self.1 = details;
    }

    /// The maintenance of the services that are in one.
    #[must_use]
    pub fn maintenances(&self) -> &Maintenances {
        &self.2
    }

    /// Completes records that were decoded.
    pub fn set_maintenances(&mut self, all: Maintenances) {
        self.2 = all;
    }

    /// The reports on attributes of the services that have any, by directory.
    #[must_use]
    pub fn attributes(&self) -> BTreeMap<&RelPath, &AttributeReports> {
        let all = self.1.iter().map(|(directory, it)| (directory, &it.attributes));
        all.filter(|(_, it)| **it != AttributeReports::default()).collect()
    }

    /// Completes details that were decoded.
    pub fn set_attributes(&mut self, all: BTreeMap<RelPath, AttributeReports>) {
        for (directory, reports) in all {
            self.1.entry(directory).or_default().attributes = reports;
        }
    }

    /// The reports on settings of the services that have any, by directory.
    #[must_use]
    pub fn settings(&self) -> BTreeMap<&RelPath, &SettingsReports> {
        let all = self.1.iter().map(|(directory, it)| (directory, &it.settings));
        all.filter(|(_, it)| **it != SettingsReports::default()).collect()
    }

    /// Completes details that were decoded.
    pub fn set_settings(&mut self, all: BTreeMap<RelPath, SettingsReports>) {
        for (directory, reports) in all {
            self.1.entry(directory).or_default().settings = reports;
        }
    }

    /// Takes up what a host has found in the directory of a service.
    ///
    /// # Errors
    /// If the service does not exist, or the finding does not fit. Nothing is changed then.
    pub fn report_attributes(
        &mut self,
        directory: &RelPath,
        node: &str,
        finding: Option<&AttributeFinding>,
        rules: &RuleSet,
        level: Level,
    ) -> Result<(), ServiceRefusal> {
        let writer = rules.writers().find(|(path, _)| path == directory);
        let (_, writer) =
            writer.filter(|_| self.at(directory).is_some()).ok_or(ServiceRefusal::NoSuchService)?;
        let mut grown = self.clone();
        grown.1.entry(directory.clone()).or_default().attributes.report(
            node,
            finding,
            &writer.node,
        );
        grown.attributes_follow(rules, level);
        grown.drop_outdated();
        grown.fits().then(|| *self = grown).ok_or(ServiceRefusal::TooMany)
    }

    /// A service that gets another writer has lost the attributes of the former one, unless the rules accept that.
    fn attributes_follow(&mut self, rules: &RuleSet, level: Level) {
        for (directory, writer) in rules.writers() {
            let Some(details) = self.1.get_mut(&directory) else { continue };
            if rules.reports_attributes(&directory, level) {
                details.attributes.leave(|node| node != writer.node);
            } else {
                details.attributes = AttributeReports::default();
            }
        }
    }

    /// All records, with their details.
    #[must_use]
    pub fn listed(&self) -> Vec<ListedService> {
        let details = |it: &ServiceRecord| self.1.get(&it.directory).cloned().unwrap_or_default();
        let listed = |it: &ServiceRecord| ListedService {
            record: it.clone(),
            details: details(it),
            maintenance: self.2.of(it),
        };
        self.0.iter().map(listed).collect()
    }

    /// All records.
    #[must_use]
    pub fn all(&self) -> &[ServiceRecord] {
        &self.0
    }

    /// The record of the service that has this directory.
    #[must_use]
    pub fn at(&self, directory: &RelPath) -> Option<&ServiceRecord> {
        self.0.iter().find(|it| it.directory == *directory)
    }

    /// The position of the service whose directory has this path.
    #[must_use]
    pub fn position_above(&self, path: &RelPath) -> Option<usize> {
        self.0.iter().position(|it| path.is_within(&it.directory))
    }

    /// Whether a path is in a service whose past consists of cuts.
    #[must_use]
    pub fn has_cuts_above(&self, path: &RelPath) -> bool {
        self.0.iter().any(|it| path.is_within(&it.directory) && it.uses_cuts())
    }

    /// The time of the last cut of the service whose directory has this path, if the level keeps that.
    #[must_use]
    pub fn last_cut_ms_above(&self, path: &RelPath) -> Option<u64> {
        let (_, details) = self.1.iter().find(|(directory, _)| path.is_within(directory))?;
        details.turns.iter().filter_map(|it| it.last_cut_ms).max()
    }

    /// Whether the records are within their limit.
    #[must_use]
    pub fn fits(&self) -> bool {
        // No details and no reports must take no room, or this would differ from former versions. Each count is one byte.
        postcard::to_vec(&(self, &self.1, self.attributes(), &self.2, self.settings()))
            .is_ok_and(|it| it.len() <= SERVICES_BYTES_MAX + 4)
    }

    /// Takes up changed rules: a claim begins a turn, and a service ends with its rule.
    pub fn follow_rules(&mut self, rules: &RuleSet, level: Level, wall_ms: u64) {
        let writers: Vec<_> = rules.writers().collect();
        for (directory, writer) in &writers {
            if writer.lock.is_some() && self.at(directory).is_none() {
                self.0.push(ServiceRecord::new(directory.clone()));
            }
        }
        self.0.retain_mut(|record| {
            let writer = writers.iter().find(|(path, _)| *path == record.directory);
            record.follow_writer(writer.map(|(_, writer)| *writer), wall_ms)
        });
        self.attributes_follow(rules, level);
        self.trim();
    }

    /// Takes up changed locks. A turn whose lock is gone ends as `end`.
    pub fn follow_locks(&mut self, locks: &Locks, end: TurnEnd, entry: ServiceEntry<'_>) {
        let mut has_grown = false;
        for record in &mut self.0 {
            match record.running().map(|turn| locks.get(turn.token)) {
                Some(None) => {
                    record.end_turn(end, entry.wall_ms);
                    has_grown = true;
                }
                Some(Some(lock)) if lock.renewed == entry.index => record.renew(entry.wall_ms),
                _ => {}
            }
        }
        if has_grown {
            self.trim();
        }
    }

    /// A cut of this directory has taken effect.
    pub fn note_cut(&mut self, directory: &RelPath, index: Index) {
        if self
            .0
            .iter_mut()
            .find(|it| it.directory == *directory)
            .is_some_and(|it| it.note_cut(index))
        {
            self.trim();
        }
    }

    /// The same from level 11 on, which also keeps the time of the cut.
    pub fn note_cut_time(&mut self, directory: &RelPath, wall_ms: u64) {
        let Some(token) = self.at(directory).and_then(|it| Some(it.turns.last()?.token)) else {
            return;
        };
        let details = self.1.entry(directory.clone()).or_default().turn_mut(token);
        let former = details.last_cut_ms.replace(wall_ms);
        // Only a longer number needs more room.
        if former.map(u64::checked_ilog2) != Some(wall_ms.checked_ilog2()) {
            self.trim();
        }
    }

    /// A service has returned to the cut of this time, so the later ones no longer count as having survived.
    pub fn note_fall_back(&mut self, directory: &RelPath, wall_ms: u64) {
        for turn in self.1.get_mut(directory).into_iter().flat_map(|it| &mut it.turns) {
            turn.last_cut_ms = turn.last_cut_ms.map(|ms| ms.min(wall_ms));
        }
    }

    /// The daemon of a node has started.
    pub fn note_restart(&mut self, node: &str) {
        for record in self.0.iter_mut().filter(|it| it.unsent().is_some()) {
            record.restarted.insert(node.to_owned());
        }
        self.trim();
    }

    /// Takes up a change of the members.
    pub fn follow_members(&mut self, fate: impl Fn(&str) -> HostFate) {
        for record in &mut self.0 {
            record.follow_members(&fate);
        }
        for details in self.1.values_mut() {
            details.notices.retain(|node, _| matches!(fate(node), HostFate::Stays));
            details.conditions.retain(|node, _| matches!(fate(node), HostFate::Stays));
            details.attributes.leave(|node| fate(node) != HostFate::Stays);
            details.settings.forget(|node| fate(node) != HostFate::Stays);
        }
        self.trim();
    }

    /// Applies an order of the admin, or a report of a host.
    ///
    /// # Errors
    /// If the service does not exist, or is in a state that does not allow it. Nothing is changed then.
    pub fn apply(
        &mut self,
        change: &ServiceChange,
        entry: ServiceEntry<'_>,
    ) -> Result<(), ServiceRefusal> {
        let ServiceChange { directory, action } = change;
        let name = match action {
            ServiceAction::Add(name) => {
                self.check_name(name, directory)?;
                self.make_record(directory, entry.node)?;
                Some(name)
            }
            ServiceAction::Stand { name: Some(name), .. } => {
                self.check_name(name, directory).is_ok().then_some(name)
            }
            _ => None,
        };
        let record = self.0.iter_mut().find(|it| it.directory == *directory);
        let record = record.ok_or(ServiceRefusal::NoSuchService)?;
        record.apply(action, entry)?;
        record.name = record.name.take().or_else(|| name.cloned());
        if action.level() == Level::DEFAULTS || matches!(action, ServiceAction::Settings(_)) {
            self.change_details(change, entry.node)?;
        }
        if let ServiceAction::Maintain(step) = action {
            self.change_maintenance(directory, *step, entry)?;
        }
        if let (ServiceAction::Start, Some(details)) = (action, self.1.get_mut(directory)) {
            details.attributes.dropped = None;
        }
        self.trim();
        Ok(())
    }

    /// What does not fit is refused, so it costs no other record anything.
    fn change_details(&mut self, change: &ServiceChange, node: &str) -> Result<(), ServiceRefusal> {
        let mut grown = self.clone();
        let details = grown.1.entry(change.directory.clone()).or_default();
        match &change.action {
            ServiceAction::Define(parts) => details.parts = ServiceParts::clone(parts),
            ServiceAction::Notice(Some(it)) => {
                details.notices.insert(node.to_owned(), it.clone());
            }
            ServiceAction::Condition(it) => {
                details.conditions.insert(node.to_owned(), HostCondition::clone(it));
            }
            ServiceAction::Settings(it) => {
                details.settings.report(node, SettingsFinding::clone(it));
            }
            _ => _ = details.notices.remove(node),
        }
        grown.drop_outdated();
        grown.fits().then(|| *self = grown).ok_or(ServiceRefusal::TooMany)
    }

    /// The same for its maintenance.
    fn change_maintenance(
        &mut self,
        directory: &RelPath,
        step: MaintenanceStep,
        entry: ServiceEntry<'_>,
    ) -> Result<(), ServiceRefusal> {
        let record = self.at(directory).ok_or(ServiceRefusal::NoSuchService)?;
        let mut grown = self.clone();
        grown.2.apply(step, record, entry.index, entry.wall_ms)?;
        grown.fits().then(|| *self = grown).ok_or(ServiceRefusal::TooMany)
    }

    fn drop_outdated(&mut self) {
        let Self(records, details, maintenances) = self;
        maintenances.follow(records);
        records.retain(|it| it.order != ServiceOrder::Removed || !it.hosts.is_empty());
        details.retain(|directory, details| {
            let is_it = |it: &&ServiceRecord| {
                it.directory == *directory && it.order != ServiceOrder::Removed
            };
            records.iter().find(is_it).is_some_and(|it| details.follow(it))
        });
    }

    fn check_name(&self, name: &str, directory: &RelPath) -> Result<(), ServiceRefusal> {
        if !is_service_name(name) {
            return Err(ServiceRefusal::BadName);
        }
        let mut present = self.0.iter().filter(|it| it.order != ServiceOrder::Removed);
        let clashes = |it: &ServiceRecord| {
            it.name.as_ref().is_some_and(|other| (other == name) != (it.directory == *directory))
        };
        if present.any(clashes) { Err(ServiceRefusal::NameTaken) } else { Ok(()) }
    }

    fn make_record(&mut self, directory: &RelPath, node: &str) -> Result<(), ServiceRefusal> {
        if self.at(directory).is_some_and(|it| it.order != ServiceOrder::Removed) {
            return Ok(());
        }
        let mut grown = self.clone();
        grown.0.retain(|it| it.directory != *directory);
        let order = ServiceOrder::Adding(node.to_owned());
        grown.0.push(ServiceRecord { order, ..ServiceRecord::new(directory.clone()) });
        if grown.0.len() > SERVICES_MAX || !grown.fits() {
            return Err(ServiceRefusal::TooMany);
        }
        *self = grown;
        Ok(())
    }

    /// Drops the records that no host needs any more. If room is short, notices, reports and past turns go first, and then the
    /// newest records.
    fn trim(&mut self) {
        self.drop_outdated();
        if !self.fits() {
            self.1.values_mut().for_each(|it| it.settings.drop_hints());
        }
        if !self.fits() {
            self.1.values_mut().for_each(|it| it.settings = SettingsReports::default());
            self.1.values_mut().for_each(|it| it.notices.clear());
            self.1.values_mut().for_each(|it| it.turns.clear());
            self.1.values_mut().for_each(|it| it.attributes = AttributeReports::default());
            self.drop_outdated();
            for record in &mut self.0 {
                record.cut_runs.clear();
                record.turns.drain(..record.turns.len().saturating_sub(1));
            }
            while !self.fits() && self.0.pop().is_some() {
                self.drop_outdated();
            }
        }
    }
}
