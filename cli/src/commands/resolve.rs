//! `pickbox resolve`: ends the conflicts of one file, or all conflicts in a directory.

mod choice;

use std::collections::BTreeMap;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::Code;
use pickbox_admin::conflicts::{ConflictReport, CopyPath};
use pickbox_admin::node::{Freshness, Take};
use pickbox_admin::path_text::{self, last_argument};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{say, show, show_json, show_text};
use pickbox_client::ask::{Output, ask_ok, path_argument};
use pickbox_client::{Access, HostFolders, Session, SharedFlags, mention_service, mounted_path};
use pickbox_types::name::RelPath;
use serde::Serialize;

use self::choice::VersionChoice;
use crate::commands::conflicts::fetch_conflicts;

/// Resolve a conflict by keeping one version, or both. The discarded version stays in the history, where `pickbox
/// log PATH` finds it. The exit code is 1 if a conflict could not be resolved.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "resolve")]
pub(crate) struct ResolveArguments {
    /// the file, or one of its conflict copies if it has several. With --all, a directory (default: the working
    /// directory if it is in the folder, otherwise the whole folder)
    #[argh(positional)]
    path: Option<String>,

    /// ours keeps the file and deletes the conflict copy. theirs replaces the file with the conflict copy. both
    /// keeps the two as ordinary files. newer keeps the version with the latest modification time. The name of a
    /// host keeps that host's version. Unlike in git, ours is not always this host's edit, so compare the files
    /// first
    #[argh(option, arg_name = "side")]
    take: String,

    /// resolve all conflicts in the directory and below it
    #[argh(switch)]
    all: bool,

    /// print which versions would be kept, without changing anything
    #[argh(switch)]
    dry_run: bool,

    /// do nothing if either file has changed since you listed them; N and M are the numbers after the @ in the
    /// columns FILE and COPY of `pickbox conflicts`
    #[argh(option, arg_name = "n,m")]
    seen: Option<String>,
}

fn path_in(session: &Session, word: Option<&str>) -> Result<RelPath, CliError> {
    word.map_or_else(|| Ok(session.here()), |it| session.path(it, Access::Change))
}

pub(crate) fn run(arguments: &ResolveArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let ResolveArguments { path, take, all, dry_run, seen } = arguments;
    let choice = VersionChoice::parse(take);
    let is_one_request = matches!(choice, VersionChoice::Side(_)) && !all && !dry_run;
    if path.is_none() && !all {
        return Err(CliError::Usage(
            "Pass the file whose conflict you want to resolve, or --all.".to_owned(),
        ));
    }
    if seen.is_some() && !is_one_request {
        return Err(CliError::Usage(
            "--seen works only for one file with --take ours, theirs or both, and without --dry-run.".to_owned(),
        ));
    }
    // With --all, a missing directory is no error. So a bare word must not discard versions in a service.
    let word = path.as_deref().map(|it| mounted_path(shared, it, Access::Change)).transpose()?;
    let word = word.as_deref();
    let session = folder_of_conflict(arguments, word, shared)?;
    let path = path_in(&session, word)?;
    if is_one_request {
        let seen = seen.as_ref().map_or_default(|seen| format!("+{} ", last_argument(seen)));
        let index = request(&session, take, &seen, &path)?;
        match shared.output() {
            Output::Json => show(format!("{{\"index\":{index}}}\n").as_bytes())?,
            Output::People => {
                show_text(&format!("{}: resolved at index {index}\n", session.name(&path)))?;
            }
        }
        return Ok(Exit::Ok);
    }
    let conflicts = fetch_conflicts(&session, Freshness::Fresh)?;
    check_node(&session, &choice, &conflicts)?;
    let files = by_file(&conflicts, &path, *all);
    if let Some(word) = word.filter(|_| files.is_empty()) {
        mention_service(shared, &session, word, &path);
    }
    if files.is_empty() && !all {
        let text =
            format!("{} has no open conflict. `pickbox conflicts` lists them", session.name(&path));
        return Err(CliError::Refused { code: Code::NotFound, text });
    }
    let mut report = ResolveReport::default();
    for (file, conflicts) in files {
        let result = resolve_file(&session, &choice, &conflicts, *dry_run)?;
        report.add(&session, file, result, shared.output())?;
    }
    report.finish(&session.name(&path), *dry_run, shared.output())
}

/// The folder of the conflicts that the arguments mean.
fn folder_of_conflict(
    arguments: &ResolveArguments,
    word: Option<&str>,
    shared: &SharedFlags,
) -> Result<Session, CliError> {
    let has = |session: &Session| {
        // A folder without a majority must not stop a decision in another.
        let conflicts = fetch_conflicts(session, Freshness::Local)?;
        let is_named = |path: RelPath| {
            conflicts.iter().any(|it| it.path == path)
                || !by_file(&conflicts, &path, arguments.all).is_empty()
        };
        Ok(path_in(session, word).is_ok_and(is_named))
    };
    let folders = HostFolders::of(shared, word.as_slice())?;
    match word {
        Some(word) if !arguments.all => folders.only_with(&format!("a conflict at '{word}'"), has),
        _ => folders.main_with("conflicts", has),
    }
}

/// Sends one request, and returns the index of its entry.
fn request(session: &Session, take: &str, seen: &str, path: &RelPath) -> Result<u64, CliError> {
    let answer =
        ask_ok(session.target(), &format!("RESOLVE {take} {seen}{}", path_argument(path)))?;
    let index = answer.strip_prefix("index ").and_then(|index| index.parse().ok());
    index.ok_or_else(|| CliError::Answer(answer.chars().take(80).collect()))
}

/// Refuses a word that is neither a side nor a node, present or former.
fn check_node(
    session: &Session,
    choice: &VersionChoice,
    conflicts: &[ConflictReport],
) -> Result<(), CliError> {
    let VersionChoice::Node(node) = choice else { return Ok(()) };
    let mut members: Vec<_> = session.status()?.servers().map(|it| it.node_id.as_str()).collect();
    members.sort_unstable();
    let mut sides = conflicts.iter().flat_map(|it| it.winner.iter().chain([&it.loser]));
    if members.contains(&node.as_str()) || sides.any(|side| side.node_id == *node) {
        return Ok(());
    }
    Err(CliError::Usage(format!(
        "Invalid value '{}' for --take: expected ours (keep the file), theirs (use the conflict copy), both, newer, \
         or the name of a host ({}).",
        node.escape_debug(),
        members.join(", ")
    )))
}

/// The conflicts that have a copy and that `path` names, by their file.
fn by_file<'a>(
    conflicts: &'a [ConflictReport],
    path: &RelPath,
    is_directory: bool,
) -> BTreeMap<&'a RelPath, Vec<&'a ConflictReport>> {
    let mut files: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for conflict in conflicts {
        let Some(CopyPath(copy)) = &conflict.copy else { continue };
        if conflict.path == *path || copy == path || (is_directory && conflict.path.is_within(path))
        {
            files.entry(&conflict.path).or_default().push(conflict);
        }
    }
    files
}

/// Resolves the conflicts of one file. Returns what was kept, or why the file is left as it is. An error that is not
/// about this file ends the command.
fn resolve_file(
    session: &Session,
    choice: &VersionChoice,
    conflicts: &[&ConflictReport],
    is_dry_run: bool,
) -> Result<Result<String, String>, CliError> {
    let requests = match choice.requests(conflicts) {
        Ok(requests) => requests,
        Err(why) => return Ok(Err(why)),
    };
    let mut kept = String::new();
    for (conflict, take) in requests {
        let (Some(file), Some(CopyPath(copy))) = (&conflict.winner, &conflict.copy) else {
            continue;
        };
        let (word, stays) = match take {
            Take::Ours => ("ours", format!("the version of {}", file.node_id)),
            Take::Theirs => ("theirs", format!("the version of {}", conflict.loser.node_id)),
            Take::Both => ("both", "all versions".to_owned()),
        };
        kept = stays;
        let seen = format!("+{},{} ", file.index, conflict.loser.index);
        match (!is_dry_run).then(|| request(session, word, &seen, copy)) {
            None | Some(Ok(_)) => {}
            Some(Err(CliError::Refused {
                code: Code::Changed | Code::NotFound | Code::IsADirectory | Code::Locked,
                text,
            })) => {
                return Ok(Err(text));
            }
            Some(Err(error)) => return Err(error),
        }
    }
    Ok(Ok(kept))
}

/// What happened to the files.
#[derive(Debug, Default, Serialize)]
struct ResolveReport {
    resolved: Vec<FileOutcome>,
    left: Vec<FileOutcome>,
}

#[derive(Debug, Serialize)]
struct FileOutcome {
    path: String,
    /// What was kept, or why the conflict is left.
    text: String,
}

impl ResolveReport {
    /// Notes a result, and prints it at once: a later error must not hide what was changed.
    fn add(
        &mut self,
        session: &Session,
        file: &RelPath,
        result: Result<String, String>,
        output: Output,
    ) -> Result<(), CliError> {
        let (name, path) = (session.name(file), path_text::to_json(file));
        match result {
            Ok(text) => {
                if matches!(output, Output::People) {
                    show_text(&format!("{name}: keeping {text}\n"))?;
                }
                self.resolved.push(FileOutcome { path, text });
            }
            Err(text) => {
                say(format_args!("pickbox: {name} is not resolved: {text}."));
                self.left.push(FileOutcome { path, text });
            }
        }
        Ok(())
    }

    fn finish(&self, place: &str, is_dry_run: bool, output: Output) -> Result<Exit, CliError> {
        let verb = if is_dry_run { "would be resolved" } else { "resolved" };
        match (output, self.resolved.len(), self.left.len()) {
            (Output::Json, ..) => show_json(self)?,
            (Output::People, 0, 0) => show_text(&format!("no conflicts in {place}\n"))?,
            (Output::People, resolved, left) => {
                show_text(&format!("{resolved} {verb}, {left} left\n"))?;
            }
        }
        Ok(if self.left.is_empty() { Exit::Ok } else { Exit::Failed })
    }
}
