//! Keeps the bytes that an entry brings, and notes those that it displaces.
//!
//! A version normally enters the history when the engine replaces its file. That fails if a program on this host
//! overwrites the file. So small contents are copied from the entry into the history's *packs* when they arrive. A
//! displaced content that a snapshot *pins* (needs) is looked for later, and fetched if this node lacks it.

use pickbox_fs::Holes;
use pickbox_types::content_id::ContentId;
use pickbox_types::history_rows::HistoryRow;
use pickbox_types::name::Name;
use pickbox_types::op::{Change, Incoming, Op, Outcome};
use pickbox_types::record::Body;

use crate::agreed::Touched;
use crate::contents::live_file::copy;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::staged::whole_name;
use crate::engine::outbound::transfers::content_of;
use crate::engine::state::Engine;

/// Displaced contents that may wait to be looked for. Beyond that, all contents of snapshots are checked instead.
const UNCHECKED_MAX: usize = 65_536;
/// The largest content of a client that is copied without a reflink. All other work waits meanwhile.
const COPIED_BYTES_MAX: u64 = 64 * 1024 * 1024;

impl Engine {
    /// Call this for each change that is applied, before its files are placed: placing takes large contents out of
    /// staging. `pruned` are the rows that the entry has removed from the list of old versions.
    pub(in crate::engine) fn keep_applied(
        &mut self,
        change: &Change,
        outcomes: &[Outcome],
        touched: &[Touched],
        pruned: &[HistoryRow],
    ) -> Result<(), Fatal> {
        for (op, outcome) in change.ops.iter().zip(outcomes) {
            // A refused transaction (`Not`) or other refused operation makes no version. Its bytes would take room in
            // the history, and no list of versions would lead to them.
            if matches!(outcome, Outcome::Not(_) | Outcome::Refused(_)) {
                continue;
            }
            for (_, Incoming { body, inline, .. }) in op.brings() {
                match (body, inline, op) {
                    (Body::File { content, .. }, Some(data), _) => {
                        self.disk.history.pack(*content, data);
                    }
                    // A large content that a client wrote, which always comes as a `Transact`. Unlike a program's edit,
                    // it is in staging now, where it cannot change while it is copied.
                    (Body::File { content, size }, None, Op::Transact(_)) => {
                        self.keep_put(*content, *size);
                    }
                    // Directories and symlinks have no bytes to keep. A program's large file is left to the other
                    // nodes, which keep it when they replace it. That of a cut gets no copy either, since most versions
                    // of a service are not meant to be kept.
                    _ => {}
                }
            }
        }
        // Without a snapshot nothing is pinned. A later one of the present does not need what is displaced now.
        if !self.index.snapshots().all().is_empty() {
            for touch in touched {
                self.note_displaced(touch);
            }
        }
        // A node that was away may never have had the displaced versions. If so, it fetches them from the others.
        self.note_missed(change, touched)?;
        // The status must not call the history complete for the time of the rows that have left the list.
        self.note_pruned(pruned)
    }

    /// Queues the content that a change displaced, to check later that the history has it if a snapshot needs it.
    fn note_displaced(&mut self, touch: &Touched) {
        let Some(&Body::File { content, size }) = touch.before.as_ref().map(|record| &record.body)
        else {
            return;
        };
        // A rename or a `chmod` leaves the content in the folder.
        if content_of(touch.after.as_ref()) == Some(content) {
            return;
        }
        if self.keeping.wanted.unchecked.len() >= UNCHECKED_MAX {
            self.keeping.wanted.unchecked.clear();
            // Without the queue, no snapshot is known to be whole until the new check has ended.
            self.keeping.audit.done = None;
            self.keeping.audit_again();
        }
        self.keeping.wanted.unchecked.push_back((content, size));
    }

    /// In a cluster of one, keeps a spare copy of a large content that a client wrote. No other node would have it after
    /// a program overwrote the file.
    fn keep_put(&mut self, content: ContentId, size: u64) {
        let staging = &self.disk.staging;
        let history = &self.disk.history;
        // With other nodes, the version is left to those, which keep it when they replace it. A spare copy is only a
        // precaution, so it must not push real old versions out of the history (`has_room_for_spare`). And one copy is
        // enough.
        if !self.peers().is_empty() || !history.has_room_for_spare(size) || history.has(content) {
            return;
        }
        // The next start removes files with this prefix, so a crash leaves no partial copy.
        let name = Name::made("t.draft.spare".to_owned());
        let Ok(source) = staging.open_read(&whole_name(content)) else { return };
        let Ok(spare) = staging.create_anew(&name) else { return };
        // A reflink shares the blocks, and is quick at any size.
        let is_copied = spare.clone_from(&source)
            || (size <= COPIED_BYTES_MAX && copy(&source, &spare, size, Holes::Pages).is_ok());
        // The copy is only a precaution, so a failure is no error.
        if !(is_copied && self.keep_in_history(&name, content)) {
            let _ = self.disk.staging.unlink(&name);
        }
    }
}
