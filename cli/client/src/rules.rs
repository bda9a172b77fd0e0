//! Reads the rules of a folder.

use pickbox_admin::client::Target;
use pickbox_base::exit::CliError;
use pickbox_types::requests::Freshness;
use pickbox_types::rules::RuleKey;
use pickbox_types::why::RuleLine;

use crate::ask::{ask_ok, parse};

/// The rules of a node's folder.
///
/// # Errors
/// If the node cannot be reached, or refuses.
pub fn fetch_rules(target: impl Into<Target>) -> Result<Vec<RuleLine>, CliError> {
    read_rules(target, Freshness::Fresh)
}

/// The same, or the rules as far as the node has the log.
///
/// # Errors
/// If the node cannot be reached, or refuses.
pub fn read_rules(
    target: impl Into<Target>,
    freshness: Freshness,
) -> Result<Vec<RuleLine>, CliError> {
    let line =
        if freshness == Freshness::Local { "LOCAL RULE LIST json" } else { "RULE LIST json" };
    parse(&ask_ok(target, line)?)
}

/// Why a folder with these rules should get `conflicts=hidden`, and the command; `None` if somebody has chosen.
/// `flag` selects the folder.
#[must_use]
pub fn hidden_copies_advice(rules: &[RuleLine], flag: &str) -> Option<(&'static str, String)> {
    let why = "If this folder holds configuration or a web root, hide its conflict copies, so that no program loads one";
    let is_chosen = rules.iter().any(|rule| rule.key == RuleKey::Conflicts.name());
    (!is_chosen).then(|| (why, format!("pickbox rule set '*' conflicts=hidden{flag}")))
}
