//! `pickbox member`: lists the members, and changes them or the leader.

use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::client::Target;
use pickbox_admin::status::{MemberReport, MemberRole, Role};
use pickbox_admin::{Code, StatusReport};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{say, show, show_json, table};
use pickbox_client::ask::{self, Output};
use pickbox_client::{Session, SharedFlags, StatusPoll};
use pickbox_provision::service::{Departure, before_departure};
use pickbox_support::clock;
use pickbox_support::terminal::shell_path;
use serde::Serialize;

use crate::shared::request_word::one_word;

/// How long to wait for a member that makes no progress.
const STANDSTILL: Duration = Duration::from_mins(1);
/// Shortest time between two messages about progress.
const TELL: Duration = Duration::from_secs(1);

/// List, add or remove the hosts of a cluster. A host that votes (`voter`) counts towards the majority that must
/// store each change. A host that does not vote (`learner`) has all files and can change them too. A `witness`
/// only votes: it has no files, and never leads.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "member")]
pub(crate) struct MemberArguments {
    #[argh(subcommand)]
    action: MemberAction,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum MemberAction {
    List(List),
    Add(Add),
    Remove(Remove),
    Replace(Replace),
    Promote(Promote),
    Demote(Demote),
    Move(Move),
    Transfer(Transfer),
    RotateKey(RotateKey),
}

/// List the hosts with their roles, addresses and progress.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "list")]
struct List {}

/// Register a new host. It takes part once you start its daemon with --join, and votes once it has caught up.
/// `pickbox setup` with a token does all of this for you.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "add")]
struct Add {
    /// the name of the new host (its --node-id)
    #[argh(positional)]
    name: String,

    /// where the other hosts will reach the new host, HOST:PORT
    #[argh(positional)]
    address: String,

    /// add it as a host that never votes
    #[argh(switch)]
    learner: bool,

    /// wait until the host votes, and show its progress
    #[argh(switch)]
    wait: bool,
}

/// Remove a host from the cluster. The files in that host's folder stay. If the host answers, its services
/// move to standbys and its pending changes are fetched first; if that fails, it is not removed. To retire the last
/// host, run only `pickbox setup --undo`.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "remove")]
struct Remove {
    /// the name of the host
    #[argh(positional)]
    name: String,

    /// ask the host nothing, as after a break-in; changes that it has not sent stay on its disk only
    #[argh(switch)]
    force: bool,
}

/// Replace a host with a new one. The old host is removed as soon as the new one votes.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "replace")]
struct Replace {
    /// the name of the host to remove
    #[argh(positional)]
    old: String,

    /// the name of the new host
    #[argh(option)]
    node_id: String,

    /// where the other hosts will reach the new host, HOST:PORT
    #[argh(option)]
    node_addr: String,

    /// wait until the host votes, and show its progress
    #[argh(switch)]
    wait: bool,
}

/// Let a host vote, so that it counts towards the majority.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "promote")]
struct Promote {
    /// the name of the host
    #[argh(positional)]
    name: String,

    /// wait until the host votes, and show its progress
    #[argh(switch)]
    wait: bool,
}

/// Stop a host from voting, so that it does not count towards the majority.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "demote")]
struct Demote {
    /// the name of the host
    #[argh(positional)]
    name: String,
}

/// Change the address of a host. This is seldom needed: a daemon that starts on another port tells the other hosts
/// itself.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "move")]
struct Move {
    /// the name of the host
    #[argh(positional)]
    name: String,

    /// where the other hosts reach it now, HOST:PORT
    #[argh(positional)]
    address: String,
}

/// Make another host the leader. The leader is the host that puts all changes in order.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "transfer")]
struct Transfer {
    /// the new leader (default: the most up-to-date host that votes)
    #[argh(positional)]
    name: Option<String>,
}

/// Give this host a new key, and revoke its old one. If the command is interrupted, run it again.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rotate-key")]
struct RotateKey {
    /// change the key even while some hosts are offline; they learn the new key when they return, unless all other
    /// keys have changed by then too
    #[argh(switch)]
    anyway: bool,
}

pub(crate) fn run(arguments: &MemberArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let session = Session::open(shared, &[])?;
    let (target, output) = (session.target().clone(), shared.output());
    let change = |command: &str, words: &[&String], awaited: Option<&String>| {
        MemberCommand::new(command, words, target.clone(), output)?.send(awaited)
    };
    // A node that removes itself may not answer afterwards.
    let is_named = !shared.json && !matches!(arguments.action, MemberAction::List(_));
    // But the name may come from the status, for which all members are asked.
    let is_forced = matches!(arguments.action, MemberAction::Remove(Remove { force: true, .. }));
    let folder = (is_named && !is_forced).then(|| session.folder_name());
    let exit = match &arguments.action {
        MemberAction::List(_) => list(target, output),
        MemberAction::Add(Add { name, address, learner, wait }) => {
            let command = if *learner { "ADD_LEARNER" } else { "ADD_VOTER" };
            change(command, &[name, address], (*wait && !*learner).then_some(name))
        }
        MemberAction::Remove(Remove { name, force: false }) => {
            refuse_last(&session, name)?;
            before_departure(&target, one_word(name)?, Departure::Removed)?;
            let words = without_witness_words(&session.status()?.members, name);
            change("REMOVE", &[name], None).inspect(|_| words.iter().for_each(say))
        }
        MemberAction::Remove(Remove { name, force: true }) => expel(name, target, output),
        MemberAction::Replace(Replace { old, node_id, node_addr, wait }) => {
            before_departure(&target, one_word(old)?, Departure::Replaced)?;
            change("REPLACE", &[old, node_id, node_addr], wait.then_some(node_id))
        }
        MemberAction::Promote(Promote { name, wait }) => {
            change("PROMOTE", &[name], wait.then_some(name))
        }
        MemberAction::Demote(Demote { name }) => {
            before_departure(&target, one_word(name)?, Departure::Demoted)?;
            change("DEMOTE", &[name], None)
        }
        MemberAction::Move(Move { name, address }) => change("MOVE", &[name, address], None),
        MemberAction::Transfer(Transfer { name }) => transfer(name.as_deref(), target, output),
        MemberAction::RotateKey(RotateKey { anyway }) => {
            rotate_key(if *anyway { "ROTATE_KEY anyway" } else { "ROTATE_KEY" }, target, output)
        }
    }?;
    if is_named {
        let folder = folder.unwrap_or_else(|| session.folder_name());
        say(format_args!("This changed the cluster that replicates {folder}."));
    }
    Ok(exit)
}

/// Removes a member without a request to it, so that no answer of an intruder counts.
fn expel(name: &String, target: Target, output: Output) -> Result<Exit, CliError> {
    let members: Vec<MemberReport> = ask::parse(&ask::ask(&target, "LOCAL MEMBERS json")?)?;
    let exit =
        MemberCommand::new("REMOVE", &[name, &"force".to_owned()], target, output)?.send(None)?;
    without_witness_words(&members, name).iter().for_each(say);
    if members.iter().any(|it| it.node_id == *name && !it.is_witness()) {
        say(format_args!(
            "Changes that {name} has not sent stay on its disk only. If it runs a service, a standby takes over when \
             its lock has expired."
        ));
    }
    Ok(exit)
}

/// The log cannot record that no member is left, so the last one is retired by stopping it.
fn refuse_last(session: &Session, name: &str) -> Result<(), CliError> {
    let status = session.status()?;
    if status.node_id != name || !status.servers().map(|it| &it.node_id).eq([name]) {
        return Ok(());
    }
    let folder = session.folder().map_or("FOLDER".to_owned(), shell_path);
    let text = format!(
        "{name} is the last host, which needs no removal, so nothing was changed. To retire it, run `pickbox setup \
         {folder} --undo` on {name}, or stop its daemon if you started that yourself. Its files stay"
    );
    Err(CliError::Refused { code: Code::LastVoter, text })
}

/// What the removal of this member means, if it is the witness.
fn without_witness_words(members: &[MemberReport], name: &str) -> Option<String> {
    let servers = members.iter().filter(|it| !it.is_witness() && it.role == MemberRole::Voter);
    let is_witness = members.iter().any(|it| it.is_witness() && it.node_id == name);
    (is_witness && servers.count() == 2).then(|| {
        format!(
            "Warning: {name} was the witness. Both servers are now needed for a majority, so replication and all \
             services stop if either one fails. To add a witness again, run `pickbox token create --witness`."
        )
    })
}

fn list(target: Target, output: Output) -> Result<Exit, CliError> {
    let answer = ask::ask(target, "MEMBERS json")?;
    let members: Vec<MemberReport> = ask::parse(&answer)?;
    match output {
        Output::Json => show(format!("{answer}\n").as_bytes())?,
        Output::People => show(member_table(&members).as_bytes())?,
    }
    Ok(Exit::Ok)
}

fn member_table(members: &[MemberReport]) -> String {
    let head = [
        "NODE", "NUMBER", "ROLE", "ADDRESS", "REACHED", "LEADS", "IN LOG", "APPLIED", "PLACED",
        "KEY",
    ];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    let yes = |is_so: bool| if is_so { "yes" } else { "no" }.to_owned();
    let known =
        |index: Option<u64>| index.map_or_else(|| "-".to_owned(), |index| index.to_string());
    for member in members {
        rows.push(vec![
            member.node_id.clone(),
            member.shown_number().to_string(),
            role_words(member, members),
            member.address.clone(),
            yes(member.connected),
            yes(member.leads),
            known(member.matched),
            known(member.applied),
            known(member.placed),
            member.key.clone().unwrap_or_else(|| "-".to_owned()),
        ]);
    }
    table(&rows)
}

fn role_words(member: &MemberReport, members: &[MemberReport]) -> String {
    let role = member.role_words();
    let Some(number) = member.replaces else { return role };
    match members.iter().find(|other| other.shown_number() == number) {
        Some(other) => format!("{role} for {}", other.node_id),
        None => format!("{role}, was {number}"),
    }
}

/// A request to change the members.
struct MemberCommand {
    line: String,
    target: Target,
    output: Output,
}

/// The result of a change, for programs.
#[derive(Serialize)]
struct MemberChanged<'a> {
    number: u64,
    text: &'a str,
}

impl MemberCommand {
    fn new(
        command: &str,
        words: &[&String],
        target: Target,
        output: Output,
    ) -> Result<Self, CliError> {
        let mut line = command.to_owned();
        for word in words {
            line.push(' ');
            line.push_str(one_word(word)?);
        }
        Ok(Self { line, target, output })
    }

    /// Sends the request, waits until the member `awaited` votes if there is one, and prints the result.
    fn send(&self, awaited: Option<&String>) -> Result<Exit, CliError> {
        let answer = ask::ask_ok(&self.target, &self.line)?;
        let (number, text) = answer
            .strip_prefix("member ")
            .and_then(|rest| rest.split_once(": "))
            .and_then(|(number, text)| Some((number.parse::<u64>().ok()?, text)))
            .ok_or_else(|| CliError::Answer(answer.clone()))?;
        let text = match awaited {
            None => text,
            Some(name) => {
                say(format_args!("member {number}: {text}"));
                match await_settled(&self.target, name)? {
                    MemberRole::Voter => "it is a voter",
                    _ => "it is a learner, and does not vote",
                }
            }
        };
        match self.output {
            Output::Json => show_json(&MemberChanged { number, text })?,
            Output::People => show(format!("member {number}: {text}\n").as_bytes())?,
        }
        Ok(Exit::Ok)
    }
}

/// The leader, for programs.
#[derive(Serialize)]
struct Leads<'a> {
    leader_id: &'a str,
}

fn transfer(name: Option<&str>, target: Target, output: Output) -> Result<Exit, CliError> {
    let line = match name {
        Some(name) => format!("TRANSFER {}", one_word(name)?),
        None => "TRANSFER".to_owned(),
    };
    let answer = ask::ask_ok(target, &line)?;
    let leader_id =
        answer.strip_prefix("leader ").ok_or_else(|| CliError::Answer(answer.clone()))?;
    match output {
        Output::Json => show_json(&Leads { leader_id })?,
        Output::People => show(format!("{leader_id} is now the leader\n").as_bytes())?,
    }
    Ok(Exit::Ok)
}

/// The new key of a node, for programs.
#[derive(Serialize)]
struct Key<'a> {
    key: &'a str,
}

fn rotate_key(line: &str, target: Target, output: Output) -> Result<Exit, CliError> {
    let answer = ask::ask_ok(target, line)?;
    let key = answer.strip_prefix("key ").ok_or_else(|| CliError::Answer(answer.clone()))?;
    match output {
        Output::Json => show_json(&Key { key })?,
        Output::People => show(format!("the new key is {key}\n").as_bytes())?,
    }
    Ok(Exit::Ok)
}

/// Waits until a member is no longer staging, and reports its progress. Returns its role.
///
/// # Errors
/// When it is no longer a member, or makes no progress for [`STANDSTILL`].
pub(crate) fn await_settled(target: &Target, name: &str) -> Result<MemberRole, CliError> {
    let mut moved = (clock::now(), None);
    let mut told = (None, String::new());
    let mut poll = StatusPoll::new(target, None);
    loop {
        let report = poll.next_report()?;
        if let Some(role) = settled(&report, name)? {
            return Ok(role);
        }
        let now = clock::now();
        let words = progress_words(&report, name);
        let far = Some((words.clone(), report.applied_index));
        if moved.1 != far {
            moved = (now, far);
        }
        if now.saturating_duration_since(moved.0) > STANDSTILL {
            return Err(CliError::Cluster(format!(
                "{words}, and nothing changed for {} s. It stays a member and votes once it has \
                 caught up: start it, or check its daemon's log.",
                STANDSTILL.as_secs()
            )));
        }
        if told.1 != words && told.0.is_none_or(|at| now.saturating_duration_since(at) >= TELL) {
            say(&words);
            told = (Some(now), words);
        }
    }
}

/// The role of a member that is no longer staging. A node that has just joined first sees old lists of members,
/// perhaps with its own former entry.
fn settled(report: &StatusReport, name: &str) -> Result<Option<MemberRole>, CliError> {
    let is_own = report.node_id == name;
    match report.members.iter().find(|member| member.node_id == name).map(|member| member.role) {
        None if is_own => Ok(None),
        None => Err(CliError::Cluster(format!(
            "{name} was removed from the cluster while this command was waiting for it."
        ))),
        Some(MemberRole::Staging) => Ok(None),
        Some(MemberRole::Voter) if is_own && report.role == Role::Learner => Ok(None),
        Some(role) => Ok(Some(role)),
    }
}

fn progress_words(report: &StatusReport, name: &str) -> String {
    let member = report.members.iter().find(|member| member.node_id == name);
    let far = member.and_then(|member| member.matched.or(member.applied));
    match far {
        _ if report.leader_id.is_none() => format!("waiting for {name}: no leader is known yet"),
        _ if member.is_some_and(|member| !member.connected) => {
            format!("waiting for {name}: it is offline")
        }
        Some(far) => format!("waiting for {name}: it has {far} of {} entries", report.commit_index),
        None => format!("waiting for {name}: it is catching up"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: &str, number: u64, role: MemberRole) -> MemberReport {
        MemberReport {
            node_id: name.to_owned(),
            number,
            address: format!("127.0.0.1:{}", 8000 + number),
            key: (number != 4).then(|| format!("{number:064x}")),
            role,
            replaces: None,
            connected: true,
            leads: number == 1,
            matched: None,
            applied: Some(5),
            placed: None,
        }
    }

    #[test]
    fn the_list_says_whom_a_newcomer_replaces() {
        let mut members = vec![
            member("node1", 1, MemberRole::Voter),
            member("node3", 3, MemberRole::Voter),
            member("node4", 4, MemberRole::Staging),
        ];
        members[2].replaces = Some(3);
        let text = member_table(&members);
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[1].starts_with("node1  1       voter"), "{text}");
        assert!(lines[3].contains("staging for node3  127.0.0.1:8004  yes"), "{text}");
        assert!(lines[1].ends_with("01") && lines[3].ends_with("  -"), "keys: {text}");
        members.remove(1);
        assert!(member_table(&members).contains("staging, was 3"));
    }

    #[test]
    fn what_is_no_word_is_not_sent() {
        assert!(one_word("node4").is_ok());
        for bad in ["", "node4 127.0.0.1:1", "a\nREMOVE node1"] {
            assert_eq!(one_word(bad).unwrap_err().exit(), Exit::Usage, "{bad:?}");
        }
    }
}
