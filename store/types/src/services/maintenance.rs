//! Maintenance: a limited time in which a failing check or a stopped part neither restarts nor moves a service.
//!
//! The admin orders it, and the supervisor of the writer confirms it, keeps its time and ends it. So no two clocks are
//! compared. It belongs to one turn: the next writer starts the whole service, and watches it as usual.

use std::collections::BTreeMap;
use std::time::Duration;

use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use super::{ServiceOrder, ServiceRecord, ServiceRefusal};

/// The longest maintenance that one order can ask for.
pub const MAINTENANCE_MAX: Duration = Duration::from_hours(24);

/// What happens to the maintenance of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MaintenanceStep {
    /// The admin wants it for so many milliseconds from now. This replaces the time of an earlier order.
    Begin(u64),
    /// The admin ends it.
    End,
    /// The writer obeys the order in the entry with this index.
    Obeyed(Index),
    /// The time of the order in the entry with this index is over.
    Expired(Index),
}

/// The maintenance of a running service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenance {
    /// The entry of the latest order.
    pub order: Index,
    /// The time that this order asks for, in milliseconds.
    pub length_ms: u64,
    /// Whether the writer has confirmed this order.
    pub is_obeyed: bool,
    /// When it ends, in milliseconds since 1970. `None` until the writer has confirmed an order. It is only shown.
    pub until_ms: Option<u64>,
}

/// The maintenance of all services of a folder, by the token of the turn.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenances(BTreeMap<Index, Maintenance>);

impl Maintenances {
    /// That of a service.
    pub(super) fn of(&self, record: &ServiceRecord) -> Option<Maintenance> {
        self.0.get(&record.running()?.token).copied()
    }

    /// Applies the entry with this index and time.
    pub(super) fn apply(
        &mut self,
        step: MaintenanceStep,
        record: &ServiceRecord,
        index: Index,
        wall_ms: u64,
    ) -> Result<(), ServiceRefusal> {
        let token = record.running().map(|turn| turn.token);
        let stays = record.order == ServiceOrder::Run;
        let current = token.and_then(|it| self.0.get_mut(&it));
        match (step, token, current) {
            (MaintenanceStep::Begin(length_ms), Some(token), current) if stays => {
                let until_ms = current.and_then(|it| it.until_ms);
                let ordered = Maintenance { order: index, length_ms, is_obeyed: false, until_ms };
                self.0.insert(token, ordered);
            }
            (MaintenanceStep::Begin(_), ..) => {
                return Err(record.order.bar().unwrap_or(ServiceRefusal::NotRunning));
            }
            // A handover that was ordered just before would break the promise of a confirmation.
            (MaintenanceStep::Obeyed(order), _, Some(it))
                if stays && it.order == order && !it.is_obeyed =>
            {
                it.is_obeyed = true;
                it.until_ms = Some(wall_ms.saturating_add(it.length_ms));
            }
            (MaintenanceStep::Expired(order), Some(token), Some(it)) if it.order == order => {
                self.0.remove(&token);
            }
            (MaintenanceStep::End, Some(token), _) => _ = self.0.remove(&token),
            // It is repeated, or a later order or the end of the turn has outdated it.
            _ => {}
        }
        Ok(())
    }

    /// Drops those whose turns have ended.
    pub(super) fn follow(&mut self, records: &[ServiceRecord]) {
        let running = || records.iter().filter_map(ServiceRecord::running);
        self.0.retain(|token, _| running().any(|turn| turn.token == *token));
    }
}
