//! What a node knows of a mirror in addition to its [`MirrorStatus`](crate::mirror_status::MirrorStatus), whose
//! encoding between nodes cannot grow.

use serde::{Deserialize, Serialize};

use crate::hook_status::{HookStatus, is_hook_name};
use crate::mirrors::MIRRORS_MAX;
use crate::why::cut_to;

/// Most failing hooks of all mirrors in one status. Further mirrors still report that some hook fails.
const HOOKS_MAX: usize = 128;
/// Longest error of each, and longest name of a mirror.
const TEXT_BYTES_MAX: usize = 512;

/// One node's latest contact with a mirror. Its time survives a restart of the node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorContact {
    /// The name of the mirror.
    pub name: String,
    /// Whether the mirror has ever reported to this node.
    pub has_reported: bool,
    /// Milliseconds since it last did, or else since this node learned of it.
    pub ms_ago: u64,
    /// The hooks that needed attention in that report, without their paths.
    pub failing_hooks: Vec<HookStatus>,
}

/// Limits the size of the contacts in a status.
pub fn bound(contacts: &mut Vec<MirrorContact>) {
    contacts.truncate(MIRRORS_MAX);
    let mut room = HOOKS_MAX;
    for MirrorContact { name, failing_hooks, .. } in contacts {
        cut_to(name, TEXT_BYTES_MAX);
        failing_hooks.retain(|hook| is_hook_name(&hook.name));
        failing_hooks.truncate(room);
        room -= failing_hooks.len();
        for hook in failing_hooks {
            hook.path = None;
            if let Some(failure) = &mut hook.failure {
                cut_to(&mut failure.text, TEXT_BYTES_MAX);
                failure.text = failure.text.replace(char::is_control, " ");
            }
        }
    }
}
