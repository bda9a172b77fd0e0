//! Writes a file so that its runs of zeros become holes.

use std::io;
use std::ops::Range;

use rustix::io::Errno;

use super::File;
use super::file::PAGE_BYTES;

/// A *span* is as large as the largest page of the usual databases.
const SPAN_BYTES: u64 = 64 * 1024;

/// Which zeros of a file become holes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holes {
    /// Each page of 4 KiB that has only zeros. This takes the least space.
    Pages,
    /// Only whole, aligned spans of 64 KiB. Any other span gets all its space on the disk.
    ///
    /// This is for the files of services. A database allocates its files ahead, and then relies on being able to
    /// overwrite one of its pages on a full disk. If the zeros inside that page were a hole, the write would stop
    /// halfway and tear it.
    Spans,
}

impl Holes {
    fn unit_bytes(self) -> usize {
        match self {
            Self::Pages => PAGE_BYTES,
            Self::Spans => usize::try_from(SPAN_BYTES).unwrap_or(usize::MAX),
        }
    }
}

impl File {
    /// Writes all of the bytes. Zeros become `holes`, if the file system supports that. A hole does not extend the file.
    ///
    /// # Errors
    /// As [`Self::write_all_at`].
    pub fn write_sparse_at(&self, bytes: &[u8], offset: u64, holes: Holes) -> io::Result<()> {
        let mut rest = bytes;
        let mut start = offset;
        while !rest.is_empty() {
            let run = next_run(rest, start, holes.unit_bytes());
            let (run_bytes, later) = rest.split_at(run.length);
            let range = start..start + u64::try_from(run.length).unwrap_or_default();
            start = range.end;
            rest = later;

            if run.filling == Filling::Zeros && self.make_hole(&range, holes) {
                continue;
            }
            self.write_all_at(run_bytes, range.start)?;
            if holes == Holes::Spans {
                self.allocate_around(&range)?;
            }
        }
        Ok(())
    }

    /// Gives each span that has data all its space, as if the file had been written with [`Holes::Spans`].
    ///
    /// # Errors
    /// `NOSPC`, or an error of the disk.
    pub fn allocate_spans(&self) -> Result<(), Errno> {
        let Ok((size, allocated)) = self.handle.size_and_allocation() else { return Ok(()) };
        // Most files have no holes, and on Btrfs each reservation waits for the disk.
        if allocated >= size {
            return Ok(());
        }
        let mut next = self.next_span_with_data(0)?;
        while let Some(start) = next {
            let mut end = start;
            while next == Some(end) {
                end += SPAN_BYTES;
                next = self.next_span_with_data(end)?;
            }
            match self.reserve_ahead(start, end.min(size) - start) {
                Err(Errno::OPNOTSUPP) => return Ok(()),
                other => other?,
            }
        }
        Ok(())
    }

    /// The start of the first span that has data at `offset` or after it.
    fn next_span_with_data(&self, offset: u64) -> Result<Option<u64>, Errno> {
        match self.handle.next_data(offset) {
            Err(Errno::NXIO) => Ok(None),
            data => data.map(|data| Some(data - data % SPAN_BYTES)),
        }
    }

    /// Turns a range into zeros by making a hole. False if the zeros have to be written instead.
    fn make_hole(&self, zeros: &Range<u64>, holes: Holes) -> bool {
        let hole = match holes {
            // The kernel itself keeps a page that lies only partly in the range.
            Holes::Pages => zeros.clone(),
            Holes::Spans => whole_spans(zeros),
        };
        self.has_zeros_in(hole.start..zeros.start)
            && self.has_zeros_in(zeros.end..hole.end)
            && self.handle.punch_hole(hole.start, hole.end - hole.start).is_ok()
    }

    /// Whether the file has only zeros in this part of a span. Bytes beyond its end count as zeros.
    fn has_zeros_in(&self, range: Range<u64>) -> bool {
        let length = range.end - range.start;
        // Reading a hole would fill the page cache with its zeros.
        if length == 0 || self.hole_at(range.start).is_some_and(|hole| hole >= length) {
            return true;
        }
        let mut present = vec![0; usize::try_from(length).unwrap_or_default()];
        self.read_some_at(&mut present, range.start).is_ok() && is_zeros(&present)
    }

    /// Gives the rest of their spans to bytes that may have been written into a hole.
    fn allocate_around(&self, written: &Range<u64>) -> io::Result<()> {
        let spans = whole_spans(written);
        if spans == *written {
            return Ok(());
        }
        let Ok((size, allocated)) = self.handle.size_and_allocation() else { return Ok(()) };
        // Most files have no holes, and on Btrfs each reservation waits for the disk.
        if allocated >= size {
            return Ok(());
        }
        let edges = [spans.start..written.start, written.end..spans.end.min(size)];
        for edge in edges.into_iter().filter(|edge| !edge.is_empty()) {
            match self.reserve_ahead(edge.start, edge.end - edge.start) {
                Ok(()) | Err(Errno::OPNOTSUPP) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
        Ok(())
    }
}

/// The smallest range of whole spans that contains this one.
fn whole_spans(range: &Range<u64>) -> Range<u64> {
    range.start - range.start % SPAN_BYTES..range.end.next_multiple_of(SPAN_BYTES)
}

fn is_zeros(bytes: &[u8]) -> bool {
    bytes.chunks(PAGE_BYTES).all(|page| [0; PAGE_BYTES].starts_with(page))
}

/// What a write puts into a page or span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Filling {
    Zeros,
    Data,
}

/// The first bytes of a buffer that are all written in the same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    filling: Filling,
    length: usize,
}

/// The first run of bytes that are to be written at `offset`, where holes consist of aligned units of `unit` bytes. It
/// has at least one byte.
///
/// Zeros in a part of a unit are a run of their own, since the rest of that unit decides whether they become a hole.
fn next_run(bytes: &[u8], offset: u64, unit: usize) -> Run {
    let room = unit - usize::try_from(offset).map_or(1, |offset| offset % unit);
    let (first, rest) = bytes.split_at(bytes.len().min(room));
    let later_units = rest.chunks(unit);
    if !is_zeros(first) {
        let more: usize = later_units.take_while(|later| !is_zeros(later)).map(<[u8]>::len).sum();
        return Run { filling: Filling::Data, length: first.len() + more };
    }
    let is_whole_hole = |later: &&[u8]| later.len() == unit && is_zeros(later);
    let more: usize = if first.len() == unit {
        later_units.take_while(is_whole_hole).map(<[u8]>::len).sum()
    } else {
        0
    };
    Run { filling: Filling::Zeros, length: first.len() + more }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{FileExt, MetadataExt};

    use pickbox_types::name::Name;
    use proptest::prelude::*;

    use super::*;
    use crate::Folder;

    const SPAN: usize = 64 * 1024;
    const SIZE: usize = 16 * SPAN + 5_000;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn a_span_with_data_can_be_overwritten_without_more_space_and_any_other_is_a_hole(
            places in prop::collection::vec(0..SIZE, 0..6),
            piece_length in 3_000..300_000_usize,
            is_backwards: bool,
            is_reserved: bool,
            is_allocated_later: bool,
        ) {
            let mut content = vec![0; SIZE];
            for place in &places {
                content[*place] = 1;
            }
            let home = tempfile::tempdir().unwrap();
            let folder = Folder::open(home.path()).unwrap();
            let file = folder.root().create_new(&Name::new("table").unwrap()).unwrap();
            let size = u64::try_from(SIZE).unwrap();
            if is_reserved { file.reserve(0, size) } else { file.resize(size) }.unwrap();
            let mut pieces: Vec<_> = content.chunks(piece_length).enumerate().collect();
            if is_backwards {
                pieces.reverse();
            }
            for (number, piece) in pieces {
                let offset = (number * piece_length).try_into().unwrap();
                let holes = if is_allocated_later { Holes::Pages } else { Holes::Spans };
                file.write_sparse_at(piece, offset, holes).unwrap();
            }
            if is_allocated_later {
                file.allocate_spans().unwrap();
            }
            let path = home.path().join("table");
            prop_assert!(fs::read(&path).unwrap() == content);

            let program = fs::OpenOptions::new().write(true).open(&path).unwrap();
            let allocated = || usize::try_from(program.metadata().unwrap().blocks() * 512).unwrap();
            let before = allocated();
            let mut data_bytes = 0;
            for (number, span) in content.chunks(SPAN).enumerate() {
                if !is_zeros(span) {
                    program.write_all_at(span, (number * SPAN).try_into().unwrap()).unwrap();
                    data_bytes += span.len();
                }
            }
            prop_assert_eq!(allocated(), before);
            // The last page is rounded up, and the file system may need a page for its list of extents.
            // Pieces that end inside a page leave it allocated, so only the whole spans of zeros are sure to be holes.
            prop_assert!(is_allocated_later || before <= data_bytes + 2 * PAGE_BYTES, "{before} bytes for {data_bytes}");
        }
    }
}
