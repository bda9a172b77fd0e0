//! The extended attributes of a service that are not replicated. The log has reports on them from level 12 on.

use pickbox_support::terminal::shell_word;
use serde::{Deserialize, Serialize};

use crate::name::RelPath;
use crate::pattern::Pattern;

/// The most names in a finding.
pub const ATTRIBUTE_NAMES_MAX: usize = 6;
/// The longest name and the longest path in a finding. Longer ones are cut.
const NAME_BYTES_MAX: usize = 64;
const PATH_BYTES_MAX: usize = 256;

/// Attributes that only the disk of one host has. It is only shown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttributeFinding {
    /// Their names, with unusual bytes escaped.
    pub names: Vec<String>,
    /// A path that has the first one.
    pub example: String,
}

impl AttributeFinding {
    /// One that fits into the log.
    #[must_use]
    pub fn new<'a>(names: impl IntoIterator<Item = &'a [u8]>, example: &RelPath) -> Self {
        let names = names.into_iter().take(ATTRIBUTE_NAMES_MAX);
        Self {
            names: names.map(|it| cut(it.escape_ascii().to_string(), NAME_BYTES_MAX)).collect(),
            example: cut(example.to_string(), PATH_BYTES_MAX),
        }
    }

    /// Whether it has a name that `other` lacks.
    #[must_use]
    pub fn goes_beyond(&self, other: Option<&Self>) -> bool {
        other.is_none_or(|other| self.names.iter().any(|it| !other.names.contains(it)))
    }
}

fn cut(mut text: String, bytes_max: usize) -> String {
    text.truncate(text.floor_char_boundary(bytes_max));
    text
}

/// The command by which the admin accepts that the service in this directory loses such attributes.
#[must_use]
pub fn accepting_command(directory: &RelPath) -> String {
    let pattern = Pattern::of_path(directory).filter(|_| !directory.is_root());
    let pattern = pattern.as_ref().map_or("*", Pattern::as_str);
    format!("pickbox rule set {} attributes=drop", shell_word(pattern))
}

/// A finding, and the host that has made it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttributeReport {
    /// The name of that host.
    pub node: String,
    /// What it has found.
    pub finding: AttributeFinding,
}

/// What the log knows of the attributes of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttributeReports {
    /// Those that its writer has.
    pub present: Option<AttributeReport>,
    /// Those that it has gone on without. No host can tell that they are no longer needed, so only the admin ends this.
    pub dropped: Option<AttributeReport>,
}

impl AttributeReports {
    /// Takes up what a host has found. Its report can arrive after the service has left it.
    pub(super) fn report(&mut self, node: &str, finding: Option<&AttributeFinding>, writer: &str) {
        let report =
            finding.map(|it| AttributeReport { node: node.to_owned(), finding: it.clone() });
        if node == writer {
            self.present = report;
        } else {
            self.dropped = self.dropped.take().or(report);
        }
    }

    /// The service goes on without the disks of the hosts for which `is_left` holds.
    pub(super) fn leave(&mut self, is_left: impl Fn(&str) -> bool) {
        let left = self.present.take_if(|it| is_left(&it.node));
        self.dropped = self.dropped.take().or(left);
    }
}
