//! The command line of `pickbox`: all its commands.

pub(crate) mod arguments;
pub(crate) mod catalog;
pub(crate) mod daemon;
pub(crate) mod description;
pub(crate) mod help;
mod mistakes;
mod scan;
pub mod synopsis;
pub mod tool;

use argh::{ArgsInfo, FromArgs};
use pickbox_base::settings::options::DaemonArguments;
use pickbox_client::SharedFlags;

use crate::command_line::description::{Command, Flag, collect, flags_of};
use crate::commands::approve::ApproveArguments;
use crate::commands::cat::CatArguments;
use crate::commands::cluster::{self, ClusterArguments};
use crate::commands::completions::CompletionsArguments;
use crate::commands::conflicts::ConflictsArguments;
use crate::commands::diff::DiffArguments;
use crate::commands::doctor::DoctorArguments;
use crate::commands::export::ExportArguments;
use crate::commands::find_content::FindArguments;
use crate::commands::finish_upgrade::FinishUpgradeArguments;
use crate::commands::flush::FlushArguments;
use crate::commands::forget::ForgetArguments;
use crate::commands::fsck::FsckArguments;
use crate::commands::get::GetArguments;
use crate::commands::held::HeldArguments;
use crate::commands::hook::arguments::HookArguments;
use crate::commands::lock::LockArguments;
use crate::commands::log::LogArguments;
use crate::commands::ls::ListArguments;
use crate::commands::manual::ManualArguments;
use crate::commands::member::MemberArguments;
use crate::commands::mirror::MirrorArguments;
use crate::commands::mirrors::MirrorsArguments;
use crate::commands::mkdir::MakeDirectoryArguments;
use crate::commands::mv::MoveArguments;
use crate::commands::node::NodeArguments;
use crate::commands::once::OnceArguments;
use crate::commands::own::OwnArguments;
use crate::commands::pause::PauseArguments;
use crate::commands::put::PutArguments;
use crate::commands::recover::RecoverArguments;
use crate::commands::reject::RejectArguments;
use crate::commands::rename_account::RenameAccountArguments;
use crate::commands::resolve::ResolveArguments;
use crate::commands::restore::RestoreArguments;
use crate::commands::resume::ResumeArguments;
use crate::commands::rm::RemoveArguments;
use crate::commands::rule::RuleArguments;
use crate::commands::run::RunArguments;
use crate::commands::script::ScriptArguments;
use crate::commands::scrub::ScrubArguments;
use crate::commands::setup::SetupArguments;
use crate::commands::snapshot::SnapshotArguments;
use crate::commands::stat::StatArguments;
use crate::commands::status::StatusArguments;
use crate::commands::sync::SyncArguments;
use crate::commands::token::TokenArguments;
use crate::commands::top::TopArguments;
use crate::commands::transfers::TransfersArguments;
use crate::commands::txn::TransactArguments;
use crate::commands::undo::UndoArguments;
use crate::commands::wait::WaitArguments;
use crate::commands::watch::WatchArguments;
use crate::commands::why::WhyArguments;
use crate::commands::witness::WitnessArguments;
use pickbox_provision::host::HostArguments;
use pickbox_provision::service::ServiceArguments;

/// Pickbox keeps a folder the same on several hosts.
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
    Service(ServiceArguments),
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
    RenameAccount(RenameAccountArguments),
    Scrub(ScrubArguments),
    Fsck(FsckArguments),
    Held(HeldArguments),
    Approve(ApproveArguments),
    Reject(RejectArguments),
    Doctor(DoctorArguments),
    Setup(SetupArguments),
    Host(HostArguments),
    Mirror(MirrorArguments),
    Witness(WitnessArguments),
    Script(ScriptArguments),
    Completions(CompletionsArguments),
    Manual(ManualArguments),
}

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
