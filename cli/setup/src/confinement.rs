//! Keeps a daemon out of the system's directories: refuses folders that lead to the hooks, and finds and repairs
//! services that may write too much. Version 0.2.0 gave each one the parent of its folder, even `/etc`.

use std::path::Path;

use pickbox_base::exit::CliError;
use pickbox_base::installed::instance::Instance;
use pickbox_base::installed::nodes::InstalledNode;
use pickbox_base::settings::options::{DaemonOptions, default_state_dir};
use pickbox_base::settings::system_paths::SystemPaths;
use pickbox_support::terminal::{escaped, shell_path};

use crate::host::Host;
use crate::host_state::{self, ExistingNode};
use crate::steps::SetupStep;
use crate::{settings, unit};

/// Why a daemon must not have this folder or state directory.
pub(super) fn objection(system: &SystemPaths, directory: &Path) -> Option<String> {
    let guarded = system.guarded(directory)?;
    Some(format!(
        "{} overlaps with {}, which decides what runs as root on this host",
        escaped(&directory.display().to_string()),
        guarded.display()
    ))
}

/// Refuses a folder or state directory through which a daemon could define hooks.
pub(super) fn check(system: &SystemPaths, directory: &Path) -> Result<(), CliError> {
    objection(system, directory).map_or(Ok(()), |why| {
        Err(CliError::Usage(format!(
            "{why}. A daemon must not be able to write there. Choose another directory, such as /etc/nginx \
             or /srv/shared."
        )))
    })
}

/// Whether the drop-in file of `pickbox setup` gives the daemon the system directory that holds its folder.
fn is_outdated(system: &SystemPaths, folder: &Path, drop_in: &str) -> bool {
    folder.parent().is_some_and(|parent| {
        let line = format!("ReadWritePaths={}", unit::quoted(parent));
        system.is_system(parent) && drop_in.lines().any(|one| one == line)
    })
}

/// The steps that confine a node with an outdated drop-in file, and its options afterwards. The last ones restart it.
///
/// The node can start after each step, and is then repaired by the next try.
pub(super) fn repair(
    system: &SystemPaths,
    known: &ExistingNode,
    was_active: bool,
) -> Option<(Vec<SetupStep>, DaemonOptions)> {
    let ExistingNode { instance, options, .. } = known;
    if !known.has_state || !is_outdated(system, &options.data_dir, &known.drop_in) {
        return None;
    }
    let (mut steps, mut node) = (Vec::new(), options.clone());
    // Elsewhere it stays: its history may be too large for /var.
    let moves = options.state_dir.starts_with("/etc");
    if moves {
        node.state_dir = instance.state();
        let text =
            settings::with_value(&known.settings, "state-dir", &*node.state_dir.to_string_lossy());
        steps.extend([
            SetupStep::Stop { unit: instance.unit(), was_active },
            SetupStep::CopyState { from: options.state_dir.clone(), to: node.state_dir.clone() },
            SetupStep::Write { path: instance.settings(), text },
        ]);
    }
    let text = unit::access(system, &node.data_dir, &node.state_dir, node.work_dir.as_deref());
    steps.extend([
        SetupStep::Write { path: instance.drop_in(unit::ACCESS), text },
        SetupStep::systemctl("daemon-reload", ""),
        SetupStep::systemctl("restart", &instance.unit()),
    ]);
    steps.extend(moves.then(|| SetupStep::RemoveState(options.state_dir.clone())));
    Some((steps, node))
}

/// If the service of a node may write a system directory beside its own: the problem, and the command that fixes it.
pub(super) fn exposure(host: &Host<'_>, node: &InstalledNode) -> Option<(String, String)> {
    host_state::check(host).ok()?;
    let instance = Instance::parse(node.name.as_deref()).ok()?;
    let system = host_state::system_paths(host);
    let (folder, state) = (&node.folder, &node.state_dir);
    let writable = host_state::unit(host, &instance).ok()?.writable;
    let exposed = writable.iter().find(|path| {
        let real = host.without_links(path);
        let holds = |own: &Path| own != *path && own.starts_with(path);
        (holds(folder) || holds(state)) && system.is_system(&real)
            || system.guarded(&real).is_some()
    })?;
    let text = format!(
        "{instance} may write all of {}. A compromised daemon could change the system's files there",
        exposed.display()
    );
    let drop_in = host.text(&instance.drop_in(unit::ACCESS).to_string_lossy());
    let fix = if is_outdated(&system, folder, &drop_in) {
        format!(
            "pickbox setup {}{}    # restarts it with access to its folder and state only",
            shell_path(folder),
            instance.flag()
        )
    } else {
        format!(
            "systemctl edit {instance}    # ReadWritePaths= should name only {} and {}",
            shell_path(folder),
            shell_path(state)
        )
    };
    Some((text, fix))
}

/// If a repair was interrupted after it had moved the state out of `/etc`: the problem, and the command that fixes it.
pub(super) fn leftover(host: &Host<'_>, node: &InstalledNode) -> Option<(String, String)> {
    let former = default_state_dir(&node.folder).ok().filter(|it| it.starts_with("/etc"))?;
    let is_moved = host.without_links(&former) != host.without_links(&node.state_dir)
        && [&former, &node.state_dir].iter().all(|state| host.has(&state.join("identity")));
    let shown = shell_path(&former);
    is_moved.then(|| {
        let text = format!(
            "{shown} is a former state of this host, with its key and old versions of files"
        );
        (text, format!("rm -r {shown}"))
    })
}
