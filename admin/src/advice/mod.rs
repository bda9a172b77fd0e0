//! Completes the commands that messages advise, so that they work on the right folder from any directory.
//!
//! A message is written where nobody knows its reader, often on another host. So it has a plain command in backticks,
//! with paths that start with `./` at the top of the folder, and an [`Adviser`] completes that when it is printed. The
//! command is for another host if `on ...` or `there` follows it directly. Text from users is [`inert`].
//! `docs/internals/decisions/advice.md` gives the reasons.

mod folder_id;
mod shell;
#[cfg(test)]
mod tests;

use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use pickbox_support::terminal::{shell_path, shell_word};
pub use pickbox_types::advice::inert;
use pickbox_types::advice::starts_command;
use pickbox_types::name::RelPath;

pub use self::folder_id::FolderId;
use crate::report::status::StatusReport;

/// The commands that take no `--folder`.
const WITHOUT_FOLDER: &[&str] = &[
    "setup",
    "mirror",
    "witness",
    "host",
    "cluster",
    "script",
    "node",
    "completions",
    "manual",
    "hook serve",
];
/// With these flags a command needs no further one.
const SUFFICIENT_FLAGS: &[&str] = &["--folder", "--addr", "--all-folders", "--state-dir", "--help"];
/// Without arguments these are no advice, but name a process or an event: "the messages of `pickbox own`".
const MERE_NAMES: &[&str] =
    &["own", "run", "lock", "once", "forget", "service", "service add", "service remove"];
/// These act on one node. In a message about a node, they are for that one.
const OF_ONE_NODE: &[&str] = &["resume", "scrub", "flush", "member rotate-key"];
/// These change the host on which they run, and take no `--addr`.
const OF_OWN_HOST: &[&str] = &["pickbox recover", "pickbox service add", "pickbox service remove"];
/// On the wrong host these would do harm, so they keep the name of the right one even if the paths are equal.
const GUARDED: &[&str] = &["pickbox hook remove", "pickbox member rotate-key"];
/// The counter of the other members that are not known to have the folder at the same path.
pub const OTHER_PATHS: &str = "other_paths";
/// The releases whose `--folder` takes no [`FolderId`].
const WITHOUT_IDS: &[&str] = &["0.1.", "0.2.", "0.3.", "0.4."];

/// How the reader of a message reaches the node that was asked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Route {
    /// Without a flag: the host has no other folder.
    Direct,
    /// By the path of its folder, or by its [`FolderId`] if the reader may not know the path.
    #[default]
    Folder,
    /// By this admin address.
    Address(String),
}

/// Where a command is to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place<'a> {
    /// Where the message is read.
    Here,
    /// On the host of this member or mirror.
    On(&'a str),
    /// On any host that has the folder.
    AnyHost,
}

/// Completes commands for one reader and one folder. A command stays as it is if the facts for it are unknown.
#[derive(Clone, Debug, Default)]
pub struct Adviser {
    /// How the reader reaches the node.
    pub route: Route,
    /// The file with the admin token that the reader has passed.
    pub token_file: Option<PathBuf>,
    /// Whether the node is on another host than the reader.
    pub is_remote: bool,
    /// The top of the folder on the node's host.
    pub folder: Option<PathBuf>,
    /// The id of the cluster.
    pub cluster_id: String,
    /// The name of the node.
    pub node: Option<String>,
    /// The names of all members and mirrors.
    pub hosts: Vec<String>,
    /// Those of them that would refuse a [`FolderId`].
    pub old_hosts: Vec<String>,
    /// The members, if all of them have the folder at the same path.
    pub same_path_hosts: Vec<String>,
}

/// A path as a word of an advised command.
#[must_use]
pub fn path_word(path: &RelPath) -> String {
    shell_word(format!("./{}", path_argument(path)))
}

fn path_argument(path: &RelPath) -> String {
    // An @ could be taken for the start of an index.
    path.to_string().replace('@', "\\x40")
}

/// A message before, in and after the backticks of its first advised command.
#[must_use]
pub fn split_at_command(text: &str) -> Option<[&str; 3]> {
    let mut cuts = text.match_indices('`').map(|(at, _)| text.split_at(at));
    let (before, rest) = cuts.find(|(_, rest)| starts_command(rest))?;
    let (command, after) = rest.strip_prefix('`')?.split_once('`')?;
    Some([before, command, after])
}

/// Whether a message has a command that an [`Adviser`] would complete.
#[must_use]
pub fn needs_folder(text: &str) -> bool {
    Adviser { folder: Some("/a".into()), cluster_id: "0".repeat(32), ..Adviser::default() }
        .message(text)
        != text
}

impl Adviser {
    /// For a reader on the host of the node that has made this report.
    #[must_use]
    pub fn of(report: &StatusReport) -> Self {
        let members = report.servers().map(|it| it.node_id.clone());
        let mirrors = report.mirrors.iter().map(|it| it.name.clone());
        let is_old = |version: &str| WITHOUT_IDS.iter().any(|it| version.starts_with(it));
        let old =
            report.nodes.iter().filter(|node| node.vitals.iter().any(|it| is_old(&it.version)));
        Self {
            folder: report.data_dir.as_ref().map(PathBuf::from),
            same_path_hosts: members
                .clone()
                .filter(|_| report.counters.get(OTHER_PATHS) == Some(&0))
                .collect(),
            cluster_id: report.cluster_id.clone(),
            node: Some(report.node_id.clone()),
            hosts: members.chain(mirrors).chain([report.node_id.clone()]).collect(),
            old_hosts: old.map(|node| node.node_id.clone()).collect(),
            ..Self::default()
        }
    }

    /// A message with its commands completed. Doing that twice changes nothing more.
    #[must_use]
    pub fn message(&self, text: &str) -> String {
        self.message_about(None, text)
    }

    /// The same for a message about a member or mirror, which is what "there" means in it.
    #[must_use]
    pub fn message_about(&self, host: Option<&str>, mut text: &str) -> String {
        let mut completed = String::with_capacity(text.len());
        while let Some([before, command, after]) = split_at_command(text) {
            let place = self.place(command, after, host);
            completed.extend([before, "`", &self.command(command, place), "`"]);
            text = after;
        }
        completed + text
    }

    fn place<'a>(&self, command: &str, after: &'a str, about: Option<&'a str>) -> Place<'a> {
        let following = after.strip_prefix(' ').unwrap_or_default().split_whitespace().take(3);
        let following: Vec<_> =
            following.map(|it| it.trim_end_matches(['.', ',', ';', ':', ')'])).collect();
        match following.as_slice() {
            ["there", ..] | ["on", "that", "host"] => about.map_or(Place::AnyHost, Place::On),
            ["on", "this", "host" | "node"] => Place::Here,
            // A node may be called "a".
            ["on", _, "member" | "host" | "node"] => Place::AnyHost,
            ["on", name, ..] if self.hosts.iter().any(|it| it == name) => Place::On(name),
            ["on", ..] => Place::AnyHost,
            _ => {
                let is_of_one =
                    command.strip_prefix("pickbox ").is_some_and(|it| OF_ONE_NODE.contains(&it));
                match about {
                    Some(host) if is_of_one && about != self.node.as_deref() => Place::On(host),
                    _ => Place::Here,
                }
            }
        }
    }

    /// Completes a command line, which may have several commands between `&&`.
    #[must_use]
    pub fn command(&self, line: &str, place: Place<'_>) -> String {
        let place = match place {
            Place::On(host) if !self.is_remote && self.node.as_deref() == Some(host) => Place::Here,
            other => other,
        };
        let complete = |words: &[&str]| match (words, &self.folder) {
            (["pickbox", rest @ ..], _) if lacks_folder(rest) => self.with_folder(words, place),
            (["git", rest @ ..], Some(folder)) => {
                format!("git -C {} {}", shell_path(folder), rest.join(" "))
            }
            _ => words.join(" "),
        };
        // Each `&&` is a part of its own, so that one without a command beside it gains no space.
        shell::words(line)
            .chunk_by(|left, right| *left != "&&" && *right != "&&")
            .map(complete)
            .collect::<Vec<_>>()
            .join(" ")
    }

    fn with_folder(&self, words: &[&str], place: Place<'_>) -> String {
        let refuses_address = is_one_of(words, OF_OWN_HOST) && !words.contains(&"--node");
        let place = match (place, &self.route) {
            (Place::Here, Route::Address(_)) if refuses_address => Place::AnyHost,
            _ => place,
        };
        let end = words.iter().position(|word| ["--", ">", "|"].contains(word));
        let (own, rest) = words.split_at(end.unwrap_or(words.len()));
        let moved = |word: &&str| self.path_at(word, place).unwrap_or_else(|| (*word).to_owned());
        // The patterns of rules and the data of services only look like paths in the folder.
        let mut line = if is_one_of(words, &["pickbox rule", "pickbox service add"]) {
            own.join(" ")
        } else {
            own.iter().map(moved).collect::<Vec<_>>().join(" ")
        };
        line += &match place {
            Place::On(host) if is_one_of(words, GUARDED) || is_one_of(words, OF_OWN_HOST) => {
                self.id_flag(Some(host))
            }
            _ => self.flags(place),
        };
        line.extend(rest.iter().flat_map(|word| [" ", word]));
        line
    }

    /// The word for a path in the folder, if it needs another form: absolute on this host, and from the top on
    /// others, where the folder may be anywhere.
    fn path_at(&self, word: &str, place: Place<'_>) -> Option<String> {
        let top = self.folder.as_ref()?.strip_prefix("/").ok()?;
        let top = format!("/{}", path_argument(&RelPath::new(top.as_os_str().as_bytes()).ok()?));
        let path = shell::unquoted(word)?;
        let moved = match (place, &self.route) {
            (Place::Here, Route::Address(_)) => return None,
            (Place::Here, _) => format!("{top}/{}", path.strip_prefix("./")?),
            _ if path == top => "./".to_owned(),
            _ => format!("./{}", path.strip_prefix(&top)?.strip_prefix('/')?),
        };
        Some(shell_word(moved))
    }

    /// The flags that choose the folder, each after a space.
    #[must_use]
    pub fn flags(&self, place: Place<'_>) -> String {
        let node = match (place, &self.route, &self.folder) {
            (.., Some(folder)) if self.is_path_known(place) => {
                return format!(" --folder {}", shell_path(folder));
            }
            (Place::On(host), ..) => return self.id_flag(Some(host)),
            (Place::AnyHost, ..) => return self.id_flag(None),
            (_, Route::Direct, _) => String::new(),
            (_, Route::Address(address), _) => format!(" --addr {}", shell_word(address)),
            (_, Route::Folder, Some(folder)) => format!(" --folder {}", shell_path(folder)),
            (_, Route::Folder, None) => self.id_flag(self.node.as_deref()),
        };
        let token =
            self.token_file.iter().map(|file| format!(" --token-file {}", shell_path(file)));
        [node].into_iter().chain(token).collect()
    }

    /// Whether the folder has this node's path on the other host for which a command is meant.
    fn is_path_known(&self, place: Place<'_>) -> bool {
        match place {
            Place::Here => false,
            Place::On(host) => self.same_path_hosts.iter().any(|it| it == host),
            Place::AnyHost => !self.same_path_hosts.is_empty(),
        }
    }

    fn id_flag(&self, host: Option<&str>) -> String {
        let may_be_old = self.old_hosts.iter().any(|old| host.is_none_or(|host| host == old));
        match FolderId::new(host, &self.cluster_id) {
            Some(id) if !may_be_old => format!(" --folder {}", shell_word(id.to_string())),
            _ => String::new(),
        }
    }
}

/// Whether the words after `pickbox` are a command that works on a folder, and do not say on which.
fn lacks_folder(words: &[&str]) -> bool {
    words.first().is_some_and(|first| !first.starts_with('-'))
        && !is_one_of(words, WITHOUT_FOLDER)
        && !MERE_NAMES.contains(&words.join(" ").as_str())
        && !words.iter().any(|word| SUFFICIENT_FLAGS.contains(word))
}

fn is_one_of(words: &[&str], commands: &[&str]) -> bool {
    commands.iter().any(|command| words.starts_with(&shell::words(command)))
}

impl StatusReport {
    /// The report with the commands in all its messages completed.
    #[must_use]
    pub fn advised(mut self, adviser: &Adviser) -> Self {
        for problem in &mut self.reasons {
            let host = (!problem.kind.is_cluster_wide()).then_some(problem.node_id.as_str());
            problem.text = adviser.message_about(host, &problem.text);
            // These details are the output of other programs.
            if problem.hook.is_none() && !problem.is_mirror {
                problem.detail = problem.detail.as_ref().map(|it| adviser.message_about(host, it));
            }
        }
        let lists = [&mut self.waiting, &mut self.ignoring, &mut self.alarms, &mut self.notices];
        for line in lists.into_iter().flatten().chain(&mut self.upgrade) {
            *line = adviser.message_about(Some(&self.node_id), line);
        }
        self.summarized(adviser)
    }
}
