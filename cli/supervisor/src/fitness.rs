//! Whether this host has all that the cluster says a service consists of. A host that does not never stands by.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use pickbox_admin::service_words::trouble_words;
use pickbox_base::Host;
use pickbox_base::installed::service_layout::{DataMount, ServiceLayout};
use pickbox_support::clock;
use pickbox_support::terminal::shell_path;
use pickbox_types::services::{ServiceParts, ServiceRecord, TurnEnd};

use crate::unit::Unit;

/// The pause between two attempts to renew a mount.
const REMOUNT_EVERY: Duration = Duration::from_secs(10);
/// How long a service that was stopped on its host waits for the package manager.
const UPGRADE_MAX: Duration = Duration::from_mins(5);
/// apt holds the first from its start to its end, and dpkg the second.
const PACKAGE_LOCKS: [&str; 2] = ["/var/lib/dpkg/lock-frontend", "/var/lib/dpkg/lock"];

/// The checks before a host stands by or takes over.
#[derive(Debug, Default)]
pub(crate) struct Fitness {
    remounted_at: Option<Instant>,
    /// The turn that has ended last, and when that was first seen.
    vacancy: Option<(u64, Instant)>,
}

impl Fitness {
    /// What the host lacks, and what to do. `top` is the directory of the service, and a command has no `unit`.
    pub(crate) fn lack(
        &mut self,
        (record, parts): (&ServiceRecord, &ServiceParts),
        unit: Option<&Unit>,
        top: &Path,
    ) -> Option<String> {
        let (host, none) = (Host::real(), ServiceLayout::default());
        let layout = unit.map_or(&none, Unit::layout);
        if let Some(part) = parts.first_beyond(&layout.parts) {
            let wanted = ServiceLayout { mount: layout.mount.clone(), parts: parts.clone() };
            let command = wanted.command(&record.label(), top);
            return Some(format!("its setup there lacks {part}. Run `{command}` on that host"));
        }
        if let Some((unit, trouble)) = unit.and_then(Unit::lack).filter(|_| !parts.is_empty()) {
            return Some(format!("for {unit}, {}. Install it", trouble_words(trouble)));
        }
        if let Some(path) = layout.missing_setting(&host) {
            let path = shell_path(path);
            return Some(format!(
                "its settings in {path} are missing. Copy them from another host"
            ));
        }
        let missing = layout.mounts(top).into_iter().find(|it| !self.is_mounted(&host, it))?;
        Some(format!(
            "{} is not mounted at {}. Run `{}` on that host",
            shell_path(missing.place),
            shell_path(missing.point),
            layout.command(&record.label(), top)
        ))
    }

    /// A mount goes on showing a directory that was replaced, so it is renewed.
    fn is_mounted(&mut self, host: &Host<'_>, mount: &DataMount) -> bool {
        let is_due = self.remounted_at.is_none_or(|at| clock::now() >= at + REMOUNT_EVERY);
        if !mount.is_in_place() && mount.place.is_dir() && is_due {
            let _ = mount.unit(host).and_then(|unit| host.systemctl(&["restart", "--", &unit]));
            self.remounted_at = (!mount.is_in_place()).then(clock::now);
        }
        mount.is_in_place()
    }

    /// Whether the start has to wait. Debian's packages stop their service for an upgrade, and it must not start on a
    /// host that is in the middle of one. A takeover after a failure never waits.
    pub(crate) fn awaits_upgrade(&mut self, record: &ServiceRecord) -> bool {
        let was_stopped = |end| matches!(end, Some(TurnEnd::Exited | TurnEnd::Failed(0)));
        let Some(turn) = record.turns.last().filter(|it| was_stopped(it.end)) else { return false };
        let token = turn.token.get();
        self.vacancy.take_if(|(known, _)| *known != token);
        let (_, since) = *self.vacancy.get_or_insert((token, clock::now()));
        clock::now() < since + UPGRADE_MAX
            && PACKAGE_LOCKS.iter().any(|it| is_locked(Path::new(it)))
    }
}

/// The sixth field of `proc_locks(5)` ends with the inode. Its device differs from that of `stat` on Btrfs and overlays.
fn is_locked(path: &Path) -> bool {
    let Ok(file) = path.metadata() else { return false };
    let (locks, end) =
        (fs::read_to_string("/proc/locks").unwrap_or_default(), format!(":{}", file.ino()));
    locks.lines().any(|line| line.split_whitespace().nth(5).is_some_and(|it| it.ends_with(&end)))
}
