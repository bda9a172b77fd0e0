//! The state of the host before the setup: everything that [`super::plan`] needs. Nothing is
//! changed here.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use pickbox_base::exit::CliError;
use pickbox_base::installed::instance::Instance;
use pickbox_base::settings::config::{Configuration, SETTINGS_DIR};
use pickbox_base::settings::options::{DaemonOptions, default_state_dir};
use pickbox_base::settings::system_paths::SystemPaths;
use pickbox_daemon::joining;
use pickbox_raft_core::ids::ClusterId;

use crate::addresses::{self, Address};
use crate::host::{Account, Folder, Host, IDENTITY};
use crate::request::SetupRequest;
use crate::unit::{self, Unit};
use crate::witness::installed::InstalledWitness;
use crate::{ports, settings, steps};

/// An existing node of this host.
#[derive(Debug)]
pub(super) struct ExistingNode {
    pub(super) instance: Instance,
    pub(super) options: DaemonOptions,
    /// It has been a member of a cluster.
    pub(super) has_state: bool,
    /// `pickbox setup` wrote its settings.
    pub(super) is_own: bool,
    /// The text of its settings.
    pub(super) settings: String,
    /// The text of the drop-in file with the directories that it may write.
    pub(super) drop_in: String,
}

/// The host.
#[derive(Debug)]
pub(super) struct HostState {
    pub(super) nodes: Vec<ExistingNode>,
    pub(super) folder: Folder,
    /// Where the mount of the folder begins.
    pub(super) mount: PathBuf,
    /// Whether a node has its state beside the folder.
    pub(super) has_state_beside: bool,
    /// Whether a node has its state in the directory that a new one would get.
    pub(super) is_state_taken: bool,
    /// The user `pickbox`.
    pub(super) user: Option<Account>,
    /// Names of the other users who own files in the folder.
    pub(super) strangers: Vec<String>,
    pub(super) addresses: Vec<Address>,
    pub(super) listening: BTreeSet<u16>,
    pub(super) unit: Unit,
    pub(super) system: SystemPaths,
    /// The program of the daemon, for a new unit file.
    pub(super) program: Option<PathBuf>,
}

impl HostState {
    pub(super) fn look(host: &Host<'_>, request: &SetupRequest) -> Result<Self, CliError> {
        check(host)?;
        let folder = request.folder.as_deref().map(|path| host.folder(path)).transpose()?;
        let mut folder = folder.unwrap_or_default();
        folder.cluster = request.folder.as_deref().and_then(|path| cluster_of_folder(host, path));
        let user = steps::user(host);
        let own = user.map(|user| user.uid);
        let others = folder.owners.iter().filter(|uid| Some(**uid) != own);
        let strangers = others.map(|uid| name(host, *uid)).collect();
        let mut unit = unit(host, &request.instance)?;
        let file = |place: &&str| host.has(&Path::new(place).join(request.instance.unit_file()));
        unit.is_there |= unit::PLACES.iter().any(file);
        let mut listening = ports::in_use(host);
        // A witness that is stopped needs its port again.
        listening.extend(InstalledWitness::all(host).iter().map(|it| it.port));
        let nodes = nodes(host)?;
        let known = nodes.iter().find(|node| node.instance == request.instance);
        let place = request.folder.as_ref().or(known.map(|node| &node.options.data_dir));
        let has_state = |state: PathBuf| host.has(&state.join(IDENTITY));
        Ok(Self {
            mount: place.map_or_default(|place| host.mount_of(place)),
            has_state_beside: place
                .and_then(|it| default_state_dir(it).ok())
                .is_some_and(has_state),
            is_state_taken: has_state(
                request.state_dir.clone().unwrap_or(request.instance.state()),
            ),
            nodes,
            folder,
            user,
            strangers,
            addresses: addresses::read(host),
            listening,
            program: if unit.is_there { None } else { Some(program()?) },
            unit,
            system: system_paths(host),
        })
    }
}

/// The cluster whose node used this folder last, by the mark on it.
fn cluster_of_folder(host: &Host<'_>, folder: &Path) -> Option<ClusterId> {
    let mark = joining::mark_of(&pickbox_fs::Folder::open(&host.at(folder)).ok()?).ok()??;
    joining::cluster_of_mark(&mark)
}

/// The directories of this host that no daemon may get.
pub(super) fn system_paths(host: &Host<'_>) -> SystemPaths {
    SystemPaths::new(|path| host.without_links(path), std::env::current_exe().ok())
}

/// Refuses a host without systemd.
pub(super) fn check(host: &Host<'_>) -> Result<(), CliError> {
    if host.has("/run/systemd/system".as_ref()) {
        return Ok(());
    }
    Err(CliError::Usage(
        "systemd is not running on this host, and `pickbox setup` needs it to create a service. Start \
         `pickboxd` with this host's service manager instead; `pickboxd --help` lists its flags."
            .to_owned(),
    ))
}

/// The nodes that have settings.
pub(super) fn nodes(host: &Host<'_>) -> Result<Vec<ExistingNode>, CliError> {
    let files = host.names(SETTINGS_DIR);
    let instances = files.iter().filter_map(|name| Instance::of_file(name));
    instances.map(|instance| known(host, instance)).collect()
}

/// The node with these settings.
pub(super) fn known(host: &Host<'_>, instance: Instance) -> Result<ExistingNode, CliError> {
    let configuration = Configuration::read_as_service(&[], &host.at(&instance.settings()))?;
    let options = configuration.check(&["pickbox", "setup"])?;
    let has_state = host.has(&options.state_dir.join(IDENTITY));
    let [settings, drop_in] = [instance.settings(), instance.drop_in(unit::ACCESS)]
        .map(|file| host.text(&file.to_string_lossy()));
    let is_own = settings::is_own(&settings);
    Ok(ExistingNode { instance, options, has_state, is_own, settings, drop_in })
}

/// The state of a node's unit, from systemd.
pub(super) fn unit(host: &Host<'_>, instance: &Instance) -> Result<Unit, CliError> {
    Unit::read(host, &instance.unit())
}

/// The daemon beside this program, if a service can run it.
pub(super) fn program() -> Result<PathBuf, CliError> {
    let own = std::env::current_exe();
    let own = own.map_err(CliError::local("Cannot find this program's own file"))?;
    unit::program(&own, |path| Host::real().has(path))
}

/// The name of a user, or else the number.
fn name(host: &Host<'_>, uid: u32) -> String {
    let number = uid.to_string();
    let line = host.run("getent", &["passwd", &number]).unwrap_or_default();
    line.split(':').next().filter(|name| !name.is_empty()).map_or(number, str::to_owned)
}
