//! Short stories whose right outcome is known at every step. They are played on the hosts of a seed once these are at
//! rest, with the rules, pins and histories that the seed has left, and with the daemons' parts in a random order.

use pickbox_types::content_id::ContentId;
use pickbox_types::ignored::IGNORE_FILE;
use pickbox_types::name::RelPath;
use pickbox_types::pattern::Pattern;
use pickbox_types::requests::{HoldChoice, Query};
use pickbox_types::rules::{Assignment, IgnoredFiles, RuleChange, SendOrder, Unignoring};

use super::disk::bodies;
use super::features::Feature;
use super::machinery::Part;
use super::people::{SECRET, lock};
use super::world::World;

/// The trials that a run counts.
pub(super) const KINDS: &[&str] = &[
    "trial: a rejected hold",
    "trial: strict order",
    "trial: a swapped file",
    "trial: a restored ignore file",
    "trial: disposable files",
    super::receiver_cuts::KIND,
    "trial: a copied snapshot and a power cut",
];
/// The files of a site that is deleted.
const SITE_FILES: usize = 40;
/// Longer than the window in which deletions are counted together.
const WINDOW_US: u64 = 700_000_000;
/// Steps of the daemons after a change, in which a promise is watched.
const WATCHED_STEPS: usize = 60;

impl World {
    /// Plays the trials that fit the features of this seed.
    pub(super) fn hold_trials(&mut self) -> Result<(), String> {
        // Without a watch, changes are found late and in no order.
        if self.hosts.len() < 2 || self.conditions.lacks_watches() {
            return Ok(());
        }
        let at = self.random.below(self.hosts.len());
        if self.features.has(Feature::Rules) {
            self.publish_in_order(at)?;
        }
        if self.features.has(Feature::Secrets) {
            self.restore_ignore_file(at)?;
            self.dispose_of_ignored(at)?;
        }
        if self.features.has(Feature::Deployments) {
            self.swap_file(at)?;
        }
        if self.features.has(Feature::Holds) {
            self.delete_and_reject(at)?;
        }
        Ok(())
    }

    pub(super) fn set_rule(
        &mut self,
        at: usize,
        pattern: &str,
        value: Assignment,
    ) -> Result<(), String> {
        let pattern = Pattern::parse(pattern).map_err(|error| error.to_string())?;
        self.ask(at, Query::ChangeRules(RuleChange::Set(pattern, vec![value])))?;
        self.settle(1)
    }

    /// A backup that is copied over an ignore file spreads no host's own file.
    fn restore_ignore_file(&mut self, at: usize) -> Result<(), String> {
        self.tell("--- trial: a restored ignore file".to_owned());
        self.set_rule(at, "/own", Assignment::Unignore(Unignoring::Edit))?;
        self.user_writes(at, "folder/own/index", false)?;
        let (file, backup) = (format!("folder/own/{IGNORE_FILE}"), "*.tmp\n");
        for rules in [backup, &format!("{backup}{SECRET}\n")] {
            lock(&self.hosts[at].people).write_rules(&file, rules);
            self.settle(1)?;
        }
        for host in 0..self.hosts.len() {
            let text = self.user_writes(host, &format!("folder/own/{SECRET}"), false)?;
            lock(&self.written).secrets.insert(ContentId::of(&text), host);
        }
        let restorer = self.random.below(self.hosts.len());
        lock(&self.hosts[restorer].people).write_rules(&file, backup);
        (0..WATCHED_STEPS).try_for_each(|_| self.any_step(400_000))?;
        self.settle(1)?;
        self.check_secrets()?;
        self.expect_unreleased(true)?;
        self.set_rule(at, "/own", Assignment::Unignore(Unignoring::Never))?;
        self.expect_unreleased(false)?;
        self.check_secrets()?;
        self.report.tally.note("trial: a restored ignore file");
        self.delete_everywhere(SECRET)?;
        self.delete_everywhere(IGNORE_FILE)
    }

    /// Checks whether each host asks for a decision about its own file.
    fn expect_unreleased(&mut self, is_expected: bool) -> Result<(), String> {
        let path = RelPath::new(format!("own/{SECRET}")).map_err(|error| error.to_string())?;
        for host in &mut self.hosts {
            let groups = host.status(self.now_us)?.unreleased;
            if groups.iter().any(|it| it.concerns(&path)) != is_expected {
                return Err(format!("host {} reports {groups:?} as still ignored", host.at));
            }
        }
        Ok(())
    }

    /// Two directories are deleted in which another host has ignored files. Only the disposable file may go.
    fn dispose_of_ignored(&mut self, at: usize) -> Result<(), String> {
        self.tell("--- trial: disposable files".to_owned());
        self.set_rule(at, "/app/cache", Assignment::Ignored(IgnoredFiles::Disposable))?;
        let directories = ["folder/app/cache", "folder/app/data"];
        for directory in directories {
            self.user_writes(at, &format!("{directory}/index"), false)?;
        }
        lock(&self.hosts[at].people).write_rules(&format!("folder/app/{IGNORE_FILE}"), SECRET);
        self.settle(1)?;
        let other = (at + 1) % self.hosts.len();
        for directory in directories {
            let path = format!("{directory}/{SECRET}");
            let text = self.user_writes(other, &path, false)?;
            lock(&self.written).kept.insert(ContentId::of(&text), (other, path));
            lock(&self.hosts[at].people).delete(directory);
        }
        self.settle(1)?;
        self.report.tally.note("trial: disposable files");
        // A file that is gone by now stays among those that must not be lost.
        self.delete_everywhere(SECRET)?;
        self.delete_everywhere(IGNORE_FILE)
    }

    /// A user writes a new content, and makes the directories above it.
    pub(super) fn user_writes(
        &mut self,
        at: usize,
        path: &str,
        is_large: bool,
    ) -> Result<Vec<u8>, String> {
        let text = lock(&self.written).unique_text(at, is_large);
        self.user_writes_bytes(at, path, &text)?;
        Ok(text)
    }

    /// The same with given bytes, which no file has had.
    pub(super) fn user_writes_bytes(
        &mut self,
        at: usize,
        path: &str,
        text: &[u8],
    ) -> Result<ContentId, String> {
        let content = ContentId::of(text);
        lock(&self.written).finished.insert(content);
        lock(&self.hosts[at].people).deeds += 1;
        let fs = &self.hosts[at].fs;
        // Most of them exist.
        for (end, _) in path.match_indices('/') {
            let _ = fs.make_dir(&path[..end]);
        }
        if let Ok(former) = fs.read(path) {
            lock(&self.written).ended.insert((at, ContentId::of(&former)));
        }
        fs.write(path, text).map_err(|errno| format!("{path}: {errno}"))?;
        self.tell(format!("host {at} user: writes {path}"));
        Ok(content)
    }

    /// One part of one daemon works, and up to `most_us` pass.
    pub(super) fn any_step(&mut self, most_us: u64) -> Result<(), String> {
        let at = self.random.below(self.hosts.len());
        let part = self.random.pick(&Part::ALL).unwrap_or(Part::Turn);
        self.machinery(at, part)?;
        let us = self.random.pick(&[100, 1_000, most_us / 10, most_us]).unwrap_or(0);
        self.pass(us);
        Ok(())
    }

    /// Under `order=strict` no host shows an index before the packages that were written before it.
    fn publish_in_order(&mut self, at: usize) -> Result<(), String> {
        self.tell("--- trial: strict order".to_owned());
        self.set_rule(at, "/repository", Assignment::Order(SendOrder::Strict))?;
        self.user_writes(at, "folder/repository/index", false)?;
        self.settle(1)?;
        let mut indexes = Vec::new();
        for release in 0..3 {
            self.user_writes(at, &format!("folder/repository/{release}.deb"), true)?;
            indexes.push(self.user_writes(at, "folder/repository/index", false)?);
            for _ in 0..self.random.below(2 * WATCHED_STEPS) {
                self.any_step(4_000_000)?;
                for host in &self.hosts {
                    let index = host.fs.read("folder/repository/index").unwrap_or_default();
                    let named =
                        indexes.iter().position(|it| *it == index).map_or(0, |last| last + 1);
                    let is_missing = |release: &usize| {
                        host.fs.stat(&format!("folder/repository/{release}.deb")).is_err()
                    };
                    if let Some(release) = (0..named).find(is_missing) {
                        return Err(format!("host {} has an index before {release}.deb", host.at));
                    }
                }
            }
        }
        self.report.tally.note("trial: strict order");
        self.settle(1)
    }

    /// A name that is vacated and filled again with a large file is never free on another host.
    fn swap_file(&mut self, at: usize) -> Result<(), String> {
        self.tell("--- trial: a swapped file".to_owned());
        let [data, old, new] = ["data", "old", "new"].map(|name| format!("folder/swapped/{name}"));
        let was_large = self.random.per_mille(500);
        self.user_writes(at, &data, was_large)?;
        self.settle(1)?;
        self.user_writes(at, &new, true)?;
        (0..self.random.below(WATCHED_STEPS)).try_for_each(|_| self.any_step(100_000))?;
        let fs = &self.hosts[at].fs;
        fs.rename(&data, &old)
            .and_then(|()| fs.rename(&new, &data))
            .map_err(|errno| errno.to_string())?;
        self.tell(format!("host {at} user: swaps {data}"));
        for _ in 0..2 * WATCHED_STEPS {
            self.any_step(400_000)?;
            if let Some(host) = self.hosts.iter().find(|host| host.fs.stat(&data).is_err()) {
                return Err(format!("{data} is missing on host {}", host.at));
            }
        }
        self.report.tally.note("trial: a swapped file");
        self.settle(1)
    }

    /// While the deletion of a site is held, the other hosts lack one file at most. `reject` brings all back.
    fn delete_and_reject(&mut self, at: usize) -> Result<(), String> {
        self.tell("--- trial: a rejected hold".to_owned());
        let paths: Vec<_> =
            (0..SITE_FILES).map(|n| format!("folder/site/{}/{n}", n / 16)).collect();
        paths.iter().try_for_each(|path| self.user_writes(at, path, false).map(drop))?;
        self.settle(1)?;
        self.pass(WINDOW_US);
        self.settle(1)?;
        let whole = bodies(&self.hosts[at].fs, "folder/site");
        for path in &paths {
            lock(&self.hosts[at].people).deeds += 1;
            self.hosts[at].fs.unlink(path).map_err(|errno| format!("{path}: {errno}"))?;
            self.tell(format!("host {at} user: deletes {path}"));
            // The watcher keeps up, as a thread does.
            self.round(at, None)?;
            (0..self.random.below(4)).try_for_each(|_| self.any_step(20_000))?;
        }
        for _ in 0..SITE_FILES {
            (0..self.hosts.len()).try_for_each(|at| self.round(at, None).map(drop))?;
            self.pass(100_000);
        }
        if self.hosts[at].status(self.now_us)?.held == 0 {
            // The folder is large, or a rule exempts it.
            return self.settle(1);
        }
        let missing = |world: &Self, at: usize| {
            whole.len() - bodies(&world.hosts[at].fs, "folder/site").len()
        };
        if let Some(other) =
            (0..self.hosts.len()).find(|other| *other != at && missing(self, *other) > 1)
        {
            return Err(format!(
                "{} files are missing on host {other} during a hold",
                missing(self, other)
            ));
        }
        if self.random.per_mille(500) {
            self.hosts[at].kill();
            self.start(at)?;
            (0..SITE_FILES).try_for_each(|_| self.round(at, None).map(drop))?;
        }
        self.ask(at, Query::Reject(HoldChoice::All))?;
        self.settle(1)?;
        self.report.tally.note("trial: a rejected hold");
        match self.hosts.iter().find(|host| bodies(&host.fs, "folder/site") != whole) {
            Some(host) => {
                Err(format!("the site is not whole on host {} after the rejection", host.at))
            }
            None => Ok(()),
        }
    }
}
