//! `pickbox log`: who changed what, and when.
//!
//! The lines come from the exact past. The list of displaced versions adds those from before it, and is all that a
//! cluster has until its upgrade is finished.

mod directory_log;
mod exact;
mod line;

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::Code;
use pickbox_admin::files::client::NoPast;
use pickbox_admin::node::{Freshness, VersionReport, VersionState};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{is_terminal, say, show, show_json, table};
use pickbox_base::text::time_text;
use pickbox_client::ask::freshness;
use pickbox_client::moment::AtArgument;
use pickbox_client::{Access, NodeClient, Session, SharedFlags, open_service_or_path};
use pickbox_raft_core::ids::Index;
use pickbox_restore::NotedChange;
use pickbox_support::terminal::escaped;
use pickbox_types::name::RelPath;
use pickbox_types::past::{At, PastChange, PastEntry};
use pickbox_types::record::{Body, FileId};
use pickbox_types::requests::Availability;

use self::directory_log::{directory_log, lost_versions};
use self::exact::ChangeSearch;
use self::line::LogLine;
use crate::shared::history::pieces::sha256_of;
use crate::shared::history::times::Times;
use crate::shared::history::versions::{VERSION_HEAD, say_older, shown_times, version_row};

/// Most lines to list without `--since`.
const LINES_MAX: usize = 1_000;

/// Show the history of a file or directory. It lists writes, deletions, renames and changes of modes, owners and
/// attributes, each with its host and time, the newest first. VERSION is PATH@INDEX, where the index is the sequence
/// number of the change; pass it to `pickbox cat` or `pickbox restore`. STATE is current, kept (this host has the
/// content) or not here (another host may have it).
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "log")]
pub(crate) struct LogArguments {
    /// a file or directory in the folder, or a service (default: the working directory, or else the whole folder)
    #[argh(positional)]
    path: Option<String>,

    /// list only the changes made on the host with this name
    #[argh(option, arg_name = "name")]
    node: Option<String>,

    /// list all changes after this moment, not only the newest 1000: a time such as 14:00 or 2h, @INDEX or @SNAPSHOT
    #[argh(option, arg_name = "moment")]
    since: Option<AtArgument>,

    /// list only the changes up to this moment
    #[argh(option, arg_name = "moment")]
    until: Option<AtArgument>,

    /// use this host's own state, which may be out of date; works even if most hosts are offline
    #[argh(switch)]
    local: bool,

    /// show the SHA-256 of all versions that have travelled as patches, although each is read whole for that; without
    /// it, --json has that of the current ones
    #[argh(switch)]
    sha256: bool,
}

/// One end of the listed period.
#[derive(Clone, Copy, Debug)]
enum PeriodEnd {
    Entry(Index),
    /// A time for which the node knows no index.
    Time(u64),
}

impl PeriodEnd {
    fn of(node: &mut NodeClient, at: &AtArgument, freshness: Freshness) -> Result<Self, CliError> {
        match (at.resolve(node, freshness), &at.0) {
            (Err(error), At::Index(index)) if NoPast::of(error.code()).is_some() => {
                Ok(Self::Entry(*index))
            }
            // Where no index fits, each line is judged by its own time.
            (Err(error), At::Time(wall_ms))
                if NoPast::of(error.code()).is_some()
                    || matches!(error.code(), Some(Code::Conflict | Code::NoSpace)) =>
            {
                Ok(Self::Time(*wall_ms))
            }
            (moment, _) => moment.map(|moment| Self::Entry(moment.index)),
        }
    }

    fn includes(self, index: u64, wall_ms: u64) -> bool {
        match self {
            Self::Entry(end) => index <= end.get(),
            Self::Time(end) => wall_ms <= end,
        }
    }
}

/// The changes that are asked for.
struct LogFilter<'a> {
    node: Option<&'a str>,
    since: Option<PeriodEnd>,
    until: Option<PeriodEnd>,
}

impl LogFilter<'_> {
    fn is_set(&self) -> bool {
        self.node.is_some() || self.since.is_some() || self.until.is_some()
    }

    fn takes(&self, node: &str, index: u64, wall_ms: u64) -> bool {
        self.node.is_none_or(|wanted| wanted == node)
            && self.since.is_none_or(|since| !since.includes(index, wall_ms))
            && self.until.is_none_or(|until| until.includes(index, wall_ms))
    }

    fn lines_max(&self) -> usize {
        if self.since.is_some() { usize::MAX } else { LINES_MAX }
    }

    fn since_index(&self) -> Option<Index> {
        if let Some(PeriodEnd::Entry(index)) = self.since { Some(index) } else { None }
    }
}

pub(crate) fn log(arguments: &LogArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let freshness = freshness(arguments.local);
    let (session, word) =
        open_service_or_path(shared, arguments.path.as_deref(), Access::Read(freshness))?;
    let word = word.as_deref();
    let path = word.map_or_else(
        || Ok(session.here()),
        |it| session.path(it, Access::ReadChanges(freshness)),
    )?;
    let mut node = session.client()?;
    let [since, until] = [&arguments.since, &arguments.until]
        .map(|at| at.as_ref().map(|at| PeriodEnd::of(&mut node, at, freshness)).transpose());
    let filter = LogFilter { node: arguments.node.as_deref(), since: since?, until: until? };
    let mut lines = read(&mut node, &path, &filter, freshness)?;
    for LogLine { version, .. } in &mut lines {
        let is_patched =
            version.kind == "file" && version.size.is_some() && version.sha256.is_none();
        let is_wanted = arguments.sha256 || shared.json && version.state == VersionState::Current;
        if is_patched && is_wanted {
            let name = format!("{}@{}", version.path, version.index);
            version.sha256 = sha256_of(session.target(), &name)?;
        }
    }
    if node.is_behind()? {
        say("pickbox: the disk of this host is full, so the list lacks the newest changes.");
    }
    if lines
        .first()
        .is_some_and(|newest| newest.version.path == path && newest.version.kind == "symlink")
    {
        session.mention_link(&path, Access::Read(freshness));
    }
    if lines.is_empty() {
        check_names(&session, &mut node, &path, &filter, freshness)?;
    }
    if shared.json {
        show_json(&lines)?;
    } else {
        show(log_table(&lines, &filter).as_bytes())?;
    }
    if lines.last().is_some_and(|oldest| oldest.version.has_older) {
        say_older(lines.len());
    }
    Ok(if lines.is_empty() && !filter.is_set() { Exit::Failed } else { Exit::Ok })
}

/// Explains an empty list if a name is wrong.
fn check_names(
    session: &Session,
    node: &mut NodeClient,
    path: &RelPath,
    filter: &LogFilter<'_>,
    freshness: Freshness,
) -> Result<(), CliError> {
    let is_member = |name: &str| {
        session.status().is_ok_and(|it| it.members.iter().any(|member| member.node_id == name))
    };
    let text = match filter.node {
        _ if !node.knows(path, freshness)?
            && !node.knew(path, Access::ReadChanges(freshness))? =>
        {
            format!("{} does not exist, and is not in the history", session.name(path))
        }
        Some(name) if !is_member(name) => format!(
            "no host is called '{name}', and no such host changed anything in that period; \
             `pickbox member list` shows the names"
        ),
        _ => return Ok(()),
    };
    Err(CliError::Refused { code: Code::NotFound, text })
}

/// The lines, the newest first.
fn read(
    node: &mut NodeClient,
    path: &RelPath,
    filter: &LogFilter<'_>,
    freshness: Freshness,
) -> Result<Vec<LogLine>, CliError> {
    let (mut lines, exact_since) = match exact_lines(node, path, filter, freshness) {
        Err(error) if NoPast::of(error.code()).is_some() => (Vec::new(), u64::MAX),
        found => found?,
    };
    // The list begins after this entry, if it does not reach back before the exact past.
    let after = match lines.last() {
        Some(oldest) if lines.len() > filter.lines_max() => Some(oldest.version.index),
        _ => filter.since_index().map(Index::get).filter(|since| *since >= exact_since),
    };
    let is_lacking = |line: &VersionReport| match after {
        Some(after) => line.index > after && line.change == "conflict",
        None => line.index <= exact_since || line.change == "conflict",
    };
    let lines_max = if filter.is_set() { usize::MAX } else { LINES_MAX };
    let versions = displaced(node, path, freshness, &is_lacking, |node| match after {
        Some(after) => lost_versions(node, path, after, freshness).map(Some),
        None => directory_log(node, path, &is_lacking, lines_max, freshness),
    })?;
    if filter.is_set()
        && (exact_since == u64::MAX || versions.iter().any(|it| it.index <= exact_since))
    {
        let until = match exact_since {
            u64::MAX => "`pickbox finish-upgrade` has run".to_owned(),
            index => format!("index {index}"),
        };
        say(format_args!("pickbox: until {until}, the history has only writes and deletions."));
    }
    add_versions(&mut lines, versions, filter);
    // If an entry deleted one thing and made another, the deletion came first.
    lines.sort_by_key(|line| (Reverse(line.version.index), line.version.change == "delete"));
    // After a swap, the present version can be older than the one that it replaced. Scripts expect it first.
    let is_present =
        |it: &LogLine| it.version.state == VersionState::Current && it.version.path == *path;
    if let Some(at) = lines.iter().position(|it| is_present(it) && it.version.kind != "directory") {
        let skipped =
            lines.iter().take(at).take_while(|it| it.version.change == "conflict").count();
        if skipped < at {
            lines.get_mut(..=at).unwrap_or_default().rotate_right(1);
        }
    }
    let has_older = lines.len() > filter.lines_max() || lines.iter().any(|it| it.version.has_older);
    lines.truncate(filter.lines_max());
    if let Some(oldest) = lines.last_mut() {
        oldest.version.has_older = has_older;
    }
    Ok(lines)
}

/// The lines of the exact past, the newest first, and the index at which that begins.
fn exact_lines(
    node: &mut NodeClient,
    path: &RelPath,
    filter: &LogFilter<'_>,
    freshness: Freshness,
) -> Result<(Vec<LogLine>, u64), CliError> {
    let now = node.read(freshness, |client, how| client.moment(&At::Now, how))?;
    let present = node.ask(|client| client.entry_at(path, now.index))?;
    let file = present.filter(|entry| entry.body != Body::Directory).map(|entry| entry.id);
    let search = ChangeSearch {
        since: filter.since_index(),
        node_name: filter.node,
        is_wanted: &|it: &PastChange| filter.takes(&it.node, it.key.index.get(), it.wall_ms),
        count_max: filter.lines_max().saturating_add(1),
        is_file: file.is_some(),
    };
    let mut found = search.run(&mut node.past(freshness), path)?;
    // A deleted file has no lines for the directories above it either, unless one of them is why it is gone.
    let is_directory =
        |it: &NotedChange| sides(&it.change).any(|entry| entry.body == Body::Directory);
    if found
        .first()
        .is_some_and(|it| !is_directory(it) && it.change.after.is_none() && it.change.path == *path)
    {
        found.retain(|it| !is_directory(it) || it.change.path.is_within(path));
    }
    Ok((lines_of(found, path, file), now.exact_since.get()))
}

fn sides(change: &PastChange) -> impl Iterator<Item = &PastEntry> {
    change.before.iter().chain(&change.after)
}

/// The lines of these changes. Their times have milliseconds: a whole second could mean a later change, also one that is
/// not listed. `file` is the one that is at `path` now.
fn lines_of(found: Vec<NotedChange>, path: &RelPath, file: Option<FileId>) -> Vec<LogLine> {
    let mut current = HashSet::new();
    let line = |NotedChange { change, state, note }| {
        let id = change.after.as_ref().map(|it| it.id);
        let state = match state {
            // A file may have looked the same before, as after a change of mode and back.
            Availability::Current if (file.is_none() || file == id) && current.insert(id) => {
                VersionState::Current
            }
            Availability::Current | Availability::Kept => VersionState::Kept,
            Availability::Gone => VersionState::Gone,
        };
        let line =
            LogLine::of_change(&change, (state, note), time_text::local_exact(change.wall_ms))?;
        Some(if file.is_some() && file == id { line.named(path) } else { line })
    };
    found.into_iter().filter_map(line).collect()
}

/// The displaced and present versions that the exact past lacks: the older ones, and those that lost a conflict.
fn displaced(
    node: &mut NodeClient,
    path: &RelPath,
    freshness: Freshness,
    is_lacking: &dyn Fn(&VersionReport) -> bool,
    of_directory: impl FnOnce(&mut NodeClient) -> Result<Option<Vec<VersionReport>>, CliError>,
) -> Result<Vec<VersionReport>, CliError> {
    let is_file = |versions: &[VersionReport]| match versions.first() {
        // Older nodes do not report the kind.
        Some(newest) if newest.kind.is_empty() => {
            newest.size.is_some() || newest.change == "delete"
        }
        Some(newest) => newest.kind != "directory",
        None => false,
    };
    let mut own = match if path.is_root() {
        Ok(Vec::new())
    } else {
        node.read(freshness, |client, how| client.versions(path, how))
    } {
        Err(CliError::Refused { code: Code::NotFound, .. }) => Vec::new(),
        other => other?,
    };
    let is_file = is_file(&own);
    own.retain(is_lacking);
    if is_file {
        return Ok(own);
    }
    Ok(of_directory(node)?.unwrap_or(own))
}

fn add_versions(lines: &mut Vec<LogLine>, versions: Vec<VersionReport>, filter: &LogFilter<'_>) {
    let key = |version: &VersionReport| (version.index, version.sha256.clone());
    let exact: HashMap<_, usize> =
        lines.iter().enumerate().map(|(at, it)| (key(&it.version), at)).collect();
    let (times, shown) = (Times::of(&versions), shown_times(&versions));
    for (version, time) in versions.into_iter().zip(shown) {
        match exact.get(&key(&version)).and_then(|at| lines.get_mut(*at)) {
            // The exact past does not know that a file is a conflict copy.
            Some(line) => line.version.change = version.change,
            None if filter.takes(&version.node_id, version.index, times.made_ms(&version)) => {
                lines.push(LogLine::of_version(version, time));
            }
            None => {}
        }
    }
}

/// Scripts that pass no filter get the columns that they know.
fn log_table(lines: &[LogLine], filter: &LogFilter<'_>) -> String {
    let has_details = filter.is_set() || is_terminal();
    let head = VERSION_HEAD.into_iter().chain(has_details.then_some("DETAIL")).map(str::to_owned);
    let row = |line: &LogLine| {
        let detail = if line.changes == ["create"] && line.detail.is_empty() {
            "created"
        } else {
            &line.detail
        };
        let mut row = version_row(&line.version, line.time.clone());
        row.extend(has_details.then(|| escaped(detail).into_owned()));
        row
    };
    table(&std::iter::once(head.collect()).chain(lines.iter().map(row)).collect::<Vec<_>>())
}
