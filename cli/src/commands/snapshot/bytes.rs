//! Which nodes have the bytes of a snapshot, and the work of `pickbox snapshot create --copy`.

use std::time::Duration;

use pickbox_admin::files::client::TreeWalk;
use pickbox_admin::node::Freshness;
use pickbox_admin::node_report::NodeReport;
use pickbox_admin::table::bytes_words;
use pickbox_admin::{Code, StatusReport};
use pickbox_base::exit::CliError;
use pickbox_base::text::output::Progress;
use pickbox_client::ask::fetch_status;
use pickbox_client::{Session, StatusPoll};
use pickbox_support::clock;
use pickbox_types::history_status::{HistoryStatus, SnapshotGap};
use pickbox_types::name::RelPath;
use pickbox_types::past::{At, Depth, ForgottenFiles};
use pickbox_types::record::Body;
use pickbox_types::snapshots::{NamedSnapshot, SnapshotName};
use serde::Serialize;

/// How long `list` waits for nodes that have not checked the newest snapshot yet.
const LIST_WAIT: Duration = Duration::from_secs(2);
/// How long a node may be unable to copy before the command gives up.
const STUCK_MAX: Duration = Duration::from_secs(10);
/// A file takes whole blocks of this size.
const BLOCK_BYTES: u64 = 4096;

/// Where the bytes of a snapshot are.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct SnapshotHolders {
    /// The nodes that answer and have all of them.
    whole_on: Vec<String>,
    /// The number of all nodes.
    nodes: usize,
    /// Contents that no node has.
    lost: u64,
    /// Files whose contents `pickbox forget` has removed.
    forgotten: u64,
}

impl SnapshotHolders {
    pub(crate) fn of(
        report: &StatusReport,
        snapshot: &NamedSnapshot,
        forgotten: &[ForgottenFiles],
    ) -> Self {
        let gaps =
            report.nodes.iter().filter_map(|node| Some((node, node.gap_of(snapshot.index.get())?)));
        let whole = gaps.clone().filter(|(_, gap)| gap.missing == 0);
        Self {
            whole_on: whole.map(|(node, _)| node.node_id.clone()).collect(),
            nodes: report.nodes.len(),
            lost: gaps.map(|(_, gap)| gap.lost).min().unwrap_or_default(),
            forgotten: forgotten
                .iter()
                .find(|it| it.index == snapshot.index)
                .map_or(0, |it| it.files),
        }
    }

    /// The cell of the column NODES.
    pub(crate) fn cell(&self) -> String {
        let lost = match self.lost {
            0 => String::new(),
            1 => "  incomplete: 1 file is on no host".to_owned(),
            lost => format!("  incomplete: {lost} files are on no host"),
        };
        let forgotten = match self.forgotten {
            0 => String::new(),
            1 => "  1 file was forgotten".to_owned(),
            count => format!("  {count} files were forgotten"),
        };
        format!("{}/{}{lost}{forgotten}", self.whole_on.len(), self.nodes)
    }
}

/// The status of all nodes. Those that are about to check a snapshot that was just taken get a moment for it.
pub(crate) fn status_for(
    session: &Session,
    newest: &NamedSnapshot,
) -> Result<StatusReport, CliError> {
    let is_checking =
        |node: &NodeReport| node.history().is_some() && node.gap_of(newest.index.get()).is_none();
    let mut poll = StatusPoll::new(session.target(), Some(clock::now() + LIST_WAIT));
    loop {
        let report = poll.next_report()?;
        if poll.is_late() || !report.nodes.iter().any(is_checking) {
            return Ok(report);
        }
    }
}

/// The files that a copy would add to each history.
#[derive(Clone, Copy, Debug, Default)]
struct CopySize {
    files: u64,
    bytes: u64,
    largest_bytes: u64,
}

impl CopySize {
    /// Why a node cannot take them.
    fn refusal(self, name: &str, history: &HistoryStatus) -> Option<String> {
        // With reflinks, space is reserved for one file at a time and then given back.
        let bytes = if history.has_reflinks { self.largest_bytes } else { self.bytes };
        if bytes > history.pinnable_bytes {
            let (needs, has) = (bytes_words(bytes), bytes_words(history.pinnable_bytes));
            return Some(format!("{name} needs {needs} and can spare {has}"));
        }
        (self.files > history.pinnable_objects).then(|| {
            format!("{name} needs {} inodes and can spare {}", self.files, history.pinnable_objects)
        })
    }
}

/// Fails if a node has no room for a copy of the files that the last such snapshot does not have.
pub(crate) fn check_room(session: &Session) -> Result<(), CliError> {
    let mut client = session.client()?;
    let snapshots = client.ask(|client| client.snapshots(Freshness::Fresh))?.snapshots;
    let copied = snapshots.iter().filter(|it| it.is_copied).map(|it| it.index).max();
    let now = client.ask(|client| client.moment(&At::Now, Freshness::Fresh))?.index;
    let (mut walk, mut size) =
        (TreeWalk::new(&RelPath::root(), now, Depth::All), CopySize::default());
    while let Some(page) = client.ask(|client| walk.next_page(client))? {
        for (_, entry) in page.iter().filter(|(_, entry)| Some(entry.version) > copied) {
            let Body::File { size: bytes @ 1.., .. } = entry.body else { continue };
            let bytes = bytes.div_ceil(BLOCK_BYTES).saturating_mul(BLOCK_BYTES);
            size = CopySize {
                files: size.files + 1,
                bytes: size.bytes.saturating_add(bytes),
                largest_bytes: size.largest_bytes.max(bytes),
            };
        }
    }
    let report = fetch_status(session.target().clone())?;
    let refusals =
        report.nodes.iter().filter_map(|node| size.refusal(&node.node_id, node.history()?));
    let refusals: Vec<_> = refusals.collect();
    if refusals.is_empty() {
        return Ok(());
    }
    Err(CliError::Refused {
        code: Code::NoSpace,
        text: format!(
            "no snapshot was created, because there is no room for a copy of the files: {}. Free some \
             space, delete other snapshots, or leave out --copy",
            refusals.join("; ")
        ),
    })
}

/// How far one node is with its copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CopyState {
    Done,
    /// With the number of files that it knows to be left.
    Busy(u64),
    Stuck(&'static str),
}

impl CopyState {
    fn of(node: &NodeReport, index: u64) -> Self {
        let Some(status) = node.vitals.as_ref().filter(|_| node.history().is_some()) else {
            return Self::Stuck("does not answer");
        };
        let is_behind = status.placed_index < index || status.applied_index <= index;
        match node.gap_of(index) {
            Some(SnapshotGap { missing: 0, uncopied: 0, .. }) => Self::Done,
            Some(gap) if gap.missing + gap.uncopied > gap.refused + gap.lost => {
                Self::Busy(gap.missing + gap.uncopied)
            }
            Some(SnapshotGap { refused: 0, .. }) => {
                Self::Stuck("lacks files that were overwritten meanwhile")
            }
            Some(_) => Self::Stuck("has no room"),
            None if is_behind && (status.is_paused() || status.blocked > 0) => {
                Self::Stuck("is paused or blocked")
            }
            None => Self::Busy(0),
        }
    }
}

/// Waits until all nodes have their copy, and returns their number.
pub(crate) fn await_copies(
    session: &Session,
    name: &SnapshotName,
    index: u64,
) -> Result<usize, CliError> {
    let (mut progress, mut stuck_since) = (Progress::new("copying".to_owned()), None);
    let mut poll = StatusPoll::new(session.target(), None);
    loop {
        let nodes = poll.next_report()?.nodes;
        let (mut left, mut stuck) = (None, Vec::new());
        for node in &nodes {
            match CopyState::of(node, index) {
                CopyState::Done => {}
                CopyState::Busy(files) => left = Some(left.unwrap_or(0) + files),
                CopyState::Stuck(why) => stuck.push(format!("{} {why}", node.node_id)),
            }
        }
        stuck_since = left.is_none().then(|| stuck_since.unwrap_or_else(clock::now));
        match left {
            Some(files) => progress.tell_text(&format!("at least {files} files are left")),
            None if stuck.is_empty() => return Ok(nodes.len()),
            None if stuck_since.is_some_and(|since| clock::now() < since + STUCK_MAX) => {}
            None => {
                return Err(CliError::Cluster(format!(
                    "the snapshot @{name} was created, but not all hosts have a copy: {}. They copy it as \
                     soon as they can; `pickbox status` shows what to do",
                    stuck.join("; ")
                )));
            }
        }
    }
}
