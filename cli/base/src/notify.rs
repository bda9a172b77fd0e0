//! Reports the state of the daemon to the service manager: `sd_notify(3)`, datagrams of `NAME=VALUE` lines to
//! the socket that `NOTIFY_SOCKET` names. Without that variable nothing is sent.
//!
//! No library is used, since one connected socket is all that it takes. It is connected before the sandbox,
//! whose rules hide sockets without a path (`@NAME`) later.

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// The connection to the service manager, if there is one.
#[derive(Debug)]
pub struct Notifier {
    socket: Option<UnixDatagram>,
    /// How long the service manager waits for a sign of life.
    watchdog: Option<Duration>,
}

impl Notifier {
    /// Takes the socket from the environment. The variable stays there, for a daemon that restarts itself.
    #[must_use]
    pub fn from_environment() -> Self {
        let Some(address) = std::env::var_os("NOTIFY_SOCKET").filter(|text| !text.is_empty())
        else {
            return Self { socket: None, watchdog: None };
        };
        let socket = connect(&address);
        if let Err(error) = &socket {
            log::warn!("event=not_notified socket=\"{}\" error=\"{error}\"", address.display());
        }
        let variable = |name| std::env::var(name).ok();
        let watchdog = watchdog(
            variable("WATCHDOG_USEC").as_deref(),
            variable("WATCHDOG_PID").as_deref(),
            std::process::id(),
        );
        Self { socket: socket.ok(), watchdog }
    }

    /// Whether a service manager has started the daemon.
    #[must_use]
    pub fn is_supervised(&self) -> bool {
        self.socket.is_some()
    }

    /// How often to check whether the daemon is at work; `None` if the service manager does not want to know.
    #[must_use]
    pub fn look_every(&self) -> Option<Duration> {
        // A sign of life is sent at the second check at the earliest, and twice in the time allowed.
        self.socket.as_ref().and(self.watchdog).map(|patience| patience / 4)
    }

    /// Reports that the node serves.
    pub fn ready(&self, status: &str) {
        self.tell(&format!("READY=1\nSTATUS={status}"));
    }

    /// Reports what it is doing, for people.
    pub fn status(&self, status: &str) {
        self.tell(&format!("STATUS={status}"));
    }

    /// Reports that it ends.
    pub fn stopping(&self) {
        self.tell("STOPPING=1\nSTATUS=stopping");
    }

    /// Asks for at least this much time for the start or the stop that is under way.
    pub fn extend_timeout(&self, time: Duration) {
        self.tell(&format!("EXTEND_TIMEOUT_USEC={}", time.as_micros()));
    }

    /// Reports that it is at work.
    pub fn alive(&self) {
        self.tell("WATCHDOG=1");
    }

    fn tell(&self, text: &str) {
        let Some(socket) = &self.socket else { return };
        if let Err(error) = socket.send(text.as_bytes()) {
            log::debug!("event=not_notified error=\"{error}\"");
        }
    }
}

/// Connects to a path, or to a name in the abstract namespace, with `@` for its zero byte.
fn connect(address: &OsStr) -> io::Result<UnixDatagram> {
    let address = match address.as_bytes() {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        [b'/', ..] => SocketAddr::from_pathname(address)?,
        _ => return Err(io::Error::new(io::ErrorKind::Unsupported, "neither a path nor @NAME")),
    };
    let socket = UnixDatagram::unbound()?;
    socket.connect_addr(&address)?;
    // A service manager that does not read must not block the daemon.
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// `sd_watchdog_enabled(3)`: the time in microseconds, if it is meant for this process.
fn watchdog(micros: Option<&str>, pid: Option<&str>, own: u32) -> Option<Duration> {
    let is_other = pid.is_some_and(|pid| pid.parse() != Ok(own));
    let micros = micros?.parse().ok().filter(|&micros| micros > 0 && !is_other);
    micros.map(Duration::from_micros)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_watchdog_is_for_the_process_that_is_meant() {
        let second = Some(Duration::from_secs(1));
        assert_eq!(watchdog(Some("1000000"), None, 7), second);
        assert_eq!(watchdog(Some("1000000"), Some("7"), 7), second);
        for (micros, pid) in
            [(Some("1000000"), Some("8")), (Some("0"), None), (Some("x"), None), (None, None)]
        {
            assert_eq!(watchdog(micros, pid, 7), None, "{micros:?} {pid:?}");
        }
    }

    /// Source: `sd_notify(3)`: both forms of an address.
    #[test]
    fn what_is_told_arrives_whole() {
        let place = tempfile::tempdir().unwrap();
        let path = place.path().join("notify");
        let name = format!("@pickbox-test-{}", std::process::id());
        let abstract_name = SocketAddr::from_abstract_name(&name.as_bytes()[1..]).unwrap();
        for (address, socket) in [
            (path.as_os_str(), UnixDatagram::bind(&path).unwrap()),
            (OsStr::new(&name), UnixDatagram::bind_addr(&abstract_name).unwrap()),
        ] {
            let notifier = Notifier { socket: Some(connect(address).unwrap()), watchdog: None };
            notifier.ready("node1 serves");
            notifier.stopping();
            let mut bytes = [0; 256];
            let count = socket.recv(&mut bytes).unwrap();
            assert_eq!(&bytes[..count], b"READY=1\nSTATUS=node1 serves");
            let count = socket.recv(&mut bytes).unwrap();
            assert!(bytes[..count].starts_with(b"STOPPING=1"));
        }
        assert!(connect(OsStr::new("relative")).is_err());
    }
}
