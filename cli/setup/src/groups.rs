//! `--admin-group` and `--reader-group`: rights for one folder, on a new node or an existing one.

use pickbox_admin::{DEFAULT_ADMIN_GROUP, READER_GRANT, admin_grant};
use pickbox_base::exit::CliError;
use pickbox_base::installed::instance::Instance;
use pickbox_base::installed::nodes;
use pickbox_base::settings::options::AdminOptions;
use pickbox_support::terminal::shell_word;

use crate::host::Host;
use crate::plan::{Plan, PlanKind};
use crate::request::SetupRequest;
use crate::steps::SetupStep;
use crate::{SetupArguments, settings};

/// Longest name that `systemd-sysusers` accepts.
const NAME_BYTES_MAX: usize = 31;

/// If a change or a token is given for a folder that is set up already, its path is enough to choose the node.
pub(super) fn choose_node(host: &Host<'_>, arguments: &SetupArguments, request: &mut SetupRequest) {
    let has_groups = arguments.admin_group.is_some() || arguments.reader_group.is_some();
    if !(has_groups
        || !arguments.missing_account.is_empty()
        || super::changes::are_requested(request)
        || request.token().is_some())
        || arguments.name.is_some()
    {
        return;
    }
    let mut nodes = nodes::find(host).into_iter();
    let node = nodes.find(|node| Some(&node.folder) == request.folder.as_ref());
    if let Some(instance) = node.and_then(|node| Instance::parse(node.name.as_deref()).ok()) {
        request.instance = instance;
    }
}

/// Adds the steps that create the groups and name them in the settings.
pub(super) fn add_steps(
    host: &Host<'_>,
    arguments: &SetupArguments,
    instance: &Instance,
    plan: &mut Plan,
) -> Result<(), CliError> {
    let (admin, reader) = (arguments.admin_group.as_ref(), arguments.reader_group.as_ref());
    if admin.or(reader).is_none() {
        return Ok(());
    }
    let known = &mut plan.node.admin;
    let changes = [
        admin.filter(|group| **group != known.group).map(|group| ("admin-group", group)),
        reader
            .filter(|_| reader != known.reader_group.as_ref())
            .map(|group| ("reader-group", group)),
    ];
    if let Some(group) = admin {
        known.group.clone_from(group);
    }
    known.reader_group = reader.cloned().or(known.reader_group.take());
    check(known, plan.kind)?;
    for (key, group) in changes.into_iter().flatten() {
        let text = settings_text(host, instance, &mut plan.steps)?;
        *text = settings::with_value(text, key, group.as_str());
    }
    for group in admin.into_iter().chain(reader) {
        if host.run("getent", &["group", "--", group]).unwrap_or_default().is_empty() {
            check_new_name(group)?;
            plan.steps.insert(0, SetupStep::MakeGroup(group.clone()));
        }
    }
    Ok(())
}

fn check(admin: &AdminOptions, kind: PlanKind) -> Result<(), CliError> {
    let text = if kind == PlanKind::Renamed {
        "Rename the host and change its groups with two separate commands."
    } else if admin.reader_group.as_ref() == Some(&admin.group) {
        "The reader group is also the admin group, so its members could change files. Choose another name."
    } else {
        return Ok(());
    };
    Err(CliError::Usage(text.to_owned()))
}

fn check_new_name(group: &str) -> Result<(), CliError> {
    let is_plain = |char: char| char.is_ascii_alphanumeric() || matches!(char, '-' | '_');
    let starts_well = group.starts_with(|char: char| char.is_ascii_alphabetic() || char == '_');
    if starts_well && group.chars().all(is_plain) && group.len() <= NAME_BYTES_MAX {
        return Ok(());
    }
    Err(CliError::Usage(format!(
        "There is no group '{}', and it cannot be created. A name starts with a letter and has at most \
         {NAME_BYTES_MAX} letters, digits, dashes and underscores, such as pickbox-www.",
        group.escape_debug()
    )))
}

/// The text of the settings that the steps write. If they write none, steps are added that do so and restart the node.
pub(super) fn settings_text<'a>(
    host: &Host<'_>,
    instance: &Instance,
    steps: &'a mut Vec<SetupStep>,
) -> Result<&'a mut String, CliError> {
    let file = instance.settings();
    if !steps.iter().any(|step| matches!(step, SetupStep::Write { path, .. } if *path == file)) {
        let (unit, text) = (instance.unit(), host.text(&file.display().to_string()));
        let was_active = host.systemctl(&["is-active", &unit]).is_ok();
        let restart = SetupStep::systemctl("restart", &unit);
        // The daemon is stopped first, or the old one would answer for the new one.
        let stop = SetupStep::Stop { unit, was_active };
        steps.splice(..0, [stop, SetupStep::Write { path: file.clone(), text }]);
        if !steps.iter().any(|step| step.to_string() == restart.to_string()) {
            steps.push(restart);
        }
    }
    let text = steps.iter_mut().find_map(|step| match step {
        SetupStep::Write { path, text } if *path == file && !text.is_empty() => Some(text),
        _ => None,
    });
    text.ok_or_else(|| {
        CliError::Usage(format!(
            "{} is not UTF-8 text. Change the setting in it with an editor.",
            file.display()
        ))
    })
}

/// Who has which rights on a node with these options, and how to give them: a sentence each.
pub(crate) fn rights_sentences(options: &AdminOptions) -> Vec<String> {
    let members = |group: &str, grant: &str| format!("Members of the group {group} can {grant}.");
    let add = |group: &str| format!(" To add one: usermod -aG {} USER", shell_word(group));
    let admin = members(&options.group, admin_grant(&options.group));
    vec![
        "Users who may write in the folder can run `pickbox sync`, `flush` and `wait`.".to_owned(),
        match &options.reader_group {
            Some(group) => members(group, READER_GRANT) + &add(group),
            None => {
                "To let a group read and watch every file of this folder only, pass --reader-group \
                     GROUP to `pickbox setup`."
                    .to_owned()
            }
        },
        if options.group == DEFAULT_ADMIN_GROUP {
            admin + " For a group of this folder only, pass --admin-group GROUP to `pickbox setup`."
        } else {
            admin + &add(&options.group)
        },
    ]
}
