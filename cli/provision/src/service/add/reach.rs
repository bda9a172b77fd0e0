//! Checks `--address` and `--check`, and gives them to a supervisor that runs already.

use std::time::Duration;

use pickbox_base::exit::CliError;
use pickbox_base::text::duration::seconds;
use pickbox_supervisor::addresses::{AddressClaim, link_trouble};
use pickbox_supervisor::{ServiceUnit, Trial};
use pickbox_types::services::{ServiceAction, ServiceOrder};

use super::{Addition, PATIENCE, Role, trial};
use crate::service::control::after;
use crate::service::local::settings::{self, Reach};

impl Addition {
    pub(super) fn reach(&self) -> Reach {
        Reach::of(&self.settings)
    }

    /// Whether the supervisor runs with other addresses or another check.
    pub(super) fn changes_reach(&self) -> bool {
        self.note.units.is_supervisor_active(&self.host)
            && Reach::of(&settings::read(&self.note.units.name)) != self.reach()
    }

    /// Refuses addresses that this host cannot take, and a new check that the running service does not pass. Returns
    /// the lines of the plan.
    pub(super) fn check_reach(&self) -> Result<Vec<String>, CliError> {
        let (reach, name) = (self.reach(), &self.note.units.name);
        if reach == Reach::default() {
            return Ok(Vec::new());
        }
        let ttl =
            settings::option_values(&self.settings, "--ttl").pop().and_then(|it| seconds(&it).ok());
        let claim = AddressClaim {
            target: &self.node.target,
            node: &self.status.node_id,
            directory: &self.note.directory,
        };
        let placed =
            claim.check(&reach.addresses, ttl.map_or(Duration::MAX, Duration::from_secs))?;
        if let Some(why) = link_trouble(&reach.addresses) {
            return Err(CliError::Cluster(format!(
                "This host cannot run {name} now, because {why}."
            )));
        }
        let units = &self.note.units;
        if !placed.is_empty()
            && let Some(why) = trial::failure(&self.host, units, &Trial::Address)
        {
            return Err(CliError::Cluster(format!(
                "{} could not set an address on this host: {}. It needs root, with the capabilities CAP_NET_ADMIN and \
                 CAP_NET_RAW for the host's network. Give it those, or leave out --address.",
                units.supervisor(),
                why.trim_end_matches('.')
            )));
        }
        let mut plan: Vec<_> =
            placed.iter().map(|it| format!("put {it} while {name} runs on this host")).collect();
        let Some(check) = reach.check else { return Ok(plan) };
        plan.push(format!("restart {name} if its check keeps failing, and then move it"));
        // A check may ask at an address that the service does not have yet.
        let is_new = Reach::of(&settings::read(name)).check.as_ref() != Some(&check);
        let needs_address = !placed.is_empty()
            && reach.addresses.iter().any(|it| check.contains(&it.ip.to_string()));
        if is_new
            && !needs_address
            && self.has_its_data()
            && self.runs_here()?
            && let Some(why) = trial::failure(&self.host, units, &Trial::Check(check))
        {
            return Err(CliError::Cluster(format!(
                "{name} runs on this host, but its check {}. Pass a command that succeeds while it answers. It runs \
                 as in {}, without the variables and the directory of your shell.",
                why.trim_end_matches('.'),
                units.supervisor()
            )));
        }
        Ok(plan)
    }

    /// The plain service of a further host has other data than the check is meant for. So has that of a new host whose
    /// folder has the data from a backup.
    fn has_its_data(&self) -> bool {
        let writer = self.record.as_ref().and_then(|it| it.running());
        let brings_data = self.role != Role::Further && !self.is_restored;
        brings_data || writer.is_some_and(|it| it.node == self.status.node_id)
    }

    fn runs_here(&self) -> Result<bool, CliError> {
        let units =
            self.host.units(&self.service_units.units(ServiceUnit::is_watched), "ActiveState")?;
        Ok(!units.is_empty() && units.iter().all(|it| it.get("ActiveState") == "active"))
    }

    /// Starts the supervisor again with the settings. The service is stopped meanwhile, since it would move otherwise.
    pub(super) fn renew(&mut self) -> Result<(), CliError> {
        let service = self.node.service(&self.note.directory)?;
        let runs_here = service.record.running().is_some_and(|it| it.node == self.status.node_id);
        self.has_halted |= runs_here && service.record.order != ServiceOrder::Stop;
        self.former_settings.get_or_insert_with(|| settings::read(&self.note.units.name));
        if runs_here {
            self.record = Some(service.stop(self.timeout)?);
        }
        self.note.stop_supervisor(&self.host)?;
        self.supervise()?;
        if self.has_halted {
            // Its last host goes first only if that stands by.
            let stands_by = |_: &_| Ok(service.standbys()?.contains(&self.status.node_id));
            service.watch(after(PATIENCE), stands_by)?;
            service.order(ServiceAction::Start)?;
            self.has_halted = false;
        }
        Ok(())
    }
}
