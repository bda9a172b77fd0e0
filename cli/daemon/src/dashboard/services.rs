//! The services of a folder, with what the status lacks for their pages.

use std::net::SocketAddr;

use pickbox_admin::service_words::takeover_cause;
use pickbox_client::services::fetch_listed;
use pickbox_host::exit::CliError;
use pickbox_store::requests::Freshness;
use pickbox_store::services::{ListedService, Takeover};
use serde_json::{Value, json};

/// Each service as `SERVICE LIST` has it, and its takeovers with their causes in words.
pub(super) fn list(daemon: SocketAddr) -> Result<Value, CliError> {
    let takeover = |it: &Takeover| json!({ "from": it.from, "to": it.to, "cut_ms": it.cut_ms, "cause": takeover_cause(it) });
    let story = |it: &ListedService| json!({ "service": it, "takeovers": it.takeovers().iter().map(takeover).collect::<Value>() });
    Ok(fetch_listed(&daemon.into(), Freshness::Local)?.iter().map(story).collect())
}
