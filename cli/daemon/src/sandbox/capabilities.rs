//! Gives up the privileges of root, except for those on files.

use std::fmt;

use rustix::io::Errno;
use rustix::thread::{
    CapabilitiesSecureBits, CapabilitySet, CapabilitySets, capabilities, capabilities_secure_bits,
    capability_is_in_bounding_set, clear_ambient_capability_set,
    configure_capability_in_ambient_set, remove_capability_from_bounding_set, set_capabilities,
    set_capabilities_secure_bits,
};

/// The capabilities that a daemon of root keeps: to set owners (`CHOWN`), to read, write and replace files of
/// any owner (`DAC_OVERRIDE`), to set their modes and times (`FOWNER`), to keep the setgid bit of a directory
/// whose group the daemon is not in (`FSETID`), and to find out by a lease whether a file is open (`LEASE`).
pub const KEPT: CapabilitySet = CapabilitySet::CHOWN
    .union(CapabilitySet::DAC_OVERRIDE)
    .union(CapabilitySet::FOWNER)
    .union(CapabilitySet::FSETID)
    .union(CapabilitySet::LEASE);

/// Root gains nothing by execve(2), nor by becoming another user and back.
const SECURE_BITS: CapabilitiesSecureBits = CapabilitiesSecureBits::NO_ROOT
    .union(CapabilitiesSecureBits::NO_ROOT_LOCKED)
    .union(CapabilitiesSecureBits::NO_SETUID_FIXUP)
    .union(CapabilitiesSecureBits::NO_SETUID_FIXUP_LOCKED)
    .union(CapabilitiesSecureBits::KEEP_CAPS_LOCKED);

/// Why capabilities are still held.
#[derive(Debug)]
pub(super) enum NotGivenUp {
    /// A call failed.
    Call(&'static str, Errno),
    /// All calls succeeded, but these are still held.
    Held(CapabilitySet),
}

impl fmt::Display for NotGivenUp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Call(call, errno) => write!(f, "{call}: {errno}"),
            Self::Held(held) => write!(f, "{:x} are still held", held.bits()),
        }
    }
}

/// Reduces this thread to what it has of `needed`. A thread without any has nothing to give up.
///
/// Only a thread with `CAP_SETPCAP` can change the bounding set and the secure bits. A thread without it (of an
/// unprivileged user, or of root that has given it up already) cannot gain by execve(2) either: `no_new_privs`
/// prevents it.
pub(super) fn give_up(needed: CapabilitySet) -> Result<(), NotGivenUp> {
    let sets = capabilities(None).map_err(|errno| NotGivenUp::Call("capget", errno))?;
    let kept = sets.permitted & needed;
    // The next steps are taken even if this one fails.
    let bounded =
        if sets.effective.contains(CapabilitySet::SETPCAP) { bound(kept) } else { Ok(()) };
    let cleared = clear_ambient_capability_set()
        .map_err(|errno| NotGivenUp::Call("PR_CAP_AMBIENT_CLEAR_ALL", errno));
    let none = CapabilitySet::empty();
    let reduced = CapabilitySets { effective: kept, permitted: kept, inheritable: none };
    if sets != reduced {
        // Only if needed: a filter may forbid the call to processes that have nothing to give up.
        set_capabilities(None, reduced).map_err(|errno| NotGivenUp::Call("capset", errno))?;
    }
    match capabilities(None) {
        Ok(now) if now == reduced => bounded.and(cleared),
        Ok(now) => Err(NotGivenUp::Held(now.permitted | now.inheritable)),
        Err(errno) => Err(NotGivenUp::Call("capget", errno)),
    }
}

/// Keeps execve(2) from giving this thread, and those that it starts, more than `kept`.
fn bound(kept: CapabilitySet) -> Result<(), NotGivenUp> {
    for capability in bounding().difference(kept).iter() {
        remove_capability_from_bounding_set(capability)
            .map_err(|errno| NotGivenUp::Call("PR_CAPBSET_DROP", errno))?;
    }
    capabilities_secure_bits()
        .and_then(|bits| set_capabilities_secure_bits(bits | SECURE_BITS))
        .map_err(|errno| NotGivenUp::Call("PR_SET_SECUREBITS", errno))
}

/// Keeps the capabilities of this thread over its next execve(2), although root gains nothing by that any more:
/// for a daemon that restarts itself.
pub(crate) fn keep_over_exec() -> rustix::io::Result<()> {
    let mut sets = capabilities(None)?;
    sets.inheritable = sets.permitted & KEPT;
    if sets.inheritable.is_empty() {
        // The unit of an unprivileged daemon forbids capset(2).
        return Ok(());
    }
    set_capabilities(None, sets)?;
    let mut each = sets.inheritable.iter();
    each.try_for_each(|capability| configure_capability_in_ambient_set(capability, true))
}

/// The bits of the capabilities that this thread holds, as `/proc/PID/status` shows them.
pub(super) fn held() -> u64 {
    capabilities(None).map_or(u64::MAX, |sets| sets.permitted.bits())
}

fn bounding() -> CapabilitySet {
    let all = (0..u64::BITS).map(|number| CapabilitySet::from_bits_retain(1 << number));
    // The kernel knows about forty, and calls the others invalid.
    all.filter(|one| capability_is_in_bounding_set(*one).unwrap_or(false)).collect()
}
