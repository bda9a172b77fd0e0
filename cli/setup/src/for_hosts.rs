//! The parts of the setup that `pickbox host save` and `apply` use: the settings of a folder, and setting it up from them.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use pickbox_admin::mirror::ClusterOwners;
use pickbox_base::exit::CliError;
use pickbox_base::installed::instance::Instance;
use pickbox_base::installed::mirrors::InstalledMirror;
use pickbox_base::installed::nodes::InstalledNode;
use pickbox_base::installed::undone;
use pickbox_base::settings::addresses::parse_ip;
use pickbox_base::settings::config;
use pickbox_base::text::text_input;
use pickbox_client::preview::Preview;
use pickbox_raft::token::Token;
use serde::{Deserialize, Serialize};
use toml::{Table, Value};

use crate::existing_files::ExistingFiles;
use crate::host::Host;
use crate::host_state::{self, HostState};
use crate::mirror::MirrorPlan;
use crate::request::{SetupMode, SetupRequest};
use crate::serving::StartOutcome;
use crate::witness::installed::InstalledWitness;
use crate::witness::plan::WitnessPlan;
use crate::witness::state::{Condition, WitnessState};
use crate::{SetupArguments, addresses, rejoin, witness};

/// The settings that the setup chooses for each host.
const CHOSEN: [&str; 9] = [
    "node-id",
    "host",
    "data-dir",
    "state-dir",
    "work-dir",
    "bootstrap",
    "token-file",
    "join",
    "peer",
];
/// The settings that name an address or a file of one host, and that the setup cannot choose.
const HOST_BOUND: [&str; 5] =
    ["advertise", "admin-host", "admin-token-file", "monitor-host", "trace"];
/// The settings that are flags of `pickbox setup`.
const FLAGS: [&str; 5] = ["port", "dashboard-port", "owners", "admin-group", "reader-group"];
/// The most paths in one list of a plan.
const LISTED_MAX: usize = 20;

/// The settings of a folder, without those that the setup chooses for each host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FolderSettings(Table);

impl FolderSettings {
    /// Reads those of a node.
    ///
    /// # Errors
    /// If its settings cannot be read.
    pub fn of_node(node: &InstalledNode) -> Result<Self, CliError> {
        let options =
            host_state::known(&Host::real(), Instance::parse(node.name.as_deref())?)?.options;
        let doing = format!("Cannot read {}", node.settings.display());
        let bytes = std::fs::read(&node.settings).map_err(CliError::local(&doing))?;
        let mut table = text_input::decode(&bytes)
            .and_then(|text| text_input::tidy(&text).parse::<Table>().map_err(|it| it.to_string()))
            .map_err(|why| CliError::Usage(format!("{doing}: {why}")))?;
        table.retain(|key, _| !CHOSEN.contains(&key));
        // The default depends on the daemon's user, who owns the state.
        let is_root = node.state_dir.metadata().is_ok_and(|it| it.uid() == 0);
        let owners = if is_root { options.owners() } else { ClusterOwners::Own };
        table.insert("owners".to_owned(), owners.word().into());
        Ok(Self(table))
    }

    /// Reads those of a mirror.
    #[must_use]
    pub fn of_mirror(mirror: &InstalledMirror) -> Self {
        let keeps =
            Host::real().text(&mirror.drop_in().to_string_lossy()).contains("--keep-owners");
        let owners = if keeps { ClusterOwners::Kept } else { ClusterOwners::Own };
        Self(Table::from_iter([("owners".to_owned(), owners.word().into())]))
    }

    /// Checks the names and the values.
    ///
    /// # Errors
    /// With the first mistake.
    pub fn validate(&self) -> Result<(), String> {
        if let Some(key) = CHOSEN.iter().find(|key| self.0.contains_key(**key)) {
            return Err(format!("{key} is chosen for each host. Delete that line"));
        }
        config::check_values(&self.0.to_string())
    }

    /// Whether owners are replicated by number.
    #[must_use]
    pub fn are_owners_numeric(&self) -> bool {
        self.text("owners").as_deref() == Some(ClusterOwners::Numeric.word())
    }

    /// The accounts that the setup creates if they are missing.
    #[must_use]
    pub fn created_accounts(&self) -> Vec<String> {
        [Some("pickbox".to_owned()), self.text("admin-group"), self.text("reader-group")]
            .into_iter()
            .flatten()
            .collect()
    }

    /// The settings that fit any host and that `other` does not have, as lines of a settings file.
    #[must_use]
    pub fn beyond(&self, other: &Self) -> Vec<String> {
        self.lines(|key, value| is_portable(key, value) && other.0.get(key) != Some(value))
    }

    /// The settings that a new host does not get, as lines of a settings file.
    #[must_use]
    pub fn host_bound(&self) -> Vec<String> {
        self.lines(|key, value| !is_portable(key, value))
    }

    fn lines(&self, is_wanted: impl Fn(&str, &Value) -> bool) -> Vec<String> {
        let wanted = self.0.iter().filter(|(key, value)| is_wanted(key, value));
        wanted.map(|(key, value)| format!("{key} = {value}")).collect()
    }

    fn text(&self, key: &str) -> Option<String> {
        self.0.get(key)?.as_str().map(str::to_owned)
    }

    fn port(&self, key: &str) -> Option<u16> {
        self.0.get(key)?.as_integer()?.try_into().ok()
    }
}

fn is_portable(key: &str, value: &Value) -> bool {
    let is_any_address = value.as_str().and_then(parse_ip).is_some_and(|ip| ip.is_unspecified());
    !HOST_BOUND.contains(&key) || key == "monitor-host" && is_any_address
}

/// The flags of `pickbox setup` that hold for all folders of a host.
#[derive(Clone, Debug, Default)]
pub struct HostFlags {
    /// `--node-id`.
    pub node_id: Option<String>,
    /// `--host`.
    pub host: Option<String>,
    /// `--merge`.
    pub merge: bool,
    /// `--discard-local`.
    pub discard_local: bool,
}

/// What `pickbox setup` would be asked to do for one folder.
#[derive(Debug)]
pub struct FolderSetup<'a> {
    /// The top of the folder.
    pub folder: &'a Path,
    /// `--name`.
    pub name: Option<String>,
    /// Whether this host only receives it.
    pub is_mirror: bool,
    /// Whether to create its cluster.
    pub bootstrap: bool,
    /// The token with which to join its cluster.
    pub token: Option<&'a Token>,
    /// The settings of a new node.
    pub settings: FolderSettings,
    /// The flags of the command line.
    pub flags: &'a HostFlags,
}

impl FolderSetup<'_> {
    /// Makes the checks of the setup, and changes nothing.
    ///
    /// # Errors
    /// If the setup would be refused.
    pub fn check(&self) -> Result<(), CliError> {
        let (host, arguments) = (Host::real(), self.arguments());
        let request = self.request(&host, &arguments)?;
        if self.is_mirror {
            return MirrorPlan::new(&host, &arguments, &request, self.token).map(drop);
        }
        crate::checked_plan(&host, &arguments, &request, &HostState::look(&host, &request)?)
            .map(drop)
    }

    /// What `--merge` or `--discard-local` does to the files that the folder has, as lines for people.
    #[must_use]
    pub fn existing_files(&self, preview: Preview) -> String {
        ExistingFiles::compare(&Host::real(), &self.arguments(), self.folder, Some(Ok(preview)))
            .text(LISTED_MAX)
    }

    /// Sets the folder up, and waits until its daemon serves. Its files may still be arriving.
    ///
    /// # Errors
    /// If a step fails, or the daemon is not ready in time.
    pub fn carry_out(&self) -> Result<(), CliError> {
        let (host, arguments) = (Host::real(), self.arguments());
        let request = self.request(&host, &arguments)?;
        if self.is_mirror {
            return MirrorPlan::new(&host, &arguments, &request, self.token)?
                .carry_out(&host)
                .map(drop);
        }
        let found = HostState::look(&host, &request)?;
        let mut plan = crate::checked_plan(&host, &arguments, &request, &found)?;
        if plan.kind == crate::PlanKind::Renamed {
            return Err(CliError::Usage(
                "This host has another name already. Leave out --node-id.".to_owned(),
            ));
        }
        let rejoining = rejoin::planned(&host, &request, &found, &mut plan)?;
        match crate::start(&host, (&request, &plan), &rejoining, &mut Vec::new())? {
            StartOutcome::Serves(_) => {
                crate::clear(&host, &request);
                host.remove(&undone::mark(&request.instance.unit()));
                Ok(())
            }
            StartOutcome::Waits(why) | StartOutcome::Excluded(why) => {
                Err(CliError::Cluster(format!(
                    "The daemon is not ready: {why}. See `journalctl -u {}`.",
                    request.instance
                )))
            }
        }
    }

    fn arguments(&self) -> SetupArguments {
        let Self { settings, flags, .. } = self;
        SetupArguments {
            folder: Some(self.folder.to_owned()),
            name: self.name.clone(),
            bootstrap: self.bootstrap,
            node_id: flags.node_id.clone(),
            host: if self.is_mirror { None } else { flags.host.clone() },
            merge: flags.merge && self.token.is_some() && !self.is_mirror,
            discard_local: flags.discard_local && self.token.is_some(),
            port: settings.port("port"),
            dashboard_port: settings.port("dashboard-port"),
            owners: settings.text("owners"),
            admin_group: settings.text("admin-group"),
            reader_group: settings.text("reader-group"),
            ..SetupArguments::default()
        }
    }

    fn request(
        &self,
        host: &Host<'_>,
        arguments: &SetupArguments,
    ) -> Result<SetupRequest, CliError> {
        addresses::check_name(arguments.host.as_deref())?;
        let mut request = SetupRequest::parse(host, arguments)?;
        request.entry = self.token.cloned().map(SetupMode::Join).or(request.entry);
        request.further.clone_from(&self.settings.0);
        request.further.retain(|key, value| is_portable(key, value) && !FLAGS.contains(&key));
        Ok(request)
    }
}

/// A witness in the saved setup of a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SavedWitness {
    /// The instance of its unit.
    pub name: String,
    /// The id of its cluster, which tells which token belongs to it.
    pub cluster: String,
    /// The port that the firewalls let the servers reach.
    pub port: u16,
}

impl SavedWitness {
    /// The witnesses of this host that `pickbox setup --undo` has not stopped.
    ///
    /// # Errors
    /// If systemd does not answer.
    pub fn in_use() -> Result<Vec<Self>, CliError> {
        let host = Host::real();
        let mut all = Vec::new();
        for witness in InstalledWitness::all(&host) {
            if WitnessState::read(&host, &witness)?.condition != Condition::Undone {
                all.push(Self { name: witness.name, cluster: witness.cluster, port: witness.port });
            }
        }
        Ok(all)
    }

    /// Makes the checks of the setup, and changes nothing.
    ///
    /// # Errors
    /// If the setup would be refused.
    pub fn plan(&self, token: Option<&Token>, flags: &HostFlags) -> Result<WitnessSetup, CliError> {
        let host = Host::real();
        let known = InstalledWitness::all(&host).into_iter().find(|it| it.cluster == self.cluster);
        if known.is_none() && token.is_none() {
            return Err(CliError::Usage(
                "It needs a token of its cluster. Run `pickbox token create --witness` in that folder on a server, with \
                 --node NAME if this host replaces the saved one, and pass the result with --token-file."
                    .to_owned(),
            ));
        }
        addresses::check_name(flags.host.as_deref())?;
        let arguments = SetupArguments {
            // A witness that exists keeps its settings, as a folder does.
            port: known.is_none().then_some(self.port),
            name: Some(known.map_or_else(|| self.name.clone(), |it| it.name)),
            node_id: flags.node_id.clone(),
            host: flags.host.clone(),
            ..SetupArguments::default()
        };
        WitnessPlan::new(&host, &arguments, token, witness::program).map(WitnessSetup)
    }
}

/// What `pickbox setup --witness` would do for a saved witness.
#[derive(Debug)]
pub struct WitnessSetup(WitnessPlan);

impl WitnessSetup {
    /// Whether it does more than wait for the vote.
    #[must_use]
    pub fn changes_host(&self) -> bool {
        !self.0.steps.is_empty()
    }

    /// What it does, as a step of a plan.
    #[must_use]
    pub fn title(&self) -> String {
        let witness = &self.0.witness;
        if self.changes_host() {
            format!("start the witness of cluster {} at {}", witness.cluster, witness.address())
        } else {
            format!("wait until the witness {} votes", witness.name)
        }
    }

    /// Sets the witness up, and waits until it votes.
    ///
    /// # Errors
    /// If a step fails, or it does not vote in time.
    pub fn carry_out(&self) -> Result<(), CliError> {
        self.0.carry_out(&Host::real())?.map_or(Ok(()), |why| Err(CliError::Cluster(why)))
    }
}
