//! Finds out whether a quota limits the history, and how far.
//!
//! statfs(2) shows neither the quota of a user nor that of a Btrfs subvolume, and a refused write does not say whose quota
//! is used up. So the history tries to reserve that space itself. If it can, its files do not count against that quota,
//! and removing them would free nothing.

use pickbox_fs::{File, FolderError, Space};
use pickbox_types::name::Name;
use rustix::io::Errno;

use super::{HistorySize, HistoryStore, packs};

/// The name of the file that reserves space, in the directory of the packs. It has the name only for a moment.
const PROBE: &str = "probe";
/// A write needs up to so much beside its bytes. It is also how exactly the free space is measured.
const MARGIN_BYTES: u64 = 1 << 20;
/// The history leaves this part of what it could take to the files of the folder.
const LEFT_DIVISOR: u64 = 4;

/// The limit for a history of `held` bytes, if the quota has `free` more and a write needs `wanted`. A write that would not
/// even fit without the history takes nothing from it.
fn limit_of(held: u64, free: u64, wanted: u64) -> u64 {
    let total = held.saturating_add(free);
    let usual = total - total / LEFT_DIVISOR;
    total.checked_sub(wanted).map_or(usual.max(held), |left| left.min(usual))
}

/// How many bytes a file can reserve, up to `most`. `None` if the file system does not tell.
fn reservable(file: &File, most: u64) -> Option<u64> {
    let (mut reserved, mut step) = (0, most);
    while reserved < most && step >= MARGIN_BYTES / 2 {
        match file.reserve(reserved, step) {
            Ok(()) => reserved += step,
            Err(Errno::DQUOT | Errno::NOSPC) => {}
            Err(_) => return None,
        }
        step /= 2;
    }
    Some(reserved)
}

impl HistoryStore {
    /// Notes that the file system has refused a file of this size, perhaps for a quota.
    pub(crate) fn note_refusal(&self, bytes: u64) {
        let mut usage = self.usage();
        usage.refused = usage.refused.max(bytes.saturating_add(MARGIN_BYTES));
        self.request_trim();
    }

    /// Measures the quota after a refusal, and again whenever the history reaches it: it may have been raised.
    pub(super) fn review_quota(&self) -> Result<(), FolderError> {
        let packed = HistorySize { objects: 0, bytes: self.packed_bytes() };
        let (wanted, known, held) = {
            let mut usage = self.usage();
            (std::mem::take(&mut usage.refused), usage.quota, usage.unpinned().plus(packed))
        };
        let is_reached = !held.is_within(known);
        if wanted == 0 && !is_reached {
            return Ok(());
        }
        let most = wanted.max(if is_reached { held.bytes / 2 + MARGIN_BYTES } else { 0 });
        let space = Space::of(&self.dir)?;
        if most > space.bytes_left() / 2 || space.files_left() == 0 {
            // The disk is the limit.
            return Ok(());
        }
        let (free, objects) = match self.probe_file() {
            Ok(file) => (reservable(&file, most), u64::MAX),
            Err(FolderError::NoSpace(_)) => (Some(0), held.objects - held.objects / LEFT_DIVISOR),
            Err(error) => return Err(error),
        };
        if let Some(free) = free
            && (free < most || is_reached)
        {
            let bytes = limit_of(held.bytes, free, wanted);
            if known == HistorySize::ALL {
                log::info!("event=history_under_quota bytes={bytes}");
            }
            self.usage().quota = HistorySize { objects, bytes };
        }
        Ok(())
    }

    fn probe_file(&self) -> Result<File, FolderError> {
        let (dir, name) = (packs::directory(&self.dir)?, Name::made(PROBE.to_owned()));
        let file = dir.create_anew(&name)?;
        dir.unlink(&name).map(|()| file)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_history_shrinks_only_if_the_write_fits_then(
            (held, free, wanted) in (0..1_000_u64, 0..1_000_u64, 0..2_000_u64),
        ) {
            let limit = limit_of(held, free, wanted);
            if wanted <= held + free {
                prop_assert!(limit + wanted <= held + free);
            } else {
                prop_assert!(limit >= held);
            }
        }
    }
}
