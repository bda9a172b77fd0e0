//! How far the copies of a service's data are behind.
//!
//! A host says which entry of the log is the first that its folder lacks. The writer says how old the changes of each
//! entry are, and how old those are that it has not sent. Only indices and ages travel, so no clocks are compared.

use serde::{Deserialize, Serialize};

use crate::cuts::CutStatus;
use crate::name::RelPath;
use crate::why::cut_to;

/// A lag from this length on is a problem.
pub const LONG_LAG_MS: u64 = 60_000;
/// The same for a writer with patches. It is the loss that the manual promises.
pub const PROMISED_LAG_MS: u64 = 15_000;
/// The report of a node counts for so long. On a full link, its answers come late.
pub const REPORT_VALID_MS: u64 = 30_000;
/// The most open files that are named for one service.
pub const OPEN_NAMED_MAX: usize = 8;
/// The longest name of one, in bytes.
const NAME_BYTES_MAX: usize = 512;
/// The most bytes that a node reports about all services.
const REPORT_BYTES_MAX: usize = 48 * 1024;

/// Whether a long lag is over. One that only swings with the versions of a file keeps half of its peak.
#[must_use]
pub fn has_recovered(lag_ms: u64, limit_ms: u64) -> bool {
    lag_ms < limit_ms / 3
}

/// What one node knows about the data of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceProgress {
    /// The service's directory.
    #[serde(with = "crate::json_path::required")]
    pub directory: RelPath,
    /// The node's folder shows all changes of that directory up to this entry.
    pub shown_index: u64,
    /// The age of the oldest change that it lacks, as far as it knows. On the writer: that the log lacks.
    pub lag_ms: u64,
    /// Whether that lag was long, and has not recovered since.
    pub is_lagging: bool,
    /// What only the writer knows.
    pub writer: Option<WriterProgress>,
}

/// What the writer of a service knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriterProgress {
    /// The ages of the committed changes, the oldest first.
    pub commits: Vec<CommitAge>,
    /// The number of files that stay open after a write, without SQLite databases.
    pub open_count: u64,
    /// The first of their paths.
    pub open_files: Vec<String>,
    /// Its cuts, unless they are off.
    pub cuts: Option<CutStatus>,
}

/// The age of the oldest change in a run of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitAge {
    /// The last of these entries.
    pub index: u64,
    /// In milliseconds.
    pub age_ms: u64,
}

impl WriterProgress {
    /// The age of the oldest change that was committed after an entry.
    #[must_use]
    pub fn age_after(&self, index: u64) -> Option<u64> {
        self.commits.iter().find(|it| it.index > index).map(|it| it.age_ms)
    }
}

impl ServiceProgress {
    /// The age of the oldest change that this node lacks, given the report of the writer.
    #[must_use]
    pub fn behind_ms(&self, writer: &Self) -> u64 {
        let committed = writer.writer.as_ref().and_then(|it| it.age_after(self.shown_index));
        committed.unwrap_or(0).max(writer.lag_ms).max(self.lag_ms)
    }

    /// Whether its lag is a problem.
    #[must_use]
    pub fn is_problem(&self) -> bool {
        self.is_lagging || self.lag_ms >= LONG_LAG_MS
    }
}

/// Limits the size of a node's report.
pub(crate) fn bound(services: &mut Vec<ServiceProgress>) {
    let mut bytes = 0;
    services.retain_mut(|service| {
        if let Some(WriterProgress { open_files, cuts, .. }) = &mut service.writer {
            // Names must not crowd out the figures of later services.
            for names in cuts.iter_mut().map(|it| &mut it.files).chain([open_files]) {
                names.truncate(if bytes < REPORT_BYTES_MAX / 2 { OPEN_NAMED_MAX } else { 0 });
                for name in names {
                    cut_to(name, NAME_BYTES_MAX);
                }
            }
        }
        bytes += postcard::to_vec(service).map_or(0, |it| it.len());
        bytes <= REPORT_BYTES_MAX
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::services::SERVICES_MAX;

    #[test]
    fn long_names_are_cut_before_any_service_is() {
        let open_files = vec!["ä".repeat(NAME_BYTES_MAX); 2 * OPEN_NAMED_MAX];
        let cuts = Some(CutStatus { files: open_files.clone(), ..CutStatus::default() });
        let writer = Some(WriterProgress { open_files, cuts, ..WriterProgress::default() });
        let mut all = vec![ServiceProgress { writer, ..ServiceProgress::default() }; SERVICES_MAX];
        bound(&mut all);
        assert_eq!(all.len(), SERVICES_MAX);
        assert!(postcard::to_vec(&all).unwrap().len() <= REPORT_BYTES_MAX);
    }
}
