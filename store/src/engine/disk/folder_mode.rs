//! A new node makes its folder as private as an older member's, before it places the first file.
//!
//! Files that are readable by all may be protected only by the mode of the folder itself, which has no record in the
//! log. Without this step, they would be open to every user of the new host. From then on the mode is each host's own
//! affair.

use crate::engine::cluster::peer_requests::{PeerRequest, PeerResponse};
use crate::engine::disk::FolderMode;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

/// The row of the engine's table that exists until the mode is settled.
const AWAITED_ROW: &str = "folder_mode";
/// How long files wait for an answer. Members of version 0.1.0 give none.
const ANSWER_MS: u64 = 10_000;
/// The rights of group and others to list and to search. The right to write reveals no file, so it is left alone.
const SEES: u16 = 0o055;

impl Engine {
    /// Notes that this node is new, also for later runs.
    pub(in crate::engine) fn await_folder_mode(&mut self) -> Result<(), Fatal> {
        self.set_meta(AWAITED_ROW, &[])
    }

    pub(in crate::engine) fn load_folder_mode(&mut self) -> Result<(), Fatal> {
        if self.meta(AWAITED_ROW)?.is_some() {
            self.disk.mode = FolderMode::Awaited { until_ms: None };
        }
        Ok(())
    }

    /// Whether nothing may be placed before an older member has answered.
    pub(in crate::engine) fn awaits_folder_mode(&self) -> bool {
        self.disk.mode != FolderMode::Settled
    }

    /// Asks the older members until one answers.
    pub(super) fn folder_mode_tick(&mut self) -> Result<(), Fatal> {
        let FolderMode::Awaited { until_ms } = self.disk.mode else { return Ok(()) };
        // Members are numbered in the order of their admission. Asking only older ones keeps two new nodes from waiting
        // for each other.
        let older: Vec<_> = self.peers().into_iter().filter(|peer| *peer < self.me).collect();
        // The time limit begins only when the log is replayed (`is_live`) and files could be placed, so that a long
        // start does not use it up. Before that, `older` may also be empty only because the members are not known yet.
        if self.is_live() {
            let until_ms = until_ms.unwrap_or(self.clock.now_ms + ANSWER_MS);
            // Nobody could answer, so waiting would only delay the files.
            if older.is_empty() {
                return self.settle_folder_mode();
            }
            // The older members may be down or too old to answer. Without a limit, this node would never place a file.
            if self.clock.now_ms >= until_ms {
                log::warn!("event=folder_mode_unknown action=\"check who may read this folder\"");
                return self.settle_folder_mode();
            }
            self.disk.mode = FolderMode::Awaited { until_ms: Some(until_ms) };
        }
        // The 0 is the number that the answer repeats. Any answer will do, so they need not be told apart.
        older.into_iter().try_for_each(|peer| self.ask_peer(peer, 0, PeerRequest::FolderMode))
    }

    /// The answer to a new node; none while this one is new itself, since its folder may still be too open.
    pub(in crate::engine) fn own_folder_mode(&self) -> Option<PeerResponse> {
        let mode = self.disk.folder.root().stat_self().ok()?.mode;
        (self.disk.mode == FolderMode::Settled).then_some(PeerResponse::FolderMode { mode })
    }

    /// Takes from group and others the rights to list and search that an older member's folder (`theirs`) denies them.
    /// No right is ever added.
    pub(in crate::engine) fn close_folder_like(&mut self, theirs: u16) -> Result<(), Fatal> {
        if self.disk.mode == FolderMode::Settled {
            // A late or second answer must not undo what the admin has set since.
            return Ok(());
        }
        let root = self.disk.folder.root();
        let own = root.stat_self()?.mode;
        let closed = own & (theirs | !SEES);
        if closed != own {
            match root.set_own_mode(closed) {
                Ok(_) => log::info!("event=folder_closed from={own:o} to={closed:o}"),
                // The daemon may not own the folder. The files are placed all the same, and only this warning tells the
                // admin that the folder is more open than the others.
                Err(error) => log::warn!("event=folder_not_closed to={closed:o} error=\"{error}\""),
            }
        }
        self.settle_folder_mode()
    }

    fn settle_folder_mode(&mut self) -> Result<(), Fatal> {
        self.disk.mode = FolderMode::Settled;
        self.drop_meta(AWAITED_ROW)
    }
}
