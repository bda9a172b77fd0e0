//! Turns what the watcher sees in the mirror's directory into suspect paths.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use crossbeam_channel::bounded;
use pickbox_base::exit::AnyError;
use pickbox_base::threads::ThreadGroup;
use pickbox_checkout::Suspects;
use pickbox_fs::Folder;
use pickbox_support::clock;
use pickbox_types::name::RelPath;
use pickbox_types::observation::Sighting;
use pickbox_types::past::Depth;
use pickbox_watch::{Ask, Handle, Watch, WatchOptions};

/// Sightings that may wait to be turned into marks.
const SIGHTINGS_MAX: usize = 256;
/// Most marked paths. One more marks the whole directory instead.
const MARKS_MAX: usize = 100_000;
/// Without a watcher, the whole directory is compared this often.
const SCAN_EVERY: Duration = Duration::from_secs(10);

/// The paths that may have changed on this host. The mirror's own writes are among them, and are found to be in order.
#[derive(Debug)]
pub(super) struct LocalMarks {
    marks: Arc<Mutex<Suspects>>,
    watcher: Option<(Handle, ThreadGroup)>,
    scanned: Instant,
}

impl LocalMarks {
    /// Marks by scans only.
    pub(super) fn unwatched() -> Self {
        Self { marks: Arc::default(), watcher: None, scanned: clock::now() }
    }

    pub(super) fn watch(folder: &Folder) -> Self {
        let mut marks = Self::unwatched();
        match marks.start(folder) {
            Ok(watcher) => marks.watcher = Some(watcher),
            Err(error) => warn_unwatched(&error.to_string()),
        }
        marks
    }

    fn start(&self, folder: &Folder) -> Result<(Handle, ThreadGroup), AnyError> {
        let (sender, sightings) = bounded(SIGHTINGS_MAX);
        let (watch, handle) =
            Watch::new(folder.reopen()?, Vec::new(), WatchOptions::default(), sender)?;
        let (marks, mut threads) = (Arc::clone(&self.marks), ThreadGroup::new());
        threads.start("marks", move || {
            for sighting in sightings {
                mark(&mut marks.lock().unwrap_or_else(PoisonError::into_inner), sighting);
            }
            None
        })?;
        threads.start("watch", move || watch.run().err().map(|error| error.to_string()))?;
        Ok((handle, threads))
    }

    /// Takes the paths that were marked since the last call.
    pub(super) fn take(&mut self) -> Suspects {
        let ended =
            self.watcher.as_ref().and_then(|(_, threads)| threads.endings().try_recv().ok());
        if let Some(ended) = ended {
            warn_unwatched(&ended.failure.unwrap_or_default());
            self.watcher = None;
        }
        let mut marks =
            std::mem::take(&mut *self.marks.lock().unwrap_or_else(PoisonError::into_inner));
        if self.watcher.is_none() && clock::now() >= self.scanned + SCAN_EVERY {
            self.scanned = clock::now();
            marks.mark(RelPath::root(), Depth::All);
        }
        marks
    }
}

impl Drop for LocalMarks {
    fn drop(&mut self) {
        if let Some((handle, _)) = &self.watcher {
            // It fails only if the thread has ended.
            let _ = handle.ask(Ask::Stop);
        }
    }
}

fn warn_unwatched(error: &str) {
    let seconds = SCAN_EVERY.as_secs();
    log::warn!(
        "event=not_watched error=\"{error}\" effect=\"local changes are found by a scan every {seconds} s\""
    );
}

fn mark(marks: &mut Suspects, sighting: Sighting) {
    match sighting {
        Sighting::Saw(observation) => marks.mark(observation.path, Depth::Zero),
        // Walks report these, also the one after an overflow of the kernel's queue.
        Sighting::Listed { dir, .. } | Sighting::Looked { dir, .. } => marks.mark(dir, Depth::One),
        Sighting::Unlisted { dir, .. } => marks.mark(dir, Depth::All),
        Sighting::RootGone | Sighting::RootBack => marks.mark(RelPath::root(), Depth::All),
        _ => {}
    }
    if marks.count() > MARKS_MAX {
        *marks = Suspects::default();
        marks.mark(RelPath::root(), Depth::All);
    }
}
