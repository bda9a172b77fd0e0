//! The network links of this host, and which of them an address belongs on.

use std::collections::BTreeMap;
use std::net::IpAddr;

use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::{LinkAddr, SockaddrStorage};
use pickbox_base::Host;
use pickbox_base::host_addresses::HostAddresses;

use super::{ServiceAddress, bits, is_reserved, share_network};

/// One network interface.
#[derive(Debug, Default)]
pub(super) struct Link {
    pub(super) name: String,
    /// Whether it is up, and has a carrier.
    pub(super) works: bool,
    /// Its number and Ethernet address, if its neighbours look addresses up.
    pub(super) ethernet: Option<LinkAddr>,
    /// Its addresses, with the lengths of their prefixes.
    addresses: Vec<(IpAddr, u32)>,
    /// Those of them that show which networks the host is in.
    networks: Vec<(IpAddr, u32)>,
}

/// How well an address fits a link. A greater one is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Fit {
    /// Whether it is in the link's network. Otherwise only the prefix that the admin has passed makes them overlap.
    is_inside: bool,
    /// The length of that network's prefix.
    prefix: u32,
    /// The host's address in that network.
    own: IpAddr,
}

/// The IPv6 addresses without a network, and whether each is a service's. DHCP gives such ones to hosts too.
#[derive(Debug, Default)]
pub(super) struct LoneAddresses(BTreeMap<IpAddr, bool>);

impl LoneAddresses {
    /// Runs `ip` only if one is new, since supervisors look at the links several times a second.
    fn update(&mut self, present: &[IpAddr]) {
        self.0.retain(|ip, _| present.contains(ip));
        if present.iter().any(|ip| !self.0.contains_key(ip))
            && let Ok(HostAddresses { own, of_services }) = HostAddresses::read(&Host::real())
        {
            self.0.extend(own.into_iter().map(|ip| (ip, false)));
            self.0.extend(of_services.into_iter().map(|ip| (ip, true)));
        }
    }

    fn is_of_service(&self, ip: IpAddr) -> bool {
        self.0.get(&ip) == Some(&true)
    }
}

impl Link {
    pub(super) fn has(&self, ip: IpAddr) -> bool {
        self.addresses.iter().any(|(it, _)| *it == ip)
    }

    /// Its network that fits an address best, if one overlaps with that of the address.
    fn fit(&self, address: ServiceAddress) -> Option<Fit> {
        let fit = |&(own, prefix): &(IpAddr, u32)| {
            // DHCPv6 does not tell the prefix, so the admin's word counts.
            let is_inside = prefix == bits(own) || share_network(own, address.ip, prefix);
            let overlaps = share_network(own, address.ip, prefix.min(address.prefix));
            (own != address.ip && overlaps).then_some(Fit { is_inside, prefix, own })
        };
        self.networks.iter().filter_map(fit).max()
    }

    /// Why clients may not reach an address on this link.
    pub(super) fn warning(&self, address: ServiceAddress) -> Option<String> {
        let name = &self.name;
        let ip = address.ip;
        if self.ethernet.is_none() {
            return Some(format!(
                "{ip} cannot follow the service to another host by itself. Its link {name} is a tunnel, or another \
                 link on which Pickbox cannot announce an address. Use a proxy, or add a unit to the service that \
                 changes the route."
            ));
        }
        let Fit { own, prefix, .. } = self.fit(address).filter(|it| !it.is_inside)?;
        Some(format!(
            "{ip} is outside the network of its link {name}, which has {own}/{prefix}, so clients may not reach it. \
             Check the address and the prefix in --address {address}."
        ))
    }

    fn note(&mut self, entry: &InterfaceAddress) {
        let Some(address) = &entry.address else { return };
        self.works = entry.flags.contains(InterfaceFlags::IFF_UP | InterfaceFlags::IFF_RUNNING);
        if let Some((ip, mask)) = ip_of(address).zip(entry.netmask.as_ref().and_then(ip_of)) {
            let prefix = match mask {
                IpAddr::V4(mask) => mask.to_bits().count_ones(),
                IpAddr::V6(mask) => mask.to_bits().count_ones(),
            };
            self.addresses.push((ip, prefix));
        } else if !entry.flags.contains(InterfaceFlags::IFF_NOARP) {
            self.ethernet = address.as_link_addr().copied().filter(|it| it.halen() == 6);
        }
    }
}

fn ip_of(address: &SockaddrStorage) -> Option<IpAddr> {
    let short = address.as_sockaddr_in().map(|it| it.ip().into());
    short.or_else(|| address.as_sockaddr_in6().map(|it| it.ip().into()))
}

/// All links but loopback.
#[derive(Debug, Default)]
pub(super) struct Links(Vec<Link>);

impl Links {
    pub(super) fn read() -> Result<Self, String> {
        Self::read_with(&mut LoneAddresses::default())
    }

    /// The same, with what earlier calls have found out.
    pub(super) fn read_with(lone: &mut LoneAddresses) -> Result<Self, String> {
        let entries =
            getifaddrs().map_err(|why| format!("the links of the host cannot be listed: {why}"))?;
        let mut all = Vec::<Link>::new();
        for entry in entries.filter(|it| !it.flags.contains(InterfaceFlags::IFF_LOOPBACK)) {
            // An IPv4 address may have a label, such as eth0:1.
            let name = entry.interface_name.split(':').next().unwrap_or_default();
            if all.iter().all(|it| it.name != name) {
                all.push(Link { name: name.to_owned(), ..Link::default() });
            }
            all.iter_mut().filter(|it| it.name == name).for_each(|it| it.note(&entry));
        }
        let addresses = all.iter().flat_map(|it| &it.addresses);
        let present = addresses.filter(|(ip, prefix)| ip.is_ipv6() && *prefix == bits(*ip));
        lone.update(&present.map(|(ip, _)| *ip).collect::<Vec<_>>());
        Ok(Self::new(all, lone))
    }

    fn new(mut all: Vec<Link>, lone: &LoneAddresses) -> Self {
        // A lone IPv4 address says nothing about the network, whoever has it.
        let shows_network = |&(ip, prefix): &(IpAddr, u32)| {
            prefix < bits(ip) || ip.is_ipv6() && !lone.is_of_service(ip)
        };
        for link in &mut all {
            link.networks = link.addresses.iter().copied().filter(shows_network).collect();
        }
        Self(all)
    }

    /// The link for an address, whether it works or not.
    pub(super) fn of(&self, address: ServiceAddress) -> Result<&Link, String> {
        let fitting = self.0.iter().filter_map(|link| Some((link.fit(address)?, link)));
        match fitting
            .max_by_key(|(fit, link)| (link.works, fit.is_inside, fit.prefix, link.has(address.ip)))
        {
            None => Err(format!("no link of the host is in the network of {address}")),
            Some((fit, _)) if is_reserved(address.ip, fit.prefix) => {
                Err(format!("{} is reserved in its network", address.ip))
            }
            Some((_, link)) => Ok(link),
        }
    }

    /// Fails unless each address has a link that works.
    pub(super) fn check(&self, addresses: &[ServiceAddress]) -> Result<(), String> {
        addresses.iter().try_for_each(|address| match self.of(*address)? {
            Link { works: true, .. } => Ok(()),
            Link { name, .. } => Err(format!("the link {name} for {} is down", address.ip)),
        })
    }

    pub(super) fn having(&self, ip: IpAddr) -> impl Iterator<Item = &Link> {
        self.0.iter().filter(move |it| it.has(ip))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_goes_to_the_link_that_has_an_own_address_in_its_network() {
        let link = |name: &str, works, ip: &str, prefix| Link {
            name: name.to_owned(),
            works,
            addresses: vec![(ip.parse().unwrap(), prefix)],
            ..Link::default()
        };
        let lone = LoneAddresses([("fd01::100".parse().unwrap(), true)].into());
        let links = Links::new(
            vec![
                link("wide", true, "10.0.9.1", 16),
                link("narrow", true, "10.0.0.1", 24),
                link("down", false, "10.1.0.1", 24),
                link("dhcp", true, "fd00::1", 128),
                link("service", true, "10.2.0.100", 32),
                link("service", true, "fd01::100", 128),
            ],
            &lone,
        );
        for (address, name) in [
            ("10.0.0.100/24", Some("narrow")),
            ("10.0.5.100", Some("wide")),
            ("10.1.0.100/24", Some("down")),
            ("fd00::100/64", Some("dhcp")),
            ("10.2.0.101/24", None),
            ("fd01::101/64", None),
            ("10.0.5.100/8", Some("wide")),
            ("10.0.0.255", None),
        ] {
            let address = address.parse().unwrap();
            assert_eq!(links.of(address).ok().map(|it| it.name.as_str()), name, "{address}");
            assert_eq!(links.check(&[address]).is_ok(), name.is_some_and(|it| it != "down"));
        }
    }
}
