//! `pickbox ls` and `pickbox stat`.

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::Code;
use pickbox_admin::files::{EntryReport, NamedEntry};
use pickbox_store::name::{Name, RelPath};

use super::show_json;
use crate::client::ask::freshness;
use crate::client::moment::AtArgument;
use crate::client::{Access, Session, SharedFlags};
use crate::commands::past::{list_at, stat_at};
use crate::exit::{CliError, Exit};
use crate::text::output::{show, table};

/// List a directory as the cluster has it. With --json, each line of the output holds up to 1000 entries.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ls")]
pub(crate) struct ListArguments {
    /// a directory in the folder (default: the top of the folder)
    #[argh(positional, default = "String::from(\".\")")]
    path: String,

    /// list it as it was at this moment: a time such as 10:00 or 2h, @INDEX or @SNAPSHOT
    #[argh(option, arg_name = "moment")]
    at: Option<AtArgument>,

    /// also show the mode, version and size of each entry, and the node that wrote it
    #[argh(switch, short = 'l')]
    long: bool,

    /// use this node's own state, which may be out of date; works even if most nodes are offline
    #[argh(switch)]
    local: bool,
}

/// Show the version, size, hash and mode of a path. The exit code is 1 if the path does not exist.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "stat")]
pub(crate) struct StatArguments {
    /// a path in the folder: absolute, or relative to the working directory or to the top of the folder
    #[argh(positional)]
    path: String,

    /// show it, with its owner and ACLs, as it was at this moment: a time such as 10:00 or 2h, @INDEX or @SNAPSHOT
    #[argh(option, arg_name = "moment")]
    at: Option<AtArgument>,

    /// use this node's own state, which may be out of date; works even if most nodes are offline
    #[argh(switch)]
    local: bool,
}

pub(crate) fn list(arguments: &ListArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let session = Session::open(shared, &[&arguments.path])?;
    let show_entries = |entries: &[&NamedEntry]| {
        let names = entries.iter().map(|entry| entry.name.to_string() + "\n");
        show(if arguments.long { long(entries) } else { names.collect() }.as_bytes())
    };
    if let Some(at) = &arguments.at {
        list_at(&session, &arguments.path, at, freshness(arguments.local), |page| {
            if shared.json { show_json(page).map(drop) } else { show_entries(&page.entries()) }
        })?;
        return Ok(Exit::Ok);
    }
    let path =
        session.path(&format!("{}/", arguments.path), Access::Read(freshness(arguments.local)))?;
    let mut node = session.client()?;
    let (mut after, freshness) = (None, freshness(arguments.local));
    loop {
        let page = node.ask(|client| client.list(&path, after, freshness))?;
        if shared.json {
            show_json(&page)?;
        } else {
            show_entries(&page.entries.iter().collect::<Vec<_>>())?;
        }
        let last = page.entries.last().filter(|_| page.more);
        let Some(last) = last.and_then(|entry| Name::new(entry.name.as_bytes()).ok()) else {
            return Ok(Exit::Ok);
        };
        after = Some(last);
    }
}

fn long(entries: &[&NamedEntry]) -> String {
    let row = |entry: &&NamedEntry| {
        let EntryReport { mode, size, version, node_id, .. } = &entry.entry;
        let mark = match entry.entry.kind.as_str() {
            "directory" => "/".to_owned(),
            "symlink" => format!(" -> {}", entry.entry.target.as_deref().unwrap_or_default()),
            _ => String::new(),
        };
        let size = size.map_or("-".to_owned(), |size| size.to_string());
        let shown = mark.escape_debug();
        vec![
            mode.clone(),
            version.to_string(),
            size,
            node_id.clone(),
            format!("{}{shown}", entry.name),
        ]
    };
    let head = ["MODE", "VERSION", "SIZE", "NODE", "NAME"].map(str::to_owned).to_vec();
    table(&std::iter::once(head).chain(entries.iter().map(row)).collect::<Vec<_>>())
}

pub(crate) fn stat(arguments: &StatArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let (word, freshness) = (&arguments.path, freshness(arguments.local));
    let session = Session::open(shared, &[word])?;
    let exit = |is_there| if is_there { Exit::Ok } else { Exit::Failed };
    if let Some(at) = &arguments.at {
        let answer = stat_at(&session, word, at, freshness)?;
        if shared.json {
            return show_json(&answer).map(|_| exit(answer.entry.is_some()));
        }
        let (rights, entry) = answer.entry.map(|it| (it.rights_lines(), it.entry)).unzip();
        show_stat(&session, &answer.path, entry, answer.index.get())?;
        return show(rights.unwrap_or_default().as_bytes()).map(|()| Exit::Ok);
    }
    let path = session.path(word, Access::Read(freshness))?;
    let answer = session.client()?.ask(|client| client.stat(&path, freshness))?;
    if shared.json {
        return show_json(&answer).map(|_| exit(answer.entry.is_some()));
    }
    show_stat(&session, &path, answer.entry, answer.index).map(|()| Exit::Ok)
}

fn show_stat(
    session: &Session,
    path: &RelPath,
    entry: Option<EntryReport>,
    index: u64,
) -> Result<(), CliError> {
    let Some(entry) = entry else {
        let text = format!("{} does not exist at index {index}", session.name(path));
        return Err(CliError::Refused { code: Code::NotFound, text });
    };
    let EntryReport { version, kind, size, sha256, target, mode, mtime, node_id } = entry;
    let target = target.map(|target| target.escape_debug().to_string());
    let lines = [
        ("kind", Some(kind)),
        ("version", Some(version.to_string())),
        ("size", size.map(|size| size.to_string())),
        ("sha256", sha256),
        ("target", target),
        ("mode", Some(mode)),
        ("mtime", mtime.map(|mtime| mtime.to_string())),
        ("node_id", Some(node_id)),
        ("index", Some(index.to_string())),
    ];
    let lines = lines.into_iter().filter_map(|(key, value)| Some(format!("{key}: {}\n", value?)));
    show(lines.collect::<String>().as_bytes())
}
