//! Puts the hosts of a network far apart. Not every kernel has `tc-netem(8)`, so a program takes the switch's place.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use super::Network;
use super::hosts::ip;

/// The running program. When it is dropped, the hosts no longer reach each other.
#[derive(Debug)]
pub struct DelayLine(Child);

impl DelayLine {
    /// From now on each packet takes this time, and so many of a hundred are lost.
    #[must_use]
    pub fn start(network: &Network, delay: Duration, lost_percent: u8) -> Self {
        let ports = network.ports();
        let line = Self::with_taps(network, &ports, delay, lost_percent);
        for port in ports {
            divert(network, port);
        }
        line
    }

    /// From now on each packet from or to the newest host takes this time. The other hosts stay close to each other.
    #[must_use]
    pub fn before_last_host(network: &Network, delay: Duration) -> Self {
        let port = network.ports().pop().expect("a host");
        let line = Self::with_taps(network, &[port, "rest"], delay, 0);
        ip(&format!("-n {} link set tap-rest txqueuelen 20000 master br0 up", network.switch()));
        divert(network, port);
        line
    }

    /// Starts the program with a device `tap-NAME` for each of these names.
    fn with_taps(network: &Network, names: &[&str], delay: Duration, lost_percent: u8) -> Self {
        let switch = network.switch();
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &switch, "python3", "-c", include_str!("delay_line.py")]);
        command.arg(delay.as_secs_f64().to_string()).arg(lost_percent.to_string());
        command.args(names.iter().map(|name| format!("tap-{name}")));
        let mut program =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("ip runs");
        let mut said = String::new();
        let output = program.stdout.take().expect("a pipe");
        BufReader::new(output).read_line(&mut said).expect("a pipe");
        assert_eq!(said, "ready\n", "the delay line needs python3 and /dev/net/tun");
        Self(program)
    }
}

/// Takes a cable out of the switch, and joins it to its tap.
fn divert(network: &Network, port: &str) {
    let switch = network.switch();
    ip(&format!("-n {switch} link add to-{port} up type bridge stp_state 0"));
    ip(&format!("-n {switch} link set tap-{port} txqueuelen 20000 master to-{port} up"));
    ip(&format!("-n {switch} link set {port} master to-{port}"));
}

impl Drop for DelayLine {
    fn drop(&mut self) {
        // This closes its input, at which it ends.
        let _ = self.0.wait();
    }
}
