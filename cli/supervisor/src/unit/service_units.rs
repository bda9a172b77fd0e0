//! The one definition of which units belong to a service. `service add`, the gate, the runner and the pause all use it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::installed::service_layout::{ServiceLayout, data_paths};
use pickbox_types::services::HostTrouble;

use super::definition::{Definition, Manner, PULLS_IN};
use super::{cgroups, gate, sockets};
use crate::service::STOP_TIMEOUT;
use crate::stop_order::units_around;

/// Why a unit belongs to a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The admin has named it.
    Named,
    /// It has `PartOf=` another service unit, or a named socket starts it.
    Part,
    /// Only service units start it, with `Wants=` or `Requires=`, and it keeps running and names the data in its settings. It
    /// is paused and ends with the service. systemd decides what its failure means.
    PulledIn,
    /// A socket or a path that starts a service unit. It is active only on the writer.
    Trigger,
    /// A service unit that a timer or a path starts.
    Job,
    /// A timer starts it, and it requires a service unit. It runs only on the writer, but Pickbox never ends it.
    Guest,
    /// It starts a job. It runs on all hosts, so that none takes a run that it has missed for overdue.
    Timer,
}

/// A unit of a service.
#[derive(Clone, Debug)]
pub struct ServiceUnit {
    /// Its name, with its kind.
    pub unit: String,
    /// Why it belongs to the service.
    pub role: Role,
    /// Whether the writer starts it. Packages also ship units that are off, and sockets whose ports must stay closed.
    pub is_used: bool,
    /// Whether the start of the service has failed if its start fails.
    pub(super) is_needed: bool,
    pub(super) definition: Definition,
}

/// All units of a service.
#[derive(Clone, Debug, Default)]
pub struct ServiceUnits {
    /// In the order in which they start.
    pub all: Vec<ServiceUnit>,
    /// The other services and sockets that systemd stops with them.
    pub dependents: BTreeSet<String>,
    /// The other services of systemd that a service unit starts, and that go on running without it.
    pub neighbours: BTreeSet<String>,
    /// The other services of Pickbox that require or want a service unit.
    pub required_by: BTreeSet<String>,
    /// The other services of Pickbox that a service unit requires or wants.
    pub requires: BTreeSet<String>,
}

impl ServiceUnit {
    /// Whether only the writer may start it.
    #[must_use]
    pub fn is_gated(&self) -> bool {
        self.role != Role::Timer
    }

    /// Whether it ends with a turn.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        !matches!(self.role, Role::Guest | Role::Timer)
    }

    /// Whether the service stands or falls with it.
    #[must_use]
    pub fn is_watched(&self) -> bool {
        matches!(self.role, Role::Named | Role::Part)
    }

    /// Whether it is a named unit that stays active.
    #[must_use]
    pub fn keeps_running(&self) -> bool {
        self.role == Role::Named && self.definition.manner() != Manner::Step
    }

    /// The units that start it.
    #[must_use]
    pub fn triggers(&self) -> Vec<String> {
        self.definition.list("TriggeredBy")
    }

    /// Whether it may create containers.
    #[must_use]
    pub fn runs_engine(&self) -> bool {
        self.definition.runs_engine()
    }

    /// Whether it is enabled.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.definition.is_enabled()
    }

    /// The service of Pickbox that has it already, if that is not the one with the unit `own`.
    ///
    /// A service that has only pulled it in does not count. The admin never named it there, and that service lets it
    /// go as soon as it has the drop-in file of another one.
    ///
    /// # Errors
    /// If systemd does not answer.
    pub fn other_service(&self, host: &Host<'_>, own: &str) -> Result<Option<String>, CliError> {
        let Some(keeper) = other_service(host, &self.definition, own) else { return Ok(None) };
        let keeper_unit = format!("{keeper}.service");
        let named = ServiceLayout::read(host, &keeper).units(&keeper_unit);
        let service_units =
            ServiceUnits::find(host, &keeper_unit, &named, &data_paths(host, &keeper))?;
        let pulled_in = service_units.units(|service_unit| service_unit.role == Role::PulledIn);
        Ok((!pulled_in.contains(&self.unit.as_str())).then_some(keeper))
    }
}

/// The search for the service units of one service.
struct Search<'a> {
    host: &'a Host<'a>,
    own: &'a str,
    /// The units that contain this process.
    around: Vec<String>,
    found: BTreeMap<String, (Role, Definition)>,
}

impl Search<'_> {
    /// The definitions of those units that are new, and not Pickbox's own.
    fn read(&self, names: impl Iterator<Item = String>) -> Result<Vec<Definition>, CliError> {
        let is_new = |it: &String| {
            !self.found.contains_key(it)
                && !it.starts_with("pickbox-own@")
                && !self.around.contains(it)
        };
        let names = Vec::from_iter(names.filter(is_new).collect::<BTreeSet<_>>());
        let mut all = Definition::read_all(self.host, &names)?;
        all.retain(|it| !self.found.contains_key(it.id()));
        Ok(all)
    }

    fn related(&self, property: &[&str]) -> impl Iterator<Item = String> + use<> {
        let own = self.found.values().filter(|(role, _)| *role != Role::Guest);
        let lists = own.flat_map(|(_, unit)| property.iter().flat_map(|it| unit.list(it)));
        lists.collect::<Vec<_>>().into_iter()
    }

    fn is_free(&self, unit: &Definition) -> bool {
        unit.is_loaded() && other_service(self.host, unit, self.own).is_none()
    }

    /// Adds the parts of the service units, what triggers them and what they trigger, until nothing is new.
    fn close(&mut self) -> Result<(), CliError> {
        loop {
            let mut new = self.read(self.related(&["ConsistsOf", "TriggeredBy", "Triggers"]))?;
            new.retain(|it| self.is_free(it));
            if new.is_empty() {
                return Ok(());
            }
            self.found.extend(new.into_iter().map(|it| (it.id().to_owned(), (Role::Part, it))));
        }
    }

    /// Adds the units that run only for the service units and use the `data`. Returns the others that the service units start.
    fn pull_in(&mut self, data: &[PathBuf]) -> Result<Vec<Definition>, CliError> {
        loop {
            let started =
                self.read(self.related(&PULLS_IN).filter(|it| it.ends_with(".service")))?;
            let (new, others): (Vec<_>, Vec<_>) =
                started.into_iter().partition(|it| self.works_for_service(it, data));
            if new.is_empty() {
                return Ok(others);
            }
            let new = new.into_iter().map(|it| (it.id().to_owned(), (Role::PulledIn, it)));
            self.found.extend(new);
        }
    }

    fn works_for_service(&self, unit: &Definition, data: &[PathBuf]) -> bool {
        // A unit that only prepares something may undo that when it is stopped, as by unmounting a disk.
        let keeps_running = !matches!(unit.manner(), Manner::Step | Manner::Lingering);
        // A unit that anything else starts may have work to do on a standby.
        let is_exclusive = unit.starters().iter().all(|it| self.found.contains_key(it));
        keeps_running && is_exclusive && unit.names_any(data) && self.is_free(unit)
    }

    fn service_unit(&self, unit: &str, role: Role, definition: &Definition) -> ServiceUnit {
        let mut servers = self.found.values().filter(|(_, it)| !it.is_timed());
        let is_pulled_in = servers.any(|(_, it)| it.pulls_in(unit));
        let is_named = role == Role::Named;
        let is_finite = definition.manner() == Manner::Step
            || definition.ends_by_itself() && !is_named && !is_pulled_in;
        let role = match definition.kind() {
            _ if role == Role::Guest => role,
            "timer" => Role::Timer,
            "socket" | "path" if !is_named || self.found.len() > 1 => Role::Trigger,
            _ if definition.is_timed() && is_finite => Role::Job,
            _ => role,
        };
        let is_chosen = is_named || is_pulled_in || definition.is_enabled();
        let is_used = match role {
            Role::Job | Role::Guest | Role::PulledIn => false,
            Role::Named | Role::Part => is_chosen,
            Role::Timer => is_chosen || definition.is_active(),
            // A standby has stopped it, so its drop-in file remembers that it was in use.
            Role::Trigger => {
                is_chosen || definition.is_active() || self.host.has(&gate::boot_drop_in(unit))
            }
        };
        let is_needed = is_named || is_pulled_in;
        ServiceUnit {
            unit: unit.to_owned(),
            role,
            is_used,
            is_needed,
            definition: definition.clone(),
        }
    }
}

impl ServiceUnits {
    /// Finds them from the `named` units. `own` is the unit with the name of the service, which need not exist.
    /// `data` has the paths of its data.
    ///
    /// # Errors
    /// If systemd does not answer, or a socket cannot fail over.
    pub fn find(
        host: &Host<'_>,
        own: &str,
        named: &[String],
        data: &[PathBuf],
    ) -> Result<Self, CliError> {
        let mut search = Search { host, own, around: units_around("self"), found: BTreeMap::new() };
        for unit in Definition::read_all(host, named)? {
            search.found.insert(unit.id().to_owned(), (Role::Named, unit));
        }
        search.close()?;
        let sockets =
            sockets::of(host, &search.found.values().map(|(_, it)| it).collect::<Vec<_>>())?;
        for socket in search.read(sockets.into_iter())? {
            search.found.insert(socket.id().to_owned(), (Role::Part, socket));
        }
        let neighbours = search.pull_in(data)?.iter().map(|it| it.id().to_owned()).collect();
        let mut service_units = Self { neighbours, ..Self::default() };
        for needed in search.read(search.related(&NEEDS))? {
            service_units.requires.extend(other_service(host, &needed, own));
        }
        // systemd forgets the units of a service that runs elsewhere, so `RequiredBy` would lack them.
        for other in search.read(gate::covered_units(host).into_iter())? {
            if NEEDS.iter().flat_map(|it| other.list(it)).any(|it| search.found.contains_key(&it)) {
                service_units.required_by.extend(other_service(host, &other, own));
            }
        }
        let mut next = search.read(search.related(&STOPS_WITH))?;
        let mut is_direct = true;
        while !next.is_empty() {
            let mut further = Vec::new();
            for unit in next.into_iter().filter(|it| ["service", "socket"].contains(&it.kind())) {
                if let Some(service) = other_service(host, &unit, own) {
                    service_units.required_by.insert(service);
                } else if is_direct && unit.has_timer() && unit.ends_by_itself() {
                    search.found.insert(unit.id().to_owned(), (Role::Guest, unit));
                } else if service_units.dependents.insert(unit.id().to_owned()) {
                    further.extend(STOPS_WITH.iter().flat_map(|it| unit.list(it)));
                }
            }
            (next, is_direct) = (search.read(further.into_iter())?, false);
        }
        let all =
            search.found.iter().map(|(unit, (role, it))| search.service_unit(unit, *role, it));
        service_units.all = in_order(all.collect());
        Ok(service_units)
    }

    /// The names of those that `is_wanted`, in the order in which they start.
    pub fn units(&self, is_wanted: impl Fn(&ServiceUnit) -> bool) -> Vec<&str> {
        self.all.iter().filter(|it| is_wanted(it)).map(|it| it.unit.as_str()).collect()
    }

    /// The units that end with a turn, in the order in which they stop. What could start another one comes first.
    #[must_use]
    pub fn stop_order(&self) -> Vec<&str> {
        let mut rest = self.units(|it| it.is_stopped() && it.role != Role::Trigger);
        rest.reverse();
        [self.units(|it| it.role == Role::Trigger), rest].concat()
    }

    /// The cgroups of those that `is_wanted`.
    pub(super) fn cgroups(&self, is_wanted: impl Fn(&ServiceUnit) -> bool) -> Vec<PathBuf> {
        cgroups::of_units(self.all.iter().filter(|it| is_wanted(it)).map(|it| &it.definition))
    }

    /// A time by which systemd has stopped them, even one after the other.
    pub(super) fn stop_timeout(&self) -> Duration {
        let running = self.all.iter().filter(|it| it.is_watched() || it.role == Role::PulledIn);
        let each = running.map(|it| it.definition.stop_timeout());
        each.reduce(Duration::saturating_add).unwrap_or(STOP_TIMEOUT * 2)
    }

    /// The aliases that their files declare and that other units depend on, but that this host lacks. Each comes with
    /// its unit.
    pub(crate) fn lost_aliases(&self, host: &Host<'_>) -> Vec<(String, String)> {
        let mut lost = Vec::new();
        for service_unit in self.all.iter().filter(|it| it.role == Role::Named) {
            let text = service_unit.definition.text(host);
            let aliases = text.lines().filter_map(|it| it.trim().strip_prefix("Alias="));
            let aliases: Vec<_> = aliases.flat_map(str::split_whitespace).collect();
            for alias in host.units(&aliases, "LoadState,RequiredBy,BoundBy").unwrap_or_default() {
                let is_needed =
                    !alias.get("RequiredBy").is_empty() || !alias.get("BoundBy").is_empty();
                if alias.get("LoadState") == "not-found" && is_needed {
                    lost.push((alias.get("Id").to_owned(), service_unit.unit.clone()));
                }
            }
        }
        lost
    }

    /// The first needed unit that cannot run on this host, and why.
    pub(super) fn lack(&self) -> Option<(&str, HostTrouble)> {
        let checked =
            |it: &&ServiceUnit| it.is_needed && (it.is_watched() || !it.definition.is_loaded());
        self.all.iter().filter(checked).find_map(|it| Some((&*it.unit, it.definition.lack()?)))
    }
}

/// The properties with the units that a unit expects on its own host.
const NEEDS: [&str; 4] = ["Requires", "BindsTo", "Requisite", "Wants"];
/// The properties with the units that systemd stops with a unit, apart from its parts.
const STOPS_WITH: [&str; 3] = ["RequiredBy", "BoundBy", "RequisiteOf"];

fn other_service(host: &Host<'_>, unit: &Definition, own: &str) -> Option<String> {
    let keeper = gate::keeper_of(host, unit).filter(|it| it != own)?;
    Some(keeper.strip_suffix(".service").unwrap_or(&keeper).to_owned())
}

/// Sorts them by `After=`. `systemctl` queues its jobs one by one, and systemd orders only those that it has.
fn in_order(mut rest: Vec<ServiceUnit>) -> Vec<ServiceUnit> {
    let mut sorted = Vec::new();
    while !rest.is_empty() {
        let is_next = |service_unit: &ServiceUnit| {
            let after = service_unit.definition.list("After");
            rest.iter().all(|other| !after.contains(&other.unit))
        };
        sorted.push(rest.remove(rest.iter().position(is_next).unwrap_or(0)));
    }
    sorted
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// Each unit with its properties.
    const UNITS: &str = "
        db.service ConsistsOf=db@a.service,db@off.service,tidy.service,app.service Wants=db@a.service After=db@a.service \
            RequiredBy=web.service,dump.service,app.service
        db@a.service
        db@off.service
        tidy.service Type=oneshot TriggeredBy=tidy.timer
        tidy.timer Triggers=tidy.service UnitFileState=enabled
        dump.service Type=oneshot TriggeredBy=dump.timer
        web.service BoundBy=proxy.service
        proxy.service RequiredBy=web.service
        app.service DropInPaths=/run/app/pickbox-own.conf
        door.socket Triggers=db@a.service ActiveState=active
        shut.socket Triggers=db@a.service
        shop.service Wants=queue.service,cache.service,shared.service,unlock.service,report.service,app.service \
            Requires=index.service DropInPaths=/run/shop/pickbox-own.conf
        queue.service WorkingDirectory=/var/lib/shop WantedBy=shop.service Wants=mailer.service
        mailer.service Environment=SPOOL=/var/lib/shop/mail WantedBy=queue.service
        index.service ReadWritePaths=/var/lib/shop RequiredBy=shop.service
        cache.service WorkingDirectory=/var/lib/shopping WantedBy=shop.service
        shared.service WorkingDirectory=/var/lib/shop WantedBy=shop.service,multi-user.target
        unlock.service WorkingDirectory=/var/lib/shop Type=oneshot RemainAfterExit=yes
        report.service WorkingDirectory=/var/lib/shop TriggeredBy=report.timer";

    fn systemctl(words: &[&str]) -> String {
        if words.contains(&"list-unit-files") {
            return "door.socket enabled\nshut.socket disabled\n".to_owned();
        }
        let show = |unit: &&str| {
            let mut lines = UNITS.lines().map(str::split_whitespace);
            let found = lines.find_map(|mut it| (it.next() == Some(unit)).then_some(it));
            let state = if found.is_some() { "loaded" } else { "not-found" };
            let lines = found.into_iter().flatten().map(|it| it.replace(',', " ") + "\n");
            format!("Id={unit}\nLoadState={state}\n{}", lines.collect::<String>())
        };
        let units = words.iter().skip_while(|it| **it != "--").skip(1);
        units.map(show).collect::<Vec<_>>().join("\n")
    }

    /// The service units of a service, on a host that has the services `app` and `shop`.
    fn units_of(own: &str) -> ServiceUnits {
        let root = tempfile::tempdir().unwrap();
        let programs = |_: &str, words: &[&str]| Ok(systemctl(words));
        let host = Host::in_directory(root.path(), &programs);
        let text = gate::drop_in_text("app.service", &[]);
        host.write_file(Path::new("/run/app/pickbox-own.conf"), &text).unwrap();
        let text = gate::drop_in_text("shop.service", &[]);
        host.write_file(Path::new("/run/shop/pickbox-own.conf"), &text).unwrap();
        host.write_file(&gate::boot_drop_in("shop.service"), &text).unwrap();
        ServiceUnits::find(&host, own, &[own.to_owned()], &["/var/lib/shop".into()]).unwrap()
    }

    #[test]
    fn a_started_unit_is_a_member_if_it_runs_only_for_the_service_and_uses_the_data() {
        let service_units = units_of("shop.service");
        let pulled_in = service_units.units(|it| it.role == Role::PulledIn);
        assert_eq!(pulled_in, ["index.service", "mailer.service", "queue.service"]);
        assert_eq!(service_units.stop_order().len(), 4);
        assert_eq!(service_units.units(|it| it.is_watched() || it.is_used), ["shop.service"]);
        assert_eq!(
            Vec::from_iter(service_units.neighbours).join(" "),
            "app.service cache.service report.service shared.service unlock.service"
        );
    }

    #[test]
    fn a_service_that_wants_another_one_depends_on_it() {
        assert_eq!(Vec::from_iter(units_of("shop.service").requires), ["app"]);
        assert_eq!(Vec::from_iter(units_of("app.service").required_by), ["shop"]);
    }

    #[test]
    fn a_service_has_its_parts_and_triggers_but_no_dependent_and_no_other_service() {
        let service_units = units_of("db.service");
        let found: Vec<_> =
            service_units.all.iter().map(|it| (&*it.unit, it.role, it.is_used)).collect();
        let expected = [
            ("db@a.service", Role::Part, true),
            ("db.service", Role::Named, true),
            ("db@off.service", Role::Part, false),
            ("door.socket", Role::Trigger, true),
            ("dump.service", Role::Guest, false),
            ("shut.socket", Role::Trigger, false),
            ("tidy.service", Role::Job, false),
            ("tidy.timer", Role::Timer, true),
        ];
        assert_eq!(found, expected);
        assert_eq!(
            service_units.stop_order().join(" "),
            "door.socket shut.socket tidy.service db@off.service db.service db@a.service"
        );
        assert_eq!(Vec::from_iter(&service_units.dependents), ["proxy.service", "web.service"]);
        assert_eq!(Vec::from_iter(&service_units.required_by), ["app"]);
    }
}
