//! The loop of one hook.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use pickbox_base::exit::CliError;
use pickbox_base::text::output::say;
use pickbox_base::text::subject;
use pickbox_base::threads::start_detached;
use pickbox_checkout::AccountNumbers;
use pickbox_client::ask::with_client;
use pickbox_fs::Accounts;
use pickbox_raft_core::ids::Index;
use pickbox_support::clock;
use pickbox_types::hook_status::{BROKEN_LINK, HookState, HookStep};
use pickbox_types::name::RelPath;
use pickbox_types::owner::AccountMapping;

use crate::alerts;
use crate::attempt::{HookAttempt, Setback};
use crate::backlog::HookBatch;
use crate::follower::PathFollower;
use crate::hook::Hook;
use crate::inbox::HookInbox;
use crate::journal::{HookJournal, RunRecord};
use crate::launcher::HookLauncher;
use crate::link_health::served_tree;
use crate::live_link::{LiveLink, TreeName};
use crate::state_directory::HookStateDirectory;
use crate::turn::HookTurn;

/// How long the worker waits when nothing happens.
const IDLE: Duration = Duration::from_secs(1);
/// The pause after a run that was given up, so that a daemon in trouble is not asked without end.
const POSTPONED: Duration = Duration::from_millis(50);
/// How long the changes that a command made itself may take to be committed.
const ECHO_SECONDS: u64 = 2;

/// Runs a hook until `inbox` has the order to stop. The caller holds the lock of `directory`.
pub(super) fn work(
    hook: &Hook,
    directory: Option<&HookStateDirectory>,
    inbox: &Arc<HookInbox>,
) -> Result<(), CliError> {
    if let Some(folder) = &hook.folder {
        subject::set_folder(folder);
    }
    let mut journal = HookJournal::open(hook, directory)?;
    let launcher =
        HookLauncher { hook, inbox, marker: directory.map(HookStateDirectory::group_marker) };
    let is_final = || inbox.stop_order().is_some_and(|order| order.is_final);
    if let Some(below) = &hook.job.path {
        resume(hook, &mut journal, inbox);
        let (own_hook, own_below, own_inbox) = (hook.clone(), below.clone(), Arc::clone(inbox));
        // It may wait for the daemon for some seconds more, and changes nothing.
        start_detached("hook-follow", move || {
            PathFollower { hook: &own_hook, below: &own_below, inbox: &own_inbox }.run();
        })
        .map_err(CliError::local("Cannot start a thread"))?;
        let mut turn = HookTurn::new(hook, journal.memory().turn);
        let (journal, rejected) = (&mut journal, BTreeSet::new());
        PathWorker {
            launcher: &launcher,
            journal,
            turn: &mut turn,
            rejected,
            below,
            is_repairing: false,
        }
        .run();
        if is_final() {
            turn.release();
        }
        turn.bequeath();
    } else {
        alerts::send(&launcher, &mut journal);
    }
    if is_final() {
        journal.close_for_good();
    } else {
        journal.close();
    }
    Ok(())
}

/// Lets the backlog begin where the former runner ended.
fn resume(hook: &Hook, journal: &mut HookJournal<'_>, inbox: &HookInbox) {
    if let Some(link) = &hook.job.copy_to {
        let active = LiveLink::open(link).ok().and_then(|live| resume_link(&live, journal));
        if active.is_none() || !journal.memory().has_exact_copies {
            journal.remember(|memory| (memory.done_index, memory.has_exact_copies) = (0, true));
        }
    }
    let memory = journal.memory();
    inbox.with_backlog(|backlog| {
        backlog.resume(memory.done());
        if memory.failure.is_some() || memory.turn.is_some() {
            backlog.retry_at(clock::now());
        }
    });
}

/// Makes the link and the memory agree on the last good copy. Returns the active one.
fn resume_link(live: &LiveLink, journal: &mut HookJournal<'_>) -> Option<TreeName> {
    let memory = journal.memory();
    match memory.good_tree.clone().map(TreeName) {
        // The former runner was killed while it tried a failed command again.
        Some(good) if memory.is_command_failing && live.has(&good) => {
            if let Err(error) = live.activate(&good, live.active_file().as_deref()) {
                say(error);
            }
        }
        // The definition was changed, and names another link now.
        Some(good) if memory.done_index == 0 && memory.failure.is_none() && !live.has(&good) => {
            journal.remember(|memory| memory.good_tree = None);
        }
        // The service has been running with this copy, which a removed hook has left.
        None if memory.runs == 0 => {
            journal.remember(|memory| memory.good_tree = live.active().map(|tree| tree.0));
        }
        _ => {}
    }
    live.active()
}

/// The worker of a hook that follows a path.
struct PathWorker<'a, 'b> {
    launcher: &'b HookLauncher<'a>,
    journal: &'b mut HookJournal<'a>,
    turn: &'b mut HookTurn<'a>,
    rejected: BTreeSet<u64>,
    below: &'b RelPath,
    /// Whether a run is to come for a broken link.
    is_repairing: bool,
}

impl PathWorker<'_, '_> {
    fn run(&mut self) {
        let inbox = self.launcher.inbox;
        let (mut accounts, began) = (Accounts::of_host(AccountMapping::ByName), clock::now());
        while inbox.stop_order().is_none() {
            accounts
                .set_time(u64::try_from((clock::now() - began).as_millis()).unwrap_or(u64::MAX));
            self.check_accounts(&mut accounts);
            self.report();
            if let Some(batch) = inbox.next_batch(IDLE) {
                self.handle(&batch);
            }
        }
        self.report();
    }

    /// A copy whose accounts have other numbers by now gets a run, which replaces it.
    fn check_accounts(&mut self, accounts: &mut Accounts) {
        let (hook, numbers) = (self.launcher.hook, &self.journal.memory().accounts);
        if hook.job.copy_to.is_none() || !numbers.are_outdated(accounts) {
            return;
        }
        // The copy may be newer than the cached answers.
        *accounts = Accounts::of_host(AccountMapping::ByName);
        if numbers.are_outdated(accounts) {
            say(format_args!(
                "hook {}: an account of its files has changed, so the hook runs again",
                hook.name
            ));
            self.journal.remember(|memory| {
                (memory.done_index, memory.accounts) = (0, AccountNumbers::default());
            });
            self.launcher.inbox.with_backlog(|backlog| backlog.repeat(clock::now()));
        }
    }

    /// Reports where the link of `--copy-to` leads. One that has just broken gets a run, which repairs it.
    fn check_link(&mut self) {
        let (hook, inbox) = (self.launcher.hook, self.launcher.inbox);
        let Some(link) = &hook.job.copy_to else { return };
        let memory = self.journal.memory();
        let served = served_tree(link, memory);
        // A run that was cut short leaves the link at a newer copy, and is repeated anyway.
        let is_right = |tree: &TreeName, good: &String| {
            tree.0 == *good || tree.index() > Some(memory.done_index) && memory.done_index > 0
        };
        let is_broken = memory
            .good_tree
            .as_ref()
            .is_some_and(|good| served.as_ref().is_none_or(|tree| !is_right(tree, good)));
        if is_broken && !self.is_repairing {
            say(format_args!(
                "hook {}: {} does not lead to its copy, so the hook runs again",
                hook.name,
                link.display()
            ));
            self.journal.remember(|memory| memory.done_index = 0);
            inbox.with_backlog(|backlog| backlog.repeat(clock::now()));
        }
        self.is_repairing = is_broken;
        let active = if is_broken { Some(BROKEN_LINK) } else { served.and_then(|it| it.index()) };
        self.journal.show(|status| status.active_index = active);
    }

    fn report(&mut self) {
        self.check_link();
        let (upto, has_news, is_pending, is_looping) =
            self.launcher.inbox.with_backlog(|backlog| {
                (
                    backlog.upto().clone(),
                    backlog.has_news(),
                    backlog.is_pending(),
                    backlog.is_looping(),
                )
            });
        self.journal.remember(|memory| {
            // The cluster was created anew, recovered, or restored from a backup.
            if !upto.is_comparable(&memory.done()) || upto.index < memory.done_index {
                memory.recoveries = upto.recoveries;
                memory.cluster_id.clone_from(&upto.cluster_id);
                (memory.done_index, memory.failure) = (0, None);
            }
        });
        let memory = self.journal.memory();
        if !has_news && is_pending == memory.failure.is_some() && upto.index > memory.done_index {
            self.journal.pass(&upto);
        }
        let is_idle = !is_pending && self.journal.memory().done_index > 0;
        let state = if is_idle { HookState::Idle } else { HookState::Pending };
        self.journal.show(|status| (status.state, status.is_looping) = (state, is_looping));
    }

    fn handle(&mut self, batch: &HookBatch) {
        let inbox = self.launcher.inbox;
        let mut record = RunRecord::begin(batch.upto.index, cause(batch), batch.request);
        let result = HookAttempt {
            launcher: self.launcher,
            journal: self.journal,
            turn: self.turn,
            rejected: &mut self.rejected,
            below: self.below,
            batch,
            record: &mut record,
        }
        .run();
        if result.is_ok()
            || matches!(&result, Err(Setback::Failed(it)) if it.step != HookStep::Wait)
        {
            self.look_for_echo(batch);
        }
        match result {
            Ok(()) => {
                self.journal.succeed(record, batch.upto.clone());
                // If the link is broken again by now, that needs another run.
                self.is_repairing = false;
            }
            Err(Setback::Failed(failure)) => {
                let pause = self.journal.fail(record, failure);
                inbox.with_backlog(|backlog| backlog.fail(batch, clock::now() + pause));
            }
            Err(Setback::Postponed) => {
                inbox.with_backlog(|backlog| backlog.postpone(batch, clock::now()));
                inbox.rest(POSTPONED);
            }
        }
        self.report();
        if !self.journal.memory().is_command_failing {
            self.turn.release();
            self.journal.remember(|memory| memory.turn = None);
        }
    }

    /// Finds out which changes of this host were made until the end of the command. A hook that triggers itself always
    /// has such changes in its batch, so other runs are spared the question.
    fn look_for_echo(&self, batch: &HookBatch) {
        if let Some(target) = batch.route.target().filter(|_| batch.own_change.is_some())
            && let Ok(upto) = with_client(&self.launcher.hook.target, |client| {
                client.flush(target, Duration::from_secs(ECHO_SECONDS)).map(Index::get)
            })
        {
            self.launcher.inbox.with_backlog(|backlog| backlog.expect_echo(upto, clock::now()));
        }
    }
}

/// Why a run is made, in a few words.
fn cause(batch: &HookBatch) -> String {
    match batch.paths.listed().as_slice() {
        _ if batch.request.is_some() => "by request".to_owned(),
        _ if batch.paths.is_everything() => "all files".to_owned(),
        [one] if !one.is_root() => one.to_string(),
        [first, others @ ..] if !others.is_empty() => format!("{first} and {} more", others.len()),
        _ => "all files".to_owned(),
    }
}
