//! The network links of this host, and which of them an address belongs on.

use std::net::IpAddr;

use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::{LinkAddr, SockaddrStorage};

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
}

impl Link {
    pub(super) fn has(&self, ip: IpAddr) -> bool {
        self.addresses.iter().any(|(it, _)| *it == ip)
    }

    /// The longest prefix of its own addresses in the same network, if it has one there.
    fn fit(&self, address: ServiceAddress) -> Option<u32> {
        let is_near = |&&(own, prefix): &&(IpAddr, u32)| {
            // The addresses of services are alone too, and say nothing about the network. DHCPv6 gives such ones to hosts.
            let is_alone = own.is_ipv4() && prefix == bits(own);
            own != address.ip
                && !is_alone
                && share_network(own, address.ip, prefix.min(address.prefix))
        };
        self.addresses.iter().filter(is_near).map(|(_, prefix)| *prefix).max()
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
        Ok(Self(all))
    }

    /// The link for an address, whether it works or not.
    pub(super) fn of(&self, address: ServiceAddress) -> Result<&Link, String> {
        let fitting = self.0.iter().filter_map(|link| Some((link.fit(address)?, link)));
        match fitting.max_by_key(|(prefix, link)| (link.works, *prefix, link.has(address.ip))) {
            None => Err(format!("no link of the host is in the network of {address}")),
            Some((prefix, _)) if is_reserved(address.ip, prefix) => {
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
            ethernet: None,
        };
        let links = Links(vec![
            link("wide", true, "10.0.9.1", 16),
            link("narrow", true, "10.0.0.1", 24),
            link("down", false, "10.1.0.1", 24),
            link("dhcp", true, "fd00::1", 128),
            link("service", true, "10.2.0.100", 32),
        ]);
        for (address, name) in [
            ("10.0.0.100/24", Some("narrow")),
            ("10.0.5.100", Some("wide")),
            ("10.1.0.100/24", Some("down")),
            ("fd00::100/64", Some("dhcp")),
            ("10.2.0.101/24", None),
            ("10.0.0.255", None),
        ] {
            let address = address.parse().unwrap();
            assert_eq!(links.of(address).ok().map(|it| it.name.as_str()), name, "{address}");
            assert_eq!(links.check(&[address]).is_ok(), name.is_some_and(|it| it != "down"));
        }
    }
}
