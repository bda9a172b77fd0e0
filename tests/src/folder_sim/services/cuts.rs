//! The seeds in which the supervisors pause the service for cuts.
//!
//! The service then also runs a `workload`, whose files fit together only at one moment. Its `timeline` has each state of
//! the directory, and the `judge` compares the log, each flush, each start and each restore with that.

pub(super) mod database;
mod deeds;
mod fall_back;
mod faults;
mod judge;
mod pauses;
mod state;
mod timeline;
mod trials;
mod workload;

pub(super) use self::judge::CutJudge;
pub(super) use self::pauses::{Freezer, PauseFault, Pauser, Processes};
pub(super) use self::workload::STORE;
pub(in crate::folder_sim) use self::workload::Workload;

/// What a run counts of this.
pub(super) fn kinds() -> impl Iterator<Item = &'static str> {
    let deeds = deeds::DEEDS.into_iter().map(|deed| deed.kind);
    let faults = faults::FAULTS.into_iter().map(|(kind, _)| kind);
    deeds
        .chain(faults)
        .chain(database::KINDS)
        .chain(judge::KINDS)
        .chain(trials::KINDS)
        .chain([fall_back::KIND])
}
