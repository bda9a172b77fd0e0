//! One client's requests about files: its handles, and the request in progress.
//!
//! This is a state machine without I/O. Commands, raw bytes and the node's answers go in, and each yields one
//! [`Next`], which the server carries out.

use std::collections::BTreeMap;

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::files::{
    DraftId, Entry, Expect, FileAnswer, FileQuery, Source, Step, Transaction,
};
use pickbox_types::locks::Locks;
use pickbox_types::name::RelPath;
use pickbox_types::once::{KeyClaim, KeyHash};
use pickbox_types::past::{CONTENT_PIECE_BYTES, PastAnswer, PastQuery};
use pickbox_types::record::Body;

use super::past::{ChangesReport, SnapshotList, SnapshotsReport, TreeReport};
use super::refused::refused;
use super::report::watch_lines;
use super::{
    EntryAnswer, FileCommand, HANDLES_MAX, HistoryPage, Listing, LockReport, Mode, NamedEntry,
    READ_BYTES_MAX, Terms, key_words,
};
use crate::advice::path_word;
use crate::protocol::answer;
use crate::protocol::node::{Freshness, Lookup, Reply, Request};
use crate::protocol::refusal::{Code, Refusal};

/// What to do next.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// Send this to the client.
    Send(Vec<u8>),
    /// Send the reason and end the connection: what the client sends now would be mistaken for something else.
    End(Refusal),
    /// Ask the node.
    Ask {
        /// The request.
        request: Request,
        /// How many bytes of content the answer to the client may have.
        answer_bytes: usize,
    },
    /// Pass on the raw bytes that come now: as many as have arrived, but at most this many.
    Receive(u64),
}

/// One client's handles and its request in progress.
#[derive(Debug, Default)]
pub(crate) struct FileSession {
    handles: BTreeMap<u64, SessionHandle>,
    last_handle: u64,
    task: Option<Task>,
    watch: Option<WatchPosition>,
    /// Drafts that the node has to drop.
    dropped: Vec<DraftId>,
}

#[derive(Debug)]
struct SessionHandle {
    path: RelPath,
    /// The version at `OPEN`.
    version: Option<Index>,
    /// The size of that version; zero if it is overwritten from the start.
    size: u64,
    content: Option<ContentId>,
    /// If the handle is for writing.
    draft: Option<HandleDraft>,
    /// What must be at the path when the handle is closed.
    expect: Option<Expect>,
}

#[derive(Clone, Copy, Debug)]
struct HandleDraft {
    id: DraftId,
    mode: Mode,
    is_changed: bool,
}

/// What the node's next answer, or the next raw bytes, are for.
#[derive(Debug)]
enum Task {
    Stat,
    List,
    History,
    Past,
    /// A change with its contents, or with this draft.
    Change(Option<DraftId>),
    Lock,
    Open {
        path: RelPath,
        mode: Mode,
        create: bool,
        exclusive: bool,
    },
    /// To create a draft for this handle, which was opened as of this entry.
    Draft(SessionHandle, Mode, Index),
    Read {
        length: usize,
    },
    /// To create a draft for a `PUT`.
    PutDraft(Put),
    Upload(Upload),
    Watch(RelPath),
    Changes,
}

/// A `PUT`: a whole file in one request.
#[derive(Debug)]
struct Put {
    path: RelPath,
    length: u64,
    terms: Terms,
    /// Permission bits, if the file is new.
    mode: Option<u16>,
}

/// Raw bytes that are being received.
#[derive(Debug)]
struct Upload {
    left: u64,
    to: Destination,
}

#[derive(Debug)]
enum Destination {
    /// Small content is collected here until it is complete, and goes into the log as it is.
    Memory(Put, Vec<u8>),
    /// Large content goes into a draft.
    Put(Put, DraftId),
    /// A `WRITE` at this offset; `None`: at the end of the file.
    Write(DraftId, Option<u64>),
}

#[derive(Debug)]
struct WatchPosition {
    below: RelPath,
    after: Index,
}

impl FileSession {
    /// How many handles are open.
    pub(crate) fn handle_count(&self) -> usize {
        self.handles.len()
    }

    /// Whether the connection must stay open for a handle or a watch.
    pub(crate) fn is_open(&self) -> bool {
        !self.handles.is_empty() || self.watch.is_some()
    }

    /// Whether the client watches changes.
    pub(crate) fn is_watching(&self) -> bool {
        self.watch.is_some()
    }

    /// Bytes that are kept here.
    pub(crate) fn held_bytes(&self) -> usize {
        match &self.task {
            Some(Task::Upload(Upload { to: Destination::Memory(_, bytes), .. })) => {
                bytes.capacity()
            }
            _ => 0,
        }
    }

    /// The drafts that the node has to drop.
    pub(crate) fn take_dropped(&mut self) -> Vec<DraftId> {
        std::mem::take(&mut self.dropped)
    }

    /// Ends the client's requests. Returns all drafts that it leaves behind.
    pub(crate) fn end(mut self) -> Vec<DraftId> {
        if let Some(Task::Upload(Upload { to: Destination::Put(_, draft), .. })) = self.task {
            self.dropped.push(draft);
        }
        let drafts = self.handles.into_values().filter_map(|handle| handle.draft);
        self.dropped.extend(drafts.map(|draft| draft.id));
        self.dropped
    }

    /// Starts a request. `handles_left` is how many more handles the server may have in all.
    pub(crate) fn begin(&mut self, command: FileCommand, handles_left: usize) -> Next {
        match command {
            FileCommand::Open { path, mode, create, exclusive, freshness } => {
                if self.handles.len() >= HANDLES_MAX || handles_left == 0 {
                    return send_refusal(&Refusal::new(
                        Code::TooMany,
                        format!("too many open handles; the limit is {HANDLES_MAX} per connection"),
                    ));
                }
                let query = FileQuery::Stat(path.clone());
                self.ask(Task::Open { path, mode, create, exclusive }, query, freshness)
            }
            FileCommand::Read { handle, offset, length } => self.read(handle, offset, length),
            FileCommand::Write { handle, offset, length } => self.write(handle, offset, length),
            FileCommand::Close { handle, terms, mode } => self.close(handle, terms, mode),
            FileCommand::Stat { path, freshness } => {
                self.ask(Task::Stat, FileQuery::Stat(path), freshness)
            }
            FileCommand::List { path, after, freshness } => {
                self.ask(Task::List, FileQuery::List { path, after }, freshness)
            }
            FileCommand::History { below, before, freshness } => {
                self.ask(Task::History, FileQuery::History { below, before }, freshness)
            }
            FileCommand::Past { query, freshness } => self.ask_past(query, freshness),
            FileCommand::Put { path, length, terms, mode } => {
                self.put(Put { path, length, terms, mode })
            }
            FileCommand::Delete { path, terms } => {
                self.change(terms.transaction(path.clone(), Step::Remove(path)))
            }
            FileCommand::MakeDirectory { path, terms } => {
                self.change(terms.transaction(path.clone(), Step::MakeDirectory(path)))
            }
            FileCommand::Rename { from, to, terms } => {
                self.change(terms.transaction(from.clone(), Step::Rename(from, to)))
            }
            FileCommand::Transact(transaction) => self.change(transaction),
            FileCommand::Lock { path, ttl, renew } => {
                let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
                self.ask_fresh(Task::Lock, FileQuery::Lock { path, ttl_ms, renew })
            }
            FileCommand::Locks => self.ask_fresh(Task::Lock, FileQuery::Locks),
            FileCommand::Unlock { path, token } => {
                self.ask_fresh(Task::Change(None), FileQuery::Unlock { path, token })
            }
            FileCommand::Once { key, ttl, ticket } => {
                let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
                let claim = KeyClaim { key: KeyHash::of(&key), ttl_ms, ticket };
                self.ask_fresh(Task::Change(None), FileQuery::Once(claim))
            }
            FileCommand::Watch { below, after: Some(after) } => self.begin_watch(below, after),
            FileCommand::Watch { below, after: None } => {
                self.ask_fresh(Task::Watch(below.clone()), FileQuery::Stat(below))
            }
        }
    }

    /// Continues a watch after the client has read all changes so far.
    pub(crate) fn next_changes(&mut self) -> Option<Next> {
        let WatchPosition { below, after } = self.watch.as_ref()?;
        let query = FileQuery::Changes { below: below.clone(), after: Some(*after) };
        Some(self.ask(Task::Changes, query, Freshness::Local))
    }

    /// Takes the raw bytes that [`Next::Receive`] asked for.
    pub(crate) fn take_bytes(&mut self, bytes: Vec<u8>) -> Next {
        let Some(Task::Upload(Upload { left, to })) = self.task.take() else {
            return Next::End(Refusal::new(
                Code::BadRequest,
                "unexpected data: no PUT or WRITE is in progress",
            ));
        };
        let left = left.saturating_sub(u64::try_from(bytes.len()).unwrap_or(u64::MAX));
        let (draft, offset) = match to {
            Destination::Memory(put, mut all) => {
                all.extend_from_slice(&bytes);
                return self.receive_more(Upload { left, to: Destination::Memory(put, all) });
            }
            Destination::Put(_, draft) => (draft, None),
            Destination::Write(draft, offset) => (draft, offset),
        };
        let length = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
        let to = match to {
            Destination::Write(draft, offset) => {
                Destination::Write(draft, offset.map(|offset| offset.saturating_add(length)))
            }
            other => other,
        };
        let query = FileQuery::WriteDraft { draft, offset, data: bytes };
        self.ask_fresh(Task::Upload(Upload { left, to }), query)
    }

    /// Takes the node's answer to the last request.
    pub(crate) fn take_answer(&mut self, result: Result<Reply, Refusal>) -> Next {
        let Some(task) = self.task.take() else {
            return Next::End(Refusal::new(
                Code::Unknown,
                "internal error: the daemon answered a request that is not pending",
            ));
        };
        let result = result.and_then(|reply| match reply {
            Reply::File(FileAnswer::Not(why)) => Err(refused(why)),
            other => Ok(other),
        });
        match result {
            Ok(reply) => self.take_reply(task, reply),
            Err(refusal) => self.fail(task, refusal),
        }
    }

    fn take_reply(&mut self, task: Task, reply: Reply) -> Next {
        match (task, reply) {
            (Task::Stat, Reply::File(FileAnswer::Entry { at, entry })) => {
                send_json(&EntryAnswer { index: at.get(), entry: entry.map(Into::into) })
            }
            (Task::List, Reply::File(FileAnswer::Listing { at, entries, more })) => {
                let entries = entries.into_iter().map(NamedEntry::new).collect();
                send_json(&Listing { index: at.get(), entries, more })
            }
            (
                Task::History,
                Reply::File(FileAnswer::History { at, versions, next, back_to_ms }),
            ) => send_json(&HistoryPage {
                index: at.get(),
                versions: versions.into_iter().map(Into::into).collect(),
                next: next.map(key_words),
                back_to_ms,
            }),
            (Task::Past, Reply::File(FileAnswer::Past(answer))) => send_past(answer),
            (Task::Change(_), Reply::File(FileAnswer::Done(index))) => send_index(index),
            (Task::Lock, Reply::File(FileAnswer::Locks(locks))) => send_locks(&locks),
            (Task::Lock, Reply::File(FileAnswer::Locked { token })) => {
                send(format_args!("OK token {token}"))
            }
            (
                Task::Open { path, mode, create, exclusive },
                Reply::File(FileAnswer::Entry { at, entry }),
            ) => match opened(path, mode, create, exclusive, entry.as_ref()) {
                Ok(handle) => self.open(handle, mode, at),
                Err(refusal) => send_refusal(&refusal),
            },
            (Task::Draft(handle, mode, at), Reply::File(FileAnswer::Draft(id))) => {
                // A file that is new or starts empty is a change even if nothing is written.
                let is_changed = mode == Mode::Write || handle.version.is_none();
                let draft = Some(HandleDraft { id, mode, is_changed });
                self.keep(SessionHandle { draft, ..handle }, at)
            }
            (Task::Read { length }, Reply::Piece(piece)) => send_bytes(&piece.data, length),
            (Task::Read { length }, Reply::File(FileAnswer::Bytes(data))) => {
                send_bytes(&data, length)
            }
            (Task::PutDraft(put), Reply::File(FileAnswer::Draft(draft))) => {
                let (left, to) = (put.length, Destination::Put(put, draft));
                self.receive_more(Upload { left, to })
            }
            (Task::Upload(upload), Reply::File(FileAnswer::Written(size))) => {
                match (upload.left, &upload.to) {
                    (0, Destination::Write(..)) => send(format_args!("OK {size}")),
                    _ => self.receive_more(upload),
                }
            }
            (Task::Watch(below), Reply::File(FileAnswer::Entry { at, .. })) => {
                self.begin_watch(below, at)
            }
            (Task::Changes, Reply::File(FileAnswer::Changes { upto, changes })) => {
                if let Some(watch) = &mut self.watch {
                    watch.after = watch.after.max(upto);
                }
                Next::Send(watch_lines(changes, upto))
            }
            (task, _) => {
                let text = "internal error: the daemon gave an unexpected answer";
                self.fail(task, Refusal::new(Code::Unsupported, text))
            }
        }
    }

    /// Ends a request that failed.
    fn fail(&mut self, task: Task, refusal: Refusal) -> Next {
        match task {
            // A draft ends with its change, unless the change did not even reach the node.
            Task::Change(Some(draft)) => self.dropped.push(draft),
            Task::PutDraft(_) | Task::Changes => {
                self.watch = None;
                return Next::End(refusal);
            }
            Task::Upload(Upload { left, to }) => {
                if let Destination::Put(_, draft) = to {
                    self.dropped.push(draft);
                }
                if left > 0 {
                    return Next::End(refusal);
                }
            }
            _ => {}
        }
        send_refusal(&refusal)
    }

    fn ask(&mut self, task: Task, query: FileQuery, freshness: Freshness) -> Next {
        self.task = Some(task);
        Next::Ask { request: Request::File(query, freshness), answer_bytes: 0 }
    }

    fn ask_fresh(&mut self, task: Task, query: FileQuery) -> Next {
        self.ask(task, query, Freshness::Fresh)
    }

    fn ask_past(&mut self, query: PastQuery, freshness: Freshness) -> Next {
        if let PastQuery::Content { .. } = query {
            // A hash names the same bytes at all times, so no majority is needed.
            self.task = Some(Task::Read { length: CONTENT_PIECE_BYTES });
            let request = Request::File(FileQuery::Past(query), Freshness::Local);
            return Next::Ask { request, answer_bytes: CONTENT_PIECE_BYTES };
        }
        let task = if query.is_change() { Task::Change(None) } else { Task::Past };
        self.ask(task, FileQuery::Past(query), freshness)
    }

    fn change(&mut self, transaction: Transaction) -> Next {
        let draft = transaction.steps.iter().find_map(|step| match step {
            Step::Put { content, .. } => content.draft(),
            _ => None,
        });
        self.ask_fresh(Task::Change(draft), FileQuery::Transact(transaction))
    }

    fn open(&mut self, handle: SessionHandle, mode: Mode, at: Index) -> Next {
        if mode == Mode::Read {
            return self.keep(handle, at);
        }
        let is_kept = mode != Mode::Write;
        let from = handle.version.filter(|_| is_kept).map(|version| (handle.path.clone(), version));
        self.ask_fresh(Task::Draft(handle, mode, at), FileQuery::Draft { from, announced_bytes: 0 })
    }

    fn keep(&mut self, handle: SessionHandle, at: Index) -> Next {
        self.last_handle += 1;
        let (number, size) = (self.last_handle, handle.size);
        let version = handle.version.unwrap_or(Index::ZERO);
        let sha256 = handle.content.map_or("-".to_owned(), |content| content.to_string());
        self.handles.insert(number, handle);
        send(format_args!("OK {number} {size} {version} {at} {sha256}"))
    }

    fn read(&mut self, handle: u64, offset: u64, length: u64) -> Next {
        let Some(handle) = self.handles.get(&handle) else { return send_refusal(&no_handle()) };
        let most = usize::try_from(length).unwrap_or(usize::MAX).min(READ_BYTES_MAX);
        if let Some(HandleDraft { id: draft, .. }) = handle.draft {
            let query = FileQuery::ReadDraft { draft, offset, length: most };
            self.task = Some(Task::Read { length: most });
            let request = Request::File(query, Freshness::Fresh);
            return Next::Ask { request, answer_bytes: most };
        }
        let rest = usize::try_from(handle.size.saturating_sub(offset)).unwrap_or(usize::MAX);
        let (length, version) = (most.min(rest), handle.version.unwrap_or(Index::ZERO));
        if length == 0 {
            return send_bytes(&[], 0);
        }
        // No majority is needed: `OPEN` fixed the version.
        let look = Lookup::Cat { path: handle.path.clone(), index: version.get(), offset };
        self.task = Some(Task::Read { length });
        Next::Ask { request: Request::Read(look, Freshness::Local), answer_bytes: length }
    }

    fn write(&mut self, handle: u64, offset: u64, length: u64) -> Next {
        let Some(handle) = self.handles.get_mut(&handle) else { return Next::End(no_handle()) };
        let Some(draft) = &mut handle.draft else {
            return Next::End(Refusal::new(
                Code::BadRequest,
                "this handle is open for reading only",
            ));
        };
        draft.is_changed |= length > 0;
        let offset = (draft.mode != Mode::Append).then_some(offset);
        if length == 0 {
            // An empty write changes nothing at any offset, as with write(2).
            let to = Destination::Write(draft.id, None);
            self.task = Some(Task::Upload(Upload { left: 0, to }));
            return self.take_bytes(Vec::new());
        }
        let to = Destination::Write(draft.id, offset);
        self.receive_more(Upload { left: length, to })
    }

    fn close(&mut self, handle: u64, terms: Terms, mode: Option<u16>) -> Next {
        let Some(handle) = self.handles.remove(&handle) else { return send_refusal(&no_handle()) };
        let SessionHandle { path, version, draft, expect, .. } = handle;
        match draft {
            Some(HandleDraft { id, is_changed: true, .. }) => {
                let content = Source::Draft(id).with_mode(mode);
                let step = Step::Put { path: path.clone(), content };
                let terms = Terms { expect: terms.expect.or(expect), ..terms };
                self.change(terms.transaction(path, step))
            }
            unchanged => {
                self.dropped.extend(unchanged.map(|draft| draft.id));
                send_index(version.unwrap_or(Index::ZERO))
            }
        }
    }

    fn put(&mut self, put: Put) -> Next {
        if put.length > INLINE_BYTES_MAX {
            let query = FileQuery::Draft { from: None, announced_bytes: put.length };
            return self.ask_fresh(Task::PutDraft(put), query);
        }
        let (left, to) = (put.length, Destination::Memory(put, Vec::new()));
        self.receive_more(Upload { left, to })
    }

    /// Waits for the bytes that are missing, or uses the complete content.
    fn receive_more(&mut self, upload: Upload) -> Next {
        let Upload { left, to } = upload;
        let (put, content) = match (left, to) {
            (0, Destination::Memory(put, bytes)) => (put, Source::Bytes(bytes)),
            (0, Destination::Put(put, draft)) => (put, Source::Draft(draft)),
            (left, to) => {
                self.task = Some(Task::Upload(Upload { left, to }));
                return Next::Receive(left);
            }
        };
        let Put { path, terms, mode, .. } = put;
        let content = content.with_mode(mode);
        self.change(terms.transaction(path.clone(), Step::Put { path, content }))
    }

    fn begin_watch(&mut self, below: RelPath, after: Index) -> Next {
        self.watch = Some(WatchPosition { below, after });
        send(format_args!("OK {{\"upto\":{after}}}"))
    }
}

/// The handle for an entry, or why it cannot be opened.
fn opened(
    path: RelPath,
    mode: Mode,
    create: bool,
    exclusive: bool,
    entry: Option<&Entry>,
) -> Result<SessionHandle, Refusal> {
    let (version, size, content) = match entry {
        None if create => (None, 0, None),
        None => return Err(refused(pickbox_types::files::FileRefusal::NotFound(path))),
        Some(Entry { body: Body::File { size, content }, version, .. }) => {
            (Some(*version), *size, Some(*content))
        }
        Some(Entry { body: Body::Directory, .. }) => {
            return Err(Refusal::new(
                Code::IsADirectory,
                format!(
                    "{path} is a directory: use `pickbox ls {}` to see its contents",
                    path_word(&path)
                ),
            ));
        }
        Some(Entry { body: Body::Symlink { .. }, .. }) => {
            let text = format!(
                "{path} is a symlink: `pickbox stat {}` shows its target",
                path_word(&path)
            );
            return Err(Refusal::new(Code::NotAFile, text));
        }
    };
    let size = if mode == Mode::Write { 0 } else { size };
    let expect = exclusive.then(|| version.map_or(Expect::Absent, Expect::Version));
    Ok(SessionHandle { path, version, size, content, draft: None, expect })
}

fn no_handle() -> Refusal {
    let text = "no such handle: a handle is valid only on the connection that opened it";
    Refusal::new(Code::NoHandle, text)
}

fn send(words: std::fmt::Arguments<'_>) -> Next {
    Next::Send(format!("{words}\n").into_bytes())
}

fn send_locks(locks: &Locks) -> Next {
    let reports = locks.iter().map(|(token, lock)| LockReport {
        path: lock.path.clone(),
        token,
        ttl_ms: lock.ttl_ms,
    });
    send_json(&reports.collect::<Vec<_>>())
}

fn send_index(index: Index) -> Next {
    send(format_args!("OK index {index}"))
}

fn send_refusal(refusal: &Refusal) -> Next {
    Next::Send(answer::refusal(refusal))
}

fn send_json(value: &impl serde::Serialize) -> Next {
    match answer::json(value) {
        Ok(text) => send(format_args!("OK {text}")),
        Err(refusal) => send_refusal(&refusal),
    }
}

fn send_past(answer: PastAnswer) -> Next {
    match answer {
        PastAnswer::Moment(moment) => send_json(&moment),
        PastAnswer::Tree(page) => send_json(&TreeReport::from(page)),
        PastAnswer::Changes(page) => send_json(&ChangesReport::from(page)),
        PastAnswer::NotedChanges(page) => send_json(&ChangesReport::from(page)),
        PastAnswer::IsForgotten(is_forgotten) => send_json(&is_forgotten),
        PastAnswer::ForgottenInSnapshots(all) => send_json(&all),
        PastAnswer::Snapshots(set) => send_json(&SnapshotsReport::from(SnapshotList::from(set))),
    }
}

fn send_bytes(data: &[u8], most: usize) -> Next {
    let data = data.get(..most).unwrap_or(data);
    let mut text = format!("OK {}\n", data.len()).into_bytes();
    text.extend_from_slice(data);
    Next::Send(text)
}
