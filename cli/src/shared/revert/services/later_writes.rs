//! Names the later writes of a service that a return to an earlier cut discards.

use std::fmt;

use pickbox_client::Session;
use pickbox_restore::whole::WholeDirectory;
use pickbox_restore::{Plan, Verb};
use pickbox_types::record::Body;

use crate::shared::revert::summary::counted;

/// How many files of each kind of later write are named.
const NAMED_MAX: usize = 10;

/// The files with such writes. It is shown as their number, and a list below that.
pub(crate) struct LaterWrites {
    count: usize,
    lines: Vec<String>,
}

impl LaterWrites {
    /// Those that a plan discards in a directory; `None` if there are none.
    pub(crate) fn of(
        session: &Session,
        directory: WholeDirectory<'_>,
        plan: &Plan,
    ) -> Option<Self> {
        let mut lost = directory.changes(plan);
        lost.retain(|it| it.verb != Verb::Create && it.data.body != Body::Directory);
        let mut lines = Vec::new();
        // Each kind has its own limit, so that many new files do not hide a changed database.
        for (verb, what) in [
            (Verb::Replace, "changed"),
            (Verb::Remove, "added"),
            (Verb::Rename, "renamed"),
            (Verb::Adjust, "given other attributes"),
        ] {
            let paths = lost
                .iter()
                .filter(|it| it.verb == verb)
                .map(|it| it.from.as_ref().unwrap_or(&it.path));
            let more = paths.clone().count().saturating_sub(NAMED_MAX);
            lines.extend(
                paths.take(NAMED_MAX).map(|it| format!("  {} ({what} later)", session.name(it))),
            );
            lines.extend((more > 0).then(|| format!("  and {more} more that were {what} later")));
        }
        (!lost.is_empty()).then_some(Self { count: lost.len(), lines })
    }
}

impl fmt::Display for LaterWrites {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:\n{}", counted(self.count, "file", "files"), self.lines.join("\n"))
    }
}
