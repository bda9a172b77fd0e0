//! Tells a daemon that a hook was removed on purpose. Otherwise the cluster would go on expecting it.
//!
//! If the daemon does not answer, a file keeps the news until the runner can deliver it.

use std::fs;
use std::path::{Path, PathBuf};

use pickbox_admin::client::Target;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::files::{self, PRIVATE_FILE};
use pickbox_client::{ask, hook_reports};
use pickbox_support::terminal::shell_path;
use serde::{Deserialize, Serialize};

use crate::guards::check_writers;
use crate::hook::{Hook, short_hash};
use crate::registry::HookRegistry;
use crate::state_directory::create_private;

/// A removal that its daemon has not heard of.
#[derive(Serialize, Deserialize)]
struct PendingRemoval {
    addr: String,
    name: String,
}

/// When a daemon hears of a removal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Announced {
    /// It has answered.
    Now,
    /// When both it and the runner run.
    Later,
}

/// Tells a daemon that a hook of this host was removed.
///
/// # Errors
/// If the daemon does not answer, and the news cannot be stored.
pub fn announce(target: &Target, name: &str) -> Result<Announced, CliError> {
    if try_telling(target, name) {
        return Ok(Announced::Now);
    }
    let registry = HookRegistry::open()?;
    let path = file_of(&registry, target, name);
    let removal = PendingRemoval { addr: target.address.to_string(), name: name.to_owned() };
    create_private(&registry.removals())
        .and_then(|_| files::replace(&path, &serde_json::to_vec(&removal)?, PRIVATE_FILE))
        .map_err(CliError::local(format!("Cannot write {}", shell_path(&path))))?;
    Ok(Announced::Later)
}

/// Takes back the removal of a hook that is defined again.
pub(super) fn withdraw(registry: &HookRegistry, hook: &Hook) {
    // If the file stays, the hook's next report undoes its effect.
    let _ = files::remove_file(&file_of(registry, &hook.target, &hook.name));
}

/// Tells the daemons that answer again.
pub(super) fn deliver(registry: &HookRegistry) {
    for entry in fs::read_dir(registry.removals()).into_iter().flatten().flatten() {
        if read(&entry.path()).is_some_and(|(target, name)| try_telling(&target, &name)) {
            let _ = files::remove_file(&entry.path());
        }
    }
}

fn read(path: &Path) -> Option<(Target, String)> {
    // One with an extension is still being written. And another user must not choose where root connects to.
    if path.extension().is_some() || check_writers(path).is_err() {
        return None;
    }
    let PendingRemoval { addr, name } = serde_json::from_slice(&fs::read(path).ok()?).ok()?;
    Some((ask::target(&addr, None).ok()?, name))
}

/// Returns false if a later try may succeed. A daemon that refuses for good has refused the hook's reports too.
fn try_telling(target: &Target, name: &str) -> bool {
    !hook_reports::clear(target, name)
        .is_err_and(|error| error.is_transient() || error.exit() == Exit::Unreachable)
}

fn file_of(registry: &HookRegistry, target: &Target, name: &str) -> PathBuf {
    registry.removals().join(short_hash([target.address.to_string().as_bytes(), name.as_bytes()]))
}
