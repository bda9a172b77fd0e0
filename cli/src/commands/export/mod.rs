//! `pickbox export`: the tree of a moment as a tar archive, or in a directory.
//!
//! [`TreeCopy`] reads a tree, and gives it to an [`Archive`] or an [`ExportDirectory`].

mod busy_files;
mod copier;
mod directory;
mod sink;

use std::io::BufWriter;
use std::path::{Path, PathBuf};

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::Code;
use pickbox_admin::node::Freshness;
use pickbox_admin::table::bytes_words;
use pickbox_client::ask::freshness;
use pickbox_client::moment::AtArgument;
use pickbox_client::{Access, Session, SharedFlags, service_or_path};
use pickbox_copies::Shortfalls;
use pickbox_host::exit::{CliError, Exit};
use pickbox_host::text::output::{StandardOutput, is_terminal, is_watched, say, show_json};
use pickbox_raft::terminal::shell_path;
use pickbox_store::files::Index;
use pickbox_store::name::RelPath;
use pickbox_store::past::At;
use pickbox_store::snapshots::SnapshotChange;
use pickbox_trees::archive::Archive;
use serde::Serialize;

use self::copier::{CopyTally, TreeCopy};
use self::directory::ExportDirectory;
use crate::shared::history::view::PastView;
use crate::shared::revert::services::cuts::CutServices;

/// The archive is written in pieces of this size, which is that of a pipe.
const BUFFER_BYTES: usize = 64 * 1024;

/// Copy a directory or file out of the folder, from any moment. The command writes a tar archive to standard output,
/// or with --to the files into a directory. It includes modes, owners, ACLs and extended attributes. The export is
/// complete only if the exit code is 0.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "export")]
pub(crate) struct ExportArguments {
    /// a directory or file in the folder, or a service. A dot means the whole folder, even in a subdirectory; for the
    /// working directory, pass "$PWD"
    #[argh(positional)]
    path: String,

    /// the moment: a time such as 10:00 or 2h, @INDEX or @SNAPSHOT (default: now)
    #[argh(option, arg_name = "moment", default = "AtArgument::NOW")]
    at: AtArgument,

    /// write the contents of the directory into this new or empty directory, instead of an archive
    #[argh(option, arg_name = "dir")]
    to: Option<PathBuf>,

    /// use this host's own state, which may be out of date; works even if most hosts are offline
    #[argh(switch)]
    local: bool,
}

/// The output of `--json`.
#[derive(Serialize)]
struct ExportOutput<'a> {
    index: Index,
    #[serde(flatten)]
    tally: &'a CopyTally,
}

pub(crate) fn export(arguments: &ExportArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let ExportArguments { path: word, at, to, local } = arguments;
    if shared.json && to.is_none() {
        let text = "--json needs --to DIR, since the archive would go to standard output too.";
        return Err(CliError::Usage(text.to_owned()));
    }
    let word = &service_or_path(shared, word, Access::Read(freshness(*local)))?;
    let session = Session::open(shared, &[word])?;
    let at = whole_moment(&session, word, at, freshness(*local))?;
    let top = PastView::of_word(&session, &mut session.client()?, word, &at, freshness(*local))?;
    if !top.is_there() {
        return Err(top.not_found(&session));
    }
    top.mention_link(&session);
    let (index, name) = (top.moment.index, session.name(&top.path));
    let copy = if to.is_some() { into_directory(top) } else { with_own_name(top) };
    let mut missing = |path: &RelPath| say(format_args!("pickbox: content is gone: {path}"));
    let (tally, exit) = match to {
        None if is_terminal() => {
            return Err(CliError::Usage(format!(
                "An archive is not written to a terminal. Redirect it, as in `pickbox export {} > export.tar`, \
                 or pass --to DIR.",
                session.exact_word(word)
            )));
        }
        None => {
            let mut archive = Archive::new(BufWriter::with_capacity(BUFFER_BYTES, StandardOutput));
            (copy.run(&session, &mut archive, &mut missing)?, Exit::Ok)
        }
        Some(directory) => {
            let mut writer =
                ExportDirectory::create(directory, session.status()?.account_mapping())?;
            let tally = copy.run(&session, &mut writer, &mut missing)?;
            (tally, report_shortfalls(directory, writer.shortfalls()))
        }
    };
    if shared.json {
        show_json(&ExportOutput { index, tally: &tally })?;
    } else if is_watched() {
        let (files, size) = (files_words(tally.files), bytes_words(tally.bytes));
        say(format_args!("Exported {files} ({size}) of {name} at index {index}"));
    }
    if tally.missing > 0 {
        let text = format!(
            "the export lacks {}, listed above, whose content no host that is online has; the rest was exported",
            files_words(tally.missing)
        );
        return Err(CliError::Refused { code: Code::Gone, text });
    }
    Ok(exit)
}

/// The moment to export. If a service keeps replacing the files, the nodes are asked to keep the present ones.
fn whole_moment(
    session: &Session,
    word: &str,
    at: &AtArgument,
    freshness: Freshness,
) -> Result<AtArgument, CliError> {
    let services = CutServices::of(session);
    if services.is_empty() || matches!(at.0, At::Snapshot(_)) {
        return Ok(at.clone());
    }
    let mut node = session.client()?;
    // The path need not lead anywhere at present.
    let Ok(PastView { path, .. }) =
        PastView::of_word(session, &mut node, word, &AtArgument::NOW, Freshness::Local)
    else {
        return Ok(at.clone());
    };
    // A user who may only read is refused, and relies on the copies of the busy files.
    if freshness == Freshness::Fresh
        && services.are_changing(&path)
        && let Ok(index) =
            session.client()?.ask(|client| client.change_snapshots(SnapshotChange::KeepCuts))
        && at.0 == At::Now
    {
        return Ok(AtArgument(At::Index(index)));
    }
    services.meant(&mut node, &path, &at.0, freshness).map(AtArgument)
}

/// A copy whose top keeps its last name, as it was written.
fn with_own_name(top: PastView) -> TreeCopy {
    let to =
        top.written.split().map_or_else(RelPath::root, |(_, name)| RelPath::root().join(&name));
    TreeCopy { top, to }
}

/// A copy for a directory, which takes the place of the top unless that is a single file.
fn into_directory(top: PastView) -> TreeCopy {
    if top.is_directory() { TreeCopy { top, to: RelPath::root() } } else { with_own_name(top) }
}

fn files_words(count: u64) -> String {
    format!("{count} {}", if count == 1 { "file" } else { "files" })
}

/// Reports the attributes that were not set. As with tar(1), it is no error that other users than root cannot give
/// files away.
fn report_shortfalls(directory: &Path, shortfalls: &Shortfalls) -> Exit {
    let Shortfalls { foreign_count, incomplete_count, first } = shortfalls;
    let directory = shell_path(directory);
    if *foreign_count > 0 {
        say(format_args!(
            "pickbox: the owner of {} in {directory} was not set. Export as root to keep owners.",
            files_words(*foreign_count)
        ));
    }
    let Some(first) = first else { return Exit::Ok };
    say(format_args!(
        "pickbox: the owner, ACL or extended attributes of {}, such as {directory}/{first}, were not set: this \
         host lacks the account, or the file system cannot store them. Export an archive to keep them.",
        files_words(*incomplete_count)
    ));
    Exit::Failed
}
