//! `pickbox`: finds the command that is meant, and runs it.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::process::ExitCode;

use pickbox_base::exit::CliError;
use pickbox_base::installed;
use pickbox_base::text::{output, words};
use pickbox_client::SharedFlags;
use pickbox_daemon::accounts;
use pickbox_provision::{host, service};
use pickbox_supervisor::{CgroupEntry, Reaper, Trial, UnitKiller, UnitRunner, guard, resumer};

use crate::command_line::arguments::{self, Parsed};
use crate::command_line::mistakes::usage_error;
use crate::command_line::scan::{SortedLine, find_command};
use crate::command_line::{Tool, ToolCommand, catalog, commands, daemon};
use crate::commands::{
    approve, cat, cluster, completions, conflicts, diff, doctor, export, find_content,
    finish_upgrade, flush, forget, fsck, get, held, hook, lock, log, ls, manual, member, mirror,
    mirrors, mkdir, mv, once, own, pause, put, recover, reject, rename_account, resolve, restore,
    resume, rm, rule, run, script, scrub, setup, snapshot, stat, status, sync, token, top,
    transfers, txn, undo, wait, watch, why, witness,
};

/// Runs `pickbox` with these arguments (without the program's name).
pub fn main(words: impl Iterator<Item = OsString>) -> ExitCode {
    let words: Vec<OsString> = words.collect();
    if accounts::is_asked_for(&words) {
        // A node that runs in this program started the process.
        return accounts::serve();
    }
    if guard::is_asked_for(&words) {
        return guard::serve();
    }
    if resumer::is_asked_for(&words) {
        return resumer::serve();
    }
    let result = if let Some(reaper) = Reaper::asked_for(&words) {
        reaper.serve()
    } else if let Some(runner) = UnitRunner::asked_for(&words) {
        runner.serve()
    } else if let Some(killer) = UnitKiller::asked_for(&words) {
        Ok(killer.serve())
    } else if let Some(trial) = Trial::asked_for(&words) {
        trial.serve()
    } else if let Some(entry) = CgroupEntry::asked_for(&words) {
        Err(entry.serve())
    } else {
        run(&words)
    };
    result.unwrap_or_else(|error| {
        output::say(format_args!("pickbox: {error}{}", where_to_look(&error)));
        error.exit().into()
    })
}

/// Advice on a daemon that does not answer, by what this host has installed.
fn where_to_look(error: &CliError) -> String {
    let CliError::Unreachable { address, source } = error else { return String::new() };
    let local = address.parse().ok().filter(|address: &SocketAddr| address.ip().is_loopback());
    let Some(local) = local.filter(|_| source.kind() == ErrorKind::ConnectionRefused) else {
        return String::new();
    };
    let installed = installed::installed_nodes();
    match installed.iter().find(|node| node.admin.port() == local.port()) {
        Some(node) if node.is_undone() => " The setup of its folder was undone.".to_owned(),
        Some(node) => format!(" `systemctl status {}` shows why it stopped.", node.unit),
        None if installed.is_empty() => {
            " `pickbox setup FOLDER` sets up this host, and `pickbox cluster \
             start` starts a test cluster. To ask another host, pass --addr HOST:PORT."
                .to_owned()
        }
        None => " To choose one of this host's folders, pass --folder NAME.".to_owned(),
    }
}

fn run(arguments: &[OsString]) -> Result<ExitCode, CliError> {
    let all = commands();
    let mut words = words::split(arguments.iter().cloned());
    let named = find_command(&all, arguments::described(&all, "pickbox")?, &words).command;
    let mut to_run: &[OsString] = &[];
    if catalog::runs_command(&named.path) {
        // The command after `--` stays as it is, byte for byte.
        let mut parts = arguments.splitn(2, |word| word == "--");
        words = words::split(parts.next().unwrap_or_default().iter().cloned());
        to_run = parts.next().unwrap_or_default();
    }
    let line = match arguments::read(&all, "pickbox", &words)? {
        Parsed::Run(line) => line,
        Parsed::Done(exit) => return Ok(exit.into()),
    };
    let path: Vec<&str> = line.command.path.split(' ').collect();
    if let ["pickbox", "node", _] = path.as_slice() {
        // These take the flags of pickboxd, which reads them together with its configuration file.
        return daemon::run(&path, &line.flags.into_iter().map(str::to_owned).collect::<Vec<_>>());
    }
    let (command, shared) = convert(&line)?;
    shared.make_subject();
    dispatch(command, &shared, to_run)
}

/// The structures of a command and of its shared flags.
fn convert(line: &SortedLine<'_>) -> Result<(ToolCommand, SharedFlags), CliError> {
    let path = line.command.path.split(' ').skip(1);
    let leading: Vec<&str> = path.chain(line.flags.iter().copied()).collect();
    let tool: Tool = arguments::convert(line.command, &leading, &line.operands)?;
    let command = tool.command.ok_or_else(|| usage_error(line.command, "A command is missing."))?;
    Ok((command, arguments::convert(line.command, &line.shared, &[])?))
}

/// Runs a command. `to_run` has the words after `--`, if it runs another command.
fn dispatch(
    command: ToolCommand,
    shared: &SharedFlags,
    to_run: &[OsString],
) -> Result<ExitCode, CliError> {
    let ended = match command {
        ToolCommand::Lock(it) => return lock::run_locked(&it, shared, to_run),
        ToolCommand::Own(it) => return own::run_owned(&it, shared, to_run),
        ToolCommand::Once(it) => return once::run_once(&it, shared, to_run),
        ToolCommand::Node(_) => Err(CliError::Usage("Run `pickbox node start`.".to_owned())),
        ToolCommand::Status(_) => status::status(shared),
        ToolCommand::Top(it) => top::top(&it, shared),
        ToolCommand::Log(it) => log::log(&it, shared),
        ToolCommand::Diff(it) => diff::diff(&it, shared),
        ToolCommand::Export(it) => export::export(&it, shared),
        ToolCommand::Cat(it) => cat::cat(&it, shared),
        ToolCommand::Restore(it) => restore::restore(&it, shared),
        ToolCommand::Snapshot(it) => snapshot::run(&it, shared),
        ToolCommand::Undo(it) => undo::undo(&it, shared),
        ToolCommand::Find(it) => find_content::find(&it, shared),
        ToolCommand::Get(it) => get::get(&it, shared),
        ToolCommand::Put(it) => put::put(&it, shared),
        ToolCommand::List(it) => ls::list(&it, shared),
        ToolCommand::Stat(it) => stat::stat(&it, shared),
        ToolCommand::Remove(it) => rm::remove(&it, shared),
        ToolCommand::MakeDirectory(it) => mkdir::make_directory(&it, shared),
        ToolCommand::Move(it) => mv::move_to(&it, shared),
        ToolCommand::Transact(it) => txn::transact(&it, shared),
        ToolCommand::Watch(it) => watch::watch(&it, shared),
        ToolCommand::Run(it) => run::run(&it, shared, to_run),
        ToolCommand::Hook(it) => hook::hook(&it, shared, to_run),
        ToolCommand::Conflicts(it) => conflicts::list_conflicts(&it, shared),
        ToolCommand::Resolve(it) => resolve::run(&it, shared),
        ToolCommand::Sync(it) => sync::sync(&it, shared),
        ToolCommand::Flush(it) => flush::flush(&it, shared),
        ToolCommand::Wait(it) => wait::wait(&it, shared),
        ToolCommand::Why(it) => why::why(&it, shared),
        ToolCommand::Service(it) => service::run(&it, shared, restore::restore_service),
        ToolCommand::Member(it) => member::run(&it, shared),
        ToolCommand::Mirrors(it) => mirrors::run(&it, shared),
        ToolCommand::Rule(it) => rule::run(&it, shared),
        ToolCommand::Token(it) => token::run(&it, shared),
        ToolCommand::FinishUpgrade(it) => finish_upgrade::finish(&it, shared),
        ToolCommand::Cluster(it) => cluster::run(&it),
        ToolCommand::Recover(it) => recover::run(&it),
        ToolCommand::Pause(it) => pause::pause(&it, shared),
        ToolCommand::Resume(it) => resume::resume(&it, shared),
        ToolCommand::Transfers(_) => transfers::transfers(shared),
        ToolCommand::Scrub(_) => scrub::scrub(shared),
        ToolCommand::Fsck(_) => fsck::fsck(shared),
        ToolCommand::Forget(it) => forget::forget(&it, shared),
        ToolCommand::RenameAccount(it) => rename_account::rename_account(&it, shared),
        ToolCommand::Held(it) => held::held(&it, shared),
        ToolCommand::Approve(it) => approve::approve(&it, shared),
        ToolCommand::Reject(it) => reject::reject(&it, shared),
        ToolCommand::Doctor(it) => doctor::run(&it),
        ToolCommand::Setup(it) => setup::run(&it),
        ToolCommand::Host(it) => host::run(&it),
        ToolCommand::Mirror(it) => mirror::run(&it),
        ToolCommand::Witness(it) => witness::run(&it),
        ToolCommand::Script(it) => script::run(&it),
        ToolCommand::Completions(it) => completions::run(&it, &commands()),
        ToolCommand::Manual(it) => manual::run(&it, &commands()),
    };
    ended.map(ExitCode::from)
}

#[cfg(test)]
mod advice_tests;
#[cfg(test)]
mod tests;
