//! `pickbox watch`: prints changes as they happen.

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::files::{WatchLine, WatchedChange};
use pickbox_admin::node::Freshness;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::show;
use pickbox_base::text::time_text;
use pickbox_client::{
    Access, NodeClient, Session, SharedFlags, failed, mention_service, mounted_path,
};
use pickbox_raft_core::ids::Index;
use pickbox_support::clock;

use crate::shared::file_requests::show_json;
use crate::shared::history::pieces::sha256_of;

/// Print changes as they happen. The command runs until you stop it, and reconnects if the daemon restarts. With
/// --json it prints a line for each change, and a line with "upto" once all changes up to that index are printed.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "watch")]
pub(crate) struct WatchArguments {
    /// print only changes at or below this path (default: the whole folder)
    #[argh(positional, default = "String::from(\".\")")]
    path: String,

    /// start with the changes after this index, such as the last "upto" that was printed (default: start now)
    #[argh(option, arg_name = "index")]
    from: Option<u64>,

    /// with --json, give the SHA-256 of versions that have travelled as patches too, although each is read whole for that
    #[argh(switch)]
    sha256: bool,
}

pub(crate) fn watch(arguments: &WatchArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let access = Access::Read(Freshness::Local);
    // A bare word is a path that may appear later, even if a service has that name.
    let word = &mounted_path(shared, &arguments.path, access)?;
    let session = Session::open(shared, &[word])?;
    let path = session.path(word, access)?;
    mention_service(shared, &session, word, &path);
    let NodeClient { client, target, .. } = session.client()?;
    let mut watch = client.watch(path, arguments.from.map(Index::new));
    // New changes happen now. For earlier ones only the modification time is known.
    let wall_ms = |change: &WatchedChange| match arguments.from {
        None => u64::try_from(clock::wall().as_millis()).ok(),
        Some(_) => modified_ms(change),
    };
    let time =
        |change: &WatchedChange| wall_ms(change).map_or_else(|| "-".to_owned(), time_text::local);
    loop {
        let changes = watch.next_changes().map_err(|error| failed(&target, error))?;
        if !shared.json {
            let lines = changes.iter().map(|change| line(change, &time(change)));
            show(lines.collect::<String>().as_bytes())?;
            continue;
        }
        for mut change in changes {
            if arguments.sha256
                && let Some(entry) = &mut change.entry
                && entry.kind == "file"
                && entry.sha256.is_none()
            {
                entry.sha256 = sha256_of(&target, &format!("{}@{}", change.path, change.index))?;
            }
            show_json(&WatchLine::Change(Box::new(change)))?;
        }
        if let Some(upto) = watch.upto() {
            show_json(&WatchLine::UpTo { upto: upto.get() })?;
        }
    }
}

/// When the file was modified, for a change that was made earlier.
fn modified_ms(change: &WatchedChange) -> Option<u64> {
    u64::try_from(change.entry.as_ref()?.mtime?).ok()?.checked_mul(1000)
}

/// `18204  2026-12-20 14:30:05  node1  write  docs/a.txt`
fn line(change: &WatchedChange, time: &str) -> String {
    let WatchedChange { index, path, entry, from, node_id } = change;
    let what = match (entry, from) {
        (None, _) => "delete".to_owned(),
        (Some(_), Some(from)) => {
            return format!("{index}  {time}  {node_id}  rename  {} -> {path}\n", from.0);
        }
        (Some(entry), None) if entry.kind == "directory" => "mkdir".to_owned(),
        (Some(_), None) => "write".to_owned(),
    };
    format!("{index}  {time}  {node_id}  {what}  {path}\n")
}
