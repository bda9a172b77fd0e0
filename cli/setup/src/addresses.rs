//! The address of this host that the others reach, from what the kernel tells below /proc/net.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use pickbox_base::exit::CliError;
use pickbox_base::host_addresses::HostAddresses;
use pickbox_base::settings::addresses::{parse_ip, parse_name};
use pickbox_base::settings::options::not_a_host;

use crate::host::Host;

/// Interfaces that containers and virtual machines of this host have to themselves.
const INSIDE: [&str; 11] = [
    "br-", "cali", "cni", "docker", "flannel", "incusbr", "lxcbr", "lxdbr", "podman", "veth",
    "virbr",
];
/// The flags of an IPv6 address that will not last, or is not in use: temporary, deprecated, tentative
/// (`linux/if_addr.h`).
const PASSING: u32 = 0x01 | 0x20 | 0x40;

/// An address of this host that is not loopback.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Address {
    pub(super) ip: IpAddr,
    /// Its interface; empty if that is not known.
    pub(super) interface: String,
    /// Bits that all hosts of its network share.
    prefix: u32,
    /// Whether the host has it only while it runs a service.
    is_of_service: bool,
}

/// A line of /proc/net/route: a network that is reached without a gateway.
struct Network {
    interface: String,
    first: u32,
    mask: u32,
}

/// The addresses of a host.
pub(super) fn read(host: &Host<'_>) -> Vec<Address> {
    // A service's address can come or go between two reads, so those are asked for before and after.
    let of_services = || HostAddresses::read(host).unwrap_or_default().of_services;
    let before = of_services();
    let [trie, routes, inet6] =
        ["fib_trie", "route", "if_inet6"].map(|name| host.text(&format!("/proc/net/{name}")));
    let passing = [before, of_services()].concat();
    let mut all = parse(&trie, &routes, &inet6);
    for one in &mut all {
        one.is_of_service = passing.contains(&one.ip);
    }
    all
}

/// The addresses in these texts: `/proc/net/fib_trie`, `/proc/net/route` and `/proc/net/if_inet6`.
pub(super) fn parse(trie: &str, routes: &str, inet6: &str) -> Vec<Address> {
    let networks: Vec<Network> = routes.lines().skip(1).filter_map(network).collect();
    let mut found: Vec<Address> = Vec::new();
    let mut last = None;
    for line in trie.lines().map(str::trim) {
        if let Some(address) = line.strip_prefix("|-- ") {
            last = address.parse::<Ipv4Addr>().ok();
        } else if line == "/32 host LOCAL"
            && let Some(ip) = last.filter(|ip| !ip.is_loopback() && !ip.is_link_local())
            && !found.iter().any(|one| one.ip == IpAddr::V4(ip))
        {
            found.push(placed(ip, &networks));
        }
    }
    found.extend(inet6.lines().filter_map(address6));
    found.retain(|one| !INSIDE.iter().any(|inside| one.interface.starts_with(inside)));
    found
}

fn placed(ip: Ipv4Addr, networks: &[Network]) -> Address {
    let is_its = |network: &&Network| ip.to_bits() & network.mask == network.first;
    let network = networks.iter().filter(is_its).max_by_key(|network| network.mask);
    let interface = network.map_or_default(|network| network.interface.clone());
    let prefix = network.map_or(32, |one| one.mask.count_ones());
    Address { ip: ip.into(), interface, prefix, is_of_service: false }
}

fn network(line: &str) -> Option<Network> {
    let fields: Vec<&str> = line.split_ascii_whitespace().collect();
    let [interface, first, gateway, _, _, _, _, mask, ..] = fields.as_slice() else { return None };
    // Bytes as in the network, printed as a number of this machine.
    let number = |text: &str| {
        let number = u32::from_str_radix(text, 16).ok()?;
        Some(u32::from_be_bytes(number.to_ne_bytes()))
    };
    let (first, mask) = (number(first)?, number(mask)?);
    (number(gateway)? == 0 && mask != 0).then(|| Network {
        interface: (*interface).to_owned(),
        first,
        mask,
    })
}

fn address6(line: &str) -> Option<Address> {
    let fields: Vec<&str> = line.split_ascii_whitespace().collect();
    let [ip, _, prefix, scope, flags, interface] = fields.as_slice() else { return None };
    let number = |text: &str| u32::from_str_radix(text, 16).ok();
    let ip = Ipv6Addr::from_bits(u128::from_str_radix(ip, 16).ok()?);
    let lasts = *scope == "00" && number(flags)? & PASSING == 0;
    let interface = (*interface).to_owned();
    lasts.then_some(Address {
        ip: ip.into(),
        interface,
        prefix: number(prefix)?,
        is_of_service: false,
    })
}

impl Address {
    /// Whether that host is in the same network.
    fn is_near(&self, other: IpAddr) -> bool {
        match (self.ip, other) {
            (IpAddr::V4(own), IpAddr::V4(other)) => {
                let apart = 32 - self.prefix.min(32);
                (own.to_bits() ^ other.to_bits()).checked_shr(apart).unwrap_or(0) == 0
            }
            (IpAddr::V6(own), IpAddr::V6(other)) => {
                let apart = 128 - self.prefix.min(128);
                (own.to_bits() ^ other.to_bits()).checked_shr(apart).unwrap_or(0) == 0
            }
            _ => false,
        }
    }
}

/// The address for the other nodes: the one that was said, if the host has it, else the only one. `member` is where the
/// node is that lets this one in: of several addresses, the one in its network will do.
pub(super) fn choose(
    said: Option<&str>,
    all: &[Address],
    member: Option<IpAddr>,
) -> Result<IpAddr, CliError> {
    if let Some(text) = said {
        return check(text, all);
    }
    if let Some(member) = member.filter(IpAddr::is_loopback) {
        return Ok(member);
    }
    let own = own(all);
    let is_ipv4 =
        member.map_or_else(|| own.iter().any(|one| one.ip.is_ipv4()), |one| one.is_ipv4());
    let fit: Vec<&Address> = own.into_iter().filter(|one| one.ip.is_ipv4() == is_ipv4).collect();
    let near = fit.iter().filter(|one| member.is_some_and(|member| one.is_near(member)));
    let near: Vec<&Address> = near.copied().collect();
    match (fit.as_slice(), near.as_slice()) {
        ([only], _) | (_, [only]) => Ok(only.ip),
        ([], _) => Err(CliError::Usage(
            "This host has no network address that other hosts could reach. Connect it, or pass --host \
             ADDRESS. With --host 127.0.0.1, the whole cluster must run on this host."
                .to_owned(),
        )),
        ([first, ..], _) => Err(CliError::Usage(format!(
            "This host has several addresses: {}. Pass the one that the other hosts can reach, such as \
             --host {}.",
            listed(&fit),
            first.ip
        ))),
    }
}

/// Refuses a `--host` with a name that has no address: the cluster would get a member that nobody can reach.
pub(super) fn check_name(said: Option<&str>) -> Result<(), CliError> {
    let Some(name) = said.and_then(parse_name) else { return Ok(()) };
    pickbox_raft::names::ask_system(&name).map(drop).map_err(|why| {
        CliError::Usage(format!(
            "--host {name} cannot be looked up: {why}. Add the name to DNS or to /etc/hosts of every host, or \
             pass an IP address."
        ))
    })
}

fn check(text: &str, all: &[Address]) -> Result<IpAddr, CliError> {
    let shown = text.escape_debug();
    let ip = parse_ip(text).ok_or_else(|| not_a_host(text))?;
    if ip.is_loopback() || all.is_empty() || all.iter().any(|one| one.ip == ip) {
        return Ok(ip);
    }
    Err(CliError::Usage(format!(
        "--host {shown} is not an address of this host, which has {}. Behind NAT, pass one of these, and \
         set `advertise` in the settings file afterwards.",
        listed(&own(all))
    )))
}

fn own(all: &[Address]) -> Vec<&Address> {
    all.iter().filter(|one| !one.is_of_service).collect()
}

/// The warning for a daemon that is to listen on the address of a service.
pub(super) fn warning(ip: IpAddr, all: &[Address]) -> Option<String> {
    all.iter().any(|one| one.ip == ip && one.is_of_service).then(|| {
        format!(
            "{ip} is the address of a service, and leaves this host when the service moves. The other hosts \
             then lose this one. Pass an address of the host itself to --host: {}.",
            listed(&own(all))
        )
    })
}

fn listed(all: &[&Address]) -> String {
    let text = |one: &&Address| match one.interface.as_str() {
        "" => one.ip.to_string(),
        interface => format!("{} ({interface})", one.ip),
    };
    all.iter().map(text).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: &str = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\n";

    /// A line as the kernel prints it on this machine.
    fn route(interface: &str, [first, gateway, mask]: [[u8; 4]; 3]) -> String {
        let [first, gateway, mask] = [first, gateway, mask].map(u32::from_ne_bytes);
        format!("{interface}\t{first:08X}\t{gateway:08X}\t0001\t0\t0\t0\t{mask:08X}\t0\t0\t0\n")
    }

    fn trie(all: &[&str]) -> String {
        let leaf = |ip: &&str| format!("     |-- {ip}\n        /32 host LOCAL\n");
        let leaves: String = all.iter().map(leaf).collect();
        format!(
            "Main:\n  +-- 0.0.0.0/0 3 0 5\n{leaves}     |-- 10.0.0.255\n        /32 link BROADCAST\n{leaves}"
        )
    }

    fn hosts(all: &[&str]) -> Vec<Address> {
        let c = [255, 255, 255, 0];
        let routes = [
            HEAD.to_owned(),
            route("eth0", [[0; 4], [10, 0, 0, 254], [0; 4]]),
            route("eth0", [[10, 0, 0, 0], [0; 4], c]),
            route("eth1", [[192, 168, 5, 0], [0; 4], c]),
            route("docker0", [[172, 17, 0, 0], [0; 4], [255, 255, 0, 0]]),
        ];
        parse(&trie(all), &routes.concat(), "")
    }

    #[test]
    fn the_only_address_is_taken() {
        let all = hosts(&["127.0.0.1", "10.0.0.5", "172.17.0.1"]);
        assert_eq!(all.len(), 1, "{all:?}");
        assert_eq!(all[0].interface, "eth0");
        assert_eq!(choose(None, &all, None).unwrap(), all[0].ip);
        let none = choose(None, &[], None).unwrap_err().to_string();
        assert!(none.contains("--host ADDRESS"), "{none}");
    }

    #[test]
    fn of_several_the_one_near_the_member_is_taken_else_they_are_named() {
        let all = hosts(&["10.0.0.5", "192.168.5.9"]);
        let near = |member: &str| choose(None, &all, Some(member.parse().unwrap()));
        assert_eq!(near("192.168.5.1").unwrap(), all[1].ip);
        assert_eq!(near("10.0.0.1").unwrap(), all[0].ip);
        assert_eq!(near("127.0.0.1").unwrap().to_string(), "127.0.0.1");
        let text = near("10.9.0.1").unwrap_err().to_string();
        assert!(text.contains("10.0.0.5 (eth0), 192.168.5.9 (eth1)"), "{text}");
        assert!(text.ends_with("--host 10.0.0.5."), "{text}");
    }

    #[test]
    fn what_was_said_must_be_an_address_of_the_host() {
        let all = hosts(&["10.0.0.5", "192.168.5.9"]);
        assert_eq!(choose(Some("192.168.5.9"), &all, None).unwrap(), all[1].ip);
        assert!(choose(Some("127.0.0.1"), &all, None).is_ok());
        assert!(choose(Some("localhost"), &all, None).unwrap().is_loopback());
        for wrong in ["10.0.0.6", "web1", "", "0.0.0.0"] {
            assert!(choose(Some(wrong), &all, None).is_err(), "{wrong}");
        }
    }

    #[test]
    fn addresses_that_will_not_last_are_left_out() {
        let inet6 = "fe8000000000000000fc00fffe000001 04 40 20 80     eth0\n\
                     fd000000000000000000000000000002 04 40 00 82     eth0\n\
                     fd000000000000000000000000000003 04 40 00 01     eth0\n\
                     00000000000000000000000000000001 01 80 10 80       lo\n";
        let all = parse("", HEAD, inet6);
        assert_eq!(all.len(), 1, "{all:?}");
        assert_eq!(choose(None, &all, None).unwrap().to_string(), "fd00::2");
        assert!(all[0].is_near("fd00::9".parse().unwrap()));
        assert!(!all[0].is_near("fd01::9".parse().unwrap()));
    }
}
