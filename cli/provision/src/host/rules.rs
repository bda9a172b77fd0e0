//! The rules and the snapshot schedule of a folder. They belong to its cluster, so only a new cluster gets the saved ones.

use std::fmt;

use pickbox_admin::client::Target;
use pickbox_admin::files::client::Client;
use pickbox_admin::node::Freshness;
use pickbox_admin::{Code, StatusReport};
use pickbox_base::exit::CliError;
use pickbox_base::text::output::say;
use pickbox_client::Session;
use pickbox_client::ask::ask_ok;
use pickbox_client::rules::read_rules;
use pickbox_support::terminal::shell_path;
use pickbox_types::pattern::Pattern;
use pickbox_types::rules::{Assignment, RuleChange, RuleKey, RuleSet};
use pickbox_types::snapshots::SnapshotChange;
use pickbox_types::writers::WriterStatus;
use serde::{Deserialize, Serialize};

/// A rule, written `KEY=VALUE PATTERN`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
struct SavedRule {
    assignment: Assignment,
    pattern: Pattern,
}

impl TryFrom<String> for SavedRule {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let (assignment, pattern) = text
            .trim_start()
            .split_once(' ')
            .ok_or("expected a rule such as \"conflicts=hidden /site\"")?;
        let pattern = Pattern::parse(pattern.trim_start_matches(' '))
            .map_err(|why| format!("invalid pattern: {why}"))?;
        Ok(Self { assignment: assignment.parse()?, pattern })
    }
}

impl From<SavedRule> for String {
    fn from(rule: SavedRule) -> Self {
        rule.to_string()
    }
}

impl fmt::Display for SavedRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.assignment, self.pattern.as_str())
    }
}

impl SavedRule {
    fn change(&self) -> RuleChange {
        RuleChange::Restore(self.pattern.clone(), vec![self.assignment.clone()])
    }

    fn would_replace(&self, other: &Self) -> bool {
        self.assignment.key() == other.assignment.key() && self.pattern == other.pattern
    }

    /// Whether it says where a service runs at the moment, which is not part of a setup.
    fn is_of_service(&self, writers: &[WriterStatus]) -> bool {
        let directory = self.pattern.path().map(|it| WriterStatus::directory_text(&it));
        self.assignment.key() == RuleKey::Writer
            && writers.iter().any(|it| it.is_service && Some(&it.directory) == directory.as_ref())
    }
}

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct SavedRules {
    /// The oldest first.
    rules: Vec<SavedRule>,
    hourly_snapshots: u16,
    daily_snapshots: u16,
}

impl SavedRules {
    pub(super) fn fetch(target: &Target, status: &StatusReport) -> Result<Self, CliError> {
        // The last host that is left must still be able to save its setup, also before it has noticed that it is alone.
        if status.leader_id.is_some() {
            match Self::read(target, status, Freshness::Fresh) {
                Err(error) if error.code() == Some(Code::NoQuorum) => {}
                other => return other,
            }
        }
        let top = shell_path(status.data_dir.as_deref().unwrap_or_default());
        say(format_args!(
            "pickbox: warning: {top} has no majority, so this host may not know its latest rules."
        ));
        Self::read(target, status, Freshness::Local)
    }

    fn read(
        target: &Target,
        status: &StatusReport,
        freshness: Freshness,
    ) -> Result<Self, CliError> {
        let schedule =
            Session::at(target.clone()).client()?.read(freshness, Client::snapshots)?.schedule;
        let mut rules = Vec::new();
        for line in read_rules(target, freshness)? {
            let text = format!("{}={} {}", line.key, line.value, line.pattern);
            rules.push(SavedRule::try_from(text).map_err(CliError::Answer)?);
        }
        rules.retain(|it| !it.is_of_service(&status.writers));
        Ok(Self { rules, hourly_snapshots: schedule.hourly, daily_snapshots: schedule.daily })
    }

    pub(super) fn validate(&self) -> Result<(), String> {
        let mut all = RuleSet::default();
        for rule in &self.rules {
            all = all.changed(&rule.change()).map_err(|_| format!(
                "the rule \"{rule}\" exceeds the limits for rules, or is a writer without one directory of its own"
            ))?;
        }
        Ok(())
    }

    fn has_schedule(&self) -> bool {
        self.hourly_snapshots > 0 || self.daily_snapshots > 0
    }

    /// A line for each rule, and one for the schedule.
    pub(super) fn lines(&self) -> Vec<String> {
        let schedule = format!(
            "{} hourly and {} daily snapshots",
            self.hourly_snapshots, self.daily_snapshots
        );
        self.rules
            .iter()
            .map(ToString::to_string)
            .chain(self.has_schedule().then_some(schedule))
            .collect()
    }

    /// Gives a new cluster these rules. Those that it has got since an interrupted attempt stay as they are.
    pub(super) fn restore(&self, target: &Target, status: &StatusReport) -> Result<(), CliError> {
        let present = Self::read(target, status, Freshness::Fresh)?;
        for rule in &self.rules {
            if !present.rules.iter().any(|it| rule.would_replace(it)) {
                ask_ok(target, &pickbox_admin::rules::line(&rule.change()))?;
            }
        }
        if self.has_schedule() && !present.has_schedule() {
            let change = SnapshotChange::Schedule {
                hourly: Some(self.hourly_snapshots),
                daily: Some(self.daily_snapshots),
            };
            Session::at(target.clone()).client()?.ask(|client| client.change_snapshots(change))?;
        }
        Ok(())
    }
}
