//! `pickbox stat`: shows the entry at a path.

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::Code;
use pickbox_admin::files::EntryReport;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::show;
use pickbox_client::ask::freshness;
use pickbox_client::moment::AtArgument;
use pickbox_client::{Access, Session, SharedFlags, mounted_file};
use pickbox_types::name::{RelPath, escape_text};

use crate::shared::file_requests::show_json;
use crate::shared::history::look::stat_at;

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

    /// use this host's own state, which may be out of date; works even if most hosts are offline
    #[argh(switch)]
    local: bool,
}

pub(crate) fn stat(arguments: &StatArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let freshness = freshness(arguments.local);
    let word = &mounted_file(shared, &arguments.path, freshness)?;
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
    let target = target.as_deref().map(escape_text);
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
