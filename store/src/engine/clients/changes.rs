//! Tells clients that follow the folder what changed. A request waits until something changes below its path, or its
//! time is over.
//!
//! Applying an entry yields each record that it changed, with its path. The newest of these changes stay in memory, in
//! order, up to [`KEPT_BYTES_MAX`]. Those of all entries after the *floor* are complete. They are the same on every
//! node, so a client may continue with any node. A checkpoint writes the new ones into a table of this node, as one
//! row. The next start reads the table and gets later changes from the log.
//!
//! [`KEPT_BYTES_MAX`]: crate::engine::clients::recent_changes::KEPT_BYTES_MAX

use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_types::files::{Entry, FileAnswer, FileChange, FileQuery, FileRefusal};
use pickbox_types::name::RelPath;
use pickbox_types::requests::{Answer, Request};

use crate::agreed::Touched;
use crate::engine::clients::file_version::mtime_of;
use crate::engine::clients::recent_changes::{LongPoll, PathChange, WATCHES_MAX};
use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::engine_tables::{save_changes_of, saved_changes_of};
use crate::engine::state::Engine;
use crate::index::tables;

/// The row of the engine's own table with two entries: changes are complete after the first, and saved up to
/// the second.
const KNOWN_ROW: &str = "changes";

impl Engine {
    /// Remembers the changes of an entry, and passes them to the other parts that follow changes.
    pub(in crate::engine) fn note_changes(
        &mut self,
        index: Index,
        by: NodeId,
        touched: &[Touched],
    ) {
        self.note_service_changes(touched);
        self.note_changes_for_attributes(touched);
        self.clients.changes.note(index, by, touched);
        // Before shrinking, which may forget a very large entry at once.
        self.clients.hooks.note_entry(index, &self.clients.changes);
        self.clients.changes.shrink();
    }

    /// Answers a client that follows a path: at once if something has changed there, else later.
    pub(in crate::engine) fn watch_changes(
        &mut self,
        request: Request,
        below: RelPath,
        after: Index,
    ) {
        // Each waiting request takes memory, and is searched for after each change.
        if self.clients.changes.waiting.len() >= WATCHES_MAX {
            (request.reply)(Answer::Busy);
            return;
        }
        let due_ms = self.clock.now_ms + FileQuery::CHANGES_MS;
        if let Some(poll) = self.answer_poll(LongPoll { below, after, due_ms, request }) {
            self.clients.changes.waiting.push_back(poll);
        }
    }

    /// Answers a request if something has changed or its time is over; else returns it.
    fn answer_poll(&self, mut poll: LongPoll) -> Option<LongPoll> {
        let applied = self.index.position().index;
        // Some changes since then are forgotten, perhaps while the request waited. An answer would silently lack them,
        // so the client has to list the folder again.
        if poll.after < self.clients.changes.floor {
            let refusal = FileRefusal::Compacted(applied);
            (poll.request.reply)(Answer::File(FileAnswer::Not(refusal)));
            return None;
        }
        let (found, upto) = self.clients.changes.find(&poll.below, poll.after, applied);
        // When its time is over, the request gets an empty answer. That tells the client that the node is alive, and
        // gives it a later entry to continue from.
        if found.is_empty() && self.clock.now_ms < poll.due_ms {
            // The next search need not look at these entries again, and they may be forgotten without harm.
            poll.after = upto;
            return Some(poll);
        }
        let changes = found.into_iter().map(|change| self.shown(change)).collect();
        (poll.request.reply)(Answer::File(FileAnswer::Changes { upto, changes }));
        None
    }

    fn shown(&self, change: &PathChange) -> FileChange {
        let PathChange { index, path, from, there, by } = change.clone();
        let entry = there.map(|there| Entry {
            version: there.version,
            mtime: mtime_of(&there.body, there.mtime),
            body: there.body,
            mode: there.mode,
            author: self.author_name(there.author),
        });
        FileChange { index, path, entry, from, by: self.author_name(by) }
    }

    /// Answers the waiting requests for which something has changed, or whose time is over.
    pub(in crate::engine) fn answer_change_polls(&mut self) {
        let Some(waiting) = self.clients.changes.take_waiting(self.clock.now_ms) else { return };
        let waiting = waiting.into_iter().filter_map(|poll| self.answer_poll(poll)).collect();
        self.clients.changes.waiting = waiting;
    }

    /// Begins anew after a state was taken over from another node: the changes that led to that state are unknown.
    pub(in crate::engine) fn forget_changes(&mut self) -> Result<(), Fatal> {
        self.clients.changes.begin_at(self.index.position().index);
        self.clients.hooks.start_over(&self.clients.changes);
        // The reports of how far this host lags learn of files from entries too, and have to search for these instead.
        self.lags.skip_entries();
        // The waiting requests are checked again, so that those that have missed changes are refused.
        let waiting = std::mem::take(&mut self.clients.changes.waiting);
        for LongPoll { below, after, request, .. } in waiting {
            self.watch_changes(request, below, after);
        }
        self.save_changes()
    }

    /// Writes new changes into the table, before the index is made durable.
    pub(in crate::engine) fn save_changes(&mut self) -> Result<(), Fatal> {
        let new = self.clients.changes.unsaved();
        let floor = self.clients.changes.floor;
        let upto = self.index.position().index;
        let row = if new.is_empty() { None } else { Some(tables::encode(&new)?) };
        save_changes_of(&self.index, floor, upto, row.as_deref())?;
        let known = postcard::to_vec(&(floor, upto)).map_err(|_| Fatal::Encode)?;
        self.set_meta(KNOWN_ROW, &known)?;
        self.clients.changes.saved = upto;
        Ok(())
    }

    /// Reads the changes up to the last checkpoint. The log repeats the later ones.
    pub(in crate::engine) fn load_changes(&mut self) -> Result<(), Fatal> {
        let applied = self.index.position().index;
        let row = self.meta(KNOWN_ROW)?;
        let known: Option<(Index, Index)> = row.and_then(|bytes| postcard::from_bytes(&bytes).ok());
        // The index may be newer than the last checkpoint. The log does not repeat the entries in between, so the saved
        // changes would have a gap, and none of them counts.
        self.clients.changes.floor = match known {
            Some((floor, upto)) if upto == applied => floor,
            _ => applied,
        };
        for row in saved_changes_of(&self.index)? {
            let row: Vec<PathChange> = tables::decode(&row, "changes")?;
            for change in row {
                self.clients.changes.push(change);
            }
        }
        self.clients.changes.saved = applied;
        // No client waits yet, so the loaded changes are news to nobody.
        self.clients.changes.told = applied;
        // This also drops the loaded changes at or below the floor.
        self.clients.changes.shrink();
        Ok(())
    }
}
