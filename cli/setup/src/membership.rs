//! What the cluster still needs when `pickbox setup --undo` stops one of its nodes.

use pickbox_admin::StatusReport;
use pickbox_admin::advice::Place;
use pickbox_admin::node_report::Reached;
use pickbox_admin::problems::{Problem, ProblemKind};
use pickbox_admin::status::MemberRole;
use pickbox_base::exit::CliError;
use pickbox_base::installed::mark::adviser_of;
use pickbox_base::settings::options::DaemonOptions;
use pickbox_client::ask::fetch_status;
use pickbox_client::departure::{FetchError, fetch_changes};
use pickbox_support::terminal::shell_path;

use crate::host_state::ExistingNode;

/// The place of a node in its cluster, just before it stops.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Membership {
    /// Its daemon does not answer.
    Unknown,
    Removed,
    /// The cluster has no other server, but perhaps these mirrors and a witness.
    Last {
        mirrors: Vec<String>,
        witness: Option<String>,
    },
    /// All other members are offline.
    Alone,
    /// These members are online, and have no majority without it.
    Needed {
        online: Vec<String>,
    },
    /// These members are online, and go on without it.
    Spare {
        online: Vec<String>,
    },
}

impl Membership {
    pub(super) fn ask(node: &DaemonOptions) -> Self {
        let status = node.admin.local_address().and_then(|address| fetch_status(address).ok());
        status.as_ref().map_or(Self::Unknown, Self::of)
    }

    /// Sends the last changes of a node whose cluster goes on. Once its daemon is stopped, it is removed like a dead host.
    pub(super) fn send_last_changes(&self, node: &DaemonOptions) -> Result<(), CliError> {
        let (Self::Needed { .. } | Self::Spare { .. }, Some(address)) =
            (self, node.admin.local_address())
        else {
            return Ok(());
        };
        let status = fetch_status(address)?;
        // The admin gives up a join. The files in the folder have never been the cluster's.
        let is_joining = |it: &Problem| {
            it.node_id == status.node_id
                && matches!(it.kind, ProblemKind::ExistingFiles | ProblemKind::Joining)
        };
        if status.reasons.iter().any(is_joining) {
            return Ok(());
        }
        let name = &status.node_id;
        fetch_changes(&address.into(), name).map_err(|error| match error {
            FetchError::Failed(error) => error,
            FetchError::Unsent(why) => {
                let flags = adviser_of(&node.data_dir).flags(Place::AnyHost);
                CliError::Cluster(format!(
                    "The daemon was not stopped, because {name} may have changes that the cluster lacks: {why}. To \
                     leave them behind, first run: pickbox member remove {name} --force{flags}"
                ))
            }
        })
    }

    fn of(status: &StatusReport) -> Self {
        let others = || status.nodes.iter().filter(|it| it.node_id != status.node_id);
        let reached = || others().filter(|it| it.reached != Reached::No);
        let online: Vec<_> = reached().map(|it| it.node_id.clone()).collect();
        // The witness is not among the nodes: it has a vote, but no folder and no commands.
        let witness = status.witness().filter(|it| it.role == MemberRole::Voter);
        let voters = status.nodes.iter().filter(|it| it.member == MemberRole::Voter).count()
            + usize::from(witness.is_some());
        let votes_left = reached().filter(|it| it.member == MemberRole::Voter).count()
            + usize::from(witness.is_some_and(|it| it.connected));
        if status.is_excluded() {
            Self::Removed
        } else if status.members.iter().all(|it| it.node_id != status.node_id) {
            Self::Unknown
        } else if others().next().is_none() {
            Self::Last {
                mirrors: status.mirrors.iter().map(|it| it.name.clone()).collect(),
                witness: status.witness().map(|it| it.node_id.clone()),
            }
        } else if online.is_empty() {
            Self::Alone
        } else if votes_left > voters / 2 {
            Self::Spare { online }
        } else {
            Self::Needed { online }
        }
    }

    /// The lines on how to start the node again, and on what is left to do.
    pub(super) fn text(&self, node: &ExistingNode) -> String {
        let (name, folder) = (&node.options.node_id, shell_path(&node.options.data_dir));
        let setup = format!("pickbox setup {folder}{}", node.instance.flag());
        let flags = adviser_of(&node.options.data_dir).flags(Place::AnyHost);
        let remove = format!("pickbox member remove {name}{flags}");
        let rest = match self {
            Self::Removed => {
                return format!(
                    "{name} is no longer a member. To join again with a new token: {setup} --token-file FILE\n"
                );
            }
            Self::Unknown => format!(
                "If the cluster goes on and still lists {name}, run this on a host of the cluster: {remove}"
            ),
            Self::Last { mirrors, .. } if mirrors.is_empty() => {
                format!("{name} was the last member, so the folder is a plain directory now.")
            }
            Self::Last { mirrors, .. } => format!(
                "{name} was the last member, so the folder is a plain directory now. These mirrors get no more \
                 changes: {}. To stop one, run this on its host: pickbox setup DIRECTORY --undo",
                mirrors.join(", ")
            ),
            Self::Alone => {
                "No other host is online. If they are retired too, the cluster needs nothing more."
                    .to_owned()
            }
            Self::Needed { online } => format!(
                "Replication has stopped on {}, because there is no majority without {name}. If it is to go on, start \
                 this host again, and run this before you undo it: {remove}",
                online.join(" and ")
            ),
            Self::Spare { online } => format!(
                "To remove it from the cluster, run this on {}: {remove}",
                online.join(" or ")
            ),
        };
        let witness = match self {
            Self::Last { witness: Some(witness), .. } => format!(
                "The witness {witness} is no longer needed. To stop it, run this there: pickbox setup --witness --undo\n"
            ),
            _ => String::new(),
        };
        format!("To start it again: {setup}\n{rest}\n{witness}")
    }
}
