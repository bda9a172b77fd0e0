//! Finds and repairs *rot*: bytes that changed on the disk, or cannot be read any more, although no program wrote them.
//! Taken for an edit, rot would replace the sound version on all nodes.
//!
//! | file | job |
//! |---|---|
//! | [`evidence`] | tells whether a write can be excluded |
//! | [`doubts`], `checks` | the large files for which it cannot, and their reading |
//! | `suspects` | files with unexpected bytes, until the watcher has reported all earlier events |
//! | [`verdict`] | decides between rot and an edit, whoever read the file |
//! | `known_rot` | remembers confirmed rot by inode |
//! | [`repair`] | replaces rotten files |
//! | [`sound_copies`] | lets their changes go on meanwhile |
//! | `displaced_rot` | rot that shows only when a file leaves the folder |
//! | [`old_versions`] | repairs the history |
//! | [`order`] | the scrubs that an admin orders, and the engine's part of `fsck` |
//! | [`folder_check`], `folder_walk` | compare the whole folder with the log for `fsck` |
//! | `compare_path`, `difference` | compare one path |
//! | `tick` | timer work |

mod checks;
mod compare_path;
mod difference;
mod displaced_rot;
mod doubts;
pub(super) mod evidence;
mod folder_check;
mod folder_walk;
mod known_rot;
mod old_versions;
mod order;
mod repair;
mod sound_copies;
mod suspects;
mod tick;
mod verdict;

use std::collections::BTreeMap;

use pickbox_types::content_id::ContentId;
use pickbox_types::scrub::{Findings, ScrubReport};

use self::doubts::Doubts;
use self::folder_check::FolderCheck;
use self::known_rot::KnownRot;
use self::suspects::RotSuspects;
use crate::locate::LocalFile;
use crate::placed::LocalId;

/// Rotten files that may wait for their contents. The next scrub finds any others again.
const ROTTEN_MAX: usize = 4_096;

/// The rot that this node knows of.
#[derive(Debug, Default)]
pub(super) struct Scrubs {
    /// Rotten files that wait for their contents, with the hashes of their bytes.
    rotten: BTreeMap<LocalId, (LocalFile, ContentId)>,
    /// Damaged objects of the history that wait for their contents, with their sizes.
    versions: BTreeMap<ContentId, u64>,
    /// When the repairs of `rotten` and `versions` are tried next.
    retry_ms: u64,
    /// Until then a rotten file that has to wait is not reported: its change may just be on its way into the log.
    patient_until_ms: u64,
    /// Large contents that were taken unread to another name, with the row of that name. The deletion of the old name
    /// waits for that row: if the file is rotten, the other nodes have the only sound copies. The deletion would move
    /// those into their histories, which may have no room for them.
    new_names: BTreeMap<ContentId, LocalId>,
    known: KnownRot,
    suspects: RotSuspects,
    pub(super) doubts: Doubts,
    /// The worker's part of the last ordered scrub.
    ordered: Option<ScrubReport>,
    /// The engine's part of that scrub: what it repaired, what it could not, and how many changing paths it skipped.
    repaired: Findings,
    problems: Findings,
    skipped: u64,
    /// The comparison of the folder with the log, while it runs.
    folder_check: Option<FolderCheck>,
    /// Rotten files since the start.
    found: u64,
}

impl Scrubs {
    /// Whether a repair waits for a content, so that it has to stay in staging.
    pub(super) fn wants(&self, content: ContentId) -> bool {
        self.versions.contains_key(&content) || self.has_rotten_file_with(content)
    }

    fn has_rotten_file_with(&self, content: ContentId) -> bool {
        self.rotten.values().any(|(file, _)| file.content == content)
    }

    /// Whether the file of a row should have this content, and is known not to have it. Rot that was noted for another
    /// content is outdated: the file was edited since, and that edit must not wait for a sound copy.
    pub(super) fn is_rotten(&self, id: LocalId, content: ContentId) -> bool {
        self.rotten.get(&id).is_some_and(|(file, _)| file.content == content)
    }

    /// Whether the file of a row is rotten, or may be. A suspect counts because its verdict is still open. Read as an
    /// edit, its bytes could spread to all nodes, and a version that is patched from them would inherit the damage.
    pub(super) fn distrusts(&self, id: LocalId) -> bool {
        self.rotten.contains_key(&id) || self.suspects.get(id).is_some()
    }

    fn has_repairs(&self) -> bool {
        !self.rotten.is_empty() || !self.versions.is_empty()
    }

    pub(super) fn deadline(&self) -> Option<u64> {
        self.has_repairs()
            .then_some(self.retry_ms)
            .into_iter()
            .chain(self.doubts.deadline())
            .chain(self.suspects.deadline())
            .chain(self.folder_check.as_ref().map(FolderCheck::deadline))
            .min()
    }

    pub(super) fn found(&self) -> u64 {
        self.found
    }
}
