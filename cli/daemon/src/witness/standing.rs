//! How a witness stands in its cluster, and the line that says so to the service manager and in a file.

use std::io::IoSlice;

use pickbox_admin::advice::Adviser;
use pickbox_base::notify::Notifier;
use pickbox_raft::api::Status;
use pickbox_raft::disk::{Disk, DiskFile, DiskResult, RealDisk};
use pickbox_raft_core::Unfitness;
use pickbox_raft_core::ids::ClusterId;

use crate::readmission::remove;

/// The file in the state directory with one line on how the witness stands.
pub const STATUS_FILE: &str = "status";

/// How a witness stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// It asks the server at this address to admit it.
    Joining(String),
    /// It was not admitted, for this reason, which says what to do.
    Refused(String),
    /// It follows a leader, but does not vote yet.
    CatchingUp,
    /// It votes, and follows the leader with this name. Its disk may still be unfit.
    Votes { leader: String, unfitness: Option<Unfitness> },
    /// It hears no leader.
    NoLeader,
    /// It needs a new token, for this reason.
    Out(String),
    /// The process has ended on request.
    Stopped,
}

impl Standing {
    /// The standing of a witness whose log runs.
    pub(super) fn of(status: &Status, is_dismissed: bool) -> Self {
        let out = |why: &str| Self::Out(why.to_owned());
        let member = |id| status.members.iter().map(|it| &it.member).find(|it| it.id == id);
        let is_voter = member(status.node).is_some_and(|me| me.role.is_voter());
        match status.role.leader.map(member) {
            _ if is_dismissed => out("the cluster was re-created without it"),
            _ if status.is_removed => out("it was removed from the cluster"),
            _ if status.is_excluded => {
                out("it was removed, or the cluster was re-created without it")
            }
            Some(Some(leader)) if is_voter && !status.changing => {
                Self::Votes { leader: leader.name.clone(), unfitness: status.witness_unfitness }
            }
            Some(_) => Self::CatchingUp,
            None => Self::NoLeader,
        }
    }

    /// What the witness with this name does, as the rest of a sentence about it.
    fn in_words(&self, name: &str, cluster: &str) -> String {
        match self {
            Self::Joining(address) => format!("waiting for {address} to let it join"),
            Self::Refused(why) => format!("cannot join: {why}"),
            Self::CatchingUp => format!("catching up with cluster {cluster}"),
            Self::Votes { leader, unfitness } => {
                // `pickbox doctor` looks for the first words.
                let trouble = match unfitness {
                    None => "",
                    Some(Unfitness::DiskFull) => {
                        ". But its disk is full, so it may stop voting. Free some space"
                    }
                    Some(Unfitness::Slow(_)) => {
                        ". But its disk is too slow for a takeover. Stop other programs that write to that disk, or \
                         replace it"
                    }
                };
                format!("votes for cluster {cluster}; the leader is {leader}{trouble}")
            }
            Self::NoLeader => format!(
                "no leader in cluster {cluster}; if this lasts, run `pickbox status` on a host of the cluster"
            ),
            Self::Out(why) => format!(
                "is out and does not vote, because {why}. It needs a new token: run `pickbox token create \
                 --witness --node {name}` on a host of the cluster, and pass it to `pickbox setup --witness \
                 --token-file FILE` here, or to `pickbox witness` if there is no service"
            ),
            Self::Stopped => "stopped".to_owned(),
        }
    }
}

/// Shows the standing.
#[derive(Debug)]
pub(super) struct Board {
    disk: RealDisk,
    pub(super) notifier: Notifier,
    name: String,
    /// The id of the cluster; empty if it is not known.
    cluster: String,
    /// The last line.
    shown: String,
}

impl Board {
    pub(super) fn new(
        disk: RealDisk,
        notifier: Notifier,
        name: String,
        cluster: Option<ClusterId>,
    ) -> Self {
        let cluster = cluster.map_or_default(|id| id.to_string());
        Self { disk, notifier, name, cluster, shown: String::new() }
    }

    /// From now on the witness is of this cluster.
    pub(super) fn set_cluster(&mut self, cluster: ClusterId) {
        self.cluster = cluster.to_string();
    }

    /// Shows a standing, unless it is shown already. Returns its line.
    pub(super) fn show(&mut self, standing: &Standing) -> String {
        let adviser = Adviser { cluster_id: self.cluster.clone(), ..Adviser::default() };
        // A reason may come from another host, and a further line would be a message to the service manager.
        let line = standing.in_words(&self.name, &self.cluster).replace(char::is_control, " ");
        let line = adviser.message(&line);
        if line != self.shown {
            let is_bad = matches!(standing, Standing::Out(_) | Standing::Refused(_));
            let level = if is_bad { log::Level::Error } else { log::Level::Info };
            log::log!(level, "event=witness_status text=\"{line}\"");
            self.notifier.status(&line);
            if let Err(error) = self.write(&line) {
                log::warn!("event=status_not_written error=\"{error}\"");
            }
            self.shown.clone_from(&line);
        }
        line
    }

    /// Replaces the file. It is not synced: a crash outdates it anyway, and on a slow disk the syncs would delay the start.
    fn write(&self, line: &str) -> DiskResult<()> {
        let unfinished = format!("{STATUS_FILE}.tmp");
        remove(&self.disk, &unfinished)?;
        let bytes = format!("{line}\n").into_bytes();
        self.disk.create(&unfinished)?.write_at(&[IoSlice::new(&bytes)], 0)?;
        self.disk.rename(&unfinished, STATUS_FILE)
    }
}
