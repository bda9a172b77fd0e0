//! The steps that set up a witness. Nothing is changed until they are carried out.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use pickbox_base::exit::CliError;
use pickbox_base::installed::instance::Instance;
use pickbox_base::installed::{nodes, undone};
use pickbox_base::settings::addresses::{parse_ip, parse_name};
use pickbox_base::settings::options::parse_node_id;
use pickbox_base::text::output::say;
use pickbox_client::ask::fetch_status;
use pickbox_raft::token::{Token, TokenKind};
use pickbox_support::clock;
use pickbox_support::terminal::shell_path;

use super::installed::InstalledWitness;
use super::state::{Condition, WitnessState};
use crate::host::{Host, IDENTITY};
use crate::ports::{self, PortOwners};
use crate::steps::{self, ServiceUser, SetupStep};
use crate::{SetupArguments, addresses, host_state, unit};

const TEMPLATE: &str = "pickbox-witness@.service";
/// The unit file, for hosts where it is not installed.
const SHIPPED: &str = include_str!("../../../../packaging/pickbox-witness@.service");
/// So many digits of its cluster's id are the name of a witness that was given none.
const NAME_DIGITS: usize = 8;
/// How long the command waits for the witness to vote.
const PATIENCE: Duration = Duration::from_mins(1);
/// How long its process may fail. The leader refuses it until it misses the machine that this one replaces.
const RESTARTS: Duration = Duration::from_secs(10);
const LOOK: Duration = Duration::from_millis(200);

/// The steps that set up a new witness, or bring a known one back.
#[derive(Debug)]
pub(crate) struct WitnessPlan {
    pub(crate) witness: InstalledWitness,
    pub(crate) steps: Vec<SetupStep>,
    is_new: bool,
}

impl WitnessPlan {
    /// `program` finds the program that the service is to run.
    pub(crate) fn new(
        host: &Host<'_>,
        arguments: &SetupArguments,
        token: Option<&Token>,
        program: impl FnOnce() -> Result<PathBuf, CliError>,
    ) -> Result<Self, CliError> {
        host_state::check(host)?;
        let all = InstalledWitness::all(host);
        let name = arguments.name.as_deref();
        let known = match token {
            Some(token) => of_token(host, &all, name, token)?,
            None => Some(select(&all, name, "")?),
        };
        let witness = match (known, token) {
            (None, Some(token)) => first(host, arguments, token)?,
            (known, _) => changed(host, arguments, known.ok_or_else(no_witness)?)?,
        };
        let state = WitnessState::read(host, &witness)?;
        // A witness that votes has no use for a token, so a repeated command changes nothing.
        let token = token.filter(|_| state.condition != Condition::Votes);
        let mut steps = Vec::new();
        steps.extend(token.map_or_default(|token| state_steps(host, &witness, token)));
        if known != Some(&witness) {
            steps.extend(unit_steps(host, &witness, &program()?));
        }
        let needs_start = !steps.is_empty() || !state.condition.is_running();
        steps.extend((!state.is_enabled).then(|| SetupStep::systemctl("enable", &witness.unit())));
        steps.extend(needs_start.then(|| SetupStep::systemctl("restart", &witness.unit())));
        Ok(Self { is_new: known.is_none(), witness, steps })
    }

    /// Carries out the steps, and waits until the witness votes. Returns why it does not, if it keeps trying.
    ///
    /// # Errors
    /// If a step fails, or the witness gives up.
    pub(crate) fn carry_out(&self, host: &Host<'_>) -> Result<Option<String>, CliError> {
        let witness = &self.witness;
        let changes = steps::carry_out(host, &self.steps)?;
        host.remove(&undone::mark(&witness.unit()));
        let state = await_vote(host, witness)?;
        let is_admitted = host.has(&witness.state_dir().join(IDENTITY));
        // A witness that keeps trying to join still needs its token.
        if state.condition != Condition::Starting {
            host.remove(&witness.token());
        }
        match state.condition {
            Condition::Votes => Ok(None),
            condition if condition.is_running() => Ok(Some(format!(
                "The witness does not vote yet: {}. It keeps trying. {} To give up, run `{} --undo`.",
                state.text,
                state.advice(witness),
                witness.setup_command()
            ))),
            _ => {
                let mut text = last_words(host, witness, &state);
                // The cluster lists a witness that it has admitted, so that one keeps its key.
                if self.is_new && !is_admitted {
                    changes.take_back(host);
                    text += "\nThe setup was rolled back.";
                }
                Err(CliError::Cluster(text))
            }
        }
    }
}

fn no_witness() -> CliError {
    CliError::Usage(
        "No witness is set up on this host. To set one up, run `pickbox token create --witness` on a server, and \
         `pickbox setup --witness --token-file -` here."
            .to_owned(),
    )
}

/// The witness with this name, or else the only one. `flags` end the commands that the error offers.
pub(super) fn select<'a>(
    all: &'a [InstalledWitness],
    name: Option<&str>,
    flags: &str,
) -> Result<&'a InstalledWitness, CliError> {
    let meant: Vec<_> = all.iter().filter(|it| name.is_none_or(|name| it.name == name)).collect();
    let why = match meant.as_slice() {
        [only] => return Ok(only),
        [] if all.is_empty() => return Err(no_witness()),
        [] => "No witness of this host has that name. These are set up",
        _ => "This host has several witnesses. Pass the name of one",
    };
    let line = |it: &InstalledWitness| {
        format!("\n  {}{flags}    # port {}, cluster {}", it.setup_command(), it.port, it.cluster)
    };
    Err(CliError::Usage(format!("{why}:{}", all.iter().map(line).collect::<String>())))
}

/// The witness that this host already has for a token's cluster. Refuses a token that it cannot use.
fn of_token<'a>(
    host: &Host<'_>,
    all: &'a [InstalledWitness],
    name: Option<&str>,
    token: &Token,
) -> Result<Option<&'a InstalledWitness>, CliError> {
    let cluster = token.cluster.to_string();
    let known = all.iter().find(|it| it.cluster == cluster);
    let is_server = |node: &nodes::InstalledNode| {
        fetch_status(node.admin).is_ok_and(|it| it.cluster_id == cluster && !it.is_excluded())
    };
    let text = if token.kind() != TokenKind::Witness {
        let kind = if token.kind() == TokenKind::Mirror { "a mirror" } else { "a server" };
        format!(
            "This token is for {kind}, not for a witness. Run `pickbox token create --witness` on a server, and pass \
             that token. Or, to set up {kind}, pass its directory in place of --witness."
        )
    } else if let Some(node) = nodes::find(host).into_iter().find(is_server) {
        format!(
            "This host is a server of that cluster (it has {}), so a witness here would fail together with it. Run \
             this command on a third machine.",
            shell_path(&node.folder)
        )
    } else if let Some(known) = known.filter(|it| name.is_some_and(|name| it.name != name)) {
        format!(
            "This host has a witness for that cluster already, {}. Leave --name out.",
            known.unit()
        )
    } else {
        return Ok(known);
    };
    Err(CliError::Usage(text))
}

/// Chooses the names and the address of a new witness.
fn first(
    host: &Host<'_>,
    arguments: &SetupArguments,
    token: &Token,
) -> Result<InstalledWitness, CliError> {
    let cluster = token.cluster.to_string();
    let name =
        arguments.name.clone().unwrap_or_else(|| cluster.chars().take(NAME_DIGITS).collect());
    Instance::parse(Some(&name))?;
    // Its state has the votes of another cluster.
    if let Some(other) = InstalledWitness::all(host).iter().find(|it| it.name == name) {
        return Err(CliError::Usage(format!(
            "The witness of cluster {} has the name {name} already. Pass --name with another one.",
            other.cluster
        )));
    }
    let server = token.address.parse::<SocketAddr>().ok().map(|it| it.ip());
    let (own_host, is_behind_nat) = address(host, arguments.host.as_deref(), server)?;
    // With the same port on all hosts, each firewall needs only one rule.
    let usual = token.address.rsplit(':').next().and_then(|it| it.parse().ok());
    let usual = usual.unwrap_or(ports::PORT_DEFAULT);
    Ok(InstalledWitness {
        node_id: parse_node_id(arguments.node_id.as_deref())?.as_str().to_owned(),
        host: own_host,
        is_behind_nat,
        port: ports::choose_one(arguments.port, usual, &taken_ports(host)?)?,
        name,
        cluster,
    })
}

/// A known witness with the flags of the command line.
fn changed(
    host: &Host<'_>,
    arguments: &SetupArguments,
    known: &InstalledWitness,
) -> Result<InstalledWitness, CliError> {
    let mut witness = known.clone();
    if let Some(name) = &arguments.node_id {
        parse_node_id(Some(name))?.as_str().clone_into(&mut witness.node_id);
    }
    if witness.node_id != known.node_id && host.has(&known.state_dir().join(IDENTITY)) {
        return Err(CliError::Usage(format!(
            "The cluster knows this witness as {0}. To rename it, run `pickbox member remove {0}` on a server and `{1} \
             --undo` here, delete {2}, and run this command with a new token.",
            known.node_id,
            known.setup_command(),
            known.state_dir().display()
        )));
    }
    if let Some(said) = &arguments.host {
        (witness.host, witness.is_behind_nat) = address(host, Some(said), None)?;
    }
    if let Some(port) = arguments.port.filter(|port| *port != known.port) {
        witness.port = ports::choose_one(Some(port), known.port, &taken_ports(host)?)?;
    }
    Ok(witness)
}

/// The host name or IP address for the servers, and whether that belongs to a router. A witness often runs at another
/// provider, whose machines do not have their public address themselves.
fn address(
    host: &Host<'_>,
    said: Option<&str>,
    server: Option<IpAddr>,
) -> Result<(String, bool), CliError> {
    if let Some(name) = said.and_then(parse_name) {
        return Ok((name, false));
    }
    match (addresses::choose(said, &addresses::read(host), server), said.and_then(parse_ip)) {
        (Ok(own), _) if !own.is_unspecified() => Ok((own.to_string(), false)),
        (_, Some(other)) if !other.is_unspecified() && !other.is_multicast() => {
            Ok((other.to_string(), true))
        }
        (Err(error), None) => Err(error),
        _ => Err(CliError::Usage(
            "--host needs the one address at which the servers reach this host, such as 10.0.0.9."
                .to_owned(),
        )),
    }
}

/// The ports in use, and those of stopped nodes and witnesses.
fn taken_ports(host: &Host<'_>) -> Result<PortOwners, CliError> {
    let mut taken: PortOwners =
        ports::in_use(host).into_iter().map(|port| (port, "another program".to_owned())).collect();
    for node in host_state::nodes(host)? {
        let dashboard = node.options.dashboard.map(|it| it.number);
        let own = ports::of(&node.options).into_iter().chain(dashboard);
        taken.extend(own.map(|port| (port, node.instance.unit())));
    }
    taken.extend(InstalledWitness::all(host).iter().map(|it| (it.port, it.unit())));
    Ok(taken)
}

/// The steps that hand a token to the witness.
fn state_steps(host: &Host<'_>, witness: &InstalledWitness, token: &Token) -> Vec<SetupStep> {
    let owner = ServiceUser::Witness;
    let mut steps = Vec::new();
    steps.extend(steps::user_named(host, owner).is_none().then_some(SetupStep::MakeWitnessUser));
    steps.push(SetupStep::MakeState { path: witness.state_dir(), owner });
    steps.push(SetupStep::WriteToken { path: witness.token(), owner, token: token.clone() });
    steps
}

/// The steps that give the service its command line.
fn unit_steps(host: &Host<'_>, witness: &InstalledWitness, program: &Path) -> Vec<SetupStep> {
    let mut steps = Vec::from_iter(unit::missing_template(host, TEMPLATE, SHIPPED));
    steps.push(SetupStep::Write { path: witness.drop_in(), text: witness.settings(program) });
    steps.push(SetupStep::systemctl("daemon-reload", ""));
    steps
}

/// Returns the state in which the witness votes, has given up, or has used up the patience.
fn await_vote(host: &Host<'_>, witness: &InstalledWitness) -> Result<WitnessState, CliError> {
    let begun = clock::now();
    let mut said = String::new();
    loop {
        let state = WitnessState::read(host, witness)?;
        let patience = match state.condition {
            Condition::Failed => RESTARTS,
            Condition::Starting | Condition::CatchingUp | Condition::NoLeader => PATIENCE,
            Condition::Votes | Condition::Out | Condition::Stopped | Condition::Undone => {
                Duration::ZERO
            }
        };
        if clock::now() >= begun + patience {
            return Ok(state);
        }
        if state.text != said {
            say(format_args!("waiting: {}", state.text));
            said = state.text;
        }
        std::thread::sleep(LOOK);
    }
}

/// Why a witness has given up: what it has said, or else the end of its log.
fn last_words(host: &Host<'_>, witness: &InstalledWitness, state: &WitnessState) -> String {
    if state.condition == Condition::Out {
        return format!("The witness {}.", state.text);
    }
    let unit = witness.unit();
    format!("{unit} exited. The last lines of its log:\n{}", unit::last_lines(host, &unit))
}
