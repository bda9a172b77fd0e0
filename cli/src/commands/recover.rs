//! `pickbox recover`: for a cluster that has lost its majority for good.

use std::path::{Path, PathBuf};
use std::thread;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::ClusterVerdict;
use pickbox_base::exit::{AnyError, CliError, Exit};
use pickbox_base::installed;
use pickbox_base::installed::nodes::InstalledNode;
use pickbox_base::text::{output, subject};
use pickbox_client::ask::fetch_status;
use pickbox_daemon::one_start;
use pickbox_daemon::readmission::Readmission;
use pickbox_raft::disk::RealDisk;
use pickbox_raft::identity::Identity;
use pickbox_raft::join::{JoinError, SurveyError, dismiss, survey};
use pickbox_raft::keys::KeyRing;
use pickbox_raft::net::LogStatus as Standing;
use pickbox_raft::recover::Survivor;
use pickbox_raft_core::ids::{Index, LogPosition, NodeId, Term};
use pickbox_raft_core::members::{Member, Members};
use pickbox_setup::NodeService;
use pickbox_store::engine::{StateDir, open_index};
use pickbox_support::terminal::{shell_path, shell_word};
use serde_json::json;

/// Recover a cluster that has permanently lost its majority. Without --force-new-cluster, the command shows how up
/// to date this host is, and changes nothing. With it, this host becomes the only one in the cluster, so choose the
/// most up-to-date host. When run as root, the command stops and starts the service, and prints the line that adds
/// the next host or brings it back. The other hosts stop their services as soon as they reach this one. A daemon without a service must be stopped first.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "recover")]
pub(crate) struct RecoverArguments {
    /// the installed folder to recover: its name or its path (default: the folder that contains the working
    /// directory, or the only one of this host)
    #[argh(option, arg_name = "name")]
    folder: Option<String>,

    /// state directory of the stopped daemon, such as data/.node1.pickbox; overrides --folder
    #[argh(option)]
    state_dir: Option<PathBuf>,

    /// re-create the cluster with this host as the only one; changes that only the other hosts had are lost
    #[argh(switch)]
    force_new_cluster: bool,

    /// with --force-new-cluster: go on although the witness does not answer, because it is lost too. If it returns
    /// with the lost host, the two run the services again until one of them reaches this host
    #[argh(switch)]
    witness_lost: bool,

    /// print JSON
    #[argh(switch)]
    json: bool,
}

/// What is known about a member.
enum SurveyResult {
    /// It is this node.
    Here,
    /// It is this node, which a later epoch has stopped. Starting it would give no majority.
    SupersededHere,
    /// It runs.
    Runs(Standing),
    /// It does not answer, for this reason.
    Silent(String),
}

/// What to do.
#[derive(Debug, PartialEq, Eq)]
enum Advice {
    /// A majority of the voters is there: start this node.
    NotLost {
        /// Voters that are there, this node included.
        there: usize,
        /// All voters.
        voters: usize,
    },
    /// This other node has more entries.
    Other(String),
    /// This other node is of a later epoch: the cluster was founded anew already.
    Rejoin(String),
    /// Found the cluster anew here.
    Here,
}

/// The error if nothing selects one of these nodes. The command never guesses, since it can discard changes.
fn no_node(installed: &[InstalledNode]) -> CliError {
    let command =
        |node: &InstalledNode| format!("\n  pickbox recover --folder {}", shell_path(&node.folder));
    CliError::Usage(if installed.is_empty() {
        "No folder is set up on this host. Pass --state-dir with the state directory of the stopped daemon, such as \
         data/.node1.pickbox."
            .to_owned()
    } else {
        let commands: String = installed.iter().map(command).collect();
        format!("This host has several folders. Choose one:{commands}")
    })
}

pub(crate) fn run(arguments: &RecoverArguments) -> Result<Exit, CliError> {
    if arguments.witness_lost && !arguments.force_new_cluster {
        return Err(CliError::Usage("--witness-lost needs --force-new-cluster.".to_owned()));
    }
    let (state_dir, unit) = if let Some(state_dir) = &arguments.state_dir {
        (state_dir.clone(), None)
    } else {
        let node = installed::chosen_node(arguments.folder.as_deref())?;
        let node = node.ok_or_else(|| no_node(&installed::installed_nodes()))?;
        subject::set_folder(&node.folder);
        if let Some(service) = NodeService::of(&node) {
            return with_service(arguments, &node, &service);
        }
        (node.state_dir, Some(node.unit))
    };
    if let Some(Recreated { done, address }) = recover(arguments, &state_dir)?
        && !arguments.json
    {
        let start =
            unit.map_or("as usual".to_owned(), |unit| format!("with `systemctl start {unit}`"));
        let address = shell_word(&address);
        output::say(format_args!(
            "{done} Start it {start}. Then start each remaining daemon once with --join {address} --rejoin; a \
             daemon on another machine also needs --token-file with a token from `pickbox token create`. Their \
             folders are kept, and files that differ become conflict copies. `pickbox export NAME --lost` then has their \
             data of each service."
        ));
    }
    Ok(Exit::Ok)
}

/// The same for a node with a service, which is stopped meanwhile.
fn with_service(
    arguments: &RecoverArguments,
    node: &InstalledNode,
    service: &NodeService,
) -> Result<Exit, CliError> {
    // Stopping a node of a working cluster could take its majority away.
    let report = fetch_status(node.admin).ok();
    if report.is_some_and(|it| it.verdict != ClusterVerdict::NoQuorum && !it.is_excluded()) {
        return Err(CliError::Cluster(
            "The majority is not lost: the cluster has a leader. No recovery is needed.".to_owned(),
        ));
    }
    service.stop()?;
    // The recovery gives up root for good, but only in its own thread.
    let work = || {
        subject::set_folder(&node.folder);
        recover(arguments, &node.state_dir)
    };
    let result = thread::scope(|scope| scope.spawn(work).join());
    let result = result.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    let Ok(Some(Recreated { done, .. })) = result else {
        let resumed = service.resume();
        return result.and(resumed).map(|()| Exit::Ok);
    };
    output::say(done);
    let report = service.start()?;
    if !arguments.json {
        let next = service.command_for_next_host(&report).map_or_else(
            || {
                subject::advised(
                    "pass a token from `pickbox token create` to `pickbox setup` there.\n",
                )
            },
            |command| format!("run this there as root within an hour:\n\n  {command}\n\n"),
        );
        let text = format!("{} is running. To add a host, or to take one back, {next}", node.unit);
        output::show(text.as_bytes())?;
    }
    Ok(Exit::Ok)
}

/// A cluster that was re-created.
struct Recreated {
    /// The sentence that says so.
    done: String,
    /// The address of its only member.
    address: String,
}

/// Shows the state of a stopped node and its members, and re-creates the cluster if that is requested and right.
fn recover(arguments: &RecoverArguments, state_dir: &Path) -> Result<Option<Recreated>, CliError> {
    let survivor = open(state_dir)?;
    let (me, last) = (survivor.identity(), survivor.last());
    let keys = KeyRing::load_or_create(survivor.disk());
    let keys = keys.map_err(|error| CliError::Cluster(error.to_string()))?;
    let answer = |member: &Member| match (member.id == me.node, survivor.is_superseded()) {
        (true, true) => SurveyResult::SupersededHere,
        (true, false) => SurveyResult::Here,
        (false, _) => ask(member, me, &keys),
    };
    let answers: Vec<(&Member, SurveyResult)> =
        survivor.members().peers().map(|member| (member, answer(member))).collect();
    let mark =
        Readmission::load(survivor.disk()).map_err(|error| CliError::Cluster(error.to_string()))?;
    if let Some(mark) = &mark {
        output::say(format_args!(
            "Warning: the state of this host is marked as unreliable ({}), so it may lack changes that it \
             once confirmed. Recover from it only if no other host is left.",
            mark.why
        ));
    }
    let advice = advise(survivor.identity(), survivor.members(), last, &answers);
    let text = if arguments.json {
        in_json(&survivor, &answers, &advice)
    } else {
        in_words(&survivor, &answers)
    };
    output::show(text.as_bytes())?;
    if advice == Advice::Here {
        warn_of_later_entries(last, &answers);
    }
    match advice {
        Advice::NotLost { there, voters } => Err(CliError::Cluster(format!(
            "The majority is not lost: {there} of {voters} voting hosts are available, including this one. No \
             recovery is needed; start this daemon."
        ))),
        Advice::Rejoin(name) => Err(CliError::Cluster(format!(
            "The cluster was already re-created, and {name} is a member of it. Run `pickbox setup FOLDER \
             --token-file FILE` here with a token from there. Without a service, start this daemon once with \
             --rejoin and --join with the address of {name}. To go on with the data of this host instead, stop each \
             service of that cluster with `pickbox service stop NAME` there, stop its daemons, and run this command again."
        ))),
        Advice::Other(name) => Err(CliError::Cluster(format!(
            "{name} has changes that this host lacks. Run `pickbox recover` there."
        ))),
        Advice::Here if arguments.force_new_cluster => {
            dismiss_witnesses(&survivor, &keys, arguments)?;
            found_anew(survivor).map(Some)
        }
        Advice::Here => {
            output::say(
                "Nothing was changed. To re-create the cluster from this host, run this command again with \
                 --force-new-cluster. Do so only if the unreachable hosts are permanently lost, or are \
                 stopped and less up to date (`pickbox recover` there shows it: compare TERM, then LAST). \
                 Changes that only they have will be lost.",
            );
            Ok(None)
        }
    }
}

fn open(state_dir: &Path) -> Result<Survivor<RealDisk>, CliError> {
    let disk = pickbox_daemon::open_stopped(state_dir)?;
    let survivor = Survivor::open(disk).map_err(|error| {
        CliError::Cluster(format!("The state at {} cannot be used: {error}.", state_dir.display()))
    })?;
    let me = survivor.identity().node;
    if survivor.members().peers().all(|member| member.id != me) {
        return Err(CliError::Cluster(format!(
            "{} is not a member of the cluster: it was removed, or never finished joining. Run the recovery \
             on another host.",
            survivor.identity().name
        )));
    }
    let cannot = |error: AnyError| {
        CliError::Cluster(format!("The index at {} cannot be read: {error}.", state_dir.display()))
    };
    let state = StateDir::open(state_dir.to_owned()).map_err(|error| cannot(error.into()))?;
    match open_index(&state) {
        Ok((_, position)) if position.applied.index > survivor.last().index => {
            Err(CliError::Cluster(format!(
                "The replicated log at {} is incomplete: it ends at entry {}, but entry {} was already \
                 applied. Run the recovery on another host.",
                state_dir.display(),
                survivor.last().index,
                position.applied.index
            )))
        }
        Ok(_) => Ok(survivor),
        Err(error) => Err(cannot(error.into())),
    }
}

fn ask(member: &Member, me: &Identity, keys: &KeyRing) -> SurveyResult {
    match survey(member, me, keys) {
        Ok(standing) => SurveyResult::Runs(standing),
        Err(error) => SurveyResult::Silent(error.to_string()),
    }
}

/// Decides from the log of this node, and from what the others say about theirs.
fn advise(
    me: &Identity,
    members: &Members,
    last: LogPosition,
    answers: &[(&Member, SurveyResult)],
) -> Advice {
    let later = answers.iter().find_map(|(_, answer)| match answer {
        SurveyResult::Runs(standing)
            if standing.cluster == me.cluster && standing.epoch > me.epoch =>
        {
            Some(standing.name.clone())
        }
        _ => None,
    });
    if let Some(name) = later {
        return Advice::Rejoin(name);
    }
    // Another node, or another cluster, may have this address by now.
    let is_it = |standing: &Standing, id: NodeId| {
        (standing.cluster, standing.epoch, standing.node) == (me.cluster, me.epoch, id)
    };
    let is_there = |id: NodeId| {
        answers.iter().any(|(member, answer)| {
            member.id == id
                && match answer {
                    SurveyResult::Here => true,
                    SurveyResult::Runs(standing) => is_it(standing, id) && helps(standing, last),
                    SurveyResult::SupersededHere | SurveyResult::Silent(_) => false,
                }
        })
    };
    let voters = members.voters().count();
    let there = members.voters().filter(|id| is_there(*id)).count();
    if members.has_majority(is_there) {
        return Advice::NotLost { there, voters };
    }
    // A witness has no files to recover from.
    let others = answers.iter().filter_map(|(member, answer)| match answer {
        SurveyResult::Runs(standing) if is_it(standing, member.id) && !member.id.is_witness() => {
            Some(standing)
        }
        _ => None,
    });
    match others.max_by_key(|standing| order(standing.last)) {
        Some(other) if order(other.last) > order(last) => Advice::Other(other.name.clone()),
        _ => Advice::Here,
    }
}

/// The key by which elections compare the ends of logs.
const fn order(at: LogPosition) -> (Term, Index) {
    (at.term, at.index)
}

/// Whether a member that answers counts for a majority with the server whose log ends at `last`.
fn helps(member: &Standing, last: LogPosition) -> bool {
    // A member names no term if it refuses this server, or if a later epoch has stopped it.
    let takes_part = member.term > Term::ZERO;
    // A server that is ahead can lead. A witness cannot, and votes for nobody who is behind it.
    let is_in_the_way = member.node.is_witness() && order(member.last) > order(last);
    (takes_part && !is_in_the_way) || member.leader.is_some()
}

/// Says so if the witness has entries that this server lacks: the other server went on alone.
fn warn_of_later_entries(last: LogPosition, answers: &[(&Member, SurveyResult)]) {
    for (member, answer) in answers.iter().filter(|(member, _)| member.id.is_witness()) {
        if let SurveyResult::Runs(standing) = answer
            && order(standing.last) > order(last)
        {
            output::say(format_args!(
                "Warning: the other host went on without this one, up to entry {} according to the witness {}. Only \
                 that host has those changes, and a recovery here loses them. If it can be started, do that instead.",
                standing.last.index, member.name
            ));
        }
    }
}

/// Makes the witness leave the former cluster, before anything changes here. Otherwise the lost server could return, be
/// a majority with it, and run the services a second time.
fn dismiss_witnesses(
    survivor: &Survivor<RealDisk>,
    keys: &KeyRing,
    arguments: &RecoverArguments,
) -> Result<(), CliError> {
    for witness in survivor.members().peers().filter(|member| member.id.is_witness()) {
        let name = &witness.name;
        let text = match dismiss(witness, survivor.identity(), keys) {
            Ok(()) => continue,
            // A witness that answers is not lost, whatever the flag says.
            Err(SurveyError::Refused(JoinError::Refused { reason, .. })) => format!(
                "The witness {name} refuses to leave the cluster: {reason}. Nothing was changed. Check whether the \
                 other host runs, or was recovered already. If neither is so, stop the witness, delete its state \
                 directory, and run this command with --witness-lost."
            ),
            Err(_) if arguments.witness_lost => {
                output::say(format_args!(
                    "The witness {name} was not told of the recovery. If it returns, it stops voting as soon as it \
                     reaches this host."
                ));
                continue;
            }
            Err(error) => format!(
                "The witness {name} at {} cannot be reached ({error}), so nothing was changed. It must leave the \
                 former cluster first: otherwise it could form a second cluster with the lost host, and services \
                 would run twice. Start it, and run this command again. If it is permanently lost, or its state \
                 directory was deleted, add --witness-lost.",
                witness.address
            ),
        };
        return Err(CliError::Cluster(text));
    }
    Ok(())
}

fn found_anew(survivor: Survivor<RealDisk>) -> Result<Recreated, CliError> {
    let (me, members) = (survivor.identity().node, survivor.members());
    let name = survivor.identity().name.clone();
    let listed = members.peers().find(|member| member.id == me);
    let address = listed.map_or_default(|member| member.address.clone());
    let witness = members.peers().find(|member| member.id.is_witness());
    let of_witness = witness.map(|Member { name, .. }| {
        format!(" The witness {name} needs a new token, from `pickbox token create --witness --node {name}` once this host runs.")
    });
    let disk = survivor.disk().clone();
    let founded = survivor.found_anew(&address).map_err(AnyError::from);
    let founded = founded.and_then(|epoch| Readmission::unmark(&disk).map(|()| epoch));
    let founded = founded.and_then(|epoch| one_start::drop_left_token(&disk).map(|()| epoch));
    let epoch = founded.map_err(|error| {
        CliError::Cluster(format!(
            "The recovery did not finish: {error}. Run this command again before you start {name}."
        ))
    })?;
    let done = format!(
        "{name} is now the only host of the cluster (epoch {epoch}). Mirrors keep the files that only they have in `recovered` of their work directories."
    ) + &of_witness.unwrap_or_default();
    Ok(Recreated { done, address })
}

fn in_words(survivor: &Survivor<RealDisk>, answers: &[(&Member, SurveyResult)]) -> String {
    let (identity, last) = (survivor.identity(), survivor.last());
    let mut rows = vec![
        ["NODE", "NUMBER", "ROLE", "ADDRESS", "LAST", "TERM", "STATE"].map(str::to_owned).to_vec(),
    ];
    for (member, answer) in answers {
        let role = match member.role {
            _ if member.id.is_witness() => "witness",
            role if role.is_voter() => "voter",
            _ => "learner",
        };
        let (at, state) = match answer {
            SurveyResult::Here => (Some(last), "stopped (this host)".to_owned()),
            SurveyResult::SupersededHere => {
                (Some(last), "left behind by a recovery (this host)".to_owned())
            }
            SurveyResult::Runs(standing) if standing.node == member.id => {
                let leads =
                    standing.leader.map_or("no leader".to_owned(), |id| format!("leader is {id}"));
                (Some(standing.last), format!("running, {leads}"))
            }
            SurveyResult::Runs(standing) => {
                (None, format!("another host, {}, has this address", standing.name))
            }
            SurveyResult::Silent(reason) => (None, format!("unreachable: {reason}")),
        };
        let cell = |number: Option<u64>| number.map_or("?".to_owned(), |number| number.to_string());
        rows.push(vec![
            member.name.clone(),
            member.id.unmarked().to_string(),
            role.to_owned(),
            member.address.clone(),
            cell(at.map(|at| at.index.get())),
            cell(at.map(|at| at.term.get())),
            state,
        ]);
    }
    format!(
        "{} of cluster {}, epoch {}\n{}",
        identity.name,
        identity.cluster,
        identity.epoch,
        output::table(&rows)
    )
}

fn in_json(
    survivor: &Survivor<RealDisk>,
    answers: &[(&Member, SurveyResult)],
    advice: &Advice,
) -> String {
    let position = |at: LogPosition| json!({ "index": at.index.get(), "term": at.term.get() });
    let members: Vec<_> = answers
        .iter()
        .map(|(member, answer)| {
            let (state, last) = match answer {
                SurveyResult::Here | SurveyResult::SupersededHere => {
                    ("here", Some(position(survivor.last())))
                }
                SurveyResult::Runs(standing) if standing.node == member.id => {
                    ("runs", Some(position(standing.last)))
                }
                SurveyResult::Runs(_) => ("another", None),
                SurveyResult::Silent(_) => ("silent", None),
            };
            json!({
                "node_id": member.name,
                "number": member.id.unmarked().get(),
                "voter": member.role.is_voter(),
                "witness": member.id.is_witness(),
                "address": member.address,
                "state": state,
                "last": last,
            })
        })
        .collect();
    let advice = match advice {
        Advice::NotLost { .. } => "start",
        Advice::Other(_) => "other",
        Advice::Rejoin(_) => "rejoin",
        Advice::Here => "here",
    };
    let identity = survivor.identity();
    let report = json!({
        "node_id": identity.name,
        "cluster_id": identity.cluster.to_string(),
        "epoch": identity.epoch.get(),
        "members": members,
        "advice": advice,
    });
    format!("{report}\n")
}

#[cfg(test)]
mod tests {
    use pickbox_base::installed::instance::Instance;
    use pickbox_raft_core::ids::{ClusterId, Epoch};
    use pickbox_raft_core::members::MemberRole;

    use super::*;

    fn installed_node(name: Option<&str>, folder: &str) -> InstalledNode {
        let instance = Instance::parse(name).unwrap();
        InstalledNode {
            name: name.map(str::to_owned),
            folder: folder.into(),
            state_dir: instance.state(),
            settings: instance.settings(),
            admin: ([127, 0, 0, 1], 9001).into(),
            socket: None,
            unit: instance.unit(),
        }
    }

    fn member(id: u64) -> Member {
        let (name, address) = (format!("node{id}"), format!("127.0.0.1:{}", 8000 + id));
        Member { id: NodeId::new(id), name, address, role: MemberRole::Voter, key: None }
    }

    fn at(term: u64, index: u64) -> LogPosition {
        LogPosition { index: Index::new(index), term: Term::new(term) }
    }

    fn runs(id: u64, last: LogPosition) -> SurveyResult {
        SurveyResult::Runs(Standing {
            cluster: ClusterId::default(),
            epoch: Epoch::ZERO,
            node: NodeId::new(id),
            name: format!("node{id}"),
            term: last.term,
            last,
            commit: last.index,
            leader: None,
        })
    }

    #[test]
    fn of_several_folders_none_is_guessed() {
        let nodes = [(None, "/srv/a"), (Some("b"), "/srv/b c")];
        let text = no_node(&nodes.map(|(name, folder)| installed_node(name, folder))).to_string();
        assert!(text.ends_with("--folder /srv/a\n  pickbox recover --folder '/srv/b c'"), "{text}");
        assert!(no_node(&[]).to_string().contains("--state-dir"));
    }

    #[test]
    fn a_witness_counts_only_if_it_would_help_and_is_never_the_survivor() {
        let me = Identity {
            cluster: ClusterId::default(),
            epoch: Epoch::ZERO,
            node: NodeId::new(1),
            name: "node1".to_owned(),
        };
        let id = NodeId::new(3).as_witness();
        let all = vec![member(1), member(2), Member { id, ..member(3) }];
        let members =
            Members { members: all.clone(), next_id: NodeId::new(4), ..Members::default() };
        let advice = |last, leader| {
            let SurveyResult::Runs(standing) = runs(id.get(), last) else { unreachable!() };
            let witness = SurveyResult::Runs(Standing { leader, ..standing });
            let answers = [SurveyResult::Here, SurveyResult::Silent(String::new()), witness];
            advise(&me, &members, at(3, 10), &all.iter().zip(answers).collect::<Vec<_>>())
        };
        let not_lost = Advice::NotLost { there: 2, voters: 3 };
        assert_eq!(advice(at(3, 10), None), not_lost);
        assert_eq!(advice(at(2, 99), None), not_lost);
        assert_eq!(advice(at(3, 11), Some(NodeId::new(2))), not_lost);
        assert_eq!(advice(at(3, 11), None), Advice::Here);
        assert_eq!(advice(at(4, 1), None), Advice::Here);
        assert_eq!(advice(at(0, 0), None), Advice::Here, "it refuses this server");
    }

    #[test]
    fn hosts_that_a_later_epoch_has_stopped_are_no_majority() {
        let me = Identity {
            cluster: ClusterId::default(),
            epoch: Epoch::ZERO,
            node: NodeId::new(1),
            name: "node1".to_owned(),
        };
        let all: Vec<Member> = (1..=3).map(member).collect();
        let members =
            Members { members: all.clone(), next_id: NodeId::new(4), ..Members::default() };
        let advice = |here, term, last| {
            let SurveyResult::Runs(standing) = runs(2, last) else { unreachable!() };
            let other = SurveyResult::Runs(Standing { term: Term::new(term), ..standing });
            let answers = [here, other, SurveyResult::Silent(String::new())];
            advise(&me, &members, at(3, 10), &all.iter().zip(answers).collect::<Vec<_>>())
        };
        assert_eq!(advice(SurveyResult::SupersededHere, 3, at(3, 10)), Advice::Here);
        assert_eq!(advice(SurveyResult::Here, 0, at(3, 10)), Advice::Here);
        assert_eq!(advice(SurveyResult::Here, 0, at(3, 11)), Advice::Other("node2".into()));
    }

    /// The right survivor is the one with the highest last term, then index; with a majority there
    /// is nothing to recover.
    #[test]
    fn the_furthest_survivor_is_the_right_one() {
        let me = Identity {
            cluster: ClusterId::default(),
            epoch: Epoch::ZERO,
            node: NodeId::new(1),
            name: "node1".to_owned(),
        };
        let silent = || SurveyResult::Silent("connection refused".to_owned());
        let all: Vec<Member> = (1..=5).map(member).collect();
        let members =
            Members { members: all.clone(), next_id: NodeId::new(6), ..Members::default() };
        let advice = |others: [SurveyResult; 4]| {
            let answers =
                all.iter().zip([SurveyResult::Here].into_iter().chain(others)).collect::<Vec<_>>();
            advise(&me, &members, at(3, 10), &answers)
        };
        assert_eq!(advice([silent(), silent(), silent(), silent()]), Advice::Here);
        let behind = runs(2, at(2, 99));
        assert_eq!(advice([behind, silent(), silent(), silent()]), Advice::Here);
        let ahead = runs(3, at(3, 11));
        assert_eq!(advice([silent(), ahead, silent(), silent()]), Advice::Other("node3".into()));
        let two = advice([runs(2, at(1, 1)), runs(3, at(9, 9)), silent(), silent()]);
        assert_eq!(two, Advice::NotLost { there: 3, voters: 5 });
        // Somebody else at a member's address says nothing about that member.
        let strangers = advice([runs(9, at(9, 9)), runs(8, at(9, 9)), silent(), silent()]);
        assert_eq!(strangers, Advice::Here);
        let foreign = |cluster, epoch| match runs(2, at(9, 9)) {
            SurveyResult::Runs(standing) => {
                SurveyResult::Runs(Standing { cluster, epoch, ..standing })
            }
            other => other,
        };
        let other_cluster = foreign(ClusterId([1; 16]), Epoch::ZERO);
        assert_eq!(advice([other_cluster, silent(), silent(), silent()]), Advice::Here);
        let later = foreign(ClusterId::default(), Epoch::new(1));
        assert_eq!(advice([later, silent(), silent(), silent()]), Advice::Rejoin("node2".into()));
    }
}
