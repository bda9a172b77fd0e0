//! The services of a folder, with what the status lacks for their pages.

use std::net::SocketAddr;

use pickbox_admin::StatusReport;
use pickbox_admin::service_briefs::ServiceBrief;
use pickbox_admin::service_words::takeover_cause;
use pickbox_base::exit::CliError;
use pickbox_client::services::{fetch_briefs, fetch_listed};
use pickbox_types::requests::Freshness;
use pickbox_types::services::{ListedService, Takeover};
use serde_json::{Value, json};

use super::Rights;

/// Whether each service is up, and where. Only those who may ask for `SERVICE LIST` see its addresses.
pub(super) fn briefs(daemon: SocketAddr, status: &StatusReport, rights: Rights) -> Value {
    let shown = |mut brief: ServiceBrief| {
        if rights == Rights::None {
            brief.addresses.clear();
        }
        json!({
            "directory": brief.directory,
            "availability": brief.availability,
            "text": brief.clause(),
            "maintenance_until_ms": brief.maintenance_until_ms,
        })
    };
    fetch_briefs(&daemon.into(), status).into_iter().map(shown).collect()
}

/// Each service as `SERVICE LIST` has it, and its takeovers with their causes in words.
pub(super) fn list(daemon: SocketAddr) -> Result<Value, CliError> {
    let takeover = |it: &Takeover| json!({ "from": it.from, "to": it.to, "cut_ms": it.cut_ms, "cause": takeover_cause(it) });
    let story = |it: &ListedService| json!({ "service": it, "takeovers": it.takeovers().iter().map(takeover).collect::<Value>() });
    // The daemon asks with its own rights, which its user may lack.
    let all = fetch_listed(&daemon.into(), Freshness::Local)?.into_iter();
    Ok(all.map(|it| story(&it.without_settings())).collect())
}
