//! The HTTP sites of the daemon, each with its own port.

use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;

use pickbox_admin::http::{Limits, Site, Taken, Visitors};
use pickbox_admin::{AdminError, dashboard, monitor};

use crate::daemon::dashboard::Dashboard;
use crate::exit::AnyError;
use crate::settings::addresses::{self, Availability};
use crate::settings::options::{DaemonOptions, OptionalPort, PortOrigin};

/// The name of the site with metrics and health.
pub(crate) const MONITOR: &str = "monitor";

/// All sites.
pub(crate) fn of(options: &DaemonOptions) -> Vec<Site> {
    monitor_site(options).into_iter().chain(dashboard_site(options)).collect()
}

/// A port from the command line must be free. The default port is taken when it becomes free.
fn monitor_site(options: &DaemonOptions) -> Option<Site> {
    let OptionalPort { number, origin } = options.monitor?;
    let all: Vec<SocketAddr> =
        options.monitor_hosts.iter().map(|ip| (*ip, number).into()).collect();
    Some(Site {
        name: MONITOR,
        addresses: addresses::usable(&all, Availability::of),
        taken: match origin {
            PortOrigin::Given => Taken::Refuse,
            PortOrigin::Default => Taken::Wait,
        },
        hosts: options.http_names.clone(),
        visitors: Visitors::Anybody,
        routes: monitor::ROUTES,
        worker: None,
        limits: Limits::default(),
    })
}

/// One node of a host serves it for all its folders. The others wait for the port, so that one of them takes
/// over when that node ends.
fn dashboard_site(options: &DaemonOptions) -> Option<Site> {
    let OptionalPort { number, .. } = options.dashboard?;
    // The first address is loopback. People on other hosts come through ssh, as a user of this host.
    let (first, others) = options.admin.addresses.split_first()?;
    let loopback = [first].into_iter().chain(others.iter().filter(|it| it.ip().is_loopback()));
    let mut all: Vec<SocketAddr> = loopback.map(|address| (address.ip(), number).into()).collect();
    // Browsers and ssh try ::1 first for `localhost`. Another user who listened there could serve a page of the same origin.
    let v6 = SocketAddr::from((Ipv6Addr::LOCALHOST, number));
    let adds_v6 = all == [SocketAddr::from(([127, 0, 0, 1], number))]
        && Availability::of_ip(v6) != Availability::Missing;
    all.extend(adds_v6.then_some(v6));
    // An address that another node serves is kept, to be taken over later.
    let availability = |address| match Availability::of(address) {
        Availability::InUse => Availability::Free,
        other => other,
    };
    Some(Site {
        name: "dashboard",
        addresses: addresses::usable(&all, availability),
        taken: if adds_v6 { Taken::WaitInOrder } else { Taken::Wait },
        hosts: Vec::new(),
        visitors: Visitors::Known,
        routes: dashboard::ROUTES,
        worker: Some(Arc::new(Dashboard::new(options.admin.local_address()?, number))),
        limits: Limits::default(),
    })
}

/// Why a port cannot be used, and what to do.
pub(crate) fn not_bound(error: AdminError) -> AnyError {
    match &error {
        AdminError::Site { name, source, .. } => {
            format!("{error}: {source}. Pass another --{name}-port, or 0 to turn it off").into()
        }
        _ => error.into(),
    }
}
