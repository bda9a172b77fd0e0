//! Turns one row into operations of a *draft*, the next proposal, or says why the row has to wait.
//!
//! The caller has already drafted what the row needs, such as its directory. `Drafted::Taken` also means that a row
//! turned out to need no operation, so that the rows which depend on it go on. A *hold* is a set of changes that await
//! a person's approval. A large file is *offered* to the other nodes before it can be drafted.

use std::collections::BTreeSet;

use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::name::{Name, PATH_BYTES_MAX};
use pickbox_types::op::{Incoming, Keep, Location, Note, OPS_MAX, Op, Parent};
use pickbox_types::reconcile::{Decision, Part, Parts, merged_attributes, reconcile};
use pickbox_types::record::{Body, FileId, Record};

use super::draft::Draft;
use super::order::{Dependency, Drafted};
use crate::engine::fatal::Fatal;
use crate::engine::git::tables::TableDeletion;
use crate::engine::inbound::out_of_sight::temporary_name;
use crate::engine::inbound::swaps::NewDirectory;
use crate::engine::outbound::in_flight::Flight;
use crate::engine::pending::reason::{Blocker, Delay};
use crate::engine::row_view::Actual;
use crate::engine::sightings::left_out::LeftOut;
use crate::engine::state::Engine;
use crate::placed::journal::{DiskFacts, OperationKind, ProposedRow};
use crate::placed::{LocalId, Placed, Seen};

impl Engine {
    /// Puts a row into a draft that has everything that the row needs. `dependency` says why another row needs this one
    /// first, if one does.
    pub(super) fn draft_row(
        &mut self,
        id: LocalId,
        dependency: Option<Dependency>,
        draft: &mut Draft,
    ) -> Result<Drafted, Fatal> {
        if draft.is_done(id) {
            return Ok(Drafted::Taken);
        }
        let drafted = match self.row(id)? {
            None => {
                self.pending.unqueue(id);
                Drafted::Taken
            }
            Some(row) if row.seen.is_none() => {
                self.go_back(id, draft);
                self.draft_weighed(id, &row, draft, Self::draft_deletion)?
            }
            Some(row) => {
                self.go_back(id, draft);
                let drafted = self.draft_weighed(id, &row, draft, Self::draft_decision)?;
                // If another row only needs this one out of the way, the rename can go without the content, which may
                // take long. A row that goes into this one needs the directory itself.
                let is_name_enough = dependency.is_some_and(|why| why != Dependency::Directory);
                if matches!(drafted, Drafted::Blocked(_)) && is_name_enough {
                    self.draft_name(id, &row, draft)?.unwrap_or(drafted)
                } else {
                    drafted
                }
            }
        };
        if drafted == Drafted::Taken {
            draft.mark_done(id);
        }
        Ok(drafted)
    }

    /// Drafts a row with `step`, unless a guard against mass changes keeps it back.
    fn draft_weighed(
        &mut self,
        id: LocalId,
        row: &Placed,
        draft: &mut Draft,
        step: fn(&mut Self, LocalId, &Placed, &mut Draft) -> Result<Drafted, Fatal>,
    ) -> Result<Drafted, Fatal> {
        // The change is in a hold, or goes into one because it would make many files ignored. Deletions have passed
        // their own check before they were queued. `HeldDeletion` stands for any kind of hold.
        if row.seen.is_some() && (self.pending.is_held(id) || self.holds_rules(id, row)?) {
            return Ok(Drafted::Blocked(Blocker::HeldDeletion));
        }
        // Too many overwrites or deletions would push the former versions out of the other hosts' histories.
        let cost = match self.weigh_overwrite(id, row, &draft.displaced)? {
            Ok(cost) => cost,
            Err(blocker) => return Ok(Drafted::Blocked(blocker)),
        };
        let drafted = step(self, id, row, draft)?;
        if drafted == Drafted::Taken {
            self.count_drafted(cost, &mut draft.displaced);
        }
        Ok(drafted)
    }

    /// Drafts the deletion of a row whose file is gone.
    fn draft_deletion(
        &mut self,
        id: LocalId,
        row: &Placed,
        draft: &mut Draft,
    ) -> Result<Drafted, Fatal> {
        // Without a base, the log has nothing to delete.
        let Some(base) = row.base.clone() else { return Ok(Drafted::Taken) };
        // Only a queued deletion has passed the mass-deletion check. Sending any other would get around that check.
        // `Taken` frees no name wrongly: `change_of_deleted` makes other rows wait for such a deletion, unless it will
        // not be sent at all.
        if !self.pending.is_queued(id) {
            return Ok(Drafted::Taken);
        }
        // A large file that moved to a new name may be corrupt here. The other nodes then have the only sound copies,
        // and must keep them until a majority holds the content for the new name.
        if let Some(new) = self.awaited_new_name(&base.view.body)? {
            return Ok(Drafted::Blocked(Blocker::NewName(new)));
        }
        // Git can keep its refs in tables, which a list names. The deletion of a table waits until the list is decided,
        // and is undone if a list that has won a conflict still needs the table. Otherwise branches would be lost.
        match self.table_deletion(&base)? {
            TableDeletion::Send => {}
            TableDeletion::Wait(list) => {
                return Ok(Drafted::Blocked(Blocker::Needs(list, Delay::Other)));
            }
            TableDeletion::Undo => {
                // Without a row, the log's file is placed anew.
                self.set_row(id, None)?;
                self.inbound.unplaced.insert(base.id);
                return Ok(Drafted::Taken);
            }
        }
        // The log may still have ignored files in a deleted directory, which would never be empty with them. This
        // deletes only their records: they stay on the disks. A list that is cut off at `OPS_MAX` fills the draft, so
        // the directory's own deletion is never drafted before the rest of them.
        for (id, record) in self.ignored_below(base.id, OPS_MAX)? {
            if !draft.has_room(0) {
                return Ok(Drafted::Full);
            }
            let op = Op::Delete { id, base: record.version };
            draft.push(op, Flight::Forgotten, 0);
        }
        if !draft.has_room(0) {
            return Ok(Drafted::Full);
        }
        // The deletion of an ignore file must not release the files that it has kept on their hosts. The operation
        // `KeepIgnored` tells all hosts to go on ignoring those.
        if let Some(op) = self.keeps_ignored(id, row) {
            draft.push(op, Flight::Forgotten, 0);
        }
        let op = Op::Delete { id: base.id, base: base.version };
        draft.push(op, flight(id, OperationKind::Delete, row), 0);
        Ok(Drafted::Taken)
    }

    /// Drafts a row whose file exists. It is compared with the log again, since either may have changed while it
    /// waited.
    fn draft_decision(
        &mut self,
        id: LocalId,
        row: &Placed,
        draft: &mut Draft,
    ) -> Result<Drafted, Fatal> {
        if !self.pending.is_queued(id) {
            // Another row needs this one, which is queued only once its content is known.
            return Ok(Drafted::Blocked(self.content_blocker(id)));
        }
        // This change was committed many times without effect. Without a rest it would flood the log.
        if let Some(until_ms) = self.pending.rests_until_ms(id) {
            return Ok(Drafted::Blocked(Blocker::Repeats { until_ms }));
        }
        // The log takes no path of this length, so waiting would not help. `leave_out` takes the row out of the outbox.
        if self.path_of_row(id)?.is_some_and(|path| path.as_bytes().len() > PATH_BYTES_MAX) {
            self.leave_out(id, LeftOut::TooLong)?;
            return Ok(Drafted::Taken);
        }
        // An edited ignore file would ignore this row, which may be a secret, so the rules go first. If they are in a
        // hold, the row is reported as waiting for a person too.
        if self.waits_for_rules(id, row, &draft.rules)? {
            let is_held = self.edited_rules().into_iter().any(|id| self.pending.is_held(id));
            return Ok(Drafted::Blocked(if is_held {
                Blocker::HeldDeletion
            } else {
                Blocker::Rules
            }));
        }
        // A directory above may have come under a rule since the row was queued. The row's work has then ended.
        // `Blocked` only keeps the rows back that need it.
        if self.settle_ignored(id, row)? {
            return Ok(Drafted::Blocked(Blocker::Rules));
        }
        // An ignore file above cannot be decoded, and may be meant to cover this new file. The file is left out
        // and stays on this host, since it may be a secret.
        if self.withholds_new(id, row)? {
            return Ok(Drafted::Taken);
        }
        let agreed = match &row.base {
            Some(base) => self.agreed(base.id)?,
            None => None,
        };
        let actual = match self.actual(row)? {
            Actual::Unread => {
                // Settling the row asks for a reading of its file.
                self.settle(id)?;
                return Ok(Drafted::Blocked(Blocker::Unsettled));
            }
            other => other.known(),
        };
        match reconcile(agreed.as_ref(), row.base.as_ref(), actual.as_ref()) {
            Decision::Create => self.draft_create(id, row, draft),
            Decision::Propose(parts) => self.draft_parts(id, row, parts, draft),
            _ => {
                // There is nothing to send any more. Settling the row starts whatever is due instead.
                self.settle(id)?;
                Ok(Drafted::Taken)
            }
        }
    }

    /// Drafts a rename without the new content, which is still on its way, because another row needs the name. `None`
    /// if even that is not possible.
    fn draft_name(
        &mut self,
        id: LocalId,
        row: &Placed,
        draft: &mut Draft,
    ) -> Result<Option<Drafted>, Fatal> {
        let Some(base) = &row.base else { return Ok(None) };
        // A rename must neither overtake the rules that would ignore it, nor escape the hold that it is in for making
        // many files ignored. But a rename that an ignore file needs (`is_for_rules`) goes first, or the two would wait
        // for each other. A held overwrite may be renamed, since that displaces no content.
        let waits = !draft.is_for_rules && self.waits_for_rules(id, row, &draft.rules)?;
        if waits || self.is_held_rules(id) {
            return Ok(None);
        }
        let Some(to) = self.location_of(row, draft)? else { return Ok(None) };
        // A place has the name beside the whole path, so twice the path is an upper bound.
        let bytes = to.path.as_bytes().len() * 2;
        if !draft.has_room(bytes) {
            return Ok(Some(Drafted::Full));
        }
        let flown = ProposedRow { id, what: OperationKind::Move, facts: DiskFacts::of(row) };
        // If the rename makes a backup, as of `f` to `f~`, the note has the content that the user saw. The log skips
        // the rename if the file has another one by now, or another host's edit would be hidden in the backup.
        // `Flight::Name` leaves the row pending for its content.
        draft.note(self.backup_note(row, base)?);
        draft.push(Op::Move { id: base.id, to }, Flight::Name(flown), bytes);
        Ok(Some(Drafted::Taken))
    }

    /// Moves a thing of the log to a temporary name. It gets its own name later in the same change.
    pub(super) fn draft_aside(&self, id: LocalId, draft: &mut Draft) -> Result<Drafted, Fatal> {
        let Some(file) = self.file_of(id)? else {
            return Ok(Drafted::Blocked(Blocker::Unsettled));
        };
        let Some(Record { parent, name, .. }) = self.index.record(file)? else {
            return Ok(Drafted::Blocked(Blocker::Unsettled));
        };
        let Some(directory) = self.index.path_of(parent)? else {
            return Ok(Drafted::Blocked(Blocker::Directory));
        };
        let at =
            |name: Name| Location { parent: Parent::Id(parent), path: directory.join(&name), name };
        let home = at(name);
        let to = at(temporary_name(file));
        // This reserves room for the move back in `go_back` too. Each place has its name beside its path, hence twice.
        let bytes = (home.path.as_bytes().len() + to.path.as_bytes().len()) * 2;
        if !draft.has_room(bytes) {
            return Ok(Drafted::Full);
        }
        draft.step_aside(id, file, home, to, bytes);
        Ok(Drafted::Taken)
    }

    /// Moves a thing that stepped aside back to its former place, before it goes to its own. The log may refuse the
    /// last step if another node has moved a directory above, and the thing must not keep the temporary name then. If
    /// the row is blocked after this, the whole ring is taken back, with this move.
    fn go_back(&self, id: LocalId, draft: &mut Draft) {
        if let Some(home) = draft.take_home(id)
            && let Ok(Some(file)) = self.file_of(id)
        {
            draft.push(Op::Move { id: file, to: home }, Flight::Forgotten, 0);
        }
    }

    /// The log can never take this thing as it is. It stays on this disk only, and the log of the daemon names it.
    pub(in crate::engine) fn leave_out(&mut self, id: LocalId, why: LeftOut) -> Result<(), Fatal> {
        self.pending.refuse(id);
        if let Some(path) = self.path_of_row(id)?
            && self.sightings.left_out.insert(path.clone(), why)
        {
            log::warn!("event=left_out path=\"{path}\" reason=\"{why}\"");
        }
        Ok(())
    }

    /// The place of a row for a proposal; `None` while its directory is neither in the log nor in the draft.
    fn location_of(&self, row: &Placed, draft: &Draft) -> Result<Option<Location>, Fatal> {
        let (parent, above, name) = if row.parent == LocalId::QUARANTINE {
            // A file in quarantine is proposed for the place in the folder where it belongs.
            let home = self.home_in_log(row)?;
            let Some(directory) = home.directory() else { return Ok(None) };
            (Some(Parent::Id(directory)), self.path_of_file(directory)?, home.name)
        } else {
            let parent =
                draft.made_parent(row.parent).or(self.file_of(row.parent)?.map(Parent::Id));
            (parent, self.home_path(row.parent)?, row.name.clone())
        };
        Ok(parent.zip(above).map(|(parent, above)| Location {
            parent,
            path: above.join(&name),
            name,
        }))
    }

    /// Drafts the creation of a file, link or directory that the log does not have.
    fn draft_create(
        &mut self,
        id: LocalId,
        row: &Placed,
        draft: &mut Draft,
    ) -> Result<Drafted, Fatal> {
        // A database that got commits after it was replaced has come back under another name. It is proposed under its
        // former one, so that the log lists it as a conflict. If the row has a base, that has happened already, and
        // must not be repeated.
        let lost_name = self.databases.lost_name(id).filter(|_| row.base.is_none());
        let renamed = lost_name.map(|name| Placed { name: name.clone(), ..row.clone() });
        let Some(at) = self.location_of(renamed.as_ref().unwrap_or(row), draft)? else {
            return Ok(Drafted::Blocked(Blocker::Directory));
        };
        // Another host may have renamed a directory to this name, which is not placed here yet. A new directory here
        // then waits until placing merges it into that one. It becomes a conflict copy (`Apart`) if the two cannot be
        // merged, or if a blocked change of that one may need it.
        let how = self.new_directory(id, row)?;
        if let NewDirectory::Merged(into) = how {
            return Ok(Drafted::Blocked(Blocker::Merge(into)));
        }
        // Events for single entries can overtake the listing of a new directory. Its ignore file has to be known before
        // any of them is sent, and they all wait for the directory.
        if row.is_seen_directory() && self.has_unreported_rules(id)? {
            return Ok(Drafted::Blocked(Blocker::Rules));
        }
        // Programs on two hosts could answer each other for ever by creating a file again, so its path has a budget. A
        // directory has none: all its entries would have to wait too.
        if !row.is_seen_directory()
            && let Err(rate) = self.outbound.traffic.pace.check(&at.path, self.clock.now_ms)
        {
            return Ok(Drafted::Blocked(Blocker::RateLimit(rate)));
        }
        let (new, note) = match self.noted_incoming(id, row, &at, draft)? {
            Ok(noted) => noted,
            Err(blocker) => return Ok(Drafted::Blocked(blocker)),
        };
        let bytes = at.path.as_bytes().len() + new.bytes();
        if !draft.has_room(bytes) {
            return Ok(Drafted::Full);
        }
        draft.count_version(at.path.clone());
        // The notes tell the log what only this host knows. An undo keeps a file that is older than the cluster
        // (`note_existing`). The other three concern different things, so one is enough: a file of git is judged by its
        // meaning in a conflict; a late edit of a replaced file is listed as a conflict; and a directory that was moved
        // in is told from one that was made here.
        draft.note_existing(self.is_first_file(row));
        draft.note(note.or_else(|| self.late_edit_note(row)).or_else(|| self.moved_in_note(id)));
        let op = if how == NewDirectory::Apart {
            Op::CreateApart { at, new }
        } else {
            Op::Create { at, new }
        };
        draft.push(op, flight(id, OperationKind::Content, row), bytes);
        Ok(Drafted::Taken)
    }

    /// Whether another node made the latest version of a file. Then a new version here may be a program's answer to
    /// it, and has a budget. A node that writes alone has none.
    fn is_by_another(&self, id: FileId) -> Result<bool, Fatal> {
        Ok(self.index.record(id)?.is_some_and(|record| record.author != self.me))
    }

    /// Drafts the changes of a file that the log has: of its place, and of its content or else its attributes.
    fn draft_parts(
        &mut self,
        id: LocalId,
        row: &Placed,
        parts: Parts,
        draft: &mut Draft,
    ) -> Result<Drafted, Fatal> {
        let Some(base) = row.base.clone() else {
            return Ok(Drafted::Blocked(Blocker::Unsettled));
        };
        let Some(at) = self.location_of(row, draft)? else {
            return Ok(Drafted::Blocked(Blocker::Directory));
        };
        let path = at.path.clone();
        // The budget stops programs on two hosts that rewrite a file whenever it arrives, and would fill the log for
        // ever. It counts versions, so only a new content spends it. Renames and attributes are not limited.
        let is_answer = parts.content == Part::Change && self.is_by_another(base.id)?;
        if is_answer && let Err(rate) = self.outbound.traffic.pace.check(&path, self.clock.now_ms) {
            return Ok(Drafted::Blocked(Blocker::RateLimit(rate)));
        }
        let mut ops = Vec::new();
        if parts.place == Part::Change {
            // If the rename makes a backup, the note keeps another host's edit from being hidden in it. A file that was
            // also edited needs none: the log finds any conflict by its base.
            let note = self.backup_note(row, &base)?.filter(|_| parts.content == Part::Keep);
            ops.push((note, Op::Move { id: base.id, to: at.clone() }, OperationKind::Move));
        }
        // The place can be in two operations: the move and the new content.
        let mut bytes = at.path.as_bytes().len() * 2;
        if parts.content == Part::Change {
            let (new, note) = match self.noted_incoming(id, row, &at, draft)? {
                Ok(noted) => noted,
                Err(blocker) => return Ok(Drafted::Blocked(blocker)),
            };
            // If this disk has followed another host's rename since the edit, the log gets the place at which the edit
            // was made. The edit is in conflict with a file that has taken that place. That place is not used if a user
            // here has renamed the file too: the edit then goes with that rename.
            let former = self.place_of_edit(base.id)?.filter(|_| parts.place == Part::Keep);
            bytes += new.bytes() + former.as_ref().map_or(0, |at| at.path.as_bytes().len());
            let at = former.unwrap_or(at);
            // `keep` names the attributes that were not changed here, so that another host's change of them survives.
            let keep = Keep::same(&base.view.attributes, &new.attributes);
            let version = base.version.clone();
            let op = Op::Replace { id: base.id, base: version, at, new, keep };
            ops.push((note, op, OperationKind::Content));
        } else if parts.attributes == Part::Change {
            // Only the attributes that differ from the base were changed here. The others are sent as the log has them.
            let known = &base.view.attributes;
            let agreed =
                self.agreed(base.id)?.map_or(known.clone(), |agreed| agreed.view.attributes);
            let actual = row.seen.as_ref().map_or(agreed.clone(), Seen::attributes);
            let keep = Keep::same(known, &actual);
            let attributes = merged_attributes(&agreed, known, actual);
            bytes += attributes.bytes();
            let op = Op::Attributes { id: base.id, attributes, keep };
            ops.push((None, op, OperationKind::Attributes));
        }
        if !draft.has_room(bytes) {
            return Ok(Drafted::Full);
        }
        if is_answer {
            draft.count_version(path);
        }
        // An ignore file that was deleted and made again looks like an edit to the log. It must not release the files
        // that the former one has kept on their hosts.
        if let Some(op) = self.keeps_ignored(id, row) {
            draft.push(op, Flight::Forgotten, 0);
        }
        for (note, op, what) in ops {
            draft.note(note);
            draft.push(op, flight(id, what, row), bytes);
            bytes = 0;
        }
        Ok(Drafted::Taken)
    }

    /// The content of a row for an operation, or why it has to wait. Git's index and its list of tables get a note, by
    /// which the log tells a real change from a mere refresh in a conflict. The row also waits if git has replaced the
    /// file before the note could be made.
    fn noted_incoming(
        &mut self,
        id: LocalId,
        row: &Placed,
        at: &Location,
        draft: &mut Draft,
    ) -> Result<Result<(Incoming, Option<Note>), Blocker>, Fatal> {
        Ok(match self.incoming(id, row, draft)? {
            Ok(new) => self.git_note(id, &at.path, &new)?.map(|note| (new, note)),
            Err(blocker) => Err(blocker),
        })
    }

    /// The content of a row for an operation, unless it must be read first or held by more nodes.
    fn incoming(
        &mut self,
        id: LocalId,
        row: &Placed,
        draft: &mut Draft,
    ) -> Result<Result<Incoming, Blocker>, Fatal> {
        let Some(seen @ Seen { body: Some(body), .. }) = &row.seen else {
            return Ok(Err(Blocker::Unsettled));
        };
        // If the file may be corrupt, its bytes must not spread. It is checked, or a sound copy is fetched and sent.
        if let Some(blocker) = self.wait_for_sound_copy(id, row)? {
            return Ok(Err(blocker));
        }
        let inline = match body {
            Body::File { size, content } if *size > INLINE_BYTES_MAX => {
                // The log has only the hash of a large file, so the bytes must be on a majority before it names them.
                let Some(holders) = self.majority_with(id, *content) else {
                    self.offer(id, row)?;
                    // A file cannot be offered while a directory above it is in quarantine, so there may still be no
                    // offer to wait for.
                    return Ok(Err(self.content_blocker(id)));
                };
                let common = draft.common_holders(holders);
                if !self.is_majority(&common) {
                    // One majority must hold all large contents of a change, since a proposal names only one set of
                    // holders. The next draft takes this one.
                    return Ok(Err(Blocker::LargeFile(None)));
                }
                *draft.holders_mut() = Some(common);
                None
            }
            Body::File { content, .. } => match self.small_bytes(id, row, *content)? {
                Some(data) => Some(data),
                None => return Ok(Err(Blocker::Unsettled)),
            },
            Body::Directory | Body::Symlink { .. } => None,
        };
        Ok(Ok(Incoming { body: body.clone(), attributes: seen.attributes(), inline }))
    }

    /// Why a row waits whose content is not ready.
    fn content_blocker(&self, id: LocalId) -> Blocker {
        if self.pending.is_offered(id) { Blocker::Content } else { Blocker::Unsettled }
    }

    /// The bytes of a small file, from memory or read again. `None` if the file no longer has this content.
    fn small_bytes(
        &mut self,
        id: LocalId,
        row: &Placed,
        content: ContentId,
    ) -> Result<Option<Vec<u8>>, Fatal> {
        // The version of a database in use is a consistent copy, which cannot be read from its file again.
        if let Some(data) =
            self.outbound.data.get(id, content).or(self.databases.small_copy(id, content))
        {
            return Ok(Some(data.to_vec()));
        }
        match self.dir(row.parent).and_then(|dir| dir.read_small(&row.name, INLINE_BYTES_MAX)) {
            Ok((_, Some(data))) if content.names(&data) => Ok(Some(data)),
            // Other bytes under the same times may be corruption. A new look would take them for an edit and spread
            // them, so the row waits for the verdict.
            Ok((stat, Some(data)))
                if self.suspects_rot_in_change(id, row, &stat, ContentId::of(&data))? =>
            {
                Ok(None)
            }
            _ => {
                // The file changed since it was seen. The watcher will report it; this makes sure.
                self.pending.unqueue(id);
                self.look_again(id)?;
                Ok(None)
            }
        }
    }

    /// The nodes that hold the large content of a row, if they are a majority. The offer may have brought an earlier
    /// content of the file, and the members may have changed since its report. In both cases the log would name bytes
    /// that no majority has.
    fn majority_with(&self, id: LocalId, content: ContentId) -> Option<&BTreeSet<NodeId>> {
        let holders = self.pending.offer(id)?.holders.as_ref()?;
        (holders.content == content && self.is_majority(&holders.nodes)).then_some(&holders.nodes)
    }
}

/// The origin of an operation that stands for a row, with the state of its file as it is proposed.
fn flight(id: LocalId, what: OperationKind, row: &Placed) -> Flight {
    Flight::Row(ProposedRow { id, what, facts: DiskFacts::of(row) })
}
