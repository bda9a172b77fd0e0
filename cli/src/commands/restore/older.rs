//! Plans a restore from the list of displaced versions. That list has no renames and no changes of attributes alone, so
//! it serves only where the exact past has nothing: before its beginning, and for versions that lost a conflict.

use std::collections::BTreeSet;

use pickbox_admin::Code;
use pickbox_admin::files::HistoryPage;
use pickbox_admin::node::{Freshness, VersionReport};
use pickbox_base::exit::CliError;
use pickbox_base::text::output::say;
use pickbox_base::text::time_text;
use pickbox_client::NodeClient;
use pickbox_raft_core::ids::Index;
use pickbox_restore::{LeftPath, LeftReason, PathChange, Plan, Task, Verb};
use pickbox_types::content_id::ContentId;
use pickbox_types::files::{Source, Step};
use pickbox_types::name::RelPath;
use pickbox_types::record::{Attributes, Body};
use pickbox_types::restoring::FileData;
use pickbox_types::time::Time;

use super::not_found;
use super::selection::{self, FoundVersion, Moment, Selection};
use crate::shared::history::times::Times;
use crate::shared::history::tree::{DIRECTORY, Past, Reading, Tree};

/// How far apart the clocks of nodes may be.
const CLOCKS_APART_MS: u64 = 60 * 60 * 1000;

/// Which versions to restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wanted {
    /// The last that were lost, of those that were made up to the beginning of the exact past.
    Last {
        exact_since: Option<Index>,
    },
    Version(u64),
    Time(u64),
}

impl Wanted {
    fn takes(self, line: &VersionReport) -> bool {
        !matches!(self, Self::Last { exact_since: Some(since) } if line.index > since.get())
    }
}

/// The plan for a path, which messages call `name`.
pub(super) fn plan(
    node: &mut NodeClient,
    (path, name): (&RelPath, &str),
    wanted: Wanted,
) -> Result<Plan, CliError> {
    let (newest, kind) = node.kind_at(path, Freshness::Fresh)?;
    if let Wanted::Version(index) = wanted
        && index > newest
    {
        return Err(not_found(format!("index {index} does not exist yet: the newest is {newest}")));
    }
    let is_directory = match kind {
        Some(kind) => kind == DIRECTORY,
        None => was_directory(node, path, name)?,
    };
    let (chosen, present) = if is_directory {
        plan_tree(node, path, name, wanted)?
    } else {
        (plan_file(node, path, name, wanted)?, BTreeSet::new())
    };
    tasks_of(node, path, chosen, present)
}

/// The plan for the former version that an entry made of a file; `None` if the list has none.
pub(super) fn listed_version(
    node: &mut NodeClient,
    path: &RelPath,
    index: Index,
) -> Result<Option<Plan>, CliError> {
    match selection::version(&versions(node, path)?, index.get()) {
        FoundVersion::Former(line) if !selection::is_directory(line) => {
            let chosen =
                Selection { back: [(path.clone(), line.clone())].into(), ..Selection::default() };
            tasks_of(node, path, chosen, BTreeSet::new()).map(Some)
        }
        _ => Ok(None),
    }
}

fn versions(node: &mut NodeClient, path: &RelPath) -> Result<Vec<VersionReport>, CliError> {
    match node.ask(|client| client.versions(path, Freshness::Fresh)) {
        Err(CliError::Refused { code: Code::NotFound, .. }) => Ok(Vec::new()),
        lines => lines,
    }
}

/// The tasks for the chosen versions at and below `top`. The node makes the missing directories above them.
fn tasks_of(
    node: &mut NodeClient,
    top: &RelPath,
    Selection { back, left }: Selection,
    mut present: BTreeSet<RelPath>,
) -> Result<Plan, CliError> {
    present.extend(there_above(node, top.clone())?);
    let above = |path: &RelPath| path.split().map(|(parent, _)| parent).filter(|it| !it.is_root());
    let parents = back.keys().flat_map(|path| std::iter::successors(above(path), above));
    let made: BTreeSet<_> =
        parents.filter(|it| !present.contains(it) && !back.contains_key(it)).collect();
    for path in made {
        if !versions(node, &path)?.iter().any(selection::is_directory) {
            say(format_args!(
                "pickbox: the history does not have the mode of {path}/, so it gets 755, as do other such directories."
            ));
            break;
        }
    }
    let tasks =
        back.into_iter().map(|(path, line)| task(present.contains(&path), path, &line)).collect();
    Ok(Plan {
        tasks,
        left: left.into_iter().map(|(path, reason)| LeftPath::new(path, reason)).collect(),
    })
}

/// The node knows the version by its path and index. The data only describe it.
fn task(is_there: bool, path: RelPath, line: &VersionReport) -> Task {
    let content = line.sha256.as_deref().and_then(ContentId::parse_hex);
    // A patched version has no SHA-256 in the list.
    let content = content.or_else(|| line.size.map(|_| ContentId::of(&[])));
    let body = match line.size.zip(content) {
        _ if selection::is_directory(line) => Body::Directory,
        Some((size, content)) => Body::File { size, content },
        None => Body::Symlink { target: Vec::new() },
    };
    let mtime = Time { secs: line.mtime.unwrap_or_default(), nanos: 0 };
    let data = FileData::new(body, Attributes { mtime, ..Attributes::default() });
    let step = Step::Put {
        path: path.clone(),
        content: Source::Version(line.path.clone(), Index::new(line.index)),
    };
    let verb = if is_there { Verb::Replace } else { Verb::Create };
    let change = PathChange { verb, path, from: None, data, version: line.index };
    Task { steps: vec![step], changes: vec![change], displaced: Vec::new() }
}

/// Whether a path that is gone was a directory. The newest displaced version there or below tells.
fn was_directory(node: &mut NodeClient, path: &RelPath, name: &str) -> Result<bool, CliError> {
    let mut next = None::<String>;
    loop {
        let page = node.ask(|client| client.history(path, next.as_deref(), Freshness::Fresh))?;
        if let Some(newest) = page.versions.first() {
            return Ok(newest.path != *path || newest.entry.kind == "directory");
        }
        next = Some(page.next.ok_or_else(|| {
            not_found(format!("{name} does not exist, and is not in the history"))
        })?);
    }
}

/// Those of a path and its parent directories that exist.
fn there_above(node: &mut NodeClient, path: RelPath) -> Result<Vec<RelPath>, CliError> {
    let (mut there, mut at) = (Vec::new(), Some(path));
    while let Some(path) = at.filter(|path| !path.is_root()) {
        let is_there = !there.is_empty()
            || node.ask(|client| client.stat(&path, Freshness::Fresh))?.entry.is_some();
        at = path.split().map(|(parent, _)| parent);
        there.extend(is_there.then_some(path));
    }
    Ok(there)
}

fn plan_file(
    node: &mut NodeClient,
    path: &RelPath,
    name: &str,
    wanted: Wanted,
) -> Result<Selection, CliError> {
    let mut lines = node.ask(|client| client.versions(path, Freshness::Fresh))?;
    lines.retain(|line| !selection::is_directory(line));
    let found = match wanted {
        Wanted::Last { .. } => selection::former(&lines)
            .filter(|line| wanted.takes(line))
            .map_or(FoundVersion::Nothing, FoundVersion::Former),
        Wanted::Time(ms) => selection::at_moment(&lines, Moment::Time(ms), &Times::of(&lines)),
        Wanted::Version(index) => selection::version(&lines, index),
    };
    let mut plan = Selection::default();
    match found {
        FoundVersion::Former(line) => drop(plan.back.insert(path.clone(), line.clone())),
        FoundVersion::Current => drop(plan.left.insert(path.clone(), LeftReason::Same)),
        FoundVersion::Nothing => {
            let what = match wanted {
                Wanted::Last { .. } => "has no earlier version".to_owned(),
                Wanted::Time(ms) => format!("did not exist at {}", time_text::local(ms)),
                Wanted::Version(index) => format!("has no version {index}"),
            };
            return Err(not_found(format!("{name} {what}; {}", selection::named(&lines))));
        }
    }
    Ok(plan)
}

/// The plan for a directory, and the paths that exist in it.
fn plan_tree(
    node: &mut NodeClient,
    path: &RelPath,
    name: &str,
    wanted: Wanted,
) -> Result<(Selection, BTreeSet<RelPath>), CliError> {
    let is_enough = |reading: &Reading, page: &HistoryPage| match wanted {
        Wanted::Version(index) => page.reached().is_some_and(|reached| reached <= index),
        Wanted::Time(ms) => {
            page.back_to_ms.is_some_and(|back| back.saturating_add(CLOCKS_APART_MS) < ms)
        }
        Wanted::Last { .. } => page.back_to_ms.is_some_and(|back| {
            selection::has_last_deletion(&reading.lines(), &reading.directories, back)
        }),
    };
    let past = if matches!(wanted, Wanted::Last { .. }) { Past::OfGone } else { Past::OfAll };
    let tree = Tree::read(node, (path, past), Freshness::Fresh, &is_enough)?;
    let mut plan = match wanted {
        Wanted::Last { .. } => selection::deleted_last(&tree.lines, &tree.directories),
        Wanted::Version(index) => {
            selection::tree_at(&tree.lines, &tree.directories, Moment::Entry(index))
        }
        Wanted::Time(ms) => selection::tree_at(&tree.lines, &tree.directories, Moment::Time(ms)),
    };
    plan.back.retain(|_, line| wanted.takes(line));
    let was_there = plan.left.values().any(|why| *why != LeftReason::Newer);
    if plan.back.is_empty() && !was_there {
        let text = match wanted {
            Wanted::Last { .. } => format!(
                "no deleted file is missing from {name}. To restore earlier versions, pass --at TIME or PATH@INDEX; \
                 `pickbox log` lists the changes"
            ),
            Wanted::Version(index) => {
                format!("the history has no files in {name} at index {index}")
            }
            Wanted::Time(ms) => {
                format!("the history has no files in {name} at {}", time_text::local(ms))
            }
        };
        return Err(not_found(text));
    }
    Ok((plan, tree.present()))
}
