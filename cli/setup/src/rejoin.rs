//! Takes a host back into its cluster: one that was removed, that missed a recovery, or that has lost its state.
//!
//! The token goes into the state directory, where the next start finds it. Flags would not do: `/etc/default/pickboxd`
//! overrides those of a drop-in file, and the settings may say `bootstrap`.

use pickbox_admin::status::Role;
use pickbox_base::exit::CliError;
use pickbox_base::installed::instance::Instance;
use pickbox_base::installed::nodes;
use pickbox_client::ask::fetch_status;
use pickbox_daemon::one_start::REJOIN_TOKEN;
use pickbox_daemon::readmission::{MARK, Readmission};
use pickbox_raft::token::Token;

use crate::host::Host;
use crate::host_state::HostState;
use crate::plan::{Plan, PlanKind};
use crate::request::SetupRequest;
use crate::serving::{self, StartOutcome};
use crate::steps::{self, SetupStep};

/// The steps of a rejoin that is certain before the node is asked: it was requested, the node has settings but no
/// state, it is a clone, or an earlier attempt has not succeeded. Otherwise none.
///
/// # Errors
/// If `--rejoin` does not fit the other arguments.
pub(super) fn planned(
    host: &Host<'_>,
    request: &SetupRequest,
    found: &HostState,
    plan: &mut Plan,
) -> Result<Vec<SetupStep>, CliError> {
    let known = found.nodes.iter().find(|node| node.instance == request.instance);
    let is_certain = request.rejoin
        || known.is_some_and(|node| !node.has_state)
        || is_clone(host, plan)
        || host.has(&plan.node.state_dir.join(REJOIN_TOKEN));
    let text = match (request.token(), plan.kind) {
        (Some(_), PlanKind::Known) if request.rejoin && is_half_of_majority(plan) => {
            "This host is one of two voting hosts, so the other one could not admit it again. Run `pickbox member \
             remove NAME` first."
        }
        (Some(token), PlanKind::Known) if is_certain => {
            // A start before the token is there could create a cluster, if the settings say `bootstrap`.
            plan.steps.retain(|step| !is_restart(step));
            return Ok(steps(&request.instance, plan, token));
        }
        (None, _) if request.rejoin => {
            "--rejoin needs --token-file FILE, with a token from `pickbox token create` on a host of the cluster."
        }
        (_, PlanKind::Renamed) if request.rejoin => {
            "Let the host rejoin and rename it with two separate commands."
        }
        _ => return Ok(Vec::new()),
    };
    Err(CliError::Usage(text.to_owned()))
}

fn is_clone(host: &Host<'_>, plan: &Plan) -> bool {
    let mark = host.text(&plan.node.state_dir.join(MARK).to_string_lossy());
    serde_json::from_str::<Readmission>(&mark).is_ok_and(|mark| mark.needs_token())
}

fn is_restart(step: &SetupStep) -> bool {
    matches!(step, SetupStep::Systemctl(words) if words.first().is_some_and(|verb| verb == "restart"))
}

/// Whether the node runs in a working cluster of two voters, and is one of them.
fn is_half_of_majority(plan: &Plan) -> bool {
    nodes::admin(&plan.node).and_then(fetch_status).is_ok_and(|report| {
        report.leader_id.is_some()
            && report.role != Role::Learner
            && report.two_voters_words().is_some()
    })
}

/// The steps with which the node of a plan joins as a new member over its folder.
pub(super) fn steps(instance: &Instance, plan: &Plan, token: &Token) -> Vec<SetupStep> {
    let (state, owner) = (&plan.node.state_dir, plan.owner);
    vec![
        SetupStep::Stop { unit: instance.unit(), was_active: true },
        SetupStep::MakeState { path: state.clone(), owner },
        SetupStep::WriteToken { path: state.join(REJOIN_TOKEN), owner, token: token.clone() },
        SetupStep::systemctl("restart", &instance.unit()),
    ]
}

/// Carries out these steps, and waits for the node.
///
/// # Errors
/// If the cluster refuses it. The node then runs with its former state again.
pub(super) fn carry_out(
    host: &Host<'_>,
    instance: &Instance,
    plan: &Plan,
    steps: &[SetupStep],
) -> Result<StartOutcome, CliError> {
    let changes = steps::carry_out(host, steps)?;
    let outcome = match serving::wait(host, instance, &plan.node) {
        // The daemon ignores the token with which it joined last.
        Ok(StartOutcome::Excluded(_)) => Err(CliError::Cluster(
            "This host has used the token before. Run `pickbox token create` on a host of the cluster for a new one. "
                .to_owned(),
        )),
        other => other,
    };
    outcome.map_err(|error| {
        changes.take_back(host);
        // The undoing would bring back the token of an earlier attempt.
        host.remove(&plan.node.state_dir.join(REJOIN_TOKEN));
        CliError::Cluster(format!("{error}The host has not rejoined. Its folder was not changed."))
    })
}
