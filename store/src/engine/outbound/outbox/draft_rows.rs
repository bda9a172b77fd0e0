//! The operations of one row, for the change in the making.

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
    /// Puts a row into a draft that has everything that the row needs. If another row needs its name, its content
    /// may follow later.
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
                // A thing that goes into it needs the directory, not only its name.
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

    /// Drafts a row with `step`, unless it is held as part of a mass overwrite.
    fn draft_weighed(
        &mut self,
        id: LocalId,
        row: &Placed,
        draft: &mut Draft,
        step: fn(&mut Self, LocalId, &Placed, &mut Draft) -> Result<Drafted, Fatal>,
    ) -> Result<Drafted, Fatal> {
        if row.seen.is_some() && (self.pending.is_held(id) || self.holds_rules(id, row)?) {
            return Ok(Drafted::Blocked(Blocker::HeldDeletion));
        }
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

    fn draft_deletion(
        &mut self,
        id: LocalId,
        row: &Placed,
        draft: &mut Draft,
    ) -> Result<Drafted, Fatal> {
        let Some(base) = row.base.clone().filter(|_| self.pending.is_queued(id)) else {
            return Ok(Drafted::Taken);
        };
        if let Some(new) = self.awaited_new_name(&base.view.body)? {
            return Ok(Drafted::Blocked(Blocker::NewName(new)));
        }
        match self.table_deletion(&base)? {
            TableDeletion::Send => {}
            TableDeletion::Wait(list) => {
                return Ok(Drafted::Blocked(Blocker::Needs(list, Delay::Other)));
            }
            TableDeletion::Undo => {
                self.set_row(id, None)?;
                self.inbound.unplaced.insert(base.id);
                return Ok(Drafted::Taken);
            }
        }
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
        if let Some(op) = self.keeps_ignored(id, row) {
            draft.push(op, Flight::Forgotten, 0);
        }
        let op = Op::Delete { id: base.id, base: base.version };
        draft.push(op, flight(id, OperationKind::Delete, row), 0);
        Ok(Drafted::Taken)
    }

    fn draft_decision(
        &mut self,
        id: LocalId,
        row: &Placed,
        draft: &mut Draft,
    ) -> Result<Drafted, Fatal> {
        if !self.pending.is_queued(id) {
            // Its content is not known yet.
            return Ok(Drafted::Blocked(self.content_blocker(id)));
        }
        if let Some(until_ms) = self.pending.rests_until_ms(id) {
            return Ok(Drafted::Blocked(Blocker::Repeats { until_ms }));
        }
        if self.path_of_row(id)?.is_some_and(|path| path.as_bytes().len() > PATH_BYTES_MAX) {
            self.leave_out(id, LeftOut::TooLong)?;
            return Ok(Drafted::Taken);
        }
        if self.waits_for_rules(id, row, &draft.rules)? {
            let is_held = self.edited_rules().into_iter().any(|id| self.pending.is_held(id));
            return Ok(Drafted::Blocked(if is_held {
                Blocker::HeldDeletion
            } else {
                Blocker::Rules
            }));
        }
        // A directory above may have come under a rule since the row was queued.
        if self.settle_ignored(id, row)? {
            return Ok(Drafted::Blocked(Blocker::Rules));
        }
        if self.withholds_new(id, row)? {
            return Ok(Drafted::Taken);
        }
        let agreed = match &row.base {
            Some(base) => self.agreed(base.id)?,
            None => None,
        };
        let actual = match self.actual(row)? {
            Actual::Unread => {
                self.settle(id)?;
                return Ok(Drafted::Blocked(Blocker::Unsettled));
            }
            other => other.known(),
        };
        match reconcile(agreed.as_ref(), row.base.as_ref(), actual.as_ref()) {
            Decision::Create => self.draft_create(id, row, draft),
            Decision::Propose(parts) => self.draft_parts(id, row, parts, draft),
            _ => {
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
        // A rename that an ignore file needs cannot wait for that file's rules.
        let waits = !draft.is_for_rules && self.waits_for_rules(id, row, &draft.rules)?;
        if waits || self.is_held_rules(id) {
            return Ok(None);
        }
        let Some(to) = self.location_of(row, draft)? else { return Ok(None) };
        let bytes = to.path.as_bytes().len() * 2;
        if !draft.has_room(bytes) {
            return Ok(Some(Drafted::Full));
        }
        let flown = ProposedRow { id, what: OperationKind::Move, facts: DiskFacts::of(row) };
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
        let bytes = (home.path.as_bytes().len() + to.path.as_bytes().len()) * 2;
        if !draft.has_room(bytes) {
            return Ok(Drafted::Full);
        }
        draft.step_aside(id, file, home, to, bytes);
        Ok(Drafted::Taken)
    }

    /// Moves a thing that stepped aside back to its former place, before it goes to its own. The log may refuse the
    /// last step, if another node moved a directory above; then the thing must not keep the temporary name.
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

    fn draft_create(
        &mut self,
        id: LocalId,
        row: &Placed,
        draft: &mut Draft,
    ) -> Result<Drafted, Fatal> {
        let lost_name = self.databases.lost_name(id).filter(|_| row.base.is_none());
        let renamed = lost_name.map(|name| Placed { name: name.clone(), ..row.clone() });
        let Some(at) = self.location_of(renamed.as_ref().unwrap_or(row), draft)? else {
            return Ok(Drafted::Blocked(Blocker::Directory));
        };
        let how = self.new_directory(id, row)?;
        if let NewDirectory::Merged(into) = how {
            return Ok(Drafted::Blocked(Blocker::Merge(into)));
        }
        if row.is_seen_directory() && self.has_unreported_rules(id)? {
            return Ok(Drafted::Blocked(Blocker::Rules));
        }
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
        let is_answer = parts.content == Part::Change && self.is_by_another(base.id)?;
        if is_answer && let Err(rate) = self.outbound.traffic.pace.check(&path, self.clock.now_ms) {
            return Ok(Drafted::Blocked(Blocker::RateLimit(rate)));
        }
        let mut ops = Vec::new();
        if parts.place == Part::Change {
            // If it was edited too, the log finds any conflict by its base.
            let note = self.backup_note(row, &base)?.filter(|_| parts.content == Part::Keep);
            ops.push((note, Op::Move { id: base.id, to: at.clone() }, OperationKind::Move));
        }
        let mut bytes = at.path.as_bytes().len() * 2;
        if parts.content == Part::Change {
            let (new, note) = match self.noted_incoming(id, row, &at, draft)? {
                Ok(noted) => noted,
                Err(blocker) => return Ok(Drafted::Blocked(blocker)),
            };
            let former = self.place_of_edit(base.id)?.filter(|_| parts.place == Part::Keep);
            bytes += new.bytes() + former.as_ref().map_or(0, |at| at.path.as_bytes().len());
            let at = former.unwrap_or(at);
            let keep = Keep::same(&base.view.attributes, &new.attributes);
            let version = base.version.clone();
            let op = Op::Replace { id: base.id, base: version, at, new, keep };
            ops.push((note, op, OperationKind::Content));
        } else if parts.attributes == Part::Change {
            let known = &base.view.attributes;
            let agreed = self.agreed(base.id)?.map_or(known.clone(), |a| a.view.attributes);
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

    /// As [`Self::incoming`], with the note that the log needs for that content.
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
        if let Some(blocker) = self.wait_for_sound_copy(id, row)? {
            return Ok(Err(blocker));
        }
        let inline = match body {
            Body::File { size, content } if *size > INLINE_BYTES_MAX => {
                let Some(holders) = self.majority_with(id, *content) else {
                    self.offer(id, row)?;
                    // A file cannot be offered while a directory above it is in quarantine.
                    return Ok(Err(self.content_blocker(id)));
                };
                let common = draft.common_holders(holders);
                if !self.is_majority(&common) {
                    // One majority must hold all large contents of a change. The next draft takes this one.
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

    /// The bytes of a small file, from memory or read again.
    fn small_bytes(
        &mut self,
        id: LocalId,
        row: &Placed,
        content: ContentId,
    ) -> Result<Option<Vec<u8>>, Fatal> {
        if let Some(data) =
            self.outbound.data.get(id, content).or(self.databases.small_copy(id, content))
        {
            return Ok(Some(data.to_vec()));
        }
        match self.dir(row.parent).and_then(|dir| dir.read_small(&row.name, INLINE_BYTES_MAX)) {
            Ok((_, Some(data))) if content.names(&data) => Ok(Some(data)),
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

    /// The nodes that hold the large content of a row, if they are a majority.
    fn majority_with(&self, id: LocalId, content: ContentId) -> Option<&BTreeSet<NodeId>> {
        let holders = self.pending.offer(id)?.holders.as_ref()?;
        (holders.content == content && self.is_majority(&holders.nodes)).then_some(&holders.nodes)
    }
}

fn flight(id: LocalId, what: OperationKind, row: &Placed) -> Flight {
    Flight::Row(ProposedRow { id, what, facts: DiskFacts::of(row) })
}
