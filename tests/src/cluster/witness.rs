//! Two servers and a witness. The witness has no number here, and is not among the [nodes](Cluster::count).

use std::fs;

use pickbox_admin::ClusterVerdict;
use pickbox_daemon::witness::STATUS_FILE;

use super::{Cluster, Daemon, HOST_PORTS, Network, Place, Signal, ports};

/// The name of the witness in the cluster.
pub const WITNESS: &str = "witness";

impl Cluster {
    /// Two servers and a witness that votes, all on this machine.
    #[must_use]
    pub fn start_with_witness() -> Self {
        let mut cluster = Self::start(2);
        cluster.add_witness();
        cluster
    }

    /// The same, each on a host of its own. To cut the witness off, pass its [host](Self::witness_host) to the
    /// [network](Self::network).
    #[must_use]
    pub fn start_on_hosts_with_witness() -> Self {
        let mut cluster = Self::start_on_hosts(2);
        cluster.add_witness();
        cluster
    }

    /// Adds a witness to a running cluster, and waits until it votes.
    pub fn add_witness(&mut self) {
        self.add_witness_in(&self.place.clone());
    }

    /// The same, with its state in a place of its own.
    pub fn add_witness_in(&mut self, place: &Place) {
        let host = self.network.as_mut().map(Network::add_host);
        let port = if host.is_some() { HOST_PORTS.0 } else { ports::free() };
        let mut witness = Daemon::of_witness(place, port);
        witness.host = host;
        self.witness = Some(witness);
        self.renew_witness_token(0);
        self.restart_witness();
        self.await_witness("votes");
    }

    /// Has this node create a token for the witness, which gets it at its next start.
    pub fn renew_witness_token(&mut self, number: usize) {
        let path = self.place.root.join(format!("token{}", ports::next()));
        let file = path.to_string_lossy();
        let words = ["token", "create", "--witness", "--node", WITNESS, "-o", &file];
        // A new cluster needs a moment to reach the level that knows witnesses.
        self.await_that("a token for the witness", |it| it.pickbox(number, &words).1 == Some(0));
        self.witness_mut().entry = vec![format!("--token-file={file}")];
    }

    /// The process of the witness. It has no folder and no admin port.
    #[must_use]
    pub fn witness(&self) -> &Daemon {
        self.witness.as_ref().expect("a cluster with a witness")
    }

    /// The same, to change how it is started.
    pub fn witness_mut(&mut self) -> &mut Daemon {
        self.witness.as_mut().expect("a cluster with a witness")
    }

    /// The host of the witness.
    #[must_use]
    pub fn witness_host(&self) -> &super::Host {
        self.witness().host.as_ref().expect("a cluster on hosts")
    }

    /// Ends the witness without warning.
    pub fn kill_witness(&mut self) {
        self.witness().signal(Signal::KILL);
        self.witness_mut().await_exit();
    }

    /// Ends the witness as a service manager does, and waits for it.
    pub fn terminate_witness(&mut self) {
        self.witness().signal(Signal::TERM);
        self.witness_mut().await_exit();
    }

    /// Starts the witness again with the command line that it had.
    pub fn restart_witness(&mut self) {
        // The line of a killed run must not pass for one of this run. There may be none.
        let _ = fs::remove_file(self.witness().state.join(STATUS_FILE));
        self.witness_mut().start();
    }

    /// The line in which the witness says how it stands; empty if there is none.
    #[must_use]
    pub fn witness_status(&self) -> String {
        fs::read_to_string(self.witness().state.join(STATUS_FILE)).unwrap_or_default()
    }

    /// Waits until [that line](Self::witness_status) begins with this, such as `votes`, `no leader` or `is out`.
    pub fn await_witness(&self, start: &str) {
        self.await_that(&format!("the witness says {start:?}"), |cluster| {
            cluster.witness_status().starts_with(start)
        });
    }

    /// Waits until all running nodes say `OK`: any one machine can fail now.
    pub fn await_ok(&self) {
        self.await_that("all nodes say OK", |cluster| {
            let is_ok =
                |node| cluster.status(node).is_some_and(|it| it.verdict == ClusterVerdict::Ok);
            cluster.running().into_iter().all(is_ok)
        });
    }
}
