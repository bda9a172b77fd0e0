//! Deletions and overwrites that a node holds until a person decides: `HELD`, `APPROVE`, `REJECT`.

use std::fmt::{self, Write};

use pickbox_types::ignored::is_ignore_file;
use pickbox_types::name::RelPath;
use pickbox_types::requests::HoldChoice;
use serde::{Deserialize, Serialize};

use crate::protocol::members::NodeName;
use crate::protocol::refusal::{Refusal, bad};
use crate::text::path_text;

/// The decision about held deletions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldDecision {
    /// They are intended: replicate them.
    Approve,
    /// They are not: restore what was deleted.
    Reject,
}

impl HoldDecision {
    /// The request word.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Approve => "APPROVE",
            Self::Reject => "REJECT",
        }
    }

    /// The answer when so many deletions are decided.
    pub(crate) fn of_deletions(self, count: u64) -> String {
        match self {
            Self::Approve => {
                format!("OK {count} deletions approved: they are now being replicated\n")
            }
            Self::Reject => {
                format!("OK {count} deletions rejected: the deleted files are being restored\n")
            }
        }
    }

    /// The same for overwrites.
    pub(crate) fn of_overwrites(self, count: u64) -> String {
        match self {
            Self::Approve => {
                format!("OK {count} overwrites approved: they are now being replicated\n")
            }
            Self::Reject => format!(
                "OK {count} overwrites rejected: the cluster's versions are being restored\n"
            ),
        }
    }
}

/// The longest id of held deletions: the name of their node, a dash and ten digits.
const ID_BYTES_MAX: usize = NodeName::BYTES_MAX + 11;

fn is_id(text: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=ID_BYTES_MAX).contains(&text.len()) && text.bytes().all(allowed)
}

/// Changes that are held together. The fields have the same names in JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldReport {
    /// The id, unique in the cluster.
    pub hold_id: String,
    /// The node that holds them, on which the files were deleted.
    pub node_id: String,
    /// Since when, seconds since 1970, by that node's clock.
    pub since: u64,
    /// Files and symlinks that were deleted or overwritten.
    pub files: u64,
    /// Directories that were deleted.
    pub directories: u64,
    /// Some of the files.
    pub paths: Vec<ReportedPath>,
    /// The number of files that were overwritten or replaced, not just deleted.
    #[serde(default)]
    pub overwritten: u64,
    /// The last entry before the overwrites that were replicated until the hold began.
    #[serde(default)]
    pub undo_since: Option<u64>,
}

impl HoldReport {
    /// Whether it holds an ignore file, whose rules would take many files out of the cluster.
    #[must_use]
    pub fn is_of_rules(&self) -> bool {
        let is_rules =
            |path: &ReportedPath| path.0.split().is_some_and(|(_, name)| is_ignore_file(&name));
        (self.files, self.directories) == (1, 0) && self.paths.iter().any(is_rules)
    }

    /// Whether it holds the rename of a directory to a path at which many of its files are ignored.
    #[must_use]
    pub fn is_of_rename(&self) -> bool {
        (self.files, self.directories, self.paths.len()) == (0, 1, 1)
    }

    /// Whether it holds a change after which many files would be ignored.
    #[must_use]
    pub fn ignores_files(&self) -> bool {
        self.is_of_rules() || self.is_of_rename()
    }

    /// The directory that has all its files. If that is the top of the folder, the one that has most of those named.
    #[must_use]
    pub fn directory(&self) -> RelPath {
        let all: Vec<_> = self.paths.iter().filter_map(|path| Some(path.0.split()?.0)).collect();
        let common = all.iter().cloned().reduce(|common, other| {
            let both = common.names().zip(other.names()).take_while(|(one, other)| one == other);
            RelPath::root().join_all(both.map(|(name, _)| name))
        });
        let has_most =
            |one: &&RelPath| 2 * all.iter().filter(|other| other == one).count() > all.len();
        common
            .filter(|it| !it.is_root())
            .or_else(|| all.iter().find(has_most).cloned())
            .unwrap_or_default()
    }
}

/// A page of a long list of files. The fields have the same names in JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathPage {
    /// The files, in the order of their paths.
    pub paths: Vec<ReportedPath>,
    /// Whether more follow.
    pub more: bool,
}

/// A path in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ReportedPath(#[serde(with = "path_text::json")] pub RelPath);

impl fmt::Display for HoldReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { hold_id, files, directories, since, paths, .. } = self;
        write!(f, "hold.{hold_id}: files {files} directories {directories} since {since}")?;
        if self.overwritten > 0 {
            write!(f, "\nhold.{hold_id}.overwritten: {}", self.overwritten)?;
        }
        if let Some(index) = self.undo_since {
            write!(f, "\nhold.{hold_id}.undo_since: {index}")?;
        }
        paths.iter().try_for_each(|path| write!(f, "\nhold.{hold_id}.path: {}", path.0))
    }
}

/// All lines of `HELD`.
pub(crate) fn list_text(holds: &[HoldReport]) -> String {
    let mut text = format!("OK  {} holds\n", holds.len());
    for hold in holds {
        // Writing to a String cannot fail.
        let _ = writeln!(text, "{hold}");
    }
    text
}

/// Parses the id of a hold.
pub(crate) fn parse_id(word: &[u8]) -> Result<String, Refusal> {
    let id = str::from_utf8(word).ok().filter(|id| is_id(id));
    id.map(str::to_owned).ok_or_else(|| bad("pass the id of a hold; `pickbox held` lists the ids"))
}

/// Parses the number of files on earlier pages.
pub(crate) fn parse_skip(word: &[u8]) -> Result<u64, Refusal> {
    let skip = if word.is_empty() {
        Some(0)
    } else {
        str::from_utf8(word).ok().and_then(|it| it.parse().ok())
    };
    skip.ok_or_else(|| bad("skip must be the number of files on earlier pages"))
}

/// Parses the arguments of `APPROVE` or `REJECT`.
pub(crate) fn parse(decision: HoldDecision, rest: &[u8]) -> Result<HoldChoice, Refusal> {
    let choice = match str::from_utf8(rest).unwrap_or_default() {
        all if all.eq_ignore_ascii_case("all") => Some(HoldChoice::All),
        id => is_id(id).then(|| HoldChoice::One(id.to_owned())),
    };
    choice.ok_or_else(|| {
        let word = decision.word();
        bad(format!("say {word} id or {word} all; `pickbox held` lists the ids"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::refusal::Code;

    #[test]
    fn holds_are_listed_with_some_paths() {
        let path = RelPath::new(&b"d/caf\xe9"[..]).unwrap();
        let hold = HoldReport {
            hold_id: "node2-1".to_owned(),
            node_id: "node2".to_owned(),
            since: 12,
            files: 300,
            directories: 4,
            paths: vec![ReportedPath(path)],
            overwritten: 0,
            undo_since: None,
        };
        assert_eq!(
            list_text(std::slice::from_ref(&hold)),
            "OK  1 holds\nhold.node2-1: files 300 directories 4 since 12\nhold.node2-1.path: d/caf\\xe9\n"
        );
        let json = serde_json::to_string(&hold).unwrap();
        assert_eq!(serde_json::from_str::<HoldReport>(&json).unwrap(), hold);
    }

    #[test]
    fn one_or_all_are_decided() {
        assert_eq!(
            parse(HoldDecision::Reject, b"node-a.b-12"),
            Ok(HoldChoice::One("node-a.b-12".to_owned()))
        );
        assert_eq!(parse(HoldDecision::Approve, b"ALL"), Ok(HoldChoice::All));
        for bad in [&b""[..], b"a b", b"../x", b"\xff", &[b'a'; 80]] {
            assert_eq!(parse(HoldDecision::Approve, bad).unwrap_err().code, Code::BadRequest);
        }
    }
}
