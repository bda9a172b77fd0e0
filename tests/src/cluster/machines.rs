//! All that a fault can hit. The machines have the numbers of the nodes, and a witness has the next one.

use super::{Cluster, Daemon, Host, Signal, env_number};

/// Whether a long run is to have two servers and a witness (`WITNESS=1`).
#[must_use]
pub fn is_witness_wanted() -> bool {
    env_number("WITNESS", 0) != 0
}

impl Cluster {
    /// How many machines there are, running or not.
    #[must_use]
    pub fn machine_count(&self) -> usize {
        self.count() + usize::from(self.witness.is_some())
    }

    /// Whether this is the machine of the witness.
    #[must_use]
    pub fn is_witness(&self, machine: usize) -> bool {
        self.witness.is_some() && machine == self.count()
    }

    /// The process of a machine.
    #[must_use]
    pub fn machine(&self, machine: usize) -> &Daemon {
        if self.is_witness(machine) { self.witness() } else { self.daemon(machine) }
    }

    /// The same, to start or await it.
    pub fn machine_mut(&mut self, machine: usize) -> &mut Daemon {
        if self.is_witness(machine) { self.witness_mut() } else { self.daemon_mut(machine) }
    }

    /// The host of a machine.
    #[must_use]
    pub fn machine_host(&self, machine: usize) -> &Host {
        self.machine(machine).host.as_ref().expect("a cluster on hosts")
    }

    /// Ends the process of a machine with this signal, and waits for it.
    pub fn end_machine(&mut self, machine: usize, signal: Signal) {
        self.machine(machine).signal(signal);
        self.machine_mut(machine).await_exit();
    }

    /// Starts it again with the command line that it had.
    pub fn restart_machine(&mut self, machine: usize) {
        if self.is_witness(machine) { self.restart_witness() } else { self.restart(machine) }
    }
}
