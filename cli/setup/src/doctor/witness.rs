//! Checks the witnesses of this host, and the witness of a cluster from a server.

use pickbox_admin::StatusReport;
use pickbox_admin::problems::ProblemKind;
use pickbox_admin::status::MemberRole;

use super::Check;
use crate::host::Host;
use crate::witness::installed::InstalledWitness;
use crate::witness::state::{Condition, WitnessState};

const WHAT: &str = "witness";

/// One check for each witness of this host. The limits of a host with a folder do not matter to them.
pub(super) fn of_host(host: &Host<'_>) -> Vec<Check> {
    let check = |witness: &InstalledWitness| match WitnessState::read(host, witness) {
        Ok(state) => judge(witness, &state),
        Err(error) => {
            Check::finding(WHAT, error.to_string(), format!("systemctl status {}", witness.unit()))
        }
    };
    InstalledWitness::all(host).iter().map(check).collect()
}

fn judge(witness: &InstalledWitness, state: &WitnessState) -> Check {
    let text = format!("{} at {}: {}", witness.unit(), witness.address(), state.text);
    let setup = witness.setup_command();
    match state.condition {
        Condition::Votes if state.has_bad_disk() => Check::finding(
            WHAT,
            text,
            format!("df -h {}    # shows which disk it is", witness.state_dir().display()),
        ),
        Condition::Votes if state.is_enabled => Check::ok(WHAT, text),
        Condition::Votes => {
            Check::finding(WHAT, format!("{text}. It does not start at boot"), setup)
        }
        Condition::Undone => Check::unknown(WHAT, text),
        Condition::Stopped => Check::finding(WHAT, text, setup),
        Condition::Out => Check::finding(
            WHAT,
            text,
            format!(
                "{setup} --token-file -    # paste what `pickbox token create --witness --node {}` prints on a server",
                witness.node_id
            ),
        ),
        Condition::Failed | Condition::Starting | Condition::CatchingUp | Condition::NoLeader => {
            Check::finding(
                WHAT,
                format!("{text}. {}", state.advice(witness)),
                format!("journalctl -u {}", witness.unit()),
            )
        }
    }
}

/// Whether this server reaches the witness of its cluster, if that has one, and whether the witness works.
pub(super) fn of_cluster(report: &StatusReport) -> Option<Check> {
    let witness = report.witness().filter(|_| !report.is_excluded())?;
    let (name, address) = (&witness.node_id, &witness.address);
    let fix = format!("systemctl status 'pickbox-witness@*'    # run this on {name}");
    let problem = report.reasons.iter().find(|it| !it.is_mirror && it.node_id == *name);
    Some(if !witness.connected {
        let text = format!(
            "{name} cannot be reached at {address}. It must run, and its firewall must let both servers connect to \
             that port"
        );
        Check::finding(WHAT, text, fix)
    } else if let Some(problem) = problem.filter(|it| it.kind != ProblemKind::Joining) {
        Check::finding(
            WHAT,
            format!("{name} is reached at {address}, but has a problem: {}", problem.text),
            fix,
        )
    } else if witness.role == MemberRole::Voter {
        Check::ok(WHAT, format!("{name} is reached at {address}, and votes"))
    } else {
        Check::finding(WHAT, format!("{name} is reached at {address}, but does not vote yet"), fix)
    })
}
