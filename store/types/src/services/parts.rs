//! What a service consists of, and what its hosts have to say about it. The log has both from level 11 on.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::ServiceRecord;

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
        let mut text = text.replace(char::is_control, " ");
        text.truncate(text.floor_char_boundary(NOTICE_BYTES_MAX));
        Self { text, is_bar }
    }
}

/// What level 11 has added to a [`ServiceRecord`]. That is a released type, and cannot grow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceDetails {
    /// What a host needs to stand by.
    pub parts: ServiceParts,
    /// What the supervisors have found, by node.
    pub notices: BTreeMap<String, Notice>,
}

impl ServiceDetails {
    /// Why the supervisor of a node refuses to stand by, if it has said so.
    #[must_use]
    pub fn bar_on(&self, node: &str) -> Option<&str> {
        self.notices.get(node).filter(|it| it.is_bar).map(|it| it.text.as_str())
    }

    /// Drops the notices that the record has outdated. Returns whether anything is left.
    pub(super) fn follow(&mut self, record: &ServiceRecord) -> bool {
        self.notices.retain(|node, notice| {
            let runs_there = record.running().is_some_and(|turn| turn.node == *node);
            record.hosts.contains_key(node) && notice.is_bar != runs_there
        });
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
}
