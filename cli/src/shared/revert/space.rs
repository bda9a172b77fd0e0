//! Checks the disks before a job changes anything.

use pickbox_admin::node::Freshness;
use pickbox_admin::node_report::NodeReport;
use pickbox_admin::status::MemberRole;
use pickbox_admin::table::bytes_words;
use pickbox_admin::{Code, StatusReport};
use pickbox_base::exit::CliError;
use pickbox_base::text::output::say;
use pickbox_client::NodeClient;
use pickbox_restore::Task;
use pickbox_restore::room::{Fit, NodeRoom, Shortage, WayBack, fit};
use pickbox_types::snapshots::SnapshotChange;

use super::job::JobRun;

const NO_WAY_BACK: &str =
    "the disks have no room to keep all that this replaces, so it cannot be taken back completely.";

/// How the tasks of a job fit the disks.
pub(super) struct SpaceCheck(Fit);

impl SpaceCheck {
    pub(super) fn of(
        job: &JobRun<'_>,
        node: &mut NodeClient,
        status: &StatusReport,
        tasks: &[Task],
    ) -> Result<Self, CliError> {
        let is_voter = |node: &NodeReport| node.member == MemberRole::Voter;
        let rooms = status.nodes.iter().filter(|_| job.no_past.is_none()).filter_map(|node| {
            let free_bytes = node.vitals.as_ref()?.disk.map_or(u64::MAX, |disk| disk.free_bytes);
            let (name, is_own) = (node.node_id.as_str(), node.node_id == status.node_id);
            Some(NodeRoom {
                name,
                is_own,
                is_voter: is_voter(node),
                free_bytes,
                history: node.history()?,
            })
        });
        let rooms: Vec<_> = rooms.collect();
        let snapshots =
            (!rooms.is_empty()).then(|| node.ask(|client| client.snapshots(Freshness::Local)));
        let pinned = snapshots.transpose()?.and_then(|list| Some(list.snapshots.last()?.index));
        let voters = status.nodes.iter().filter(|node| is_voter(node)).count();
        Ok(Self(fit(tasks, pinned.unwrap_or_default(), (&rooms, voters))))
    }

    pub(super) fn batch_bytes(&self) -> u64 {
        self.0.batch_bytes
    }

    /// What a dry run says about the space.
    pub(super) fn forecast(&self) -> Vec<String> {
        let way_back = match self.0.way_back {
            WayBack::History => None,
            WayBack::Snapshot => Some(
                "the history has no room for all that this replaces, so a snapshot would be taken first.",
            ),
            WayBack::Incomplete => Some(NO_WAY_BACK),
        };
        self.shortages().into_iter().chain(way_back.map(str::to_owned)).collect()
    }

    /// Refuses a job that does not fit, and takes a snapshot if it could not be taken back without one. Returns a sentence
    /// if some nodes will not get all files.
    pub(super) fn prepare(
        &self,
        job: &JobRun<'_>,
        node: &mut NodeClient,
    ) -> Result<Option<String>, CliError> {
        let shortages = self.verdict()?;
        match self.0.way_back {
            WayBack::History => {}
            WayBack::Snapshot => take_snapshot(job, node)?,
            WayBack::Incomplete => say(format_args!("pickbox: {NO_WAY_BACK}")),
        }
        Ok(shortages)
    }

    /// The result of [`Self::prepare`], without its effects.
    pub(super) fn verdict(&self) -> Result<Option<String>, CliError> {
        match self.shortages() {
            Some(text) if !self.0.is_possible => Err(CliError::Refused {
                code: Code::NoSpace,
                text: format!("nothing was changed, because {text}"),
            }),
            shortages => Ok(shortages),
        }
    }

    fn shortages(&self) -> Option<String> {
        let words = |Shortage { node, needed, spare }: &Shortage| {
            format!("{node} needs {} and can spare {}", bytes_words(*needed), bytes_words(*spare))
        };
        let all: Vec<_> = self.0.shortages.iter().map(words).collect();
        (!all.is_empty()).then(|| {
            format!(
                "there is no room for the files: {}. Free some space, delete snapshots that you do not need, or \
                 restore one directory at a time",
                all.join("; ")
            )
        })
    }
}

fn take_snapshot(job: &JobRun<'_>, node: &mut NodeClient) -> Result<(), CliError> {
    let text = format!("before-restore-{}", job.mark.began);
    let name = text.parse().map_err(|why: &str| CliError::Answer(why.to_owned()))?;
    let create = SnapshotChange::Create { name, is_copied: false };
    // If the name is taken, an earlier run took the snapshot.
    if let Err(error) = node.ask(|client| client.change_snapshots(create))
        && error.code() != Some(Code::Taken)
    {
        return Err(error);
    }
    say(format_args!(
        "pickbox: the history has no room for all that this replaces, so the snapshot {text} keeps it. \
         If the result is right, free that space: {}",
        job.suggestion(&format!("snapshot delete {text}"))
    ));
    Ok(())
}
