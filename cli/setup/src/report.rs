//! The report of a setup: the state of the node, and the next step.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

use pickbox_admin::StatusReport;
use pickbox_base::exit::CliError;
use pickbox_base::installed::instance::Instance;
use pickbox_base::installed::{installed_mirrors, installed_nodes};
use pickbox_base::settings::options::DaemonOptions;
use pickbox_base::text::output::{harmless, show, show_json};
use pickbox_client::ask::{self, ADDRESS_DEFAULT, Output};
use pickbox_client::rules;
use pickbox_support::terminal::{shell_path, shell_word};
use pickbox_types::owner::AccountMapping;
use serde::Serialize;

use crate::existing_files::ExistingFiles;
use crate::left_hooks::LeftHooks;
use crate::steps::ServiceUser;
use crate::{groups, places};

/// This many hosts stay available when one is lost.
const HOSTS_ENOUGH: usize = 3;
/// This many hosts stay available too, if they have a witness.
const SERVERS_OF_WITNESS: usize = 2;
/// Most files of each kind that a real run names; `pickbox conflicts` lists the rest.
const FILES_SHOWN_MAX: usize = 20;

/// The state of a node, for programs.
#[derive(Debug, Serialize)]
pub(super) struct SetupReport {
    node: String,
    address: String,
    admin: String,
    folder: String,
    state: String,
    /// The directory of the history, if that has one of its own.
    work: Option<String>,
    dashboard_port: Option<u16>,
    settings: String,
    unit: String,
    #[serde(skip)]
    history: String,
    /// The files of a joining host that the cluster lacks, or has in another version.
    #[serde(skip_serializing_if = "ExistingFiles::is_unknown")]
    pub(super) files: ExistingFiles,
    /// The hooks that other members have and this one lacks, each with those members.
    pub(super) missing_hooks: BTreeMap<String, Vec<String>>,
    #[serde(skip)]
    instance: Instance,
    #[serde(skip)]
    mapping: AccountMapping,
    #[serde(skip)]
    rights: Vec<String>,
    #[serde(flatten)]
    pub(super) left: LeftHooks,
    /// Whether anything was done.
    pub(super) changed: bool,
    /// Whether the node serves.
    pub(super) serves: bool,
    /// The steps, done or planned.
    pub(super) steps: Vec<String>,
    /// The command for the next host. It contains a secret that is valid for an hour.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) next: Option<String>,
}

impl SetupReport {
    pub(super) fn new(instance: &Instance, node: &DaemonOptions) -> Self {
        let admin = node.admin.local_address().map(|address| address.to_string());
        Self {
            node: node.node_id.as_str().to_owned(),
            address: node.peer_address.to_string(),
            admin: admin.unwrap_or_else(|| ADDRESS_DEFAULT.to_owned()),
            folder: node.data_dir.display().to_string(),
            state: node.state_dir.display().to_string(),
            work: node.work_dir.as_ref().map(|work| work.display().to_string()),
            dashboard_port: node.dashboard.map(|port| port.number),
            history: places::history_words(
                &node.data_dir,
                &node.state_dir,
                node.work_dir.as_deref(),
            ),
            files: ExistingFiles::default(),
            missing_hooks: BTreeMap::new(),
            settings: instance.settings().display().to_string(),
            unit: instance.unit(),
            instance: instance.clone(),
            mapping: node.account_mapping,
            rights: groups::rights_sentences(&node.admin),
            left: LeftHooks::default(),
            changed: false,
            serves: false,
            steps: Vec::new(),
            next: None,
        }
    }

    /// Prints the report as JSON for programs, or this text for people.
    pub(super) fn show(&self, json: bool, text: &str) -> Result<(), CliError> {
        match Output::from(json) {
            Output::Json => show_json(self),
            Output::People => show(text.as_bytes()),
        }
    }

    /// The text for people about a node that serves.
    pub(super) fn text(&self, report: &StatusReport, owner: ServiceUser) -> String {
        let Self { node, address, folder, state, settings, unit, changed, .. } = self;
        let nothing = if *changed { "" } else { "Nothing to do: " };
        let dashboard =
            self.dashboard_port.map(|port| format!(" Dashboard: http://localhost:{port}"));
        let dashboard = dashboard.unwrap_or_default();
        let mut text = format!(
            "{nothing}{node} replicates {folder} and listens on {address}. {unit} starts it at boot.\n\
             Settings: {settings}. State: {state}.{dashboard}\n"
        );
        if *changed {
            text += &self.history;
            text.extend(self.rights.iter().flat_map(|sentence| [sentence.as_str(), "\n"]));
        }
        text += &self.files.text(FILES_SHOWN_MAX);
        text.extend(self.missing_hooks.iter().map(|(name, nodes)| {
            format!(
                "This host lacks the hook {} of {}. Hooks are not replicated: add it here with `pickbox hook add{}`.\n",
                harmless(name),
                harmless(&nodes.join(", ")), self.folder_flag()
            )
        }));
        let count = report.servers().count();
        if count > 1 && (!report.is_live || report.pending > 0) {
            // Writing to a String cannot fail.
            let _ = writeln!(
                text,
                "Files are still arriving. To follow the progress, run `pickbox wait --timeout 1d{}`.",
                self.folder_flag()
            );
        }
        if let Some((why, command)) = self.advice() {
            let _ = writeln!(text, "{why}:\n\n  {command}\n");
        }
        let witness = report.witness().map(|it| it.node_id.as_str());
        text + &self.next_step(count, witness, owner)
    }

    /// The rule that the folder should get, unless it has one.
    fn advice(&self) -> Option<(&'static str, String)> {
        let known = rules::fetch_rules(ask::target(&self.admin, None).ok()?).ok()?;
        rules::hidden_copies_advice(&known, &self.folder_flag())
    }

    /// What to do next, in a cluster with this number of servers.
    fn next_step(&self, count: usize, witness: Option<&str>, owner: ServiceUser) -> String {
        let flag = self.folder_flag();
        if let Some(witness) = witness.filter(|_| count >= SERVERS_OF_WITNESS) {
            return format!(
                "{count} hosts have the folder, and {} is their witness. `pickbox status{flag}` shows them.\n",
                harmless(witness)
            );
        }
        let text = match &self.next {
            Some(next) => format!(
                "To add the next host, install Pickbox there and run this as root within an hour:\n\n  {next}\n\n"
            ),
            None if count >= HOSTS_ENOUGH => {
                format!("{count} hosts have the folder. `pickbox status{flag}` shows them.\n")
            }
            None => format!(
                "To add a host, run `pickbox token create{flag}` here. Then run `{}` there as root, and paste the token.\n",
                join_command(self.folder.as_ref(), &self.instance, (owner, self.mapping))
            ),
        };
        if count != SERVERS_OF_WITNESS {
            return text;
        }
        format!(
            "{text}With two hosts, replication stops when either fails. In place of a third host, a small machine can be \
             their witness, which stores no files: run `pickbox token create --witness{flag}` here, and \
             `pickbox setup --witness --token-file -` there.\n"
        )
    }

    /// The flag that selects this node in other commands, unless they reach it from any directory.
    fn folder_flag(&self) -> String {
        if self.instance.is_first()
            && self.admin == ADDRESS_DEFAULT
            && installed_nodes().len() + installed_mirrors().len() < 2
        {
            return String::new();
        }
        format!(" --folder {}", shell_path(&self.folder))
    }
}

/// The hooks that other members have and this one lacks, each with those members.
pub(super) fn missing_hooks(report: &StatusReport) -> BTreeMap<String, Vec<String>> {
    let (own, others): (Vec<_>, Vec<_>) =
        report.nodes.iter().partition(|it| it.node_id == report.node_id);
    let has = |name: &str| {
        own.iter().any(|node| node.hooks().iter().any(|it| it.name == name && !node.lacks(it)))
    };
    let mut missing = BTreeMap::<_, Vec<_>>::new();
    for node in others {
        for hook in
            node.hooks().iter().filter(|it| !it.is_transient && !node.lacks(it) && !has(&it.name))
        {
            missing.entry(hook.name.clone()).or_default().push(node.node_id.clone());
        }
    }
    missing
}

/// The command that sets up another host in the same way, with a token from standard input.
fn join_command(
    folder: &Path,
    instance: &Instance,
    owners: (ServiceUser, AccountMapping),
) -> String {
    let keeps = match owners {
        (_, AccountMapping::ByNumber) => " --owners numeric",
        (ServiceUser::Root, AccountMapping::ByName) => " --keep-owners",
        (ServiceUser::Pickbox | ServiceUser::Witness, AccountMapping::ByName) => "",
    };
    format!("pickbox setup {} --token-file -{}{keeps}", shell_path(folder), instance.flag())
}

/// The command for the next host, if the cluster needs one. Creates a join token that is valid for
/// an hour.
pub(super) fn next(
    node: &DaemonOptions,
    owner: ServiceUser,
    report: &StatusReport,
    instance: &Instance,
) -> Option<String> {
    let is_reached = !pickbox_raft::address::literal(node.peer_address.as_str())
        .is_some_and(|at| at.ip().is_loopback());
    let admin = node.admin.local_address()?;
    let token = (is_reached && report.members.len() < HOSTS_ENOUGH)
        .then(|| ask::ask_ok(admin, "TOKEN CREATE").ok())??;
    let command = join_command(&node.data_dir, instance, (owner, node.account_mapping));
    Some(format!("echo {} | {command}", shell_word(token.trim())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings;

    #[test]
    fn the_command_for_another_host_repeats_the_flags_and_quotes_the_folder() {
        let node = settings::check(&[("port", 8002.into()), ("data-dir", "/srv/a b".into())]);
        let report = SetupReport::new(&Instance::parse(Some("www")).unwrap(), &node.unwrap());
        let text = report.next_step(1, None, ServiceUser::Root);
        for command in [
            "`pickbox token create --folder '/srv/a b'`",
            "`pickbox setup '/srv/a b' --token-file - --name www --keep-owners`",
        ] {
            assert!(text.contains(command), "{text}");
        }
        assert!(!report.next_step(1, None, ServiceUser::Pickbox).contains("--keep-owners"));
        let numeric = SetupReport { mapping: AccountMapping::ByNumber, ..report };
        assert!(numeric.next_step(1, None, ServiceUser::Root).contains("www --owners numeric`"));
    }

    #[test]
    fn only_two_servers_without_a_witness_are_offered_one() {
        let node = settings::check(&[("port", 8002.into()), ("data-dir", "/srv/a".into())]);
        let report = SetupReport::new(&Instance::default(), &node.unwrap());
        let text = |count, witness| report.next_step(count, witness, ServiceUser::Root);
        assert!(text(2, None).contains("`pickbox token create --witness --folder /srv/a`"));
        assert!(text(2, Some("small")).starts_with("2 hosts have the folder, and small is"));
        assert!(text(1, Some("small")).starts_with("To add a host"));
        for count in [1, 3] {
            assert!(!text(count, None).contains("witness"), "{count}");
        }
    }
}
