//! Decides what to do when the disk has no room for the new files beside the old ones. Pure.

use pickbox_types::record::Body;

/// What a file takes at least.
const BLOCK_BYTES: u64 = 4096;
/// A hopeless tree is tried again when the disk has so much more room.
const MORE_BYTES: u64 = 1 << 20;

/// The size of some entries on a disk, if they have no holes.
pub(crate) fn bytes_of<'a>(bodies: impl Iterator<Item = &'a Body>) -> u64 {
    let bytes = |body: &Body| match body {
        Body::File { size, .. } => size.div_ceil(BLOCK_BYTES).saturating_mul(BLOCK_BYTES),
        _ => 0,
    };
    bodies.map(bytes).fold(0, u64::saturating_add)
}

/// The size of the wanted tree, and what it can have.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Room {
    pub(crate) needed_bytes: u64,
    /// The free space, with that of the files in place and in staging.
    pub(crate) possible_bytes: u64,
}

impl Room {
    pub(crate) fn fits(self) -> bool {
        self.needed_bytes <= self.possible_bytes
    }

    /// Whether another try is worth its transfer after one that had the room `before`. Files with holes may fit although
    /// their sizes do not.
    pub(crate) fn is_better_than(self, before: Self) -> bool {
        let lack = |room: Self| room.needed_bytes.saturating_sub(room.possible_bytes);
        self.fits() || lack(self).saturating_add(MORE_BYTES) < lack(before)
    }
}
