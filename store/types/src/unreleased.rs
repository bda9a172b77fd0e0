//! Files that stay ignored although their rule is gone, until the admin releases or keeps them.

use pickbox_raft::terminal::shell_word;
use serde::{Deserialize, Serialize};

use crate::ignored::{RuleRef, line_for};
use crate::name::RelPath;

/// Lost rules that one node reports.
pub const GROUPS_MAX: usize = 8;
/// Files that are named for each.
const NAMED_MAX: usize = 3;

/// The files on one host that one lost rule ignored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreleasedFiles {
    /// Some of them, as text.
    pub paths: Vec<String>,
    /// Their number.
    pub count: u64,
    /// The longest path that all of them are at or below, unless that is the top.
    #[serde(with = "crate::json_path::optional")]
    pub within: Option<RelPath>,
    /// A pattern for `pickbox rule set` that covers them, also on the other hosts.
    pub pattern: String,
}

impl UnreleasedFiles {
    /// Describes the paths that a rule ignored.
    #[must_use]
    pub fn new(rule: &RuleRef, paths: &[&RelPath]) -> Self {
        let directory = rule.file.split().and_then(|(directory, _)| line_for(&directory));
        let pattern = match directory {
            None => rule.pattern.clone(),
            Some(directory) if rule.pattern.trim_end_matches('/').contains('/') => {
                format!("{directory}/{}", rule.pattern.trim_start_matches('/'))
            }
            Some(directory) => format!("{directory}/**/{}", rule.pattern),
        };
        Self {
            paths: paths.iter().take(NAMED_MAX).map(ToString::to_string).collect(),
            count: u64::try_from(paths.len()).unwrap_or(u64::MAX),
            within: Some(RelPath::common_to(paths.iter().copied())).filter(|it| !it.is_root()),
            pattern,
        }
    }

    /// Names them, and the commands that decide about them.
    #[must_use]
    pub fn sentence(&self, node: &str) -> String {
        let more = match self.count.saturating_sub(self.paths.len().try_into().unwrap_or(0)) {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        let pattern = shell_word(&self.pattern);
        format!(
            "{}{more}: stays on {node} and is not replicated, although its ignore rule is gone. To replicate it, run \
             `pickbox rule set {pattern} unignore=always`. To keep it ignored, run `pickbox rule set {pattern} \
             unignore=never`",
            self.paths.join(", ")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pattern_means_from_the_top_what_the_rule_meant_in_its_directory() {
        for (file, pattern, expected) in [
            (".pickboxignore", "*.log", "*.log"),
            ("a*/.pickboxignore", "cache/", r"/a\*/**/cache/"),
            ("a/.pickboxignore", "/.env", "/a/.env"),
            ("a/.pickboxignore", "var/log", "/a/var/log"),
        ] {
            let rule =
                RuleRef { file: RelPath::new(file).unwrap(), line: 1, pattern: pattern.to_owned() };
            assert_eq!(UnreleasedFiles::new(&rule, &[]).pattern, expected);
        }
    }
}
