//! The times of the entries that a list of versions names.

use std::collections::BTreeMap;

use pickbox_admin::node::VersionReport;

/// When entries were made, as far as the lines tell.
pub(crate) struct Times(BTreeMap<u64, u64>);

impl Times {
    pub(crate) fn of(lines: &[VersionReport]) -> Self {
        Self(lines.iter().filter_map(|line| Some((line.index, line.wall_ms?))).collect())
    }

    /// If the time was not recorded, it is when the file was modified, but not before an earlier entry or after
    /// a later one.
    pub(crate) fn made_ms(&self, line: &VersionReport) -> u64 {
        if let Some(ms) = line.wall_ms.or_else(|| self.0.get(&line.index).copied()) {
            return ms;
        }
        let modified = line.mtime.and_then(|secs| u64::try_from(secs).ok()).unwrap_or(0);
        let earlier = self.0.range(..line.index).next_back().map_or(0, |(_, ms)| *ms);
        let later = self.0.range(line.index..).next().map_or(u64::MAX, |(_, ms)| *ms);
        modified.saturating_mul(1000).max(earlier).min(later)
    }
}
