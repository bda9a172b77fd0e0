//! The writes of a service that a takeover has left on its former writer.

use std::time::Duration;

use pickbox_admin::node::{Freshness, Scope};
use pickbox_admin::{Code, services};
use pickbox_base::exit::CliError;
use pickbox_client::Session;
use pickbox_client::ask::{ask_ok, parse};
use pickbox_types::name::RelPath;
use pickbox_types::services::{LostAction, LostReport, LostRequest};

use super::waiting::{flush_with_progress, wait_with_progress};

/// How long to wait for a host that sets its changes aside, or gets those of the writer.
const CATCH_UP: Duration = Duration::from_mins(2);

/// Lists or discards what the node keeps of the service that has this directory.
pub(crate) fn ask_about_lost(
    session: &Session,
    directory: &RelPath,
    action: LostAction,
) -> Result<LostReport, CliError> {
    let request = LostRequest { directory: directory.clone(), action };
    match ask_ok(session.target(), &services::lost_line(&request)) {
        Err(error) if error.code() == Some(Code::BadRequest) => Err(CliError::Cluster(
            "The daemon is too old for --lost. `pickbox status` shows where it has set the files aside."
                .to_owned(),
        )),
        answer => parse(&answer?),
    }
}

/// Waits until a host that is not the writer of a directory has set its own changes aside, and shows the writer's.
pub(crate) fn await_standby(session: &Session, directory: &RelPath) -> Result<(), CliError> {
    // A flush reports what the node knows, so the node has to know the latest writer first.
    session.services(Freshness::Fresh)?;
    match flush_with_progress(session.target(), directory, CATCH_UP) {
        // Both are given when no change of this host is left.
        Err(error) if matches!(error.code(), Some(Code::NotWriter | Code::Blocked)) => {}
        other => _ = other?,
    }
    wait_with_progress(session.target(), None, Scope::Here, directory, CATCH_UP).map(drop)
}
