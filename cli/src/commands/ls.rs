//! `pickbox ls`: lists a directory.

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::files::{EntryReport, NamedEntry};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{show, table};
use pickbox_client::ask::freshness;
use pickbox_client::moment::AtArgument;
use pickbox_client::{Access, Session, SharedFlags, service_or_path};
use pickbox_types::name::{Name, escape_text};

use crate::shared::file_requests::show_json;
use crate::shared::history::look::list_at;

/// List a directory as the cluster has it. With --json, each line of the output holds up to 1000 entries.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ls")]
pub(crate) struct ListArguments {
    /// a directory in the folder, or a service (default: the top of the folder)
    #[argh(positional, default = "String::from(\".\")")]
    path: String,

    /// list it as it was at this moment: a time such as 10:00 or 2h, @INDEX or @SNAPSHOT
    #[argh(option, arg_name = "moment")]
    at: Option<AtArgument>,

    /// also show the mode, version and size of each entry, and the host that wrote it
    #[argh(switch, short = 'l')]
    long: bool,

    /// use this host's own state, which may be out of date; works even if most hosts are offline
    #[argh(switch)]
    local: bool,
}

pub(crate) fn list(arguments: &ListArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let word = &service_or_path(shared, &arguments.path, Access::Read(freshness(arguments.local)))?;
    let session = Session::open(shared, &[word])?;
    let show_entries = |entries: &[&NamedEntry]| {
        let names = entries.iter().map(|entry| entry.name.to_string() + "\n");
        show(if arguments.long { long(entries) } else { names.collect() }.as_bytes())
    };
    if let Some(at) = &arguments.at {
        list_at(&session, word, at, freshness(arguments.local), |page| {
            if shared.json { show_json(page).map(drop) } else { show_entries(&page.entries()) }
        })?;
        return Ok(Exit::Ok);
    }
    let path = session.path(&format!("{word}/"), Access::Read(freshness(arguments.local)))?;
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
        let shown = escape_text(&mark);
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
