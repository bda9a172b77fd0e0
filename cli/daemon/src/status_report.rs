//! Builds the report for `STATUS` from the state of the engine, the log and the watcher.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use crossbeam_channel::{Sender, bounded};
use pickbox_admin::advice::OTHER_PATHS;
use pickbox_admin::history::HistoryExtent;
use pickbox_admin::node_report::{NodeReport, Reached, name_order};
use pickbox_admin::problems::{self, ProblemKind};
use pickbox_admin::serving::Unservable;
use pickbox_admin::status::{BusyPath, Distribution, MemberReport, Pending, Role as ShownRole};
use pickbox_admin::{ClusterVerdict, Code, Refusal, Reply, StatusReport};
use pickbox_base::settings::options::DaemonOptions;
use pickbox_raft::api::{Command, Role, Status};
use pickbox_store::agreed::level::VERSION;
use pickbox_store::engine::ports::{FolderCondition, StoreStatus};
use pickbox_support::histogram::{BOUNDS, Histogram};
use pickbox_types::alarm::{self, Alarm};
use pickbox_types::content_id::ContentId;
use pickbox_types::ignored::line_for;
use pickbox_types::mirror_contact::{self, MirrorContact};
use pickbox_types::mirror_status::{self, MirrorStatus};
use pickbox_types::node_status::{NodeStatus, Watcher};
use pickbox_types::owner::AccountMapping;
use pickbox_types::requests::PeerReport;
use pickbox_types::service_lag::{OPEN_NAMED_MAX, ServiceProgress};
use pickbox_types::status::BusyFile;
use pickbox_watch::{Ask, Counts, HotPolicy};

use crate::member_admin::{alarms, member_report, stalled};
use crate::state_guard::StateAlarm;
use crate::{process_usage, redundancy};

/// How long the log or the watcher may take to answer.
const TELL: Duration = Duration::from_millis(500);

/// The state of the watcher.
#[derive(Debug)]
struct WatcherState {
    counts: Counts,
    untaken: usize,
}

/// What a report says of a daemon for as long as that runs.
#[derive(Clone, Debug)]
pub(crate) struct FixedFacts {
    /// The folder and the state directory.
    pub(crate) places: [PathBuf; 2],
    /// How long a mirror may be offline before that is a problem.
    pub(crate) mirror_timeout: Option<Duration>,
    pub(crate) recoveries: u64,
    pub(crate) owners_by_number: bool,
    pub(crate) alarm: StateAlarm,
    /// A hash of the folder's path.
    pub(crate) path_hash: u64,
}

impl FixedFacts {
    pub(super) fn of(options: &DaemonOptions, recoveries: u64, alarm: StateAlarm) -> Self {
        let ContentId(hash) = ContentId::of(options.data_dir.as_os_str().as_encoded_bytes());
        Self {
            path_hash: hash.first_chunk().copied().map_or(0, u64::from_le_bytes),
            places: [options.data_dir.clone(), options.state_dir.clone()],
            mirror_timeout: options.mirror_timeout,
            recoveries,
            owners_by_number: options.account_mapping == AccountMapping::ByNumber,
            alarm,
        }
    }
}

/// The report, with all members if `others` are known. `own` has the name and the start of this node.
pub(crate) fn of(
    own: (String, u64),
    FixedFacts { places, mirror_timeout, recoveries, owners_by_number, alarm, path_hash }: FixedFacts,
    store: &StoreStatus,
    others: Option<Vec<PeerReport>>,
    (log, watch): (&pickbox_raft::Handle, &pickbox_watch::Handle),
) -> Result<Reply, Refusal> {
    let (log, watch) = neighbours(log, watch);
    let Some(log) = log else {
        return Err(silent_log());
    };
    let alarms = all_alarms((store, &alarm), Some(&log), watch.as_ref());
    let mut report = report(own, (store, &alarms), &log, watch.as_ref());
    let same = others.iter().flatten().filter(|it| it.path_hash == path_hash).count();
    let unlike = report.servers().count().saturating_sub(same + 1);
    report.counters.insert(OTHER_PATHS.to_owned(), u64::try_from(unlike).unwrap_or(u64::MAX));
    let vitals = || own_node_status(store, Some(&log), watch.as_ref(), alarms);
    let mut nodes = others.map_or_default(|others| nodes(&report, &log, vitals(), others));
    let mut mirrors =
        mirror_status::merged(store.mirrors.clone(), take_mirrors(&mut nodes), log.commit);
    let contacts = take_contacts(&mut nodes);
    mirror_contact::mark_shared_keys(&mut mirrors, &contacts);
    let of_mirrors = problems::of_mirrors(&mirrors, &contacts, mirror_timeout);
    let members = with_what_they_say(report.members, &nodes);
    let [data_dir, state_dir] = places.map(|path| path.into_os_string().into_string().ok());
    let history = HistoryExtent::of(&nodes);
    let mut report = StatusReport {
        nodes,
        members,
        data_dir,
        state_dir,
        history,
        mirrors,
        recoveries,
        owners_by_number,
        ..report
    };
    let of_supervisors = problems::of_supervisors(&mut report, &store.service_details);
    Ok(Reply::Status(Box::new(report.judged_with([of_supervisors, of_mirrors].concat()))))
}

/// How the log and the watcher are. This runs where sightings are taken: what was open at the moment of the
/// store's answer is still with the watcher when that is asked, or has been handed on and is counted
/// after it.
fn neighbours(
    log: &pickbox_raft::Handle,
    watch: &pickbox_watch::Handle,
) -> (Option<Status>, Option<WatcherState>) {
    let log = tell(|reply| log.send(Command::Status(reply)).is_ok());
    let counts = tell(|reply| watch.ask(Ask::Status(reply)).is_ok());
    (log, counts.map(|counts| WatcherState { counts, untaken: watch.untaken() }))
}

/// The status of this node for the other members.
pub(crate) fn vitals(
    (store, alarm): (&StoreStatus, &StateAlarm),
    log: &pickbox_raft::Handle,
    watch: &pickbox_watch::Handle,
) -> NodeStatus {
    let (log, watch) = neighbours(log, watch);
    let (log, watch) = (log.as_ref(), watch.as_ref());
    own_node_status(store, log, watch, all_alarms((store, alarm), log, watch))
}

/// The refusal of a request to which the log has given no answer in time. That does not show which cause it is.
pub(crate) fn silent_log() -> Refusal {
    let text = "the daemon is shutting down, or is too busy to answer; try again";
    Refusal::new(Code::Stopping, text)
}

/// What the log or the watcher answers, unless it takes too long.
pub(crate) fn tell<T>(ask: impl FnOnce(Sender<T>) -> bool) -> Option<T> {
    let (reply, answer) = bounded(1);
    if ask(reply) { answer.recv_timeout(TELL).ok() } else { None }
}

fn report(
    (name, started): (String, u64),
    (store, alarms): (&StoreStatus, &[Alarm]),
    log: &Status,
    watch: Option<&WatcherState>,
) -> StatusReport {
    let name_of = |id| {
        let found = log.members.iter().find(|known| known.member.id == id);
        found.map(|known| known.member.name.clone())
    };
    let watched = |lines: fn(&Counts) -> &Vec<String>| {
        watch.map_or_else(Vec::new, |watch| lines(&watch.counts).clone())
    };
    let parts = pending(store, watch);
    let placed = store.placed.get();
    StatusReport {
        verdict: ClusterVerdict::default(),
        reasons: Vec::new(),
        nodes: Vec::new(),
        node_id: name,
        cluster_id: log.cluster.to_string(),
        version: VERSION.to_owned(),
        role: match log.role.role {
            Role::Leader => ShownRole::Leader,
            Role::Follower => ShownRole::Follower,
            Role::Candidate => ShownRole::Candidate,
            Role::Learner => ShownRole::Learner,
        },
        is_removed: log.is_removed,
        is_changing: log.changing,
        leader_id: log.role.leader.and_then(name_of),
        term: log.role.term.get(),
        commit_index: log.commit.get(),
        applied_index: store.applied.get(),
        placed_index: placed,
        pending: parts.total(),
        pending_parts: parts,
        waiting: waiting(store, watch),
        ignoring: store.ignoring.clone(),
        hindered: store.hindered.clone(),
        busiest: store.busiest.iter().map(busy_path).collect(),
        alarms: alarm::messages(alarms),
        notices: [watched(|counts| &counts.notices), store.notices.clone()].concat(),
        upgrade: None,
        conflicts: store.conflicts,
        root_digest: store.digest.clone(),
        members: log.members.iter().map(|known| member_report(known, log)).collect(),
        is_live: store.live,
        unservable: unservable(store, log),
        counters: counters(store, log, watch),
        histograms: histograms(store, log),
        process: process_usage::report(started),
        data_dir: None,
        state_dir: None,
        transfers: store.transfers.iter().map(Into::into).collect(),
        scrub: store.scrub.clone(),
        recoveries: 0,
        owners_by_number: false,
        writers: store.writers.clone(),
        history: HistoryExtent::default(),
        mirrors: Vec::new(),
    }
}

fn unservable(store: &StoreStatus, log: &Status) -> Option<Unservable> {
    match store.folder {
        _ if log.is_excluded => Some(Unservable::Excluded),
        FolderCondition::Missing => Some(Unservable::Missing),
        FolderCondition::Incomplete => Some(Unservable::Incomplete),
        FolderCondition::Filled => None,
    }
}

fn all_alarms(
    (store, state): (&StoreStatus, &StateAlarm),
    log: Option<&Status>,
    watch: Option<&WatcherState>,
) -> Vec<Alarm> {
    let unwatched = watch.iter().flat_map(|watch| &watch.counts.alarms);
    let unwatched = unwatched.map(|text| Alarm::new(ProblemKind::Unwatched, text)).collect();
    // The store's come last, since only their number is open.
    [
        state.get().into_iter().chain(state.of_services(&store.writers)).collect(),
        log.map_or_default(alarms),
        unwatched,
        store.alarms.clone(),
    ]
    .concat()
}

fn own_node_status(
    store: &StoreStatus,
    log: Option<&Status>,
    watch: Option<&WatcherState>,
    alarms: Vec<Alarm>,
) -> NodeStatus {
    // These are not among this node's own alarms: an offline member has one too, which the list of problems drops.
    let stalls = log.iter().flat_map(|log| &log.members).filter_map(stalled);
    // Nor are these. They come first, since a long list is cut, and `OK` must not depend on that.
    let of_witness = log.map_or_default(redundancy::alarms);
    let parts = pending(store, watch);
    NodeStatus {
        version: VERSION.to_owned(),
        term: log.map_or(0, |log| log.role.term.get()),
        commit_index: log.map_or(store.applied, |log| log.commit).get(),
        pending: parts.total(),
        open: parts.open,
        services: services(store, watch),
        watcher: match watch.map(|watch| &watch.counts) {
            None => Watcher::Silent,
            Some(counts) if counts.is_recovering => Watcher::Overflowed,
            Some(counts) if counts.unwatched > 0 => Watcher::Degraded,
            Some(_) => Watcher::Ok,
        },
        ..NodeStatus::of(store)
    }
    .with_alarms(of_witness.into_iter().chain(stalls).chain(alarms).collect())
}

/// The store's report about the services, with what the watcher has not handed on.
fn services(store: &StoreStatus, watch: Option<&WatcherState>) -> Vec<ServiceProgress> {
    let mut all = store.services.clone();
    for files in watch.iter().flat_map(|watch| &watch.counts.services) {
        let found = all.iter_mut().find(|it| it.directory == files.directory);
        if let Some(ServiceProgress { lag_ms, writer: Some(writer), .. }) = found {
            *lag_ms = files.unreported_ms.max(*lag_ms);
            writer.open_count = u64::try_from(files.kept_open.len()).unwrap_or(u64::MAX);
            writer.open_files =
                files.kept_open.iter().take(OPEN_NAMED_MAX).map(ToString::to_string).collect();
        }
    }
    all
}

/// All members side by side, except a witness, which reports nothing.
fn nodes(
    report: &StatusReport,
    log: &Status,
    own: NodeStatus,
    others: Vec<PeerReport>,
) -> Vec<NodeReport> {
    let mut heard: BTreeMap<u64, PeerReport> =
        others.into_iter().map(|other| (other.id.get(), other)).collect();
    let mut own = Some(Box::new(own));
    let node = |member: &MemberReport| {
        let (silent, told) = if member.number == log.node.get() {
            (false, own.take().map(|own| (0, own)))
        } else {
            let other = heard.remove(&member.number);
            other.map_or((false, None), |other| (other.silent, other.vitals))
        };
        let (heard_ms_ago, vitals) = told.unzip();
        // The leader hears of it by the way, and may know more than was told last.
        let told = vitals.as_ref().map(|vitals| vitals.placed_index);
        let placed = told.max(member.placed);
        NodeReport {
            node_id: member.node_id.clone(),
            reached: match (member.connected, silent) {
                (false, _) => Reached::No,
                (true, true) => Reached::Silent,
                (true, false) => Reached::Yes,
            },
            leads: member.leads,
            member: member.role,
            behind: placed.map(|placed| report.commit_index.saturating_sub(placed)),
            heard_ms_ago,
            vitals: vitals.map(|vitals| *vitals),
        }
    };
    let mut nodes: Vec<NodeReport> = report.servers().map(node).collect();
    nodes.sort_by_cached_key(|node| name_order(&node.node_id));
    nodes
}

/// Takes out what the nodes have heard of mirrors. A node that does not answer serves none, as far as is known.
fn take_mirrors(nodes: &mut [NodeReport]) -> Vec<MirrorStatus> {
    let mut all = Vec::new();
    for NodeReport { vitals, reached, heard_ms_ago, .. } in nodes {
        for mut mirror in vitals.iter_mut().flat_map(|vitals| std::mem::take(&mut vitals.mirrors)) {
            let delay_ms = heard_ms_ago.unwrap_or_default();
            mirror.heard_ms_ago = mirror.heard_ms_ago.map(|ms| ms.saturating_add(delay_ms));
            mirror.served_by.take_if(|_| *reached != Reached::Yes);
            all.push(mirror);
        }
    }
    all
}

/// Takes out the nodes' contacts with mirrors, with their ages as of now.
fn take_contacts(nodes: &mut [NodeReport]) -> Vec<MirrorContact> {
    let mut all = Vec::new();
    for NodeReport { vitals, heard_ms_ago, .. } in nodes {
        let Some(vitals) = vitals else { continue };
        let mut sign_offs = std::mem::take(&mut vitals.mirror_sign_offs).into_iter();
        for mut contact in std::mem::take(&mut vitals.mirror_contacts) {
            contact.has_signed_off = sign_offs.next().unwrap_or(false);
            contact.age_by(heard_ms_ago.unwrap_or_default());
            all.push(contact);
        }
    }
    all
}

/// How far the members are: where this node does not know by its part, by what they say themselves. What is
/// committed on a node is in its log.
fn with_what_they_say(mut members: Vec<MemberReport>, nodes: &[NodeReport]) -> Vec<MemberReport> {
    for member in &mut members {
        let node = nodes.iter().find(|node| node.node_id == member.node_id);
        let Some(vitals) = node.and_then(|node| node.vitals.as_ref()) else { continue };
        member.matched.get_or_insert(vitals.commit_index);
        member.applied.get_or_insert(vitals.applied_index);
        member.placed.get_or_insert(vitals.placed_index);
    }
    members
}

fn busy_path(BusyFile { path, bytes, may_be_database }: &BusyFile) -> BusyPath {
    let ignore_line = line_for(path).filter(|_| !may_be_database);
    BusyPath { path: path.clone(), bytes_per_hour: *bytes, ignore_line }
}

/// What the store waits for, and the files that programs keep open.
fn waiting(store: &StoreStatus, watch: Option<&WatcherState>) -> Vec<String> {
    let open = watch.iter().flat_map(|watch| &watch.counts.open_files).map(|file| {
        let what = match (file.is_hot, file.policy) {
            (true, _) => "stays open for writing: a snapshot is replicated whenever it changes",
            (false, HotPolicy::Skip) => {
                "open for writing: replicated when it is closed (--hot or open=skip)"
            }
            (false, HotPolicy::Snapshot) => "open for writing",
        };
        format!("{}: {what}", file.path)
    });
    store.waiting.iter().cloned().chain(open).collect()
}

fn pending(store: &StoreStatus, watch: Option<&WatcherState>) -> Pending {
    let wide = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
    let mut parts = Pending {
        undecided: store.undecided,
        stale_databases: store.stale_databases,
        databases_awaiting_close: store.databases_awaiting_close,
        unplaced: store.unplaced - store.blocked.min(store.unplaced),
        blocked: store.blocked,
        held: store.held,
        ..Pending::default()
    };
    match watch {
        Some(WatcherState { counts, untaken }) => {
            parts.unread_bytes = counts.unread_bytes;
            parts.open = wide(counts.open_for_writing);
            let marked = counts.dirty.saturating_sub(counts.open_for_writing);
            parts.dirty = wide(marked + counts.outbox + counts.asked + counts.walks + untaken);
        }
        // A watcher that does not answer has not said that there is nothing.
        None => parts.dirty = 1,
    }
    parts
}

/// The counters; `pickbox_admin::monitor` describes each.
fn counters(
    store: &StoreStatus,
    log: &Status,
    watch: Option<&WatcherState>,
) -> BTreeMap<String, u64> {
    let (counts, counters) = (&log.counters, &store.counters);
    let mut all = vec![
        ("wal_syncs", counts.wal_syncs),
        ("wal_bytes", counts.wal_bytes),
        ("messages_sent", counts.messages_sent),
        ("bytes_sent", counts.bytes_sent),
        ("refused_connections", counts.refused_connections),
        ("elections", counts.elections),
        ("leader_changes", counts.leader_changes),
        ("log_full", counts.log_full),
        ("log_first", log.first.get()),
        ("log_last", log.last.get()),
        ("records", store.records),
        ("recovered", store.recovered),
        ("left_out", store.left_out),
        ("files", counters.files),
        ("deleted", counters.deleted),
        ("bytes", counters.bytes),
        ("last_change", counters.last_change_ms / 1000),
        ("conflicts", counters.conflicts),
        ("holds", counters.holds),
        ("blocked", counters.blocked),
        ("fetch_failures", counters.fetch_failures),
        ("digest_differences", counters.digest_differences),
        ("space_shortages", counters.space_shortages),
        ("content_sent", store.transferred.sent),
        ("content_received", store.transferred.received),
        ("content_reused", store.transferred.reused),
        ("rotten", store.rotten),
        ("transfers", u64::try_from(store.transfers.len()).unwrap_or(u64::MAX)),
        (
            "transfer_bytes_left",
            store.transfers.iter().map(|it| it.size.saturating_sub(it.present)).sum(),
        ),
        ("history_versions", store.history_versions),
        ("history_bytes", store.history_bytes),
        ("history_pinned_bytes", store.history.pinned_bytes),
        ("history_packed_bytes", store.history.packed_bytes),
    ];
    if let Some(WatcherState { counts: watch, .. }) = watch {
        let wide = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
        all.extend([
            ("watch_overflows", watch.overflows),
            ("watch_walks", watch.whole_walks),
            ("unwatched", wide(watch.unwatched)),
            ("watches", wide(watch.watches.used)),
            ("hot", wide(watch.hot)),
            ("linked", wide(watch.linked)),
        ]);
    }
    all.into_iter().map(|(name, count)| (name.to_owned(), count)).collect()
}

/// The histograms, which are described there too.
fn histograms(store: &StoreStatus, log: &Status) -> BTreeMap<String, Distribution> {
    [
        ("commit", &store.counters.committed),
        ("apply", &store.counters.applied),
        ("everywhere", &log.counters.everywhere),
        ("sync", &log.counters.syncs),
    ]
    .map(|(name, histogram)| (name.to_owned(), distribution(histogram)))
    .into()
}

fn distribution(histogram: &Histogram) -> Distribution {
    let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    Distribution {
        up_to_us: BOUNDS.map(micros).into(),
        counts: histogram.counts().into(),
        sum_us: micros(histogram.sum()),
    }
}
