//! What commands must say in a cluster with a witness.

use std::time::Duration;

use pickbox_admin::client::Target;
use pickbox_admin::status::MemberReport;
use pickbox_client::ask;

/// The shortest `--ttl` with which a lock outlasts the failure of the other server. Its renewal then waits for 1 s or
/// for an election, and its holder can count on three quarters of its time.
const TTL_MIN: Duration = Duration::from_secs(3);

/// The name of the witness, if the node knows one. This waits for no other host. A daemon that does not understand the
/// request is too old to have a witness.
pub(crate) fn witness_name(target: &Target) -> Option<String> {
    let answer = ask::ask(target, "LOCAL MEMBERS json").ok()?;
    let members: Vec<MemberReport> = ask::parse(&answer).ok()?;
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
