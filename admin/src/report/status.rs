//! The state of a node and its cluster: the report behind `STATUS` and `STATUS json`.

use std::collections::BTreeMap;
use std::fmt::{self, Write};

use pickbox_raft_core::ids::NodeId;
use pickbox_support::terminal::{escaped, shell_word};
use pickbox_types::mirror_status::MirrorStatus;
use pickbox_types::name::RelPath;
use pickbox_types::owner::AccountMapping;
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::scrub::ScrubReport;
use pickbox_types::status::Hindered;
use serde::{Deserialize, Serialize};

use crate::advice::Adviser;
use crate::report::history::HistoryExtent;
use crate::report::node_report::NodeReport;
use crate::report::problems::Problem;
use crate::report::transfers::TransferReport;
use crate::report::unservable::Unservable;
use crate::report::verdict::ClusterVerdict;
use crate::text::path_text;
use crate::text::table::bytes_words;

/// How many entries a node may be behind and still count as caught up: under load there are always some.
pub(super) const BEHIND_MAX: u64 = 1024;

/// One node's view at one moment. The fields have the same names in JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "each is a field of the JSON")]
pub struct StatusReport {
    /// Whether the whole cluster is well, see [`StatusReport::judged`].
    pub verdict: ClusterVerdict,
    /// Why it is not: the list of problems.
    pub reasons: Vec<Problem>,
    /// This node's name.
    pub node_id: String,
    /// Which cluster, in hex.
    pub cluster_id: String,
    /// Version of the program.
    pub version: String,
    /// Its role.
    pub role: Role,
    /// Whether it was a member and has been removed.
    pub is_removed: bool,
    /// Whether a change of the members is still in progress. Until it ends, the former voters count too.
    pub is_changing: bool,
    /// The leader's name, when known.
    pub leader_id: Option<String>,
    /// The Raft term.
    pub term: u64,
    /// Highest index known to be committed.
    pub commit_index: u64,
    /// The last entry that this node has applied.
    pub applied_index: u64,
    /// Everything up to this entry is in the folder.
    pub placed_index: u64,
    /// What is still to do on this node: the sum of [`StatusReport::pending_parts`]. Zero means that
    /// the directory on disk equals `root_digest`, up to edits made after this answer.
    pub pending: u64,
    /// What `pending` consists of.
    pub pending_parts: Pending,
    /// Some of what is pending or was left out, each with its reason.
    pub waiting: Vec<String>,
    /// Notes about the rules of `.pickboxignore`, a sentence each.
    #[serde(default)]
    pub ignoring: Vec<String>,
    /// How far the folder is, if holds or databases keep it behind.
    #[serde(default)]
    pub hindered: Option<Hindered>,
    /// The five paths for which the most bytes were replicated in the last hour.
    #[serde(default)]
    pub busiest: Vec<BusyPath>,
    /// Conditions that need attention, a sentence each.
    pub alarms: Vec<String>,
    /// Facts and advice about the folder that do not affect the verdict, a sentence each.
    #[serde(default)]
    pub notices: Vec<String>,
    /// The state of an upgrade, while one is in progress.
    #[serde(default)]
    pub upgrade: Option<String>,
    /// Conflict copies that are not resolved yet.
    pub conflicts: u64,
    /// The digest over all current files, in hex; equal on all nodes with an equal applied index.
    pub root_digest: String,
    /// All members, with learners, a witness and this node.
    pub members: Vec<MemberReport>,
    /// What each member reports about itself. A witness reports nothing, and is not listed.
    pub nodes: Vec<NodeReport>,
    /// Whether the start is complete: the log has caught up, and the folder was scanned once.
    #[serde(default)]
    pub is_live: bool,
    /// Why the folder must not be served, if so.
    #[serde(default)]
    pub unservable: Option<Unservable>,
    /// Counters; [`crate::monitor::METRICS`] explains them.
    pub counters: BTreeMap<String, u64>,
    /// How long things took since the start, explained there too.
    #[serde(default)]
    pub histograms: BTreeMap<String, Distribution>,
    /// The resources that the daemon uses.
    #[serde(default)]
    pub process: ProcessReport,
    /// Absolute path of the folder. None for clients that may not read, and if it is not UTF-8.
    #[serde(default)]
    pub data_dir: Option<String>,
    /// The daemon's state directory, likewise.
    #[serde(default)]
    pub state_dir: Option<String>,
    /// Large files on their way to or from this node.
    #[serde(default)]
    pub transfers: Vec<TransferReport>,
    /// The last `SCRUB` or `FSCK` of this run. None for clients that may not read.
    #[serde(default)]
    pub scrub: Option<ScrubReport>,
    /// How far back the history of the cluster is complete.
    #[serde(default)]
    pub history: HistoryExtent,
    /// All mirrors, by name, whichever node serves them.
    #[serde(default)]
    pub mirrors: Vec<MirrorStatus>,
    /// The number of forced recoveries of the cluster. After one, indices are used again.
    #[serde(default)]
    pub recoveries: u64,
    /// Whether this node maps owners and access lists by their numbers. Copies of its files do the same.
    #[serde(default)]
    pub owners_by_number: bool,
    /// The directories that have a writer, and their services.
    #[serde(default)]
    pub writers: Vec<pickbox_types::writers::WriterStatus>,
}

/// A histogram of durations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Distribution {
    /// The upper bound of each bucket, in microseconds.
    pub up_to_us: Vec<u64>,
    /// How many durations are in each bucket, and in a last one for all that are longer.
    pub counts: Vec<u64>,
    /// The sum of all durations, in microseconds.
    pub sum_us: u64,
}

/// The resources that a process uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessReport {
    /// When it was started, in seconds since 1970.
    pub started: u64,
    /// Memory in use.
    pub memory_bytes: u64,
    /// Threads.
    pub threads: u64,
    /// CPU time in milliseconds.
    pub cpu_ms: u64,
}

/// A path that causes much traffic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BusyPath {
    /// The path.
    #[serde(with = "path_text::json")]
    pub path: RelPath,
    /// Bytes replicated for it in the last hour, at least.
    pub bytes_per_hour: u64,
    /// The line that ignores it, for `.pickboxignore` at the top of the folder. None if no line can express the
    /// name, and for a database or a file of a service.
    pub ignore_line: Option<String>,
}

impl fmt::Display for BusyPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} bytes in the last hour", self.path, self.bytes_per_hour)?;
        match self.ignore_line.as_deref().map(escaped) {
            Some(line) => {
                write!(f, "; to stop replicating it, add this line to .pickboxignore: {line}")
            }
            None => Ok(()),
        }
    }
}

/// The role of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// It leads.
    Leader,
    /// It follows, or waits for a leader.
    Follower,
    /// It asks for votes.
    Candidate,
    /// It follows and does not vote.
    Learner,
    /// It is no member, and only receives. Only the socket of a mirror gives this answer.
    Mirror,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Mirror => "mirror",
            Self::Learner => "learner",
        })
    }
}

/// What is still to do on a node: the first is in bytes, the others count things.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pending {
    /// Unread bytes in the inotify queue.
    pub unread_bytes: u64,
    /// Paths to look at.
    pub dirty: u64,
    /// Changes found here whose index in the log is not known yet.
    pub undecided: u64,
    /// Committed changes that are not in the folder yet.
    pub unplaced: u64,
    /// Changes held until a person decides.
    pub held: u64,
    /// Paths that cannot be placed because of a problem on this node.
    pub blocked: u64,
    /// Files that a program still has open for writing.
    pub open: u64,
    /// SQLite databases in use that lack a committed change. The other parts count them too.
    #[serde(default)]
    pub stale_databases: u64,
    /// Those of them that wait until a connection is closed.
    #[serde(default)]
    pub databases_awaiting_close: u64,
}

impl Pending {
    /// The sum.
    #[must_use]
    pub fn total(&self) -> u64 {
        [self.dirty, self.undecided, self.unplaced, self.held, self.blocked, self.open]
            .into_iter()
            .fold(self.unread_bytes, u64::saturating_add)
    }
}

/// One member as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberReport {
    /// Its name.
    pub node_id: String,
    /// Its internal number. A node that comes back without its state has the same name and a new number.
    /// That of a witness has a mark: see [`Self::is_witness`] and [`Self::shown_number`].
    #[serde(flatten, with = "super::member_number")]
    pub number: u64,
    /// Where its peers reach it.
    pub address: String,
    /// The fingerprint of its key, 64 hex digits. None if it was added and has never connected.
    pub key: Option<String>,
    /// Whether it votes.
    pub role: MemberRole,
    /// While it is staging: the number of the member that it replaces, which may be gone already.
    pub replaces: Option<u64>,
    /// Whether messages reach it now.
    pub connected: bool,
    /// Whether it leads, as far as this node knows.
    pub leads: bool,
    /// The last entry known to be in its log, if this node leads.
    pub matched: Option<u64>,
    /// The last entry that it has applied, if known: a leader knows this of all members, other nodes only of
    /// themselves.
    pub applied: Option<u64>,
    /// The last entry up to which its folder is complete, if known.
    pub placed: Option<u64>,
}

impl MemberReport {
    /// Whether it is a witness: it votes, but has no folder, runs nothing and never leads.
    #[must_use]
    pub fn is_witness(&self) -> bool {
        NodeId::new(self.number).is_witness()
    }

    /// Its number as people and JSON have it.
    #[must_use]
    pub fn shown_number(&self) -> u64 {
        NodeId::new(self.number).unmarked().get()
    }

    /// Its role for people, such as `voter` or `witness`.
    #[must_use]
    pub fn role_words(&self) -> String {
        match (self.is_witness(), self.role) {
            (false, role) => role.to_string(),
            (true, MemberRole::Voter) => "witness".to_owned(),
            (true, role) => format!("{role} witness"),
        }
    }
}

/// Whether a member votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberRole {
    /// It does.
    Voter,
    /// It only follows.
    Learner,
    /// It will vote once it has caught up.
    Staging,
}

impl fmt::Display for MemberRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Voter => "voter",
            Self::Learner => "learner",
            Self::Staging => "staging",
        })
    }
}

impl StatusReport {
    /// How copies of this node's files find the accounts that the log means.
    #[must_use]
    pub fn account_mapping(&self) -> AccountMapping {
        AccountMapping::of(self.owners_by_number)
    }

    /// Whether all is well, as far as this node knows.
    #[must_use]
    pub fn verdict(&self) -> ClusterVerdict {
        self.verdict
    }

    /// Why this node does not take full part in the cluster, if so.
    #[must_use]
    pub fn unready(&self) -> Option<String> {
        let behind = self.commit_index.saturating_sub(self.applied_index);
        if self.is_excluded() {
            self.exclusion_words()
        } else if self.leader_id.is_none() {
            Some(
                "there is no leader: a majority of the voting hosts cannot be reached, or an \
                 election is in progress"
                    .to_owned(),
            )
        } else if self.reasons.iter().any(|it| it.kind == ProblemKind::UpgradeUnfinished) {
            Some("the upgrade is not finished: run `pickbox finish-upgrade`".to_owned())
        } else if !self.is_live {
            Some(
                "the daemon is starting: it is catching up with the cluster and scanning its folder"
                    .to_owned(),
            )
        } else if behind > BEHIND_MAX {
            Some(format!("the host is catching up: it is {behind} log entries behind"))
        } else {
            None
        }
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = &MemberReport> {
        self.members.iter().filter(|member| member.role == MemberRole::Voter)
    }

    /// The witness, whether it votes yet or not. It is among the `members`, but not among the `nodes`.
    #[must_use]
    pub fn witness(&self) -> Option<&MemberReport> {
        self.members.iter().find(|member| member.is_witness())
    }

    /// The members that have a folder: all but a witness.
    pub fn servers(&self) -> impl Iterator<Item = &MemberReport> + Clone {
        self.members.iter().filter(|member| !member.is_witness())
    }

    /// How many members are reached, this node included.
    #[must_use]
    pub fn connected_count(&self) -> usize {
        self.members.iter().filter(|member| member.connected).count()
    }

    /// The report without names of files, for clients that may not read them.
    #[must_use]
    pub fn without_names(mut self) -> Self {
        let words = "file names are shown only to the daemon's user, root, the reader group and the admin group";
        for lines in [&mut self.waiting, &mut self.notices] {
            if !lines.is_empty() {
                *lines = vec![format!("{} ({words})", lines.len())];
            }
        }
        self.ignoring.clear();
        if let Some(hindered) = &mut self.hindered {
            hindered.databases = vec![".".to_owned()];
        }
        self.busiest.clear();
        self.writers.iter_mut().flat_map(|it| &mut it.cuts).for_each(|cuts| cuts.files.clear());
        self.transfers.iter_mut().for_each(|transfer| transfer.path = None);
        self.scrub = None;
        for mirror in &mut self.mirrors {
            mirror.directory = None;
            mirror.texts().for_each(|text| "failed (details are hidden)".clone_into(text));
        }
        (self.data_dir, self.state_dir) = (None, None);
        for vitals in self.nodes.iter_mut().filter_map(|node| node.vitals.as_mut()) {
            vitals.waits = None;
            vitals.unreleased.clear();
            vitals.transfers.iter_mut().for_each(|transfer| transfer.path = None);
            for hook in &mut vitals.hooks {
                hook.path = None;
                hook.failure.iter_mut().for_each(|failure| failure.text.clear());
            }
            vitals.holds.iter_mut().for_each(|hold| hold.paths.clear());
            vitals.late.iter_mut().for_each(|late| late.detail = None);
        }
        self.reasons.iter_mut().for_each(|problem| problem.detail = None);
        self.escaped()
    }

    /// The message for a node that was removed, with what to do about it.
    pub(crate) fn removed_words(&self) -> String {
        let others = self.servers().filter(|member| member.node_id != self.node_id);
        let member = others.map(|member| member.address.as_str()).next().unwrap_or("HOST:PORT");
        let member = shell_word(member);
        format!(
            "this host was removed from the cluster, so its folder is no longer replicated \
             in either direction. To rejoin, run `pickbox setup FOLDER --token-file FILE` with a \
             token from a host of the cluster. Without a service, start its pickboxd once with --join {member} \
             --rejoin (add --token-file FILE if that address is on another host). Otherwise \
             stop the daemon; the files stay as they are"
        )
    }

    /// The first line of `STATUS`.
    #[must_use]
    pub fn verdict_line(&self) -> String {
        if self.role == Role::Mirror {
            return format!(
                "{}  mirror {}  index {}",
                self.verdict, self.node_id, self.placed_index
            );
        }
        let digest =
            self.root_digest.get(..8).map_or(self.root_digest.clone(), |head| format!("{head}.."));
        if self.is_excluded() {
            // It knows nothing current about the others.
            let (verdict, node, index) = (self.verdict(), &self.node_id, self.placed_index);
            let fate = if self.is_removed { "was removed" } else { "was left behind" };
            return format!("{verdict}  {node} {fate}  index {index} here  root {digest}");
        }
        format!(
            "{}  {}/{} nodes  index {}  root {digest}  {} pending  {} conflicts",
            self.verdict(),
            self.connected_count(),
            self.members.len(),
            self.index_words(),
            self.pending_everywhere(),
            self.conflicts,
        )
    }

    /// What is still to do on all nodes.
    fn pending_everywhere(&self) -> u64 {
        let others = self.nodes.iter().filter(|node| node.node_id != self.node_id);
        let pending = others.filter_map(|node| node.vitals.as_ref()).map(|vitals| vitals.pending);
        pending.fold(self.pending, u64::saturating_add)
    }

    /// The commit index, and up to where the folders have it, as far as this node knows.
    fn index_words(&self) -> String {
        let placed = |node: &NodeReport| {
            let behind = node.behind?;
            Some(self.commit_index.saturating_sub(behind))
        };
        let placed: Option<Vec<u64>> = self.nodes.iter().map(placed).collect();
        match placed.and_then(|placed| placed.into_iter().min()) {
            Some(lowest) if lowest >= self.commit_index => {
                format!("{} everywhere", self.commit_index)
            }
            Some(lowest) => format!("{} (everywhere up to {lowest})", self.commit_index),
            None if self.placed_index >= self.commit_index => format!("{} here", self.commit_index),
            None => format!("{} (here up to {})", self.commit_index, self.placed_index),
        }
    }

    /// All lines of `STATUS`.
    #[must_use]
    pub fn to_text(&self) -> String {
        // No line is empty: in a session an empty line ends the answer.
        let mut text = self.verdict_text() + &self.nodes_text();
        text.extend(self.hooks_text());
        text.extend(self.mirrors_text(&Adviser::of(self)));
        text.extend(self.writers_text());
        // Writing to a String cannot fail.
        let _ = self.write_lines(&mut text);
        text
    }

    /// All lines of `MEMBERS`.
    #[must_use]
    pub fn members_text(&self) -> String {
        let (all, voters) = (self.members.len(), self.voters().count());
        let leader = self.leader_id.as_deref().unwrap_or("unknown");
        let changing = if self.is_changing { "  changing" } else { "" };
        let mut text = format!("OK  {all} members  {voters} voters  leader {leader}{changing}\n");
        // Writing to a String cannot fail.
        let _ = self.write_members(&mut text);
        text
    }

    fn write_members(&self, out: &mut String) -> fmt::Result {
        self.members.iter().try_for_each(|member| {
            write!(out, "member.{}: {} {}", member.node_id, member.address, member.role_words())?;
            if let Some(number) = member.replaces {
                write!(out, " replaces {}", self.name_of(number))?;
            }
            writeln!(out, " {member}")
        })
    }

    /// The name of the member with this number, or the number itself if the member is gone.
    #[must_use]
    pub fn name_of(&self, number: u64) -> String {
        let found = self.members.iter().find(|member| member.shown_number() == number);
        found.map_or_else(|| format!("number {number}"), |member| member.node_id.clone())
    }

    /// How much the old versions take on this node, if there are any.
    #[must_use]
    pub fn history_words(&self) -> Option<String> {
        let versions = self.counters.get("history_versions").filter(|count| **count > 0)?;
        let pinned = self.counters.get("history_pinned_bytes").filter(|bytes| **bytes > 0);
        Some(format!(
            "{} in {versions} old versions{}",
            bytes_words(*self.counters.get("history_bytes")?),
            pinned.map_or_else(String::new, |bytes| format!(
                ", {} of it for snapshots",
                bytes_words(*bytes)
            ))
        ))
    }

    fn write_lines(&self, out: &mut String) -> fmt::Result {
        writeln!(out, "node_id: {}", self.node_id)?;
        writeln!(out, "cluster_id: {}", self.cluster_id)?;
        writeln!(out, "version: {}", self.version)?;
        writeln!(out, "role: {}", self.role)?;
        writeln!(out, "leader_id: {}", self.leader_id.as_deref().unwrap_or("unknown"))?;
        writeln!(out, "term: {}", self.term)?;
        writeln!(out, "commit_index: {}", self.commit_index)?;
        writeln!(out, "applied_index: {}", self.applied_index)?;
        writeln!(out, "placed_index: {}", self.placed_index)?;
        writeln!(out, "pending: {}", self.pending)?;
        self.waiting.iter().try_for_each(|line| writeln!(out, "waiting: {line}"))?;
        self.transfers.iter().try_for_each(|transfer| writeln!(out, "transfer: {transfer}"))?;
        self.ignoring.iter().try_for_each(|line| writeln!(out, "ignore: {line}"))?;
        self.busiest.iter().try_for_each(|busy| writeln!(out, "busiest: {busy}"))?;
        self.alarms.iter().try_for_each(|line| writeln!(out, "alarm: {line}"))?;
        self.notices.iter().try_for_each(|line| writeln!(out, "notice: {line}"))?;
        self.upgrade.iter().try_for_each(|words| writeln!(out, "upgrade: {words}"))?;
        self.witness_state().iter().try_for_each(|it| writeln!(out, "witness: {}", it.text))?;
        writeln!(out, "conflicts: {}", self.conflicts)?;
        self.history_words().iter().try_for_each(|words| writeln!(out, "history: {words}"))?;
        writeln!(out, "root_digest: {}", self.root_digest)?;
        writeln!(out, "members: {}", self.members.len())?;
        self.write_members(out)?;
        self.counters.iter().try_for_each(|(name, count)| writeln!(out, "counter.{name}: {count}"))
    }
}

/// Its connection and its progress. The caller writes its name, address and role before.
impl fmt::Display for MemberReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.connected { "connected" } else { "unreachable" })?;
        f.write_str(if self.leads { " leader" } else { "" })?;
        write!(f, " number {}", self.shown_number())?;
        let known = [("matched", self.matched), ("applied", self.applied), ("placed", self.placed)];
        let mut known = known.into_iter().filter_map(|(name, index)| Some((name, index?)));
        known.try_for_each(|(name, index)| write!(f, " {name} {index}"))?;
        write!(f, " key {}", self.key.as_deref().unwrap_or("-"))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use pickbox_types::node_status::{DiskSpace, NodeStatus, OverdueWork, Watcher, WorkKind};

    use super::*;
    use crate::report::node_report::Reached;

    /// A healthy three-node cluster, seen by its leader.
    #[expect(clippy::too_many_lines, reason = "a line for each field")]
    pub(crate) fn healthy() -> StatusReport {
        let member = |number: u16| MemberReport {
            node_id: format!("node{number}"),
            number: number.into(),
            address: format!("127.0.0.1:{}", 8000 + number),
            key: (number != 3).then(|| format!("{number:064x}")),
            role: MemberRole::Voter,
            replaces: None,
            connected: true,
            leads: number == 1,
            matched: Some(18204),
            applied: Some(18204),
            placed: Some(18204),
        };
        let node = |number: u16| NodeReport {
            node_id: format!("node{number}"),
            reached: Reached::Yes,
            leads: number == 1,
            member: MemberRole::Voter,
            behind: Some(0),
            heard_ms_ago: Some(0),
            vitals: Some(NodeStatus {
                version: "0.1.0".to_owned(),
                term: 3,
                commit_index: 18204,
                applied_index: 18204,
                placed_index: 18204,
                root_digest: "9f3c21aa".repeat(4),
                disk: Some(DiskSpace { free_bytes: 52_000_000_000, total_bytes: 100_000_000_000 }),
                watcher: Watcher::Ok,
                ..NodeStatus::default()
            }),
        };
        StatusReport {
            verdict: ClusterVerdict::Ok,
            reasons: Vec::new(),
            nodes: (1..=3).map(node).collect(),
            node_id: "node1".to_owned(),
            cluster_id: "00".repeat(16),
            version: "0.1.0".to_owned(),
            role: Role::Leader,
            is_removed: false,
            is_changing: false,
            leader_id: Some("node1".to_owned()),
            term: 3,
            commit_index: 18204,
            applied_index: 18204,
            placed_index: 18204,
            pending: 0,
            pending_parts: Pending::default(),
            waiting: Vec::new(),
            ignoring: Vec::new(),
            hindered: None,
            busiest: Vec::new(),
            alarms: Vec::new(),
            notices: Vec::new(),
            upgrade: None,
            conflicts: 0,
            root_digest: "9f3c21aa".repeat(4),
            members: (1..=3).map(member).collect(),
            is_live: true,
            unservable: None,
            counters: BTreeMap::from([("wal_syncs".to_owned(), 12)]),
            histograms: BTreeMap::new(),
            process: ProcessReport::default(),
            data_dir: None,
            state_dir: None,
            transfers: Vec::new(),
            scrub: None,
            recoveries: 0,
            owners_by_number: false,
            writers: Vec::new(),
            history: HistoryExtent::default(),
            mirrors: Vec::new(),
        }
    }

    fn busy(path: &str) -> BusyPath {
        let path = RelPath::new(path.as_bytes()).unwrap();
        let ignore_line = Some(format!("/{path}"));
        BusyPath { path, bytes_per_hour: 1_048_576, ignore_line }
    }

    #[test]
    fn the_busiest_paths_come_with_the_line_to_paste() {
        let report = StatusReport { busiest: vec![busy("log/x")], ..healthy() };
        let line = "\nbusiest: log/x: 1048576 bytes in the last hour; to stop replicating it, add this line to .pickboxignore: /log/x\n";
        assert!(report.to_text().contains(line), "{}", report.to_text());
        let json = serde_json::to_value(&report).unwrap();
        assert_eq!(json["busiest"][0]["ignore_line"], "/log/x");
    }

    #[test]
    fn a_healthy_cluster_reads_ok() {
        let text = healthy().to_text();
        assert_eq!(
            text.lines().next().unwrap(),
            "OK  3/3 nodes  index 18204 everywhere  root 9f3c21aa..  0 pending  0 conflicts"
        );
        let (_, fields) = text.split_once("\nnode_id: ").expect("fields follow the table");
        assert!(fields.lines().skip(1).all(|line| line.contains(": ")), "{text}");
        let key = format!("{:064x}", 2);
        assert!(text.contains(&format!(
            "\nmember.node2: 127.0.0.1:8002 voter connected number 2 matched 18204 applied 18204 \
             placed 18204 key {key}\n"
        )));
        assert!(text.contains("placed 18204 key -\n"), "it was never there");
    }

    /// Source: fault 91.
    #[test]
    fn strangers_see_no_names() {
        assert_eq!(healthy().without_names(), healthy());
        let mut report = healthy();
        report.waiting = vec!["secret/a: no space left".to_owned(), "b: held".to_owned()];
        report.ignoring = vec!["secret/b: deleted elsewhere".to_owned()];
        report.busiest = vec![busy("secret/c")];
        report.data_dir = Some("/srv/secret".to_owned());
        let third = report.nodes[2].vitals.as_mut().unwrap();
        (third.blocked, third.waits) = (1, Some("secret/d: held".to_owned()));
        let detail = Some("secret/e: held".to_owned());
        third.late = Some(OverdueWork { for_ms: 10_000, what: WorkKind::Proposing, detail });
        let report = report.judged();
        assert!(report.to_text().contains("(secret/d: held)"));
        let report = report.without_names();
        assert_eq!(report.data_dir, None);
        let text = report.to_text();
        assert!(text.contains("\n  node3: 1 change cannot be written"), "{text}");
        assert!(text.contains("\nwaiting: 2 (file names "), "{text}");
        assert!(!text.contains("secret") && !text.contains("held"), "{text}");
    }

    #[test]
    fn a_member_is_shown_with_whom_it_replaces() {
        let mut report = healthy();
        report.members[2].role = MemberRole::Staging;
        report.members[2].replaces = Some(2);
        let text = report.members_text();
        assert!(text.starts_with("OK  3 members  2 voters  leader node1\n"), "{text}");
        assert!(text.contains("member.node3: 127.0.0.1:8003 staging replaces node2 connected"));
        report.members[2].replaces = Some(9);
        assert!(report.to_text().contains("staging replaces number 9 connected number 3"));
        assert!(text.contains("member.node1: 127.0.0.1:8001 voter connected leader number 1 "));
    }

    #[test]
    fn what_is_not_everywhere_is_said() {
        let mut report = healthy();
        report.nodes[1].behind = Some(204);
        assert!(report.verdict_line().contains("index 18204 (everywhere up to 18000)"));
        report.nodes[1].vitals.as_mut().unwrap().pending = 3;
        assert!(report.verdict_line().contains("  3 pending  "), "all nodes count");
        report.nodes[1].behind = None;
        assert!(report.verdict_line().contains("index 18204 here"));
    }

    #[test]
    fn json_has_the_documented_keys_and_comes_back() {
        let text = serde_json::to_string(&healthy()).unwrap();
        let value: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!((&value["verdict"], &value["nodes"][2]["pending"]), (&"ok".into(), &0.into()));
        for key in [
            "node_id",
            "role",
            "leader_id",
            "term",
            "commit_index",
            "applied_index",
            "placed_index",
            "pending",
            "alarms",
            "conflicts",
            "root_digest",
            "members",
        ] {
            assert!(value.get(key).is_some(), "{key}");
        }
        assert_eq!(value["role"], "leader");
        assert_eq!(value["members"][2]["node_id"], "node3");
        assert_eq!(serde_json::from_str::<StatusReport>(&text).unwrap(), healthy());
    }

    #[test]
    fn pending_is_the_sum_of_its_parts() {
        let parts = Pending {
            unread_bytes: 1,
            dirty: 2,
            undecided: 3,
            stale_databases: 1,
            databases_awaiting_close: 1,
            unplaced: 4,
            held: 5,
            blocked: 6,
            open: 7,
        };
        assert_eq!(parts.total(), 28);
    }
}
