//! The present and the displaced versions below a directory, for `pickbox log` before the exact past.

use pickbox_admin::files::{Ended, HistoryPage};
use pickbox_admin::node::{Freshness, VersionReport};
use pickbox_base::exit::CliError;
use pickbox_client::NodeClient;
use pickbox_types::name::RelPath;

use crate::shared::history::tree::{DIRECTORY, Past, Reading, Tree, version_line};

/// The wanted changes in a directory, newest first, also if it was deleted; `None` if it is no directory.
pub(crate) fn directory_log(
    node: &mut NodeClient,
    path: &RelPath,
    is_wanted: &dyn Fn(&VersionReport) -> bool,
    lines_max: usize,
    freshness: Freshness,
) -> Result<Option<Vec<VersionReport>>, CliError> {
    if node.kind_at(path, freshness)?.1.is_some_and(|kind| kind != DIRECTORY) {
        return Ok(None);
    }
    // Reading can stop when all lines to be listed are newer than the rest of the history.
    let is_enough = |reading: &Reading, page: &HistoryPage| {
        // Without a limit, it would be in vain to sort all lines again for each page.
        let lines = if lines_max == usize::MAX { Vec::new() } else { reading.lines() };
        let oldest = lines.into_iter().filter(is_wanted).nth(lines_max).map(|line| line.index);
        oldest.zip(page.reached()).is_some_and(|(oldest, reached)| oldest > reached)
    };
    let Tree { mut lines, has_more, .. } =
        Tree::read(node, (path, Past::OfAll), freshness, &is_enough)?;
    lines.retain(is_wanted);
    let has_older = has_more || lines.len() > lines_max;
    lines.truncate(lines_max);
    if let Some(oldest) = lines.last_mut() {
        oldest.has_older = has_older;
    }
    Ok(Some(lines).filter(|lines| !lines.is_empty()))
}

/// The versions below a directory that lost a conflict after an entry. They were never in the folder, so the exact
/// past lacks them.
pub(crate) fn lost_versions(
    node: &mut NodeClient,
    path: &RelPath,
    after: u64,
    freshness: Freshness,
) -> Result<Vec<VersionReport>, CliError> {
    let (mut lines, mut next) = (Vec::new(), None::<String>);
    loop {
        let page =
            node.read(freshness, |client, how| client.history(path, next.as_deref(), how))?;
        let is_last = page.reached().is_none_or(|reached| reached <= after);
        let lost =
            page.versions.into_iter().filter(|it| it.ended == Ended::Lost && it.until > after);
        lines.extend(lost.map(|it| VersionReport {
            change: "conflict".to_owned(),
            wall_ms: Some(it.wall_ms),
            ..version_line(it.path, it.entry, it.state)
        }));
        if is_last {
            return Ok(lines);
        }
        next = page.next;
    }
}
