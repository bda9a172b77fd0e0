//! Requests of clients about files by path: reads, locks, and transactions on their way into the log.
//!
//! A transaction changes several paths in one entry, all or none. Small contents go into that entry. Larger ones come
//! from *drafts*, files that the client has written in staging, and have to reach a majority of disks first.

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::files::{
    Entry, FileAnswer, FileQuery, FileRefusal, LISTING_MAX, Source, Step, TRANSACTION_BYTES_MAX,
    Transaction,
};
use pickbox_types::ignored::{IGNORE_BYTES_MAX, is_ignore_file};
use pickbox_types::locks::LockOp;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::op::{CHANGE_BYTES_MAX, Incoming, Op, PUT_BYTES_MAX, Refusal};
use pickbox_types::past::PastQuery;
use pickbox_types::record::{Attributes, Body, Record};
use pickbox_types::requests::{Answer, Request};
use pickbox_types::snapshots::SnapshotChange;

use crate::agreed::tree::PathEntry;
use crate::engine::clients::draft_files::DraftContent;
use crate::engine::clients::file_version::mtime_of;
use crate::engine::clients::pending_transactions::{CHANGE_FRAME_BYTES, FileContent};
use crate::engine::fatal::Fatal;
use crate::engine::outbound::api_write::ApiWrite;
use crate::engine::outbound::wall_clock::wall_time;
use crate::engine::state::Engine;

/// Mode of a new file.
const FILE_MODE: u16 = 0o644;
/// Mode of the folder itself, which has no record.
const ROOT_MODE: u16 = 0o755;
const _: () = assert!(TRANSACTION_BYTES_MAX < CHANGE_BYTES_MAX - CHANGE_FRAME_BYTES);

/// What the checks of a transaction need to know about the entry that a step acts on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subject {
    Directory,
    File {
        size: u64,
    },
    /// A symlink, or nothing.
    Other,
}

impl Subject {
    fn of_body(body: &Body) -> Self {
        match body {
            Body::Directory => Self::Directory,
            Body::File { size, .. } => Self::File { size: *size },
            Body::Symlink { .. } => Self::Other,
        }
    }

    fn of_content(content: &FileContent) -> Self {
        match content {
            FileContent::Here(new) => Self::of_body(&new.body),
            FileContent::Large(..) => Self::File { size: content.size() },
        }
    }
}

impl Engine {
    /// Accepts a request about files.
    pub(in crate::engine) fn file_request(
        &mut self,
        request: Request,
        query: FileQuery,
    ) -> Result<(), Fatal> {
        match query {
            // Deleting a snapshot may be the way to free the disk, so it must not go through `read`, which a node with
            // a full disk refuses. With space it does, so that a snapshot just made on another node is found.
            FileQuery::Past(PastQuery::ChangeSnapshots(SnapshotChange::Delete(name)))
                if self.is_short_of_space() =>
            {
                self.delete_without_space(request, &name)
            }
            // These are answered from the agreed state, so `read` first lets this node catch up with the cluster. A
            // `Draft` may begin with a version of a path. `Once` claims the key of a job for `pickbox once`; proposed
            // without a majority, it could take the key after its client has gone.
            FileQuery::Stat(_)
            | FileQuery::List { .. }
            | FileQuery::Draft { .. }
            | FileQuery::History { .. }
            | FileQuery::Past(_)
            | FileQuery::Once(_)
            | FileQuery::Locks
            | FileQuery::Changes { after: None, .. } => self.read(request),
            // These name old versions, which a node that is behind would not find.
            FileQuery::Transact(asked) if asked.contents().any(Source::is_restored) => {
                self.read(request)
            }
            // The log itself checks the conditions of the others, so they need no read.
            FileQuery::Transact(transaction) => self.transact(request, transaction),
            FileQuery::WriteDraft { draft, offset, data } => {
                let answer = self.write_draft(draft, offset, &data);
                (request.reply)(answer);
                Ok(())
            }
            FileQuery::ReadDraft { draft, offset, length } => {
                let answer = self.read_draft(draft, offset, length);
                (request.reply)(Answer::File(answer));
                Ok(())
            }
            FileQuery::DropDraft(draft) => {
                self.drop_draft(draft);
                (request.reply)(Answer::File(FileAnswer::Done(Index::ZERO)));
                Ok(())
            }
            // Waiting clients repeat this request, so one for a taken lock is refused without an entry. A renewal or
            // release comes from the holder, and goes straight to the log.
            FileQuery::Lock { path, ttl_ms, renew: None } => {
                self.lock_request(request, path, ttl_ms)
            }
            FileQuery::Lock { path, ttl_ms, renew: Some(token) } => {
                let asked = LockOp::Renew { path, token, ttl_ms };
                self.take_write(ApiWrite::new(request, Op::Lock(asked)));
                Ok(())
            }
            FileQuery::Unlock { path, token } => {
                let asked = LockOp::Release { path, token };
                self.take_write(ApiWrite::new(request, Op::Lock(asked)));
                Ok(())
            }
            // No read is needed: the answer says up to which entry it is complete, and the client goes on from there.
            FileQuery::Changes { below, after: Some(after) } => {
                self.watch_changes(request, below, after);
                Ok(())
            }
        }
    }

    /// Answers a read from the applied entries.
    pub(in crate::engine) fn read_file(&self, query: &FileQuery) -> Result<FileAnswer, Fatal> {
        let at = self.index.position().index;
        Ok(match query {
            FileQuery::Stat(path) => {
                let found = self.index.find(path)?;
                FileAnswer::Entry { at, entry: found.map(|found| self.file_entry(&found)) }
            }
            FileQuery::List { path, after } => self.list(path, after.as_ref())?,
            FileQuery::History { below, before } => self.displaced_below(below, *before)?,
            FileQuery::Locks => FileAnswer::Locks(self.index.locks().clone()),
            // The entry from which a client follows changes. No other query gets here.
            _ => FileAnswer::Changes { upto: at, changes: Vec::new() },
        })
    }

    fn list(&self, path: &RelPath, after: Option<&Name>) -> Result<FileAnswer, Fatal> {
        let Some(above) = self.index.find(path)? else {
            return Ok(FileAnswer::Not(FileRefusal::NotFound(path.clone())));
        };
        if above.record.as_ref().is_some_and(|record| record.body != Body::Directory) {
            let cannot = FileRefusal::Cannot(path.clone(), Refusal::NotADirectory);
            return Ok(FileAnswer::Not(cannot));
        }
        // One more than fits, to learn whether there is a next page.
        let children = self.index.children(above.id, after, LISTING_MAX + 1)?;
        let more = children.len() > LISTING_MAX;
        let mut records = self.index.records_of(children.iter().map(|(_, id)| *id))?;
        let mut entries = Vec::new();
        for (name, id) in children.into_iter().take(LISTING_MAX) {
            let Some(record) = records.remove(&id) else { continue };
            let found = above.below(id, record);
            entries.push((name, self.file_entry(&found)));
        }
        Ok(FileAnswer::Listing { at: self.index.position().index, entries, more })
    }

    fn file_entry(&self, found: &PathEntry) -> Entry {
        let PathEntry { record, since, .. } = found;
        // Only the folder itself has no record.
        let Some(Record { body, attributes, author, .. }) = record else {
            let body = Body::Directory;
            let author = String::new();
            return Entry { version: *since, body, mode: ROOT_MODE, mtime: None, author };
        };
        Entry {
            version: *since,
            body: body.clone(),
            mode: attributes.mode,
            mtime: mtime_of(body, attributes.mtime),
            author: self.author_name(*author),
        }
    }

    /// Queues a transaction for the next proposal.
    pub(in crate::engine) fn transact(
        &mut self,
        request: Request,
        asked: Transaction,
    ) -> Result<(), Fatal> {
        // All contents are taken before any check, because a draft ends with its transaction even if that is refused.
        let mut refusal = None;
        let mut room = PUT_BYTES_MAX;
        let asked = asked.map(|source| match self.take_source(source, &mut room) {
            Ok(content) => content,
            Err(why) => {
                refusal = Some(why);
                // A placeholder, so that the remaining drafts are taken too.
                FileContent::Here(self.incoming_bytes(Vec::new()))
            }
        });
        if let Some(why) = refusal {
            self.drop_contents(&asked);
            (request.reply)(Answer::File(FileAnswer::Not(why)));
            return Ok(());
        }
        self.transact_with(request, asked)
    }

    /// Checks and queues a transaction whose contents are all on this node.
    pub(in crate::engine) fn transact_with(
        &mut self,
        request: Request,
        asked: Transaction<FileContent>,
    ) -> Result<(), Fatal> {
        if let Some(answer) = self.refusal(&asked)? {
            self.drop_contents(&asked);
            (request.reply)(answer);
        } else if asked.contents().any(|content| matches!(content, FileContent::Large(..))) {
            // An entry must not name a content that could be lost with this one disk.
            self.offer_transaction(request, asked);
        } else {
            let whole = asked.map(|content| match content {
                FileContent::Here(new) => new,
                // There is none in this branch.
                FileContent::Large(..) => self.incoming_bytes(Vec::new()),
            });
            self.take_write(ApiWrite::new(request, Op::Transact(whole)));
        }
        Ok(())
    }

    /// The content that a client gives for a file. A draft goes into the entry only if it fits into `room`. Plain bytes
    /// always do, and `refusal` then checks the size of the whole.
    pub(super) fn take_source(
        &mut self,
        source: Source,
        room: &mut u64,
    ) -> Result<FileContent, FileRefusal> {
        let data = match source {
            Source::Bytes(data) => data,
            Source::Draft(draft) => match self.take_draft(draft, *room)? {
                DraftContent::Bytes(data) => data,
                DraftContent::File(file) => {
                    return Ok(FileContent::Large(file, self.new_attributes()));
                }
            },
            // These two do not get here: a restore has replaced them by their bytes.
            Source::Version(path, _) => return Err(FileRefusal::NotFound(path)),
            Source::Past(_) => return Err(FileRefusal::NoDraft),
            Source::New(mode, source) => {
                return self.take_source(*source, room).map(|content| content.with_mode(mode));
            }
        };
        *room = room.saturating_sub(u64::try_from(data.len()).unwrap_or(u64::MAX));
        Ok(FileContent::Here(self.incoming_bytes(data)))
    }

    /// Why a transaction must not be proposed, as far as this node knows: it does not fit into an entry, touches an
    /// ignored path, which is not replicated, or makes an ignore file too long to take effect.
    fn refusal(&mut self, asked: &Transaction<FileContent>) -> Result<Option<Answer>, Fatal> {
        // A transaction is all or nothing, so it cannot be divided among entries. The frame is the rest of the change.
        if asked.bytes(FileContent::bytes) > CHANGE_BYTES_MAX - CHANGE_FRAME_BYTES {
            return Ok(Some(Answer::File(FileAnswer::Not(FileRefusal::TooMuch))));
        }
        for (number, step) in asked.steps.iter().enumerate() {
            let earlier = asked.steps.get(..number).unwrap_or_default();
            for path in step.paths() {
                // The write goes into the log without passing through this folder, so the ignore files of the log
                // decide, not those on this disk.
                let as_file = self.ignored_in_log(path, false)?;
                let as_directory = self.ignored_in_log(path, true)?;
                // A rule may apply to directories only. Only then is the kind worth a search of the earlier steps.
                let is_directory = as_file != as_directory
                    && self.subject_of(step, earlier)? == Subject::Directory;
                if let Some(rule) = if is_directory { as_directory } else { as_file } {
                    return Ok(Some(Answer::Ignored(rule)));
                }
            }
            if self.makes_long_rules(step, earlier)? {
                return Ok(Some(Answer::RulesTooLong));
            }
        }
        Ok(None)
    }

    /// Whether a step makes an ignore file that is too long to be applied. The client would be told of a success, but
    /// its rules would never take effect. A rename to that name makes such a file just as a write does.
    fn makes_long_rules(
        &self,
        step: &Step<FileContent>,
        earlier: &[Step<FileContent>],
    ) -> Result<bool, Fatal> {
        // The other steps bring no bytes to that name.
        Ok(matches!(step, Step::Put { .. } | Step::Rename(..))
            && step.target().split().is_some_and(|(_, name)| is_ignore_file(&name))
            && matches!(self.subject_of(step, earlier)?, Subject::File { size } if size > IGNORE_BYTES_MAX))
    }

    /// What a step makes, moves or changes, once the `earlier` steps of its transaction are applied.
    fn subject_of(
        &self,
        step: &Step<FileContent>,
        earlier: &[Step<FileContent>],
    ) -> Result<Subject, Fatal> {
        match step {
            Step::MakeDirectory(_) => Ok(Subject::Directory),
            Step::Put { content, .. } => Ok(Subject::of_content(content)),
            Step::Rename(path, _) | Step::Attributes(path, _) => self.subject_at(path, earlier),
            // A removal is tested as a file even if it names a directory. That is harmless, since it brings nothing
            // ignored into the log. For the other three the value is not used: `paths` gives them no path to test.
            Step::Remove(_) | Step::Expect(..) | Step::Job(_) | Step::DirectoryTime(..) => {
                Ok(Subject::Other)
            }
        }
    }

    /// What is at a path after some steps. They are undone one by one, until one has made the entry or the tree of the
    /// log is reached. Steps that leave the path empty are passed over: the log refuses a step that finds nothing.
    fn subject_at(&self, path: &RelPath, steps: &[Step<FileContent>]) -> Result<Subject, Fatal> {
        let mut path = path.clone();
        for step in steps.iter().rev() {
            match step {
                Step::Put { path: made, content } if *made == path => {
                    return Ok(Subject::of_content(content));
                }
                // Both steps make the directories above their paths.
                Step::Put { path: made, .. } | Step::MakeDirectory(made)
                    if made.is_within(&path) =>
                {
                    return Ok(Subject::Directory);
                }
                Step::Rename(from, to) => path = path.rebased(to, from).unwrap_or(path),
                _ => {}
            }
        }
        let record = self.index.find(&path)?.and_then(|found| found.record);
        Ok(record.map_or(Subject::Other, |record| Subject::of_body(&record.body)))
    }

    /// A file with this content, as it goes into an entry.
    pub(super) fn incoming_bytes(&self, data: Vec<u8>) -> Incoming {
        let size = u64::try_from(data.len()).unwrap_or(u64::MAX);
        let body = Body::File { size, content: ContentId::of(&data) };
        Incoming { body, attributes: self.new_attributes(), inline: Some(data) }
    }

    fn new_attributes(&self) -> Attributes {
        let mtime = wall_time(&self.disk.folder);
        Attributes { mode: FILE_MODE, mtime, ..Attributes::default() }
    }
}
