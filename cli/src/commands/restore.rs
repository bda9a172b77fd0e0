//! `pickbox restore`: brings back former versions of files, and deleted directories.

mod older;
mod selection;
mod service;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::Code;
use pickbox_admin::files::client::NoPast;
use pickbox_admin::node::Freshness;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::say;
use pickbox_client::ask::fetch_status;
use pickbox_client::moment::AtArgument;
use pickbox_client::service_parts::ServicePart;
use pickbox_client::{Access, NodeClient, Session, SharedFlags, WrittenPath, service_or_path};
use pickbox_raft_core::ids::Index;
use pickbox_restore::restore::{LaterItems, Restore};
use pickbox_restore::{Plan, put_back};
use pickbox_types::name::RelPath;
use pickbox_types::past::At;
use pickbox_types::record::Body;

use self::older::Wanted;
pub(crate) use self::service::restore_service;
use crate::shared::holds::pins::ServicePin;
use crate::shared::revert::hindrances::{self, Concern, Unsent};
use crate::shared::revert::job::{JobRequest, JobRun};
use crate::shared::revert::services::cuts::{CutServices, say_loss};

/// Bring back an earlier version of a file or directory. The change reaches all hosts, and whatever it replaces is
/// kept in the history.
#[doc = "\n\n"]
/// With --at, names, contents, modes and owners return to that moment, and files that were added later stay unless
/// you pass --exact. Without a moment, a file returns to its previous version, and in a directory the most recent
/// group of deletions is undone, such as one `rm -r`.
#[doc = "\n\n"]
/// A service with cuts returns to a whole cut, as with --exact. Pass its name, or its only data directory. If it has
/// several, one of them is restored alone only if no later files would stay in it, or with --exact or --keep-later.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "restore")]
#[expect(clippy::struct_excessive_bools, reason = "they are the switches of the command line")]
pub(crate) struct RestoreArguments {
    /// a file, a directory or a service, or PATH@INDEX with an index that `pickbox log` shows
    #[argh(positional)]
    path: String,

    /// restore the state at this moment: a time ('yesterday 10:00', '14:30 UTC'), an age (30m, 2h), @INDEX or @SNAPSHOT
    #[argh(option, arg_name = "moment")]
    at: Option<String>,

    /// also remove the files that were added after that moment
    #[argh(switch)]
    exact: bool,

    /// keep those files even in one of the several data directories of a service
    #[argh(switch)]
    keep_later: bool,

    /// only list what would be restored and what would be left as it is
    #[argh(switch)]
    dry_run: bool,

    /// with --json, leave out the files that are unchanged; listing them reads the whole tree
    #[argh(switch)]
    brief: bool,
}

impl RestoreArguments {
    /// Refuses flags that do not fit each other, or the moment.
    fn check_flags(&self, at: Option<&At>) -> Result<(), CliError> {
        let text = if self.exact && at.is_none() {
            "--exact needs a moment. Pass --at, or PATH@INDEX."
        } else if self.exact && self.keep_later {
            "Pass either --exact or --keep-later, not both."
        } else {
            return Ok(());
        };
        Err(CliError::Usage(text.to_owned()))
    }
}

/// One run of the command.
struct RestoreRun<'a> {
    arguments: &'a RestoreArguments,
    session: &'a Session,
    node: NodeClient,
    job: JobRun<'a>,
    written: WrittenPath,
    /// Where the path leads: now, or at the moment once that is known.
    path: RelPath,
    lists_unchanged: bool,
    /// Whether later files are removed.
    is_exact: bool,
    shortfalls: Vec<String>,
}

pub(crate) fn restore(
    arguments: &RestoreArguments,
    shared: &SharedFlags,
) -> Result<Exit, CliError> {
    carry_out(arguments, shared, None)
}

/// Returns the directory of a service to a pinned cut, for `pickbox reject`.
pub(super) fn restore_pinned(
    session: &Session,
    pin: &ServicePin,
    shared: &SharedFlags,
) -> Result<Exit, CliError> {
    let arguments = RestoreArguments {
        path: session.argument(&pin.directory),
        at: Some(format!("@{}", pin.cut.id)),
        exact: true,
        keep_later: false,
        dry_run: false,
        brief: true,
    };
    carry_out(&arguments, shared, Some(pin))
}

/// With a `rejected` pin, the command that the user has run, and may have to repeat, is `reject`.
fn carry_out(
    arguments: &RestoreArguments,
    shared: &SharedFlags,
    rejected: Option<&ServicePin>,
) -> Result<Exit, CliError> {
    let (word, at) = meant(&arguments.path, arguments.at.as_deref())?;
    arguments.check_flags(at.as_ref())?;
    let moment = arguments.at.as_deref().or(arguments.path.get(word.len()..)).unwrap_or_default();
    let word = &service_or_path(shared, word, Access::Revert)?;
    let session = &Session::open(shared, &[word])?;
    let written = session.written(word, Access::Revert)?;
    let (path, mut node) = (session.follow(&written, Access::Revert)?.path, session.client()?);
    let verb = if arguments.exact { "restore --exact" } else { "restore" };
    let job =
        JobRun::begin((session, shared), &mut node, &path, &[verb, &path.to_string(), moment])?;
    let (lists_unchanged, shortfalls) = (shared.json && !arguments.brief, Vec::new());
    let mut run = RestoreRun {
        arguments,
        session,
        node,
        job,
        written,
        path,
        lists_unchanged,
        is_exact: arguments.exact,
        shortfalls,
    };
    let planned = match &at {
        Some(at) => run.at_moment(at),
        None => run.last_loss(),
    };
    let RestoreRun { mut node, job, path, shortfalls, .. } = run;
    let unsent = if at.is_some() { Unsent::All } else { Unsent::Held };
    let concern = Concern { top: &path, node: None, unsent };
    let (plan, suffix) = match planned {
        Err(error) if error.code() == Some(Code::NotFound) => {
            // The loss may be one that the cluster does not know of yet.
            for sentence in
                hindrances::before(&job, &mut node, &fetch_status(session.target())?, &concern)?
            {
                say(format_args!("pickbox: {sentence}"));
            }
            return Err(error);
        }
        planned => planned?,
    };
    session.mention_link(&path, Access::Revert);
    let nothing = format!(
        "Nothing to restore in {}: no file differs from that version.",
        session.folder_name()
    );
    let command = if let Some(pin) = rejected {
        let cut = At::Index(pin.cut.index);
        say_loss(&mut node, &path, &cut, &cut)?;
        say(pin.loss_words(&job, session, &plan));
        format!("reject {}", pin.cut.id)
    } else {
        format!("restore {}{suffix}", session.word(&path))
    };
    job.finish(
        &mut node,
        plan,
        JobRequest {
            concern,
            nothing,
            later_command: command.clone(),
            command,
            shortfalls,
            may_keep_later: arguments.keep_later || at.is_none(),
            is_dry_run: arguments.dry_run,
            service: None,
        },
    )
}

/// Each method returns the plan, and what must follow the path in a command that continues it.
impl RestoreRun<'_> {
    fn last_loss(&mut self) -> Result<(Plan, String), CliError> {
        let mut exact_since = None;
        if self.job.no_past.is_none() {
            self.job.aim(self.job.now, "")?;
            if let Some(plan) =
                put_back::last_loss(&mut self.node.watched_past(), &self.path, self.job.now)?
            {
                return Ok((plan, String::new()));
            }
            exact_since =
                Some(AtArgument::NOW.resolve(&mut self.node, Freshness::Local)?.exact_since);
        }
        let name = self.session.name(&self.path);
        Ok((
            older::plan(&mut self.node, (&self.path, &name), Wanted::Last { exact_since })?,
            String::new(),
        ))
    }

    fn at_moment(&mut self, at: &At) -> Result<(Plan, String), CliError> {
        let services = CutServices::of(self.session);
        let part = services.at(&self.path).map(|it| it.part);
        // With --keep-later, the review refuses to mix the cuts of all data.
        if !self.is_exact && !self.arguments.keep_later && part.is_some_and(ServicePart::is_all) {
            say(
                "pickbox: this service is restored to a whole cut, so later files go to the history, as with --exact.",
            );
            self.is_exact = true;
        }
        let (asked, at) = (at, &services.meant(&mut self.node, &self.path, at, Freshness::Fresh)?);
        if self.arguments.dry_run && part.is_some() {
            say_loss(&mut self.node, &self.path, asked, at)?;
        }
        let moment = AtArgument(at.clone());
        let wanted = match at {
            _ if self.is_exact => None,
            // The older history cannot tell which files are later ones.
            _ if part.is_some() && !self.arguments.keep_later => None,
            At::Index(index) => Some((Wanted::Version(index.get()), format!("@{index}"))),
            At::Time(ms) => Some((Wanted::Time(*ms), format!(" --at '{moment}'"))),
            At::Now | At::Snapshot(_) => None,
        };
        let found = match self.job.no_past.take_if(|_| wanted.is_none()) {
            Some(error) => return Err(error),
            None => {
                self.job.no_past.is_none().then(|| moment.resolve(&mut self.node, Freshness::Fresh))
            }
        };
        let (wanted, suffix) = match (found, wanted) {
            (Some(Ok(found)), _) => return self.at_index(found.index.min(self.job.now), &moment),
            (Some(Err(error)), Some(wanted)) if NoPast::of(error.code()).is_some() => wanted,
            (Some(Err(error)), _) => return Err(error),
            (None, wanted) => {
                wanted.ok_or_else(|| not_found(format!("there is no moment {moment}")))?
            }
        };
        let plan =
            older::plan(&mut self.node, (&self.path, &self.session.name(&self.path)), wanted)?;
        say(
            "pickbox: the exact past does not reach back to that moment, so only overwritten and deleted files \
             are restored. Renames, and changes of mode or owner alone, are not taken back.",
        );
        Ok((plan, suffix))
    }

    fn at_index(&mut self, index: Index, moment: &AtArgument) -> Result<(Plan, String), CliError> {
        let RestoreArguments { path: word, at: flag, .. } = self.arguments;
        self.job.aim(index, flag.as_deref().unwrap_or(word))?;
        let at = self.job.mark.after;
        if flag.is_none()
            && !self.is_exact
            && let Some(plan) = self.other_version(at)?
        {
            return Ok((plan, format!("@{at}")));
        }
        self.follow_links(at)?;
        let later = if self.is_exact { LaterItems::Remove } else { LaterItems::Keep };
        let choice = match later {
            LaterItems::Remove => " --exact",
            LaterItems::Keep if self.arguments.keep_later => " --keep-later",
            LaterItems::Keep => "",
        };
        let restore =
            Restore { path: &self.path, at, later, lists_unchanged: self.lists_unchanged };
        let Some(plan) = restore.plan(&mut self.node.watched_past(), self.job.now)? else {
            let name = self.session.name(&self.path);
            return Err(not_found(format!(
                "{name} did not exist at {moment}; `pickbox log` lists its changes"
            )));
        };
        Ok((plan, format!(" --at @{at}{choice}")))
    }

    /// The plan if `PATH@INDEX` names a version that the path did not have after that entry: one that its file had under
    /// another name, or one that lost a conflict.
    fn other_version(&mut self, index: Index) -> Result<Option<Plan>, CliError> {
        let then = self.node.ask(|client| client.entry_at(&self.path, index))?;
        if self.path.is_root()
            || then.is_some_and(|it| it.version == index || it.body == Body::Directory)
        {
            return Ok(None);
        }
        match put_back::renamed_version(
            &mut self.node.watched_past(),
            (&self.path, index),
            self.job.now,
        )? {
            None => older::listed_version(&mut self.node, &self.path, index),
            plan => Ok(plan),
        }
    }

    /// Follows the links on the way as they were at the moment. If they lead elsewhere now, restoring the files does not
    /// change what the path shows.
    fn follow_links(&mut self, at: Index) -> Result<(), CliError> {
        let then = self.session.follow(&self.written, Access::ReadAt(at, Freshness::Fresh))?;
        if let Some(link) = then.link.filter(|_| then.path != self.path) {
            self.shortfalls.push(format!(
                "{} led to {} at that moment, but does not now. To restore the link too: {}",
                self.session.name(&self.written.path),
                self.session.name(&then.path),
                self.job.suggestion(&format!("restore {} --at @{at}", self.session.word(&link)))
            ));
        }
        self.path = then.path;
        Ok(())
    }
}

/// Parses `PATH`, `PATH@INDEX` or `PATH --at MOMENT`. An @ in a name that ends like an index is written `\x40`.
fn meant<'a>(word: &'a str, at: Option<&str>) -> Result<(&'a str, Option<At>), CliError> {
    let index = word.rsplit_once('@').and_then(|(path, digits)| {
        let is_number = digits.bytes().all(|digit| digit.is_ascii_digit());
        Some((path, digits.parse().ok().filter(|_| is_number)?))
    });
    match (index, at) {
        (Some(_), Some(_)) => {
            Err(CliError::Usage("Pass either PATH@INDEX or --at, not both.".to_owned()))
        }
        (Some((name, index)), None) => Ok((name, Some(At::Index(Index::new(index))))),
        (None, None) => Ok((word, None)),
        (None, Some(text)) => Ok((word, Some(moment(text)?))),
    }
}

/// Parses the value of `--at`.
fn moment(text: &str) -> Result<At, CliError> {
    let invalid = |why| CliError::Usage(format!("Invalid value '{text}' for --at: {why}."));
    text.parse().map(|AtArgument(at)| at).map_err(invalid)
}

fn not_found(text: String) -> CliError {
    CliError::Refused { code: Code::NotFound, text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_index_is_what_stands_behind_the_last_at() {
        let meant = |word| meant(word, None).unwrap();
        assert_eq!(meant("a@b@12"), ("a@b", Some(At::Index(Index::new(12)))));
        assert_eq!(meant("a@b"), ("a@b", None));
        assert_eq!(meant("a\\x4012"), ("a\\x4012", None));
        assert!(
            super::meant("a@1", Some("2h")).is_err() && super::meant("a", Some("soon")).is_err()
        );
    }
}
