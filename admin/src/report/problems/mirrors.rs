//! The problems of the mirrors, as the members see them.

use std::collections::BTreeMap;
use std::time::Duration;

use pickbox_types::mirror_contact::MirrorContact;
use pickbox_types::mirror_status::MirrorStatus;

use super::{Problem, ProblemKind, of_hook};

/// The problems of these mirrors, given the contacts of all nodes with them. A mirror may be offline for `timeout`;
/// without one, for any time.
#[must_use]
pub fn of_mirrors(
    mirrors: &[MirrorStatus],
    contacts: &[MirrorContact],
    timeout: Option<Duration>,
) -> Vec<Problem> {
    let mut by_name = BTreeMap::<&str, Vec<_>>::new();
    for contact in contacts {
        by_name.entry(&contact.name).or_default().push(contact);
    }
    let problems = |mirror: &MirrorStatus| {
        of_mirror(mirror, &by_name.remove(mirror.name.as_str()).unwrap_or_default(), timeout)
    };
    mirrors.iter().flat_map(problems).map(Problem::on_mirror).collect()
}

fn of_mirror(
    mirror: &MirrorStatus,
    contacts: &[&MirrorContact],
    timeout: Option<Duration>,
) -> Vec<Problem> {
    let name = &mirror.name;
    let reports = || contacts.iter().filter(|contact| contact.has_reported);
    if mirror.served_by.is_none() {
        let seen_ms = reports().map(|it| it.ms_ago).chain(mirror.heard_ms_ago).min();
        // If no node has seen it, the one that has known of it longest counts.
        let away_ms = seen_ms.or_else(|| contacts.iter().map(|it| it.ms_ago).max());
        let away = Duration::from_millis(away_ms.unwrap_or_default());
        // A mirror that runs again tells only the node that serves it.
        let latest = reports().min_by_key(|it| it.ms_ago);
        let has_signed_off = latest
            .map_or_else(|| contacts.iter().any(|it| it.has_signed_off), |it| it.has_signed_off);
        if !has_signed_off && timeout.is_some_and(|timeout| away >= timeout) {
            return vec![offline(name, away)];
        }
        if seen_ms != mirror.heard_ms_ago {
            // A node that has restarted had a newer report.
            return Vec::new();
        }
    }
    let mut all = Vec::new();
    if mirror.problem.is_some() {
        let text = "the mirror cannot follow the cluster, so its files may be outdated: check its log on that host";
        all.push(
            Problem::new(ProblemKind::MirrorFailing, name, text)
                .with_detail(mirror.problem.clone()),
        );
    }
    let of_report = reports().find(|it| Some(it.ms_ago) == mirror.heard_ms_ago);
    let hooks = of_report.map_or_default(|it| it.failing_hooks.as_slice());
    all.extend(hooks.iter().flat_map(|hook| of_hook(name, hook)));
    all
}

fn offline(name: &str, away: Duration) -> Problem {
    let time = match away.as_secs() {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3_600),
    };
    let text = format!(
        "the mirror is offline, and no reachable host has seen it for {time}: start it, or remove it with \
         `pickbox mirrors revoke {name}`"
    );
    Problem::new(ProblemKind::MirrorOffline, name, text)
}

#[cfg(test)]
mod tests {
    use pickbox_types::hook_status::HookStatus;
    use pickbox_types::mirror_status::MirrorHooks;

    use super::*;
    use crate::report::hooks::tests::failing;
    use crate::report::status::tests::healthy;
    use crate::report::verdict::ClusterVerdict;

    fn mirror(heard_ms_ago: Option<u64>) -> MirrorStatus {
        MirrorStatus { name: "edge".to_owned(), heard_ms_ago, ..MirrorStatus::default() }
    }

    fn contact(has_reported: bool, ms_ago: u64) -> MirrorContact {
        MirrorContact { name: "edge".to_owned(), has_reported, ms_ago, ..MirrorContact::default() }
    }

    fn ids(mirror: MirrorStatus, contacts: &[MirrorContact]) -> Vec<String> {
        let problems = of_mirrors(&[mirror], contacts, Some(Duration::from_millis(60)));
        problems.iter().map(|problem| problem.id().to_string()).collect()
    }

    #[test]
    fn a_mirror_is_offline_by_the_latest_contact_of_any_node() {
        for (heard, contacts, count) in [
            (Some(59), vec![contact(false, 900)], 0),
            (Some(60), vec![contact(false, 1)], 1),
            (Some(900), vec![contact(true, 1)], 0),
            (None, vec![contact(true, 900), contact(false, 1)], 1),
            (None, vec![contact(false, 900), contact(false, 1)], 1),
            (None, vec![contact(false, 1)], 0),
        ] {
            assert_eq!(ids(mirror(heard), &contacts), ["mirror-offline,mirror=edge"].repeat(count));
            assert_eq!(of_mirrors(&[mirror(heard)], &contacts, None), []);
            let copying = MirrorStatus { served_by: Some("node1".to_owned()), ..mirror(heard) };
            assert_eq!(ids(copying, &contacts), [""; 0]);
        }
    }

    #[test]
    fn each_hook_of_the_newest_report_is_a_problem() {
        let failing_hooks = vec![failing(), HookStatus::invalid("php".to_owned(), "typo")];
        let hooks = MirrorHooks::of(&failing_hooks);
        let contacts = [MirrorContact { failing_hooks, ..contact(true, 5) }];
        let troubled = MirrorStatus { hooks, ..mirror(Some(5)) };
        assert_eq!(
            ids(troubled, &contacts),
            ["hook-failed,mirror=edge,hook=nginx", "hook-invalid,mirror=edge,hook=php"]
        );
        assert_eq!(ids(mirror(Some(1)), &contacts), [""; 0]);
    }

    #[test]
    fn a_failing_mirror_degrades_the_verdict_and_takes_no_member_out_of_service() {
        let failing = MirrorStatus { problem: Some("secret".to_owned()), ..mirror(Some(5)) };
        let report = healthy().judged_with(of_mirrors(&[failing], &[], None)).without_names();
        assert_eq!(report.verdict, ClusterVerdict::Degraded);
        assert_eq!(report.verdict_of_members(), ClusterVerdict::Ok);
        assert_eq!((report.unready(), report.unserving()), (None, None));
        assert!(!report.to_text().contains("secret"));
    }
}
