//! The files and ports that are left to the daemon: Landlock (landlock(7)).
//!
//! A rule holds for an inode and everything beneath it, not for a name. What is moved into the folder is
//! covered; a file that replaced another one of the same name is not. That matters for the files of /etc, which
//! programs replace by renaming: see [`ACCOUNTS`].

use std::path::Path;

use landlock::{
    ABI, Access, AccessFs, AccessNet, BitFlags, CompatLevel, Compatible, NetPort, PathBeneath,
    PathFd, Ruleset, RulesetAttr, RulesetCreated, RulesetCreatedAttr, RulesetError, Scope,
    make_bitflags,
};

use super::Policy;

/// The newest rights that were tested with the daemon: Linux 6.10 for files, 6.7 for ports, 6.12 for the rest.
const FILES: ABI = ABI::V5;
const SCOPES: ABI = ABI::V6;

/// Reading files and directories.
const READ: BitFlags<AccessFs> = make_bitflags!(AccessFs::{ReadFile | ReadDir});
/// Running a program; execve(2) also reads it.
const RUN: BitFlags<AccessFs> = make_bitflags!(AccessFs::{ReadFile | Execute});
/// Writing a file that exists.
const WRITE: BitFlags<AccessFs> = make_bitflags!(AccessFs::{ReadFile | WriteFile | Truncate});
/// Everything but running programs and using devices. To make a device `CAP_MKNOD` is needed too: the right is
/// only here so that a device which a user has put into the folder can be moved aside. The folder and the state
/// directory have equal rights, since a file may not gain any by a rename (`Refer`).
const OWN: BitFlags<AccessFs> = make_bitflags!(AccessFs::{
    ReadFile | ReadDir | WriteFile | Truncate | RemoveDir | RemoveFile | MakeChar | MakeDir
        | MakeReg | MakeSock | MakeFifo | MakeBlock | MakeSym | Refer
});
/// Making and removing a socket, for its directory.
const SOCKETS: BitFlags<AccessFs> = make_bitflags!(AccessFs::{MakeSock | RemoveFile});

/// The dynamic loaders that a program may name: the daemon runs itself when it restarts.
const LOADERS: [&str; 16] = [
    "/lib64/ld-linux-x86-64.so.2",
    "/lib/ld-linux-aarch64.so.1",
    "/lib/ld-linux-riscv64-lp64d.so.1",
    "/lib/ld-linux-armhf.so.3",
    "/lib/ld-linux.so.3",
    "/lib/ld-linux.so.2",
    "/lib64/ld64.so.2",
    "/lib/ld64.so.1",
    "/lib64/ld-linux-loongarch-lp64d.so.1",
    "/lib/ld-musl-x86_64.so.1",
    "/lib/ld-musl-aarch64.so.1",
    "/lib/ld-musl-riscv64.so.1",
    "/lib/ld-musl-armhf.so.1",
    "/lib/ld-musl-i386.so.1",
    "/lib/ld-musl-powerpc64le.so.1",
    "/lib/ld-musl-s390x.so.1",
];
/// The shared libraries, with those of the name service (nss(5)).
const LIBRARIES: [&str; 8] = [
    "/lib",
    "/lib64",
    "/usr/lib",
    "/usr/lib64",
    "/usr/local/lib",
    "/nix/store",
    "/gnu/store",
    "/etc/ld.so.cache",
];
/// The files behind the names of users, groups and hosts. Root gets these and no others, since no mode keeps it
/// from /etc/shadow. After one of them was replaced by renaming, the daemon has to be restarted.
const ACCOUNTS: [&str; 13] = [
    "/etc/passwd",
    "/etc/group",
    "/etc/nsswitch.conf",
    "/etc/hosts",
    "/etc/host.conf",
    "/etc/gai.conf",
    "/etc/resolv.conf",
    "/var/lib/extrausers/passwd",
    "/var/lib/extrausers/group",
    "/var/lib/misc/passwd.db",
    "/var/lib/misc/group.db",
    "/var/db/passwd.db",
    "/var/db/group.db",
];
/// For other users: the whole directories, with those of libnss-extrausers, libnss-db and nss-systemd(8). Modes
/// protect what they must not read.
const ACCOUNTS_OF_OTHERS: [&str; 6] =
    ["/etc", "/var/lib/extrausers", "/var/lib/misc", "/var/db", "/run/userdb", "/run/host/userdb"];
/// The files of the services behind nsswitch.conf, and the target of resolv.conf.
const SERVICES: [&str; 7] = [
    "/run/systemd/userdb",
    "/run/systemd/resolve",
    "/run/NetworkManager",
    "/run/resolvconf",
    "/var/lib/sss",
    "/var/yp/binding",
    "/dev/urandom",
];
/// The process itself, the limits of inotify, and the number of this boot.
const PROC: [&str; 2] = ["/proc/self", "/proc/sys"];

/// The result of [`restrict`].
#[derive(Debug, Default)]
pub(super) struct LandlockRules {
    /// What is not enforced, a phrase each.
    pub(super) gaps: Vec<String>,
    /// Must be kept as long as the rules are to hold.
    pub(super) pins: Pins,
}

/// Descriptors that keep inodes of /proc in memory. The kernel forgets one that is not used for a while and
/// makes a new one, for which the rule would not hold.
#[derive(Debug, Default)]
pub(super) struct Pins(#[expect(dead_code, reason = "held, not read")] Vec<PathFd>);

/// Restricts this thread to what `policy` names, as far as the kernel can.
pub(super) fn restrict(policy: &Policy) -> LandlockRules {
    let mut gaps = Vec::new();
    if strict().handle_access(AccessFs::Refer).is_err() {
        // Without that right nothing could be renamed from one directory to another.
        gaps.push("files and ports are not restricted: that needs Landlock and Linux 5.19".into());
        return LandlockRules { gaps, ..LandlockRules::default() };
    }
    if strict().handle_access(AccessFs::Truncate).is_err() {
        gaps.push("truncating other files is not blocked: that needs Linux 6.2".into());
    }
    if strict().handle_access(AccessNet::BindTcp).is_err() {
        gaps.push("listening on other ports is not blocked: that needs Linux 6.7".into());
    }
    match enforce(policy) {
        Ok(pins) => LandlockRules { gaps, pins },
        Err(error) => {
            gaps.push(format!("files and ports are not restricted: {error}"));
            LandlockRules { gaps, ..LandlockRules::default() }
        }
    }
}

/// A ruleset that fails if the kernel does not know a right.
fn strict() -> Ruleset {
    Ruleset::default().set_compatibility(CompatLevel::HardRequirement)
}

fn enforce(policy: &Policy) -> Result<Pins, RulesetError> {
    let ruleset = Ruleset::default()
        .set_compatibility(CompatLevel::BestEffort)
        .handle_access(AccessFs::from_all(FILES))?
        .handle_access(AccessNet::BindTcp)?
        .scope(Scope::from_all(SCOPES))?
        .create()?;
    let mut pins = Vec::new();
    let mut ruleset = ports(ruleset, &policy.ports)?;
    for (path, rights) in paths(policy) {
        // A path that does not exist is not needed: these lists are for several systems.
        let Ok(fd) = PathFd::new(path) else { continue };
        ruleset = ruleset.add_rule(PathBeneath::new(&fd, rights))?;
        if path.starts_with("/proc") {
            pins.push(fd);
        }
    }
    ruleset.restrict_self()?;
    Ok(Pins(pins))
}

fn ports(mut ruleset: RulesetCreated, ports: &[u16]) -> Result<RulesetCreated, RulesetError> {
    for port in ports {
        ruleset = ruleset.add_rule(NetPort::new(*port, AccessNet::BindTcp))?;
    }
    Ok(ruleset)
}

/// All paths with their rights.
fn paths(policy: &Policy) -> Vec<(&Path, BitFlags<AccessFs>)> {
    let mut all: Vec<(&Path, _)> = vec![(&policy.folder, OWN), (&policy.state_dir, OWN)];
    all.extend(policy.work_dir.as_deref().map(|path| (path, OWN)));
    let mut add = |paths: &[&'static str], rights| {
        all.extend(paths.iter().map(|path| (Path::new(*path), rights)));
    };
    add(&["/proc/self/exe"], RUN);
    add(&LOADERS, RUN);
    add(&LIBRARIES, READ);
    add(&ACCOUNTS, READ);
    if !rustix::process::geteuid().is_root() {
        add(&ACCOUNTS_OF_OTHERS, READ);
    }
    add(&SERVICES, READ);
    add(&PROC, READ);
    add(&["/dev/null"], WRITE);
    all.extend(policy.written.iter().map(|path| (path.as_path(), WRITE)));
    all.extend(policy.read.iter().map(|path| (path.as_path(), READ)));
    all.extend(policy.sockets.iter().map(|path| (path.as_path(), SOCKETS)));
    all
}
