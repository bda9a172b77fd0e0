//! What a service consists of, and what its hosts have to say about it. The log has both from level 11 on.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use super::{AttributeReports, Maintenance, ServiceRecord, SettingsReports, Turn, TurnPhase};

/// The longest text of a notice.
pub const NOTICE_BYTES_MAX: usize = 1_000;

/// What the admin has named beyond one unit and one directory. A host only compares this with its own definition, and
/// never acts on it: any member can change the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceParts {
    /// The units, with their kinds.
    pub units: BTreeSet<String>,
    /// The names of containers.
    pub containers: BTreeSet<String>,
    /// The mount points. Each has a directory of its own in that of the service. Without any, that one is the data.
    pub data: BTreeSet<String>,
    /// The files and directories that each host must have.
    pub settings: BTreeSet<String>,
}

impl ServiceParts {
    /// Whether the service is only the unit of its name, or a command.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Each part, with the flag of `pickbox service add` that names it.
    pub fn flags(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let Self { units, containers, data, settings } = self;
        [("--unit", units), ("--container", containers), ("--data", data), ("--settings", settings)]
            .into_iter()
            .flat_map(|(flag, values)| values.iter().map(move |value| (flag, value)))
    }

    /// Its first part that `other` lacks.
    #[must_use]
    pub fn first_beyond(&self, other: &Self) -> Option<&String> {
        self.flags().find(|part| other.flags().all(|it| it != *part)).map(|(_, value)| value)
    }
}

/// A problem that a supervisor has found on its host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    /// What is wrong, and what to do.
    pub text: String,
    /// Whether it keeps the host from running the service. Otherwise it is about the running one, and ends with the turn.
    pub is_bar: bool,
}

impl Notice {
    /// One whose text fits into the log.
    #[must_use]
    pub fn new(text: &str, is_bar: bool) -> Self {
        Self { text: one_line(text), is_bar }
    }
}

fn one_line(text: &str) -> String {
    let mut text = text.replace(char::is_control, " ");
    text.truncate(text.floor_char_boundary(NOTICE_BYTES_MAX));
    text
}

/// How a host has set a service up, and how that fares there. It is only shown and compared: no host acts on the
/// addresses of another one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostCondition {
    /// The addresses that the host takes with the service.
    pub addresses: BTreeSet<IpAddr>,
    /// Whether it checks that the service answers. The command stays on the host, since it may have a password.
    pub has_check: bool,
    /// What is wrong with the running service. It ends with the turn.
    pub ailment: Option<Ailment>,
}

/// What is wrong with a service on its writer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ailment {
    /// What it is, and what follows.
    pub text: String,
    /// Whether the service cannot do its job. Otherwise it is only slow.
    pub is_failure: bool,
}

impl Ailment {
    /// One whose text fits into the log.
    #[must_use]
    pub fn new(text: &str, is_failure: bool) -> Self {
        Self { text: one_line(text), is_failure }
    }
}

/// What level 11 has added to a [`Turn`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TurnDetails {
    /// The token of the turn.
    pub token: Index,
    /// The time of its latest cut, in milliseconds since 1970.
    pub last_cut_ms: Option<u64>,
    /// Why the service could not do its job when the turn ended.
    pub ailment: Option<String>,
}

/// What level 11 has added to a [`ServiceRecord`]. That is a released type, and cannot grow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceDetails {
    /// What a host needs to stand by.
    pub parts: ServiceParts,
    /// What the supervisors have found, by node.
    pub notices: BTreeMap<String, Notice>,
    /// The conditions that differ from the default, by node.
    pub conditions: BTreeMap<String, HostCondition>,
    /// More about some of the recorded turns.
    #[serde(rename = "turn_details")]
    pub turns: Vec<TurnDetails>,
    /// The attributes that are not replicated. Level 11 has no place for them, so the state row has them apart.
    #[serde(skip)]
    pub attributes: AttributeReports,
    /// How the `--settings` compare. The state row has them apart too. Only clients with full rights get them.
    #[serde(rename = "settings_reports", with = "super::settings::only_in_json")]
    pub settings: SettingsReports,
}

impl ServiceDetails {
    pub(super) fn turn_mut(&mut self, token: Index) -> &mut TurnDetails {
        let found = self.turns.extract_if(.., |it| it.token == token).next();
        self.turns.push_mut(found.unwrap_or(TurnDetails { token, ..TurnDetails::default() }))
    }

    /// The condition on a node.
    #[must_use]
    pub fn condition_on(&self, node: &str) -> HostCondition {
        self.conditions.get(node).cloned().unwrap_or_default()
    }

    /// The writer and its ailment, if it has one.
    #[must_use]
    pub fn ailment(&self) -> Option<(&str, &Ailment)> {
        self.conditions.iter().find_map(|(node, it)| Some((node.as_str(), it.ailment.as_ref()?)))
    }

    /// Why the service could not do its job when a turn ended, if its host has said so.
    #[must_use]
    pub fn last_ailment(&self, turn: &Turn) -> Option<&str> {
        self.turns.iter().find(|it| it.token == turn.token)?.ailment.as_deref()
    }

    /// Why the supervisor of a node refuses to stand by, if it has said so.
    #[must_use]
    pub fn bar_on(&self, node: &str) -> Option<&str> {
        self.notices.get(node).filter(|it| it.is_bar).map(|it| it.text.as_str())
    }

    /// Drops what the record has outdated. Returns whether anything is left.
    pub(super) fn follow(&mut self, record: &ServiceRecord) -> bool {
        let runs_on = |node: &str| record.running().is_some_and(|turn| turn.node == node);
        let failed = self.ailment().filter(|(node, it)| it.is_failure && !runs_on(node));
        if let Some((node, Ailment { text, .. })) = failed
            && let Some(turn) = record.turns.iter().rfind(|it| it.node == node)
        {
            let text = text.clone();
            self.turn_mut(turn.token).ailment = Some(text);
        }
        self.turns.retain(|it| record.turns.iter().any(|turn| turn.token == it.token));
        self.notices
            .retain(|node, it| record.hosts.contains_key(node) && it.is_bar != runs_on(node));
        self.conditions.retain(|node, it| {
            it.ailment.take_if(|_| !runs_on(node));
            record.hosts.contains_key(node) && *it != HostCondition::default()
        });
        self.settings.follow(record);
        *self != Self::default()
    }
}

/// One element of the answer to `SERVICE LIST`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedService {
    /// The fields that version 0.5.0 has.
    #[serde(flatten)]
    pub record: ServiceRecord,
    /// The later ones.
    #[serde(flatten)]
    pub details: ServiceDetails,
    /// Its maintenance, if the admin has ordered one for the running turn.
    #[serde(default)]
    pub maintenance: Option<Maintenance>,
}

impl ListedService {
    /// Whether its writer last reported that it has started, and can do its job.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.record.running().is_some_and(|turn| turn.phase == TurnPhase::Started)
            && self.details.ailment().is_none_or(|(_, it)| !it.is_failure)
    }

    /// The same for a client without full rights. It may read the folder, but learns nothing of files outside it.
    #[must_use]
    pub fn without_settings(mut self) -> Self {
        self.details.settings = SettingsReports::default();
        self
    }
}
