//! The HTTP sites of the daemon, each with its own port.

use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;

use pickbox_admin::http::{Limits, Site, Taken, Visitors};
use pickbox_admin::{Admin, AdminError, dashboard, monitor};
use pickbox_base::exit::AnyError;
use pickbox_base::settings::addresses::{self, Availability};
use pickbox_base::settings::options::{DaemonOptions, OptionalPort, PortOrigin};
use pickbox_raft::disk::{Disk, RealDisk};

use crate::dashboard::Dashboard;

/// The name of the site with metrics and health.
pub(crate) const MONITOR: &str = "monitor";

const DASHBOARD: &str = "dashboard";

/// All sites.
pub(crate) fn of(options: &DaemonOptions, state: &RealDisk) -> Vec<Site> {
    let mut sites: Vec<_> =
        monitor_site(options).into_iter().chain(dashboard_site(options)).collect();
    for (name, port, note) in default_ports(options).filter(|(.., note)| state.open(note).is_ok()) {
        log::warn!(
            "http=left site={name} port={port} why=\"another program had the port at an earlier start\" action=\"set \
             {name}-port, or delete {}\"",
            options.state_dir.join(note).display()
        );
        sites.retain(|site| site.name != name);
    }
    sites
}

/// Notes the default ports that other programs have: at the next boot, the daemon may start before them.
pub(super) fn remember_ports_of_others(options: &DaemonOptions, admin: &Admin, state: &RealDisk) {
    for (.., note) in default_ports(options).filter(|(name, ..)| admin.has_left_port(name)) {
        if let Err(error) = state.create(&note).and_then(|_| state.sync_dir("")) {
            log::warn!("event=not_written file={note} error=\"{error}\"");
        }
    }
}

/// The sites whose ports nobody has chosen, each with its port and the file that says that another program had it.
fn default_ports(options: &DaemonOptions) -> impl Iterator<Item = (&'static str, u16, String)> {
    [(MONITOR, options.monitor), (DASHBOARD, options.dashboard)].into_iter().filter_map(
        |(name, port)| {
            let number = port.filter(|it| it.origin == PortOrigin::Default)?.number;
            Some((name, number, format!("foreign-port-{number}")))
        },
    )
}

/// A port from the command line must be free. The default port is left to a program that has it.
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
        name: DASHBOARD,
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
