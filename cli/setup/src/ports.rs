//! Finds ports that no other program or node of this host uses.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_base::exit::CliError;
use pickbox_base::settings::options::{DASHBOARD_PORT, DaemonOptions, PortOrigin};

use crate::host::Host;
use crate::host_state::HostState;

/// The default port for the other nodes.
pub(super) const PORT_DEFAULT: u16 = 8001;
/// The first port that is tried for the dashboard. IANA has not assigned it.
pub(super) const DASHBOARD_FIRST: u16 = 8411;
/// How many ports are tried. The range is short because a firewall has to open it.
const TRIES: u16 = 100;

/// The used ports and their users.
pub(super) type PortOwners = BTreeMap<u16, String>;

/// The ports of one node. The dashboard's is not among them: the nodes of a host share it.
pub(super) fn of(options: &DaemonOptions) -> Vec<u16> {
    let admin = options.admin.addresses.iter().map(std::net::SocketAddr::port);
    let monitor = options.monitor.map(|port| port.number);
    [options.listen_address.port()].into_iter().chain(admin).chain(monitor).collect()
}

/// The port of a node's dashboard: `said` unless another program has it, or else the one that the host's nodes share, or a
/// free one.
pub(super) fn dashboard(said: Option<u16>, found: &HostState) -> Result<u16, CliError> {
    let of_nodes = found.nodes.iter().filter_map(|node| node.options.dashboard);
    let mut chosen =
        of_nodes.clone().filter(|it| it.origin == PortOrigin::Given).map(|it| it.number);
    let is_free = |port: &u16| {
        !found.listening.contains(port)
            && !found.nodes.iter().any(|it| of(&it.options).contains(port))
    };
    match said {
        Some(port) if is_free(&port) || of_nodes.clone().any(|it| it.number == port) => Ok(port),
        Some(port) => Err(CliError::Usage(format!(
            "--dashboard-port {port} is in use. Pass another one, or 0 for no dashboard."
        ))),
        None => Ok(chosen
            .find(|port| *port != DASHBOARD_PORT)
            .or_else(|| (DASHBOARD_FIRST..=u16::MAX).find(is_free))
            .unwrap_or(0)),
    }
}

/// The ports of a host that have a listener.
pub(super) fn in_use(host: &Host<'_>) -> BTreeSet<u16> {
    let of_file = |name: &&str| listening(&host.text(&format!("/proc/net/{name}")));
    ["tcp", "tcp6"].iter().flat_map(of_file).collect()
}

/// For a process with one port: `said` if it is free, or an error; without it the first free port from `first`.
pub(super) fn choose_one(
    said: Option<u16>,
    first: u16,
    taken: &PortOwners,
) -> Result<u16, CliError> {
    let free = (first..=first.saturating_add(TRIES)).find(|port| !taken.contains_key(port));
    let text = match (said, said.and_then(|port| taken.get(&port))) {
        (Some(0), _) => {
            "--port 0 cannot be used. Pass a port from 1024 to 65535, or leave --port out."
                .to_owned()
        }
        (Some(port), Some(who)) => {
            format!(
                "--port {port} is not available: it is used by {who}. Pass another one, or leave --port out."
            )
        }
        (Some(port), None) => return Ok(port),
        (None, _) => match free {
            Some(port) => return Ok(port),
            None => format!("No free port was found from {first} on. Pass one with --port PORT."),
        },
    };
    Err(CliError::Usage(text))
}

/// The ports with a listener, from the text of /proc/net/tcp or /proc/net/tcp6.
pub(super) fn listening(text: &str) -> BTreeSet<u16> {
    let port = |line: &str| {
        let mut fields = line.split_ascii_whitespace().skip(1);
        let (local, _, state) = (fields.next()?, fields.next()?, fields.next()?);
        let (_, port) = local.rsplit_once(':')?;
        (state == "0A").then(|| u16::from_str_radix(port, 16).ok())?
    };
    text.lines().filter_map(port).collect()
}

/// The port `said` if it is free, or an error; without it the first free port from `first`.
/// `settings` returns the options for a port.
pub(super) fn choose(
    said: Option<u16>,
    first: u16,
    taken: &PortOwners,
    settings: impl Fn(u16) -> Result<DaemonOptions, CliError>,
) -> Result<DaemonOptions, CliError> {
    let clash =
        |options: &DaemonOptions| of(options).into_iter().find(|port| taken.contains_key(port));
    let next = || {
        for port in first..=first.saturating_add(TRIES) {
            let options = settings(port)?;
            if clash(&options).is_none() {
                return Ok(options);
            }
        }
        Err(CliError::Usage(format!(
            "No free port was found from {first} on. Pass one with --port PORT."
        )))
    };
    let Some(port) = said else { return next() };
    let options = settings(port)?;
    let Some(clash) = clash(&options) else { return Ok(options) };
    let who = taken.get(&clash).map_or_default(String::as_str);
    let why = if clash == port {
        format!("it is used by {who}")
    } else {
        format!("the daemon would also need port {clash}, which is used by {who}")
    };
    let free = next().map_or_else(
        |_| String::new(),
        |options| format!(", or pass --port {}", options.listen_address.port()),
    );
    Err(CliError::Usage(format!("--port {port} is not available: {why}. Leave --port out{free}.")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings;

    fn options(port: u16) -> Result<DaemonOptions, CliError> {
        settings::check(&[("port", i64::from(port).into()), ("data-dir", "/srv/a".into())])
    }

    fn taken(ports: &[u16]) -> PortOwners {
        ports.iter().map(|port| (*port, "www.toml".to_owned())).collect()
    }

    fn chosen(said: Option<u16>, taken: &PortOwners) -> Result<u16, String> {
        let options = choose(said, PORT_DEFAULT, taken, options);
        options.map(|one| one.listen_address.port()).map_err(|error| error.to_string())
    }

    #[test]
    fn the_next_port_that_is_free_with_all_that_comes_with_it_is_taken() {
        assert_eq!(chosen(None, &taken(&[])), Ok(8001));
        assert_eq!(chosen(None, &taken(&[8001, 9001, 6001])), Ok(8002));
        assert_eq!(chosen(None, &taken(&[8001, 9002, 6003])), Ok(8004));
        assert_eq!(chosen(Some(8005), &taken(&[8001])), Ok(8005));
    }

    #[test]
    fn who_has_a_port_is_said_with_one_that_is_free() {
        let text = chosen(Some(8001), &taken(&[8001])).unwrap_err();
        assert!(text.contains("used by www.toml") && text.contains("--port 8002"), "{text}");
        let text = chosen(Some(8002), &taken(&[9002])).unwrap_err();
        assert!(text.contains("port 9002, which is used by www.toml"), "{text}");
        assert!(chosen(Some(65000), &taken(&[])).unwrap_err().contains("--admin-port"));
    }

    #[test]
    fn only_ports_that_are_listened_to_are_taken() {
        let text = "  sl  local_address rem_address   st tx_queue\n   \
                    0: 0100007F:1F41 00000000:0000 0A 00000000:00000000 00:00000000\n   \
                    1: 0100007F:BBCC 507100CB:0050 06 00000000:00000000 03:00000295\n";
        assert_eq!(listening(text), BTreeSet::from([8001]));
    }
}
