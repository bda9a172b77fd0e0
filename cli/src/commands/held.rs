//! `pickbox held`: lists the changes that wait for a decision.

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::Code;
use pickbox_admin::advice::Place;
use pickbox_admin::holds::HoldReport;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{say, show_json, show_text};
use pickbox_client::ask::Output;
use pickbox_client::{HostFolders, Session, SharedFlags};
use serde::Serialize;

use crate::shared::folder_failure;
use crate::shared::holds::pins::ServicePin;
use crate::shared::holds::{HoldList, all_paths, choose, exemption, own_holds, path_lines};

/// List the mass deletions and overwrites that await your decision. A host holds them back until you run `pickbox
/// approve` or `pickbox reject`. The list covers all hosts, but the exit code is 1 only if the host that you ask
/// holds any. A pinned cut of a service counts as a hold of the host that runs it. If you do not choose a folder,
/// the command covers all folders of this host.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "held")]
pub(crate) struct HeldArguments {
    /// make the exit code and --json cover all hosts, not only the one that is asked; the exit code is then also 1
    /// if a host cannot be asked
    #[argh(switch)]
    all: bool,

    /// list all files of the hold with this id, such as web3-1, or of the pinned cut of this service
    #[argh(option, arg_name = "id")]
    files: Option<String>,
}

/// The holds of one folder.
struct FolderHolds<'a> {
    session: &'a Session,
    list: HoldList,
    /// Whether it allows the exit code 0.
    is_clear: bool,
}

/// A hold in the JSON of several folders, whose ids may be the same.
#[derive(Serialize)]
struct HoldInFolder {
    #[serde(flatten)]
    hold: HoldReport,
    folder: Option<String>,
}

impl<'a> FolderHolds<'a> {
    fn fetch(
        session: &'a Session,
        arguments: &HeldArguments,
        shared: &SharedFlags,
    ) -> Result<Self, CliError> {
        let (own, pins) = (own_holds(session)?, ServicePin::all(session)?);
        let is_clear_here = own.is_empty() && !pins.iter().any(|it| it.is_own);
        // Scripts of 0.2.0 take the JSON and the exit code for those of one node.
        let is_local = shared.json && !arguments.all;
        let mut list = if is_local { HoldList::default() } else { HoldList::of_others(session) };
        list.holds.splice(..0, own);
        list.pins = pins.into_iter().filter(|it| it.is_own || !is_local).collect();
        let is_clear = if arguments.all { list == HoldList::default() } else { is_clear_here };
        Ok(Self { session, list, is_clear })
    }

    fn text(&self, shared: &SharedFlags) -> String {
        let adviser = self.session.adviser(shared);
        let flags = adviser.flags(Place::Here);
        adviser.message(&self.list.text(&flags, |hold| exemption(self.session, &flags, hold)))
    }
}

pub(crate) fn held(arguments: &HeldArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    if let Some(id) = &arguments.files {
        return show_files(id, shared).map(|()| Exit::Ok);
    }
    let folders = HostFolders::of(shared, &[])?;
    let Some(session) = folders.single() else { return of_all(&folders, arguments, shared) };
    session.name_default(shared);
    let holds = FolderHolds::fetch(session, arguments, shared)?;
    match shared.output() {
        Output::Json => {
            holds.list.gaps.iter().for_each(say);
            show_json(&holds.list.reports())?;
        }
        Output::People => show_text(&holds.text(shared))?,
    }
    Ok(if holds.is_clear { Exit::Ok } else { Exit::Failed })
}

fn show_files(word: &str, shared: &SharedFlags) -> Result<(), CliError> {
    let (session, id) = choose(shared, "held --files", Some(word), false)?;
    let paths = match ServicePin::all(&session)?.iter().find(|it| it.has_id(&id)) {
        Some(pin) => pin.files(&session)?,
        None => all_paths(&session, &format!("HELD FILES {id}"))?,
    };
    match shared.output() {
        Output::Json => show_json(&paths),
        Output::People => show_text(&path_lines(&paths)),
    }
}

fn of_all(
    folders: &HostFolders<'_>,
    arguments: &HeldArguments,
    shared: &SharedFlags,
) -> Result<Exit, CliError> {
    let (mut all, mut failure, mut denial) = (Vec::new(), None, None);
    for session in folders.main.iter().chain(&folders.further) {
        match FolderHolds::fetch(session, arguments, shared) {
            Ok(holds) => all.push(holds),
            Err(error) if error.code() == Some(Code::Denied) => {
                if has_hidden_holds(session) {
                    let folder = session.folder_name();
                    say(format_args!(
                        "pickbox: {folder} has held changes, which you may not list. Run this as root."
                    ));
                    failure.get_or_insert(Exit::Failed);
                }
                denial = denial.or(Some(error));
            }
            Err(error) => {
                let exit = folder_failure::report(session, shared, &error);
                failure.get_or_insert(exit);
            }
        }
    }
    let is_clear = all.iter().all(|it| it.is_clear);
    // "Nothing is held" must not be printed for the host while that is true of only some folders.
    let has_news = |holds: &FolderHolds<'_>| holds.list != HoldList::default();
    if failure.is_some() || all.iter().any(has_news) {
        all.retain(has_news);
    }
    match (all.is_empty(), failure, denial) {
        (true, Some(exit), _) => return Ok(exit),
        (true, None, Some(denial)) => return Err(denial),
        _ => show_all(&all, shared)?,
    }
    Ok(failure.unwrap_or(if is_clear { Exit::Ok } else { Exit::Failed }))
}

/// Whether changes are held in a folder in which this user may write without the right to list them.
fn has_hidden_holds(session: &Session) -> bool {
    let nodes = session.status().into_iter().flat_map(|report| &report.nodes);
    nodes.flat_map(|node| &node.vitals).any(|it| it.held > 0) && !session.is_foreign()
}

fn show_all(all: &[FolderHolds<'_>], shared: &SharedFlags) -> Result<(), CliError> {
    if !shared.json {
        let section =
            |it: &FolderHolds<'_>| format!("{}\n{}", it.session.folder_name(), it.text(shared));
        return show_text(&all.iter().map(section).collect::<Vec<_>>().join("\n"));
    }
    let mut holds = Vec::new();
    for FolderHolds { session, list, .. } in all {
        session.make_subject(shared);
        for gap in &list.gaps {
            say(format_args!("{}: {gap}", session.folder_name()));
        }
        let folder = || session.folder().map(|path| path.display().to_string());
        holds
            .extend(list.reports().into_iter().map(|hold| HoldInFolder { hold, folder: folder() }));
    }
    show_json(&holds)
}
