//! Checks that a unit could run on this host, and on the data of another one.

use std::path::{Path, PathBuf};

use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::installed::service_layout::ServiceLayout;
use pickbox_base::systemd::UnitProperties;
use pickbox_client::physical;
use pickbox_supervisor::{ServiceUnit, ServiceUnits};

const PROPERTIES: &str = "LoadState,Transient,Type,RemainAfterExit,RefuseManualStart,RefuseManualStop,DynamicUser,\
                          User,Group,SupplementaryGroups,StateDirectory,ExecStart,RootDirectory,RootImage,BindPaths,\
                          BindReadOnlyPaths,MountImages,ExtensionImages,ExtensionDirectories";

/// Units that have passed the checks.
#[derive(Debug, Default)]
pub(super) struct CheckedUnits {
    /// The users that they run as.
    pub(super) uids: Vec<u32>,
    /// The directories that systemd creates, because `StateDirectory=` names them.
    created: Vec<PathBuf>,
}

impl CheckedUnits {
    /// A program may be missing if it is in a directory that is `awaited`.
    pub(super) fn of(
        host: &Host<'_>,
        (own, layout): (&str, &ServiceLayout),
        awaited: &[PathBuf],
    ) -> Result<Self, CliError> {
        let named = layout.units(own);
        let service_units = ServiceUnits::find(host, own, &named, awaited)?;
        let runs = service_units.all.iter().any(ServiceUnit::keeps_running)
            || !layout.parts.containers.is_empty();
        let mut checked = Self::default();
        for (unit, found) in named.iter().zip(host.units(&named, PROPERTIES)?) {
            let service_unit = service_units.all.iter().find(|it| it.unit == *unit);
            let keeper = service_unit.map_or(Ok(None), |it| it.other_service(host, own))?;
            let why = objection(unit, &found, runs)
                .or_else(|| {
                    keeper
                        .map(|it| format!("it belongs to the service {it}. Remove that one first"))
                })
                .or_else(|| missing_program(&found, awaited));
            if let Some(why) = why {
                return Err(CliError::Usage(format!("{unit} cannot be added: {why}.")));
            }
        }
        let with_processes = service_units
            .units(|it| it.is_watched() && it.is_used && it.unit.ends_with(".service"));
        for found in host.units(&with_processes, PROPERTIES)? {
            if found.get("DynamicUser") != "yes" {
                checked.add(host, &found)?;
            }
        }
        checked.uids.extend((!layout.parts.containers.is_empty()).then_some(0));
        Ok(checked)
    }

    fn add(&mut self, host: &Host<'_>, found: &UnitProperties) -> Result<(), CliError> {
        let number = |database: &str, name: &str| {
            account_number(host, database, name).ok_or_else(|| {
                let (unit, kind) = (found.get("Id"), if database == "group" { "group" } else { "user" });
                CliError::Usage(format!("{unit} needs the {kind} {name}, but this host has no such account. Create it first."))
            })
        };
        self.uids.push(number("passwd", found.get("User"))?);
        for group in found.get("SupplementaryGroups").split(' ').chain([found.get("Group")]) {
            number("group", group)?;
        }
        let states = shlex::split(found.get("StateDirectory")).unwrap_or_default();
        self.created.extend(states.iter().map(|it| physical(&Path::new("/var/lib").join(it))));
        Ok(())
    }

    pub(super) fn creates(&self, data: &Path) -> bool {
        self.created.iter().any(|it| it == data)
    }

    /// Whether one of them can write to data that belongs to this user.
    pub(super) fn can_use(&self, data: &Path, owner: u32) -> bool {
        self.creates(data) || self.uids.iter().any(|it| [0, owner].contains(it))
    }
}

/// `runs` is whether the service has anything that keeps running.
fn objection(unit: &str, found: &UnitProperties, runs: bool) -> Option<String> {
    let is_set = |name: &str| found.get(name) == "yes";
    Some(match (found.get("LoadState"), found.get("Id")) {
        ("not-found", _) => "this host has no such unit. Install the service first".to_owned(),
        ("masked", _) => format!("it is masked. Run `systemctl unmask {unit}`"),
        (state, _) if state != "loaded" => format!("systemd cannot load it. See `systemctl status {unit}`"),
        (_, id) if id != unit => format!("it is an alias. Pass {id}"),
        _ if is_set("Transient") => "it is transient, and vanishes when it stops. Write a unit file".to_owned(),
        _ if is_set("DynamicUser") => "with DynamicUser=, its files have no lasting owner. Create an account on each host, and set User= and DynamicUser=no".to_owned(),
        _ if is_set("RefuseManualStart") || is_set("RefuseManualStop") => "it refuses to be started or stopped. Remove RefuseManualStart= and RefuseManualStop=".to_owned(),
        _ if !runs && found.get("Type") == "oneshot" => "it has Type=oneshot, so it does not keep running. For a job, use `pickbox once`".to_owned(),
        _ if !runs => "it does not keep running. Pass the unit of the server too".to_owned(),
        _ => return None,
    })
}

fn missing_program(found: &UnitProperties, awaited: &[PathBuf]) -> Option<String> {
    let program = Path::new(found.get("ExecStart").strip_prefix("{ path=")?.split(" ; ").next()?);
    let sees_host = [
        "RootDirectory",
        "RootImage",
        "BindPaths",
        "BindReadOnlyPaths",
        "MountImages",
        "ExtensionImages",
        "ExtensionDirectories",
    ]
    .iter()
    .all(|it| found.get(it).is_empty());
    let is_missing = sees_host
        && program.is_absolute()
        && !program.exists()
        && !awaited.iter().any(|it| physical(program).starts_with(it));
    is_missing.then(|| format!("its program {} is missing. Install it first", program.display()))
}

/// A unit that names no account runs as root, and a number needs no entry.
fn account_number(host: &Host<'_>, database: &str, name: &str) -> Option<u32> {
    if name.is_empty() {
        return Some(0);
    }
    name.parse()
        .ok()
        .or_else(|| host.run("getent", &[database, name]).ok()?.split(':').nth(2)?.parse().ok())
}
