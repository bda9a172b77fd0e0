//! The command line of `pickbox`: all its commands.

pub(crate) mod arguments;
mod catalog;
pub(crate) mod completions;
pub(crate) mod daemon;
pub(crate) mod description;
mod help;
pub(crate) mod manual;
mod mistakes;
mod scan;
pub mod synopsis;
pub mod tool;

use argh::{ArgsInfo, FromArgs};

use crate::client::SharedFlags;
use crate::command_line::completions::CompletionsArguments;
use crate::command_line::description::{Command, Flag, collect, flags_of};
use crate::command_line::manual::ManualArguments;
use crate::commands::barriers::{FlushArguments, SyncArguments, WaitArguments};
use crate::commands::cluster::script::ScriptArguments;
use crate::commands::cluster::{self, ClusterArguments};
use crate::commands::conflicts::ConflictsArguments;
use crate::commands::doctor::DoctorArguments;
use crate::commands::files::{
    GetArguments, ListArguments, LockArguments, MakeDirectoryArguments, MoveArguments,
    OnceArguments, OwnArguments, PutArguments, RemoveArguments, RestoreArguments, StatArguments,
    TransactArguments, UndoArguments, WatchArguments,
};
use crate::commands::forget::ForgetArguments;
use crate::commands::holds::{ApproveArguments, HeldArguments, RejectArguments};
use crate::commands::hooks::{HookArguments, RunArguments};
use crate::commands::member::MemberArguments;
use crate::commands::mirror::MirrorArguments;
use crate::commands::mirrors::MirrorsArguments;
use crate::commands::past::{DiffArguments, ExportArguments, LogArguments};
use crate::commands::pause::{PauseArguments, ResumeArguments};
use crate::commands::recover::RecoverArguments;
use crate::commands::resolve::ResolveArguments;
use crate::commands::rules::RuleArguments;
use crate::commands::scrub::{FsckArguments, ScrubArguments};
use crate::commands::setup::SetupArguments;
use crate::commands::snapshot::SnapshotArguments;
use crate::commands::status::StatusArguments;
use crate::commands::token::TokenArguments;
use crate::commands::top::TopArguments;
use crate::commands::transfers::TransfersArguments;
use crate::commands::upgrade::FinishUpgradeArguments;
use crate::commands::versions::{CatArguments, FindArguments};
use crate::commands::why::WhyArguments;
use crate::settings::options::DaemonArguments;

/// Pickbox keeps a folder the same on several hosts. This is its command-line client; the daemon is pickboxd.
#[derive(Debug, FromArgs, ArgsInfo)]
pub(crate) struct Tool {
    /// print the version
    #[argh(switch)]
    #[expect(dead_code, reason = "declared for the help; `scan` answers it before this is parsed")]
    version: bool,

    #[argh(subcommand)]
    pub(crate) command: Option<ToolCommand>,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
pub(crate) enum ToolCommand {
    Status(StatusArguments),
    Top(TopArguments),
    Log(LogArguments),
    Diff(DiffArguments),
    Export(ExportArguments),
    Cat(CatArguments),
    Restore(RestoreArguments),
    Undo(UndoArguments),
    Snapshot(SnapshotArguments),
    Find(FindArguments),
    Get(GetArguments),
    Put(PutArguments),
    List(ListArguments),
    Stat(StatArguments),
    Remove(RemoveArguments),
    MakeDirectory(MakeDirectoryArguments),
    Move(MoveArguments),
    Transact(TransactArguments),
    Lock(LockArguments),
    Own(OwnArguments),
    Once(OnceArguments),
    Watch(WatchArguments),
    Run(RunArguments),
    Hook(HookArguments),
    Conflicts(ConflictsArguments),
    Resolve(ResolveArguments),
    Rule(RuleArguments),
    Sync(SyncArguments),
    Flush(FlushArguments),
    Wait(WaitArguments),
    Why(WhyArguments),
    Member(MemberArguments),
    Mirrors(MirrorsArguments),
    Token(TokenArguments),
    FinishUpgrade(FinishUpgradeArguments),
    Cluster(ClusterArguments),
    Recover(RecoverArguments),
    Node(NodeArguments),
    Pause(PauseArguments),
    Resume(ResumeArguments),
    Transfers(TransfersArguments),
    Forget(ForgetArguments),
    Scrub(ScrubArguments),
    Fsck(FsckArguments),
    Held(HeldArguments),
    Approve(ApproveArguments),
    Reject(RejectArguments),
    Doctor(DoctorArguments),
    Setup(SetupArguments),
    Mirror(MirrorArguments),
    Script(ScriptArguments),
    Completions(CompletionsArguments),
    Manual(ManualArguments),
}

/// Run a node in the foreground, as pickboxd does. `start` and `multi` are the same, and take the flags of pickboxd.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "node")]
pub(crate) struct NodeArguments {}

/// All commands of both programs, each before its subcommands.
pub(crate) fn commands() -> Vec<Command> {
    let mut commands = Vec::new();
    collect("pickbox", &Tool::get_args_info(), &mut commands);
    let daemon = DaemonArguments::get_args_info();
    for path in ["pickbox node start", "pickbox node multi", "pickboxd"] {
        collect(path, &daemon, &mut commands);
    }
    for (word, about) in cluster::ACTIONS {
        // All actions share one structure, so each of them takes all flags.
        let path = format!("pickbox cluster {word}");
        let flags = flags_of(&cluster::ClusterArguments::get_args_info());
        let about = about.to_owned();
        commands.push(Command { path, about, operands: Vec::new(), flags, has_commands: false });
    }
    for command in &mut commands {
        if ["pickbox node", "pickbox cluster"].contains(&command.path.as_str()) {
            (command.has_commands, command.operands) = (true, Vec::new());
        }
        let shared = flags_of(&SharedFlags::get_args_info()).into_iter();
        let takes =
            |flag: &Flag| flag.long != "--help" && catalog::takes_shared(&command.path, &flag.long);
        command.flags.extend(shared.filter(takes).map(|flag| Flag { is_shared: true, ..flag }));
    }
    commands
}
