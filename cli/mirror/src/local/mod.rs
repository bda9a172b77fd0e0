//! The admin socket of a mirror.
//!
//! It speaks the daemon's protocol, as far as a tree without a past allows. So `status`, `wait`, `watch`, `export` and
//! the runner of hooks need not know that they talk to a mirror.

mod node;
mod parked;
mod pins;
mod status;
mod tree;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, Sender, bounded};
use pickbox_admin::{Admin, ServerOptions, Stopper, fits_socket};
use pickbox_base::exit::CliError;
use pickbox_base::threads::ThreadGroup;
use pickbox_support::clock;

use self::node::MirrorNode;
use crate::shared::MirrorBoard;

pub(crate) use self::parked::ParkedRequest;
pub(crate) use self::tree::PlacedTree;

/// How often the time limits of parked requests are checked.
const TICK: Duration = Duration::from_secs(1);

/// The running server. Dropping it ends it, and removes the socket.
#[derive(Debug)]
pub(crate) struct MirrorSocket {
    stopper: Stopper,
    /// The threads, and a channel whose end stops the timer.
    running: Option<(ThreadGroup, Sender<()>)>,
}

impl MirrorSocket {
    /// Serves `admin.sock` in the state directory. Both paths are absolute. Returns `None` if the path is too long for a
    /// socket.
    pub(crate) fn open(
        board: &MirrorBoard,
        folder: &Path,
        state_dir: &Path,
    ) -> Result<Option<Self>, CliError> {
        let socket = state_dir.join("admin.sock");
        if !fits_socket(&socket) {
            log::warn!(
                "event=no_socket why=\"the path of the state directory is too long, so `pickbox status` \
                 and hooks do not work here; pass a shorter --state-dir\""
            );
            return Ok(None);
        }
        let unused = ServerOptions::at(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
        let options = ServerOptions { addresses: Vec::new(), socket: Some(socket), ..unused };
        let admin = Admin::bind(options)
            .map_err(|error| CliError::Cluster(format!("The mirror {error}.")))?;
        let (stopper, (alive, ended)) = (admin.stopper(), bounded(0));
        let (folder, state_dir) = (folder.to_owned(), state_dir.to_owned());
        let (node, board) = (MirrorNode { board: board.clone(), folder, state_dir }, board.clone());
        let timer = move || {
            while ended.recv_timeout(TICK) == Err(RecvTimeoutError::Timeout) {
                board.state().answer_parked(clock::now());
            }
            None
        };
        let mut threads = ThreadGroup::new();
        threads
            .start("admin", move || admin.run(&node).err().map(|error| error.to_string()))
            .and_then(|()| threads.start("admin-timer", timer))
            .map_err(CliError::local("Cannot start a thread"))?;
        Ok(Some(Self { stopper, running: Some((threads, alive)) }))
    }
}

impl Drop for MirrorSocket {
    fn drop(&mut self) {
        self.stopper.stop();
        if let Some((threads, alive)) = self.running.take() {
            drop(alive);
            threads.join(TICK);
        }
    }
}
