//! `pickbox status`: the state of the cluster, for each node of this host.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::advice::Adviser;
use pickbox_admin::client::{Address, Target};
use pickbox_admin::service_briefs::ServiceBrief;
use pickbox_admin::{ClusterVerdict, StatusReport};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::installed;
use pickbox_base::installed::mirrors::InstalledMirror;
use pickbox_base::installed::nodes::InstalledNode;
use pickbox_base::text::output::{show_json, show_text};
use pickbox_base::text::time_text;
use pickbox_client::ask::{ask, fetch_status, parse};
use pickbox_client::services::fetch_briefs;
use pickbox_client::{Session, SharedFlags};
use pickbox_fs::processes::{Descriptor, describe, descriptors};
use pickbox_hooks::unstarted;
use pickbox_setup::HostWitnesses;
use pickbox_store::agreed::level::VERSION;
use pickbox_store::sqlite::{DatabaseHeader, HEADER_BYTES};
use pickbox_supervisor::outdated_supervisors;
use pickbox_support::terminal::shell_path;
use pickbox_types::problem_kind::ProblemKind;

/// The most processes that are named.
const USERS_MAX: usize = 20;

/// Show whether the cluster is healthy, and what to do if not. Outside any folder, it shows all folders and
/// witnesses of this host. The exit code is 0 if all is well, 1 if there is a problem, 2 if no changes can be accepted
/// because a majority of the hosts is offline, and 3 if the daemon does not answer.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "status")]
pub(crate) struct StatusArguments {}

/// The exit code that goes with a verdict.
pub(crate) fn exit_of(verdict: ClusterVerdict) -> Exit {
    match verdict {
        ClusterVerdict::Ok => Exit::Ok,
        ClusterVerdict::Degraded => Exit::Failed,
        ClusterVerdict::NoQuorum => Exit::NoQuorum,
    }
}

pub(crate) fn status(shared: &SharedFlags) -> Result<Exit, CliError> {
    let session = Session::choose(shared, &[])?;
    unstarted::announce();
    // The only mirror of a host is chosen from any directory.
    let is_about_host = session.is_default(shared)
        || !shared.chooses_node() && installed::installed_nodes().is_empty();
    let witnesses = if is_about_host { HostWitnesses::read()? } else { None };
    let Some(witnesses) = witnesses else { return of_folders(&session, shared) };
    if pickbox_setup::has_no_folder() {
        if shared.json { show_json(&witnesses) } else { show_text(&witnesses.text()) }?;
        return Ok(witnesses.exit().unwrap_or(Exit::Unreachable));
    }
    let outcome = of_folders(&session, shared);
    // JSON is the report of one node.
    if shared.json {
        return outcome;
    }
    show_text(&format!("\n{}", witnesses.text()))?;
    outcome.map(|exit| witnesses.exit().filter(|it| it.number() > exit.number()).unwrap_or(exit))
}

/// Reports the chosen folder, or all folders of this host.
fn of_folders(session: &Session, shared: &SharedFlags) -> Result<Exit, CliError> {
    let shows_all = session.is_default(shared) && !shared.json;
    let nodes = if shows_all { installed::installed_nodes() } else { Vec::new() };
    let report_of = |node: &InstalledNode| section(&node.admin.into(), &node.folder);
    let mirrors = if shows_all { installed::installed_mirrors() } else { Vec::new() };
    if let Some((text, exit)) = of_host(&nodes, &mirrors, report_of) {
        show_text(&text)?;
        for notice in outdated_supervisors() {
            show_text(&format!("notice: {notice}\n"))?;
        }
        return Ok(exit);
    }
    session.name_default(shared);
    let answer = ask(session.target(), "STATUS json")?;
    let report = parse(&answer).map(StatusReport::escaped)?;
    let adviser = session.adviser_from(shared, Some(&report));
    let mut report = report.advised(&adviser);
    if session.is_local() && !report.writers.is_empty() {
        report.notices.extend(outdated_supervisors());
    }
    if !shared.json {
        show_text(&for_people(&report, &fetch_briefs(session.target(), &report), &adviser))?;
    } else if report.version == VERSION {
        show_json(&report.as_json())?;
    } else {
        // Another version has other fields, which must pass as they are.
        show_text(&format!("{answer}\n"))?;
    }
    Ok(exit_of(report.verdict()))
}

/// The text and the exit code for one of several folders.
fn section(target: &Target, folder: &Path) -> Result<(String, Exit), CliError> {
    let report = fetch_status(target)?;
    let adviser = Adviser { folder: Some(folder.to_owned()), ..Adviser::of(&report) };
    let report = report.advised(&adviser);
    Ok((for_people(&report, &fetch_briefs(target, &report), &adviser), exit_of(report.verdict())))
}

/// The reports of the nodes of a host, each under its folder and the flag that selects it, and the worst exit
/// code. None if there are not several: then the default address is asked.
fn of_host(
    nodes: &[InstalledNode],
    mirrors: &[InstalledMirror],
    report_of: impl Fn(&InstalledNode) -> Result<(String, Exit), CliError>,
) -> Option<(String, Exit)> {
    if nodes.len() + mirrors.len() < 2 {
        return None;
    }
    let of_node = nodes.iter().map(|node| {
        let head = format!("{} (--addr {})", node.folder.display(), node.admin);
        (head, node.unit.clone(), node.is_undone(), report_of(node))
    });
    let of_mirror = mirrors.iter().map(|mirror| {
        let head = format!("{} (--folder {})", mirror.folder.display(), mirror.name);
        let target = Target { address: Address::Unix(mirror.socket()), token: None };
        (head, mirror.unit(), mirror.is_undone(), section(&target, &mirror.folder))
    });
    let (mut texts, mut worst) = (Vec::new(), None::<Exit>);
    for (head, unit, is_undone, report) in of_node.chain(of_mirror) {
        if is_undone {
            texts.push(format!("{head}\nnot replicated: its setup was undone\n"));
            continue;
        }
        let (text, exit) = report.unwrap_or_else(|error| (no_report(&unit, &error), error.exit()));
        texts.push(format!("{head}\n{text}"));
        if worst.is_none_or(|worst| exit.number() > worst.number()) {
            worst = Some(exit);
        }
    }
    Some((texts.join("\n"), worst.unwrap_or(Exit::Unreachable)))
}

/// The line in place of a report.
fn no_report(unit: &str, error: &CliError) -> String {
    match error {
        CliError::Unreachable { source, .. } => {
            format!("no daemon answers ({source}): `systemctl status {unit}` shows why\n")
        }
        error => format!("{error}\n"),
    }
}

/// The processes of this host that have a database in the folder open, if the node has a problem with one. The daemon
/// is confined, and cannot see them.
fn database_users(report: &StatusReport) -> Vec<String> {
    let kinds = [ProblemKind::DatabaseInUse, ProblemKind::DivertedCommits];
    let is_asked =
        report.reasons.iter().any(|it| it.node_id == report.node_id && kinds.contains(&it.kind));
    let Some(folder) = report.data_dir.as_ref().filter(|_| is_asked) else { return Vec::new() };
    let line = |descriptor: Descriptor| {
        let path = std::fs::read_link(&descriptor.link).ok()?;
        let path = path.strip_prefix(folder).ok()?;
        let mut start = [0; HEADER_BYTES];
        let file = descriptor.link.is_file().then(|| File::open(&descriptor.link).ok()).flatten();
        file?.read_exact(&mut start).ok().and(DatabaseHeader::parse(&start))?;
        Some(format!("{} by {}", shell_path(path), describe(descriptor.process)))
    };
    descriptors().filter_map(line).collect::<BTreeSet<_>>().into_iter().take(USERS_MAX).collect()
}

/// A summary of the cluster, and notes about the node that was asked. `STATUS` on the admin port has more.
fn for_people(report: &StatusReport, services: &[ServiceBrief], adviser: &Adviser) -> String {
    let named = |word: &'static str, lines: &[String]| -> Vec<String> {
        lines.iter().map(|line| format!("{word}: {line}\n")).collect()
    };
    let known = [
        named("waiting", &report.waiting),
        named("in use", &database_users(report)),
        report.transfers.iter().map(|transfer| format!("transfer: {transfer}\n")).collect(),
        named("ignore", &report.ignoring),
        named("notice", &report.notices),
        named("history", report.history_words().as_slice()),
    ]
    .concat();
    let mut text = report.verdict_text();
    if !services.is_empty() {
        text.push('\n');
        text.extend(services.iter().map(|it| it.sentence(time_text::local) + "\n"));
    }
    text.extend(["\n", &report.nodes_text()]);
    if let Some(hooks) = report.hooks_text() {
        text.extend(["\n", &hooks]);
    }
    if let Some(mirrors) = report.mirrors_text(adviser) {
        text.extend(["\n", &mirrors]);
    }
    if let Some(writers) = report.writers_text_with(services) {
        text.extend(["\n", &writers]);
    }
    if let Some(witness) = report.witness_state() {
        text.extend(["\nwitness: ", &witness.text, "\n"]);
    }
    if let Some(words) = report.two_voters_words() {
        text.extend(["\ntwo voters: ", &adviser.message(&words), "\n"]);
    }
    if let Some(words) = &report.upgrade {
        text.extend(["\nupgrade: ", words, "\n"]);
    }
    if let Some(words) = report.history.words(time_text::local) {
        let mut services = report.writers.iter().flat_map(|it| &it.service);
        let has_cuts = services.any(pickbox_types::services::ServiceRecord::uses_cuts);
        let but = if has_cuts { "; a service keeps only its cuts" } else { "" };
        text.extend(["\nhistory: ", &words, but, "\n"]);
    }
    if !known.is_empty() {
        text.extend(["\non ", &report.node_id, ":\n", &known.concat()]);
    }
    text
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::path::PathBuf;

    use super::*;

    fn node(name: &str, port: u16) -> InstalledNode {
        InstalledNode {
            name: Some(name.to_owned()),
            folder: PathBuf::from(format!("/srv/{name}")),
            state_dir: PathBuf::from(format!("/srv/.{name}.pickbox")),
            settings: PathBuf::from(format!("/etc/pickbox/{name}.toml")),
            admin: ([127, 0, 0, 1], port).into(),
            socket: None,
            unit: format!("pickboxd@{name}.service"),
        }
    }

    #[test]
    fn every_node_of_a_host_is_reported_under_its_folder() {
        let nodes = [node("shared", 9001), node("www", 9002), node("mail", 9003)];
        let (text, exit) = of_host(&nodes, &[], |node| match node.admin.port() {
            9001 => Ok(("OK  3/3 nodes\n".to_owned(), Exit::Ok)),
            9002 => Ok(("NO-QUORUM  1/3 nodes\n".to_owned(), Exit::NoQuorum)),
            _ => {
                let (code, text) = (pickbox_admin::Code::Starting, "it catches up".to_owned());
                Err(CliError::Refused { code, text })
            }
        })
        .unwrap();
        assert_eq!(
            text,
            "/srv/shared (--addr 127.0.0.1:9001)\nOK  3/3 nodes\n\n\
             /srv/www (--addr 127.0.0.1:9002)\nNO-QUORUM  1/3 nodes\n\n\
             /srv/mail (--addr 127.0.0.1:9003)\nThe daemon is still starting: it catches up.\n"
        );
        assert_eq!(exit, Exit::NoQuorum, "the worst");
    }

    #[test]
    fn a_node_that_does_not_answer_is_one_line() {
        let nodes = [node("shared", 9001), node("www", 9002)];
        let (text, exit) = of_host(&nodes, &[], |node| match node.admin.port() {
            9001 => {
                let (address, source) =
                    (node.admin.to_string(), ErrorKind::ConnectionRefused.into());
                Err(CliError::Unreachable { address, source })
            }
            _ => Ok(("DEGRADED  2/3 nodes\n".to_owned(), Exit::Failed)),
        })
        .unwrap();
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[1].starts_with("no daemon answers (connection refused)"), "{text}");
        assert!(lines[1].contains("systemctl status pickboxd@shared.service"), "{text}");
        assert_eq!((lines[2], lines.len(), exit), ("", 5, Exit::Unreachable));
    }

    #[test]
    fn one_node_is_asked_at_the_default_address() {
        fn report_of(_: &InstalledNode) -> Result<(String, Exit), CliError> {
            panic!("it is asked at its own address");
        }

        assert_eq!(of_host(&[], &[], report_of), None);
        assert_eq!(of_host(&[node("www", 9002)], &[], report_of), None);
    }
}
