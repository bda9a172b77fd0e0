//! Lists and decides holds: mass deletions and overwrites that wait for a decision.
//!
//! The holds of other nodes come from the status report, which daemons of all versions have.

mod hold_rules;
pub(crate) mod pins;

use pickbox_admin::holds::{HoldReport, PathPage, ReportedPath};
use pickbox_admin::node_report::{NodeReport, Reached};
use pickbox_admin::{Code, StatusReport, path_text};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{show_json, show_text, table};
use pickbox_base::text::subject::advised;
use pickbox_client::ask::{Output, ask, ask_ok, parse};
use pickbox_client::{HostFolders, Session, SharedFlags};
use pickbox_support::terminal::shell_word;
use pickbox_types::ignored::line_for;
use pickbox_types::name::RelPath;
use pickbox_types::node_status::{HeldOverwrites, Hold};
use serde::Serialize;

use self::pins::ServicePin;
use crate::shared::path_reports;

/// The holds of some nodes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct HoldList {
    pub(crate) holds: Vec<HoldReport>,
    pub(crate) pins: Vec<ServicePin>,
    /// Why the list may be incomplete, a sentence each.
    pub(crate) gaps: Vec<String>,
}

impl HoldList {
    /// The holds of all nodes except the one that is asked.
    pub(crate) fn of_others(session: &Session) -> Self {
        match session.status() {
            Ok(report) => Self::in_report(report),
            Err(error) => Self {
                gaps: vec![format!("The other hosts could not be asked: {error}")],
                ..Self::default()
            },
        }
    }

    fn in_report(report: &StatusReport) -> Self {
        let mut list = Self::default();
        for node in report.nodes.iter().filter(|node| node.node_id != report.node_id) {
            list.add(node);
        }
        list
    }

    fn add(&mut self, node: &NodeReport) {
        let name = &node.node_id;
        let Some(status) = node.vitals.as_ref().filter(|_| node.reached == Reached::Yes) else {
            let state = if node.reached == Reached::No { "is offline" } else { "does not answer" };
            self.gaps.push(format!("{name} {state}, so it is unknown whether it holds deletions."));
            return;
        };
        self.holds.extend(status.holds.iter().map(|hold| {
            let overwrites = status.overwrites.iter().find(|held| held.id == hold.id);
            HoldReport {
                overwritten: overwrites.map_or(0, |held| held.files),
                undo_since: overwrites.and_then(|held| held.undo_since),
                ..hold_report(name, hold)
            }
        }));
        let listed = status.holds.iter().map(|hold| hold.files.saturating_add(hold.directories));
        if listed.fold(0, u64::saturating_add) < status.held {
            self.gaps.push(format!(
                "{name} holds more deletions than are listed. Run `pickbox held` on {name} to see all."
            ));
        }
    }

    /// The holds, and then the pinned cuts.
    pub(crate) fn reports(&self) -> Vec<HoldReport> {
        self.holds.iter().cloned().chain(self.pins.iter().map(ServicePin::report)).collect()
    }

    /// The list for people. `flags` choose the folder in its commands.
    pub(crate) fn text(&self, flags: &str, exemption: impl Fn(&HoldReport) -> String) -> String {
        let mut text = if self.holds.is_empty() && self.pins.is_empty() {
            let nodes = if self.gaps.is_empty() { "any node" } else { "the hosts that answered" };
            format!(
                "No deletions are held on {nodes}, and no overwrites. A new hold takes a few seconds to appear here.\n"
            )
        } else if !self.pins.is_empty()
            || self.holds.iter().any(|hold| hold.overwritten > 0 || hold.ignores_files())
        {
            let mut text = hold_table(&self.reports());
            text.extend(self.holds.iter().map(|hold| advice(hold, flags)));
            text
        } else {
            format!(
                "{}The id begins with the host where the files were deleted. The other hosts still have them.\n\
                 Run `pickbox approve ID` to delete them on all hosts, or `pickbox reject ID` to restore them.\n",
                hold_table(&self.holds)
            )
        };
        text.extend(self.holds.iter().filter(|hold| !hold.ignores_files()).map(exemption));
        text.extend(self.pins.iter().map(|pin| pin.advice(flags)));
        text.extend(self.gaps.iter().flat_map(|gap| [gap, "\n"]));
        text
    }
}

fn hold_report(node: &str, hold: &Hold) -> HoldReport {
    let paths = hold.paths.iter().filter_map(|path| path_text::from_line(path.as_bytes()).ok());
    HoldReport {
        hold_id: hold.id.clone(),
        node_id: node.to_owned(),
        since: hold.since_ms / 1000,
        files: hold.files,
        directories: hold.directories,
        paths: paths.map(ReportedPath).collect(),
        overwritten: 0,
        undo_since: None,
    }
}

/// The command for the overwrites that were replicated before a hold began.
fn undo_command(hold: &HoldReport) -> Option<String> {
    let (id, files) = (hold.hold_id.clone(), hold.overwritten);
    HeldOverwrites { id, files, undo_since: hold.undo_since }.undo_command(&hold.node_id)
}

/// What happened in one hold, and the commands that decide it.
fn advice(hold: &HoldReport, flags: &str) -> String {
    let HoldReport { hold_id: id, node_id: node, files, .. } = hold;
    if hold.is_of_rules() {
        return format!(
            "\n{id}: new ignore rules on {node} would stop the replication of many files, and remove them from mirrors \
             and copies.\nTo list them:\n  pickbox held --files {id}{flags}\nTo apply the rules:\n  pickbox approve {id}{flags}\n\
             To restore the former rules:\n  pickbox reject {id}{flags}\n"
        );
    }
    if hold.is_of_rename() {
        return format!(
            "\n{id}: a directory on {node} was renamed to {}, where many of its files are ignored. Mirrors and copies \
             would lose them.\nTo list them:\n  pickbox held --files {id}{flags}\nTo rename it on all hosts:\n  pickbox approve \
             {id}{flags}\nTo restore its name:\n  pickbox reject {id}{flags}\n",
            some_paths(hold)
        );
    }
    let what = if hold.overwritten > 0 {
        format!(
            "overwritten or replaced on {node}, and the history has no room for their old versions"
        )
    } else {
        format!("deleted on {node}")
    };
    let undo = undo_command(hold).map_or_default(|command| format!("\n  {command}{flags}"));
    format!(
        "\n{id}: {files} files were {what}. The other hosts still have them.\n\
         To replicate the changes:\n  pickbox approve {id}{flags}\nTo restore the files:\n  pickbox reject {id}{flags}{undo}\n"
    )
}

/// How to list the files of a hold, and the rule that lets such changes pass.
pub(crate) fn exemption(session: &Session, flags: &str, hold: &HoldReport) -> String {
    let is_gone =
        |path: &RelPath| path_reports::is_absent_on(session.target(), &hold.node_id, path);
    let mut patterns = hold_rules::patterns(&held_files(session, hold), is_gone);
    if patterns.is_empty() {
        patterns.push(line_for(&hold.directory()).unwrap_or_else(|| "PATTERN".to_owned()));
    }
    let rules = patterns
        .iter()
        .map(|it| format!("  pickbox rule set {} hold=never{flags}\n", shell_word(it)));
    format!(
        "\nTo list all files of {0}:\n  pickbox held --files {0}{flags}\nIf such changes are routine there, as in a cache, \
         a spool or a directory of dumps, let these and later ones pass:\n{1}",
        hold.hold_id,
        rules.collect::<Vec<_>>().concat()
    )
}

/// All pages of the answer to a request that takes the number of files to skip.
pub(crate) fn all_paths(session: &Session, request: &str) -> Result<Vec<ReportedPath>, CliError> {
    let mut paths = Vec::new();
    loop {
        let page: PathPage =
            parse(&ask_ok(session.target(), &format!("{request} {}", paths.len()))?)?;
        paths.extend(page.paths);
        if !page.more {
            return Ok(paths);
        }
    }
}

/// One path on each line.
pub(crate) fn path_lines(paths: &[ReportedPath]) -> String {
    paths.iter().map(|path| path.0.to_string() + "\n").collect()
}

/// All files of a hold; none if its node does not tell.
pub(crate) fn held_files(session: &Session, hold: &HoldReport) -> Vec<RelPath> {
    let paths = all_paths(session, &format!("HELD FILES {}", hold.hold_id)).unwrap_or_default();
    paths.into_iter().map(|path| path.0).collect()
}

pub(crate) fn own_holds(session: &Session) -> Result<Vec<HoldReport>, CliError> {
    parse(&ask(session.target(), "HELD json")?)
}

fn which<'a>(verb: &str, id: Option<&'a str>, all: bool) -> Result<&'a str, CliError> {
    match (id, all) {
        (None, true) => Ok("all"),
        (Some(id), false) if id.bytes().all(|byte| byte.is_ascii_graphic()) && !id.is_empty() => {
            Ok(id)
        }
        _ => Err(CliError::Usage(format!(
            "Pass either the id of one hold (`pickbox {verb} ID`), or --all for all holds of this host. \
             `pickbox held` lists the ids."
        ))),
    }
}

/// The holds that a command line names: their folder, and their id or `all`. A service stands for its pinned cut.
pub(crate) fn choose(
    shared: &SharedFlags,
    verb: &str,
    word: Option<&str>,
    all: bool,
) -> Result<(Session, String), CliError> {
    if let Some(word) = word.filter(|it| !all && !it.eq_ignore_ascii_case("all"))
        && let Some((session, pin)) = ServicePin::of_service(shared, word)?
        && !has_hold(&session, word)?
    {
        return Ok((session, pin.cut.id.to_string()));
    }
    let choice = which(verb, word, all)?;
    Ok((folder_of_hold(shared, choice)?, choice.to_owned()))
}

/// Whether a folder has a hold that `choice` means.
fn has_hold(session: &Session, choice: &str) -> Result<bool, CliError> {
    let own = own_holds(session)?;
    // The last report of a node that is offline counts too: its hold may be the one that is meant.
    let report = session.status()?;
    let others = report.nodes.iter().filter(|node| node.node_id != report.node_id);
    Ok(others.flat_map(|node| &node.vitals).flat_map(|it| &it.holds).any(|it| it.id == choice)
        || !chosen(choice, own, Vec::new()).is_empty()
        || !ServicePin::chosen(session, choice)?.is_empty())
}

/// The folder of the holds that `choice` means.
fn folder_of_hold(shared: &SharedFlags, choice: &str) -> Result<Session, CliError> {
    let has = |session: &Session| has_hold(session, choice);
    let folders = HostFolders::of(shared, &[])?;
    if choice.eq_ignore_ascii_case("all") {
        folders.main_with("held changes", has)
    } else {
        folders.only_with(&format!("a hold {choice}"), has)
    }
}

/// The result of a decision, for programs.
#[derive(Serialize)]
struct Decided {
    text: String,
    /// The path of the folder on the node that was asked.
    folder: Option<String>,
    /// The holds as they were just before the decision.
    holds: Vec<HoldReport>,
}

/// Refuses a decision for a node that just went offline. The daemon would still send it, and could then only
/// report that its effect is unknown.
fn check_holder_is_online(session: &Session, id: &str) -> Result<(), CliError> {
    let (Some((name, _)), Ok(report)) = (id.rsplit_once('-'), session.status()) else {
        return Ok(());
    };
    let is_offline = |node: &NodeReport| node.node_id == name && node.reached == Reached::No;
    if !report.nodes.iter().any(is_offline) {
        return Ok(());
    }
    let text = format!(
        "{name} is offline, and only {name} can release or undo its held changes. Nothing was changed. \
         Try again when it is back"
    );
    Err(CliError::Refused { code: Code::Unreachable, text })
}

/// Decides the holds that `choice` means, and releases `pins`.
pub(crate) fn decide(
    session: &Session,
    request: &str,
    choice: &str,
    pins: &[ServicePin],
    shared: &SharedFlags,
) -> Result<Exit, CliError> {
    check_holder_is_online(session, choice)?;
    // The files must be listed first: a hold that is decided no longer exists.
    let mut holds = chosen(choice, own_holds(session)?, HoldList::of_others(session).holds);
    let mut answers = pins.iter().map(|it| it.release(session)).collect::<Result<Vec<_>, _>>()?;
    if pins.is_empty() || !holds.is_empty() {
        answers.push(ask_ok(session.target(), &format!("{request} {choice}"))?);
    }
    let text = answers.join("\n");
    match shared.output() {
        Output::Json => {
            let folder = session.folder().map(|path| path.display().to_string());
            holds.extend(pins.iter().map(ServicePin::report));
            show_json(&Decided { text, folder, holds })?;
        }
        Output::People => {
            let mut lines = vec![text, format!("Folder: {}", session.folder_name())];
            lines.extend(holds.iter().map(summary));
            let undo = holds.iter().filter(|_| request == "REJECT").find_map(undo_command);
            lines.extend(undo.map(|command| {
                format!(
                    "Some files were replicated before the hold began. To restore them too, run `{command}` \
                     (--dry-run lists them first)."
                )
            }));
            show_text(&advised(&format!("{}\n", lines.join("\n"))))?;
        }
    }
    Ok(Exit::Ok)
}

/// The holds that the daemon takes `choice` for: `all` and a bare number mean holds of its own.
fn chosen(choice: &str, own: Vec<HoldReport>, others: Vec<HoldReport>) -> Vec<HoldReport> {
    let is_meant = |hold: &HoldReport| {
        choice.eq_ignore_ascii_case("all")
            || hold.hold_id == choice
            || hold.hold_id == format!("{}-{choice}", hold.node_id)
    };
    let others = others.into_iter().filter(|hold| hold.hold_id == choice);
    own.into_iter().filter(is_meant).chain(others).collect()
}

/// A hold in one line, with its node and some of its files.
fn summary(hold: &HoldReport) -> String {
    let HoldReport { hold_id, node_id, files, directories, paths, .. } = hold;
    if hold.is_of_rules() {
        return format!("{hold_id}: the ignore rules in {} on {node_id}", some_paths(hold));
    }
    if hold.is_of_rename() {
        return format!("{hold_id}: the rename to {} on {node_id}", some_paths(hold));
    }
    let counted =
        |count: u64, one, many| format!("{count} {}", if count == 1 { one } else { many });
    let verb = if hold.overwritten > 0 { "overwritten or replaced" } else { "deleted" };
    let mut line = format!(
        "{hold_id}: {} and {} {verb} on {node_id}",
        counted(*files, "file", "files"),
        counted(*directories, "directory", "directories")
    );
    if !paths.is_empty() {
        line.push_str(", including ");
        line.push_str(&some_paths(hold));
    }
    line
}

fn some_paths(hold: &HoldReport) -> String {
    hold.paths.iter().map(|path| path.0.to_string()).collect::<Vec<_>>().join(", ")
}

fn hold_table(holds: &[HoldReport]) -> String {
    let mut rows =
        vec![["ID", "FILES", "DIRECTORIES", "SINCE", "AMONG THEM"].map(str::to_owned).to_vec()];
    for hold in holds {
        rows.push(vec![
            hold.hold_id.clone(),
            hold.files.to_string(),
            hold.directories.to_string(),
            utc(hold.since),
            some_paths(hold),
        ]);
    }
    table(&rows)
}

/// Seconds since 1970 as `YYYY-MM-DDThh:mm:ssZ` (RFC 3339).
fn utc(seconds: u64) -> String {
    let time = i64::try_from(seconds).ok().and_then(|s| jiff::Timestamp::from_second(s).ok());
    time.map_or_else(|| seconds.to_string(), |time| time.to_string())
}

#[cfg(test)]
mod tests {
    use pickbox_admin::status::MemberRole;
    use pickbox_types::node_status::NodeStatus;

    use super::*;

    fn hold(id: &str) -> Hold {
        let paths = vec!["d/caf\\xe9".to_owned()];
        Hold { id: id.to_owned(), since_ms: 12_000, files: 300, directories: 1, paths }
    }

    /// A node whose last report has one hold of 301 deletions.
    fn node(name: &str, reached: Reached, held: u64) -> NodeReport {
        let holds = vec![hold(&format!("{name}-1"))];
        NodeReport {
            node_id: name.to_owned(),
            reached,
            leads: false,
            member: MemberRole::Voter,
            behind: None,
            heard_ms_ago: Some(0),
            vitals: Some(NodeStatus { held, holds, ..NodeStatus::default() }),
        }
    }

    #[test]
    fn nodes_whose_holds_are_not_all_known_are_named() {
        let mut list = HoldList::default();
        list.add(&node("web2", Reached::No, 301));
        assert!(
            list.text("", summary).starts_with("No deletions are held on the hosts that answered,")
        );
        list.add(&node("web3", Reached::Silent, 301));
        list.add(&node("web4", Reached::Yes, 301));
        list.add(&node("web5", Reached::Yes, 500));
        let ids: Vec<_> = list.holds.iter().map(|hold| hold.hold_id.as_str()).collect();
        assert_eq!((ids, list.gaps.len()), (vec!["web4-1", "web5-1"], 3));
        for gap in ["web2 is offline", "web3 does not answer", "web5 holds more"] {
            assert!(list.text("", summary).contains(gap), "{}", list.text("", summary));
        }
    }

    #[test]
    fn a_decision_names_only_the_holds_that_it_is_about() {
        let named = |choice| -> Vec<String> {
            let own = ["web-1-1", "web-1-2"].map(|id| hold_report("web-1", &hold(id))).to_vec();
            let others = vec![hold_report("web3", &hold("web3-1"))];
            chosen(choice, own, others).into_iter().map(|hold| hold.hold_id).collect()
        };
        assert_eq!(named("all"), ["web-1-1", "web-1-2"]);
        assert_eq!(named("1"), ["web-1-1"]);
        assert_eq!(named("web-1-2"), ["web-1-2"]);
        assert_eq!(named("web3-1"), ["web3-1"]);
        assert_eq!(
            summary(&hold_report("web3", &hold("web3-1"))),
            "web3-1: 300 files and 1 directory deleted on web3, including d/caf\\xe9"
        );
    }

    /// Source: `date -u -d @N +%FT%TZ`.
    #[test]
    fn times_are_told_as_date_tells_them() {
        for (seconds, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_399, "2000-02-28T23:59:59Z"),
            (1_795_571_685, "2026-11-25T01:54:45Z"),
            (u64::MAX, "18446744073709551615"),
        ] {
            assert_eq!(utc(seconds), text);
        }
    }
}
