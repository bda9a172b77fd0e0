//! The problems of a hook.

use pickbox_types::hook_status::HookStatus;

use super::{Problem, ProblemKind};
use crate::report::hooks::failure_words;

/// The problems of a hook on this host. Each text begins with `hook NAME `, which runners of 0.3.0 rely on.
#[must_use]
pub fn of_hook(host: &str, hook: &HookStatus) -> Vec<Problem> {
    let error = hook.failure.as_ref().map(|failure| &failure.text).filter(|text| !text.is_empty());
    let mut detail = error.cloned();
    let problem = |kind| Problem {
        hook: Some(hook.name.clone()),
        detail: detail.take(),
        ..Problem::new(kind, host, format!("hook {} {}", hook.name, words(kind, host, hook)))
    };
    hook.problems().into_iter().map(problem).collect()
}

fn words(kind: ProblemKind, host: &str, hook: &HookStatus) -> String {
    let name = &hook.name;
    let look = if hook.is_transient {
        format!("see the output of `pickbox run` on {host}")
    } else {
        format!("run `pickbox hook log {name}` on {host}")
    };
    match kind {
        ProblemKind::HookStopped => format!(
            "is stopped, because its runner does not report: check `systemctl status pickbox-hooks` \
             on {host}, or remove the hook there with `pickbox hook remove {name}`"
        ),
        ProblemKind::HookInvalid => {
            format!(
                "cannot run, because its file cannot be used: correct or delete the file on {host}"
            )
        }
        ProblemKind::HookLinkBroken => format!(
            "has a broken --copy-to link, which its next successful run repairs. If this lasts, {look}"
        ),
        ProblemKind::HookLooping => format!(
            "triggers itself, because its command keeps changing the path that it follows: {look}"
        ),
        _ => format!("{}: {look}", hook.failure.as_ref().map_or("failed", failure_words)),
    }
}
