//! `pickbox why`: explains why a path is as it is.

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::advice::needs_folder;
use pickbox_admin::node::Freshness;
use pickbox_admin::why::{advised_text, text};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{show_json, show_text};
use pickbox_client::ask::{Output, ask_ok, parse, path_argument};
use pickbox_client::{Access, Session, SharedFlags, service_or_path};
use pickbox_fs::processes;
use pickbox_types::why::{Disk, FileOnDisk, Reason, WhyReport};

/// Explain whether a path is up to date, and if not, why. The command shows the version that the cluster has agreed
/// on, what each host has, and what the path is waiting for.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "why")]
pub(crate) struct WhyArguments {
    /// a path in the folder (absolute, or relative to the working directory or to the top of the folder), or a service
    #[argh(positional)]
    path: String,
}

pub(crate) fn why(arguments: &WhyArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let word = &service_or_path(shared, &arguments.path, Access::Read(Freshness::Local))?;
    let session = Session::open(shared, &[word])?;
    let path = session.path(word, Access::Read(Freshness::Local))?;
    let answer = ask_ok(session.target(), &format!("WHY +json {}", path_argument(&path)))?;
    let mut report: WhyReport = parse(&answer)?;
    if session.is_local() {
        name_writers(&mut report);
    }
    match shared.output() {
        Output::People => show_text(&for_people(&session, shared, &report))?,
        Output::Json => show_json(&report)?,
    }
    Ok(Exit::Ok)
}

fn for_people(session: &Session, shared: &SharedFlags, report: &WhyReport) -> String {
    let plain = text(report);
    // The adviser asks for the status, which waits for nodes that do not answer.
    if needs_folder(&plain) { advised_text(report, &session.adviser(shared)) } else { plain }
}

/// Finds the programs that have the file open, with the rights of the current user: the daemon may not see
/// them.
fn name_writers(report: &mut WhyReport) {
    let (Disk::AsAgreed(FileOnDisk { dev, ino, .. }) | Disk::Other(FileOnDisk { dev, ino, .. })) =
        report.here.disk
    else {
        return;
    };
    for reason in &mut report.here.reasons {
        if let Reason::Open { by, hidden } = reason {
            (*by, *hidden) = processes::writers(dev, ino);
        }
    }
}
