//! What commands must say in a cluster with a witness.

use std::time::Duration;

use pickbox_admin::client::Target;
use pickbox_admin::status::MemberReport;
use pickbox_client::ask;

/// The shortest `--ttl` with which a lock outlasts the failure of the other server. Its renewal then waits for 1 s or
/// for an election, and its holder can count on three quarters of its time.
const TTL_MIN: Duration = Duration::from_secs(3);
/// The request for the members that waits for no other host.
const MEMBERS: &str = "LOCAL MEMBERS json";

/// The name of the witness, if the node knows one. This waits for no other host. A daemon that does not understand the
/// request is too old to have a witness.
pub(crate) fn witness_name(target: &Target) -> Option<String> {
    witness_in(&ask::ask(target, MEMBERS).ok()?)
}

/// Whether the node knows a witness; `None` if it does not say so in time.
pub(crate) fn has_witness_within(target: &Target, patience: Duration) -> Option<bool> {
    let answer = ask::ask_within(target, MEMBERS, patience).ok()?;
    Some(witness_in(&answer).is_some())
}

fn witness_in(answer: &str) -> Option<String> {
    let members: Vec<MemberReport> = ask::parse(answer).ok()?;
    members.into_iter().find(MemberReport::is_witness).map(|witness| witness.node_id)
}

/// Why `--ttl` is too short for this cluster, if it is.
pub(crate) fn short_ttl_words(target: &Target, ttl: Duration) -> Option<String> {
    (ttl < TTL_MIN && witness_name(target).is_some()).then(|| {
        format!(
            "a lock with a --ttl of {}s can expire when the other server fails, because a cluster with a witness \
             then commits nothing for a second or two. Pass at least {}s",
            ttl.as_secs(),
            TTL_MIN.as_secs()
        )
    })
}
