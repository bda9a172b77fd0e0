//! Marks a state that cannot be trusted, so that the next start asks the cluster for a new one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use pickbox_base::exit::AnyError;
use pickbox_raft::disk::RealDisk;
use pickbox_raft::identity::Identity;
use pickbox_raft::recover::Survivor;
use pickbox_raft_core::members::Members;
use pickbox_store::engine::Fatal;

use crate::readmission::Readmission;
use crate::store::store_failure;

/// What it takes to note that the state of this node is lost.
pub(super) struct StateLoss {
    pub(super) disk: RealDisk,
    pub(super) identity: Option<Identity>,
    /// Whether somebody was named who can take it in again.
    pub(super) may_ask: bool,
    pub(super) lost: Arc<AtomicBool>,
}

impl StateLoss {
    /// Notes that the state is lost, so that the next start leaves it behind. Not if nobody is
    /// there who could take this node in: then the state is all there is.
    pub(super) fn mark(&self, why: String, members: &Members) {
        let readmission = Readmission::new(self.identity.as_ref(), why, members);
        if !readmission.knows_others() && !self.may_ask {
            return;
        }
        self.store(&readmission);
    }

    /// Notes that this node is a clone, so that it needs a token from now on.
    pub(super) fn mark_clone(&self, members: &Members) {
        self.store(&Readmission::new(self.identity.as_ref(), String::new(), members).into_clone());
    }

    fn store(&self, readmission: &Readmission) {
        match readmission.mark(&self.disk) {
            Ok(()) => self.lost.store(true, Ordering::Release),
            Err(error) => log::error!("event=mark_failed error=\"{error}\""),
        }
    }
}

/// Why the log cannot be opened. If it is not to be trusted, a mark says so from now on.
pub(super) fn log_error(
    error: pickbox_raft::Error,
    indexed: &Members,
    state_loss: &StateLoss,
) -> AnyError {
    match &error {
        // The index was not written together with the log: it may know more, or less.
        pickbox_raft::Error::Rot { source, members } => {
            let is_older = members.next_id < indexed.next_id;
            state_loss.mark(source.to_string(), if is_older { indexed } else { members });
        }
        pickbox_raft::Error::LogBehind { .. } => state_loss.mark(error.to_string(), indexed),
        _ => {}
    }
    error.into()
}

/// Why the index cannot be opened. If it is damaged, a mark says so from now on.
pub(super) fn index_error(error: &Fatal, state_loss: &StateLoss) -> AnyError {
    let why = store_failure(error);
    if !error.is_damaged_index() {
        return why.into();
    }
    let why = format!("index.redb is damaged ({why})");
    let log = Survivor::open(state_loss.disk.clone());
    state_loss.mark(why.clone(), &log.map_or_default(|log| log.members().clone()));
    if state_loss.lost.load(Ordering::Acquire) {
        return why.into();
    }
    format!(
        "{why}, and this host cannot ask another host for a new state. The folder was not changed. If the \
         cluster has other hosts, start once with --join HOST:PORT --rejoin. Otherwise move the state directory \
         away and start once with --bootstrap --accept-folder: the files stay, but their history is lost"
    )
    .into()
}
