//! Checks the kernel, the limits and the clock of the host.

use std::fs;
use std::path::Path;

use pickbox_base::Host;
use pickbox_daemon::kernel::KernelSupport;
use pickbox_watch::{WatchBudget, budget, instances_max};
use rustix::process::{Resource, getrlimit};

use super::Check;

/// Most directories to count: with more of them the default limit of watches is too low anyway.
const DIRECTORIES_MAX: usize = 1_000_000;
/// Watches that should be allowed even for an empty folder: it will grow, and other programs need some too.
const WATCHES_MIN: usize = 65_536;
/// Each daemon takes one instance, a desktop dozens.
const INSTANCES_MIN: usize = 128;
/// For contents, clients and peers at the same time.
const DESCRIPTORS_MIN: u64 = 4096;
/// The file for suggested settings, so that they outlast a reboot.
const SYSCTL_FILE: &str = "/etc/sysctl.d/60-pickbox-host.conf";

pub(super) fn checks(folder: Option<&Path>) -> Vec<Check> {
    vec![
        judge_kernel(KernelSupport::of_this_host()),
        judge_watches(budget(folder.map_or(0, count_directories))),
        judge_instances(instances_max()),
        judge_descriptors(getrlimit(Resource::Nofile).maximum),
        judge_clock(is_synchronised()),
    ]
}

fn judge_kernel(support: KernelSupport) -> Check {
    match support {
        KernelSupport::Full(text) => Check::ok("kernel", text),
        KernelSupport::Partial(text) | KernelSupport::Missing(text) => Check::finding(
            "kernel",
            text,
            "uname -r; grep Seccomp /proc/self/status    # 2 means a filter",
        ),
    }
}

fn sysctl(name: &str, value: usize) -> String {
    format!("sysctl -w {name}={value} && echo {name}={value} >> {SYSCTL_FILE}")
}

fn judge_watches(budget: WatchBudget) -> Check {
    let WatchBudget { needed, limit, setting, .. } = budget;
    let text = format!(
        "the folder has {needed} directories, each needs one watch, and a user may have {limit}"
    );
    // Half of them are for growth and for other programs.
    if limit >= needed.saturating_mul(2).max(WATCHES_MIN) {
        return Check::ok("directory watches", text);
    }
    let text = format!("{text}. In directories without a watch, only scans find changes");
    Check::finding("directory watches", text, sysctl(setting.name(), budget.suggested()))
}

fn judge_instances((limit, setting): (usize, &str)) -> Check {
    let text = format!("up to {limit} programs per user can watch files");
    if limit >= INSTANCES_MIN {
        return Check::ok("watching programs", text);
    }
    Check::finding("watching programs", text, sysctl(setting, 1024))
}

fn judge_descriptors(limit: Option<u64>) -> Check {
    let Some(limit) = limit.filter(|&limit| limit < DESCRIPTORS_MIN) else {
        return Check::ok("open files", "the limit is high enough");
    };
    let text = format!("only {limit} files can be open at once; the daemon may need more");
    Check::finding("open files", text, format!("ulimit -Hn {DESCRIPTORS_MIN}"))
}

fn judge_clock(is_synchronised: Option<bool>) -> Check {
    match is_synchronised {
        Some(true) => Check::ok("clock", "synchronised"),
        Some(false) => Check::finding(
            "clock",
            "not synchronised, so file times and the expiry of join tokens may differ between hosts",
            "timedatectl set-ntp true",
        ),
        None => Check::unknown("clock", "cannot determine whether it is synchronised"),
    }
}

/// What systemd knows about the kernel's clock; `None` where there is no systemd, as in most containers.
fn is_synchronised() -> Option<bool> {
    let words =
        Host::real().run("timedatectl", &["show", "--property=NTPSynchronized", "--value"]).ok()?;
    match words.trim() {
        "yes" => Some(true),
        "no" => Some(false),
        _ => None,
    }
}

fn count_directories(folder: &Path) -> usize {
    let (mut count, mut waiting) = (0, vec![folder.to_owned()]);
    while let Some(directory) = waiting.pop() {
        let Ok(entries) = fs::read_dir(&directory) else { continue };
        count += 1;
        if count >= DIRECTORIES_MAX {
            break;
        }
        let below = entries.flatten().filter(|one| one.file_type().is_ok_and(|kind| kind.is_dir()));
        waiting.extend(below.map(|entry| entry.path()));
    }
    count
}

#[cfg(test)]
mod tests {
    use super::super::CheckResult;
    use super::*;

    #[test]
    fn limits_that_are_too_low_come_with_a_line_that_raises_them() {
        let of =
            |limit, needed| judge_watches(WatchBudget { needed, limit, ..WatchBudget::default() });
        let low = of(8192, 10_000);
        assert_eq!(low.verdict, CheckResult::Finding);
        let fix = low.fix.unwrap();
        assert!(fix.contains("max_user_watches=524288 && echo "), "{fix}");
        assert_eq!(of(1 << 20, 10_000).verdict, CheckResult::Ok);
        assert_eq!(of(1 << 20, 1_000_000).verdict, CheckResult::Finding);
        assert_eq!(judge_instances((8, "x")).verdict, CheckResult::Finding);
        assert_eq!(judge_descriptors(Some(1024)).verdict, CheckResult::Finding);
        assert_eq!(judge_descriptors(None).verdict, CheckResult::Ok);
        assert_eq!(judge_clock(Some(false)).verdict, CheckResult::Finding);
    }

    #[test]
    fn directories_are_counted() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("a/b")).unwrap();
        fs::write(root.path().join("a/c"), "").unwrap();
        assert_eq!(count_directories(root.path()), 3);
        assert_eq!(count_directories(&root.path().join("none")), 0);
    }
}
