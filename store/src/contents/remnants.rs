//! Files of transfers that were cut off, or whose source changed. A transfer that finds its own chunks in one takes it
//! over, and keeps those that are right. So a file that changes faster than it travels still arrives.

use std::time::Duration;

use pickbox_fs::{Dir, File, FolderError};
use pickbox_types::name::Name;
use pickbox_types::stat::Stat;

use super::PULLS_ACTIVE_MAX;
use super::chunks::Chunk;
use super::live_file::slice_of;
use super::machine::PullKey;

/// How their names in staging begin.
const PREFIX: &str = "t.rest.";
/// A smaller file is not worth keeping.
const REMNANT_BYTES_MIN: u64 = 1024 * 1024;
/// How long one waits for the same content.
pub(super) const RESUME_WAIT: Duration = Duration::from_mins(10);
/// How long one waits for the next version of its file.
pub(super) const SUCCESSOR_WAIT: Duration = Duration::from_secs(10);
/// A transfer looks only into those that are at most so many times larger or smaller.
const SIZE_FACTOR_MAX: u64 = 4;
/// The chunks that it looks for. Bytes come from the front, and any of them may have changed.
const PROBES: [usize; 6] = [0, 1, 3, 7, 23, 63];

/// Whether a file of one size is worth a look for a content of the other.
pub(super) fn is_near(one: u64, other: u64) -> bool {
    one.max(other) / SIZE_FACTOR_MAX <= one.min(other)
}

/// Whether a file has some of the first chunks of a content, in their places.
pub(super) fn has_some(file: &File, chunks: &[Chunk], buffer: &mut [u8]) -> bool {
    PROBES.iter().filter_map(|at| chunks.get(*at)).any(|chunk| {
        let bytes = slice_of(buffer, chunk.len.into());
        // Zeros are wherever nothing has arrived.
        file.read_exact_at(bytes, chunk.offset).is_ok()
            && chunk.matches(bytes)
            && bytes.iter().any(|byte| *byte != 0)
    })
}

/// Renames a partial file to a remnant, or removes it if it is small. So it does with a former spare, which has
/// another mode than a new file: a remnant may become any content.
pub(super) fn set_aside(dir: &Dir, partial: &Name) -> Result<Option<(Name, u64)>, FolderError> {
    let Stat { ino, size, mode, .. } = dir.stat(partial)?;
    let name = Name::made(format!("{PREFIX}{ino}"));
    if size >= REMNANT_BYTES_MIN
        && mode & 0o100 == 0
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
        // Without them, pulls only begin anew.
        let names = dir.names().present().into_iter().flatten();
        for name in names.filter(|name| name.as_bytes().starts_with(PREFIX.as_bytes())) {
            remnants.keep(dir, &name, None, RESUME_WAIT);
        }
        remnants
    }

    /// Keeps a file until `expires` if it is large, and removes it otherwise.
    pub(super) fn keep(
        &mut self,
        dir: &Dir,
        partial: &Name,
        pull: Option<PullKey>,
        expires: Duration,
    ) {
        match set_aside(dir, partial) {
            Ok(Some((name, size))) => {
                if let Some(first) = self.deadline().filter(|_| self.0.len() >= PULLS_ACTIVE_MAX) {
                    self.expire(dir, first);
                }
                self.0.push(Remnant { name, size, expires, pull });
            }
            Ok(None) => {}
            Err(error) => log::warn!("cannot remove a partially received file: {error}"),
        }
    }

    /// Gives up the newest one of this size.
    pub(super) fn take(&mut self, size: u64) -> Option<Name> {
        let at = self.0.iter().rposition(|remnant| remnant.size == size)?;
        Some(self.0.remove(at).name)
    }

    /// Gives up the newest one that has some of the first chunks of a content, in their places.
    pub(super) fn take_with(
        &mut self,
        dir: &Dir,
        size: u64,
        chunks: &[Chunk],
        buffer: &mut [u8],
    ) -> Option<Name> {
        let at = self.0.iter().rposition(|remnant| {
            is_near(remnant.size, size)
                && dir.open_ours(&remnant.name).is_ok_and(|file| has_some(&file, chunks, buffer))
        })?;
        Some(self.0.remove(at).name)
    }

    /// When the next one expires.
    pub(super) fn deadline(&self) -> Option<Duration> {
        self.0.iter().map(|remnant| remnant.expires).min()
    }

    /// What a pull left waits no longer than this.
    pub(super) fn shorten(&mut self, pull: PullKey, expires: Duration) {
        for remnant in self.0.iter_mut().filter(|remnant| remnant.pull == Some(pull)) {
            remnant.expires = remnant.expires.min(expires);
        }
    }

    /// The same for all of this size.
    pub(super) fn shorten_sized(&mut self, size: u64, expires: Duration) {
        for remnant in self.0.iter_mut().filter(|remnant| remnant.size == size) {
            remnant.expires = remnant.expires.min(expires);
        }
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
                log::warn!("cannot remove a partially received file: {error}");
            }
        }
    }
}
