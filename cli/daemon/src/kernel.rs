//! Checks that the kernel has what the daemon needs.

use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};
use rustix::io::Errno;

/// The first version with openat2(2), by which the daemon opens every file.
const OPENAT2_SINCE: (u32, u32) = (5, 6);
/// The first version whose syncfs(2) reports failed writes.
const SUPPORTED_SINCE: (u32, u32) = (5, 8);

/// How well the kernel suits the daemon. Each text says what was found, and what to do about it.
#[derive(Debug, PartialEq, Eq)]
pub enum KernelSupport {
    /// The kernel has all that the daemon needs.
    Full(String),
    /// The daemon runs, with weaker guarantees.
    Partial(String),
    /// The daemon cannot run.
    Missing(String),
}

impl KernelSupport {
    /// Tests the running kernel.
    #[must_use]
    pub fn of_this_host() -> Self {
        let flags = OFlags::PATH | OFlags::CLOEXEC;
        let opened = openat2(CWD, "/", flags, Mode::empty(), ResolveFlags::empty());
        Self::judge(&rustix::system::uname().release().to_string_lossy(), opened.err())
    }

    fn judge(release: &str, openat2_error: Option<Errno>) -> Self {
        let is_before = |since| version(release).is_some_and(|version| version < since);
        // A seccomp filter answers a call that it does not know with either error.
        match openat2_error.filter(|errno| [Errno::NOSYS, Errno::PERM].contains(errno)) {
            Some(_) if is_before(OPENAT2_SINCE) => Self::Missing(format!(
                "the kernel is too old: Linux {release} does not have the system call openat2. Pickbox needs \
                 Linux 5.8 or newer"
            )),
            Some(errno) => Self::Missing(format!(
                "the system call openat2 is not available: {errno}. Pickbox needs Linux 5.8 or newer. This kernel \
                 is {release}, so a seccomp filter probably blocks the call: update the container runtime, or \
                 allow openat2 in its seccomp profile"
            )),
            None if is_before(SUPPORTED_SINCE) => Self::Partial(format!(
                "the kernel is too old to report all failed disk writes (Linux {release}). Upgrade to Linux 5.8 \
                 or newer"
            )),
            None => Self::Full(format!("Linux {release}")),
        }
    }
}

/// The first two numbers of a release such as `5.4.0-216-generic`.
fn version(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|char: char| !char.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::KernelSupport::{Full, Missing, Partial};
    use super::*;

    #[test]
    fn an_old_kernel_is_told_from_a_seccomp_filter() {
        let judge = KernelSupport::judge;
        let old = judge("5.4.0-216-generic", Some(Errno::NOSYS));
        assert!(matches!(old, Missing(text) if text.contains("too old: Linux 5.4.0")));
        for errno in [Errno::NOSYS, Errno::PERM] {
            let filtered = judge("5.10.0", Some(errno));
            assert!(matches!(filtered, Missing(text) if text.contains("seccomp")));
        }
        assert!(matches!(judge("5.7.19", None), Partial(_)));
        for (release, error) in [("5.8", None), ("odd", None), ("6.1.0", Some(Errno::MFILE))] {
            assert!(matches!(judge(release, error), Full(_)), "{release}");
        }
    }
}
