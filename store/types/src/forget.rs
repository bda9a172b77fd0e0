//! Forgetting the old versions of a path: what it concerns, and how far a node is.

use serde::{Deserialize, Serialize};

/// Most paths in each list of a report.
pub const FORGET_NAMED_MAX: usize = 20;

/// Whether a request changes anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForgetMode {
    /// It only reports.
    DryRun,
    /// The old versions are removed.
    Remove,
}

/// A number of files, with the first paths as a terminal may show them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedFiles {
    /// The number of files.
    pub count: u64,
    /// At most [`FORGET_NAMED_MAX`] of them.
    pub paths: Vec<String>,
}

/// What forgetting a path concerns. The fields have the same names in JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetReport {
    /// The entry that ordered it; `None` for a dry run.
    pub index: Option<u64>,
    /// The number of different old contents, including those that were forgotten before.
    pub versions: u64,
    /// Their size.
    pub bytes: u64,
    /// The paths that had them.
    pub files: NamedFiles,
    /// The files concerned that still exist, under their present names. They keep their present version.
    pub present: NamedFiles,
    /// Other files with the same content as one of those.
    pub copies: NamedFiles,
    /// Other files whose present content is one of the old versions. Such a version is not forgotten.
    pub blocking: NamedFiles,
    /// Other files that had one of the old contents too, and lose that version.
    #[serde(default)]
    pub others: NamedFiles,
    /// The snapshots that lose a version, of any of these files.
    #[serde(default)]
    pub snapshots: NamedFiles,
}

/// How far a node is with removing forgotten versions from its disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetProgress {
    /// All that was forgotten up to this entry is removed.
    pub done_index: u64,
    /// Why it is not further. It has no file names.
    pub waits: Option<String>,
}
