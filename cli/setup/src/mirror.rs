//! `pickbox setup` for a mirror: an instance of `pickbox-mirror@.service`, whose drop-in file has all its settings.

use std::path::{Path, PathBuf};
use std::time::Duration;

use pickbox_admin::advice::Place;
use pickbox_admin::mirror::ClusterOwners;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::installed::mirrors::InstalledMirror;
use pickbox_base::installed::{nodes, undone};
use pickbox_base::settings::options::default_state_dir;
use pickbox_base::settings::system_paths::SystemPaths;
use pickbox_base::text::output::{say, show_json, show_text};
use pickbox_client::preview::Preview;
use pickbox_mirror::{FOLLOWING, enrolled_name, is_of_mirror, mirror_adviser};
use pickbox_raft::token::Token;
use pickbox_support::clock;
use pickbox_support::terminal::shell_path;
use serde::Serialize;

use crate::existing_files::ExistingFiles;
use crate::host::Host;
use crate::left_hooks::LeftHooks;
use crate::request::SetupRequest;
use crate::steps::{self, ServiceUser, SetupStep};
use crate::unit::{self, Unit};
use crate::{SetupArguments, confinement, host_state, places};

/// The directory for the states of mirrors.
const STATE_DIR: &str = "/var/lib/pickbox-mirrors";
const TEMPLATE: &str = "pickbox-mirror@.service";
/// The unit file, for hosts where it is not installed.
const SHIPPED: &str = include_str!("../../../packaging/pickbox-mirror@.service");
/// How long the command waits for the first tree.
const PATIENCE: Duration = Duration::from_mins(1);
const LOOK: Duration = Duration::from_millis(100);

/// The output of `--json`.
#[derive(Serialize)]
struct MirrorSetupReport<'a> {
    folder: &'a Path,
    state_dir: &'a Path,
    unit: String,
    work_dir: Option<&'a Path>,
    steps: Vec<String>,
    #[serde(skip_serializing_if = "ExistingFiles::is_unknown")]
    files: ExistingFiles,
    #[serde(flatten)]
    left: LeftHooks,
    changed: bool,
    serves: bool,
}

/// The steps that set up a new mirror, or start a known one.
pub(super) struct MirrorPlan {
    mirror: InstalledMirror,
    steps: Vec<SetupStep>,
    is_new: bool,
}

impl MirrorPlan {
    pub(super) fn new(
        host: &Host<'_>,
        arguments: &SetupArguments,
        request: &SetupRequest,
        token: Option<&Token>,
    ) -> Result<Self, CliError> {
        host_state::check(host)?;
        refuse_flags_of_members(arguments, request)?;
        let folder = request.folder.as_deref().ok_or_else(|| {
            CliError::Usage("Pass the directory of the mirror, such as /var/www/shop.".to_owned())
        })?;
        let system = host_state::system_paths(host);
        let known = InstalledMirror::of_folder(host, folder);
        let mirror =
            known.clone().map_or_else(|| place(host, &system, (arguments, request), folder), Ok)?;
        refuse_changes(host, request, &mirror)?;
        let found = Unit::read(host, &mirror.unit())?;
        let is_running = found.is_active && !found.has_failed;
        let mut plan = Vec::new();
        // A mirror that follows has no use for a token, so a repeated command changes nothing.
        if let Some(token) = token.filter(|_| known.is_none() || !is_serving(host, &mirror)) {
            plan = install(host, &system, &mirror, request, token)?;
        }
        plan.extend((!found.is_enabled).then(|| SetupStep::systemctl("enable", &mirror.unit())));
        if !is_running || token.is_some() && !is_serving(host, &mirror) {
            plan.push(SetupStep::systemctl("restart", &mirror.unit()));
        }
        Ok(Self { mirror, steps: plan, is_new: known.is_none() })
    }

    /// Returns whether the mirror has its files.
    pub(super) fn carry_out(&self, host: &Host<'_>) -> Result<bool, CliError> {
        let changes = steps::carry_out(host, &self.steps)?;
        host.remove(&undone::mark(&self.mirror.unit()));
        let serves = await_start(host, &self.mirror);
        // A mirror that keeps trying may still need its token.
        if !matches!(serves, Ok(false)) {
            host.remove(&self.mirror.token());
        }
        if serves.is_err() && self.is_new {
            changes.take_back(host);
        }
        serves
    }
}

/// Sets up a new mirror with a token, or starts a known one.
pub(super) fn set_up(
    host: &Host<'_>,
    arguments: &SetupArguments,
    request: &SetupRequest,
    token: Option<&Token>,
) -> Result<Exit, CliError> {
    let plan = MirrorPlan::new(host, arguments, request, token)?;
    let (mirror, folder) = (&plan.mirror, &plan.mirror.folder);
    let mut report = report(mirror, &plan.steps);
    if arguments.dry_run {
        let preview = if plan.is_new { token.map(Preview::open) } else { None };
        report.files = ExistingFiles::compare(host, arguments, folder, preview);
        let text = super::listed(&report.steps) + &report.files.text(usize::MAX);
        return show(arguments, &report, &text).map(|()| Exit::Ok);
    }
    report.changed = !plan.steps.is_empty();
    report.serves = plan.carry_out(host)?;
    let (shown, unit) = (shell_path(folder), mirror.unit());
    if !report.serves {
        show(arguments, &report, "")?;
        say(format_args!(
            "pickbox: the mirror does not have all files yet. It keeps trying; see `pickbox status --folder \
             {shown}` and `journalctl -u {unit}`. To give up, run `pickbox setup {shown} --undo`."
        ));
        return Ok(Exit::Failed);
    }
    let text = format!(
        "{shown} is a mirror, kept by {unit}. Changes made there are undone.\nSee `pickbox status --folder {shown}`.\n"
    );
    show(arguments, &report, &text).map(|()| Exit::Ok)
}

/// Stops a mirror, and disables it at boot.
pub(super) fn undo(
    host: &Host<'_>,
    arguments: &SetupArguments,
    mirror: &InstalledMirror,
) -> Result<Exit, CliError> {
    let found = Unit::read(host, &mirror.unit())?;
    let disable = SetupStep::Systemctl(vec!["disable".into(), "--now".into(), mirror.unit()]);
    let plan = Vec::from_iter((found.is_enabled || found.is_active).then_some(disable));
    let mut report = report(mirror, &plan);
    report.left = LeftHooks::of(&mirror.folder);
    if arguments.dry_run {
        let text = super::listed(&report.steps) + &report.left.text();
        return show(arguments, &report, &text).map(|()| Exit::Ok);
    }
    crate::undo::mark(host, &mirror.unit());
    steps::carry_out(host, &plan)?;
    report.changed = !plan.is_empty();
    let name = enrolled_name(&host.at(&mirror.state_dir));
    let flags = mirror_adviser(&mirror.folder, &host.at(&mirror.state_dir)).flags(Place::AnyHost);
    let text = format!(
        "The mirror in {} is stopped; its files are kept. If the cluster goes on and still lists it, run `pickbox \
         mirrors revoke {}{flags}` on a host of the cluster.\n{}",
        shell_path(&mirror.folder),
        name.as_deref().unwrap_or("NAME"),
        report.left.text()
    );
    show(arguments, &report, &text).map(|()| Exit::Ok)
}

/// The error for a member's folder in the directory of a mirror.
pub(super) fn is_taken(mirror: &InstalledMirror) -> CliError {
    let folder = shell_path(&mirror.folder);
    CliError::Usage(format!(
        "{folder} is a mirror, and this would make it the folder of a host of the cluster. To do that, stop the mirror \
         with `pickbox setup {folder} --undo` if it still runs. Then remove {} and {}.",
        shell_path(mirror.drop_in()),
        shell_path(&mirror.state_dir)
    ))
}

fn refuse_flags_of_members(
    arguments: &SetupArguments,
    request: &SetupRequest,
) -> Result<(), CliError> {
    let flags = [
        ("--bootstrap", arguments.bootstrap),
        ("--host", arguments.host.is_some()),
        ("--port", arguments.port.is_some()),
        ("--dashboard-port", arguments.dashboard_port.is_some()),
        ("--rejoin", arguments.rejoin),
        ("--merge", arguments.merge),
        ("--owners numeric", request.owners == Some(ClusterOwners::Numeric)),
        ("--reader-group", arguments.reader_group.is_some()),
        ("--admin-group", arguments.admin_group.is_some()),
        ("--missing-account", !arguments.missing_account.is_empty()),
    ];
    flags.iter().find(|(_, is_given)| *is_given).map_or(Ok(()), |(flag, _)| {
        Err(CliError::Usage(format!(
            "{flag} is for members, but this is a mirror, which only receives. Leave the flag out."
        )))
    })
}

/// Refuses flags that a mirror which exists would not follow.
fn refuse_changes(
    host: &Host<'_>,
    request: &SetupRequest,
    mirror: &InstalledMirror,
) -> Result<(), CliError> {
    let (folder, state) = (shell_path(&mirror.folder), shell_path(&mirror.state_dir));
    let name = enrolled_name(&host.at(&mirror.state_dir));
    let flags = mirror_adviser(&mirror.folder, &host.at(&mirror.state_dir)).flags(Place::AnyHost);
    let text = if request.state_dir.as_ref().is_some_and(|it| *it != mirror.state_dir) {
        format!(
            "The state of this mirror is in {state}. To move it, run `pickbox setup {folder} --undo`, move that \
             directory, delete {}, and run this command again with a new token.",
            shell_path(mirror.drop_in())
        )
    } else if let Some(name) = name.filter(|name| {
        request.token().is_none() && request.node_id.as_ref().is_some_and(|it| it != name)
    }) {
        format!(
            "The cluster knows this mirror as {name}. To rename it, run `pickbox mirrors revoke {name}{flags}` on a host of the cluster, \
             and this command with a new token."
        )
    } else {
        return Ok(());
    };
    Err(CliError::Usage(text))
}

/// Chooses the name and the state directory of a new mirror.
fn place(
    host: &Host<'_>,
    system: &SystemPaths,
    (arguments, request): (&SetupArguments, &SetupRequest),
    folder: &Path,
) -> Result<InstalledMirror, CliError> {
    unit::check_folder(folder)?;
    confinement::check(system, folder)?;
    let mirrors = InstalledMirror::all(host);
    let nodes = nodes::find(host).into_iter().map(|node| host.without_links(&node.folder));
    let mut others = nodes.chain(mirrors.iter().map(|it| it.folder.clone()));
    if let Some(other) = others.find(|it| it.starts_with(folder) || folder.starts_with(it)) {
        return Err(CliError::Usage(format!(
            "{} overlaps with {}, which Pickbox already keeps on this host. Choose another directory.",
            shell_path(folder),
            shell_path(other)
        )));
    }
    let name = arguments.name.clone().unwrap_or_else(|| name_of(folder));
    if let Some(other) = mirrors.iter().find(|it| it.name == name) {
        return Err(CliError::Usage(format!(
            "The mirror in {} has the name {name} already. Pass --name with another one.",
            shell_path(&other.folder)
        )));
    }
    let beside = default_state_dir(folder).ok().filter(|it| is_of_mirror(&host.at(it)));
    let chosen = request.state_dir.clone().or(beside);
    let state_dir = chosen.unwrap_or_else(|| Path::new(STATE_DIR).join(&name));
    unit::check_directory(&state_dir, ("state directory", &format!("{STATE_DIR}/{name}")))?;
    confinement::check(system, &state_dir)?;
    let (mount, work_name) = (host.mount_of(folder), format!(".pickbox-mirror-{name}"));
    let work_dir = places::work_dir(system, (folder, &mount), &state_dir, &work_name);
    Ok(InstalledMirror { name, folder: folder.to_owned(), state_dir, work_dir })
}

/// The last name of a path, with the characters that an instance of a unit can have.
fn name_of(folder: &Path) -> String {
    let last = folder.file_name().unwrap_or_default().to_string_lossy();
    let plain = |it: char| if it.is_ascii_alphanumeric() || it == '.' { it } else { '_' };
    last.chars().map(|it| if it == '-' { it } else { plain(it) }).take(64).collect()
}

/// The steps that write all files.
fn install(
    host: &Host<'_>,
    system: &SystemPaths,
    mirror: &InstalledMirror,
    request: &SetupRequest,
    token: &Token,
) -> Result<Vec<SetupStep>, CliError> {
    let (owner, program) = (ServiceUser::Root, host_state::program()?.with_file_name("pickbox"));
    let mut plan = vec![
        SetupStep::Make { path: mirror.folder.clone(), owner, mode: 0o755 },
        SetupStep::MakeState { path: mirror.state_dir.clone(), owner },
        SetupStep::WriteToken { path: mirror.token(), owner, token: token.clone() },
    ];
    plan.extend(unit::missing_template(host, TEMPLATE, SHIPPED));
    let mut words = vec![program, "mirror".into(), mirror.folder.clone()];
    words.extend(["--state-dir".into(), mirror.state_dir.clone()]);
    words.extend(mirror.work_dir.iter().flat_map(|work| ["--work-dir".into(), work.clone()]));
    words.extend(["--token-file".into(), mirror.token()]);
    words.extend(request.node_id.iter().flat_map(|name| ["--node-id".into(), name.into()]));
    words.extend((request.owners == Some(ClusterOwners::Kept)).then(|| "--keep-owners".into()));
    words.extend(request.existing_files.map(PathBuf::from));
    let text = drop_in(system, mirror, &words);
    plan.push(SetupStep::Write { path: mirror.drop_in(), text });
    plan.push(SetupStep::systemctl("daemon-reload", ""));
    Ok(plan)
}

fn drop_in(system: &SystemPaths, mirror: &InstalledMirror, command: &[PathBuf]) -> String {
    let word = |path: &PathBuf| unit::command_word(path);
    let command = command.iter().map(word).collect::<Vec<_>>().join(" ");
    format!(
        "{}ExecStartPre=+/bin/mkdir -p -m 755 {}\nExecStart=\nExecStart={command}\n{}",
        unit::access(system, &mirror.folder, &mirror.state_dir, mirror.work_dir.as_deref()),
        word(&mirror.folder),
        mirror.section()
    )
}

fn property(host: &Host<'_>, mirror: &InstalledMirror, name: &str) -> String {
    let shown = host.systemctl(&["show", "--value", "--property", name, &mirror.unit()]);
    shown.unwrap_or_default().trim().to_owned()
}

/// A mirror that has run before is ready at once, with its old files and before a node has seen its token.
fn is_serving(host: &Host<'_>, mirror: &InstalledMirror) -> bool {
    property(host, mirror, "Job").is_empty()
        && property(host, mirror, "SubState") == "running"
        && property(host, mirror, "StatusText") == FOLLOWING
}

/// Returns whether the mirror has its files. An error has the last lines of its log.
fn await_start(host: &Host<'_>, mirror: &InstalledMirror) -> Result<bool, CliError> {
    let deadline = clock::now() + PATIENCE;
    while !is_serving(host, mirror) {
        let has_ended = property(host, mirror, "Job").is_empty()
            && ["failed", "auto-restart"].contains(&property(host, mirror, "SubState").as_str());
        if has_ended {
            let log = unit::last_lines(host, &mirror.unit());
            return Err(CliError::Cluster(format!("The mirror did not start:\n{log}")));
        }
        if clock::now() >= deadline {
            return Ok(false);
        }
        std::thread::sleep(LOOK);
    }
    Ok(true)
}

fn report<'a>(mirror: &'a InstalledMirror, plan: &[SetupStep]) -> MirrorSetupReport<'a> {
    MirrorSetupReport {
        folder: &mirror.folder,
        state_dir: &mirror.state_dir,
        work_dir: mirror.work_dir.as_deref(),
        files: ExistingFiles::default(),
        unit: mirror.unit(),
        steps: plan.iter().map(SetupStep::to_string).collect(),
        left: LeftHooks::default(),
        changed: false,
        serves: false,
    }
}

fn show(
    arguments: &SetupArguments,
    report: &MirrorSetupReport<'_>,
    text: &str,
) -> Result<(), CliError> {
    if arguments.json { show_json(report) } else { show_text(text) }
}
