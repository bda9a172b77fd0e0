//! Ports that nobody uses.

use std::net::TcpStream;
use std::sync::atomic::{AtomicU32, Ordering};

/// Below the range from which the kernel takes the ports of outgoing connections
/// (`ip_local_port_range`, 32768 on): a port from there could be taken while its daemon is down, or a
/// peer that dials it then could meet itself.
const FIRST: u32 = 10_000;
const COUNT: u32 = 20_000;

/// Where this process goes on looking.
static NEXT: AtomicU32 = AtomicU32::new(0);

/// A number that this process has not had yet.
pub(super) fn next() -> u32 {
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// Two ports that are free now.
#[must_use]
pub fn free_pair() -> (u16, u16) {
    (free(), free())
}

/// A port that is free now.
#[must_use]
pub fn free() -> u16 {
    free_range(1)
}

/// The first of `count` consecutive ports that are free now. No other call in this process returns any of them.
///
/// It is for programs that derive further ports from the one that they are given.
#[must_use]
pub fn free_range(count: u16) -> u16 {
    // Test processes that run side by side start far apart.
    let start = std::process::id().wrapping_mul(97);
    for _ in 0..COUNT {
        let step = NEXT.fetch_add(count.into(), Ordering::Relaxed);
        let first = FIRST + start.wrapping_add(step) % COUNT;
        if first + u32::from(count) > FIRST + COUNT {
            continue;
        }
        let first = u16::try_from(first).expect("below 30000");
        // A trial listener could live on in the child that another test forks just then, and keep the port taken.
        if (first..first + count).all(|port| TcpStream::connect(("127.0.0.1", port)).is_err()) {
            return first;
        }
    }
    panic!("no free port");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_port_of_a_range_is_given_out_again() {
        let first = free_range(5);
        let later: Vec<u16> = (0..10).map(|_| free()).collect();
        assert!(later.iter().all(|port| !(first..first + 5).contains(port)), "{first} {later:?}");
    }
}
