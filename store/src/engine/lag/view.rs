//! All that the measurement of lag can read of the rest of the host. The engine implements it, and so do the tests,
//! which therefore need no engine.
//!
//! The *lag* of a service is the age of the oldest change that the log lacks (on its writer) or that the folder lacks
//! (on any other host).

use pickbox_types::cuts::CutStatus;
use pickbox_types::name::RelPath;
use pickbox_types::record::FileId;
use pickbox_types::service_lag::ServiceProgress;

use crate::contents::Ticket;
use crate::engine::fatal::Fatal;
use crate::placed::LocalId;

/// The last entry that was applied, and the time in milliseconds of this run.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::engine) struct Moment {
    pub(in crate::engine) index: u64,
    pub(in crate::engine) ms: u64,
}

/// A service that the rules name.
#[derive(Debug)]
pub(in crate::engine) struct Service {
    pub(in crate::engine) directory: RelPath,
    /// If this host is its writer: since when, in milliseconds since 1970. The time is not used for the lag. It is
    /// passed on to the watcher, which looks for open files that the service has written, and passes over those last
    /// modified before then.
    pub(in crate::engine) own_since_ms: Option<u64>,
}

/// What carries a change of a row to the log. It tells when the version on its way was read: once that is committed,
/// only later changes still count as lag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Carrier {
    /// No version is on its way.
    NothingYet,
    /// The proposal in flight.
    Proposal,
    /// The offer of a *snapshot*: a copy of a file that keeps changing. Another ticket means a newer copy.
    Snapshot(Ticket),
    /// A snapshot whose offer has ended. The file may have later changes, so the row counts as unsent until it is
    /// compared with the copy, and the snapshot is dropped.
    EndedSnapshot,
}

/// Reads the pending work, the cuts and the reports of other hosts.
pub(in crate::engine) trait LagView {
    fn now(&self) -> Moment;

    /// `None` if the log lacks no change of the row.
    fn carrier_of(&self, id: LocalId) -> Result<Option<Carrier>, Fatal>;
    /// The paths of a row on this disk and in the log. After a rename they differ, and may be in two services.
    fn paths_of_row(&self, id: LocalId) -> Result<Vec<RelPath>, Fatal>;

    /// Whether the folder lacks the log's version of a file.
    fn lacks(&self, file: FileId) -> bool;
    /// The number of files whose version in the log the folder lacks, or more. It only tells when a sweep pays.
    fn lacking_count(&self) -> usize;
    /// Whether the start has found all files that the folder lacks. Before that, none may count as placed.
    fn knows_all_lacking(&self) -> bool;
    /// Calls `visit` for each file that the folder lacks, with its paths and the entry of its newest version.
    fn visit_lacking(&self, visit: &mut dyn FnMut(FileId, &[RelPath], u64)) -> Result<(), Fatal>;

    /// Since when a directory has changes that no cut has brought into the log. With cuts, its rows have no pending
    /// work.
    fn uncut_since_ms(&self, directory: &RelPath) -> Option<u64>;
    /// How the cuts of a service that this host writes are getting on.
    fn cut_status(&self, directory: &RelPath) -> Option<CutStatus>;
    /// Whether a directory is sent in cuts, and those may have patches. The manual then promises a shorter lag, so a
    /// lower limit decides whether the lag is a problem.
    fn sends_patches(&self, directory: &RelPath) -> bool;
    /// The last report of a service's writer, if it is recent. Only the writer knows when its changes were made.
    fn report_of_writer(&self, directory: &RelPath) -> Option<&ServiceProgress>;
}
