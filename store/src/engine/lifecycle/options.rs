//! The options of an engine.

use std::sync::Arc;

use pickbox_fs::{Accounts, Folder};
use pickbox_raft_core::ids::{ClusterId, Incarnation, NodeId};
use pickbox_types::brake::BrakeRule;
use pickbox_types::breaker::HoldRule;
use pickbox_types::level::Level;
use pickbox_types::owner::{MissingAccount, OwnerRule};

use crate::contents::history::HistoryStore;
use crate::engine::disk::folder_identity::FolderRule;
use crate::engine::disk::state_dir::StateDir;
use crate::engine::lifecycle::adoption::ExistingFilesPolicy;

/// The options of an engine.
#[derive(Debug)]
pub struct EngineOptions {
    /// The number of this node.
    pub me: NodeId,
    /// Its name.
    pub name: String,
    /// This run of the node. Its proposals carry it, so that a replayed entry of a former run is not taken for this
    /// run's proposal or opening entry.
    pub incarnation: Incarnation,
    /// The users' folder.
    pub folder: Folder,
    /// The directory of the store's own files.
    pub state: StateDir,
    /// The store of old versions.
    pub history: Arc<HistoryStore>,
    /// The cluster. It is part of the *mark*, the extended attribute by which a start recognises this node's folder.
    pub cluster: ClusterId,
    /// Whether another folder than that of the last run is accepted, such as a copy or an empty mount point.
    pub folder_rule: FolderRule,
    /// What happens to existing files at a join.
    pub existing_files: ExistingFilesPolicy,
    /// When deletions are held until an operator decides.
    pub holds: HoldRule,
    /// When overwrites are held.
    pub brake: BrakeRule,
    /// Whether owners are replicated.
    pub owners: OwnerRule,
    /// The users and groups of this host.
    pub accounts: Accounts,
    /// The accounts that this host is not meant to have.
    pub missing_accounts: Vec<MissingAccount>,
    /// The newest level that it can apply: [`crate::agreed::level::NEWEST`], or less to simulate a former version.
    pub newest: Level,
}
