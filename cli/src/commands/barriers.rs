//! Commands that wait: `flush`, `wait`, and both as `sync`.

use std::time::{Duration, Instant};

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::Code;
use pickbox_admin::client::Target;
use pickbox_admin::node::Scope;
use pickbox_raft::clock;
use pickbox_raft::terminal::shell_word;
use pickbox_store::files::Index;
use pickbox_store::name::RelPath;
use serde::Serialize;

use crate::client::ask::with_client;
use crate::client::{Access, Session, SharedFlags};
use crate::commands::hook_waits::{self, HookGoal};
use crate::commands::mirror_waits::{self, MirrorGoal};
use crate::commands::transfers::with_progress;
use crate::commands::{still_ignored, why};
use crate::exit::{CliError, Exit};
use crate::text::duration::seconds;
use crate::text::output::{harmless, say, show};

/// The default timeout in seconds.
const TIMEOUT_SECONDS: u64 = 30;

/// Wait until the cluster has this host's changes. Returns when every change made in this host's folder so far is
/// stored on a majority of the nodes. Prints the index (the sequence number) of the last change, which `pickbox
/// wait` accepts.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "flush")]
pub(crate) struct FlushArguments {
    /// wait only for this file or directory, which need not exist (default: the whole folder)
    #[argh(positional)]
    path: Option<String>,

    /// give up after this long, such as 90s or 5m (default 30s)
    #[argh(option, default = "TIMEOUT_SECONDS", arg_name = "duration", from_str_fn(seconds))]
    timeout: u64,
}

/// Wait until changes have arrived in this folder, or in all. Returns when every change up to an index is written
/// to this host's folder, or with --all to the folders of all nodes. Prints that index.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "wait")]
pub(crate) struct WaitArguments {
    /// the index to wait for, as `pickbox flush` prints it (default: the latest change in the cluster), and the only
    /// file or directory to wait for, which need not exist (default: the whole folder); write a path of digits as
    /// ./123
    #[argh(positional, arg_name = "[index] [path]")]
    words: Vec<String>,

    /// wait for the folders of all nodes, including those that do not vote
    #[argh(switch)]
    all: bool,

    /// also wait until the hooks have run for these changes, and fail with the error of a hook that failed
    #[argh(switch)]
    hooks: bool,

    /// also wait for all mirrors that receive these changes, and with --hooks for their hooks
    #[argh(switch)]
    mirrors: bool,

    /// give up after this long, such as 90s or 5m (default 30s)
    #[argh(option, default = "TIMEOUT_SECONDS", arg_name = "duration", from_str_fn(seconds))]
    timeout: u64,
}

/// Wait until every host has this host's changes. This is `pickbox flush` and `pickbox wait --all` in one.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "sync")]
pub(crate) struct SyncArguments {
    /// wait only for this file or directory, which need not exist (default: the whole folder)
    #[argh(positional)]
    path: Option<String>,

    /// also wait until the hooks have run for these changes, and fail with the error of a hook that failed
    #[argh(switch)]
    hooks: bool,

    /// also wait for all mirrors that receive these changes, and with --hooks for their hooks
    #[argh(switch)]
    mirrors: bool,

    /// give up after this long in all, such as 90s or 5m (default 30s)
    #[argh(option, default = "TIMEOUT_SECONDS", arg_name = "duration", from_str_fn(seconds))]
    timeout: u64,
}

/// Who must have a change.
#[derive(Clone, Copy, Debug)]
struct Receivers {
    scope: Scope,
    hooks: bool,
    mirrors: bool,
}

impl Receivers {
    /// Waits until they have the changes below a path up to an index, or all that are committed. Returns that index.
    fn wait(
        self,
        target: &Target,
        (index, below): (Option<u64>, &RelPath),
        (started, timeout): (Instant, Duration),
    ) -> Result<u64, CliError> {
        let Self { scope, hooks, mirrors } = self;
        let index = wait_with_progress(target, index, scope, below, timeout)?;
        if hooks {
            let goal = HookGoal { index, below: below.clone(), scope };
            hook_waits::wait(target, &goal, started + timeout)?;
        }
        if mirrors {
            let goal = MirrorGoal { index, below: below.clone(), needs_hooks: hooks };
            mirror_waits::wait(target, &goal, started + timeout)?;
        }
        Ok(index)
    }

    /// The sentence that says that they have the changes.
    fn sentence(self, index: u64, below: &RelPath) -> String {
        let of = if below.is_root() {
            String::new()
        } else {
            format!(" to {}", shell_word(below.as_bytes()))
        };
        let mirrors = if self.mirrors { " and mirror" } else { "" };
        let hooks = if self.hooks { ", and their hooks have run" } else { "" };
        format!("Every member{mirrors} has all changes{of} up to index {index}{hooks}.\n")
    }
}

/// The output of `--json`.
#[derive(Serialize)]
struct UpTo {
    index: u64,
}

pub(crate) fn flush(arguments: &FlushArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let FlushArguments { path, timeout } = arguments;
    let (index, _) = in_folder(shared, path.as_deref(), |session, below| {
        flush_with_progress(session.target(), below, Duration::from_secs(*timeout))
    })?;
    show_index(index, shared.json)
}

/// Flushes a path, while a terminal shows the progress.
pub(crate) fn flush_with_progress(
    target: &Target,
    below: &RelPath,
    timeout: Duration,
) -> Result<u64, CliError> {
    with_progress(target, || with_client(target, |client| client.flush(below, timeout)))
        .map(Index::get)
}

/// Waits for a path, while a terminal shows the progress.
pub(crate) fn wait_with_progress(
    target: &Target,
    index: Option<u64>,
    scope: Scope,
    below: &RelPath,
    timeout: Duration,
) -> Result<u64, CliError> {
    let wait = || with_client(target, |it| it.wait(index.map(Index::new), scope, below, timeout));
    match with_progress(target, wait) {
        Err(CliError::Refused { code: code @ Code::Unreachable, text }) => {
            Err(CliError::Cluster(format!(
                "Cannot wait for a node that is offline: {text} ({code}). It catches up when it returns."
            )))
        }
        other => other.map(Index::get),
    }
}

/// Lets the cluster take this host's latest changes before a command works on the committed state. Changes that cannot be
/// committed soon do not stop the command: it warns, and `without` says what that means.
pub(crate) fn flush_first(session: &Session, without: &str) -> Result<(), CliError> {
    let target = session.target();
    match flush_with_progress(target, &RelPath::root(), Duration::from_secs(TIMEOUT_SECONDS)) {
        Err(CliError::Refused { code: Code::Partial | Code::TimedOut, text }) => {
            say(format_args!("pickbox: warning: {without}: {}", harmless(&text)));
            Ok(())
        }
        other => other.map(drop),
    }
}

pub(crate) fn wait(arguments: &WaitArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let WaitArguments { words, all, hooks, mirrors, timeout } = arguments;
    let (index, path) = index_and_path(words)?;
    let started = clock::now();
    let scope = if *all { Scope::All } else { Scope::Here };
    let receivers = Receivers { scope, hooks: *hooks, mirrors: *mirrors };
    let (index, _) = in_folder(shared, path, |session, below| {
        receivers.wait(session.target(), (index, below), (started, Duration::from_secs(*timeout)))
    })?;
    show_index(index, shared.json)
}

pub(crate) fn sync(arguments: &SyncArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let SyncArguments { path, hooks, mirrors, timeout } = arguments;
    let (started, timeout) = (clock::now(), Duration::from_secs(*timeout));
    let receivers = Receivers { scope: Scope::All, hooks: *hooks, mirrors: *mirrors };
    let (index, below) = in_folder(shared, path.as_deref(), |session, below| {
        path.iter().try_for_each(|word| session.refuse_stray(word, below))?;
        let index = flush_with_progress(session.target(), below, timeout)?;
        let now = clock::now();
        // Without any time, the node could not even say who is late.
        let left = (started + timeout).saturating_duration_since(now).max(Duration::from_secs(1));
        let index = receivers.wait(session.target(), (Some(index), below), (now, left))?;
        still_ignored::check(session.target(), below, index, now + left)?;
        if !below.is_root()
            && let Some(file) = why::ignored_by(session.target(), below)
        {
            return Err(CliError::Cluster(format!(
                "{} is not replicated, because a rule in {} ignores it. `pickbox why` shows the rule.",
                shell_word(below.as_bytes()),
                shell_word(file)
            )));
        }
        Ok(index)
    })?;
    if shared.json {
        return show_index(index, true);
    }
    show(receivers.sentence(index, &below).as_bytes()).map(|()| Exit::Ok)
}

/// Sorts the operands of `wait`: a word of digits is the index.
fn index_and_path(words: &[String]) -> Result<(Option<u64>, Option<&str>), CliError> {
    let usage =
        |text: String| CliError::Usage(format!("{text}\nRun `pickbox wait --help` for usage."));
    let is_index = |word: &str| word.bytes().all(|byte| byte.is_ascii_digit());
    let invalid =
        |word: &str, why: &str| usage(format!("Invalid value '{word}' for INDEX: {why}."));
    let number = |word: &str| match word.parse::<u64>() {
        Ok(index) => Ok(Some(index)),
        Err(_) if is_index(word) && !word.is_empty() => {
            Err(invalid(word, "the number is too large"))
        }
        Err(_) => Err(invalid(word, "expected a whole number")),
    };
    match words {
        [] => Ok((None, None)),
        [word] if is_index(word) => Ok((number(word)?, None)),
        [path] => Ok((None, Some(path.as_str()))),
        [path, word] if !is_index(path) && is_index(word) && !word.is_empty() => {
            Err(usage(format!("Unexpected argument '{word}'. The index comes before the path.")))
        }
        [word, path] => Ok((number(word)?, Some(path.as_str()))),
        [_, _, extra, ..] => Err(usage(format!(
            "Unexpected argument '{extra}'. Pass at most one index and one path."
        ))),
    }
}

/// Calls `barrier` with the node and the path to wait for; the top of the folder if there is none. Returns that path too.
fn in_folder(
    shared: &SharedFlags,
    path: Option<&str>,
    barrier: impl Fn(&Session, &RelPath) -> Result<u64, CliError>,
) -> Result<(u64, RelPath), CliError> {
    if path == Some("") {
        let text = "PATH is empty. To wait for the whole folder, leave it out.";
        return Err(CliError::Usage(text.to_owned()));
    }
    let session = Session::open(shared, path.as_slice())?;
    let below = path.map(|path| session.path(path, Access::Await)).transpose()?;
    let below = below.unwrap_or_default();
    let result = barrier(&session, &below);
    let is_denied = matches!(&result, Err(CliError::Refused { code: Code::Denied, .. }));
    if is_denied
        && session.is_default(shared)
        && let Some(own) = session.in_own_folder()?
    {
        return Ok((barrier(&own, &below)?, below));
    }
    Ok((result?, below))
}

fn show_index(index: u64, json: bool) -> Result<Exit, CliError> {
    let text = if json {
        serde_json::to_string(&UpTo { index })
            .map_err(|error| CliError::Answer(error.to_string()))?
    } else {
        index.to_string()
    };
    show(format!("{text}\n").as_bytes())?;
    Ok(Exit::Ok)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_of_digits_is_the_index() {
        let sorted = |words: &[&str]| {
            let words: Vec<String> = words.iter().map(ToString::to_string).collect();
            index_and_path(&words).map(|sorted| format!("{sorted:?}")).map_err(|error| error.exit())
        };
        assert_eq!(sorted(&["123"]).unwrap(), "(Some(123), None)");
        assert_eq!(sorted(&["./123"]).unwrap(), "(None, Some(\"./123\"))");
        assert_eq!(sorted(&["7", "123"]).unwrap(), "(Some(7), Some(\"123\"))");
        for words in
            [&[""][..], &["", "a"], &["99999999999999999999"], &["a", "b"], &["1", "a", "b"]]
        {
            assert_eq!(sorted(words), Err(Exit::Usage), "{words:?}");
        }
    }
}
