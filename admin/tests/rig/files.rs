//! Files as the node behind the server has them: in memory, but by the rules.
#![allow(clippy::indexing_slicing, reason = "tests")]

use std::collections::BTreeMap;

use pickbox_admin::Reply;
use pickbox_admin::node::Piece;
use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::files::{
    DraftId, Entry, Expect, FileAnswer, FileChange, FileQuery, FileRefusal, Source, Step,
    Transaction,
};
use pickbox_types::name::RelPath;
use pickbox_types::past::PastRefusal;
use pickbox_types::record::Body;

/// What the log says, and what is being written.
#[derive(Default)]
pub(crate) struct FakeFiles {
    pub(crate) last: u64,
    /// Contents by path and version; a path without any is a directory.
    pub(crate) files: BTreeMap<RelPath, (u64, Option<Vec<u8>>)>,
    versions: BTreeMap<(RelPath, u64), Vec<u8>>,
    pub(crate) drafts: BTreeMap<u64, Vec<u8>>,
    last_draft: u64,
    locks: BTreeMap<RelPath, u64>,
    changes: Vec<FileChange>,
    /// Most bytes that all drafts may have.
    pub(crate) draft_bytes_max: Option<usize>,
}

impl FakeFiles {
    fn entry(&self, path: &RelPath) -> Option<Entry> {
        let (version, content) = self.files.get(path)?;
        let body = match content {
            Some(bytes) => Body::File {
                size: u64::try_from(bytes.len()).unwrap(),
                content: ContentId::of(bytes),
            },
            None => Body::Directory,
        };
        let (version, author) = (Index::new(*version), "node1".to_owned());
        Some(Entry { version, body, mode: 0o644, mtime: None, author })
    }

    pub(crate) fn piece(&self, path: &RelPath, index: u64, offset: u64) -> Option<Reply> {
        let bytes = self.versions.get(&(path.clone(), index))?;
        let from = usize::try_from(offset).unwrap().min(bytes.len());
        let to = bytes.len().min(from + pickbox_admin::limits::PIECE_BYTES_MAX);
        let (size, data) = (u64::try_from(bytes.len()).unwrap(), bytes[from..to].to_vec());
        Some(Reply::Piece(Piece { size, sha256: None, offset, data }))
    }

    pub(crate) fn answer(&mut self, query: FileQuery) -> FileAnswer {
        let at = Index::new(self.last);
        match query {
            FileQuery::Stat(path) => FileAnswer::Entry { at, entry: self.entry(&path) },
            FileQuery::List { path, after } => {
                let inside = |other: &&RelPath| {
                    other.split().is_some_and(|(above, name)| above == path && Some(name) > after)
                };
                let all: Vec<&RelPath> = self.files.keys().filter(inside).collect();
                let entry = |path: &&RelPath| (path.split().unwrap().1, self.entry(path).unwrap());
                let entries = all.iter().take(3).map(entry).collect();
                FileAnswer::Listing { at, entries, more: all.len() > 3 }
            }
            FileQuery::Past(_) => FileAnswer::Not(FileRefusal::Past(PastRefusal::NeedsUpgrade)),
            FileQuery::History { .. } => {
                FileAnswer::History { at, versions: Vec::new(), next: None, back_to_ms: None }
            }
            FileQuery::Draft { from, .. } => {
                self.last_draft += 1;
                let version = |(path, index): (RelPath, Index)| {
                    self.versions.get(&(path, index.get())).unwrap().clone()
                };
                self.drafts.insert(self.last_draft, from.map_or_default(version));
                FileAnswer::Draft(DraftId(self.last_draft))
            }
            FileQuery::WriteDraft { draft, offset, data } => self.write(draft, offset, &data),
            FileQuery::ReadDraft { draft, offset, length } => {
                let bytes = &self.drafts[&draft.0];
                let from = usize::try_from(offset).unwrap().min(bytes.len());
                FileAnswer::Bytes(bytes[from..bytes.len().min(from + length)].to_vec())
            }
            FileQuery::DropDraft(draft) => {
                self.drafts.remove(&draft.0);
                FileAnswer::Done(Index::ZERO)
            }
            FileQuery::Once(claim) if claim.ticket == 1 => FileAnswer::Done(at),
            FileQuery::Once(claim) => FileAnswer::Not(FileRefusal::KeyTaken {
                node: "node2".to_owned(),
                age_ms: 0,
                left_ms: claim.ttl_ms,
            }),
            FileQuery::Transact(transaction) => self.transact(transaction),
            FileQuery::Locks => FileAnswer::Locks(pickbox_types::locks::Locks::default()),
            FileQuery::Lock { path, renew, .. } => match self.locks.get(&path) {
                Some(token) if renew.map(Index::get) != Some(*token) => {
                    FileAnswer::Not(FileRefusal::Locked { path })
                }
                Some(token) => FileAnswer::Locked { token: Index::new(*token) },
                None => {
                    self.last += 1;
                    self.locks.insert(path, self.last);
                    FileAnswer::Locked { token: Index::new(self.last) }
                }
            },
            FileQuery::Unlock { path, token } => match self.locks.remove(&path) {
                Some(held) if held == token.get() => FileAnswer::Done(at),
                _ => FileAnswer::Not(FileRefusal::NoLock),
            },
            FileQuery::Changes { below, after } => {
                let after = after.unwrap_or(at);
                let changes = self.changes.iter();
                let changes = changes
                    .filter(|change| change.index > after && change.path.is_within(&below))
                    .cloned()
                    .collect();
                FileAnswer::Changes { upto: at, changes }
            }
        }
    }

    fn write(&mut self, draft: DraftId, offset: Option<u64>, data: &[u8]) -> FileAnswer {
        let Some(bytes) = self.drafts.get_mut(&draft.0) else {
            return FileAnswer::Not(FileRefusal::NoDraft);
        };
        let from = offset.map_or(bytes.len(), |offset| usize::try_from(offset).unwrap());
        let end = from + data.len();
        if self.draft_bytes_max.is_some_and(|most| end > most) {
            return FileAnswer::Not(FileRefusal::TooMuch);
        }
        bytes.resize(bytes.len().max(end), 0);
        bytes[from..end].copy_from_slice(data);
        FileAnswer::Written(u64::try_from(bytes.len()).unwrap())
    }

    fn transact(&mut self, transaction: Transaction) -> FileAnswer {
        let Transaction { checks, steps, tokens } = transaction;
        let content = |source: &Source, drafts: &mut BTreeMap<u64, Vec<u8>>| match source.draft() {
            None => Some(source.bytes().to_vec()),
            Some(draft) => drafts.remove(&draft.0),
        };
        let mut contents: Vec<Option<Vec<u8>>> = Vec::new();
        for step in &steps {
            contents.push(match step {
                Step::Put { content: source, .. } => content(source, &mut self.drafts),
                _ => None,
            });
        }
        for check in checks {
            let now = self.files.get(&check.path).map(|(version, _)| Index::new(*version));
            if now.map_or(Expect::Absent, Expect::Version) != check.expect {
                return FileAnswer::Not(FileRefusal::Conflict { path: check.path, now });
            }
        }
        for (path, token) in &self.locks {
            let touches = |step: &Step| step.paths().any(|at| at.is_within(path));
            if steps.iter().any(touches) && !tokens.contains(&Index::new(*token)) {
                return FileAnswer::Not(FileRefusal::Locked { path: path.clone() });
            }
        }
        self.last += 1;
        for (step, content) in steps.into_iter().zip(contents) {
            self.step(step, content);
        }
        FileAnswer::Done(Index::new(self.last))
    }

    fn step(&mut self, step: Step, content: Option<Vec<u8>>) {
        let path = match step {
            Step::Put { path, .. } => {
                self.versions.insert((path.clone(), self.last), content.clone().unwrap());
                self.files.insert(path.clone(), (self.last, content));
                path
            }
            Step::MakeDirectory(path) => {
                self.files.insert(path.clone(), (self.last, None));
                path
            }
            Step::Remove(path) => {
                self.files.remove(&path);
                path
            }
            Step::Attributes(..) | Step::Expect(..) | Step::Job(_) | Step::DirectoryTime(..) => {
                return;
            }
            Step::Rename(from, to) => {
                let what = self.files.remove(&from).unwrap();
                self.files.insert(to.clone(), what);
                to
            }
        };
        let (index, entry) = (Index::new(self.last), self.entry(&path));
        self.changes.push(FileChange { index, path, entry, from: None, by: "node1".to_owned() });
    }
}
