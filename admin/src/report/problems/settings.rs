//! What the status says of hosts whose `--settings` differ. It has the paths of `--settings` for clients that may
//! read, and never a file in them: only full rights may see those.

use pickbox_support::terminal::shell_word;
use pickbox_types::services::{DifferenceKind, ServiceDetails, SettingsDifference};
use pickbox_types::writers::WriterStatus;

use super::{Problem, ProblemKind};

/// The beginning of each message, by which its summary is chosen.
pub(super) const BEGINNING: &str = "the settings of the service in";

/// The differences of one service.
#[derive(Debug, Default)]
pub(super) struct SettingsNews {
    /// Those that the admin has made problems, still without their directory.
    pub(super) problems: Vec<Problem>,
    /// The others.
    pub(super) notices: Vec<String>,
}

/// `others` are the problems that the service has besides.
pub(super) fn of_settings(
    status: &WriterStatus,
    details: &ServiceDetails,
    others: &[Problem],
) -> SettingsNews {
    let (mut news, reports) = (SettingsNews::default(), &details.settings);
    let Some(record) = &status.service else { return news };
    for difference in reports.differences() {
        let node = difference.node;
        let trees = trees_words(&difference);
        let mut text = difference_words(&status.directory, &difference);
        if status.is_running && status.writer == node {
            text = format!("{text}. The service runs on {node} now");
        }
        // A host has one problem of this kind for a service, and what keeps it from standing by matters more.
        let takes_part = status.writer == node
            || status.standbys.iter().any(|it| it == node) && record.trouble_on(node).is_none();
        let is_unfit = |it: &Problem| it.kind == ProblemKind::StandbyUnfit && it.node_id == node;
        if reports.must_match() && takes_part && !others.iter().any(is_unfit) {
            news.problems
                .push(Problem::new(ProblemKind::StandbyUnfit, node, text).with_detail(Some(trees)));
        } else {
            news.notices.push(format!("{text} ({trees})"));
        }
    }
    if reports.findings().next().is_some() {
        let hosts = status.standbys.iter().chain(status.is_running.then_some(&status.writer));
        for node in hosts.filter(|it| reports.finding_on(it).is_none()) {
            news.notices.push(format!(
                "{BEGINNING} {} are not compared on {node} yet. If this lasts, its supervisor is of an earlier \
                 version: restart {} there",
                status.directory,
                shell_word(format!("pickbox-own@{}", status.label()))
            ));
        }
    }
    news
}

/// The paths of `--settings` that differ, as words that begin with "in".
#[must_use]
pub fn trees_words(difference: &SettingsDifference<'_>) -> String {
    format!("in {}", difference.trees.iter().map(shell_word).collect::<Vec<_>>().join(", "))
}

/// A difference of the service in this directory, and its remedy. That never copies over settings that may be newer.
#[must_use]
pub fn difference_words(directory: &str, difference: &SettingsDifference<'_>) -> String {
    let SettingsDifference { node, source, kind, .. } = difference;
    let copy = |from: &str, to: &str| {
        format!(
            "run `pickbox host save -o host.toml --archive files.tar` on {from}, copy the archive, and run \
             `pickbox host apply --archive files.tar` on {to}"
        )
    };
    let rest = match kind {
        DifferenceKind::Older => format!(
            "differ: {node} lacks changes that {source} has. To bring them there, {}",
            copy(source, node)
        ),
        DifferenceKind::Newer => format!(
            "differ: {node} has changes that {source} lacks. To keep them, {}. To take them back, swap \
             the two hosts",
            copy(node, source)
        ),
        DifferenceKind::Unrelated => format!(
            "differ between {source} and {node}, and either may have changes that the other lacks. To \
             see the difference and end it, {}",
            copy("the host with the right ones", "the other")
        ),
        DifferenceKind::OtherExceptions => format!(
            "differ between {source} and {node}, and the two except different files: pass the same \
             --settings-except to `pickbox service add` on each host"
        ),
        DifferenceKind::Unreadable => format!(
            "are not compared on {node}, because they cannot be read or are too large: read the messages of its \
             supervisor there"
        ),
    };
    format!("{BEGINNING} {directory} {rest}")
}
