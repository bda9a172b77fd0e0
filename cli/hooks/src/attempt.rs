//! One run of a hook, step by step.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pickbox_admin::Code;
use pickbox_admin::node::Scope;
use pickbox_base::exit::CliError;
use pickbox_base::text::output::say;
use pickbox_checkout::AccountNumbers;
use pickbox_client::ask::with_client;
use pickbox_raft_core::ids::Index;
use pickbox_support::clock;
use pickbox_types::hook_status::{HookState, HookStep};
use pickbox_types::name::RelPath;

use crate::backlog::HookBatch;
use crate::journal::{HookJournal, RunRecord, StepFailure};
use crate::launcher::{CommandEnd, FinishedCommand, HookLauncher};
use crate::link_health::{may_have_files, served_tree};
use crate::live_link::{LiveLink, TreeName};
use crate::settled::earlier_trees;
use crate::tree_copy::{MadeCopy, make_copy};
use crate::turn::{HookTurn, TurnAnswer};

/// The folder is awaited in parts of this length, to notice an order to stop.
const WAIT: Duration = Duration::from_secs(2);
/// The pause before a host asks for the turn again, at first and while another host has failed.
const TURN_PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(1)];

/// Why a run did not succeed.
#[derive(Debug)]
pub(super) enum Setback {
    /// It gave way to newer changes or to the end of the runner, or the daemon was not there. That is no failure.
    Postponed,
    Failed(StepFailure),
}

impl Setback {
    fn of(step: HookStep) -> impl Fn(CliError) -> Self {
        move |error| match error {
            CliError::Refused { code: Code::TimedOut, .. } => Self::Postponed,
            error if error.is_transient() => Self::Postponed,
            error => Self::failed(step, error.to_string().trim_end_matches('.').to_owned()),
        }
    }

    fn failed(step: HookStep, text: String) -> Self {
        Self::Failed(StepFailure { step, text })
    }
}

/// A copy that the link can point to.
#[derive(Clone, Debug)]
struct StagedTree {
    name: TreeName,
    /// The name of its only file, if the hook follows a file.
    file: Option<OsString>,
    /// The index of the last change in it, or a later one.
    last_change: u64,
    accounts: AccountNumbers,
}

/// One run, and the parts of the worker that it uses.
pub(super) struct HookAttempt<'a, 'b> {
    pub(super) launcher: &'b HookLauncher<'a>,
    pub(super) journal: &'b mut HookJournal<'a>,
    pub(super) turn: &'b mut HookTurn<'a>,
    /// The earlier indices whose trees have failed the check.
    pub(super) rejected: &'b mut BTreeSet<u64>,
    pub(super) below: &'b RelPath,
    pub(super) batch: &'b HookBatch,
    pub(super) record: &'b mut RunRecord,
}

impl HookAttempt<'_, '_> {
    pub(super) fn run(&mut self) -> Result<(), Setback> {
        self.await_folder()?;
        self.journal.show_state(HookState::Running);
        let (hook, index) = (self.launcher.hook, self.batch.upto.index);
        let Some(link) = &hook.job.copy_to else {
            let top = hook.folder.clone().unwrap_or_default();
            let tree: PathBuf =
                top.join(OsStr::from_bytes(self.below.as_bytes())).components().collect();
            self.check(&tree, index)?;
            self.await_turn(self.batch.last_change)?;
            if hook.job.check.is_some() || hook.job.is_one_at_a_time {
                // Both may have taken long, and the command reads the folder itself.
                self.ask_folder().map_err(Setback::of(HookStep::Wait))?;
            }
            return self.command(&tree, index, None);
        };
        let live = LiveLink::open(link).map_err(Setback::of(HookStep::Copy))?;
        let good = self.journal.memory().good_tree.clone().map(TreeName).filter(|it| live.has(it));
        let before = live.active();
        let result = self.deploy(&live, link, good.as_ref());
        // Requests that began before the switch may still read the former copy.
        self.prune(&live, before.as_ref());
        if result.is_ok() && served_tree(link, self.journal.memory()).is_none() {
            let text = "the link of --copy-to or its copy was removed while the command ran";
            return Err(Setback::failed(HookStep::Copy, text.to_owned()));
        }
        result
    }

    /// Keeps the active copy, the last good one and this one as they are, and one more for the next run.
    fn prune(&self, live: &LiveLink, kept: Option<&TreeName>) {
        let good = self.journal.memory().good_tree.clone().map(TreeName);
        if let Err(error) = live.prune(&good.iter().chain(kept).collect::<Vec<_>>()) {
            say(format_args!("hook {}: {error}", self.launcher.hook.name));
        }
    }

    fn is_stopping(&self) -> bool {
        self.launcher.inbox.stop_order().is_some()
    }

    /// Succeeds only if the node says that the folder shows all changes of the batch.
    fn ask_folder(&self) -> Result<(), CliError> {
        let (target, index) = (&self.launcher.hook.target, Some(Index::new(self.batch.upto.index)));
        self.batch.route.places().try_for_each(|path| {
            with_client(target, |client| client.wait(index, Scope::Here, path, WAIT)).map(drop)
        })
    }

    fn await_folder(&self) -> Result<(), Setback> {
        loop {
            match self.ask_folder() {
                Err(CliError::Refused { code: Code::TimedOut, .. }) if !self.is_stopping() => {}
                Err(error) => return Err(Setback::of(HookStep::Wait)(error)),
                Ok(()) => break,
            }
        }
        let inbox = self.launcher.inbox;
        let is_superseded = inbox.with_backlog(|it| it.supersedes(self.batch, clock::now()));
        if is_superseded { Err(Setback::Postponed) } else { Ok(()) }
    }

    /// Makes the newest tree active. If that fails the check, it takes an earlier one that the service has not seen.
    fn deploy(
        &mut self,
        live: &LiveLink,
        link: &Path,
        good: Option<&TreeName>,
    ) -> Result<(), Setback> {
        let newest = self.stage(live, self.batch.upto.index, self.batch.last_change);
        let (staged, result) = match newest {
            Ok(staged) => (staged, Ok(())),
            Err(Setback::Failed(failure)) if failure.step == HookStep::Check => {
                let failed = Setback::Failed(failure);
                let Some(staged) = self.stage_earlier(live, good)? else { return Err(failed) };
                self.record.print(&format!("Using the earlier tree {} instead.", staged.name.0));
                (staged, Err(failed))
            }
            Err(setback) => return Err(setback),
        };
        self.await_turn(staged.last_change)?;
        let former_file = live.active_file();
        live.activate(&staged.name, staged.file.as_deref()).map_err(Setback::of(HookStep::Copy))?;
        let ran = self.command(link, staged.name.index().unwrap_or(0), None);
        match (&ran, good) {
            (Ok(()), _) => self.journal.remember(|memory| {
                memory.good_tree = Some(staged.name.0);
                memory.accounts = staged.accounts;
                memory.good_tree_has_files = may_have_files(link);
            }),
            (Err(Setback::Failed(_)), Some(good)) => {
                self.record.print(&format!("Going back to the tree {}.", good.0));
                let back = live
                    .activate(good, former_file.as_deref())
                    .map_err(Setback::of(HookStep::Copy));
                let back =
                    back.and_then(|()| self.command(link, good.index().unwrap_or(0), Some("1")));
                if let Err(Setback::Failed(failure)) = back {
                    self.record.print(&format!("That failed too: {}", failure.text));
                }
            }
            (Err(Setback::Postponed), Some(good)) if self.journal.memory().is_command_failing => {
                live.activate(good, former_file.as_deref()).map_err(Setback::of(HookStep::Copy))?;
            }
            (Err(_), _) => {}
        }
        ran.and(result)
    }

    /// Copies the tree of an index, and checks the copy.
    fn stage(
        &mut self,
        live: &LiveLink,
        index: u64,
        last_change: u64,
    ) -> Result<StagedTree, Setback> {
        self.prune(live, None);
        let MadeCopy { name, file, gaps, accounts } = make_copy(self.launcher.hook, live, index)
            .map_err(|error| {
                // A file that was overwritten again may have no old version.
                let has_news =
                    self.launcher.inbox.with_backlog(|it| it.supersedes(self.batch, clock::now()));
                if has_news { Setback::Postponed } else { Setback::of(HookStep::Copy)(error) }
            })?;
        if let Some(gaps) = gaps {
            say(format_args!("hook {}: warning: {gaps}", self.launcher.hook.name));
            self.record.print(&format!("Warning: {gaps}."));
        }
        let mut path = live.path_of(&name);
        path.extend(&file);
        self.check(&path, index)?;
        Ok(StagedTree { name, file, last_change, accounts })
    }

    fn stage_earlier(
        &mut self,
        live: &LiveLink,
        good: Option<&TreeName>,
    ) -> Result<Option<StagedTree>, Setback> {
        let (hook, active) =
            (self.launcher.hook, live.active().filter(|_| !self.journal.shows_broken_link()));
        let since = active.as_ref().and_then(TreeName::index).unwrap_or(0);
        let range = (since.min(self.batch.upto.index), self.batch.upto.index);
        let found = earlier_trees(hook, &self.batch.route, range);
        let indices = found.map_err(Setback::of(HookStep::Copy))?;
        self.rejected.retain(|index| indices.contains(index));
        for index in indices {
            if self.rejected.contains(&index) {
                continue;
            }
            self.record.print(&format!("Trying the earlier tree {index}."));
            match self.stage(live, index, index) {
                Err(Setback::Failed(failure)) if failure.step == HookStep::Check => {
                    self.rejected.insert(index);
                }
                Err(Setback::Failed(failure)) => self.record.print(&failure.text),
                other => return other.map(Some),
            }
        }
        // A runner was killed after it had switched the link, or the command has never succeeded.
        let unconfirmed = active.filter(|active| Some(active) != good);
        Ok(unconfirmed.map(|name| StagedTree {
            name,
            file: live.active_file(),
            last_change: since,
            accounts: AccountNumbers::default(),
        }))
    }

    fn check(&mut self, tree: &Path, index: u64) -> Result<(), Setback> {
        let Some(line) = &self.launcher.hook.job.check else { return Ok(()) };
        let mut check = self.launcher.check(line, tree);
        check.env("PICKBOX_INDEX", index.to_string());
        let finished = self.launcher.run(check, &self.input(), None);
        self.conclude(HookStep::Check, "the check", &finished)
    }

    fn command(&mut self, tree: &Path, index: u64, rollback: Option<&str>) -> Result<(), Setback> {
        let mut command = self.launcher.command();
        command.env("PICKBOX_INDEX", index.to_string()).env("PICKBOX_TREE", tree);
        command.envs(rollback.map(|value| ("PICKBOX_ROLLBACK", value)));
        // The way back to a good tree must stay open when the turn is lost.
        let turn = self.turn.held().filter(|_| rollback.is_none());
        let finished = self.launcher.run(command, &self.input(), turn);
        if rollback.is_none() && finished.end != CommandEnd::Interrupted {
            self.journal
                .remember(|it| it.is_command_failing = finished.end != CommandEnd::Succeeded);
        }
        self.conclude(HookStep::Command, "the command", &finished)
    }

    fn input(&self) -> Vec<u8> {
        let paths = &self.batch.paths;
        if self.launcher.hook.job.is_null_separated {
            paths.null_separated()
        } else {
            paths.lines()
        }
    }

    fn conclude(
        &mut self,
        step: HookStep,
        what: &str,
        finished: &FinishedCommand,
    ) -> Result<(), Setback> {
        self.record.print(&finished.output);
        match &finished.end {
            CommandEnd::Succeeded => Ok(()),
            CommandEnd::Interrupted => Err(Setback::Postponed),
            CommandEnd::Failed(how) => {
                Err(Setback::failed(step, format!("{what} {how}{}", finished.quote())))
            }
        }
    }

    /// Waits for this host's turn, if the hook takes turns. It also is the last point at which a run can be given up.
    fn await_turn(&mut self, last_change: u64) -> Result<(), Setback> {
        if self.is_stopping() {
            return Err(Setback::Postponed);
        }
        if !self.launcher.hook.job.is_one_at_a_time {
            return Ok(());
        }
        self.journal.show_state(HookState::Queued);
        let granted = self.queue(last_change);
        self.journal.remember(|memory| memory.turn = self.turn.token());
        self.journal.show(|status| (status.state, status.failure) = (HookState::Running, None));
        granted
    }

    fn queue(&mut self, last_change: u64) -> Result<(), Setback> {
        // A person's request goes ahead in spite of a host that failed and went down. So does a host that has failed
        // itself, or two of them would stop each other forever.
        let has_failed = self.journal.memory().is_command_failing;
        let heeded = (!has_failed && self.batch.request.is_none()).then_some(last_change);
        let ([short, long], inbox) = (TURN_PAUSES, self.launcher.inbox);
        let mut was_stopped = false;
        loop {
            match self.turn.ask(heeded).map_err(Setback::of(HookStep::Turn))? {
                // The other host may have recovered through a newer change, so this tree is still the bad one.
                TurnAnswer::Granted | TurnAnswer::Taken if was_stopped => {
                    return Err(Setback::Postponed);
                }
                TurnAnswer::Granted => return Ok(()),
                TurnAnswer::Taken
                    if self.batch.request.is_some() && self.is_held_by_failure(last_change) =>
                {
                    let text = "another host keeps the turn while its command fails; see `pickbox hook list`";
                    return Err(Setback::failed(HookStep::Turn, text.to_owned()));
                }
                TurnAnswer::Taken => {}
                TurnAnswer::Stopped(text) => {
                    was_stopped = true;
                    self.journal.hold_up(self.batch.upto.index, text);
                }
            }
            let is_running = inbox.rest(if was_stopped { long } else { short });
            let has_news = inbox.with_backlog(|it| it.due().is_some_and(|due| due <= clock::now()));
            if !is_running || has_news {
                return Err(Setback::Postponed);
            }
        }
    }

    fn is_held_by_failure(&mut self, last_change: u64) -> bool {
        matches!(self.turn.ask(Some(last_change)), Ok(TurnAnswer::Stopped(_)))
    }
}
