//! Decides from metadata and events whether a write to a file can be excluded. If so, its row keeps the content without
//! a reading. A reading would take corrupt bytes for an edit, and a mere rename or `chmod` would spread them to all
//! nodes.
//!
//! A program can write to a file and restore its modification time, so equal size and modification time prove nothing.
//! Only the change time cannot be set. If it differs, an event has to explain that, and no event of a write may have
//! come or been lost.

use pickbox_types::observation::Hint;
use pickbox_types::stat::{Kind, Stat};

/// Why a file may have been written although no size or time shows it. The greater risk comes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::engine) enum WriteRisk {
    /// It has several names. A write raises an event only if all of them are in the folder.
    OtherNames,
    /// A program had it open for writing, or it changed unwatched.
    Writer,
}

/// Whether the watcher has seen all events of a name since its last look, and none was of a writer.
pub(in crate::engine) fn excludes_writes(hint: Hint) -> bool {
    // `HOT`: it is still open for writing. `Hint::has` asks for any of the given hints.
    let written = Hint::WROTE.with(Hint::HOT);
    // Events may be lost, or a listing found the name instead of an event: that of a new directory, which had no watch
    // yet (`FRESH`), or a scan.
    let unwatched = Hint::INCOMPLETE.with(Hint::FRESH).with(Hint::SCANNED);
    // A rename without its other half (`PAIRED`) comes from where no write is watched.
    let comes_from_outside = hint.has(Hint::MOVED_HERE) && !hint.has(Hint::PAIRED);
    !hint.has(written.with(unwatched)) && !comes_from_outside
}

/// Whether a rename, a new link or a call like `chmod` explains all that differs between two looks at a file.
pub(in crate::engine) fn is_explained(before: &Stat, now: &Stat, hint: Hint) -> bool {
    // A name that is gone may have been used for a write.
    let keeps_names = now.nlink >= before.nlink;
    // A rename, a new hard link of this inode (`CREATED`), or a call like `chmod`.
    let has_event = hint.has(Hint::PAIRED.with(Hint::CREATED).with(Hint::ATTRIBUTES));
    // A further link moves the change time too, without an event for this name.
    let explains_ctime = has_event || now.nlink > before.nlink || now.ctime == before.ctime;
    now.kind == Kind::File
        && excludes_writes(hint)
        && before.same_content_hint(now)
        && keeps_names
        && explains_ctime
}

/// The risk that is left if [`is_explained`] holds. The row keeps its content, so that rot is not sent. But with a risk
/// the file is read too, and other bytes are an edit unless all its names are watched.
pub(in crate::engine) fn remaining_risk(
    before: &Stat,
    now: &Stat,
    hint: Hint,
) -> Option<WriteRisk> {
    // Both names are known to be in the folder then: the old one, and the one that the event is about.
    let is_first_link = (before.nlink, now.nlink) == (1, 2) && hint.has(Hint::CREATED);
    (now.nlink > 1 && !is_first_link).then_some(WriteRisk::OtherNames)
}

/// Whether a later write would change the times of a file even within the same tick of the clock (T18 in
/// docs/internals/traps.md). A write sets both times to the same value. If this is false, callers trust the times only
/// once they are old.
pub(in crate::engine) fn shows_writes(stat: &Stat) -> bool {
    stat.mtime != stat.ctime
}

#[cfg(test)]
mod tests {
    use pickbox_types::time::Time;

    use super::*;

    fn stat(ctime: i64, nlink: u32) -> Stat {
        let time = |secs| Time { secs, nanos: 0 };
        let (btime, mtime, ctime) = (time(1), time(2), time(ctime));
        let (kind, mode) = (Kind::File, 0o644);
        Stat { kind, ino: 7, btime, size: 9, mtime, ctime, mode, nlink, uid: 0, gid: 0, dev: 0 }
    }

    #[test]
    fn a_new_change_time_needs_an_event_that_explains_it() {
        let renamed = Hint::MOVED_HERE.with(Hint::PAIRED);
        for (hint, names, expected) in [
            (renamed, (1, 1), Some(None)),
            (Hint::ATTRIBUTES, (1, 1), Some(None)),
            (Hint::CREATED, (1, 2), Some(None)),
            (Hint::CREATED, (1, 3), Some(Some(WriteRisk::OtherNames))),
            (Hint::ASKED, (1, 2), Some(Some(WriteRisk::OtherNames))),
            (renamed, (2, 2), Some(Some(WriteRisk::OtherNames))),
            (renamed, (2, 1), None),
            (Hint::ASKED, (1, 1), None),
            (Hint::LINKED, (2, 2), None),
            (Hint::MOVED_HERE.with(Hint::ATTRIBUTES), (1, 1), None),
        ] {
            let (before, now) = (stat(3, names.0), stat(4, names.1));
            let risk =
                is_explained(&before, &now, hint).then(|| remaining_risk(&before, &now, hint));
            assert_eq!(risk, expected, "{hint:?} {names:?}");
            for sign in [Hint::WROTE, Hint::HOT, Hint::INCOMPLETE, Hint::FRESH, Hint::SCANNED] {
                assert!(!is_explained(&before, &now, hint.with(sign)), "{hint:?} {sign:?}");
            }
            for written in [Stat { size: 8, ..now }, Stat { mtime: now.ctime, ..now }] {
                assert!(!is_explained(&before, &written, hint), "{hint:?}");
            }
        }
    }
}
