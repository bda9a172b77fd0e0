//! The IP addresses that move with a service.
//!
//! Each is put on its link alone (/32 or /128) and as deprecated, so it brings no route and is never chosen as the source
//! of a connection to another host. The prefix that the admin passes only helps to find the link.

mod conflicts;
mod keeper;
mod links;
mod neighbours;

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use std::time::Duration;

use pickbox_admin::client::Target;
use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::host_addresses::HostAddresses;
use pickbox_client::ask::fetch_status;
use pickbox_client::services::fetch_listed;
use pickbox_raft::{address, names};
use pickbox_types::name::RelPath;
use pickbox_types::requests::Freshness;
use pickbox_types::services::ListedService;
use rustix::thread::{CapabilitySet, capabilities};

use self::conflicts::{Writer, require_silence};
pub(crate) use self::keeper::AddressKeeper;
use self::links::Links;

/// The most addresses of one service.
const ADDRESSES_MAX: usize = 16;
/// A shorter lock leaves no whole second for the lifetime of an address.
const TTL_MIN: Duration = Duration::from_secs(3);

/// The value of `--address`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServiceAddress {
    /// The address.
    pub ip: IpAddr,
    /// The length of its network's prefix.
    prefix: u32,
}

fn bits(ip: IpAddr) -> u32 {
    if ip.is_ipv4() { 32 } else { 128 }
}

/// Whether two addresses have the same first `prefix` bits.
fn share_network(one: IpAddr, other: IpAddr, prefix: u32) -> bool {
    let same_bits = match (one, other) {
        (IpAddr::V4(one), IpAddr::V4(other)) => (one.to_bits() ^ other.to_bits()).leading_zeros(),
        (IpAddr::V6(one), IpAddr::V6(other)) => (one.to_bits() ^ other.to_bits()).leading_zeros(),
        _ => return false,
    };
    same_bits >= prefix
}

/// Whether it is the first or the last address of an IPv4 network that reserves them.
fn is_reserved(ip: IpAddr, prefix: u32) -> bool {
    let IpAddr::V4(ip) = ip else { return false };
    let host_bits = ip.to_bits().trailing_zeros().max(ip.to_bits().trailing_ones());
    prefix < 31 && host_bits >= 32 - prefix
}

impl FromStr for ServiceAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        const EXPECTED: &str =
            "expected an IP address with its prefix, such as 10.0.0.100/24 or 2001:db8::100/64";
        let (ip, prefix) = text.split_once('/').map_or((text, None), |(ip, it)| (ip, Some(it)));
        let ip = ip.parse::<IpAddr>().map_err(|_| EXPECTED)?.to_canonical();
        let prefix = prefix.map_or(Ok(bits(ip)), str::parse).map_err(|_| EXPECTED)?;
        let is_local = match ip {
            IpAddr::V4(ip) => ip.is_broadcast(),
            IpAddr::V6(ip) => ip.is_unicast_link_local(),
        };
        if !(1..=bits(ip)).contains(&prefix) {
            Err(EXPECTED.to_owned())
        } else if is_local
            || ip.is_loopback()
            || ip.is_multicast()
            || ip.is_unspecified()
            || is_reserved(ip, prefix)
        {
            Err(format!(
                "a service cannot have {ip}. Choose a free address in the network of its hosts"
            ))
        } else {
            Ok(Self { ip, prefix })
        }
    }
}

impl fmt::Display for ServiceAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.ip, self.prefix)
    }
}

/// The addresses of this host, without those that a supervisor has put there.
fn own_addresses() -> Result<Vec<IpAddr>, CliError> {
    HostAddresses::read(&Host::real()).map(|it| it.own).map_err(|error| {
        CliError::Cluster(format!("{error} --address needs the program `ip`: install iproute2."))
    })
}

/// A service on this host that is to get addresses.
#[derive(Debug)]
pub struct AddressClaim<'a> {
    /// The node of this host.
    pub target: &'a Target,
    /// Its name.
    pub node: &'a str,
    /// The directory of the service.
    pub directory: &'a RelPath,
}

impl AddressClaim<'_> {
    /// Refuses addresses that this host cannot take with a lock that lasts for `ttl`. Returns the link of each new one.
    ///
    /// # Errors
    /// If one is not in a network of this host, or is in use.
    pub fn check(
        &self,
        addresses: &[ServiceAddress],
        ttl: Duration,
    ) -> Result<Vec<String>, CliError> {
        let refuse = |text: String| Err(CliError::Usage(text));
        if addresses.is_empty() {
            return Ok(Vec::new());
        } else if addresses.len() > ADDRESSES_MAX {
            return refuse(format!("A service can have at most {ADDRESSES_MAX} addresses."));
        } else if ttl < TTL_MIN {
            return refuse(format!("--address needs a --ttl of at least {}s.", TTL_MIN.as_secs()));
        }
        let rights = capabilities(None).map(|it| it.effective);
        if rights.is_ok_and(|it| !it.contains(CapabilitySet::NET_ADMIN | CapabilitySet::NET_RAW)) {
            return refuse(
                "--address needs root, with the capabilities CAP_NET_ADMIN and CAP_NET_RAW."
                    .to_owned(),
            );
        }
        let (own, services) = (own_addresses()?, fetch_listed(self.target, Freshness::Local)?);
        let (links, mut found) = (Links::read().map_err(CliError::Cluster)?, Vec::new());
        for address in addresses {
            let ip = address.ip;
            let mut users = services.iter().filter(|it| hosts_with(it, ip).next().is_some());
            if own.contains(&ip) {
                return refuse(format!(
                    "{ip} is this host's own address, so it cannot move. Choose a free one, or take it out of the host's network settings."
                ));
            } else if let Some(other) =
                users.clone().find(|it| it.record.directory != *self.directory)
            {
                return refuse(format!(
                    "{ip} belongs to the service {}. Choose another address, or make one service of both.",
                    other.record.label()
                ));
            } else if users.any(|it| hosts_with(it, ip).any(|node| node == self.node)) {
                // It was checked before. A supervisor has to start even if its link is down at a boot.
                continue;
            }
            let link = links
                .of(*address)
                .map_err(|why| CliError::Usage(format!("{ip} cannot be used, because {why}.")))?;
            require_silence(ip, |ip| neighbours::answering(link, ip), || self.other_writer(ip))?;
            found.push(format!("{ip} on {}", link.name));
        }
        Ok(found)
    }

    /// The other host that runs the service at this address.
    fn other_writer(&self, ip: IpAddr) -> Result<Option<Writer>, CliError> {
        let services = fetch_listed(self.target, Freshness::Fresh)?;
        let service = services.iter().find(|it| it.record.directory == *self.directory);
        let node = service.and_then(|service| {
            let writer = &service.record.running()?.node;
            hosts_with(service, ip).find(|node| *node == writer && *node != self.node)
        });
        let Some(node) = node else { return Ok(None) };
        let members = fetch_status(self.target)?.members;
        let member = members.iter().find(|it| it.node_id == *node);
        let own = member.map_or_default(|it| ips_of(&it.address));
        Ok(Some(Writer { node: node.clone(), own }))
    }
}

/// The IP addresses of a member's `HOST:PORT`.
fn ips_of(member: &str) -> Vec<IpAddr> {
    match address::named(member) {
        Some((name, _)) => names::ask_system(name).unwrap_or_default(),
        None => Vec::from_iter(address::literal(member).map(|it| it.ip())),
    }
}

/// The nodes on which a service has an address.
fn hosts_with(service: &ListedService, ip: IpAddr) -> impl Iterator<Item = &String> {
    let all = service.details.conditions.iter();
    all.filter(move |(_, it)| it.addresses.contains(&ip)).map(|(node, _)| node)
}

/// Why this host could not be reached at one of these addresses.
#[must_use]
pub fn link_trouble(addresses: &[ServiceAddress]) -> Option<String> {
    Links::read().and_then(|links| links.check(addresses)).err()
}

/// Why clients may not reach one of these addresses, although this host can take it. Routes that Pickbox does not see
/// may make up for that, so none is a reason to refuse it.
#[must_use]
pub fn link_warnings(addresses: &[ServiceAddress]) -> Vec<String> {
    let links = Links::read().unwrap_or_default();
    addresses.iter().filter_map(|it| links.of(*it).ok()?.warning(*it)).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_the_address_of_one_host_is_accepted() {
        for good in ["10.0.0.100/24", "10.0.0.100", "10.0.1.0/23", "2001:db8::100/64", "fd00::1"] {
            assert!(good.parse::<ServiceAddress>().is_ok(), "{good}");
        }
        let bad = "10.0.0.0/24 10.0.0.255/24 10.0.0.1/33 10.0.0.1/0 10.0.0.1/ 127.0.0.2/8 224.0.0.1 fe80::1/64 :: web1";
        for bad in bad.split(' ') {
            assert!(bad.parse::<ServiceAddress>().is_err(), "{bad}");
        }
    }

    proptest! {
        #[test]
        fn what_is_accepted_reads_the_same_again(text in "[0-9a-f:.]{0,16}(/[0-9]{0,4})?|([0-9]{1,3}\\.){3}[0-9]{1,3}/[0-9]{1,2}") {
            if let Ok(address) = text.parse::<ServiceAddress>() {
                prop_assert_eq!(address.to_string().parse(), Ok(address));
            }
        }
    }
}
