//! The scrubs that are under way, and what each still has to read.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::history_rows::HistoryKey;
use pickbox_types::scrub::ScrubReport;

use super::chunk_lists::ChunkReader;
use super::pacer::Pacer;
use crate::contents::chunk_index::PlaceKey;
use crate::contents::live_file::ReadError;
use crate::locate::LocalFile;

/// The time from the start to the first scrub in the background.
const FIRST_PASS_AFTER: Duration = Duration::from_mins(10);
/// Doubted files that may wait. A scrub finds any others.
const DOUBTED_MAX: usize = 1_024;

/// The passes of this node.
#[derive(Debug, Default)]
pub(super) struct Scrubber {
    pub(super) doubted: Option<ScrubPass>,
    pub(super) checked: Option<ScrubPass>,
    pub(super) after_cut: Option<ScrubPass>,
    /// With the index of the snapshot that waits for it.
    pub(super) copies: Option<(Index, ScrubPass)>,
    pub(super) ordered: Option<ScrubPass>,
    pub(super) reported_at: Duration,
    pub(super) background: Option<ScrubPass>,
    pub(super) pacer: Pacer,
    /// The pause between two passes in the background; `None` if there are none.
    pub(super) interval: Option<Duration>,
}

#[derive(Debug, Default)]
pub(super) struct ScrubPass {
    pub(super) steps: VecDeque<ScrubStep>,
    pub(super) reading: Option<(Subject, ChunkReader)>,
    /// Whether files are dropped from the page cache first, so that the disk is read.
    pub(super) drops_cache: bool,
    /// Whether the engine hears of sound files too.
    pub(super) confirms: bool,
    pub(super) report: ScrubReport,
}

#[derive(Debug, PartialEq)]
pub(super) enum ScrubStep {
    Read(Subject),
    Rows(Range<u64>),
    /// The old versions whose hashes begin with this byte.
    Group(u8),
    Fsck(FsckStep),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Subject {
    File(Box<LocalFile>),
    Version(ContentId),
}

/// What `fsck` checks next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FsckStep {
    /// The places of chunks after this one belong to lists. The upkeep reaches all lists, but no other places.
    Places(Option<PlaceKey>),
    Staging,
    /// The bytes of the versions after this one are here.
    Versions(Option<HistoryKey>),
}

impl FsckStep {
    pub(super) const ALL: [Self; 3] = [Self::Places(None), Self::Staging, Self::Versions(None)];
}

impl ScrubPass {
    pub(super) fn has_steps(&self) -> bool {
        self.reading.is_some() || !self.steps.is_empty()
    }

    pub(super) fn add(&mut self, subject: Subject) {
        let is_read = self.reading.as_ref().is_some_and(|(read, _)| *read == subject);
        let step = ScrubStep::Read(subject);
        if !is_read && self.steps.len() < DOUBTED_MAX && !self.steps.contains(&step) {
            self.steps.push_back(step);
        }
    }
}

impl Subject {
    /// The content that it should have.
    pub(super) fn content(&self) -> ContentId {
        match self {
            Self::File(file) => file.content,
            Self::Version(content) => *content,
        }
    }

    /// Reports an error that says nothing about the stored bytes.
    pub(super) fn not_read(&self, error: ReadError, report: &mut ScrubReport) {
        let (ReadError::Unreadable(why) | ReadError::Damaged(why)) = error else {
            report.skipped += 1;
            return;
        };
        self.log_unreadable(&why);
        let what = self.name();
        report
            .problems
            .add(format!("{what}: cannot be read ({why}): check its permissions and the disk"));
    }

    pub(super) fn log_unreadable(&self, why: &str) {
        log::error!("event=scrub_unreadable path=\"{}\" error=\"{why}\"", self.name());
    }

    fn name(&self) -> String {
        match self {
            Self::File(file) => file.path.to_string(),
            Self::Version(content) => format!("the old version {content}"),
        }
    }
}

impl Scrubber {
    pub(super) fn new(interval: Option<Duration>) -> Self {
        let pacer = Pacer { free_at: interval.unwrap_or_default().min(FIRST_PASS_AFTER) };
        Self { pacer, interval, ..Self::default() }
    }

    /// When the next step in the background is due.
    pub(super) fn deadline(&self) -> Option<Duration> {
        self.interval.map(|_| self.pacer.free_at)
    }
}
