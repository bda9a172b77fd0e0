//! Keeps a tree readable for a client that is copying it, while the mirror goes on.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use pickbox_checkout::ReplacedFiles;
use pickbox_fs::File;
use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;
use pickbox_types::record::Body;

use super::tree::{PlacedEntry, WalkKey};

/// A tree is kept for so long after the last request. Its replaced files take space meanwhile.
const KEPT: Duration = Duration::from_mins(1);
/// Most trees that are kept. The oldest goes first.
const PINS_MAX: usize = 8;
/// A tree that differs from the present one in more entries is given up.
const FORMERS_MAX: usize = 20_000;

/// The entries that a path had at one index, as far as they have changed since. `None`: there was none.
pub(super) type Formers = BTreeMap<WalkKey, Option<PlacedEntry>>;

#[derive(Debug)]
struct Pin {
    path: RelPath,
    index: Index,
    formers: Formers,
    files: HashMap<ContentId, Arc<File>>,
    until: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct Pins(Vec<Pin>);

impl Pins {
    /// What has changed below a path since an index. `is_present` allows keeping the tree from now on.
    pub(super) fn formers(
        &mut self,
        (path, index): (&RelPath, Index),
        is_present: bool,
        now: Instant,
    ) -> Option<&Formers> {
        let known = self.0.iter().position(|pin| pin.index == index && path.is_within(&pin.path));
        let new = || Pin {
            path: path.clone(),
            index,
            formers: Formers::new(),
            files: HashMap::new(),
            until: now,
        };
        let pin = known.map(|at| self.0.remove(at)).or_else(|| is_present.then(new))?;
        self.0.push(Pin { until: now + KEPT, ..pin });
        self.0.drain(..self.0.len().saturating_sub(PINS_MAX));
        self.0.last().map(|pin| &pin.formers)
    }

    /// An entry is about to change.
    pub(super) fn note(
        &mut self,
        key: &WalkKey,
        former: Option<&PlacedEntry>,
        replaced: &ReplacedFiles,
    ) {
        let mut open: usize = self.0.iter().map(|pin| pin.files.len()).sum();
        for pin in self
            .0
            .iter_mut()
            .filter(|pin| !pin.formers.contains_key(key) && key.path().is_within(&pin.path))
        {
            pin.formers.insert(key.clone(), former.cloned());
            if let Some(&Body::File { content, .. }) = former.map(|entry| &entry.body)
                && open < ReplacedFiles::COUNT_MAX
            {
                pin.files.extend(replaced.get(content).map(|file| (content, file)));
                open += 1;
            }
        }
        self.0.retain(|pin| pin.formers.len() <= FORMERS_MAX);
    }

    pub(super) fn file(&self, content: ContentId) -> Option<Arc<File>> {
        self.0.iter().find_map(|pin| pin.files.get(&content).cloned())
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        self.0.retain(|pin| now < pin.until);
    }
}
