//! The bytes of a pack and of its table.
//!
//! A pack is a sequence of records: SHA-256, length (u32, little-endian), content. An erased record keeps its length and
//! is zero otherwise. A table lists the [`Slot`]s of a pack in order (u64, little-endian), and ends with their CRC-32.

use pickbox_types::content_id::ContentId;

/// The bytes of a record before its content.
pub(super) const HEADER_BYTES: usize = 36;
/// The bits of a slot that hold the offset.
const OFFSET_BITS: u32 = 24;
const OFFSET_MASK: u64 = (1 << OFFSET_BITS) - 1;
/// No record begins beyond this offset.
pub(super) const OFFSET_MAX: u64 = OFFSET_MASK;

/// The first five bytes of a content's hash, and the offset of its record. Slots sort by hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Slot(u64);

impl Slot {
    pub(super) fn new(content: ContentId, offset: u64) -> Self {
        let head = content.0.first_chunk().map_or(0, |head| u64::from_be_bytes(*head));
        Self(head & !OFFSET_MASK | offset & OFFSET_MASK)
    }

    pub(super) fn offset(self) -> u64 {
        self.0 & OFFSET_MASK
    }

    /// The part of the hash that it has.
    pub(super) fn prefix(self) -> [u8; 5] {
        let [prefix @ .., _, _, _] = self.0.to_be_bytes();
        prefix
    }
}

/// The header of a record.
pub(super) fn header(content: ContentId, len: usize) -> Vec<u8> {
    [content.0.as_slice(), &u32::try_from(len).unwrap_or(u32::MAX).to_le_bytes()].concat()
}

/// The hash and the length in the header that begins these bytes.
pub(super) fn read_header(bytes: &[u8]) -> Option<(ContentId, usize)> {
    let (content, rest) = bytes.split_first_chunk()?;
    Some((ContentId(*content), usize::try_from(u32::from_le_bytes(*rest.first_chunk()?)).ok()?))
}

/// The record at an offset of a pack, if its content matches its hash.
pub(super) fn record_at(pack: &[u8], offset: u64) -> Option<(ContentId, &[u8])> {
    let record = pack.get(usize::try_from(offset).ok()?..)?;
    let (content, len) = read_header(record)?;
    let data = record.get(HEADER_BYTES..)?.get(..len)?;
    (ContentId::of(data) == content).then_some((content, data))
}

/// The sorted slots of the intact records of a pack, and where the last of them ends.
pub(super) fn scan(pack: &[u8]) -> (Vec<Slot>, u64) {
    let (mut slots, mut end, mut at) = (Vec::new(), 0, 0_usize);
    while let Some((_, len @ 1..)) = pack.get(at..).and_then(read_header)
        && let Ok(offset @ ..=OFFSET_MAX) = u64::try_from(at)
    {
        at = at.saturating_add(HEADER_BYTES).saturating_add(len);
        if let Some((content, _)) = record_at(pack, offset) {
            slots.push(Slot::new(content, offset));
            end = at;
        }
    }
    slots.sort_unstable();
    (slots, u64::try_from(end).unwrap_or_default())
}

/// The table of these slots.
pub(super) fn table(slots: &[Slot]) -> Vec<u8> {
    let mut bytes: Vec<u8> = slots.iter().flat_map(|slot| slot.0.to_le_bytes()).collect();
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

/// The slots of a table, unless it is damaged.
pub(super) fn read_table(bytes: &[u8]) -> Option<Vec<Slot>> {
    let (slots, crc) = bytes.split_last_chunk()?;
    let is_intact = crc32fast::hash(slots) == u32::from_le_bytes(*crc);
    let slots: Vec<_> =
        slots.as_chunks().0.iter().map(|it| Slot(u64::from_le_bytes(*it))).collect();
    (is_intact && slots.is_sorted()).then_some(slots)
}

/// Reads bytes as a pack and as its table, for the fuzzer. Returns the contents that a scan finds.
#[must_use]
pub fn reread_pack(bytes: &[u8]) -> Vec<&[u8]> {
    for slot in read_table(bytes).unwrap_or_default() {
        let _ = record_at(bytes, slot.offset());
    }
    let records = scan(bytes).0.into_iter().filter_map(|slot| record_at(bytes, slot.offset()));
    records.map(|(_, data)| data).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// A power outage or a bad disk may leave any bytes after or in place of the records.
        #[test]
        fn a_damaged_pack_yields_only_what_was_written(
            contents in prop::collection::vec(prop::collection::vec(any::<u8>(), 1..50), 0..10),
            (cut, noise) in (0..900_usize, prop::collection::vec(any::<u8>(), 0..100)),
        ) {
            let (mut pack, mut whole) = (Vec::new(), 0);
            for data in &contents {
                pack.extend(header(ContentId::of(data), data.len()));
                pack.extend(data);
                whole += usize::from(pack.len() <= cut);
            }
            pack.truncate(cut);
            pack.extend(&noise);
            let (slots, end) = scan(&pack);
            prop_assert!(slots.len() >= whole && end <= pack.len().try_into().unwrap());
            for slot in &slots {
                let (_, data) = record_at(&pack, slot.offset()).unwrap();
                prop_assert!(contents.iter().any(|written| written == data));
            }
            let mut bytes = table(&slots);
            prop_assert_eq!(read_table(&bytes), Some(slots));
            bytes[0] ^= 1;
            prop_assert_eq!(read_table(&bytes), None);
            let _ = read_table(&noise);
        }
    }
}
