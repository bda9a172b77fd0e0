//! Checks the daemon, or the ports that it will need; what it reports; and the versions of the nodes.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use pickbox_admin::StatusReport;
use pickbox_admin::advice::{Adviser, Place, Route};
use pickbox_base::exit::CliError;
use pickbox_base::settings::options::ADMIN_PORT_ABOVE;
use pickbox_client::ask;
use pickbox_store::agreed::level::VERSION;
use pickbox_support::clock;

use super::{Check, CheckedNode};

/// Clocks may be this far apart: for people who compare times that is good enough.
const CLOCKS_APART: Duration = Duration::from_mins(1);

pub(super) fn checks(node: &CheckedNode, report: &Result<StatusReport, CliError>) -> Vec<Check> {
    let report = match report {
        Ok(report) => report,
        Err(CliError::Refused { text, .. }) => return vec![Check::unknown("daemon", text)],
        Err(_) => {
            let mut checks =
                vec![Check::unknown("daemon", format!("not reachable at {}", node.addr))];
            checks.extend(node.ports.iter().map(|(what, address)| port(what, *address)));
            return checks;
        }
    };
    let adviser = Adviser { route: Route::Address(node.addr.clone()), ..Adviser::of(report) };
    let report = &report.clone().advised(&adviser);
    let mut checks = vec![Check::ok("daemon", format!("{} is running", report.node_id))];
    if let Some(why) = report.reasons.first().filter(|_| report.is_removed) {
        let fix = format!(
            "pickbox member list{flags}    # run this on a host that is still a member",
            flags = adviser.flags(Place::AnyHost)
        );
        checks.push(Check::finding("member", why.text.clone(), fix));
        return checks;
    }
    checks.extend(judge_time(clock::wall(), &reported_times(report)));
    checks.extend(report.alarms.iter().map(|alarm| {
        let fix = format!("{}    # shows the details", node.status_command());
        Check::finding("alarm", alarm.clone(), fix)
    }));
    // Advice and no finding: two servers are a valid choice.
    checks.extend(report.two_voters_words().map(|words| Check {
        fix: Some(format!("{}    # shows which hosts vote", node.status_command())),
        ..Check::ok("two voters", adviser.message(&words))
    }));
    checks.push(versions(&found_versions(report), &node.unit));
    checks
}

/// What the clocks of the other nodes show now, as far as they report it.
fn reported_times(report: &StatusReport) -> Vec<(Duration, &str)> {
    let others = report.nodes.iter().filter(|node| node.node_id != report.node_id);
    let told = others.filter_map(|node| {
        let told = node.vitals.as_ref().map(|vitals| vitals.wall_ms).filter(|told| *told > 0)?;
        let now = told.saturating_add(node.heard_ms_ago?);
        Some((Duration::from_millis(now), node.node_id.as_str()))
    });
    told.collect()
}

/// Compares the clock of this host with those of the other nodes; `None` if there are none.
fn judge_time(here: Duration, others: &[(Duration, &str)]) -> Option<Check> {
    let (there, other) = others.iter().max_by_key(|(there, _)| here.abs_diff(*there))?;
    let apart = here.abs_diff(*there);
    if apart <= CLOCKS_APART {
        return Some(Check::ok("time", "the clock agrees with those of the other hosts"));
    }
    let which = if here < *there { "behind" } else { "ahead of" };
    let far = match apart.as_secs() / 60 {
        minutes @ 0..120 => format!("{minutes} min"),
        minutes => format!("{} h", minutes / 60),
    };
    Some(Check::finding(
        "time",
        format!("the clock of this host is {far} {which} that of {other}"),
        "date; timedatectl set-ntp true    # on the host that has the wrong time",
    ))
}

fn port(what: &'static str, address: SocketAddr) -> Check {
    match TcpListener::bind(address) {
        Ok(_) => Check::ok(what, format!("{address} is free")),
        Err(error) if error.kind() == ErrorKind::AddrNotAvailable => Check::finding(
            what,
            format!(
                "{} is not an address of this host. If that has changed, write the new address or a host name \
                 into the settings, and restart the daemon",
                address.ip()
            ),
            "ip -brief address    # shows the addresses of this host",
        ),
        Err(error) => Check::finding(
            what,
            format!("cannot listen on {address}: {error}"),
            format!(
                "ss -ltnp 'sport = :{}'    # shows which program uses the port",
                address.port()
            ),
        ),
    }
}

/// The versions of this tool, the daemon, and the members on this host. Members on other hosts are checked
/// there.
fn found_versions(report: &StatusReport) -> Vec<(String, String)> {
    let mut found = vec![
        ("pickbox".to_owned(), VERSION.to_owned()),
        (report.node_id.clone(), report.version.clone()),
    ];
    let others = report.servers().filter(|member| member.node_id != report.node_id);
    found.extend(others.filter_map(|member| {
        let peer: SocketAddr = member.address.parse().ok()?;
        let port = peer.port().checked_add(ADMIN_PORT_ABOVE)?;
        let admin = SocketAddr::new(peer.ip(), port);
        let other = peer.ip().is_loopback().then(|| ask::fetch_status(admin).ok())??;
        (other.cluster_id == report.cluster_id).then_some((other.node_id, other.version))
    }));
    found
}

fn versions(found: &[(String, String)], unit: &str) -> Check {
    let newest = found.iter().map(|(_, version)| version).max();
    let old = found.iter().find(|(_, version)| Some(version) != newest);
    let text: Vec<String> = found.iter().map(|(who, version)| format!("{who} {version}")).collect();
    match old {
        None => Check::ok("versions", text.join(", ")),
        Some((who, _)) => Check::finding(
            "versions",
            format!("{}: the versions differ", text.join(", ")),
            format!(
                "systemctl restart {unit}    # on the host of {who}, after installing the new version"
            ),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::super::CheckResult;
    use super::*;

    #[test]
    fn a_taken_port_is_a_finding() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = taken.local_addr().unwrap();
        assert_eq!(port("port for peers", address).verdict, CheckResult::Finding);
        drop(taken);
        assert_eq!(port("port for peers", address).verdict, CheckResult::Ok);
    }

    /// Source: after a new address from DHCP, the advice was to look for another program.
    #[test]
    fn an_address_that_the_host_has_lost_is_named() {
        let check = port("port for peers", "192.0.2.1:0".parse().unwrap());
        // Some hosts let programs listen on any address (`ip_nonlocal_bind`).
        let is_told = check.text.contains("not an address of this host");
        assert!(is_told || check.verdict == CheckResult::Ok, "{}", check.text);
    }

    /// Source: a host whose clock was hours off, which nobody said.
    #[test]
    fn a_clock_that_is_off_is_a_finding() {
        let at = |minutes: u64| Duration::from_secs(1_700_000_000 + minutes * 60);
        assert!(judge_time(at(0), &[]).is_none());
        let near = judge_time(at(10), &[(at(10), "b"), (at(11), "c")]).unwrap();
        assert_eq!(near.verdict, CheckResult::Ok);
        let far = judge_time(at(10), &[(at(10), "b"), (at(310), "c")]).unwrap();
        assert_eq!(far.text, "the clock of this host is 5 h behind that of c");
        let far = judge_time(at(110), &[(at(10), "b")]).unwrap();
        assert_eq!(far.text, "the clock of this host is 100 min ahead of that of b");
    }

    #[test]
    fn nodes_of_two_versions_are_a_finding() {
        let of = |versions: [&str; 2]| versions.map(|version| ("x".to_owned(), version.to_owned()));
        assert_eq!(versions(&of(["1.0.0", "1.0.0"]), "u").verdict, CheckResult::Ok);
        assert_eq!(versions(&of(["1.0.0", "1.1.0"]), "u").verdict, CheckResult::Finding);
    }
}
