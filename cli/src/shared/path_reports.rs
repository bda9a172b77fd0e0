//! Asks a node whether a path is ignored or absent.

use pickbox_admin::client::Target;
use pickbox_client::ask::{ask_ok, parse, path_argument};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::why::{Disk, Reason, WhyReport};

/// The ignore file that keeps a path from being replicated. `None` also if the node does not tell this user.
pub(crate) fn ignored_by(target: &Target, path: &RelPath) -> Option<String> {
    report_of(target, path)?.here.reasons.into_iter().find_map(|reason| match reason {
        Reason::Ignored { file, .. } => Some(file),
        _ => None,
    })
}

/// Whether a rule for directories only would ignore one at a path. The node takes a missing path for a file, so this
/// asks about a file in it.
pub(crate) fn is_ignored_as_directory(target: &Target, path: &RelPath) -> bool {
    let report = report_of(target, &path.join(&Name::made("any".to_owned())));
    let mut reasons = report.into_iter().flat_map(|it| it.here.reasons);
    reasons.any(
        |it| matches!(it, Reason::Ignored { pattern, .. } if pattern.trim_end().ends_with('/')),
    )
}

/// Whether a node says that its folder has nothing at a path.
pub(crate) fn is_absent_on(target: &Target, node: &str, path: &RelPath) -> bool {
    let Some(report) = report_of(target, path) else { return false };
    let mut all = report.others.into_iter().chain([(report.node, Some(report.here))]);
    all.any(|(name, facts)| name == node && facts.is_some_and(|it| it.disk == Disk::Nothing))
}

fn report_of(target: &Target, path: &RelPath) -> Option<WhyReport> {
    parse(&ask_ok(target, &format!("WHY +json {}", path_argument(path))).ok()?).ok()
}
