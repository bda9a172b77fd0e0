//! Checks whether the nodes can find each other: their host names, and addresses that may have changed.

use pickbox_admin::StatusReport;
use pickbox_raft::address;
use pickbox_raft::names::{self, HostAnswer};

use super::{Check, CheckedNode};

pub(super) fn checks(node: &CheckedNode, report: Option<&StatusReport>) -> Vec<Check> {
    let members = report.map_or_default(|report| report.members.as_slice());
    let mut addresses: Vec<&str> = members.iter().map(|member| member.address.as_str()).collect();
    addresses.extend(report.is_none().then_some(node.peer_address.as_str()));
    let is_cut_off = report.is_some_and(|report| report.leader_id.is_none() && !report.is_removed);
    // A witness has its own check, and cannot be asked to admit a host.
    let missing = members.iter().filter(|it| is_cut_off && !it.connected && !it.is_witness());
    let missing = missing.map(|member| {
        let text = format!(
            "{} cannot be reached at {}. If it runs at another address now, set join = \"HOST:PORT\" to that \
             in this host's settings, and restart its daemon",
            member.node_id, member.address
        );
        Check::unknown("address", text)
    });
    host_names(&addresses, names::ask_system).into_iter().chain(missing).collect()
}

/// Looks up the host names among these addresses. Stops at the first failure, since each may take long.
fn host_names(addresses: &[&str], look_up: impl Fn(&str) -> HostAnswer) -> Option<Check> {
    let mut found = Vec::new();
    for (name, _) in addresses.iter().filter_map(|address| address::named(address)) {
        match look_up(name) {
            Ok(all) => found.extend(all.first().map(|ip| format!("{name} is {ip}"))),
            Err(why) => {
                return Some(Check::finding(
                    "host names",
                    format!("cannot look up {name}: {why}"),
                    format!(
                        "getent hosts {name}    # must print its address: check DNS or /etc/hosts"
                    ),
                ));
            }
        }
    }
    (!found.is_empty()).then(|| Check::ok("host names", found.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::super::CheckResult;
    use super::*;

    #[test]
    fn a_name_without_an_address_is_a_finding() {
        let look_up = |name: &str| match name {
            "web1" => Ok(vec![[192, 0, 2, 1].into()]),
            _ => Err("unknown".to_owned()),
        };
        assert!(host_names(&["192.0.2.1:1", "localhost:1"], look_up).is_none());
        assert_eq!(host_names(&["web1:1"], look_up).unwrap().text, "web1 is 192.0.2.1");
        let check = host_names(&["web1:1", "web2:1"], look_up).unwrap();
        assert_eq!(check.verdict, CheckResult::Finding);
        assert_eq!(check.text, "cannot look up web2: unknown");
    }
}
