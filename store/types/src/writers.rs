//! Directories that only one node may change: the rule `writer`, and the services of `pickbox own` that build on it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use crate::content_id::ContentId;
use crate::cuts::{CutMode, CutStatus};
use crate::ignored::OWN;
use crate::kept_cuts::PinnedCut;
use crate::locks::Locks;
use crate::name::{Name, RelPath};
use crate::rules::RuleSet;
use crate::services::{ServiceRecord, ServiceState, Services};
use crate::snapshots::SnapshotSet;

/// The longest name of a node.
const NODE_BYTES_MAX: usize = 64;

/// A value of the key `writer`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Writer {
    /// The name of the node, so the rule outlasts a rejoin.
    pub node: String,
    /// The token of the lock under which `pickbox own` set the rule. The rule stays when that lock ends.
    pub lock: Option<Index>,
}

impl Writer {
    /// The value as an admin writes it.
    pub(crate) fn parse(node: &str) -> Result<Self, String> {
        let is_allowed = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
        if (1..=NODE_BYTES_MAX).contains(&node.len()) && node.chars().all(is_allowed) {
            return Ok(Self { node: node.to_owned(), lock: None });
        }
        Err(format!(
            "writer must be the name of a host, as `pickbox status` shows it, not {node:?}"
        ))
    }
}

/// What a change does at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// It changes only that entry.
    Entry,
    /// It moves a directory from or to there, and so all that is below.
    Tree,
}

/// A directory, and the only node that may change it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fence {
    /// The directory.
    pub path: RelPath,
    /// The name of its writer.
    pub node: String,
}

/// The directories that one node may not change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fences(Vec<Fence>);

impl Fences {
    /// Those of the node with this name.
    #[must_use]
    pub fn against(node: &str, rules: &RuleSet) -> Self {
        let others = rules.writers().filter(|(_, writer)| writer.node != node);
        Self(others.map(|(path, writer)| Fence { path, node: writer.node.clone() }).collect())
    }

    /// All of them.
    #[must_use]
    pub fn all(&self) -> &[Fence] {
        &self.0
    }

    /// The one that forbids a change at a path.
    #[must_use]
    pub fn crossed_at(&self, path: &RelPath, reach: Reach) -> Option<&Fence> {
        self.0.iter().find(|fence| match reach {
            Reach::Entry => path.is_within(&fence.path),
            Reach::Tree => path.overlaps(&fence.path),
        })
    }
}

/// Why the data that a service writes to its directory would stay on one host. It is shown with what to do about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreplicated {
    /// The directory is ignored.
    Ignored,
    /// Its path, or one above it, is a symlink or a file.
    NoDirectory,
    /// Another file system or a subvolume begins at it, above it or in it.
    Mounted,
}

impl fmt::Display for Unreplicated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ignored => "it is ignored: remove the line that `pickbox why PATH` shows from its .pickboxignore",
            Self::NoDirectory => {
                "it is a file or a symlink, or lies behind one: keep the data in a real directory of the folder, and \
                 pass that one to `pickbox own`"
            }
            Self::Mounted => {
                "a mount or subvolume holds it or a part of it: move the data to the folder's own file system, or add \
                 a part that each host keeps for itself to .pickboxignore"
            }
        })
    }
}

/// The path below which the standbys of a service hold a lock each, as `NODE/NUMBER`. It is never replicated.
#[must_use]
pub fn standbys_path(service: &RelPath) -> RelPath {
    let hash = format!("{:.16}", ContentId::of(service.as_bytes()).to_string());
    RelPath::root().join_all([OWN.to_owned(), "standby".to_owned(), hash].map(Name::made))
}

/// The node of the standby that holds a lock on `locked`, if that is one below `standbys`.
#[must_use]
pub fn standby_node(standbys: &RelPath, locked: &RelPath) -> Option<String> {
    let (above, node) = locked.split()?.0.split()?;
    (above == *standbys).then(|| node.to_string())
}

/// A directory with a writer, for the status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WriterStatus {
    /// Its path, as it is shown to people; `.` for the whole folder.
    pub directory: String,
    /// The name of its writer.
    pub writer: String,
    /// Whether the directory is that of a service.
    pub is_service: bool,
    /// Whether its supervisor still holds its lock.
    pub is_running: bool,
    /// The nodes that are ready to take the service over.
    pub standbys: Vec<String>,
    /// The record of its service, from level 10 on.
    pub service: Option<ServiceRecord>,
    /// The state that follows from that record.
    pub state: Option<ServiceState>,
    /// For each other host of the service, the age in milliseconds of the oldest change that it lacks, if that is known.
    pub lag_ms: BTreeMap<String, u64>,
    /// The age of the oldest change that the writer has not sent, if that is known.
    pub unsent_ms: Option<u64>,
    /// The writer's report on its cuts, unless they are off.
    pub cuts: Option<CutStatus>,
    /// The cuts that await the admin's decision.
    pub pinned_cuts: Vec<PinnedCut>,
}

impl WriterStatus {
    /// A path in the form of [`Self::directory`].
    #[must_use]
    pub fn directory_text(path: &RelPath) -> String {
        if path.is_root() { ".".to_owned() } else { path.to_string() }
    }

    /// The word by which commands find its service.
    #[must_use]
    pub fn label(&self) -> String {
        let name = self.service.as_ref().and_then(|it| it.name.as_ref());
        name.unwrap_or(&self.directory).clone()
    }

    /// How the changes of its service reach the log; `None` if there are none to send, or it has no record.
    #[must_use]
    pub fn cut_mode(&self) -> Option<CutMode> {
        Some(self.service.as_ref()?.unsent()?.cuts)
    }

    /// One for each rule `writer`, by path.
    #[must_use]
    pub fn all(
        rules: &RuleSet,
        locks: &Locks,
        services: &Services,
        snapshots: &SnapshotSet,
    ) -> Vec<Self> {
        let status = |(path, writer): (RelPath, &Writer)| {
            let (is_running, of_standbys) =
                (writer.lock.is_some_and(|token| locks.get(token).is_some()), standbys_path(&path));
            let nodes = locks.iter().filter_map(|(_, lock)| standby_node(&of_standbys, &lock.path));
            let standbys: BTreeSet<_> =
                nodes.filter(|node| !is_running || *node != writer.node).collect();
            Self {
                directory: Self::directory_text(&path),
                writer: writer.node.clone(),
                is_service: writer.lock.is_some() || services.at(&path).is_some(),
                service: services.at(&path).cloned(),
                state: services.at(&path).map(ServiceRecord::state),
                lag_ms: BTreeMap::new(),
                unsent_ms: None,
                cuts: None,
                pinned_cuts: snapshots.pinned_cuts(&path),
                is_running,
                standbys: standbys.into_iter().collect(),
            }
        };
        let mut all: Vec<_> = rules.writers().map(status).collect();
        all.sort_by(|one, other| one.directory.cmp(&other.directory));
        all
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::locks::LockOp;
    use crate::pattern::Pattern;
    use crate::rules::{RuleChange, RuleRefusal, SendOrder};

    fn rel(path: &str) -> RelPath {
        RelPath::new(path).unwrap()
    }

    fn set(rules: &RuleSet, pattern: &str, node: &str) -> Result<RuleSet, RuleRefusal> {
        let value = format!("writer={node}").parse().unwrap();
        rules.changed(&RuleChange::Set(Pattern::parse(pattern).unwrap(), vec![value]))
    }

    #[test]
    fn a_directory_has_one_writer_however_it_is_written() {
        let rules = set(&RuleSet::default(), "/apps/wiki/", "a").unwrap();
        let rules = set(&rules, "/apps/wiki", "b").unwrap();
        assert_eq!(rules.all().len(), 1);
        assert_eq!(rules.policy(b"apps/wiki/f", false).order, SendOrder::Strict);
        for pattern in ["*", "/apps", "/apps/wiki/uploads"] {
            assert_eq!(set(&rules, pattern, "b"), Err(RuleRefusal::Overlaps));
        }
        for pattern in ["wiki", "/apps/*", "/a?", "/[ab]"] {
            assert_eq!(set(&rules, pattern, "b"), Err(RuleRefusal::NotOnePath), "{pattern}");
        }
        let fences = Fences::against("a", &rules);
        let crosses = |path, reach| fences.crossed_at(&rel(path), reach).is_some();
        assert!(crosses("apps/wiki", Reach::Entry) && crosses("apps", Reach::Tree));
        assert!(!crosses("apps", Reach::Entry) && !crosses("apps/wiki2", Reach::Tree));
        assert_eq!(Fences::against("b", &rules), Fences::default());
    }

    #[test]
    fn a_service_runs_while_its_lock_is_held() {
        let (mut locks, path, token) = (Locks::default(), rel("app"), Index::new(1));
        let ticket =
            |node| standbys_path(&path).join_all([node, "1"].map(|it| Name::new(it).unwrap()));
        for (at, path) in (1..).zip([path.clone(), ticket("a"), ticket("b")]) {
            locks.apply(&LockOp::Take { path, ttl_ms: 9_000 }, Index::new(at)).unwrap();
        }
        let writer =
            crate::rules::Assignment::Writer(Writer { node: "a".into(), lock: Some(token) });
        let change = RuleChange::Set(Pattern::of_path(&path).unwrap(), vec![writer]);
        let rules = RuleSet::default().changed(&change).unwrap();
        let state = |locks: &Locks| {
            let status =
                WriterStatus::all(&rules, locks, &Services::default(), &SnapshotSet::default())
                    .remove(0);
            (status.is_running, status.standbys.join(","))
        };
        assert_eq!(state(&locks), (true, "b".to_owned()));
        locks.apply(&LockOp::Release { path, token }, Index::new(4)).unwrap();
        assert_eq!(state(&locks), (false, "a,b".to_owned()));
    }

    proptest! {
        #[test]
        fn the_pattern_of_a_path_names_just_that_path(text in r"[a*?\[\]\\ #!é]{1,4}(/[a*\\ ]{1,3})?") {
            let (path, names) = (rel(&text), text.split('/').map(str::as_bytes).collect::<Vec<_>>());
            let pattern = Pattern::of_path(&path).unwrap();
            prop_assert!(pattern.covers(&names, true));
            prop_assert_eq!(pattern.path(), Some(path));
        }
    }
}
