//! The hooks in a status report: their table, and their states in words.

use pickbox_types::hook_status::{HookFailure, HookState, HookStatus, HookStep, HookTrigger};

use crate::report::node_report::{NodeReport, Reached};
use crate::report::status::StatusReport;
use crate::text::table::{Side, table};

/// The state of a hook in one word.
#[must_use]
pub fn state_word(state: HookState) -> &'static str {
    match state {
        HookState::Idle => "idle",
        HookState::Pending => "pending",
        HookState::Queued => "queued",
        HookState::Running => "running",
        HookState::Stopped => "stopped",
    }
}

/// The step that failed, in words that follow the name of a hook.
#[must_use]
pub fn failure_words(failure: &HookFailure) -> &'static str {
    match failure.step {
        HookStep::Wait => "failed because a change cannot be written to the folder",
        HookStep::Copy => "failed to copy the tree",
        HookStep::Check => "failed its check",
        HookStep::Turn => "did not run because it failed on another host",
        HookStep::Command => "failed in its command",
    }
}

impl NodeReport {
    /// Its hooks, as it last reported them.
    #[must_use]
    pub fn hooks(&self) -> &[HookStatus] {
        self.vitals.as_ref().map_or(&[], |vitals| vitals.hooks.as_slice())
    }

    /// Whether one of its hooks is known only because the cluster remembers it.
    #[must_use]
    pub fn lacks(&self, hook: &HookStatus) -> bool {
        hook.state == HookState::Stopped
            && self.vitals.as_ref().is_some_and(|it| it.missing_hooks.contains(&hook.name))
    }

    fn hook_row(&self, hook: &HookStatus) -> Vec<String> {
        let state = match hook.state {
            _ if self.reached != Reached::Yes => "unknown",
            _ if self.lacks(hook) => "missing",
            HookState::Idle | HookState::Pending if hook.failure.is_some() => "failed",
            HookState::Idle | HookState::Pending if hook.is_looping => "looping",
            state => state_word(state),
        };
        let on = match (&hook.path, hook.trigger) {
            (_, HookTrigger::Status) => "(status)".to_owned(),
            (None, _) => "-".to_owned(),
            (Some(path), _) if path.is_root() => ".".to_owned(),
            (Some(path), _) => path.to_string(),
        };
        let has_index = hook.done_index > 0 && hook.trigger == HookTrigger::Changes;
        let done = if has_index { hook.done_index.to_string() } else { "-".to_owned() };
        let (runs, failures) = (hook.runs.to_string(), hook.failures.to_string());
        vec![hook.name.clone(), self.node_id.clone(), state.to_owned(), done, runs, failures, on]
    }
}

impl StatusReport {
    /// The table of the hooks of all nodes; `None` if there are none.
    #[must_use]
    pub fn hooks_text(&self) -> Option<String> {
        let head = ["HOOK", "NODE", "STATE", "DONE", "RUNS", "FAILURES", "ON"];
        let mut rows = vec![head.map(str::to_owned).to_vec()];
        for node in &self.nodes {
            rows.extend(node.hooks().iter().map(|hook| node.hook_row(hook)));
        }
        let sides = [[Side::Left; 3], [Side::Right; 3]].concat();
        (rows.len() > 1 && !self.is_excluded()).then(|| table(&rows, &sides))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use pickbox_types::name::RelPath;

    use super::*;
    use crate::report::status::tests::healthy;
    use crate::report::verdict::ClusterVerdict;

    /// A hook whose check has failed.
    pub(crate) fn failing() -> HookStatus {
        let text = "secret\x1b[2J".to_owned();
        HookStatus {
            name: "nginx".to_owned(),
            path: RelPath::new("secret/a\n").ok(),
            state: HookState::Pending,
            done_index: 18_000,
            runs: 12,
            failures: 1,
            last_run_ms: Some(1_500),
            failure: Some(HookFailure { step: HookStep::Check, index: 18_204, count: 1, text }),
            ..HookStatus::default()
        }
    }

    fn with_hook(hook: HookStatus) -> StatusReport {
        let mut report = healthy();
        report.nodes[1].vitals.as_mut().unwrap().hooks = vec![hook];
        report.judged()
    }

    #[test]
    fn a_failure_on_any_node_degrades_the_verdict_but_not_readiness() {
        let report = with_hook(failing());
        assert_eq!((report.verdict, report.unready()), (ClusterVerdict::Degraded, None));
        assert_eq!(
            report.reasons[0].to_string(),
            "node2: hook nginx failed its check: run `pickbox hook log nginx` on node2 (secret\\u{1b}[2J)"
        );
        assert_eq!(
            report.hooks_text().unwrap(),
            "HOOK   NODE   STATE    DONE  RUNS  FAILURES  ON\nnginx  node2  failed  18000    12         1  secret/a\\n\n"
        );
        let json = serde_json::to_string(&report).unwrap();
        assert_eq!(serde_json::from_str::<StatusReport>(&json).unwrap(), report);
    }

    #[test]
    fn a_stopped_or_looping_hook_is_trouble_and_a_busy_one_is_not() {
        let well = HookStatus { failure: None, ..failing() };
        assert_eq!(with_hook(well.clone()).verdict, ClusterVerdict::Ok);
        for hook in [
            HookStatus { is_looping: true, ..well.clone() },
            HookStatus { state: HookState::Stopped, ..well },
        ] {
            assert!(
                hook.is_failing() && with_hook(hook).reasons[0].text.starts_with("hook nginx ")
            );
        }
    }

    #[test]
    fn strangers_see_neither_the_path_nor_the_error() {
        let report = with_hook(failing()).without_names();
        let all = report.to_text() + &serde_json::to_string(&report).unwrap();
        assert!(all.contains("hook nginx failed") && !all.contains("secret"), "{all}");
    }
}
