//! `pickbox find-content`: lists the versions that have a given content.

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::node::VersionReport;
use pickbox_admin::path_text::last_argument;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{show, show_json, table};
use pickbox_client::ask::{Output, freshness, parse, read_prefix};
use pickbox_client::{Session, SharedFlags};

use crate::shared::history::pieces::ask_patiently;
use crate::shared::history::versions::{VERSION_HEAD, say_older, shown_times, version_row};

/// Find the files and versions that have a given SHA-256. It reads the files of services that travel as patches,
/// and finds their older versions only after `pickbox log --sha256` has shown them.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "find-content")]
pub(crate) struct FindArguments {
    /// the hash, as sha256sum prints it
    #[argh(positional)]
    sha256: String,

    /// use this host's own state, which may be out of date; works even if most hosts are offline
    #[argh(switch)]
    local: bool,
}

pub(crate) fn find(arguments: &FindArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let line = format!(
        "{}FIND {}",
        read_prefix(freshness(arguments.local)),
        last_argument(&arguments.sha256)
    );
    let answer = ask_patiently(Session::open(shared, &[])?.target(), &line)?;
    show_versions(&parse::<Vec<VersionReport>>(&answer)?, shared.output())
}

fn show_versions(versions: &[VersionReport], output: Output) -> Result<Exit, CliError> {
    match output {
        Output::Json => show_json(&versions)?,
        Output::People => show(version_table(versions).as_bytes())?,
    }
    if versions.last().is_some_and(|oldest| oldest.has_older) {
        say_older(versions.len());
    }
    Ok(if versions.is_empty() { Exit::Failed } else { Exit::Ok })
}

fn version_table(versions: &[VersionReport]) -> String {
    let mut rows = vec![VERSION_HEAD.map(str::to_owned).to_vec()];
    let times = shown_times(versions);
    rows.extend(versions.iter().zip(times).map(|(version, time)| version_row(version, time)));
    table(&rows)
}
