//! Tells the IP addresses of a host from those that it has only while it runs a service.

use std::net::IpAddr;

use serde::Deserialize;

use crate::Host;
use crate::exit::CliError;

/// The longest lifetime that a supervisor gives an address. The kernel's timers get coarser beyond this.
pub const LIFETIME_MAX_S: u64 = 8;

/// The addresses on the links of a host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostAddresses {
    /// Those that stay with the host.
    pub own: Vec<IpAddr>,
    /// Those that a supervisor has put there. They leave with their service.
    pub of_services: Vec<IpAddr>,
}

/// A link in the output of `ip -json address`.
#[derive(Deserialize)]
struct Interface {
    #[serde(default)]
    addr_info: Vec<Assigned>,
}

#[derive(Deserialize)]
struct Assigned {
    local: Option<IpAddr>,
    #[serde(default)]
    valid_life_time: u64,
    #[serde(default)]
    preferred_life_time: u64,
}

impl Assigned {
    /// The kernel is asked, and not a cluster: the service may belong to any folder, and its daemon may be down.
    fn is_of_service(&self) -> bool {
        self.preferred_life_time == 0 && self.valid_life_time <= LIFETIME_MAX_S
    }
}

impl HostAddresses {
    /// Asks the program `ip`. A host without it has no address of a service, since supervisors need it too.
    ///
    /// # Errors
    /// If `ip` is missing, or its output is not understood.
    pub fn read(host: &Host<'_>) -> Result<Self, CliError> {
        let listing = host.run("ip", &["-json", "address"])?;
        let interfaces: Vec<Interface> =
            serde_json::from_str(&listing).map_err(|it| CliError::Answer(format!("`ip`: {it}")))?;
        let mut found = Self::default();
        for address in interfaces.into_iter().flat_map(|it| it.addr_info) {
            let list =
                if address.is_of_service() { &mut found.of_services } else { &mut found.own };
            list.extend(address.local);
        }
        Ok(found)
    }
}
