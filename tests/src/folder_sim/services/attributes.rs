//! An attribute that is not replicated. It stays on its disk through the episodes, and the log has to know of it.

use super::site::Site;
use super::{TOP, directory};
use crate::folder_sim::world::World;

pub(super) const KIND: &str = "service: an attribute that is not replicated";
/// Samba's permissions.
pub(in crate::folder_sim) const UNREPLICATED: &str = "security.NTACL";
/// Of a thousand episodes, so many begin with it.
const CHANCE: u64 = 150;

impl Site<'_> {
    /// Sometimes the service sets it on its directory.
    pub(super) fn draw_attribute(&mut self) {
        if self.world.random.per_mille(CHANCE)
            && let Some(at) = self.program.as_ref().map(|it| it.at)
            && self.world.hosts[at].fs.set_attribute(TOP, UNREPLICATED, b"deny").is_ok()
        {
            self.world.report.tally.note(KIND);
            self.world.tell_timed(&format!("the service sets {UNREPLICATED} on host {at}"));
        }
    }
}

impl World {
    /// At rest, the log reports the attribute exactly if the disk of the last writer has it.
    pub(super) fn check_service_attributes(&self) -> Result<(), String> {
        let state = self.log.state();
        let writer = state.rules().writers().find(|(path, _)| *path == directory());
        let Some(host) =
            writer.and_then(|(_, it)| self.hosts.iter().find(|host| host.name() == it.node))
        else {
            return Ok(());
        };
        let on_disk = host.fs.attributes(TOP).unwrap_or_default();
        let is_due = on_disk.iter().any(|(name, _)| name == UNREPLICATED)
            && state.rules().reports_attributes(&directory(), state.level());
        let details = state.services().details().get(&directory());
        let report = details.and_then(|it| it.attributes.present.as_ref());
        if report.is_some() == is_due {
            return Ok(());
        }
        Err(format!(
            "host {} has the attributes {on_disk:?}, and the log reports {report:?}",
            host.at
        ))
    }
}
