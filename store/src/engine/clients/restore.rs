//! Restores: a transaction that names old versions is proposed when their bytes are at hand.
//!
//! Small versions that this node has are read into the entry. The others become *drafts*, files in staging, as if a
//! client had written them. They are fetched from any node that has them, and *offered* to the others until a majority
//! of disks holds them. So the history may drop its own copies meanwhile. If one version cannot be found, nothing is
//! changed, and the answer names all such versions.

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::files::{FileAnswer, FileQuery, FileRefusal, Source, Step, Transaction};
use pickbox_types::name::RelPath;
use pickbox_types::op::{CHANGE_BYTES_MAX, Incoming, PUT_BYTES_MAX};
use pickbox_types::record::Body;
use pickbox_types::requests::{Answer, Freshness, Query, Request};
use pickbox_types::restoring::FileData;

use crate::engine::clients::draft_files::DraftContent;
use crate::engine::clients::file_version::content_of;
use crate::engine::clients::pending_restores::{
    FILLING_MAX, FilledDraft, PendingRestore, RestoredContent, VERSIONS_AHEAD_MAX,
    VERSIONS_BACK_MAX,
};
use crate::engine::clients::pending_transactions::{
    CHANGE_FRAME_BYTES, FileContent, PendingTransaction,
};
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

/// Transactions that may wait for versions. Each keeps up to an entry of bytes in memory, and takes drafts.
const RETURNING_MAX: usize = 16;
/// Versions begun in one pass, some 50 us each.
const BEGUN_PER_PASS: usize = 64;

impl Engine {
    /// Accepts a transaction that names versions, and begins to gather them.
    pub(in crate::engine) fn bring_back(
        &mut self,
        request: Request,
        asked: Transaction,
    ) -> Result<(), Fatal> {
        if self.clients.drafts.returning.len() >= RETURNING_MAX {
            self.drop_sources(&asked);
            (request.reply)(Answer::Busy);
            return Ok(());
        }
        let count = asked.contents().filter(|source| source.is_restored()).count();
        let mut contents = Vec::new();
        let mut refusal = None;
        // This only limits the size of one request. Whether it fits into an entry is checked in `transact_with`.
        if count > VERSIONS_BACK_MAX {
            refusal = Some(FileRefusal::TooMuch);
        }
        let mut room = PUT_BYTES_MAX;
        let asked = asked.map(|source| {
            // After a refusal too, because a draft ends with its transaction in any case.
            contents.push(self.restored_content(source, &mut room));
            contents.len() - 1
        });
        let mut found = Vec::new();
        for content in contents {
            match content? {
                Ok(content) => found.push(content),
                Err(why) => refusal = refusal.or(Some(why)),
            }
        }
        if let Some(why) = refusal {
            self.drop_restored(found);
            (request.reply)(Answer::File(FileAnswer::Not(why)));
            return Ok(());
        }
        let size = |at: &usize| found.get(*at).map_or(0, RestoredContent::frame_bytes);
        let mut asked = asked;
        asked.steps = with_attributes(asked.steps, &found);
        // The bytes of versions get only the room that the steps leave in the entry.
        let taken = CHANGE_FRAME_BYTES + asked.bytes(size);
        let left = u64::try_from(CHANGE_BYTES_MAX.saturating_sub(taken)).unwrap_or(0);
        let restore = PendingRestore::new(request, asked, found, room.min(left));
        self.clients.drafts.returning.push(restore);
        Ok(())
    }

    /// What a source stands for: a version whose bytes are to be gathered, or a content that the client has given.
    fn restored_content(
        &mut self,
        source: Source,
        room: &mut u64,
    ) -> Result<Result<RestoredContent, FileRefusal>, Fatal> {
        if let Some((path, index)) = source.version() {
            return self.version_content(path, index);
        }
        let Source::Past(data) = source else {
            return Ok(self.take_source(source, room).map(RestoredContent::Here));
        };
        let FileData { body, attributes } = *data;
        let name = content_of(&body).0.map_or_default(|content| content.to_string());
        Ok(Ok(RestoredContent::Version(name, Incoming { body, attributes, inline: None })))
    }

    /// The version that is to be restored, or the reason why there is none.
    fn version_content(
        &mut self,
        path: &RelPath,
        index: Index,
    ) -> Result<Result<RestoredContent, FileRefusal>, Fatal> {
        Ok(match self.version_named(path, index)? {
            Ok(version) => {
                let body = version.body;
                let attributes = version.attributes;
                let new = Incoming { body, attributes, inline: None };
                Ok(RestoredContent::Version(format!("{path}@{index}"), new))
            }
            // `there` lists the versions that the path does have. Without any, there are no others to suggest.
            Err(none) if none.there.is_empty() => Err(FileRefusal::NotFound(path.clone())),
            Err(none) => Err(FileRefusal::NoVersion(none)),
        })
    }

    /// Gathers more versions, and proposes the transactions that are complete.
    pub(in crate::engine) fn restores_pass(&mut self) -> Result<(), Fatal> {
        for mut restore in std::mem::take(&mut self.clients.drafts.returning) {
            if let Err(answer) = self.gather(&mut restore)? {
                self.end_restore(restore, answer);
            } else if restore.is_whole() && self.may_propose(&restore) {
                self.propose_restore(restore)?;
            } else {
                self.clients.drafts.returning.push(restore);
            }
        }
        Ok(())
    }

    /// Whether a transaction can get all offers that it needs. Their number is limited, so two that each hold some and
    /// need more would wait for each other. One with a single offer holds nothing while it waits. `ahead` has the
    /// transactions that are on offer, and only those with several contents delay this one.
    fn may_propose(&self, restore: &PendingRestore) -> bool {
        restore.large_count() < 2
            || !self.clients.drafts.ahead.iter().any(PendingTransaction::has_several)
    }

    /// Whether the next pass advances a restore, without an event.
    pub(in crate::engine) fn has_restore_work(&self) -> bool {
        let is_ready = |one: &PendingRestore| one.is_whole() && self.may_propose(one);
        self.clients.drafts.returning.iter().any(|one| one.has_to_gather() || is_ready(one))
    }

    /// Takes the drafts that are filled, and begins further versions, a bounded number in one pass. `Err` ends the
    /// restore.
    fn gather(&mut self, restore: &mut PendingRestore) -> Result<Result<(), Answer>, Fatal> {
        while let Ok(FilledDraft { position, answer }) = restore.drafts.1.try_recv() {
            restore.filling -= 1;
            if let Err(answer) = self.take_filled(restore, position, answer) {
                return Ok(Err(answer));
            }
        }
        for _ in 0..BEGUN_PER_PASS {
            // Further drafts would use up those of other clients, and their answers might not fit into the channel.
            if restore.filling >= FILLING_MAX || restore.next >= restore.contents.len() {
                break;
            }
            let position = restore.next;
            restore.next += 1;
            self.begin_content(restore, position)?;
        }
        Ok(Ok(()))
    }

    /// Reads a version into the entry, or requests a draft with its bytes.
    fn begin_content(
        &mut self,
        restore: &mut PendingRestore,
        position: usize,
    ) -> Result<(), Fatal> {
        let Some(RestoredContent::Version(_, new)) = restore.contents.get(position) else {
            return Ok(());
        };
        // Directories and symlinks have no bytes to gather.
        let Body::File { size, content } = new.body else {
            let new = new.clone();
            restore.set(position, FileContent::Here(new));
            return Ok(());
        };
        // The version must fit into the entry, and `whole_piece` must find it on this node without waiting. Any other
        // goes through a draft, which can wait for a fetch.
        if size <= restore.room_for_one()
            && let Some(data) = self.whole_piece(content, size)?
        {
            let new = with_bytes(new, data);
            restore.room -= size;
            restore.set(position, FileContent::Here(new));
            return Ok(());
        }
        let filled = restore.drafts.0.clone();
        restore.filling += 1;
        let reply = Box::new(move |answer| {
            // The channel has room for all drafts that are filled at a time. If the transaction has ended, the
            // draft is removed when it is old.
            let _ = filled.try_send(FilledDraft { position, answer });
        });
        // The engine is its own client here. The query and its freshness are only placeholders, since the content is
        // known. No bytes are announced (0), because the size of the content counts.
        let query = Query::File(FileQuery::Draft { from: None, announced_bytes: 0 });
        let request = Request { query, freshness: Freshness::Local, reply };
        self.begin_draft_of(request, Some((content, size)), 0)
    }

    /// Takes the bytes of a version from its draft, or notes that the version is lost.
    fn take_filled(
        &mut self,
        restore: &mut PendingRestore,
        position: usize,
        answer: Answer,
    ) -> Result<(), Answer> {
        let Some(RestoredContent::Version(name, new)) = restore.contents.get(position) else {
            return Ok(());
        };
        let draft = match answer {
            Answer::File(FileAnswer::Draft(draft)) => draft,
            // Gathering goes on, so that the answer names all lost versions at once.
            Answer::Unavailable(why) => {
                restore.lost.push(name.clone());
                restore.why = why;
                return Ok(());
            }
            other => return Err(other),
        };
        let refused = |why| Answer::File(FileAnswer::Not(why));
        let content = match self.take_draft(draft, restore.room_for_one()).map_err(refused)? {
            DraftContent::Bytes(data) => {
                restore.room -= u64::try_from(data.len()).unwrap_or(0).min(restore.room);
                FileContent::Here(with_bytes(new, data))
            }
            DraftContent::File(file) => FileContent::Large(file, new.attributes.clone()),
        };
        restore.set(position, content);
        Ok(())
    }

    /// Proposes a transaction whose versions are complete; refuses it if some are lost or too many are large.
    fn propose_restore(&mut self, restore: PendingRestore) -> Result<(), Fatal> {
        if !restore.lost.is_empty() {
            let answer = Answer::Unavailable(restore.lost_words());
            self.end_restore(restore, answer);
            return Ok(());
        }
        // All large contents have to be on offer at once. With more than that, the transaction would wait for ever.
        if restore.large_count() > VERSIONS_AHEAD_MAX {
            let too_much = Answer::File(FileAnswer::Not(FileRefusal::TooMuch));
            self.end_restore(restore, too_much);
            return Ok(());
        }
        let PendingRestore { request, asked, contents, .. } = restore;
        // The transaction has its contents in the order of their positions.
        let mut contents = contents.into_iter();
        let asked = asked.map(|_| match contents.next() {
            Some(RestoredContent::Here(content)) => content,
            // These two arms are never reached: every content is complete by now, and each step has one.
            Some(RestoredContent::Version(_, new)) => FileContent::Here(new),
            None => FileContent::Here(self.incoming_bytes(Vec::new())),
        });
        self.transact_with(request, asked)
    }

    /// Refuses a transaction, and removes its drafts and files.
    fn end_restore(&mut self, restore: PendingRestore, answer: Answer) {
        let PendingRestore { request, contents, drafts, .. } = restore;
        for FilledDraft { answer, .. } in drafts.1.try_iter() {
            if let Answer::File(FileAnswer::Draft(draft)) = answer {
                self.drop_draft(draft);
            }
        }
        self.drop_restored(contents);
        (request.reply)(answer);
    }

    fn drop_restored(&self, contents: Vec<RestoredContent>) {
        for content in contents {
            if let RestoredContent::Here(content) = content {
                self.drop_content(&content);
            }
        }
    }

    fn drop_sources(&mut self, asked: &Transaction) {
        for draft in asked.contents().filter_map(Source::draft) {
            self.drop_draft(draft);
        }
    }

    /// Refuses all transactions that wait for versions.
    pub(in crate::engine) fn give_up_restores(&mut self, answer: &Answer) {
        for restore in std::mem::take(&mut self.clients.drafts.returning) {
            self.end_restore(restore, answer.clone());
        }
    }
}

/// A version with its bytes in the entry. The log checks such bytes by their SHA-256, so a content that was named by
/// the root of a hash tree gets that name instead.
fn with_bytes(new: &Incoming, data: Vec<u8>) -> Incoming {
    let body = match new.body {
        Body::File { size, content } if content.is_tree() => {
            Body::File { size, content: ContentId::of(&data) }
        }
        ref body => body.clone(),
    };
    Incoming { body, attributes: new.attributes.clone(), inline: Some(data) }
}

/// Adds a step for the attributes behind each restored content, because a write by path changes only the bytes. In
/// this order the history keeps the displaced version with its own permissions.
fn with_attributes(steps: Vec<Step<usize>>, contents: &[RestoredContent]) -> Vec<Step<usize>> {
    let both = |step: Step<usize>| {
        let second = if let Step::Put { path, content } = &step
            && let Some(RestoredContent::Version(_, new)) = contents.get(*content)
        {
            Some(Step::Attributes(path.clone(), new.attributes.clone()))
        } else {
            None
        };
        std::iter::once(step).chain(second)
    };
    steps.into_iter().flat_map(both).collect()
}
