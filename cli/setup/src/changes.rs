//! Applies flags to a node that is set up already: its owners, its state directory and the port of its dashboard.

use pickbox_admin::mirror::ClusterOwners;
use pickbox_base::exit::CliError;
use pickbox_base::installed::instance::{Instance, STATE_DIR};
use pickbox_base::installed::nodes::InstalledNode;
use pickbox_base::settings::options::{DASHBOARD_PORT, OptionalPort, PortOrigin};
use pickbox_support::terminal::shell_path;
use pickbox_types::owner::AccountMapping;

use crate::host_state::{ExistingNode, HostState};
use crate::plan::{self, Plan, PlanKind};
use crate::request::SetupRequest;
use crate::steps::{ServiceUser, SetupStep};
use crate::{ports, settings, unit};

/// What a state directory may have that belongs into the work directory.
const NEAR: [&str; 4] = ["history", "staging", "quarantine", "discarded"];

/// Whether the request has such a flag.
pub(super) fn are_requested(request: &SetupRequest) -> bool {
    request.owners.is_some() || request.state_dir.is_some() || request.dashboard_port.is_some()
}

/// A node while its changes are planned.
struct Changed<'a> {
    known: &'a ExistingNode,
    found: &'a HostState,
    plan: Plan,
    settings: String,
}

/// The plan that stops the node, changes it and starts it again; `None` if it is as requested.
///
/// # Errors
/// With the reason why a change is not possible.
pub(super) fn plan(
    request: &SetupRequest,
    found: &HostState,
    known: &ExistingNode,
) -> Result<Option<Plan>, CliError> {
    let ExistingNode { instance, options, .. } = known;
    let owner = if found.unit.is_root { ServiceUser::Root } else { ServiceUser::Pickbox };
    let plan = Plan { steps: Vec::new(), node: options.clone(), owner, kind: PlanKind::Known };
    let mut changed = Changed { known, found, plan, settings: known.settings.clone() };
    changed.dashboard(request)?;
    changed.state(request)?;
    changed.owners(request)?;
    let Changed { plan: Plan { mut steps, node, owner, kind }, settings, .. } = changed;
    if steps.is_empty() && settings == known.settings {
        return Ok(None);
    }
    let has_access_changed = !steps.is_empty();
    steps.insert(0, SetupStep::Stop { unit: instance.unit(), was_active: found.unit.is_active });
    steps.push(SetupStep::Write { path: instance.settings(), text: settings });
    if has_access_changed {
        let text = unit::access_of_node(&found.system, &node, owner);
        steps.push(SetupStep::Write { path: instance.drop_in(unit::ACCESS), text });
        steps.push(SetupStep::systemctl("daemon-reload", ""));
    }
    steps
        .extend((!found.unit.is_enabled).then(|| SetupStep::systemctl("enable", &instance.unit())));
    steps.push(SetupStep::systemctl("restart", &instance.unit()));
    let has_moved = node.state_dir != options.state_dir && known.has_state;
    steps.extend(has_moved.then(|| SetupStep::RemoveState(options.state_dir.clone())));
    Ok(Some(Plan { steps, node, owner, kind }))
}

impl Changed<'_> {
    fn dashboard(&mut self, request: &SetupRequest) -> Result<(), CliError> {
        let given =
            |number| (number != 0).then_some(OptionalPort { number, origin: PortOrigin::Given });
        if let Some(port) =
            request.dashboard_port.filter(|it| given(*it) != self.plan.node.dashboard)
        {
            ports::dashboard(Some(port), self.found)?;
            self.plan.node.dashboard = given(port);
            self.settings = settings::with_value(&self.settings, "dashboard-port", i64::from(port));
        }
        Ok(())
    }

    fn state(&mut self, request: &SetupRequest) -> Result<(), CliError> {
        let Self { known, found, plan: Plan { steps, node, owner, .. }, settings } = self;
        let from = &known.options.state_dir;
        let Some(to) = request.state_dir.as_ref().filter(|to| *to != from) else { return Ok(()) };
        plan::check_state_dir(request, (to, &node.data_dir), found)?;
        if to.starts_with(from) || from.starts_with(to) {
            return Err(CliError::Usage(format!(
                "The state is in {}, which overlaps with --state-dir. Choose another directory.",
                shell_path(from)
            )));
        }
        if node.work_dir.is_none() {
            node.work_dir = plan::work_dir(request, found, (&node.data_dir, to));
            if let Some(work) = &node.work_dir {
                *settings = settings::with_value(settings, "work-dir", &*work.to_string_lossy());
                steps.push(SetupStep::MakeState { path: work.clone(), owner: *owner });
                steps.extend(
                    NEAR.map(|it| SetupStep::Move { from: from.join(it), to: work.join(it) }),
                );
            }
        }
        steps.push(if known.has_state {
            SetupStep::CopyState { from: from.clone(), to: to.clone() }
        } else {
            SetupStep::MakeState { path: to.clone(), owner: *owner }
        });
        *settings = settings::with_value(settings, "state-dir", &*to.to_string_lossy());
        node.state_dir.clone_from(to);
        Ok(())
    }

    fn owners(&mut self, request: &SetupRequest) -> Result<(), CliError> {
        let Self { known, found, plan: Plan { steps, node, owner, .. }, settings } = self;
        let present = if found.unit.is_root { node.owners() } else { ClusterOwners::Own };
        let Some(wanted) = request.owners.filter(|it| *it != present) else { return Ok(()) };
        if wanted == ClusterOwners::Own {
            return Err(CliError::Usage(format!(
                "This host replicates owners, and its files may belong to many users, whose files the user pickbox could \
                 not change. To go on as root without replicating owners, write owners = \"own\" in {}, then run \
                 `systemctl restart {}`.",
                known.instance.settings().display(),
                known.instance
            )));
        }
        // A daemon that runs as root keeps owners unless its settings say otherwise.
        if node.owners() != wanted {
            *settings = settings::with_value(settings, "owners", wanted.word());
        }
        node.account_mapping = AccountMapping::of(wanted == ClusterOwners::Numeric);
        if *owner != ServiceUser::Root {
            *owner = ServiceUser::Root;
            let own = [&node.state_dir].into_iter().chain(&node.work_dir);
            steps.extend(own.cloned().map(SetupStep::GiveToRoot));
            let path = known.instance.drop_in("root.conf");
            steps.push(SetupStep::Write { path, text: unit::AS_ROOT.to_owned() });
        }
        Ok(())
    }
}

/// See [`super::advice`].
pub(super) fn advice(
    node: &InstalledNode,
    dashboard: Option<u16>,
) -> Vec<(&'static str, String, String)> {
    let instance = Instance::parse(node.name.as_deref()).unwrap_or_default();
    let command = format!("pickbox setup {}{}", shell_path(&node.folder), instance.flag());
    let mut all = Vec::new();
    if dashboard == Some(DASHBOARD_PORT) {
        all.push((
            "dashboard",
            format!(
                "it has port {DASHBOARD_PORT}, which many applications use. One that is installed later will fail to start"
            ),
            format!("{command} --dashboard-port {}    # restarts the daemon", ports::DASHBOARD_FIRST),
        ));
    }
    let beside = node.folder.parent().filter(|it| node.state_dir.starts_with(it));
    if let Some(parent) = beside
        .filter(|it| *it != std::path::Path::new("/") && !node.state_dir.starts_with(STATE_DIR))
    {
        all.push((
            "place of the state",
            format!(
                "the host's key and log are in {}, where a web server, `chown -R` or `rsync --delete` can reach them",
                shell_path(parent)
            ),
            format!("{command} --state-dir {}    # moves them, and restarts the daemon", shell_path(instance.state())),
        ));
    }
    all
}
