//! `pickbox wait`: waits until committed changes have arrived.

use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::node::Scope;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::duration::seconds;
use pickbox_client::{Session, SharedFlags};
use pickbox_support::clock;

use crate::shared::waiting::{Receivers, TIMEOUT_SECONDS, awaited_word, in_folder, show_index};

/// Wait until changes have arrived on this host, or on all. The command returns when every change up to an index is
/// written to this host's folder, or with --all to the folders of all hosts. It prints that index.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "wait")]
pub(crate) struct WaitArguments {
    /// the index to wait for, as `pickbox flush` prints it (default: the latest change in the cluster). A path
    /// limits the wait to that file or directory, which need not exist, or to a service (default: the whole folder).
    /// Write a path of digits as ./123
    #[argh(positional, arg_name = "[index] [path]")]
    words: Vec<String>,

    /// wait for the folders of all hosts, including those that do not vote
    #[argh(switch)]
    all: bool,

    /// also wait until the hooks have run for these changes, and fail if one fails, or if a host lacks a hook or service
    #[argh(switch)]
    hooks: bool,

    /// also wait for all mirrors that receive these changes, and with --hooks for their hooks
    #[argh(switch)]
    mirrors: bool,

    /// give up after this long, such as 90s or 5m (default 30s)
    #[argh(option, default = "TIMEOUT_SECONDS", arg_name = "duration", from_str_fn(seconds))]
    timeout: u64,
}

pub(crate) fn wait(arguments: &WaitArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let WaitArguments { words, all, hooks, mirrors, timeout } = arguments;
    let (index, path) = index_and_path(words)?;
    let path = awaited_word(shared, path)?;
    let path = path.as_deref();
    let started = clock::now();
    let scope = if *all { Scope::All } else { Scope::Here };
    let receivers = Receivers { scope, hooks: *hooks, mirrors: *mirrors };
    let session = Session::choose(shared, path.as_slice())?;
    let (index, _) = in_folder(&session, shared, path, |session, below| {
        receivers.wait(session.target(), (index, below), (started, Duration::from_secs(*timeout)))
    })?;
    show_index(index, shared.json)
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
