//! `pickbox export`: the tree of a moment as a tar archive, or in a directory.
//!
//! [`TreeCopy`] reads a tree, and gives it to an [`Archive`] or an [`ExportDirectory`].

mod busy_files;
mod copier;
mod directory;
mod lost;
mod sink;

use std::io::BufWriter;
use std::path::{Path, PathBuf};

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::Code;
use pickbox_admin::node::Freshness;
use pickbox_admin::table::bytes_words;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{StandardOutput, is_terminal, is_watched, say, show_json};
use pickbox_base::text::time_text;
use pickbox_checkout::Shortfalls;
use pickbox_client::ask::freshness;
use pickbox_client::moment::AtArgument;
use pickbox_client::{Access, LocatedService, Session, SharedFlags, find_service, service_or_path};
use pickbox_raft_core::ids::Index;
use pickbox_restore::archive::Archive;
use pickbox_support::terminal::shell_path;
use pickbox_types::name::RelPath;
use pickbox_types::past::At;
use pickbox_types::snapshots::SnapshotChange;
use serde::Serialize;

use self::copier::{CopyTally, TreeCopy};
use self::directory::ExportDirectory;
use self::lost::LostCopy;
use self::sink::TreeSink;
use crate::shared::history::view::PastView;
use crate::shared::revert::services::cuts::CutServices;
use crate::shared::waiting::flush_path_first;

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

    /// on the former writer of a service: its whole directory as this host left it, with the writes that the takeover lost
    #[argh(switch)]
    lost: bool,
}

/// The tree that is exported.
enum ExportedTree {
    Past(TreeCopy),
    Lost(LostCopy),
}

impl ExportedTree {
    fn past(
        arguments: &ExportArguments,
        shared: &SharedFlags,
    ) -> Result<(Session, Self), CliError> {
        let freshness = freshness(arguments.local);
        let word = &service_or_path(shared, &arguments.path, Access::Read(freshness))?;
        let session = Session::open(shared, &[word])?;
        let at = whole_moment(&session, word, &arguments.at, freshness)?;
        let top = PastView::of_word(&session, &mut session.client()?, word, &at, freshness)?;
        if !top.is_there() {
            return Err(top.not_found(&session));
        }
        top.mention_link(&session);
        refuse_terminal(arguments, || session.exact_word(word))?;
        let copy = if arguments.to.is_some() { into_directory(top) } else { with_own_name(top) };
        Ok((session, Self::Past(copy)))
    }

    fn lost(
        arguments: &ExportArguments,
        shared: &SharedFlags,
    ) -> Result<(Session, Self), CliError> {
        let LocatedService { session, record, .. } =
            find_service(shared, &arguments.path, freshness(arguments.local))?;
        refuse_terminal(arguments, || format!("{} --lost", session.word(&record.directory)))?;
        let to =
            if arguments.to.is_some() { RelPath::root() } else { last_name(&record.directory) };
        let copy = LostCopy::open(&session, &record, &arguments.at.0, to)?;
        Ok((session, Self::Lost(copy)))
    }

    fn run(&self, session: &Session, sink: &mut dyn TreeSink) -> Result<CopyTally, CliError> {
        let mut missing = |path: &RelPath| say(format_args!("pickbox: content is gone: {path}"));
        match self {
            Self::Past(copy) => copy.run(session, sink, &mut missing),
            Self::Lost(copy) => copy.run(session, sink, &mut missing),
        }
    }

    /// The moment, or the token of the lost turn.
    fn index(&self) -> Index {
        match self {
            Self::Past(copy) => copy.top.moment.index,
            Self::Lost(copy) => copy.turn.token,
        }
    }

    fn words(&self, session: &Session) -> String {
        match self {
            Self::Past(copy) => {
                format!("{} at index {}", session.name(&copy.top.path), self.index())
            }
            Self::Lost(LostCopy { turn, .. }) => format!(
                "{} as this host left it, last changed at {}",
                session.name(&turn.directory),
                time_text::local(turn.changed_ms)
            ),
        }
    }

    /// Why an export without so many files has failed.
    fn lack_words(&self, count: u64) -> String {
        let files = files_words(count);
        match self {
            Self::Past(_) => format!(
                "the export lacks {files}, listed above, whose content no host that is online has; the rest was exported"
            ),
            Self::Lost(_) => format!(
                "that state cannot be had whole any more: {files}, listed above, could not be kept or have been replaced \
                 since. The rest was exported, but do not start a database on it"
            ),
        }
    }
}

/// `words` gives the arguments for the advice.
fn refuse_terminal(
    arguments: &ExportArguments,
    words: impl FnOnce() -> String,
) -> Result<(), CliError> {
    if arguments.to.is_some() || !is_terminal() {
        return Ok(());
    }
    Err(CliError::Usage(format!(
        "An archive is not written to a terminal. Redirect it, as in `pickbox export {} > export.tar`, \
         or pass --to DIR.",
        words()
    )))
}

/// The output of `--json`.
#[derive(Serialize)]
struct ExportOutput<'a> {
    index: Index,
    #[serde(flatten)]
    tally: &'a CopyTally,
}

pub(crate) fn export(arguments: &ExportArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let to = &arguments.to;
    if shared.json && to.is_none() {
        let text = "--json needs --to DIR, since the archive would go to standard output too.";
        return Err(CliError::Usage(text.to_owned()));
    }
    let open = if arguments.lost { ExportedTree::lost } else { ExportedTree::past };
    let (session, tree) = open(arguments, shared)?;
    let (tally, exit) = match to {
        None => {
            let mut archive = Archive::new(BufWriter::with_capacity(BUFFER_BYTES, StandardOutput));
            (tree.run(&session, &mut archive)?, Exit::Ok)
        }
        Some(directory) => {
            let mut writer =
                ExportDirectory::create(directory, session.status()?.account_mapping())?;
            let tally = tree.run(&session, &mut writer)?;
            (tally, report_shortfalls(directory, writer.shortfalls()))
        }
    };
    if shared.json {
        show_json(&ExportOutput { index: tree.index(), tally: &tally })?;
    } else if is_watched() {
        let (files, size) = (files_words(tally.files), bytes_words(tally.bytes));
        say(format_args!("Exported {files} ({size}) of {}", tree.words(&session)));
    }
    if tally.missing > 0 {
        return Err(CliError::Refused { code: Code::Gone, text: tree.lack_words(tally.missing) });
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
    if freshness == Freshness::Fresh && at.0 == At::Now {
        take_fresh_cuts(session, &services, &path);
    }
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

/// Has this host cut the services that it runs. The last cut can be seconds old, and a backup of it would lack writes that
/// the service acknowledged before the command began.
fn take_fresh_cuts(session: &Session, services: &CutServices, path: &RelPath) {
    let Ok(status) = session.status() else { return };
    for directory in services.written_on(&status.node_id, path) {
        let without = format!("the export lacks the latest writes in {}", session.name(directory));
        // The last cut is whole too, so no error here may cost the backup.
        match flush_path_first(session, directory, &without) {
            // A user who may only read can never have a cut taken, and would be warned at each backup.
            Ok(()) | Err(CliError::Refused { code: Code::Denied, .. }) => {}
            Err(error) => say(format_args!("pickbox: warning: {without}: {error}")),
        }
    }
}

/// A copy whose top keeps its last name, as it was written.
fn with_own_name(top: PastView) -> TreeCopy {
    TreeCopy { to: last_name(&top.written), top }
}

fn last_name(path: &RelPath) -> RelPath {
    path.split().map_or_else(RelPath::root, |(_, name)| RelPath::root().join(&name))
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
