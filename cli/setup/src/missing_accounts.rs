//! `--missing-account`: accounts that this host is not meant to have, on a new node or an existing one.

use pickbox_base::exit::CliError;
use pickbox_base::installed::instance::Instance;
use pickbox_types::owner::MissingAccount;

use crate::groups::settings_text;
use crate::host::Host;
use crate::plan::{Plan, PlanKind};
use crate::settings;

/// Adds the steps that name these accounts in the settings, beside those that are there.
pub(super) fn add_steps(
    host: &Host<'_>,
    accounts: &[MissingAccount],
    instance: &Instance,
    plan: &mut Plan,
) -> Result<(), CliError> {
    for account in accounts {
        if plan.node.missing_accounts.contains(account) {
            continue;
        }
        if plan.kind == PlanKind::Renamed {
            return Err(CliError::Usage(
                "Rename the host first, then pass --missing-account in a second run.".to_owned(),
            ));
        }
        plan.node.missing_accounts.push(account.clone());
        let all: Vec<_> = plan.node.missing_accounts.iter().map(ToString::to_string).collect();
        let text = settings_text(host, instance, &mut plan.steps)?;
        *text = settings::with_value(text, "missing-account", all);
        if text.parse::<toml::Table>().is_err() {
            return Err(CliError::Usage(format!(
                "missing-account has several lines in {}. Add the account with an editor, then run `systemctl restart {instance}`.",
                instance.settings().display()
            )));
        }
    }
    Ok(())
}
