//! `pickbox doctor`: finds what would give a node on this host trouble, each with a command that fixes it.
//!
//! It works without a daemon, so it can be used before the first start. The folder and the ports come from the
//! daemon's configuration, or from the same flags.

mod addresses;
mod attributes;
mod checked_node;
mod daemon;
mod disk;
mod host;
mod mirror;
mod witness;

use std::fmt::Write;
use std::path::{Path, PathBuf};

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::client::Target;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::installed;
use pickbox_base::text::output::{Palette, say, show, show_json};
use pickbox_client::ask::{self, is_on_this_host};
use pickbox_client::rules;
use pickbox_support::terminal::{escaped, shell_path, shell_word};
use serde::Serialize;

use self::checked_node::CheckedNode;
use self::mirror::CheckedMirror;
use crate::has_no_folder;
use crate::host::Host;

/// Check this host for problems and suggest fixes. The checks cover the kernel, system limits, clock, file
/// system, disk, ports, permissions and versions. The daemon does not have to be running. The exit code is 1
/// if a problem was found.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "doctor")]
pub struct DoctorArguments {
    /// the installed folder or the mirror to check: its name or its path (default: the folder that contains the working
    /// directory, otherwise the first one of this host)
    #[argh(option, arg_name = "name")]
    folder: Option<String>,

    /// check this directory as the folder, for example before setting it up (default: the folder of the
    /// running daemon, or the one in its settings)
    #[argh(option)]
    data_dir: Option<PathBuf>,

    /// state directory to check (default: that of the running daemon or its settings; for a folder that is not set
    /// up yet, the one that `pickbox setup` would use, or without root .FOLDER.pickbox next to it)
    #[argh(option)]
    state_dir: Option<PathBuf>,

    /// settings file of the daemon to check, or none (default: /etc/pickbox/pickbox.toml if it exists)
    #[argh(option)]
    config: Option<String>,

    /// admin address of the daemon, HOST:PORT or unix:PATH (default: the one in its settings, or 127.0.0.1:9001)
    #[argh(option)]
    addr: Option<String>,

    /// print JSON
    #[argh(switch)]
    json: bool,
}

/// The result of one check.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Check {
    /// What was checked. Scripts match on it; people see its [`label`].
    what: &'static str,
    verdict: CheckResult,
    /// What was found.
    text: String,
    /// A command to paste.
    #[serde(skip_serializing_if = "Option::is_none")]
    fix: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum CheckResult {
    Ok,
    /// Something has to be fixed.
    Finding,
    /// It could not be determined, or does not matter.
    Unknown,
}

impl Check {
    fn ok(what: &'static str, text: impl Into<String>) -> Self {
        Self { what, verdict: CheckResult::Ok, text: text.into(), fix: None }
    }

    fn unknown(what: &'static str, text: impl Into<String>) -> Self {
        Self { verdict: CheckResult::Unknown, ..Self::ok(what, text) }
    }

    fn finding(what: &'static str, text: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { verdict: CheckResult::Finding, fix: Some(fix.into()), ..Self::ok(what, text) }
    }
}

/// Runs `pickbox doctor`. Findings only set the exit code.
///
/// # Errors
/// If the flags or the settings are not valid.
pub fn run(arguments: &DoctorArguments) -> Result<Exit, CliError> {
    let witnesses =
        if arguments.names_nothing() { witness::of_host(&Host::real()) } else { Vec::new() };
    if let Some(mirror) = CheckedMirror::find(arguments) {
        if !arguments.json {
            say(format_args!(
                "Checking the mirror {} and its state directory {}.",
                mirror.folder.display(),
                mirror.state.display()
            ));
        }
        let checks: Vec<_> = mirror.checks().into_iter().chain(witnesses).collect();
        return conclude(&checks, arguments.json);
    }
    if !witnesses.is_empty() && has_no_folder() {
        if !arguments.json {
            say("Checking the witnesses of this host, which has no folder.");
        }
        return conclude(&witnesses, arguments.json);
    }
    let mut node = CheckedNode::find(arguments)?;
    let target = ask::target(&node.addr, None)?;
    let is_here = is_on_this_host(&target);
    let report = ask::fetch_status(&target);
    if let Ok(report) = &report
        && is_here
        && arguments.data_dir.is_none()
        && arguments.state_dir.is_none()
    {
        node.take_directories(report);
    }
    if !arguments.json {
        introduce(&node);
    }
    let mut checks = host::checks(node.directories.as_ref().map(|(folder, _)| folder.as_path()));
    checks.extend(node.warnings.iter().map(|warning| Check::unknown("settings", warning)));
    match &node.directories {
        Some((folder, state)) => {
            checks.extend(disk::checks_of_member(folder, state, node.work_dir.as_deref()));
            let exposure = crate::exposure(folder, state);
            checks.extend(exposure.map(|(text, fix)| Check::finding("write access", text, fix)));
        }
        None => checks.push(Check::unknown(
            "folder",
            "none was checked. To check the disk of a future folder, pass --data-dir DIR",
        )),
    }
    let advice = |(what, why, fix): &(&'static str, String, String)| Check {
        fix: Some(fix.clone()),
        ..Check::ok(what, why)
    };
    checks.extend(node.advice.iter().map(advice));
    checks.extend(daemon::checks(&node, &report));
    checks.extend(addresses::checks(&node, report.as_ref().ok()));
    checks.extend(node.rights.iter().map(|sentence| Check::ok("rights", sentence)));
    checks.extend(conflict_copies(&node, &target, report.is_ok()));
    checks.extend(report.iter().flat_map(mirror::of_cluster));
    checks.extend(report.iter().filter_map(witness::of_cluster));
    checks.extend(witnesses);
    conclude(&checks, arguments.json)
}

impl DoctorArguments {
    /// Whether no flag says what to check.
    fn names_nothing(&self) -> bool {
        let Self { folder, data_dir, state_dir, config, addr, json: _ } = self;
        folder.is_none()
            && data_dir.is_none()
            && state_dir.is_none()
            && config.is_none()
            && addr.is_none()
    }
}

fn conclude(checks: &[Check], is_json: bool) -> Result<Exit, CliError> {
    if is_json {
        show_json(&checks)?;
    } else {
        show(text(checks, Palette::of_output()).as_bytes())?;
    }
    let is_well = checks.iter().all(|check| check.verdict != CheckResult::Finding);
    Ok(if is_well { Exit::Ok } else { Exit::Failed })
}

/// Recommends hidden conflict copies. That is advice and no finding: only the user knows what the folder is for.
fn conflict_copies(node: &CheckedNode, target: &Target, is_running: bool) -> Option<Check> {
    let (folder, _) = node.directories.as_ref()?;
    let known = if is_running { rules::fetch_rules(target).ok()? } else { Vec::new() };
    let is_installed = installed::installed_nodes().iter().any(|it| it.folder == *folder);
    let flag = if is_running && !is_installed {
        format!(" --addr {}", shell_word(&node.addr))
    } else {
        format!(" --folder {}", shell_path(folder))
    };
    let (why, command) = rules::hidden_copies_advice(&known, &flag)?;
    Some(Check { fix: Some(command), ..Check::ok("conflict copies", why) })
}

/// Says what is checked, and which folders of this host are not.
fn introduce(node: &CheckedNode) {
    match &node.directories {
        Some((folder, state)) => say(format_args!(
            "Checking the folder {}, its state directory {} and the daemon at {}.",
            folder.display(),
            state.display(),
            node.addr
        )),
        None => say("No settings name a folder, so only the host is checked."),
    }
    let checked = node.directories.as_ref().map(|(folder, _)| folder);
    for other in installed::installed_nodes().iter().filter(|other| Some(&other.folder) != checked)
    {
        say(format_args!(
            "To check another folder: pickbox doctor --folder {}",
            shell_path(&other.folder)
        ));
    }
}

/// The name of a check for people.
fn label(what: &str) -> &str {
    match what {
        "directory watches" => "file watch limit",
        "watching programs" => "watcher limit",
        "open files" => "open file limit",
        "kind of file system" => "file system type",
        "attributes of users" => "extended attributes",
        "exchange of files" => "atomic file exchange",
        "files without a name" => "temporary files (O_TMPFILE)",
        "case of names" => "case sensitivity",
        other => other,
    }
}

/// The problems that a node in these directories would have, each with the command that fixes it.
pub(crate) fn findings(folder: &Path, state: &Path, work: Option<&Path>) -> Vec<String> {
    let checks = host::checks(Some(folder)).into_iter().chain(disk::checks(folder, state, work));
    let findings = checks.filter(|check| check.verdict == CheckResult::Finding);
    let text = |Check { what, text, fix, .. }| {
        format!("{}: {text}\n  run: {}", label(what), fix.unwrap_or_default())
    };
    findings.map(text).collect()
}

fn text(checks: &[Check], palette: Palette) -> String {
    let mut text = String::new();
    for Check { what, verdict, text: found, fix } in checks {
        let mark = match verdict {
            CheckResult::Ok if fix.is_some() => "advice ".to_owned(),
            CheckResult::Ok => palette.good("ok     "),
            CheckResult::Finding => palette.bad("PROBLEM"),
            CheckResult::Unknown => "unknown".to_owned(),
        };
        // Writing to a String cannot fail.
        let _ = writeln!(text, "{mark}  {}: {}", label(what), escaped(found));
        if let Some(fix) = fix {
            let _ = writeln!(text, "         run: {fix}");
        }
    }
    let findings = checks.iter().filter(|check| check.verdict == CheckResult::Finding).count();
    let _ = match findings {
        0 => writeln!(text, "No problems found."),
        1 => writeln!(text, "1 problem found."),
        count => writeln!(text, "{count} problems found."),
    };
    text
}
