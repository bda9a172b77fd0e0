//! Keeps the addresses of a service on their links for as long as the supervisor says. A thread does that, because it
//! waits for `ip`.
//!
//! Each address has a lifetime that ends before the lock can. So the kernel removes it if this process dies or hangs.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded, unbounded};
use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::host_addresses::LIFETIME_MAX_S;
use pickbox_support::clock;

use super::links::{Link, Links, LoneAddresses};
use super::{ServiceAddress, bits, link_trouble, neighbours};
use crate::signals::start_without_signals;

/// How late the kernel may remove an address. It checks at most once a second, with a timer that may be a little late.
const KERNEL_LAG: Duration = Duration::from_millis(1_300);
/// The pause between two looks at the links.
const LOOK_EVERY: Duration = Duration::from_millis(400);
/// A lifetime is renewed when it would end within this time.
const RENEW_WITHIN: Duration = Duration::from_secs(6);
/// A new address is announced at so many looks in a row, and then at every so many. A neighbour may have been cut off.
const ANNOUNCEMENTS: u32 = 5;

/// The lifetime with which an address is gone in the time that is `left`; `None` if there is no such one.
fn lifetime_s(left: Duration) -> Option<u64> {
    Some(left.checked_sub(KERNEL_LAG)?.as_secs().min(LIFETIME_MAX_S)).filter(|it| *it > 0)
}

#[derive(Debug)]
enum Order {
    /// Keep them until this time, and say how it went.
    Take(Instant, Sender<Result<(), String>>),
    Hold(Instant),
    /// Remove them, and answer if that has worked.
    Drop(Sender<()>),
}

/// The addresses of one supervisor.
#[derive(Debug)]
pub(crate) struct AddressKeeper {
    orders: Sender<Order>,
    /// The latest time that was ordered.
    until: Option<Instant>,
    trouble: Arc<Mutex<Option<String>>>,
}

impl AddressKeeper {
    pub(crate) fn start(addresses: &[ServiceAddress]) -> Result<Self, CliError> {
        let (orders, inbox) = unbounded();
        let trouble = Arc::new(Mutex::new(link_trouble(addresses)));
        let leases =
            addresses.iter().map(|&address| Lease { address, ends: None, looks: 0 }).collect();
        let worker = Worker {
            leases,
            lone: LoneAddresses::default(),
            until: None,
            trouble: Arc::clone(&trouble),
        };
        start_without_signals("address", move || worker.run(&inbox))?;
        Ok(Self { orders, until: None, trouble })
    }

    /// Why this host cannot be reached at one of them.
    pub(crate) fn trouble(&self) -> Option<String> {
        self.trouble.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns whether there was the time for it.
    pub(crate) fn take(&mut self, until: Instant) -> Result<bool, CliError> {
        let (answer, answered) = bounded(1);
        self.until = Some(until);
        let _ = self.orders.send(Order::Take(until, answer));
        match answered.recv_deadline(until) {
            Ok(Ok(())) => Ok(true),
            Ok(Err(why)) if lifetime_s(until.saturating_duration_since(clock::now())).is_some() => {
                Err(CliError::Cluster(format!("The service was not started, because {why}.")))
            }
            _ => Ok(false),
        }
    }

    /// It does not wait.
    pub(crate) fn hold(&mut self, until: Instant) {
        if self.until.is_some_and(|former| former != until) {
            self.until = Some(until);
            let _ = self.orders.send(Order::Hold(until));
        }
    }

    /// Returns when they are gone.
    pub(crate) fn drop_all(&mut self) {
        let Some(until) = self.until.take() else { return };
        let latest = clock::now() + Duration::from_secs(LIFETIME_MAX_S) + KERNEL_LAG;
        let (answer, answered) = bounded(1);
        let _ = self.orders.send(Order::Drop(answer.clone()));
        let _ = answered.recv_deadline(latest.min(until.max(clock::now() + KERNEL_LAG)));
    }
}

/// One address on this host.
struct Lease {
    address: ServiceAddress,
    /// The end of the lifetime that it was last given.
    ends: Option<Instant>,
    /// The looks since it became reachable.
    looks: u32,
}

impl Lease {
    fn change(&self, verb: &str, link: &Link, more: &[&str]) -> Result<(), String> {
        let alone = format!("{}/{}", self.address.ip, bits(self.address.ip));
        let words = [&["address", verb, &alone, "dev", &link.name], more].concat();
        Host::real()
            .run("ip", &words)
            .map(drop)
            .map_err(|it| it.to_string().trim_end_matches('.').to_owned())
    }

    fn keep(&mut self, links: &Links, until: Instant) -> Result<(), String> {
        let ip = self.address.ip;
        let link = links.of(self.address)?;
        links
            .having(ip)
            .filter(|it| it.name != link.name)
            .try_for_each(|it| self.change("delete", it, &[]))?;
        let now = clock::now();
        if !link.has(ip) || self.ends.is_none_or(|it| it < now + RENEW_WITHIN) {
            let Some(seconds) = lifetime_s(until.saturating_duration_since(now)) else {
                // The lock is nearly over, and its loss says the rest.
                return if link.has(ip) {
                    Ok(())
                } else {
                    Err(format!("the lock leaves no time for {ip}"))
                };
            };
            let lifetime =
                ["valid_lft", &seconds.to_string(), "preferred_lft", "0", "noprefixroute"];
            self.change(
                "replace",
                link,
                &[&lifetime[..], if ip.is_ipv6() { &["nodad"] } else { &[] }].concat(),
            )?;
            self.ends = Some(clock::now() + Duration::from_secs(seconds));
        }
        self.looks = if link.has(ip) && link.works { self.looks.wrapping_add(1) } else { 0 };
        if self.looks < ANNOUNCEMENTS || self.looks.is_multiple_of(ANNOUNCEMENTS) {
            // It is repeated soon, and a link that is down is a trouble of its own.
            let _ = neighbours::announce(link, ip);
        }
        Ok(())
    }

    fn end(&mut self, links: &Links) -> Result<(), String> {
        if self.ends.is_some() {
            let ip = self.address.ip;
            links.having(ip).try_for_each(|link| self.change("delete", link, &[]))?;
            // While this host had the address, it ignored what others announced.
            let _ = Host::real().run("ip", &["neighbour", "flush", "to", &ip.to_string()]);
            (self.ends, self.looks) = (None, 0);
        }
        Ok(())
    }
}

struct Worker {
    leases: Vec<Lease>,
    lone: LoneAddresses,
    until: Option<Instant>,
    trouble: Arc<Mutex<Option<String>>>,
}

impl Worker {
    fn run(mut self, inbox: &Receiver<Order>) {
        let mut due = clock::now();
        loop {
            match inbox.recv_deadline(due) {
                Ok(Order::Take(until, answer)) => {
                    self.until = Some(until);
                    let _ = answer.send(self.look());
                }
                Ok(Order::Hold(until)) => self.until = Some(until),
                Ok(Order::Drop(answer)) => {
                    self.until = None;
                    let _ = self.look().map(|()| answer.send(()));
                }
                Err(RecvTimeoutError::Timeout) => {
                    let _ = self.look();
                    due = clock::now() + LOOK_EVERY;
                }
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// Brings the links into line with the last order.
    fn look(&mut self) -> Result<(), String> {
        let links = Links::read_with(&mut self.lone)?;
        let until = self.until.filter(|it| clock::now() + LOOK_EVERY < *it);
        let results: Vec<_> = (self.leases.iter_mut())
            .map(|lease| match until {
                Some(until) => lease.keep(&links, until),
                None => lease.end(&links),
            })
            .collect();
        let result = results.into_iter().collect::<Result<(), _>>();
        let addresses: Vec<_> = self.leases.iter().map(|it| it.address).collect();
        let trouble = links.check(&addresses).and(result.clone()).err();
        *self.trouble.lock().unwrap_or_else(PoisonError::into_inner) = trouble;
        result
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The supervisor releases the lock next, and another host then takes the addresses.
    #[test]
    fn dropping_the_addresses_returns_only_when_they_are_gone() {
        let (orders, inbox) = unbounded();
        let until = Some(clock::now() + Duration::from_mins(1));
        let mut keeper = AddressKeeper { orders, until, trouble: Arc::default() };
        let (returning, returned) = bounded(1);
        std::thread::scope(|scope| {
            scope.spawn(move || {
                keeper.drop_all();
                returning.send(()).unwrap();
            });
            let Ok(Order::Drop(answer)) = inbox.recv() else { panic!("no order to drop them") };
            let early = returned.recv_timeout(Duration::from_millis(200));
            assert!(early.is_err(), "it did not wait for the worker");
            answer.send(()).unwrap();
        });
    }

    proptest! {
        #[test]
        fn the_kernel_removes_an_address_before_its_lock_can_end(left_ms in 0..20_000_u64) {
            match lifetime_s(Duration::from_millis(left_ms)) {
                Some(seconds) => prop_assert!(seconds > 0 && seconds * 1_000 + 1_300 <= left_ms),
                None => prop_assert!(left_ms < 2_300),
            }
        }
    }
}
