//! Asks for pieces of a version, and for the SHA-256 that each of them carries.

use pickbox_admin::Code;
use pickbox_admin::client::Target;
use pickbox_admin::node::Freshness;
use pickbox_admin::path_text::last_argument;
use pickbox_base::exit::CliError;
use pickbox_client::ask::{ask_ok, parse, read_prefix};
use serde::Deserialize;

/// How often a request is sent while the daemon fetches or reads contents for it: ten minutes in all.
const TRIES: u32 = 20;

/// A part of a version, as the daemon sends it.
#[derive(Deserialize)]
pub(crate) struct VersionPiece {
    pub(crate) size: u64,
    pub(crate) sha256: Option<String>,
    pub(crate) offset: u64,
    pub(crate) data: String,
}

/// Sends a request for which the daemon may have to fetch or read large contents. That work goes on after a request has
/// timed out.
pub(crate) fn ask_patiently(target: &Target, line: &str) -> Result<String, CliError> {
    let mut answer = ask_ok(target, line);
    for _ in 1..TRIES {
        match &answer {
            Err(CliError::Refused { code: Code::Unknown, .. }) => {}
            _ => break,
        }
        answer = ask_ok(target, line);
    }
    answer
}

/// The SHA-256 of the version `PATH@INDEX`, which this host knows already. The daemon reads all of a patched version for
/// it. `None` if no host has its bytes any more.
pub(crate) fn sha256_of(target: &Target, version: &str) -> Result<Option<String>, CliError> {
    let line = format!("{}CAT +0 {}", read_prefix(Freshness::Local), last_argument(version));
    match ask_patiently(target, &line) {
        Ok(answer) => Ok(parse::<VersionPiece>(&answer)?.sha256),
        Err(CliError::Refused { code: Code::NotFound | Code::Gone, .. }) => Ok(None),
        Err(error) => Err(error),
    }
}
