//! Finds the daemons that must hear of a hook whose definition cannot be used.

use std::path::Path;

use pickbox_admin::client::{Address, Target};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::installed::installed_nodes;
use pickbox_client::ask::{self, fetch_status};
use pickbox_client::{daemon_of, physical, running_daemons};
use pickbox_support::terminal::shell_path;
use pickbox_types::hook_status::HookStatus;

use crate::definition::salvage;
use crate::guards::check_writers;
use crate::hook::Hook;
use crate::journal::first_status;
use crate::registry::{HookFiles, HookRegistry, set_up_daemons};

/// The daemons that the hook belongs to: the one that it last ran for, and the one that its file still names.
#[must_use]
pub fn owners(files: &HookFiles) -> Vec<Target> {
    let text = String::from_utf8_lossy(&files.bytes().unwrap_or_default()).into_owned();
    // Another user must not choose where root connects to.
    let target = |addr: Option<String>, source: &Path| {
        check_writers(source).ok().and_then(|()| ask::target(&addr?, None).ok())
    };
    let named = files
        .covered
        .clone()
        .or_else(|| salvage(&text, "folder").map(Into::into))
        .and_then(|folder| of_folder(&folder))
        .or_else(|| target(salvage(&text, "addr"), &files.definition));
    let former = target(files.state.load().daemon, &files.state.0);
    let mut all: Vec<_> = former.into_iter().chain(named).collect();
    all.dedup();
    all
}

/// The hooks that this host defines for a daemon, as far as this user may read them, in the state before their first run.
/// The daemon does not know one that was written by hand until the runner has started it.
#[must_use]
pub fn defined_hooks(target: &Target) -> Vec<HookStatus> {
    let all = HookRegistry::open().and_then(|it| it.all()).unwrap_or_default();
    let hooks = all.iter().filter_map(|files| files.hook(&files.read().ok()?).ok());
    hooks.filter(|it| is_same_daemon(&it.target, target)).map(|it| first_status(&it)).collect()
}

/// The daemons that a hook without a known owner may be meant for.
pub(super) fn candidates(running: &[&Hook]) -> Vec<Target> {
    let set_up = set_up_daemons(&installed_nodes()).into_iter().map(|(_, target)| target);
    let mut all: Vec<_> = set_up.chain(running.iter().map(|hook| hook.target.clone())).collect();
    all.sort_by_cached_key(|target| target.address.to_string());
    all.dedup();
    if all.is_empty() { running_daemons().into_iter().map(target_at).collect() } else { all }
}

/// Refuses a hook that would wait at a wrong address forever, unknown to the daemon of its folder.
pub(super) fn check_address(files: &HookFiles, hook: &Hook) -> Result<(), CliError> {
    if let Some(own) = hook.folder.as_deref().and_then(of_folder).filter(|it| *it != hook.target)
        && fetch_status(&own).is_ok()
        && fetch_status(&hook.target).is_err_and(|error| error.exit() == Exit::Unreachable)
    {
        return Err(CliError::Cluster(format!(
            "{} has the addr {}, but the daemon of its folder answers at {}",
            shell_path(&files.definition),
            hook.target.address,
            own.address
        )));
    }
    Ok(())
}

/// Whether two addresses, such as a port and a socket, are known to lead to one daemon.
pub(super) fn is_same_daemon(one: &Target, other: &Target) -> bool {
    let identity = |target: &Target| {
        fetch_status(target).ok().map(|it| (it.cluster_id, it.node_id, it.data_dir))
    };
    one == other || identity(one).is_some_and(|found| Some(found) == identity(other))
}

fn of_folder(folder: &Path) -> Option<Target> {
    let folder = folder.is_absolute().then(|| physical(folder))?;
    let set_up = set_up_daemons(&installed_nodes()).into_iter().find(|(top, _)| *top == folder);
    set_up.map(|(_, target)| target).or_else(|| daemon_of(&folder).map(target_at))
}

fn target_at(address: Address) -> Target {
    Target { address, token: None }
}
