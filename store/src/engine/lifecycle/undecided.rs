//! Tells the files that a folder had before its adoption from those that users have made or written since. The
//! operator's choice between `--merge` and `--discard-local` is about the former only.
//!
//! No time of a file can tell that alone: `chmod`, `chown`, `chattr` and `ln` set its change time, and `touch` its
//! modification time. So the content of each file that waits for the choice is noted, and only another content makes it
//! a user's edit.

use std::collections::BTreeMap;

use pickbox_types::record::Body;
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;
use serde::{Deserialize, Serialize};

use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::adoption::was_there;
use crate::engine::lifecycle::engine_tables::{drop_meta_of, meta_of, set_meta_of};
use crate::index::IndexDb;
use crate::placed::{LocalId, Seen};

/// The row of the engine's table with the notes.
const UNDECIDED_ROW: &str = "undecided";

/// A file as it was when it began to wait.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct FirstLook {
    stat: Stat,
    /// `None` for a large file, which need not have been read.
    body: Option<Body>,
}

/// The files that wait for the operator's choice, or have waited.
#[derive(Debug, Default)]
pub(super) struct UndecidedFiles {
    looks: BTreeMap<LocalId, FirstLook>,
    is_unsaved: bool,
}

impl UndecidedFiles {
    pub(super) fn load(index: &IndexDb) -> Result<Self, Fatal> {
        let bytes = meta_of(index, UNDECIDED_ROW)?;
        let looks = bytes.and_then(|bytes| postcard::from_bytes(&bytes).ok()).unwrap_or_default();
        Ok(Self { looks, is_unsaved: false })
    }

    /// Stores the notes; durable with the next checkpoint. The choice comes with a restart, so they must outlive this
    /// run. A kill before that loses them, which keeps an edited file waiting too.
    pub(super) fn save(&mut self, index: &IndexDb) -> Result<(), Fatal> {
        if !std::mem::take(&mut self.is_unsaved) {
            return Ok(());
        }
        let bytes = postcard::to_vec(&self.looks).map_err(|_| Fatal::Encode)?;
        set_meta_of(index, UNDECIDED_ROW, &bytes)
    }

    pub(super) fn drop_stored(index: &IndexDb) -> Result<(), Fatal> {
        drop_meta_of(index, UNDECIDED_ROW)
    }

    /// Notes a file that begins to wait. A later look does not replace the first.
    pub(super) fn note(&mut self, id: LocalId, seen: &Seen) {
        self.looks.entry(id).or_insert_with(|| {
            self.is_unsaved = true;
            FirstLook { stat: seen.stat, body: seen.body.clone() }
        });
    }

    /// Whether a file or symlink may have the content that it had before this time.
    pub(super) fn may_be_from_before(&self, id: LocalId, seen: &Seen, since: Time) -> bool {
        may_be_from_before(self.looks.get(&id), &seen.stat, seen.body.as_ref(), since)
    }
}

/// In doubt a file is from before: that costs a question or a move to `discarded`, while an edit reaches all hosts.
fn may_be_from_before(
    first: Option<&FirstLook>,
    stat: &Stat,
    body: Option<&Body>,
    since: Time,
) -> bool {
    let Some(first) = first else {
        // Nothing shows what it had, so an inode from before counts even if it was touched or written. Without birth
        // times, an old modification time is the only sign that a `chmod` leaves.
        let has_no_birth_time = stat.btime == Time::default();
        return was_there(stat, since) || (has_no_birth_time && stat.mtime < since);
    };
    match first.body.as_ref().zip(body) {
        // The inode does not matter: an overlay file system makes a new one for a `chmod`.
        Some((before, now)) => before == now,
        // The file is large, or is about to be read. Another size or inode shows a write.
        None => first.stat.size == stat.size && first.stat.same_inode(stat),
    }
}

#[cfg(test)]
mod tests {
    use pickbox_fs::Folder;
    use pickbox_types::content_id::ContentId;
    use proptest::prelude::*;

    use super::*;

    const SINCE: Time = Time { secs: 10, nanos: 0 };

    fn time(secs: i64) -> Time {
        Time { secs, nanos: 0 }
    }

    fn body(byte: u8) -> Body {
        Body::File { size: 1, content: ContentId::of(&[byte]) }
    }

    fn stat(born: i64, changed: i64, modified: i64) -> Stat {
        let home = tempfile::tempdir().unwrap();
        let stat = *Folder::open(home.path()).unwrap().identity();
        let (btime, ctime, mtime) = (time(born), time(changed), time(modified));
        Stat { ino: 1, size: 1, btime, ctime, mtime, ..stat }
    }

    proptest! {
        #[test]
        fn only_another_content_releases_a_noted_file(
            born in 0..10_i64,
            [changed, modified] in prop::array::uniform2(0..20_i64),
            [was_read, is_read] in any::<[bool; 2]>(),
        ) {
            let first = FirstLook { stat: stat(born, 9, 9), body: was_read.then(|| body(1)) };
            let later = stat(born, changed, modified);
            let judge = |stat: &Stat, body: Option<Body>| {
                may_be_from_before(Some(&first), stat, body.as_ref(), SINCE)
            };
            prop_assert!(judge(&later, is_read.then(|| body(1))));
            prop_assert_eq!(judge(&later, Some(body(2))), !was_read);
            let grown = Stat { size: 2, ..later };
            let replaced = Stat { ino: 2, ..later };
            prop_assert!(!judge(&grown, None) && !judge(&replaced, None));
        }

        #[test]
        fn the_birth_decides_about_a_file_that_is_seen_for_the_first_time(
            born in 1..20_i64,
            [changed, modified] in prop::array::uniform2(0..20_i64),
        ) {
            let judge = |born| may_be_from_before(None, &stat(born, changed, modified), None, SINCE);
            prop_assert_eq!(judge(born), born < 10);
            prop_assert_eq!(judge(0), changed < 10 || modified < 10);
        }
    }
}
