//! Handles corruption (*rot*) in a small file that shows only when a change of another node takes the file out of the
//! folder.
//!
//! Such a *displaced* file is read then. Other bytes in it usually are an edit that raced with the change. If nothing
//! can have written them, they must not bring a deleted file back, or make a conflict copy.

use pickbox_fs::Dir;
use pickbox_fs::lease::Lease;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::name::Name;
use pickbox_types::record::Body;
use pickbox_types::stat::Kind;

use super::evidence::shows_writes;
use crate::contents::live_file::is_damage;
use crate::engine::inbound::displaced::Written;
use crate::engine::outbound::wall_clock::is_long_unchanged;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Seen};

impl Engine {
    /// Whether a program may have written to the file of a row since it was read. Call this right before the file
    /// leaves the folder: the rename changes its ctime.
    pub(in crate::engine) fn was_written(&self, id: LocalId, row: &Placed, dir: &Dir) -> Written {
        let Some(seen @ Seen { stat, .. }) = &row.seen else { return Written::Maybe };
        // A write in the same tick of the clock as the last change can leave the times as they are. It sets
        // modification and change time alike, so it shows if the two differ now (`shows_writes`). If they are old, its
        // event would have come by now.
        let would_show = shows_writes(stat) || is_long_unchanged(&self.disk.folder, stat);
        // Only small files are read when they leave. Before the first scan has ended, and in a file that changed just
        // before the last stop (*racy*), there may be a write that had no event.
        let is_untouched = stat.kind == Kind::File
            && stat.size <= INLINE_BYTES_MAX
            && would_show
            && self.has_scanned()
            && !self.lifecycle.racy.has(id, seen)
            // A write whose event has not come yet shows in the change time, even if the program has restored the
            // modification time. Taken for rot, that edit would end in the history only. A failed look proves nothing.
            && dir.look(&row.name).is_surely(|now| now.same_to_ctime(stat));
        if is_untouched { Written::No } else { Written::Maybe }
    }

    /// Moves a displaced file that was not written to the history, under the hash of the bytes that it has. False if it
    /// has the expected ones, or a program got to it after all.
    pub(in crate::engine) fn keep_rotten(&mut self, name: &Name, seen: &Seen) -> bool {
        let Some(Body::File { content, .. }) = seen.body else { return false };
        let staging = &self.disk.staging;
        // A program that still has it open may write to it, so it has to wait in quarantine. That includes one that
        // writes through a mapping, which moves no time. So does a file for which the lease cannot tell.
        let closed = staging.open_read(name).ok().filter(|file| file.lease() == Lease::Idle);
        let (stat, bytes) =
            match closed.map(|file| staging.read_small_from(name, &file, INLINE_BYTES_MAX)) {
                Some(Ok((stat, Some(bytes)))) => (stat, bytes),
                // The disk cannot return the bytes. The file is kept under its expected hash, and repaired like any
                // unreadable object of the history.
                Some(Err(error)) if is_damage(error.errno()) => {
                    return self.keep_in_history(name, content);
                }
                _ => return false,
            };
        let found = ContentId::of(&bytes);
        // Another size or modification time means a write between the last look and the move, and that is an edit.
        if found == content || !stat.same_content_hint(&seen.stat) {
            return false;
        }
        log::error!("event=rotten_old_version expected={content} found={found}");
        // The bytes are kept in case they were an edit after all. Under the expected hash, they would be a corrupt
        // object.
        self.keep_in_history(name, found)
    }
}
