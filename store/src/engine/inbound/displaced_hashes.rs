//! Hashes large displaced files, a part at a time, so that the engine stays responsive whatever their size.
//!
//! A displaced file has come out of the folder in exchange for a new version. If its time has changed, it may be an
//! edit, or may only have been touched. Comparing it with the versions of the log avoids a conflict copy with equal
//! bytes.

use std::collections::BTreeMap;

use pickbox_fs::File;
use pickbox_types::content_id::ContentId;
use pickbox_types::hasher::ContentCheck;
use pickbox_types::record::Body;
use pickbox_types::stat::Stat;

use crate::placed::LocalId;

/// Bytes that are hashed in one step, which takes a fraction of a second. Tests take several steps for less.
const STEP_BYTES: u64 = if cfg!(test) { 256 * 1024 } else { 32 * 1024 * 1024 };
/// Bytes that are read at once.
const PIECE_BYTES: usize = 256 * 1024;

/// The files that are hashed in part, by row.
#[derive(Debug, Default)]
pub(super) struct DisplacedHashes(BTreeMap<LocalId, Begun>);

/// A file that is hashed up to `offset`.
#[derive(Debug)]
struct Begun {
    stat: Stat,
    offset: u64,
    /// One check for each content, since contents can be named by different kinds of hash.
    checks: Vec<ContentCheck>,
}

/// The result of a step.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Hashed {
    /// The file has one of the contents.
    Known(Body),
    /// It has none of them.
    Unknown,
    /// Another step is needed.
    InPart,
    /// A read has failed. The file may be an edit, so it returns to the folder like an unknown one.
    Unreadable,
}

impl DisplacedHashes {
    /// Compares the next part of a file with these contents. If its `stat` has changed, the part that was hashed may
    /// have been written since, so this starts over. `contents` counts only at such a start. A version that the log
    /// gets meanwhile is missed, which at worst makes a needless conflict copy.
    pub(super) fn step(
        &mut self,
        id: LocalId,
        file: &File,
        stat: Stat,
        contents: &[ContentId],
    ) -> Hashed {
        // `ctime` is compared too, since a program may write and then set the modification time back.
        let begun = self.0.remove(&id).filter(|begun| begun.stat.same_to_ctime(&stat));
        let mut begun = begun.unwrap_or_else(|| {
            let checks = contents.iter().copied().map(ContentCheck::new).collect();
            Begun { stat, offset: 0, checks }
        });
        let mut buffer = vec![0; PIECE_BYTES];
        let end = begun.offset + STEP_BYTES;
        while begun.offset < end {
            match file.read_at(&mut buffer, begun.offset) {
                Ok(0) => {
                    let found = begun.checks.into_iter().find_map(|check| check.finish().ok());
                    let body = found.map(|content| Body::File { size: begun.offset, content });
                    return body.map_or(Hashed::Unknown, Hashed::Known);
                }
                Ok(read) => {
                    for check in &mut begun.checks {
                        check.update(buffer.get(..read).unwrap_or_default());
                    }
                    begun.offset += u64::try_from(read).unwrap_or_default();
                }
                Err(_) => return Hashed::Unreadable,
            }
        }
        self.0.insert(id, begun);
        Hashed::InPart
    }

    /// Forgets the progress of all rows but those for which `is_kept` is true, such as those still in quarantine.
    pub(super) fn retain(&mut self, mut is_kept: impl FnMut(LocalId) -> bool) {
        self.0.retain(|id, _| is_kept(*id));
    }
}
