//! Partial files of transfers that were cut off. The next transfer of the same size takes one over, and keeps the
//! chunks in it that are right.

use std::time::Duration;

use super::PULLS_ACTIVE_MAX;
use super::machine::PullKey;
use crate::folder::{Dir, FolderError, Stat};
use crate::name::Name;

/// How their names in staging begin.
const PREFIX: &str = "t.rest.";
/// A smaller file is not worth keeping.
const REMNANT_BYTES_MIN: u64 = 8 * 1024 * 1024;
/// How long one waits for a transfer.
const REMNANT_LIFE: Duration = Duration::from_mins(10);

/// Renames a partial file to a remnant, or removes it if it is small.
pub(super) fn set_aside(dir: &Dir, partial: &Name) -> Result<Option<(Name, u64)>, FolderError> {
    let Stat { ino, size, .. } = dir.stat(partial)?;
    let name = Name::made(format!("{PREFIX}{ino}"));
    if size >= REMNANT_BYTES_MIN
        && (name == *partial || dir.rename_no_replace(partial, dir, &name).is_ok())
    {
        return Ok(Some((name, size)));
    }
    dir.unlink(partial).map(|()| None)
}

/// The remnants in staging, the oldest first.
#[derive(Debug, Default)]
pub(super) struct Remnants(Vec<Remnant>);

#[derive(Debug)]
struct Remnant {
    name: Name,
    size: u64,
    expires: Duration,
    /// The pull that left it, if that was in this run.
    pull: Option<PullKey>,
}

impl Remnants {
    /// Those that a start finds.
    pub(super) fn found_in(dir: &Dir) -> Self {
        let mut remnants = Self::default();
        let names = dir.list().into_iter().flatten().flatten().map(|entry| entry.name);
        for name in names.filter(|name| name.as_bytes().starts_with(PREFIX.as_bytes())) {
            remnants.keep(dir, &name, None, Duration::ZERO);
        }
        remnants
    }

    /// Keeps a partial file if it is large, and removes it otherwise.
    pub(super) fn keep(&mut self, dir: &Dir, partial: &Name, pull: Option<PullKey>, now: Duration) {
        if let Some(oldest) = self.0.first().filter(|_| self.0.len() >= PULLS_ACTIVE_MAX) {
            self.expire(dir, oldest.expires);
        }
        match set_aside(dir, partial) {
            Ok(Some((name, size))) => {
                self.0.push(Remnant { name, size, expires: now + REMNANT_LIFE, pull });
            }
            Ok(None) => {}
            Err(error) => log::warn!("cannot remove a partial content: {error}"),
        }
    }

    /// Gives up the newest one of this size.
    pub(super) fn take(&mut self, size: u64) -> Option<Name> {
        let at = self.0.iter().rposition(|remnant| remnant.size == size)?;
        Some(self.0.remove(at).name)
    }

    pub(super) fn has(&self, name: &Name) -> bool {
        self.0.iter().any(|remnant| remnant.name == *name)
    }

    /// Removes those whose time is over at `now`.
    pub(super) fn expire(&mut self, dir: &Dir, now: Duration) {
        self.remove_where(dir, |remnant| remnant.expires <= now);
    }

    /// Removes what a pull left: its content is not wanted any more.
    pub(super) fn remove_of(&mut self, dir: &Dir, pull: PullKey) {
        self.remove_where(dir, |remnant| remnant.pull == Some(pull));
    }

    fn remove_where(&mut self, dir: &Dir, is_meant: impl FnMut(&mut Remnant) -> bool) {
        for remnant in self.0.extract_if(.., is_meant) {
            if let Err(error) = dir.unlink(&remnant.name) {
                log::warn!("cannot remove a partial content: {error}");
            }
        }
    }
}
