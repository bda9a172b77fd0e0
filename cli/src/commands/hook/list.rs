//! `pickbox hook list`: the hooks that the daemons report, and the definitions of this host.

use std::collections::BTreeMap;
use std::path::PathBuf;

use pickbox_admin::client::Target;
use pickbox_admin::node_report::Reached;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::installed::installed_nodes;
use pickbox_base::installed::undone::undone_folders;
use pickbox_base::text::output::{say, show_json, show_text, table};
use pickbox_base::text::time_text;
use pickbox_client::ask::fetch_status;
use pickbox_client::{Session, SharedFlags, physical};
use pickbox_hooks::definition::{HookDefinition, path_word};
use pickbox_hooks::management::flags_of;
use pickbox_hooks::registry::{HookFiles, HookRegistry, target_of};
use pickbox_hooks::unstarted;
use pickbox_support::terminal::shell_path;
use pickbox_types::hook_status::{HookState, HookStatus, HookTrigger};
use serde::Serialize;

/// The hooks of one folder.
#[derive(Serialize)]
struct FolderHooks {
    folder: Option<PathBuf>,
    hooks: Vec<ListedHook>,
    /// Those of this host, if this user may read them.
    definitions: BTreeMap<String, HookDefinition>,
}

#[derive(Serialize)]
struct ListedHook {
    node_id: String,
    /// If not, this is the last report.
    is_reached: bool,
    /// Whether the host lacks it, and only the cluster remembers it.
    is_missing: bool,
    #[serde(flatten)]
    status: HookStatus,
}

pub(super) fn list(shared: &SharedFlags) -> Result<Exit, CliError> {
    let session = Session::choose(shared, &[])?;
    let mut local = local_definitions()?;
    unstarted::announce();
    let mut folders: Vec<(Option<PathBuf>, Target)> = Vec::new();
    if session.is_default(shared) {
        let installed = installed_nodes();
        let target = |hooks: &BTreeMap<_, _>| target_of(hooks.values().next()?, &installed).ok();
        folders.extend(
            local.iter().filter_map(|(folder, hooks)| Some((Some(folder.clone()), target(hooks)?))),
        );
    }
    if folders.is_empty() {
        session.name_default(shared);
        let folder = session.folder().filter(|_| session.is_local());
        folders.push((folder.as_deref().map(physical), session.target().clone()));
    }
    let (mut all, mut failure) = (Vec::new(), None);
    for (folder, target) in folders {
        let definitions = folder.as_ref().and_then(|it| local.remove(it)).unwrap_or_default();
        let hooks = if let Some(top) = folder.as_ref().filter(|it| undone_folders().contains(it)) {
            say(format_args!(
                "The hooks of {} do not run, because its setup was undone.",
                shell_path(top)
            ));
            Vec::new()
        } else {
            reported(&target).map_err(|error| failure = Some(error)).unwrap_or_default()
        };
        all.push(FolderHooks { folder, hooks, definitions });
    }
    if session.is_default(shared) {
        add_folders_with_missing_hooks(&mut all);
    }
    all.retain(|it| !it.hooks.is_empty() || !it.definitions.is_empty());
    if shared.json {
        show_json(&all)?;
    } else if all.is_empty() && failure.is_none() {
        say("There are no hooks. `pickbox hook add --help` shows how to add one.");
    } else {
        show_text(&all.iter().map(describe).collect::<Vec<_>>().join("\n"))?;
    }
    failure.map_or(Ok(Exit::Ok), Err)
}

/// A replaced host has no definition that would lead to these folders.
fn add_folders_with_missing_hooks(all: &mut Vec<FolderHooks>) {
    for node in installed_nodes() {
        let folder = Some(physical(&node.folder));
        if all.iter().all(|it| it.folder != folder)
            && let Ok(hooks) = reported(&node.admin.into())
            && hooks.iter().any(|hook| hook.is_missing)
        {
            all.push(FolderHooks { folder, hooks, definitions: BTreeMap::new() });
        }
    }
}

/// The definitions by folder and name. It warns of those that the runner refuses.
fn local_definitions() -> Result<BTreeMap<PathBuf, BTreeMap<String, HookDefinition>>, CliError> {
    let files = HookRegistry::open().map_or(Ok(Vec::new()), |registry| registry.all())?;
    let mut all = BTreeMap::<_, BTreeMap<_, _>>::new();
    let mut add = |files: &HookFiles| {
        let definition = files.read()?;
        let checked = files.hook(&definition);
        if let Some(top) = definition.top() {
            all.entry(top).or_default().insert(files.name.clone(), definition);
        }
        checked
    };
    for files in &files {
        if let Err(error) = add(files) {
            say(format_args!("pickbox: the hook {} cannot run: {error}", files.name));
        }
    }
    Ok(all)
}

fn reported(target: &Target) -> Result<Vec<ListedHook>, CliError> {
    let mut all = Vec::new();
    for node in fetch_status(target)?.nodes {
        all.extend(node.hooks().iter().map(|status| ListedHook {
            node_id: node.node_id.clone(),
            is_reached: node.reached == Reached::Yes,
            is_missing: node.lacks(status),
            status: status.clone(),
        }));
    }
    all.sort_by(|one, other| one.status.name.cmp(&other.status.name));
    Ok(all)
}

fn describe(folder: &FolderHooks) -> String {
    let mut lines: Vec<String> =
        folder.folder.iter().map(|it| format!("Hooks of {}", it.display())).collect();
    if !folder.hooks.is_empty() {
        let head = ["HOOK", "NODE", "ON", "STATE", "DONE", "RUNS", "FAILURES", "LAST RUN"];
        let rows =
            [head.map(str::to_owned).to_vec()].into_iter().chain(folder.hooks.iter().map(row));
        lines.push(table(&rows.collect::<Vec<_>>()).trim_end().to_owned());
    }
    for ListedHook { node_id, status, .. } in &folder.hooks {
        let failure = status.failure.as_ref().filter(|failure| !failure.text.is_empty());
        lines.extend(
            failure.map(|failure| format!("{} on {node_id}: {}", status.name, failure.text)),
        );
    }
    for (name, definition) in &folder.definitions {
        lines.push(format!("{name} on this host: {}", flags_of(definition)));
    }
    lines.join("\n") + "\n"
}

fn row(hook: &ListedHook) -> Vec<String> {
    let status = &hook.status;
    let state = match status.state {
        _ if !hook.is_reached => "unknown",
        _ if hook.is_missing => "missing",
        HookState::Stopped => "stopped",
        _ if status.is_looping => "looping",
        HookState::Running => "running",
        HookState::Queued => "queued",
        _ if status.failure.is_some() => "failed",
        HookState::Pending => "pending",
        HookState::Idle => "idle",
    };
    let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    let on = (status.trigger == HookTrigger::Status).then(|| "(status)".to_owned());
    vec![
        status.name.clone(),
        hook.node_id.clone(),
        or_dash(on.or_else(|| status.path.as_ref().map(path_word))),
        state.to_owned(),
        or_dash((status.done_index > 0).then(|| status.done_index.to_string())),
        status.runs.to_string(),
        status.failures.to_string(),
        or_dash(status.last_run_ms.map(time_text::local)),
    ]
}
