//! `pickbox setup --undo`: stops the node for good. All files remain.

use std::path::Path;

use pickbox_base::exit::CliError;
use pickbox_base::files::{self, Directory, PUBLIC_DIRECTORY};
use pickbox_base::installed::instance::Instance;
use pickbox_base::installed::mirrors::InstalledMirror;
use pickbox_base::installed::{nodes, undone};
use pickbox_base::settings::options::DaemonOptions;
use pickbox_base::text::output::say;
use pickbox_support::terminal::shell_path;

use crate::host::Host;
use crate::host_state::{self, ExistingNode};
use crate::unit::Unit;

/// A node that is about to be stopped.
#[derive(Debug)]
pub struct UndoneNode<'a> {
    /// Its folder.
    pub folder: &'a Path,
    /// Whether the steps are only listed.
    pub is_dry: bool,
    /// Whether standard output is reserved for JSON.
    pub is_json: bool,
}

/// Settles what depends on a node, and returns the steps. After an error the node keeps running.
pub type BeforeUndo = fn(&UndoneNode<'_>) -> Result<Vec<String>, CliError>;

/// Stops the selected node, after `prepare` has got its settings. Returns it, and whether it ran or would have started at boot.
pub(super) fn undo(
    host: &Host<'_>,
    name: Option<&str>,
    folder: Option<&Path>,
    is_dry: bool,
    prepare: impl FnOnce(&DaemonOptions) -> Result<(), CliError>,
) -> Result<(ExistingNode, bool), CliError> {
    host_state::check(host)?;
    let node = select_node(host_state::nodes(host)?, name, folder)?;
    prepare(&node.options)?;
    let unit = host_state::unit(host, &node.instance)?;
    let Unit { is_enabled, is_active, has_failed, .. } = unit;
    let is_changed = is_enabled || is_active || has_failed;
    if !is_dry {
        mark(host, &node.instance.unit());
    }
    if is_changed && !is_dry {
        host.systemctl(&["disable", "--now", &node.instance.unit()])?;
    }
    Ok((node, is_changed))
}

/// Notes that a unit stops on purpose. This comes first, so that no alert takes its end for a failure.
pub(super) fn mark(host: &Host<'_>, unit: &str) {
    let path = host.at(&undone::mark(unit));
    let directory = path.parent().unwrap_or(&path);
    // A full disk must not keep the admin from stopping a node.
    let made = Directory::create_all(directory, PUBLIC_DIRECTORY);
    if let Err(error) = made.and_then(|_| files::replace(&path, b"", 0o644)) {
        say(format_args!(
            "Warning: cannot write {}: {error}. Alerts will report that {unit} is stopped until you repeat this command.",
            shell_path(&path)
        ));
    }
}

/// The mirror with this directory or name; without either the only one of a host that has no node.
pub(super) fn select_mirror(
    host: &Host<'_>,
    name: Option<&str>,
    folder: Option<&Path>,
) -> Option<InstalledMirror> {
    if let Some(folder) = folder {
        return InstalledMirror::of_folder(host, folder);
    }
    let is_meant = |own: Option<&str>| name.is_none() || name == own;
    if nodes::has_unreadable(host)
        || nodes::find(host).iter().any(|it| is_meant(it.name.as_deref()))
    {
        return None;
    }
    let mut mirrors = InstalledMirror::all(host);
    mirrors.retain(|it| is_meant(Some(&it.name)));
    if mirrors.len() == 1 { mirrors.pop() } else { None }
}

/// The node with this name or folder; without either the only node.
fn select_node(
    mut nodes: Vec<ExistingNode>,
    name: Option<&str>,
    folder: Option<&Path>,
) -> Result<ExistingNode, CliError> {
    let all: Vec<String> = nodes.iter().map(description).collect();
    let instance = name.map(|name| Instance::parse(Some(name))).transpose()?;
    nodes.retain(|node| {
        instance.as_ref().is_none_or(|instance| node.instance == *instance)
            && folder.is_none_or(|folder| node.options.data_dir == folder)
    });
    match (nodes.pop(), nodes.is_empty()) {
        (Some(node), true) => Ok(node),
        (None, _) if all.is_empty() => {
            Err(CliError::Usage("No folder was set up on this host.".to_owned()))
        }
        (None, _) => Err(CliError::Usage(format!(
            "No such folder is set up on this host. These are:\n{}",
            all.join("\n")
        ))),
        _ => Err(CliError::Usage(format!(
            "This host has several folders. Pass the one to stop:\n{}",
            all.join("\n")
        ))),
    }
}

fn description(node: &ExistingNode) -> String {
    let folder = shell_path(&node.options.data_dir);
    format!("  pickbox setup {folder} --undo    # {}", node.instance)
}

/// Lists the files that remain.
pub(super) fn text(node: &ExistingNode, is_changed: bool) -> String {
    let ExistingNode { instance, options, .. } = node;
    let (folder, state) = (options.data_dir.display(), options.state_dir.display());
    let nothing = if is_changed { "" } else { "Nothing to do: " };
    format!(
        "{nothing}{instance} is stopped and will not start at boot.\n\
         Nothing was deleted. Files: {folder}. State: {state}. Settings: {}.\n",
        instance.settings().display(),
    )
}
