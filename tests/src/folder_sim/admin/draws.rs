//! Makes each kind of request from what the world has.

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::files::{Check, DraftId, Expect, FileQuery, Source, Step, Transaction};
use pickbox_types::forget::ForgetMode;
use pickbox_types::name::RelPath;
use pickbox_types::once::{KeyClaim, KeyHash};
use pickbox_types::op::Take;
use pickbox_types::past::{At, ChangeQuery, ChangeScope, Depth, PastQuery, TreeQuery};
use pickbox_types::pattern::Pattern;
use pickbox_types::record::Body;
use pickbox_types::requests::{HoldChoice, Query, Scope};
use pickbox_types::rules::{RuleChange, RuleKey};
use pickbox_types::scrub::ScrubKind;
use pickbox_types::snapshots::{SnapshotChange, SnapshotName};

use crate::folder_sim::people::{Area, NAMES, lock};
use crate::folder_sim::replicated_log::index_at;
use crate::folder_sim::world::World;

/// Longer than any run.
const KEY_TTL_MS: u64 = 24 * 60 * 60 * 1_000;

/// Draws requests for one host.
pub(super) struct Drawer<'a> {
    pub(super) world: &'a mut World,
    pub(super) at: usize,
}

pub(super) fn rel(path: &str) -> RelPath {
    RelPath::new(path.as_bytes()).unwrap_or_default()
}

pub(super) fn is_common(path: &str) -> bool {
    Area::of(&format!("folder/{path}")) == Some(Area::Common)
}

impl Drawer<'_> {
    fn chance(&mut self, per_mille: u64) -> bool {
        self.world.random.per_mille(per_mille)
    }

    fn one_of<T>(&mut self, mut all: Vec<T>) -> Option<T> {
        let at = self.world.random.below(all.len().max(1));
        (at < all.len()).then(|| all.swap_remove(at))
    }

    /// The length of the log now, or at some earlier time.
    fn length(&mut self) -> usize {
        let newest = self.world.log.len();
        if self.chance(600) { newest } else { 1 + self.world.random.below(newest) }
    }

    /// A path of a tree that fits.
    fn entry(&mut self, length: usize, fits: fn(&str, &Body) -> bool) -> Option<(RelPath, Body)> {
        let all = self.world.log.tree(length).iter().filter(|(path, (_, body))| fits(path, body));
        self.one_of(all.map(|(path, (_, body))| (rel(path), body.clone())).collect())
    }

    fn file(&mut self, length: usize) -> Option<(RelPath, ContentId, u64)> {
        match self.entry(length, |_, body| matches!(body, Body::File { .. }))? {
            (path, Body::File { content, size }) => Some((path, content, size)),
            _ => None,
        }
    }

    /// A path that the log has or had.
    pub(super) fn path(&mut self) -> RelPath {
        let length = self.length();
        self.entry(length, |_, _| true).map_or_else(|| self.common_path(), |(path, _)| path)
    }

    /// A path for a write. Writes stay in the common area, like its users.
    pub(super) fn common_path(&mut self) -> RelPath {
        let known = self.entry(self.world.log.len(), |path, _| is_common(path));
        known.map(|(path, _)| path).filter(|_| self.chance(600)).unwrap_or_else(|| {
            let depth = 1 + self.world.random.below(2);
            let names: Vec<_> = (0..depth).filter_map(|_| self.world.random.pick(&NAMES)).collect();
            rel(&names.join("/"))
        })
    }

    fn below(&mut self) -> RelPath {
        if self.chance(500) { RelPath::root() } else { self.path() }
    }

    fn timeout_ms(&mut self) -> u64 {
        self.world.random.pick(&[500, 30_000, 30_000]).unwrap_or(0)
    }

    fn scope(&mut self) -> Scope {
        if self.chance(300) { Scope::All } else { Scope::Here }
    }

    /// A content that may be committed.
    pub(super) fn text(&mut self, is_large: bool) -> Vec<u8> {
        let mut written = lock(&self.world.written);
        let text = written.unique_text(self.at, is_large);
        written.finished.insert(ContentId::of(&text));
        text
    }

    pub(super) fn flush(&mut self) -> Query {
        Query::Flush { below: self.below(), timeout_ms: self.timeout_ms() }
    }

    pub(super) fn wait(&mut self) -> Query {
        let index = self.chance(600).then(|| index_at(self.length()));
        self.wait_for(index)
    }

    pub(super) fn wait_for(&mut self, index: Option<Index>) -> Query {
        let (scope, below) = (self.scope(), self.below());
        Query::Wait { index, scope, below, timeout_ms: self.timeout_ms() }
    }

    pub(super) fn cat(&mut self) -> Option<Query> {
        let length = self.length();
        Some(Query::Cat { path: self.file(length)?.0, index: index_at(length), offset: 0 })
    }

    /// A path, and the entry that brought a content which it had.
    fn made(&mut self) -> Option<(RelPath, Index)> {
        let length = self.length();
        let (path, content, _) = self.file(length)?;
        Some((path, index_at(*self.world.log.bringers(content).first()?)))
    }

    pub(super) fn version(&mut self) -> Option<Query> {
        self.made().map(|(path, index)| Query::Version { path, index, offset: 0 })
    }

    pub(super) fn find(&mut self) -> Option<Query> {
        Some(Query::Find(self.file(self.world.log.len())?.1))
    }

    pub(super) fn scrub() -> Query {
        Query::Scrub(ScrubKind::Fsck)
    }

    pub(super) fn put(&mut self) -> Query {
        Query::Put { path: self.common_path(), data: self.text(false) }
    }

    pub(super) fn remove(&mut self) -> Query {
        Query::Remove { path: self.common_path() }
    }

    pub(super) fn transact(&mut self) -> Option<Query> {
        let path = self.common_path();
        let step = match self.world.random.below(5) {
            0 => Step::MakeDirectory(path),
            1 => Step::Rename(path, self.common_path()),
            2 => {
                let (path, index) = self.made().filter(|(path, _)| is_common(&path.to_string()))?;
                Step::Put { path: path.clone(), content: Source::Version(path, index) }
            }
            _ => Step::Put { path, content: Source::Bytes(self.text(false)) },
        };
        let check = Check { path: step.target().clone(), expect: Expect::Absent };
        let checks = self.chance(200).then_some(check).into_iter().collect();
        Some(Query::File(FileQuery::Transact(Transaction {
            checks,
            steps: vec![step],
            tokens: vec![],
        })))
    }

    pub(super) fn stat(&mut self) -> Query {
        Query::File(FileQuery::Stat(self.path()))
    }

    pub(super) fn list(&mut self) -> Query {
        Query::File(FileQuery::List { path: self.below(), after: None })
    }

    pub(super) fn draft() -> Query {
        Query::File(FileQuery::Draft { from: None, announced_bytes: 0 })
    }

    fn open_draft(&mut self) -> Option<DraftId> {
        let own = self.world.admin.drafts.iter().filter(|(at, _)| *at == self.at);
        self.one_of(own.map(|(_, draft)| *draft).collect())
    }

    pub(super) fn write_draft(&mut self) -> Option<Query> {
        let draft = self.open_draft()?;
        self.world.admin.drafts.retain(|open| *open != (self.at, draft));
        Some(self.fill_draft(draft))
    }

    /// Writes a whole content to an empty draft.
    pub(super) fn fill_draft(&mut self, draft: DraftId) -> Query {
        Query::File(FileQuery::WriteDraft { draft, offset: None, data: self.text(true) })
    }

    pub(super) fn put_draft(&mut self, draft: DraftId) -> Query {
        let steps = vec![Step::Put { path: self.common_path(), content: Source::Draft(draft) }];
        Query::File(FileQuery::Transact(Transaction { steps, ..Transaction::default() }))
    }

    pub(super) fn read_draft(&mut self) -> Option<Query> {
        Some(Query::File(FileQuery::ReadDraft { draft: self.open_draft()?, offset: 0, length: 9 }))
    }

    pub(super) fn drop_draft(&mut self) -> Option<Query> {
        Some(Query::File(FileQuery::DropDraft(self.open_draft()?)))
    }

    pub(super) fn changes(&mut self) -> Query {
        let after = self.chance(800).then(|| index_at(self.length()));
        Query::File(FileQuery::Changes { below: self.below(), after })
    }

    pub(super) fn history(&mut self) -> Query {
        Query::File(FileQuery::History { below: self.below(), before: None })
    }

    fn held_lock(&mut self) -> Option<(RelPath, Index)> {
        self.one_of(self.world.admin.locks.iter().map(|it| (it.path.clone(), it.token)).collect())
    }

    pub(super) fn lock(&mut self) -> Query {
        let ttl_ms = self.world.random.pick(&[2_000, 20_000]).unwrap_or(0);
        let (path, renew) = match self.held_lock().filter(|_| self.chance(300)) {
            Some((path, token)) => (path, Some(token)),
            None => (rel(self.world.random.pick(&["a", "a/b", "b"]).unwrap_or("a")), None),
        };
        Query::File(FileQuery::Lock { path, ttl_ms, renew })
    }

    pub(super) fn unlock(&mut self) -> Option<Query> {
        self.held_lock().map(|(path, token)| Query::File(FileQuery::Unlock { path, token }))
    }

    pub(super) fn once(&mut self) -> Query {
        let key = KeyHash::of(self.world.random.pick(&NAMES[..2]).unwrap_or("a").as_bytes());
        let ticket = self.world.random.next();
        Query::File(FileQuery::Once(KeyClaim { key, ttl_ms: KEY_TTL_MS, ticket }))
    }

    pub(super) fn pause(&mut self) -> Query {
        Query::SetPause(self.scope(), self.chance(400).then(|| "maintenance".to_owned()))
    }

    /// All holds of this host, or one that any host may have.
    pub(super) fn hold(&mut self) -> HoldChoice {
        let known = self.one_of(self.world.admin.holds.clone());
        known.filter(|_| self.chance(700)).map_or(HoldChoice::All, HoldChoice::One)
    }

    /// The files of a known hold, or of the first one that a host may have.
    pub(super) fn held_files(&mut self) -> Query {
        let hold = self.one_of(self.world.admin.holds.clone()).unwrap_or_else(|| {
            let host = self.world.random.below(self.world.hosts.len());
            format!("{}-1", self.world.hosts[host].name())
        });
        Query::HeldFiles { hold, skip: 0 }
    }

    pub(super) fn change_rules(&mut self) -> Option<Query> {
        let patterns = ["*", "/a", "b", "/private", "/srv"];
        let pattern = Pattern::parse(self.world.random.pick(&patterns)?).ok()?;
        if self.chance(200) {
            return Some(Query::ChangeRules(RuleChange::Unset(pattern, Vec::new())));
        }
        let values = self.world.random.pick(&RuleKey::ALL)?.values();
        let first = usize::from(self.chance(800));
        let value = self.one_of(values.get(first..)?.to_vec())?;
        Some(Query::ChangeRules(RuleChange::Set(pattern, vec![value])))
    }

    pub(super) fn change_writer(&mut self) -> Option<RuleChange> {
        if self.chance(600)
            && let Some((path, token)) = self.held_lock()
            && NAMES.iter().any(|name| path.as_bytes() == name.as_bytes())
        {
            return Some(RuleChange::Claim(Pattern::of_path(&path)?, token));
        }
        let pattern = Pattern::parse(self.world.random.pick(&["/a", "/b", "/c", "/d/a"])?).ok()?;
        if self.chance(150) {
            return Some(RuleChange::Unset(pattern, vec![RuleKey::Writer]));
        }
        let host = self.world.random.below(self.world.hosts.len());
        let writer = format!("writer={}", self.world.hosts[host].name());
        let change = if pattern.as_str() == "/c" { RuleChange::Restore } else { RuleChange::Set };
        Some(change(pattern, vec![writer.parse().ok()?]))
    }

    pub(super) fn resolve(&mut self) -> Option<Query> {
        let (path, _) = self.entry(self.world.log.len(), |path, _| path.contains("conflict"))?;
        let take = self.world.random.pick(&[Take::Ours, Take::Theirs, Take::Both])?;
        Some(Query::Resolve { path, take, seen: None })
    }

    pub(super) fn forget(&mut self) -> Query {
        let mode = if self.chance(800) { ForgetMode::Remove } else { ForgetMode::DryRun };
        Query::Forget(self.path(), mode)
    }

    pub(super) fn past(query: PastQuery) -> Query {
        Query::File(FileQuery::Past(query))
    }

    fn snapshot_name(&mut self) -> Option<SnapshotName> {
        self.world.random.pick(&["before", "after"])?.parse().ok()
    }

    pub(super) fn change_snapshots(&mut self) -> Option<Query> {
        let name = self.snapshot_name()?;
        Some(Self::past(PastQuery::ChangeSnapshots(match self.world.random.below(6) {
            0 => SnapshotChange::Delete(name),
            1 => SnapshotChange::Schedule { hourly: Some(1), daily: None },
            _ => SnapshotChange::Create { name, is_copied: self.chance(300) },
        })))
    }

    pub(super) fn moment(&mut self) -> Option<Query> {
        let at = if self.chance(300) { At::Now } else { At::Snapshot(self.snapshot_name()?) };
        Some(Self::past(PastQuery::Moment(at)))
    }

    pub(super) fn past_tree(&mut self) -> Query {
        let index = index_at(self.length());
        Self::tree_at(index)
    }

    pub(super) fn tree_at(index: Index) -> Query {
        let path = RelPath::root();
        Self::past(PastQuery::Tree(TreeQuery { path, index, depth: Depth::All, after: None }))
    }

    pub(super) fn past_changes(&mut self) -> Query {
        Self::past(PastQuery::Changes(ChangeQuery { path: self.below(), ..ChangeQuery::default() }))
    }

    pub(super) fn noted_changes(&mut self) -> Query {
        let scope = if self.chance(500) { ChangeScope::WithTimes } else { ChangeScope::Jobs };
        Self::past(PastQuery::NotedChanges(ChangeQuery::default(), scope))
    }

    pub(super) fn is_forgotten(&mut self) -> Option<Query> {
        let length = self.length();
        Some(Self::past(PastQuery::IsForgotten(self.file(length)?.1)))
    }

    pub(super) fn past_content(&mut self) -> Option<Query> {
        let length = self.length();
        let (_, content, size) = self.file(length)?;
        Some(Self::past(PastQuery::Content { content, size, offset: 0 }))
    }
}
