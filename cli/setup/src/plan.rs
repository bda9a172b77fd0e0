//! Derives the steps of the setup from the request and the state of the host, without any access to
//! the host.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use pickbox_admin::mirror::ClusterOwners;
use pickbox_base::exit::CliError;
use pickbox_base::settings::addresses::{parse_ip, parse_name};
use pickbox_base::settings::options::{ADMIN_PORT_ABOVE, DaemonOptions, default_state_dir};
use pickbox_support::terminal::shell_path;
use pickbox_types::owner::AccountMapping;

use crate::host_state::{ExistingNode, HostState};
use crate::ports::{self, PortOwners};
use crate::request::{SetupMode, SetupRequest};
use crate::settings::{self, Pair};
use crate::steps::{ServiceUser, SetupStep};
use crate::{addresses, changes, confinement, places, unit};

/// The steps of the setup and their result.
#[derive(Debug)]
pub(super) struct Plan {
    /// Empty if nothing is to do.
    pub(super) steps: Vec<SetupStep>,
    /// The options of the node after the setup.
    pub(super) node: DaemonOptions,
    /// The user of its daemon.
    pub(super) owner: ServiceUser,
    pub(super) kind: PlanKind,
}

/// How the cluster knows the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PlanKind {
    /// It is not a member yet.
    New,
    /// It is a member.
    Known,
    /// It is a member under another name.
    Renamed,
}

/// Makes the plan.
///
/// # Errors
/// With [`CliError::Usage`] if the request is impossible, with the reason and the remedy.
pub(super) fn plan(request: &SetupRequest, found: &HostState) -> Result<Plan, CliError> {
    match continued(request, found) {
        Some(known) => again(request, found, known),
        None => first(request, found),
    }
}

/// Whether the node is set up from the start.
pub(super) fn is_new(request: &SetupRequest, found: &HostState) -> bool {
    continued(request, found).is_none()
}

/// The node whose settings stay. One that never became a member is set up again from the start.
fn continued<'a>(request: &SetupRequest, found: &'a HostState) -> Option<&'a ExistingNode> {
    let known = found.nodes.iter().find(|node| node.instance == request.instance)?;
    // Its settings may have been edited.
    let has_lost_state = is_members_folder(request, found) && request.existing_files.is_none();
    (has_lost_state || known.has_state || !known.is_own || request.entry.is_none()).then_some(known)
}

/// Whether a node of the token's cluster has used the folder. The daemon can then tell outdated files from edits.
fn is_members_folder(request: &SetupRequest, found: &HostState) -> bool {
    request.token().is_some_and(|token| found.folder.cluster == Some(token.cluster))
}

/// The plan for a node with settings: they stay, and the node runs in the end.
fn again(
    request: &SetupRequest,
    found: &HostState,
    known: &ExistingNode,
) -> Result<Plan, CliError> {
    let (options, file) = (&known.options, request.instance.settings());
    let file = file.display();
    let folder = options.data_dir.display();
    if request.folder.as_ref().is_some_and(|requested| *requested != options.data_dir) {
        let flag = if request.instance.is_first() {
            "also pass --name NAME, such as --name www"
        } else {
            "pass a name that is not in use with --name"
        };
        return Err(usage(format!(
            "{} already replicates {folder} (see {file}). To add another folder on this host, {flag}.",
            request.instance
        )));
    }
    let (ip, port) = (options.host(), options.listen_address.port());
    let plain = |host: &str| parse_name(host).or(parse_ip(host).map(|ip| ip.to_string()));
    let other_host = request.host.as_ref().filter(|host| plain(host).as_ref() != Some(&ip));
    if other_host.is_some() || request.port.is_some_and(|requested| requested != port) {
        return Err(usage(format!(
            "This host is already set up with the address {ip} and port {port}. To change them, edit \
             {file}, then run `systemctl restart {}`.",
            request.instance
        )));
    }
    let mut steps = Vec::new();
    if !found.unit.is_enabled {
        steps.push(SetupStep::systemctl("enable", &request.instance.unit()));
    }
    let other_name = request.node_id.as_ref().filter(|name| *name != options.node_id.as_str());
    let repair = confinement::repair(&found.system, known, found.unit.is_active);
    if let Some(changed) = changes::plan(request, found, known)? {
        if other_name.is_none() && repair.is_none() {
            return Ok(changed);
        }
        return Err(usage(
            "This host must first be renamed or repaired. Run this command without --keep-owners, --owners, \
             --state-dir and --dashboard-port, and then again with them.",
        ));
    }
    let mut node = options.clone();
    if let Some((repair, repaired)) = repair.filter(|_| other_name.is_none()) {
        steps.extend(repair);
        node = repaired;
    } else if !found.unit.is_active || found.unit.has_failed {
        steps.push(SetupStep::systemctl("restart", &request.instance.unit()));
    }
    let owner = if found.unit.is_root { ServiceUser::Root } else { ServiceUser::Pickbox };
    if let Some(name) = other_name {
        node.node_id =
            settings::check(&[("port", 1.into()), ("node-id", name.clone().into())])?.node_id;
    }
    Ok(Plan {
        steps,
        node,
        owner,
        kind: if other_name.is_some() { PlanKind::Renamed } else { PlanKind::Known },
    })
}

/// The plan for a new node.
fn first(request: &SetupRequest, found: &HostState) -> Result<Plan, CliError> {
    let folder = request.folder.as_deref().ok_or_else(|| {
        usage("The folder is missing. Example: `pickbox setup /srv/shared --bootstrap`.")
    })?;
    let entry = request.entry.as_ref().ok_or_else(|| {
        usage(
            "Pass --bootstrap if this is the first host of the folder. On any other host, pass --token-file \
             FILE with the token that `pickbox token create` prints on a host that already has the folder.",
        )
    })?;
    unit::check_folder(folder)?;
    check_apart(request, folder, &found.nodes)?;
    confinement::check(&found.system, folder)?;
    check_existing_files(request, entry, found)?;
    let owner = match (request.owners.unwrap_or_default(), found.unit.is_root) {
        (ClusterOwners::Own, false) => ServiceUser::Pickbox,
        _ => ServiceUser::Root,
    };
    let folder_step = folder_step(folder, owner, found)?;
    let mut node = node(request, found, (folder, entry))?;
    if request.owners == Some(ClusterOwners::Numeric) {
        node.account_mapping = AccountMapping::ByNumber;
    }
    let mut steps = Vec::new();
    if owner == ServiceUser::Pickbox && found.user.is_none() {
        steps.push(SetupStep::MakeUser);
    }
    steps.extend(folder_step);
    let own = [&node.state_dir].into_iter().chain(&node.work_dir);
    steps.extend(own.map(|path| SetupStep::MakeState { path: path.clone(), owner }));
    steps.extend(files(request, found, (&node, entry, owner)));
    let unit = request.instance.unit();
    steps.extend(
        [("daemon-reload", ""), ("enable", &unit), ("restart", &unit)]
            .map(|(verb, unit)| SetupStep::systemctl(verb, unit)),
    );
    Ok(Plan { steps, node, owner, kind: PlanKind::New })
}

/// All files of a new node.
fn files(
    request: &SetupRequest,
    found: &HostState,
    (node, entry, owner): (&DaemonOptions, &SetupMode, ServiceUser),
) -> Vec<SetupStep> {
    let instance = &request.instance;
    let write = |path: PathBuf, text: String| SetupStep::Write { path, text };
    let mut steps = Vec::new();
    let (pair, token): (Pair<'_>, _) = match entry {
        SetupMode::Found => (("bootstrap", true.into()), None),
        SetupMode::Join(token) => {
            (("token-file", instance.token().display().to_string().into()), Some(token))
        }
    };
    let mut text = settings::text(node, pair, instance);
    for (key, value) in &request.further {
        text = settings::with_value(&text, key, value.clone());
    }
    steps.push(write(instance.settings(), text));
    if let Some(token) = token {
        steps.push(SetupStep::WriteToken { path: instance.token(), owner, token: token.clone() });
    }
    if let Some(program) = &found.program {
        steps.push(write(
            Path::new("/etc/systemd/system").join(instance.unit_file()),
            unit::shipped(program, instance),
        ));
    }
    if owner == ServiceUser::Root && !found.unit.is_root {
        steps.push(write(instance.drop_in("root.conf"), unit::AS_ROOT.to_owned()));
    }
    let access = unit::access_of_node(&found.system, node, owner);
    steps.push(write(instance.drop_in(unit::ACCESS), access));
    if let Some(flag) = request.existing_files {
        let text = format!("[Service]\nEnvironment=PICKBOX_FLAGS={flag}\n");
        steps.push(write(instance.drop_in_once(), text));
    }
    steps
}

/// The settings of a new node, with an address and free ports.
fn node(
    request: &SetupRequest,
    found: &HostState,
    (folder, entry): (&Path, &SetupMode),
) -> Result<DaemonOptions, CliError> {
    let member: Option<SocketAddr> = match entry {
        SetupMode::Join(token) => token.address.parse().ok(),
        SetupMode::Found => None,
    };
    let said = request.host.as_deref();
    let host = match said.and_then(parse_name) {
        Some(name) => name,
        None => addresses::choose(said, &found.addresses, member.map(|at| at.ip()))?.to_string(),
    };
    let state = state_dir(request, found, folder)?;
    let work = work_dir(request, found, (folder, &state));
    let dashboard = ports::dashboard(request.dashboard_port, found)?;
    let path = |path: &Path| path.display().to_string().into();
    let settings = |port: u16| {
        let mut pairs: Vec<Pair<'_>> = vec![
            ("host", host.clone().into()),
            ("port", i64::from(port).into()),
            ("data-dir", path(folder)),
            ("state-dir", path(&state)),
            ("dashboard-port", i64::from(dashboard).into()),
        ];
        pairs.extend(work.as_deref().map(|work| ("work-dir", path(work))));
        pairs.extend(request.node_id.clone().map(|name| ("node-id", name.into())));
        pairs.extend(request.further.iter().map(|(key, value)| (key.as_str(), value.clone())));
        settings::check(&pairs)
    };
    // With the same port on all hosts, each firewall needs only one rule.
    let first = match entry {
        SetupMode::Join(token) => {
            token.address.rsplit(':').next().and_then(|it| it.parse::<u16>().ok())
        }
        SetupMode::Found => None,
    };
    let first = first.filter(|port| port.checked_add(ADMIN_PORT_ABOVE).is_some());
    let first = first.unwrap_or(ports::PORT_DEFAULT);
    let mut taken = taken(request, found);
    taken.insert(dashboard, "the dashboard".to_owned());
    ports::choose(request.port, first, &taken, settings)
}

/// The state directory of a node without settings.
fn state_dir(
    request: &SetupRequest,
    found: &HostState,
    folder: &Path,
) -> Result<PathBuf, CliError> {
    if request.state_dir.is_none() && found.has_state_beside {
        return default_state_dir(folder);
    }
    let state = request.state_dir.clone().unwrap_or_else(|| request.instance.state());
    check_state_dir(request, (&state, folder), found)?;
    if found.is_state_taken && found.folder.cluster.is_none() {
        return Err(usage(format!(
            "{} has the state of a node of another folder. Remove it if that node is gone for good, or pass \
             --state-dir DIR.",
            shell_path(&state)
        )));
    }
    Ok(state)
}

/// Refuses a state directory that a service cannot use, or that would be replicated or shared.
pub(super) fn check_state_dir(
    request: &SetupRequest,
    (state, folder): (&Path, &Path),
    found: &HostState,
) -> Result<(), CliError> {
    unit::check_directory(state, ("state directory", "/var/lib/pickbox/state"))?;
    let others = found.nodes.iter().filter(|node| node.instance != request.instance);
    let theirs = others.flat_map(|node| [&*node.options.data_dir, &*node.options.state_dir]);
    match theirs.chain([folder]).find(|it| it.starts_with(state) || state.starts_with(it)) {
        Some(other) => Err(usage(format!(
            "The state directory {} overlaps with {}. Pass --state-dir with a directory of its own.",
            shell_path(state),
            shell_path(other)
        ))),
        None => Ok(()),
    }
}

/// The work directory of a node with this folder and this state directory.
pub(super) fn work_dir(
    request: &SetupRequest,
    found: &HostState,
    (folder, state): (&Path, &Path),
) -> Option<PathBuf> {
    places::work_dir(&found.system, (folder, &found.mount), state, &request.instance.work_name())
}

/// The ports that this node cannot use. It can use its own ones from an earlier try.
fn taken(request: &SetupRequest, found: &HostState) -> PortOwners {
    let (own, others): (Vec<&ExistingNode>, Vec<&ExistingNode>) =
        found.nodes.iter().partition(|node| node.instance == request.instance);
    let own: Vec<u16> = own.iter().flat_map(|node| ports::of(&node.options)).collect();
    let programs = found.listening.iter().filter(|port| !own.contains(port));
    let mut taken: PortOwners =
        programs.map(|port| (*port, "another program".to_owned())).collect();
    for node in others {
        let who = node.instance.settings().display().to_string();
        taken.extend(ports::of(&node.options).into_iter().map(|port| (port, who.clone())));
    }
    taken
}

/// Refuses a folder that overlaps with another node's.
fn check_apart(
    request: &SetupRequest,
    folder: &Path,
    nodes: &[ExistingNode],
) -> Result<(), CliError> {
    let touches = |other: &Path| folder.starts_with(other) || other.starts_with(folder);
    let others = nodes.iter().filter(|node| node.instance != request.instance);
    let clash = others
        .into_iter()
        .find(|node| touches(&node.options.data_dir) || touches(&node.options.state_dir));
    let shown = folder.display();
    if let Some(ExistingNode { instance, options, .. }) = clash {
        let other = options.data_dir.display();
        return Err(usage(format!(
            "{instance} already replicates {other}, and {shown} overlaps with that folder or its state \
             directory. Choose another folder."
        )));
    }
    Ok(())
}

/// A joining node takes over the files of the cluster. The user must decide what happens to files
/// that it has already.
fn check_existing_files(
    request: &SetupRequest,
    entry: &SetupMode,
    found: &HostState,
) -> Result<(), CliError> {
    let joins = matches!(entry, SetupMode::Join(_));
    if !joins && request.existing_files.is_some() {
        return Err(usage(
            "--merge and --discard-local are only for hosts that join a cluster. A new cluster starts with \
             the files of its first host.",
        ));
    }
    let is_decided = request.existing_files.is_some() || is_members_folder(request, found);
    if !joins || is_decided || !found.folder.is_there || found.folder.is_empty {
        return Ok(());
    }
    Err(usage(
        "The folder is not empty. Pass --merge to add its files to the cluster (if a file differs, this \
         host's version becomes a conflict copy), or --discard-local to move them aside. Files that equal those of \
         the cluster stay in place either way. Add --dry-run to list the others first.",
    ))
}

/// The step that gives the daemon write access to the folder, if one is needed.
fn folder_step(
    folder: &Path,
    owner: ServiceUser,
    found: &HostState,
) -> Result<Option<SetupStep>, CliError> {
    let path = folder.to_owned();
    if !found.folder.is_there {
        return Ok(Some(SetupStep::Make { path, owner, mode: 0o755 }));
    }
    if owner == ServiceUser::Root || found.strangers.is_empty() {
        return Ok(None);
    }
    if found.folder.is_empty && found.folder.owners.contains(&0) {
        return Ok(Some(SetupStep::Give(path)));
    }
    let shown = shell_path(folder);
    // Without the package, the user does not exist before the first setup.
    let create =
        if found.user.is_none() { "useradd --system --user-group pickbox && " } else { "" };
    Err(usage(format!(
        "Files in {shown} belong to {}. The daemon runs as the user pickbox and could not change them. Pass \
         --keep-owners to run it as root and replicate owners and groups. Or give the files \
         to that user: {create}chown -R pickbox: {shown}",
        found.strangers.join(", ")
    )))
}

fn usage(text: impl Into<String>) -> CliError {
    CliError::Usage(text.into())
}

#[cfg(test)]
mod tests;
