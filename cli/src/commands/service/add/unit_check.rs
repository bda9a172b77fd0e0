//! Checks that a unit could run on this host, and on the data of another one.

use std::path::{Path, PathBuf};

use pickbox_client::physical;
use pickbox_host::exit::CliError;
use pickbox_host::systemd::UnitProperties;
use pickbox_setup::for_services::run_program;

const PROPERTIES: &str = "Id,LoadState,Transient,Type,RemainAfterExit,RefuseManualStart,RefuseManualStop,DynamicUser,\
                          User,Group,SupplementaryGroups,StateDirectory,ExecStart,RootDirectory,RootImage,BindPaths,\
                          BindReadOnlyPaths,MountImages,ExtensionImages,ExtensionDirectories";

/// A unit that has passed the checks.
#[derive(Debug)]
pub(super) struct CheckedUnit {
    /// The user that it runs as.
    pub(super) uid: u32,
    /// Whether systemd creates the data directory, because `StateDirectory=` names it.
    pub(super) creates_data: bool,
}

impl CheckedUnit {
    /// The program may be missing if it is in `data`, or in a folder that is `awaited`.
    pub(super) fn of(unit: &str, data: &Path, awaited: &[PathBuf]) -> Result<Self, CliError> {
        let found = UnitProperties::read(unit, PROPERTIES)?;
        if let Some(why) =
            objection(unit, &found).or_else(|| missing_program(&found, data, awaited))
        {
            return Err(CliError::Usage(format!("{unit} cannot be added: {why}.")));
        }
        let number = |database: &str, name: &str| {
            account_number(database, name).ok_or_else(|| {
                let kind = if database == "group" { "group" } else { "user" };
                CliError::Usage(format!("{unit} needs the {kind} {name}, but this host has no such account. Create it first."))
            })
        };
        let uid = number("passwd", found.get("User"))?;
        for group in found.get("SupplementaryGroups").split(' ').chain([found.get("Group")]) {
            number("group", group)?;
        }
        let states = shlex::split(found.get("StateDirectory")).unwrap_or_default();
        let creates_data =
            states.iter().any(|it| physical(&Path::new("/var/lib").join(it)) == data);
        Ok(Self { uid, creates_data })
    }
}

fn objection(unit: &str, found: &UnitProperties) -> Option<String> {
    let is_set = |name: &str| found.get(name) == "yes";
    Some(match (found.get("LoadState"), found.get("Id")) {
        ("not-found", _) => "this host has no such unit. Install the service first".to_owned(),
        ("masked", _) => format!("it is masked. Run `systemctl unmask {unit}`"),
        (state, _) if state != "loaded" => format!("systemd cannot load it. See `systemctl status {unit}`"),
        (_, id) if id != unit => format!("it is an alias. Pass {id}"),
        _ if is_set("Transient") => "it is transient, and vanishes when it stops. Write a unit file".to_owned(),
        _ if is_set("DynamicUser") => "with DynamicUser=, its files have no lasting owner. Create an account on each host, and set User= and DynamicUser=no".to_owned(),
        _ if is_set("RefuseManualStart") || is_set("RefuseManualStop") => "it refuses to be started or stopped. Remove RefuseManualStart= and RefuseManualStop=".to_owned(),
        _ if found.get("Type") == "oneshot" && !is_set("RemainAfterExit") => "it has Type=oneshot, so it does not keep running. For a job, use `pickbox once`".to_owned(),
        _ => return None,
    })
}

fn missing_program(found: &UnitProperties, data: &Path, awaited: &[PathBuf]) -> Option<String> {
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
        && !physical(program).starts_with(data)
        && !awaited.iter().any(|it| physical(program).starts_with(it));
    is_missing.then(|| format!("its program {} is missing. Install it first", program.display()))
}

/// A unit that names no account runs as root, and a number needs no entry.
fn account_number(database: &str, name: &str) -> Option<u32> {
    if name.is_empty() {
        return Some(0);
    }
    name.parse()
        .ok()
        .or_else(|| run_program("getent", &[database, name]).ok()?.split(':').nth(2)?.parse().ok())
}
