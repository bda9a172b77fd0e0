//! Decides about a file that differs from the version which this node sent just before a power outage.
//!
//! That version may have been confirmed, and yet was only in the page cache. So the disk can have something older, such
//! as the first half of an upload, or something newer that was never sent. A modification time tells neither: the
//! kernel stores it apart from the bytes, earlier or later. So the file replaces the version only on evidence that it
//! came after it.

/// What is known about the file.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(super) struct OwnFile {
    /// The disk came back with the version's bytes, or with bytes that the former run had seen after them. Or the file
    /// begins with the whole version.
    pub(super) has_had_version: bool,
    /// It is a whole SQLite database, on a disk that is no older than the version's proposal.
    pub(super) is_synced_database: bool,
    /// A program wrote it after the version, where that is the likely cause of the difference: the host has not
    /// rebooted, or this node is the only writer of its directory.
    pub(super) is_written_later: bool,
    /// It may be just the beginning of the version.
    pub(super) is_shortened: bool,
    /// A program saved it after the outage.
    pub(super) is_saved_since: bool,
    /// It is what an outage typically leaves, and has no bytes of its own: it is empty, has those of a former version,
    /// or is cut short under a version's time.
    pub(super) is_mere_damage: bool,
}

/// What becomes of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OwnVerdict {
    /// It is an edit of the version, and replaces it without a conflict.
    Successor,
    /// It is an edit, perhaps of less than the version. Both are kept, as in any conflict.
    Rival,
    /// The version is restored without a word.
    Damage,
    /// It may be older or newer. The version is restored, and the file is set aside.
    Doubtful,
}

impl OwnFile {
    /// The first case that applies decides.
    pub(super) fn verdict(self) -> OwnVerdict {
        match self {
            // Nothing of the version is lost unless a program wanted that. As a conflict, the older version would keep
            // the name, and the program would go on with stale data. A database is synced before it is sent, so the
            // outage cannot have set it back, and it may have commits that no other host has.
            Self { has_had_version: true, .. } | Self { is_synced_database: true, .. } => {
                OwnVerdict::Successor
            }
            // After a mere crash of the daemon, nothing was lost at all. And a writer goes on with what its programs have
            // synced, as on a single host. But a later write can keep its time while the end of the version is lost.
            Self { is_written_later: true, is_shortened: false, .. } => OwnVerdict::Successor,
            // A save is never undone. Replacing the version with it could spread the damage that it was made on.
            Self { is_saved_since: true, .. } => OwnVerdict::Rival,
            // An alarm would follow most outages, for files that nobody wants.
            Self { is_mere_damage: true, .. } => OwnVerdict::Damage,
            Self { .. } => OwnVerdict::Doubtful,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_version_is_replaced_only_on_evidence_and_no_save_is_undone(facts: [bool; 6]) {
            let file = OwnFile {
                has_had_version: facts[0],
                is_synced_database: facts[1],
                is_written_later: facts[2],
                is_shortened: facts[3],
                is_saved_since: facts[4],
                is_mere_damage: facts[5],
            };
            let verdict = file.verdict();
            let is_proven = file.has_had_version || file.is_synced_database;
            let is_likely = file.is_written_later && !file.is_shortened;
            prop_assert_eq!(verdict == OwnVerdict::Successor, is_proven || is_likely);
            let is_undone = matches!(verdict, OwnVerdict::Damage | OwnVerdict::Doubtful);
            prop_assert!(!(is_undone && file.is_saved_since));
            prop_assert!(verdict != OwnVerdict::Damage || file.is_mere_damage);
        }
    }
}
