//! Waits until changes are committed, and until they have reached nodes, hooks and mirrors.

mod for_hooks;
mod for_mirrors;

use std::time::{Duration, Instant};

use pickbox_admin::Code;
use pickbox_admin::client::Target;
use pickbox_admin::node::Scope;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{harmless, say, show};
use pickbox_client::ask::with_client;
use pickbox_client::progress::with_progress;
use pickbox_client::{Access, PathTrace, Session, SharedFlags, service_or_path};
use pickbox_raft_core::ids::Index;
use pickbox_support::terminal::shell_word;
use pickbox_types::name::RelPath;
use serde::Serialize;

use self::for_hooks::HookGoal;
use self::for_mirrors::MirrorGoal;

/// The default timeout in seconds.
pub(crate) const TIMEOUT_SECONDS: u64 = 30;

/// Who must have a change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Receivers {
    pub(crate) scope: Scope,
    pub(crate) hooks: bool,
    pub(crate) mirrors: bool,
}

impl Receivers {
    /// Waits until they have the changes below a path up to an index, or all that are committed. Returns that index.
    pub(crate) fn wait(
        self,
        target: &Target,
        (index, below): (Option<u64>, &RelPath),
        (started, timeout): (Instant, Duration),
    ) -> Result<u64, CliError> {
        let Self { scope, hooks, mirrors } = self;
        let index = wait_with_progress(target, index, scope, below, timeout)?;
        if hooks {
            let goal = HookGoal { index, below: below.clone(), scope };
            for_hooks::wait(target, &goal, started + timeout)?;
        }
        if mirrors {
            let goal = MirrorGoal { index, below: below.clone(), needs_hooks: hooks };
            for_mirrors::wait(target, &goal, started + timeout)?;
        }
        Ok(index)
    }

    /// The sentence that says that they have the changes, up to an index if one is given.
    pub(crate) fn sentence(self, index: Option<u64>, below: &RelPath) -> String {
        let of = if below.is_root() {
            String::new()
        } else {
            format!(" to {}", shell_word(below.as_bytes()))
        };
        let mirrors = if self.mirrors { " and mirror" } else { "" };
        let hooks = if self.hooks { ", and their hooks have run" } else { "" };
        let up_to = index.map_or_default(|index| format!(" up to index {index}"));
        format!("Every host{mirrors} has all changes{of}{up_to}{hooks}.\n")
    }
}

/// The output of `--json`.
#[derive(Serialize)]
struct UpTo {
    index: u64,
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
                "Cannot wait for a host that is offline: {text} ({code}). It catches up when it returns."
            )))
        }
        other => other.map(Index::get),
    }
}

/// Lets the cluster take this host's latest changes before a command works on the committed state. Changes that cannot be
/// committed soon do not stop the command: it warns, and `without` says what that means.
pub(crate) fn flush_first(session: &Session, without: &str) -> Result<(), CliError> {
    flush_path_first(session, &RelPath::root(), without)
}

/// Does what [`flush_first`] does, but only for the changes at and below a path.
pub(crate) fn flush_path_first(
    session: &Session,
    below: &RelPath,
    without: &str,
) -> Result<(), CliError> {
    match flush_with_progress(session.target(), below, Duration::from_secs(TIMEOUT_SECONDS)) {
        Err(CliError::Refused { code: Code::Partial | Code::TimedOut, text }) => {
            say(format_args!("pickbox: warning: {without}: {}", harmless(&text)));
            Ok(())
        }
        other => other.map(drop),
    }
}

/// The word for the path to wait for, if the command line has a path or a service.
pub(crate) fn awaited_word(
    shared: &SharedFlags,
    word: Option<&str>,
) -> Result<Option<String>, CliError> {
    word.map(|it| service_or_path(shared, it, Access::Await)).transpose()
}

/// The path to wait for; the top of the folder if there is none.
pub(crate) fn awaited_path(session: &Session, path: Option<&str>) -> Result<RelPath, CliError> {
    match path {
        None => Ok(RelPath::root()),
        Some("") => Err(CliError::Usage(
            "PATH is empty. To wait for the whole folder, leave it out.".to_owned(),
        )),
        Some(word) => session.path(word, Access::Await),
    }
}

/// Calls `barrier` with the node and the path to wait for. Returns that path too.
pub(crate) fn in_folder(
    session: &Session,
    shared: &SharedFlags,
    path: Option<&str>,
    barrier: impl Fn(&Session, &RelPath) -> Result<u64, CliError>,
) -> Result<(u64, RelPath), CliError> {
    let below = awaited_path(session, path)?;
    let result = barrier(session, &below);
    let is_denied = matches!(&result, Err(CliError::Refused { code: Code::Denied, .. }));
    if is_denied
        && session.is_default(shared)
        && let Some(own) = session.in_own_folder()?
    {
        own.make_subject(shared);
        own.name_default(shared);
        return Ok((barrier(&own, &below)?, below));
    }
    session.name_default(shared);
    Ok((result?, below))
}

/// Warns of a path that the folder has never had, since waiting for it succeeds at once.
pub(crate) fn warn_if_absent(session: &Session, below: &RelPath) {
    if session.trace(below) == PathTrace::Absent {
        warn_of_absent(session, below);
    }
}

/// That warning.
pub(crate) fn warn_of_absent(session: &Session, below: &RelPath) {
    let path = session.name(below);
    say(format_args!(
        "pickbox: warning: {path} does not exist, and never existed as far as the recent history shows. Check the path."
    ));
}

pub(crate) fn show_index(index: u64, json: bool) -> Result<Exit, CliError> {
    let text = if json {
        serde_json::to_string(&UpTo { index })
            .map_err(|error| CliError::Answer(error.to_string()))?
    } else {
        index.to_string()
    };
    show(format!("{text}\n").as_bytes())?;
    Ok(Exit::Ok)
}
