//! The problems of a hook.

use pickbox_types::hook_status::{HookState, HookStatus};
use pickbox_types::node_status::NodeStatus;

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

/// The problems of all hooks of a member, including those that it lacks.
#[must_use]
pub fn of_hooks(host: &str, vitals: &NodeStatus) -> Vec<Problem> {
    let missing = vitals.missing_hooks.iter().map(|name| {
let is_back = vitals.hooks.iter().any(|it| it.name == *name && it.state != HookState::Stopped);
let text = if is_back {
format!("hook {name} has not run since its host was replaced. If this lasts, run `pickbox hook log {name}` on {host}")
} else {
format!("hook {name} is missing: run `pickbox host apply FILE` on {host}, or add the hook there again. If it is \
                 no longer wanted, run `pickbox hook remove {name} --node {host}`")
};
Problem { hook: Some(name.clone()), ..Problem::new(ProblemKind::HookMissing, host, text) }
});
    let present = vitals.hooks.iter().filter(|hook| !vitals.missing_hooks.contains(&hook.name));
    missing.chain(present.flat_map(|hook| of_hook(host, hook))).collect()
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
             on {host}, or remove the hook with `pickbox hook remove {name}` there"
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
