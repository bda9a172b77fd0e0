//! The answer to `pickbox why PATH`, as values, and explanations of error numbers.
//!
//! The engine gathers the facts about this node and asks the other nodes for theirs;
//! `pickbox_admin::why` turns them into sentences. Paths are text here, as people see them: these
//! facts are only for reading.

use crate::rules::Rule;
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

/// Most reasons that a node reports for a path.
pub const REASONS_MAX: usize = 16;
/// Longest text of a fact in bytes; longer ones are cut.
const TEXT_BYTES_MAX: usize = 8 * 1024;

/// Everything that is known about a path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WhyReport {
    /// The path.
    pub path: String,
    /// The node that was asked.
    pub node: String,
    /// The current version in the log, as far as that node has applied it.
    pub agreed: Option<Agreed>,
    /// The last deletion at this path, if nothing is there now.
    pub deleted: Option<Deleted>,
    /// The state on that node.
    pub here: NodeFacts,
    /// The state on the other nodes, by name; `None` for those that did not answer in time.
    pub others: Vec<(String, Option<NodeFacts>)>,
    /// The rules by pattern that decide for the path.
    #[serde(default)]
    pub rules: Vec<RuleLine>,
    /// The writer of its service, if that node sends the path in cuts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cut_by: Option<String>,
}

/// A rule by pattern, as users write it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleLine {
    /// The paths that it covers, in the syntax of gitignore(5).
    pub pattern: String,
    /// Its key, such as `conflicts`.
    pub key: String,
    /// Its value, such as `hidden`.
    pub value: String,
}

impl From<&Rule> for RuleLine {
    fn from(Rule { pattern, assignment }: &Rule) -> Self {
        let (key, value) = (assignment.key().name().to_owned(), assignment.value().to_owned());
        Self { pattern: pattern.as_str().to_owned(), key, value }
    }
}

/// The current version of a path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Agreed {
    /// What it is.
    pub thing: VersionSummary,
    /// The node that made this content.
    pub author: String,
    /// The log entry that last changed anything: name, mode and time too.
    pub changed: u64,
    /// When the content was committed, by its author's clock, in milliseconds since 1970; `None` if
    /// no earlier version is known.
    pub wall_ms: Option<u64>,
    /// Its modification time in seconds since 1970; `None` for directories.
    pub mtime: Option<i64>,
    /// Its version vector: for each node, by name, the index of its last change.
    pub version: Vec<(String, u64)>,
}

/// A version in short, the same on every node that has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionSummary {
    /// The log entry that made it.
    pub index: u64,
    /// What it is.
    pub kind: Kind,
    /// Size of a file in bytes.
    pub size: u64,
    /// SHA-256 of a file.
    pub sha256: Option<String>,
}

/// What is at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// A symbolic link.
    Symlink,
    /// A pipe, socket or device.
    Special,
    /// The root of another file system or of a subvolume.
    Mounted,
}

/// A deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deleted {
    /// The log entry.
    pub index: u64,
    /// The node that deleted it.
    pub author: String,
    /// When, by that node's clock, in milliseconds since 1970.
    pub wall_ms: u64,
}

/// The state of a path on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeFacts {
    /// The last log entry that this node has applied.
    pub applied: u64,
    /// The last log entry up to which its folder is complete.
    pub placed: u64,
    /// The version at the path, as far as the log is applied there.
    pub version: Option<VersionSummary>,
    /// What is on its disk.
    pub disk: Disk,
    /// Why the path is not in the log or not in the folder, and other facts about it.
    pub reasons: Vec<Reason>,
    /// The work that is pending at the path. Each item explains one of `reasons`. Versions before 0.3.0 report none.
    #[serde(default)]
    pub pending: Vec<PendingWork>,
}

/// Work that is pending at a path. It has either a time for its next step or an action for a person.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingWork {
    /// The kind of reason.
    pub reason: Reason,
    /// The reason in the words of STATUS.
    pub text: String,
    /// The node takes or retries the next step within this many milliseconds.
    pub next_step_ms: Option<u64>,
    /// What a person has to do.
    pub action: Option<String>,
}

/// What is on a disk, compared with the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Disk {
    /// Nothing.
    Nothing,
    /// The version of the log.
    AsAgreed(FileOnDisk),
    /// Something else.
    Other(FileOnDisk),
    /// It cannot be read, with this error number.
    Unreadable(i32),
}

/// A file on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileOnDisk {
    /// What it is.
    pub kind: Kind,
    /// Bytes.
    pub size: u64,
    /// When it was modified, in seconds since 1970.
    pub mtime: i64,
    /// Its inode number.
    pub ino: u64,
    /// Its device number, as in `st_dev`.
    pub dev: u64,
}

/// A program with a file open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Program {
    /// Its process id.
    pub pid: u32,
    /// Its name.
    pub name: String,
}

/// Why a path is not replicated or not placed, or another fact about it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// The node is starting and has not compared the folder yet.
    Starting,
    /// The node places and proposes nothing, for this reason.
    Standstill(String),
    /// No majority can be reached, so changes wait.
    NoLeader,
    /// The watcher has not reported it yet.
    NotSeen,
    /// It changed since the watcher last reported it.
    ChangedSince,
    /// It will be examined once more.
    LookedAtAgain,
    /// It was moved away a moment ago, perhaps to another path.
    MovedAway,
    /// It waits to be proposed.
    NotProposed,
    /// It was proposed and is not committed yet.
    Proposed,
    /// Its content is being copied to a majority; the text says how far.
    Offered(String),
    /// Programs have it open for writing.
    Open {
        /// The programs that are known.
        by: Vec<Program>,
        /// Whether there may be others that the daemon has no right to see.
        hidden: bool,
    },
    /// A program still writes to the file that was there before.
    FormerOpen,
    /// It was deleted here, and the deletion is being weighed together with others.
    Weighed,
    /// Its deletion is held for a person to decide; the text names the hold.
    Held(String),
    /// An ignore rule matches it.
    Ignored {
        /// The file that has the rule.
        file: String,
        /// The line number.
        line: u64,
        /// The line.
        pattern: String,
    },
    /// This path, which is it or a directory above it, is a pipe, socket or device.
    Special(String),
    /// Another file system is mounted there.
    Mounted(String),
    /// This path cannot be read, with this error number.
    Unreadable(String, i32),
    /// This path is longer than the log allows.
    TooLong(String),
    /// The log refused it, for this reason.
    Refused(String),
    /// It waits to be placed.
    Placing,
    /// A change made on this node has to be proposed first.
    EditFirst,
    /// A large file that was saved before, or that the same repository needs, has to be placed
    /// first.
    #[serde(rename = "together")]
    BehindLargeFile,
    /// The file system refuses a change at this path, with this error number.
    Blocked(String, i32),
    /// It waits for its content or for the name service, as the text says.
    Content(String),
    /// It is a conflict copy of this file.
    CopyOf(String),
    /// It has these conflict copies.
    Copies(Vec<String>),
    /// It is the journal or shared-memory file of an SQLite database. Not given before level 8.
    SideFile,
    /// Its overwrite is held for a person to decide; the text names the hold. Not given before level 8.
    HeldOverwrite(String),
    /// The rule in [`Self::Ignored`] matches it no longer, but it stays ignored on this host. Not given before level 9.
    StaysIgnored,
}

impl NodeFacts {
    /// Limits the size of what another node reported.
    pub fn bound(&mut self) {
        self.reasons.truncate(REASONS_MAX);
        if let Some(sha256) = self.version.as_mut().and_then(|version| version.sha256.as_mut()) {
            cut(sha256);
        }
        self.pending.truncate(REASONS_MAX);
        for work in &mut self.pending {
            work.action.iter_mut().chain([&mut work.text]).for_each(cut);
        }
        let of_pending = self.pending.iter_mut().map(|work| &mut work.reason);
        for reason in self.reasons.iter_mut().chain(of_pending) {
            match reason {
                Reason::Standstill(text)
                | Reason::Offered(text)
                | Reason::Held(text)
                | Reason::HeldOverwrite(text)
                | Reason::Special(text)
                | Reason::Mounted(text)
                | Reason::Unreadable(text, _)
                | Reason::TooLong(text)
                | Reason::Refused(text)
                | Reason::Blocked(text, _)
                | Reason::Content(text)
                | Reason::CopyOf(text) => cut(text),
                Reason::Ignored { file, pattern, .. } => {
                    cut(file);
                    cut(pattern);
                }
                Reason::Copies(texts) => {
                    texts.truncate(REASONS_MAX);
                    texts.iter_mut().for_each(cut);
                }
                Reason::Open { by, .. } => {
                    by.truncate(REASONS_MAX);
                    for program in by {
                        cut(&mut program.name);
                    }
                }
                _ => {}
            }
        }
    }
}

/// Cuts a text that is too long.
pub fn cut(text: &mut String) {
    cut_to(text, TEXT_BYTES_MAX);
}

/// Cuts a text that has more bytes than this.
pub fn cut_to(text: &mut String, bytes_max: usize) {
    let mut end = bytes_max.min(text.len());
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    text.truncate(end);
}

/// As [`errno_words`], for an error number.
#[must_use]
pub fn error_words(number: i32) -> String {
    errno_words(Errno::from_raw_os_error(number))
}

/// What an error of the kernel means here, and what helps.
#[must_use]
pub fn errno_words(errno: Errno) -> String {
    let (what, help) = match errno {
        Errno::PERM => (
            "it is immutable, or the daemon's user is not allowed to change it",
            "check with `lsattr`, and clear the `i` or `a` attribute with `chattr -i -a`",
        ),
        Errno::ACCESS => (
            "the daemon does not have permission",
            "give the daemon's user access, or make it the owner",
        ),
        Errno::ROFS => ("the file system is read-only", "remount it read-write"),
        Errno::NOSPC => ("no space is left", "free some space"),
        Errno::DQUOT => ("the disk quota is exceeded", "raise the quota or free some space"),
        Errno::XDEV => {
            ("another file system is mounted there", "unmount it, or move the path away")
        }
        Errno::NAMETOOLONG => {
            ("the name is too long for this file system", "rename it on another host")
        }
        Errno::ILSEQ => ("this file system does not allow the name", "rename it on another host"),
        Errno::BUSY => {
            ("it is in use as a mount point or a swap file", "unmount it, or run `swapoff`")
        }
        Errno::TXTBSY => ("it is a program that is currently running", "stop the program"),
        Errno::FBIG => {
            ("it is too large for this file system", "shrink or remove it on another host")
        }
        Errno::MLINK => {
            ("the directory has too many entries", "move some of them to another directory")
        }
        Errno::ISDIR => ("a pipe, socket or device is in the way", "move it away"),
        Errno::IO => ("the disk reported an error", "check the kernel log (dmesg)"),
        Errno::MFILE | Errno::NFILE => ("too many files are open", "raise the limit (ulimit -n)"),
        other => return other.to_string(),
    };
    format!("{what} ({errno}): {help}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_kernel_says_is_told_with_what_helps() {
        assert!(errno_words(Errno::PERM).starts_with("it is immutable"));
        assert!(errno_words(Errno::ROFS).contains("mount"));
        assert!(!errno_words(Errno::NOENT).is_empty());
    }
}
