//! Versions of files as the rows of a table.

use std::collections::HashSet;

use pickbox_admin::node::{VersionReport, VersionState};
use pickbox_base::text::output::say;
use pickbox_base::text::time_text;

use crate::shared::history::times::Times;

/// The columns of a list of versions.
pub(crate) const VERSION_HEAD: [&str; 7] =
    ["VERSION", "CHANGE", "NODE", "SIZE", "STATE", "TIME", "SHA256"];

/// Says that a list of so many versions is not complete.
pub(crate) fn say_older(count: usize) {
    say(format_args!("pickbox: there are older versions too; only the newest {count} are listed."));
}

/// The cells under [`VERSION_HEAD`].
pub(crate) fn version_row(version: &VersionReport, time: String) -> Vec<String> {
    let state = match version.state {
        VersionState::Current => "current",
        VersionState::Kept => "kept",
        // A deletion is a line of its own, and has no bytes.
        VersionState::Gone if version.change == "delete" => "-",
        VersionState::Gone => "not here",
    };
    vec![
        format!("{}@{}", version.path, version.index),
        version.change.clone(),
        version.node_id.clone(),
        version.size.map_or("-".to_owned(), |size| size.to_string()),
        state.to_owned(),
        time,
        version.sha256.clone().unwrap_or_else(|| "-".to_owned()),
    ]
}

/// The time of each version, the newest first, as `pickbox restore --at` understands it. A version that was
/// replaced within its second gets milliseconds, since that second alone means the newer one.
pub(crate) fn shown_times(versions: &[VersionReport]) -> Vec<String> {
    let (times, mut seconds) = (Times::of(versions), HashSet::new());
    let shown = |version: &VersionReport| {
        if version.wall_ms.is_none() && version.mtime.is_none() {
            return "-".to_owned();
        }
        let ms = times.made_ms(version);
        let is_newest = seconds.insert((version.path.clone(), ms / 1000));
        if is_newest { time_text::local(ms) } else { time_text::local_exact(ms) }
    };
    versions.iter().map(shown).collect()
}
