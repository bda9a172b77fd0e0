//! Tells the neighbours on a link who has an address, and asks them: with ARP (RFC 5227), and with neighbour discovery
//! (RFC 4861 and 4862).

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::Duration;

use pickbox_support::clock;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::net::{AddressFamily, SocketFlags, SocketType, eth, socket_with};
use rustix::time::Timespec;

use super::links::Link;

type Mac = [u8; 6];

const ARP: [u8; 2] = [0x08, 0x06];
const IPV6: [u8; 2] = [0x86, 0xdd];
const ICMPV6: u8 = 58;
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
/// The flag of an advertisement that replaces what a neighbour knows.
const OVERRIDE: u8 = 0x20;
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
/// So many questions are sent, and each is given so much time.
const PROBES: usize = 3;
const PROBE_WAIT: Duration = Duration::from_millis(200);

/// An ARP request for `target`.
fn arp(own: Mac, sender: Ipv4Addr, target: Ipv4Addr) -> Vec<u8> {
    // Ethernet, IPv4, the lengths of their addresses, and the operation.
    const REQUEST: [u8; 8] = [0, 1, 8, 0, 6, 4, 0, 1];
    [&[0xff; 6][..], &own, &ARP, &REQUEST, &own, &sender.octets(), &[0; 6], &target.octets()]
        .concat()
}

/// A message of neighbour discovery to a multicast `group`, with the bytes after its checksum.
fn discovery(own: Mac, (source, group): (Ipv6Addr, Ipv6Addr), kind: u8, body: &[u8]) -> Vec<u8> {
    let length = u16::try_from(body.len() + 4).unwrap_or(0).to_be_bytes();
    let ends = [source.octets(), group.octets()].concat();
    let summed = [&ends[..], &length, &[0, ICMPV6, kind, 0], body].concat();
    let sum = summed.as_chunks().0.iter().fold(0_u16, |sum, pair| {
        let (sum, carry) = sum.overflowing_add(u16::from_be_bytes(*pair));
        sum + u16::from(carry)
    });
    let [.., low_0, low_1, low_2, low_3] = group.octets();
    let link = [&[0x33, 0x33, low_0, low_1, low_2, low_3][..], &own, &IPV6].concat();
    // Receivers drop it unless its hop limit is 255.
    let header = [&[0x60, 0, 0, 0][..], &length, &[ICMPV6, 255], &ends].concat();
    [&link[..], &header, &[kind, 0], &(!sum).to_be_bytes(), body].concat()
}

fn announcement(own: Mac, ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => arp(own, ip, ip),
        IpAddr::V6(ip) => {
            // The option 2 has the Ethernet address of the target.
            let body = [&[OVERRIDE, 0, 0, 0][..], &ip.octets(), &[2, 1], &own].concat();
            discovery(own, (ip, ALL_NODES), ADVERTISEMENT, &body)
        }
    }
}

/// A question without a sender's address, from which no neighbour learns anything.
fn probe(own: Mac, ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => arp(own, Ipv4Addr::UNSPECIFIED, ip),
        IpAddr::V6(ip) => {
            let solicited = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00, 0).to_bits()
                | ip.to_bits() & 0xff_ffff;
            let ends = (Ipv6Addr::UNSPECIFIED, solicited.into());
            discovery(own, ends, SOLICITATION, &[&[0; 4][..], &ip.octets()].concat())
        }
    }
}

/// The sender of a frame, if that says that it has the address.
fn claimant(frame: &[u8], ip: IpAddr) -> Option<Mac> {
    let has =
        |offset: usize, bytes: &[u8]| frame.get(offset..).is_some_and(|it| it.starts_with(bytes));
    let claims = match ip {
        IpAddr::V4(ip) => has(12, &ARP) && has(28, &ip.octets()),
        IpAddr::V6(ip) => {
            has(12, &IPV6)
                && has(20, &[ICMPV6])
                && has(54, &[ADVERTISEMENT])
                && has(62, &ip.octets())
        }
    };
    frame.get(6..12).filter(|_| claims)?.try_into().ok()
}

/// A packet socket on a link, and the link's own address. `None` if it has no neighbours to talk to.
fn open(link: &Link, ip: IpAddr) -> io::Result<Option<(OwnedFd, Mac)>> {
    let protocol = Some(if ip.is_ipv4() { eth::ARP } else { eth::IPV6 });
    let socket =
        socket_with(AddressFamily::PACKET, SocketType::RAW, SocketFlags::CLOEXEC, protocol)?;
    let Some(ethernet) = link.ethernet.filter(|_| link.works) else { return Ok(None) };
    nix::sys::socket::bind(socket.as_raw_fd(), &ethernet)?;
    Ok(ethernet.addr().map(|own| (socket, own)))
}

/// Tells the neighbours that this host has the address.
pub(super) fn announce(link: &Link, ip: IpAddr) -> io::Result<()> {
    if let Some((socket, own)) = open(link, ip)? {
        rustix::io::write(socket, &announcement(own, ip))?;
    }
    Ok(())
}

/// The Ethernet addresses of the neighbours that answer for an address.
pub(super) fn answering(link: &Link, ip: IpAddr) -> io::Result<Vec<String>> {
    let Some((socket, own)) = open(link, ip)? else { return Ok(Vec::new()) };
    let (mut found, mut frame) = (BTreeSet::new(), [0; 128]);
    for _ in 0..PROBES {
        rustix::io::write(&socket, &probe(own, ip))?;
        let until = clock::now() + PROBE_WAIT;
        while let Some(left) = until.checked_duration_since(clock::now()) {
            let mut fds = [PollFd::new(&socket, PollFlags::IN)];
            if poll(&mut fds, Timespec::try_from(left).ok().as_ref()) == Ok(1) {
                let length = rustix::io::read(&socket, &mut frame)?;
                found.extend(
                    frame.get(..length).and_then(|it| claimant(it, ip)).filter(|it| *it != own),
                );
            }
        }
    }
    Ok(found.into_iter().map(|mac| mac.map(|it| format!("{it:02x}")).join(":")).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn only_a_whole_announcement_claims_its_address(own: Mac, ip: IpAddr, other: IpAddr, cut in 0..78_usize) {
            prop_assume!(!ip.is_unspecified() && ip != other);
            let frame = announcement(own, ip);
            prop_assert_eq!(claimant(&frame, ip), Some(own));
            prop_assert_eq!(claimant(&frame, other), None);
            prop_assert_eq!(claimant(&probe(own, ip), ip), None);
            prop_assert_eq!(claimant(&frame[..if ip.is_ipv4() { cut % 32 } else { cut }], ip), None);
        }
    }
}
