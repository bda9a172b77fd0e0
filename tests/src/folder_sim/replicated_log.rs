//! The log, and the tree that it gives after each entry. Disks and answers are compared with these trees, which no
//! simulated node has a part in.

use std::collections::BTreeMap;
use std::sync::Arc;

use pickbox_raft_core::ids::{Index, NodeId, Term};
use pickbox_raft_core::log::{Content, Entry, Payload};
use pickbox_raft_core::members::Members;
use pickbox_store::agreed::payload;
use pickbox_store::index::{IndexDb, IndexError};
use pickbox_types::content_id::ContentId;
use pickbox_types::files::Step;
use pickbox_types::name::RelPath;
use pickbox_types::op::{Change, Incoming, Op};
use pickbox_types::record::{Body, FileId, Record};
use pickbox_types::writers::{Fence, Fences};

use super::disk::{plain, plain_body};
use super::judge::is_within;

/// A tree by its paths from the top of the folder.
pub(super) type Tree = BTreeMap<String, (FileId, Body)>;

/// The list of entries that every node gets in order.
pub(super) struct ReplicatedLog {
    entries: Vec<Entry>,
    /// All entries are applied to it.
    applied: IndexDb,
    /// Its records.
    records: BTreeMap<FileId, Record>,
    /// Each state that a record has had after an entry.
    past_records: Vec<(FileId, Record)>,
    /// The tree after each number of entries, beginning with none.
    trees: Vec<Arc<Tree>>,
    /// The entries that bring each content.
    brought: BTreeMap<ContentId, Vec<usize>>,
}

/// An index as a number of entries.
pub(super) fn length_at(index: Index) -> usize {
    usize::try_from(index.get()).unwrap_or(usize::MAX)
}

/// The index of the last of so many entries.
pub(super) fn index_at(length: usize) -> Index {
    Index::new(u64::try_from(length).unwrap_or(u64::MAX))
}

/// The content of a regular file, by its SHA-256.
pub(super) fn content_of(body: &Body) -> Option<ContentId> {
    if let Body::File { content, .. } = body { Some(plain(*content)) } else { None }
}

/// The change that an entry has.
pub(super) fn change_of(content: &Content) -> Option<Change> {
    let Content::Proposal(proposal) = content else { return None };
    let Payload::Data(bytes) = &proposal.payload else { return None };
    payload::decode(bytes)
}

/// The contents in an operation, even if they take effect only with a later part of their cut.
pub(super) fn carried(op: &Op) -> impl Iterator<Item = (&RelPath, &Incoming)> {
    let early = match op {
        Op::Cut(part) if !part.is_last => part.steps.as_slice(),
        _ => &[],
    };
    op.brings().chain(early.iter().filter_map(|step| match step {
        Step::Put { path, content } => Some((path, content)),
        _ => None,
    }))
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn failed(error: IndexError) -> String {
    format!("the log cannot be applied: {error}")
}

impl ReplicatedLog {
    /// The changes of the entries at these positions.
    pub(super) fn changes_in(
        &self,
        positions: std::ops::Range<usize>,
    ) -> impl Iterator<Item = Change> {
        self.entries()[positions].iter().filter_map(|entry| change_of(&entry.content))
    }

    pub(super) fn new() -> Result<Self, String> {
        let (applied, trees) = (IndexDb::in_memory().map_err(failed)?, vec![Arc::default()]);
        Ok(Self {
            entries: Vec::new(),
            applied,
            records: BTreeMap::new(),
            past_records: Vec::new(),
            trees,
            brought: BTreeMap::new(),
        })
    }

    pub(super) fn append(&mut self, content: Content) -> Result<(), String> {
        let (length, change) = (self.len() + 1, change_of(&content));
        let entry = Entry { index: index_at(length), term: Term::new(1), content };
        let fences = self.fences_of(&entry);
        self.applied.apply(&entry).map_err(failed)?;
        // The entry itself may have changed the rules.
        let after = self.fences_of(&entry);
        self.entries.push(entry);
        let Some(change) = change else {
            self.trees.push(self.trees[length - 1].clone());
            return Ok(());
        };
        for (_, new) in change.ops.iter().flat_map(carried) {
            if let Some(content) = content_of(&new.body) {
                self.brought.entry(content).or_default().push(length);
            }
        }
        let records = self.applied.records(None, usize::MAX).map_err(failed)?;
        let changed = records.iter().filter(|(id, record)| self.records.get(id) != Some(record));
        self.past_records.extend(changed.cloned());
        let records = records.into_iter().collect();
        self.trees.push(Arc::new(tree_of(&records)));
        let former = std::mem::replace(&mut self.records, records);
        for Fence { path, node } in fences.all().iter().filter(|it| after.all().contains(it)) {
            let below = |length, records: &BTreeMap<FileId, Record>| -> Vec<_> {
                let all =
                    self.tree(length).iter().filter(|(it, _)| is_within(it, &path.to_string()));
                all.map(|(path, (id, _))| (path.clone(), records.get(id).cloned())).collect()
            };
            if below(length - 1, &former) != below(length, &self.records) {
                return Err(format!("entry {length} changes {path}, whose writer is {node}"));
            }
        }
        Ok(())
    }

    /// The directories that the origin of an entry may not change now.
    fn fences_of(&self, entry: &Entry) -> Fences {
        let Content::Proposal(proposal) = &entry.content else { return Fences::default() };
        let origin = self.members().members.iter().find(|it| it.id == proposal.origin);
        origin.map_or_else(Fences::default, |it| Fences::against(&it.name, self.applied.rules()))
    }

    /// Drops all entries but the first ones, as the loss of a majority does.
    pub(super) fn truncate(&mut self, length: usize) -> Result<(), String> {
        let former = std::mem::replace(self, Self::new()?);
        former.entries.into_iter().take(length).try_for_each(|entry| self.append(entry.content))
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn entries(&self) -> &[Entry] {
        &self.entries
    }

    pub(super) fn members(&self) -> &Members {
        self.applied.members()
    }

    /// The servers after so many entries.
    pub(super) fn members_at(&self, length: usize) -> Vec<NodeId> {
        let members = self.entries[..length].iter().rev().find_map(|entry| match &entry.content {
            Content::Members(members) => Some(&members.members),
            _ => None,
        });
        members
            .into_iter()
            .flatten()
            .map(|member| member.id)
            .filter(|id| !id.is_witness())
            .collect()
    }

    /// The state after all entries.
    pub(super) fn state(&self) -> &IndexDb {
        &self.applied
    }

    /// The tree after so many entries.
    pub(super) fn tree(&self, length: usize) -> &Tree {
        &self.trees[length]
    }

    pub(super) fn newest_tree(&self) -> &Tree {
        self.tree(self.len())
    }

    /// A record of the newest tree.
    pub(super) fn record(&self, id: FileId) -> Option<&Record> {
        self.records.get(&id)
    }

    pub(super) fn past_records(&self) -> &[(FileId, Record)] {
        &self.past_records
    }

    /// Whether a file had a content after some entry.
    pub(super) fn has_had(&self, content: ContentId) -> bool {
        self.past_records.iter().any(|(_, record)| content_of(&record.body) == Some(content))
    }

    /// The entries that bring a content, in order.
    pub(super) fn bringers(&self, content: ContentId) -> &[usize] {
        self.brought.get(&content).map_or(&[], Vec::as_slice)
    }

    /// Whether a path and the directories above it are the same in all trees from one length to another.
    pub(super) fn is_unchanged(&self, path: &str, from: usize, to: usize) -> bool {
        let above = path.match_indices('/').map(|(end, _)| &path[..end]);
        let later = &self.trees[from..=to.max(from)];
        above.chain([path]).all(|path| later.iter().all(|it| it.get(path) == later[0].get(path)))
    }
}

fn tree_of(records: &BTreeMap<FileId, Record>) -> Tree {
    let path_of = |mut id: FileId| {
        let mut names = Vec::new();
        while let Some(record) = records.get(&id) {
            names.push(String::from_utf8_lossy(record.name.as_bytes()));
            id = record.parent;
        }
        names.reverse();
        names.join("/")
    };
    records.iter().map(|(id, record)| (path_of(*id), (*id, plain_body(&record.body)))).collect()
}
