//! Accounts come, go and change their numbers on each host. The daemons are not root, so the accounts own files as
//! groups, and are users in access lists.

use pickbox_types::access_list::Principal;
use pickbox_types::owner::Account;
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::record::{Attributes, Record};

use super::features::Feature;
use super::host::Host;
use super::people::lock;
use super::world::World;
use crate::attributes::{AttributeChange, USERS, in_words};

const CHANGE: &str = "the accounts of a host change";
const PRESENT: &str = "judged: a file of an account with another number";
const KEPT: &str = "judged: a file that keeps the number of a missing account";
const TAKEN: &str = "judged: a file that root has for a missing account";
const RENAMED: &str = "judged: a file that keeps a number which another account has got";
const TRIAL: &str = "trial: changing accounts";

/// What a run counts of this.
pub(super) const KINDS: &[&str] = &[CHANGE, PRESENT, KEPT, TAKEN, RENAMED, TRIAL];

/// The accounts that all hosts have at the beginning.
pub(super) const COMMON: [(&str, u32); 2] = [("app", 100), ("other", 101)];
/// The same at the end, when their folders are compared.
const FINAL: [(&str, u32); 2] = [("app", 98), ("other", 99)];
/// The numbers that they have in between.
const NUMBERS: [u32; 3] = [100, 101, 102];
/// Of a thousand steps, so many begin with a change.
const CHANCE: u64 = 40;
/// The changes in the trial, and the most steps and calls between one and a fault.
const ROUNDS: usize = 8;
const STEPS_MAX: usize = 40;
const CALLS_MAX: usize = 120;
const TRIAL_PATHS: [&str; 4] = ["owned/a", "owned/b", "owned/large", "owned"];

impl Host {
    pub(super) fn set_accounts(&mut self, accounts: &[(&'static str, u32)]) {
        self.accounts = [accounts, &USERS].concat();
        self.former_accounts.extend(accounts);
        self.names.set_accounts(&self.accounts);
        lock(&self.people).accounts = [self.accounts[0].1, self.accounts[1].1];
    }

    /// Does nothing in a seed without changing accounts.
    pub(super) fn take_accounts_of(&mut self, other: &Self) {
        if let Some(accounts) = other.accounts.strip_suffix(&USERS) {
            self.set_accounts(accounts);
        }
    }

    fn number_of(&self, name: &str) -> Option<u32> {
        self.accounts.iter().find(|it| it.0 == name).map(|it| it.1)
    }

    fn is_free(&self, id: u32) -> bool {
        self.accounts.iter().all(|it| it.1 != id)
    }

    /// Whether an account has had a number here, which another one has now.
    fn is_passed_on(&self, name: &str, id: u32) -> bool {
        self.former_accounts.contains(&(name, id))
            && !self.is_free(id)
            && self.number_of(name) != Some(id)
    }

    /// Whether a file of this group may have this number here, and what the run counts for it.
    fn judge_group(&self, group: &Account, gid: u32) -> (bool, Option<&'static str>) {
        match self.number_of(group.name()) {
            _ if self.is_passed_on(group.name(), gid) => (true, Some(RENAMED)),
            Some(id) => (gid == id, (id != group.id()).then_some(PRESENT)),
            None if group.name().is_empty() => {
                (gid == group.id() || gid == 0 && !self.is_free(group.id()), None)
            }
            None if gid == 0 => (!self.is_free(group.id()), Some(TAKEN)),
            None => (self.is_free(gid), Some(KEPT)),
        }
    }

    /// Whether the lists of a file name exactly those accounts of this host that the log names, or that have got the
    /// number of a missing one.
    fn has_right_lists(&self, path: &str, logged: &Attributes) -> bool {
        let attributes = self.fs.attributes(path).unwrap_or_default();
        let shown: String = attributes.iter().map(|(name, value)| in_words(name, value)).collect();
        let lists = logged.xattrs.lists();
        self.accounts.iter().all(|(name, id)| {
            let is_kept = |who: &Principal| match who {
                Principal::Name(former) => {
                    self.number_of(former).is_none() && self.is_passed_on(former, *id)
                }
                Principal::Number(number) => number == id,
            };
            let is_named = lists.named().any(|(_, who)| *who == Principal::Name((*name).into()));
            if shown.contains(&format!("u:{id}:")) {
                is_named || lists.named().any(|(_, who)| is_kept(who))
            } else {
                !is_named
            }
        })
    }
}

impl World {
    pub(super) fn maybe_change_accounts(&mut self) {
        if self.features.has(Feature::Accounts) && self.random.per_mille(CHANCE) {
            let at = self.random.below(self.hosts.len());
            self.change_accounts(at);
        }
    }

    fn change_accounts(&mut self, at: usize) {
        let (mut free, mut accounts) = (NUMBERS.to_vec(), Vec::new());
        for (name, _) in COMMON {
            if self.random.per_mille(600) {
                accounts.push((name, free.swap_remove(self.random.below(free.len()))));
            }
        }
        self.tell(format!("host {at}: has the accounts {accounts:?}"));
        self.report.tally.note(CHANGE);
        self.hosts[at].set_accounts(&accounts);
    }

    /// Judges the owners at rest, and gives all hosts the same accounts.
    pub(super) fn end_account_changes(&mut self) -> Result<(), String> {
        self.check_owners()?;
        self.tell("--- all hosts get the same accounts".to_owned());
        // Files whose account went before they were sent have bare numbers in the log, which have to be free.
        self.hosts.iter_mut().for_each(|host| host.set_accounts(&FINAL));
        self.come_to_rest()?;
        self.check_owners()
    }

    /// Each file has the numbers that its accounts have on its host, and a host that lacks one says so.
    fn check_owners(&mut self) -> Result<(), String> {
        for host in &mut self.hosts {
            let alarms = host.status(self.now_us)?.alarms;
            let is_reported = alarms.iter().any(|it| it.kind == ProblemKind::AccountMissing);
            for (path, (id, _)) in self.log.newest_tree() {
                let full = format!("folder/{path}");
                let (Ok(stat), Some(Record { attributes, .. })) =
                    (host.fs.stat(&full), self.log.record(*id))
                else {
                    continue;
                };
                if lock(&self.written).ignored.covers(path) {
                    continue;
                }
                let (is_right, kind) = attributes
                    .owner
                    .as_ref()
                    .map_or((true, None), |it| host.judge_group(&it.group, stat.gid));
                let is_silent = matches!(kind, Some(KEPT | TAKEN | RENAMED)) && !is_reported;
                if !is_right || is_silent || !host.has_right_lists(&full, attributes) {
                    let (at, gid, owner, lists) =
                        (host.at, stat.gid, &attributes.owner, attributes.xattrs.lists());
                    return Err(format!(
                        "{path} has wrong accounts on host {at}: group {gid} among {:?} for {owner:?} {lists:?}; {alarms:?}",
                        host.accounts
                    ));
                }
                if let Some(kind) = kind {
                    self.report.tally.note(kind);
                }
            }
        }
        Ok(())
    }

    /// Nobody changes the owners and lists of some files. So the log keeps them, whatever interrupts the corrections.
    pub(super) fn try_account_changes(&mut self) -> Result<(), String> {
        self.tell(format!("--- {TRIAL}"));
        self.hosts[0].set_accounts(&COMMON);
        self.come_to_rest()?;
        for path in TRIAL_PATHS.map(|it| format!("folder/{it}")) {
            if self.hosts[0].fs.stat(&path).is_err() {
                self.user_writes(0, &path, path.ends_with("large"))?;
            }
            let fs = &self.hosts[0].fs;
            fs.set_group(&path, COMMON[0].1).map_err(|errno| format!("{path}: {errno}"))?;
            // Not every list fits every kind of file.
            let _ = AttributeChange::of_list_among(&mut self.random, COMMON.map(|it| it.1))
                .simulate(fs, &path);
        }
        self.come_to_rest()?;
        self.hosts.iter().for_each(|host| host.fs.write_back());
        let before = self.logged_accounts();
        for _ in 0..ROUNDS {
            self.disturb_corrections()?;
        }
        self.come_to_rest()?;
        self.end_account_changes()?;
        let after = self.logged_accounts();
        if after != before {
            return Err(format!("a correction was sent: {before:?} became {after:?}"));
        }
        self.report.tally.note(TRIAL);
        Ok(())
    }

    fn logged_accounts(&self) -> [Option<String>; TRIAL_PATHS.len()] {
        TRIAL_PATHS.map(|path| {
            let Attributes { mode, owner, xattrs, .. } =
                &self.log.record(self.log.newest_tree().get(path)?.0)?.attributes;
            Some(format!("{mode:o} {} {:?}", owner.as_ref()?, xattrs.lists()))
        })
    }

    fn disturb_corrections(&mut self) -> Result<(), String> {
        let at = self.random.below(self.hosts.len());
        self.change_accounts(at);
        if self.hosts[at].is_down() {
            self.start(at)?;
        }
        let has_power_cuts = self.features.has(Feature::PowerCuts);
        if !has_power_cuts && self.random.per_mille(300) {
            let path = format!("folder/{}", TRIAL_PATHS[self.random.below(2)]);
            self.user_writes(at, &path, false)?;
        }
        if self.random.per_mille(400) {
            lock(&self.hosts[at].between).dies_in =
                u64::try_from(self.random.below(CALLS_MAX)).ok();
        }
        for _ in 0..self.random.below(STEPS_MAX) {
            self.any_step(400_000)?;
        }
        if has_power_cuts && self.random.per_mille(500) {
            self.hosts[at].kill();
            self.cut_power(at);
        }
        if self.random.per_mille(500) {
            return Ok(());
        }
        self.come_to_rest()?;
        self.check_owners()
    }
}
