//! The files of a service whose times do not prove that they have the bytes of their last reading.
//!
//! The kernel sets the times of a file when a write is submitted, so a reading can find old bytes under the final times.
//! A queued write holds its file open. So only a reading that begins when no writer is left ends the doubt: Linux has no
//! call by which a reader could wait for the queue. Times are in milliseconds of one clock.

use std::collections::BTreeMap;

use super::marks::Suspicion;
use super::open::IoMode;

/// For so long after its times have changed, a direct file is read in each pause. Linux gives a disk as long for a request.
pub const QUEUE_MS: u64 = 30_000;
/// Writes that were seen to land late lengthen that time, up to this.
const QUEUE_MS_MAX: u64 = 600_000;
/// Between the pauses it is read again after this time at least,
const AGAIN_MS_MIN: u64 = 1_000;
/// after a millisecond for so many of its bytes,
const BYTES_PER_MS: u64 = 20_000;
/// and after so many times the age of its last change. So an idle file soon costs nothing.
const AGAIN_PER_AGE: u64 = 3;
/// The pause before a reading is asked for again that has not come about.
const RETRY_MS: u64 = 60_000;

/// Why files in doubt are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// The service is paused. If a write has landed and the cut lacked it, it could have a later one that relies on it.
    Pause,
    /// A flush waits for the cut.
    Flush,
    /// The service has ended.
    End,
}

/// What a reading has found, compared with the one before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The same bytes, and no recent times.
    Nothing,
    /// New or recent times.
    Times,
    /// Other bytes under the same times.
    LateBytes,
}

/// A reading of a file whose result the log has.
#[derive(Clone, Copy, Debug)]
pub struct Reading {
    /// How a writer had the file open when it began, if any had.
    pub writer: Option<IoMode>,
    /// It began no earlier than this.
    pub began_ms: u64,
    /// The size of the file.
    pub size: u64,
    /// What it has found.
    pub change: Change,
}

#[derive(Clone, Copy, Debug, Default)]
struct Doubt {
    io: IoMode,
    queue: Option<Queue>,
}

/// Direct writes that may still be queued.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_field_names, reason = "names carry their unit")]
struct Queue {
    /// They were submitted no later than this.
    since_ms: u64,
    /// The last reading began no earlier than this.
    read_ms: u64,
    due_ms: u64,
}

/// The files in doubt of one service, by their inode numbers.
#[derive(Debug, Default)]
pub struct CutDoubts {
    files: BTreeMap<u64, Doubt>,
    /// The longest time after which a write was found to have landed.
    lateness_ms: u64,
    /// No file is due before this time.
    due_ms: Option<u64>,
}

impl CutDoubts {
    /// The service has a file open for writing, or had.
    pub fn opened(&mut self, ino: u64, io: IoMode) {
        let doubt = self.files.entry(ino).or_default();
        doubt.io = doubt.io.max(io);
    }

    /// What a mark means for a file. A close ends the queued writes, and shows that the file was open.
    pub fn weigh(&mut self, ino: u64, suspicion: Suspicion) -> Suspicion {
        if suspicion != Suspicion::Closed {
            return suspicion;
        }
        match self.files.entry(ino).or_default().io {
            IoMode::Synchronous => suspicion,
            IoMode::Asynchronous | IoMode::Direct => Suspicion::Written,
        }
    }

    /// Takes in a reading.
    pub fn read(&mut self, ino: u64, reading: Reading, now_ms: u64) {
        let former = self.files.remove(&ino).and_then(|it| it.queue);
        let Some(io) = reading.writer else { return };
        let since_ms = match (reading.change, former) {
            _ if io != IoMode::Direct => None,
            (Change::Nothing, former) => former.map(|it| it.since_ms),
            (Change::LateBytes, Some(former)) => {
                self.lateness_ms = self.lateness_ms.max(now_ms - former.since_ms);
                // The queue is still moving.
                Some(now_ms)
            }
            (Change::Times | Change::LateBytes, _) => Some(now_ms),
        };
        let queue = since_ms.map(|since_ms| {
            let rest_ms = (AGAIN_PER_AGE * (now_ms - since_ms)).max(reading.size / BYTES_PER_MS);
            let due_ms = now_ms + rest_ms.max(AGAIN_MS_MIN);
            Queue { since_ms, read_ms: reading.began_ms, due_ms }
        });
        self.due_ms = self.due_ms.into_iter().chain(queue.map(|it| it.due_ms)).min();
        self.files.insert(ino, Doubt { io, queue });
    }

    /// The file has left the directory.
    pub fn forget(&mut self, ino: u64) {
        self.files.remove(&ino);
    }

    /// How a file in doubt may have been written; `None` if it is not in doubt.
    #[must_use]
    pub fn mode_of(&self, ino: u64) -> Option<IoMode> {
        self.files.get(&ino).map(|it| it.io)
    }

    /// Whether writes to a file may still be queued, as far as earlier readings have shown.
    #[must_use]
    pub fn has_queue(&self, ino: u64) -> bool {
        self.files.get(&ino).is_some_and(|it| it.queue.is_some())
    }

    /// The files that have to be read on an occasion.
    pub fn wanted(&self, occasion: Occasion) -> impl Iterator<Item = u64> {
        let queue_ms = (2 * self.lateness_ms).clamp(QUEUE_MS, QUEUE_MS_MAX);
        let is_wanted = move |doubt: &Doubt| match occasion {
            Occasion::Pause => doubt.queue.is_some_and(|it| it.read_ms < it.since_ms + queue_ms),
            Occasion::Flush => doubt.io != IoMode::Synchronous,
            Occasion::End => true,
        };
        self.files.iter().filter(move |(_, doubt)| is_wanted(doubt)).map(|(ino, _)| *ino)
    }

    /// When [`Self::take_due`] may have files.
    #[must_use]
    pub fn due_ms(&self) -> Option<u64> {
        self.due_ms
    }

    /// The files that have to be read now, although nothing has happened.
    pub fn take_due(&mut self, now_ms: u64) -> Vec<u64> {
        if self.due_ms.is_none_or(|due_ms| now_ms < due_ms) {
            return Vec::new();
        }
        let mut due = Vec::new();
        for (ino, doubt) in &mut self.files {
            if let Some(queue) = doubt.queue.as_mut().filter(|it| it.due_ms <= now_ms) {
                queue.due_ms = now_ms + RETRY_MS;
                due.push(*ino);
            }
        }
        self.due_ms = self.files.values().filter_map(|it| Some(it.queue?.due_ms)).min();
        due
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    const INO: u64 = 7;
    const MODES: [IoMode; 3] = [IoMode::Synchronous, IoMode::Asynchronous, IoMode::Direct];

    fn read(doubts: &mut CutDoubts, writer: Option<IoMode>, change: Change, now_ms: u64) {
        doubts.read(INO, Reading { writer, began_ms: now_ms, size: 0, change }, now_ms);
    }

    fn wants(doubts: &CutDoubts, occasion: Occasion) -> bool {
        doubts.wanted(occasion).any(|ino| ino == INO)
    }

    proptest! {
        #[test]
        fn only_a_reading_without_a_writer_ends_a_doubt(
            readings in prop::collection::vec(
                (
                    prop::option::of(select(&MODES)),
                    select(&[Change::Nothing, Change::Times, Change::LateBytes]),
                    0..100_000_u64,
                ),
                1..20,
            ),
        ) {
            let (mut doubts, mut now_ms) = (CutDoubts::default(), 0);
            for (writer, change, rest_ms) in readings {
                now_ms += rest_ms;
                read(&mut doubts, writer, change, now_ms);
                prop_assert_eq!(wants(&doubts, Occasion::End), writer.is_some());
                prop_assert_eq!(wants(&doubts, Occasion::Flush), writer > Some(IoMode::Synchronous));
                if change != Change::Nothing {
                    prop_assert_eq!(wants(&doubts, Occasion::Pause), writer == Some(IoMode::Direct));
                }
            }
        }

        #[test]
        fn a_write_is_found_however_late_it_lands_and_by_few_readings(lands_ms in 0..86_400_000_u64) {
            let (mut doubts, mut now_ms, mut readings) = (CutDoubts::default(), 0, 0);
            read(&mut doubts, Some(IoMode::Direct), Change::Times, now_ms);
            while now_ms < lands_ms {
                prop_assert_eq!(wants(&doubts, Occasion::Pause), now_ms < QUEUE_MS);
                now_ms = doubts.due_ms().unwrap();
                for _ in doubts.take_due(now_ms) {
                    read(&mut doubts, Some(IoMode::Direct), Change::Nothing, now_ms);
                    readings += 1;
                }
            }
            prop_assert!(now_ms <= 4 * lands_ms + AGAIN_MS_MIN && readings <= 10);
        }
    }

    #[test]
    fn a_late_write_keeps_files_in_the_pauses_for_longer() {
        let mut doubts = CutDoubts::default();
        for (change, now_ms) in
            [(Change::Times, 0), (Change::LateBytes, 25_000), (Change::Nothing, 74_000)]
        {
            read(&mut doubts, Some(IoMode::Direct), change, now_ms);
        }
        assert!(wants(&doubts, Occasion::Pause));
        read(&mut doubts, Some(IoMode::Direct), Change::Nothing, 75_000);
        assert!(!wants(&doubts, Occasion::Pause));
    }
}
