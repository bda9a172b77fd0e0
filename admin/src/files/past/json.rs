//! The JSON of answers about the past. It has everything that the log knows of a file, so a client gets it back whole.

use base64::Engine;
use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;
use pickbox_types::owner::{Account, Owner};
use pickbox_types::past::{ChangeNote, ChangePage, NotedPage, PastChange, PastEntry, TreePage};
use pickbox_types::record::{Attributes, Body, FileId};
use pickbox_types::requests::Availability;
use pickbox_types::restoring::{FileData, JobMark};
use pickbox_types::snapshots::{
    NamedSnapshot, Schedule, SnapshotKind, SnapshotName, SnapshotSet, SnapshotTime,
};
use pickbox_types::time::Time;
use pickbox_types::xattr::Xattrs;
use serde::{Deserialize, Serialize};

use crate::files::{key_words, parse_key};
use crate::protocol::forward::BASE64;
use crate::protocol::holds::ReportedPath;
use crate::protocol::node::VersionState;
use crate::text::path_text;

/// The owner of a file, with the names and numbers of the host that set it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerReport {
    /// The name of the user; empty if that host had none.
    pub user: String,
    /// The number of the user.
    pub uid: u32,
    /// The name of the group; empty if that host had none.
    pub group: String,
    /// The number of the group.
    pub gid: u32,
}

/// A [`PastEntry`] in JSON. The fields that `STAT` has too mean the same.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateReport {
    #[serde(default)]
    id: String,
    #[serde(default)]
    parent: String,
    #[serde(default)]
    version: u64,
    kind: String,
    size: Option<u64>,
    sha256: Option<String>,
    /// In the place of `sha256`, for a version that is named by its tree.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tree: Option<String>,
    target: Option<String>,
    mode: String,
    mtime: Option<i64>,
    mtime_ns: Option<u32>,
    owner: Option<OwnerReport>,
    /// Names and values in base64.
    #[serde(default)]
    xattrs: Vec<(String, String)>,
    #[serde(default)]
    node_id: String,
}

/// The fields of a [`StateReport`] that are attributes.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::files) struct AttributesReport {
    mode: String,
    mtime: Option<i64>,
    mtime_ns: Option<u32>,
    owner: Option<OwnerReport>,
    #[serde(default)]
    xattrs: Vec<(String, String)>,
}

impl From<Attributes> for AttributesReport {
    fn from(Attributes { mode, mtime, owner, xattrs }: Attributes) -> Self {
        let owner = owner.map(|Owner { user, group }| OwnerReport {
            user: user.name().to_owned(),
            uid: user.id(),
            group: group.name().to_owned(),
            gid: group.id(),
        });
        let xattrs = xattrs.iter().map(|it| (BASE64.encode(it.name()), BASE64.encode(it.value())));
        let (mtime, mtime_ns) = (Some(mtime.secs), Some(mtime.nanos));
        Self { mode: format!("{mode:04o}"), mtime, mtime_ns, owner, xattrs: xattrs.collect() }
    }
}

impl AttributesReport {
    /// The attributes; `None` if a field is invalid.
    pub(in crate::files) fn attributes(self) -> Option<Attributes> {
        let owner = optional(self.owner, |OwnerReport { user, uid, group, gid }| {
            Some(Owner { user: Account::new(user, uid)?, group: Account::new(group, gid)? })
        })?;
        let mut xattrs = Xattrs::default();
        for (name, value) in self.xattrs {
            xattrs.push(BASE64.decode(name).ok()?, BASE64.decode(value).ok()?).ok()?;
        }
        let mtime = Time { secs: self.mtime.unwrap_or(0), nanos: self.mtime_ns.unwrap_or(0) };
        Some(Attributes { mode: u16::from_str_radix(&self.mode, 8).ok()?, mtime, owner, xattrs })
    }
}

impl From<FileData> for StateReport {
    fn from(FileData { body, attributes }: FileData) -> Self {
        let has_time = body != Body::Directory || attributes.mtime != Time::default();
        let AttributesReport { mode, mtime, mtime_ns, owner, xattrs } = attributes.into();
        let kind = body.kind().to_owned();
        let (size, content, target) = match body {
            Body::File { size, content } => (Some(size), Some(content), None),
            Body::Directory => (None, None, None),
            Body::Symlink { target } => (None, None, Some(path_text::bytes_to_json(&target))),
        };
        Self {
            id: String::new(),
            parent: String::new(),
            version: 0,
            kind,
            size,
            sha256: content.and_then(ContentId::sha256),
            tree: content.filter(|it| it.is_tree()).map(|it| it.to_string()),
            target,
            mode,
            mtime: mtime.filter(|_| has_time),
            mtime_ns: mtime_ns.filter(|_| has_time),
            owner,
            xattrs,
            node_id: String::new(),
        }
    }
}

impl From<PastEntry> for StateReport {
    fn from(entry: PastEntry) -> Self {
        Self {
            id: entry.id.to_string(),
            parent: entry.parent.to_string(),
            version: entry.version.get(),
            node_id: entry.author,
            ..FileData { body: entry.body, attributes: entry.attributes }.into()
        }
    }
}

impl StateReport {
    /// The kind, content and attributes; `None` if a field is invalid.
    pub(in crate::files) fn data(self) -> Option<FileData> {
        let Self { kind, size, sha256, tree, target, mode, mtime, mtime_ns, owner, xattrs, .. } =
            self;
        let body = match kind.as_str() {
            "file" => Body::File { size: size?, content: ContentId::parse_hex(&sha256.or(tree)?)? },
            "directory" => Body::Directory,
            "symlink" => Body::Symlink { target: path_text::bytes_from_json(&target?).ok()? },
            _ => return None,
        };
        let attributes = AttributesReport { mode, mtime, mtime_ns, owner, xattrs }.attributes()?;
        Some(FileData { body, attributes })
    }

    /// The entry; `None` if a field is invalid.
    fn entry(mut self) -> Option<PastEntry> {
        let (id, parent) = (file_id(&self.id)?, file_id(&self.parent)?);
        let (version, author) = (Index::new(self.version), std::mem::take(&mut self.node_id));
        let FileData { body, attributes } = self.data()?;
        Some(PastEntry { id, parent, body, attributes, version, author })
    }
}

fn file_id(text: &str) -> Option<FileId> {
    let (epoch, rest) = text.split_once('.')?;
    let key = parse_key(rest)?;
    Some(FileId { epoch: epoch.parse().ok()?, index: key.index, ordinal: key.ordinal })
}

/// Converts a value that may be missing; `None` if it is there and invalid.
#[expect(clippy::option_option, reason = "the outer one is the failure, for the question mark")]
fn optional<T, U>(value: Option<T>, convert: impl FnOnce(T) -> Option<U>) -> Option<Option<U>> {
    value.map_or(Some(None), |value| convert(value).map(Some))
}

#[derive(Debug, Serialize, Deserialize)]
struct PlacedReport {
    #[serde(with = "path_text::json")]
    path: RelPath,
    entry: StateReport,
}

/// The answer to `TREE`.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::files) struct TreeReport {
    entries: Vec<PlacedReport>,
    next: Option<ReportedPath>,
}

impl From<TreePage> for TreeReport {
    fn from(page: TreePage) -> Self {
        let placed = |(path, entry): (_, PastEntry)| PlacedReport { path, entry: entry.into() };
        let entries = page.entries.into_iter().map(placed).collect();
        Self { entries, next: page.next.map(ReportedPath) }
    }
}

impl TreeReport {
    /// The page; `None` if a field is invalid.
    pub(in crate::files) fn page(self) -> Option<TreePage> {
        let entries = self.entries.into_iter().map(|it| Some((it.path, it.entry.entry()?)));
        let next = self.next.map(|ReportedPath(path)| path);
        Some(TreePage { entries: entries.collect::<Option<_>>()?, next })
    }
}

/// A [`PastChange`] in JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeReport {
    index: u64,
    key: String,
    node_id: String,
    wall_ms: u64,
    #[serde(with = "path_text::json")]
    path: RelPath,
    from: Option<ReportedPath>,
    before: Option<StateReport>,
    after: Option<StateReport>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    job: Option<JobMark>,
}

impl From<PastChange> for ChangeReport {
    fn from(change: PastChange) -> Self {
        Self {
            index: change.key.index.get(),
            key: key_words(change.key),
            node_id: change.node,
            wall_ms: change.wall_ms,
            path: change.path,
            from: change.from.map(ReportedPath),
            before: change.before.map(Into::into),
            after: change.after.map(Into::into),
            job: change.job,
        }
    }
}

impl ChangeReport {
    fn change(self) -> Option<PastChange> {
        Some(PastChange {
            key: parse_key(&self.key)?,
            node: self.node_id,
            wall_ms: self.wall_ms,
            path: self.path,
            from: self.from.map(|ReportedPath(path)| path),
            before: optional(self.before, StateReport::entry)?,
            after: optional(self.after, StateReport::entry)?,
            job: self.job,
        })
    }
}

/// The answer to `CHANGES`.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::files) struct ChangesReport {
    index: Index,
    exact_since: Index,
    changes: Vec<ChangeReport>,
    /// One for each change.
    states: Vec<VersionState>,
    /// One for each change, if they were asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    notes: Option<Vec<Option<ChangeNote>>>,
    next: Option<String>,
}

impl From<NotedPage> for ChangesReport {
    fn from(NotedPage { page, notes }: NotedPage) -> Self {
        Self { notes: Some(notes), ..page.into() }
    }
}

impl From<ChangePage> for ChangesReport {
    fn from(ChangePage { index, exact_since, changes, states, next }: ChangePage) -> Self {
        let changes = changes.into_iter().map(Into::into).collect();
        let states = states.into_iter().map(|state| match state {
            Availability::Current => VersionState::Current,
            Availability::Kept => VersionState::Kept,
            Availability::Gone => VersionState::Gone,
        });
        let (states, next) = (states.collect(), next.map(key_words));
        Self { index, exact_since, changes, states, notes: None, next }
    }
}

impl ChangesReport {
    /// The page; `None` if a field is invalid.
    pub(in crate::files) fn page(self) -> Option<NotedPage> {
        let Self { index, exact_since, changes, states, notes, next } = self;
        let mut notes = notes.unwrap_or_default();
        notes.resize(changes.len(), None);
        let changes = changes.into_iter().map(ChangeReport::change).collect::<Option<_>>()?;
        let next = optional(next, |next| parse_key(&next))?;
        let states = states.into_iter().map(|state| match state {
            VersionState::Current => Availability::Current,
            VersionState::Kept => Availability::Kept,
            VersionState::Gone => Availability::Gone,
        });
        Some(NotedPage {
            page: ChangePage { index, exact_since, changes, states: states.collect(), next },
            notes,
        })
    }
}

/// The answer to `SNAPSHOT LIST`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotList {
    /// The snapshots, the oldest first.
    pub snapshots: Vec<NamedSnapshot>,
    /// Their schedule.
    pub schedule: Schedule,
    /// The kept cuts, the oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cuts: Vec<SnapshotTime>,
}

/// That answer as it is sent. The protocol lists pins as manual snapshots, and names them in `pins`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotsReport {
    snapshots: Vec<NamedSnapshot>,
    schedule: Schedule,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    cuts: Vec<SnapshotTime>,
    /// The names of those that pin a cut.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pins: Vec<SnapshotName>,
}

impl From<SnapshotList> for SnapshotsReport {
    fn from(SnapshotList { mut snapshots, schedule, cuts }: SnapshotList) -> Self {
        let mut pins = Vec::new();
        for snapshot in snapshots.iter_mut().filter(|it| it.kind == SnapshotKind::Held) {
            snapshot.kind = SnapshotKind::Manual;
            pins.push(snapshot.name.clone());
        }
        Self { snapshots, schedule, cuts, pins }
    }
}

impl From<SnapshotsReport> for SnapshotList {
    fn from(SnapshotsReport { mut snapshots, schedule, cuts, pins }: SnapshotsReport) -> Self {
        for snapshot in snapshots.iter_mut().filter(|it| pins.contains(&it.name)) {
            snapshot.kind = SnapshotKind::Held;
        }
        Self { snapshots, schedule, cuts }
    }
}

impl From<SnapshotSet> for SnapshotList {
    fn from(set: SnapshotSet) -> Self {
        Self {
            snapshots: set.all().to_vec(),
            schedule: set.schedule(),
            cuts: set.cuts().all().to_vec(),
        }
    }
}

#[cfg(test)]
mod tests {
    use pickbox_types::access_list::{AccessList, Lists, Principal};

    use super::*;

    #[test]
    fn an_entry_comes_back_whole() {
        let mut xattrs = Xattrs::default();
        xattrs.push(b"caf\xe9".to_vec(), vec![0, 255]).unwrap();
        let users = vec![(Principal::Name("alice".to_owned()), 6)];
        let access = Some(AccessList { mask: Some(6), users, ..AccessList::default() });
        let (xattrs, _) = xattrs.with_lists(&Lists { access, default: None });
        let account = |name: &str, id| Account::new(name.to_owned(), id).unwrap();
        let owner = Some(Owner { user: account("www", 33), group: account("", 9) });
        let mtime = Time { secs: -5, nanos: 7 };
        let entry = |body| PastEntry {
            id: FileId { epoch: 1, index: Index::new(2), ordinal: 3 },
            parent: FileId::ROOT,
            body,
            attributes: Attributes {
                mode: 0o2750,
                mtime,
                owner: owner.clone(),
                xattrs: xattrs.clone(),
            },
            version: Index::new(4),
            author: "web2".to_owned(),
        };
        let bodies = [
            Body::File { size: 1, content: ContentId::of(b"x") },
            Body::Symlink { target: b"../\xff//a".to_vec() },
        ];
        let path = RelPath::new(b"a/\xfe".as_slice()).unwrap();
        let entries = bodies.map(|body| (path.clone(), entry(body))).to_vec();
        let page = TreePage { entries, next: Some(path) };
        let text = serde_json::to_string(&TreeReport::from(page.clone())).unwrap();
        assert_eq!(serde_json::from_str::<TreeReport>(&text).unwrap().page(), Some(page));
    }
}
