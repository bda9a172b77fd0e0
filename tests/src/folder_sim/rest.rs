//! Coming to rest, and what must hold then.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pickbox_fs::simulated::FileSystem;
use pickbox_store::engine::Event;
use pickbox_types::content_id::ContentId;
use pickbox_types::ignored::{IGNORE_BYTES_MAX, IGNORE_FILE, Ignored, Rules, line_for};
use pickbox_types::name::RelPath;
use pickbox_types::pattern::Pattern;
use pickbox_types::record::Body;
use pickbox_types::requests::{Freshness, HoldChoice, Query, Request, Scope};
use pickbox_types::rules::{Assignment, RuleChange, RuleKey, Unignoring};
use pickbox_types::scrub::ScrubKind;
use pickbox_types::stat::Kind;

use super::disk::{bodies, hash, plain, tree};
use super::features::Feature;
use super::host::Host;
use super::ignore_excuses::RELEASED;
use super::ignored_paths::down_to;
use super::people::{SECRET, contents, lock};
use super::replicated_log::content_of;
use super::world::World;

/// Rounds until all is quiet; a second of simulated time each.
const ROUNDS_MAX: usize = 240;
/// For so long, a file with `open=skip` counts as open if its close was not reported and no lease can tell.
const UNCLOSED_US: u64 = 15 * 60 * 1_000_000;
/// Rounds without anything to do that are rest.
const QUIET_ROUNDS: usize = 8;
/// The same where directories without a watch are listed every 30 s.
const QUIET_UNWATCHED: usize = 40;
/// Times that users delete the ignore files or the ignored files before none comes back.
const CLEAN_UPS_MAX: usize = 8;

impl World {
    /// The bytes of a content, wherever a host has them.
    pub(super) fn find(&self, content: ContentId) -> Option<Vec<u8>> {
        fn search(fs: &FileSystem, dir: &str, content: ContentId) -> Option<Vec<u8>> {
            for name in fs.names(dir).unwrap_or_default() {
                let path = if dir.is_empty() { name } else { format!("{dir}/{name}") };
                let found = match fs.stat(&path).map(|stat| stat.kind) {
                    Ok(Kind::Directory) => search(fs, &path, content),
                    Ok(Kind::File) => fs.read(&path).ok().filter(|b| hash(b) == content),
                    _ => None,
                };
                if found.is_some() {
                    return found;
                }
            }
            None
        }
        self.hosts.iter().find_map(|host| search(&host.fs, "", content))
    }

    /// All faults end, all programs end, and everything that can happen happens.
    pub(super) fn come_to_rest(&mut self) -> Result<(), String> {
        if self.conditions.needs_scan() {
            self.hosts.iter_mut().for_each(Host::scan);
        }
        self.settle(if self.conditions.lacks_watches() { QUIET_UNWATCHED } else { QUIET_ROUNDS })
    }

    /// The same, until no host has had work for `enough` rounds.
    pub(super) fn settle(&mut self, enough: usize) -> Result<(), String> {
        self.tell("--- all faults end".to_owned());
        self.conditions.lost_messages = 0;
        self.witness.down_until_us = 0;
        for at in 0..self.hosts.len() {
            let mut between = lock(&self.hosts[at].between);
            (between.users, between.refusals, between.dies_in) = (0, 0, None);
            drop(between);
            lock(&self.hosts[at].people).close_all();
            self.set_full(at, false)?;
            if self.hosts[at].is_down() {
                self.start(at)?;
            }
            self.set_cut_off(at, false)?;
            if lock(&self.hosts[at].people).lone.needs_scan {
                self.hosts[at].scan();
            }
        }
        let has_pauses = self.features.has(Feature::Pause);
        // Of two orders the later one counts, and clocks differ a little.
        for at in (0..self.hosts.len()).filter(|_| has_pauses) {
            self.pass(100_000);
            self.ask(at, Query::SetPause(Scope::Here, None))?;
        }
        let mut quiet = 0;
        let mut busy = false;
        let unwatched = self.conditions.lacks_watches();
        for _ in 0..ROUNDS_MAX {
            let mut any = false;
            for at in 0..self.hosts.len() {
                any |= self.round(at, None)?;
                // One may come back out of quarantine.
                lock(&self.hosts[at].people).remove_pipes("folder");
            }
            busy = any;
            self.pass(1_000_000);
            // A walk of what has no watch begins every 30 s, and may go on into the next round.
            let open = !unwatched && !self.hosts.iter().all(Host::is_idle);
            quiet = if any || !self.is_settled(quiet == 0)? { 0 } else { quiet + 1 };
            if quiet >= enough && !open {
                return Ok(());
            }
            if quiet == ROUNDS_MAX / 2 {
                self.pass(UNCLOSED_US);
            }
        }
        let mut reasons = Vec::new();
        for at in 0..self.hosts.len() {
            let now = self.now_us;
            let host = &mut self.hosts[at];
            let status = host.status(now)?;
            reasons.push(format!(
                "{} idle {} undecided {} unplaced {} live {} held {} left out {} forgotten {} waiting {:?} next {} of {}",
                host.name(),
                host.is_idle(),
                status.undecided,
                status.unplaced,
                status.live,
                status.held,
                status.left_out,
                status.forgetting.done_index,
                status.waiting,
                host.next,
                self.log.len(),
            ));
        }
        reasons.extend(self.admin.unanswered());
        Err(format!("no rest: busy {busy}: {}", reasons.join("; ")))
    }

    /// Users delete their ignored files, and then all rules. Only then can the folders be equal.
    pub(super) fn end_ignoring(&mut self) -> Result<(), String> {
        if !self.features.has_ignore_rules() {
            return Ok(());
        }
        self.check_secrets()?;
        self.check_nothing_is_lost()?;
        self.end_writers()?;
        self.delete_everywhere(SECRET)?;
        if self.features.has(Feature::Rules) {
            self.set_rule(0, "*", Assignment::Unignore(Unignoring::Always))?;
        }
        // A held rule may be rejected, and is written again then.
        for round in 0..2 * CLEAN_UPS_MAX {
            self.delete_everywhere(IGNORE_FILE)?;
            // A file stays ignored when it loses its rule. A rule that is written and then edited away releases it.
            let pinned = self.reported_pins()?;
            let lines = self.lines_for_differences(&pinned, round > 1);
            if lines.is_empty() {
                return Ok(());
            }
            lines.lines().for_each(|_| self.report.tally.note(RELEASED));
            self.free_name_of_rules(round)?;
            for rules in [&lines, &format!("# no rules in round {round}\n")] {
                lock(&self.hosts[0].people).write_rules(&format!("folder/{IGNORE_FILE}"), rules);
                self.come_to_rest()?;
            }
        }
        self.delete_everywhere(IGNORE_FILE)
    }

    /// A user renames a directory that has the name of the ignore file at the top.
    fn free_name_of_rules(&mut self, round: usize) -> Result<(), String> {
        let (host, path) = (&self.hosts[0], format!("folder/{IGNORE_FILE}"));
        if !host.fs.stat(&path).is_ok_and(|stat| stat.kind == Kind::Directory) {
            return Ok(());
        }
        lock(&host.people).deeds += 1;
        let renamed = host.fs.rename(&path, &format!("folder/no-rules-{round}"));
        renamed.map_err(|errno| format!("{path}: {errno}"))?;
        self.come_to_rest()
    }

    /// Removes the rules `writer`, once the locks that keep them have expired.
    fn end_writers(&mut self) -> Result<(), String> {
        for _ in 0..ROUNDS_MAX {
            let Some((path, _)) = self.log.state().rules().writers().next() else { return Ok(()) };
            let pattern = Pattern::of_path(&path).ok_or("a writer has no pattern")?;
            self.ask(0, Query::ChangeRules(RuleChange::Unset(pattern, vec![RuleKey::Writer])))?;
            self.settle(1)?;
            self.pass(30_000_000);
            self.settle(1)?;
        }
        Err("a writer cannot be removed".to_owned())
    }

    /// The paths that `status` names as still ignored without a rule, each with its host. Comparing the hosts does not
    /// find all of them: each may keep the same version, while a restore has put another one into the log.
    fn reported_pins(&mut self) -> Result<Vec<(usize, String)>, String> {
        let mut paths = Vec::new();
        for host in &mut self.hosts {
            let lines = host.status(self.now_us)?.ignoring;
            let pins = lines.iter().filter_map(|line| line.split_once(": stays on this host"));
            paths.extend(pins.map(|(path, _)| (host.at, path.to_owned())));
        }
        Ok(paths)
    }

    /// An ignore line for each path that a rule has covered, and that the hosts and the log do not agree on.
    /// A host may also ignore a covered directory above it that the others have replicated since.
    fn lines_for_differences(&self, pinned: &[(usize, String)], names_directories: bool) -> String {
        let mut trees = vec![BTreeMap::new(); self.hosts.len()];
        self.hosts.iter().zip(&mut trees).for_each(|(host, found)| tree(&host.fs, "folder", found));
        let logged = self.log.newest_tree().keys().map(|path| format!("folder/{path}"));
        let paths: BTreeSet<_> =
            trees.iter().flat_map(BTreeMap::keys).cloned().chain(logged).collect();
        let differing = paths.iter().filter_map(|full| {
            let path = full.strip_prefix("folder/")?;
            let is_agreed = pinned.iter().all(|(_, it)| it != path)
                && self.log.newest_tree().contains_key(path)
                && trees
                    .iter()
                    .all(|it| it.contains_key(full) && it.get(full) == trees[0].get(full));
            (!is_agreed).then_some(path)
        });
        let mut named = BTreeSet::new();
        for path in differing {
            if names_directories {
                named.extend(down_to(path));
            } else {
                named.insert(path);
            }
        }
        named.retain(|path| lock(&self.written).ignored.covers(path));
        let adopted = pinned.iter().filter(|(at, path)| self.hosts[*at].may_keep_adopted(path));
        named.extend(adopted.map(|(_, path)| path.as_str()));
        let lines = named.into_iter().filter_map(|path| line_for(&RelPath::new(path).ok()?));
        // What does not fit into one ignore file is left for the next round.
        let mut room = IGNORE_BYTES_MAX;
        let fits = |line: &String| {
            room = room.saturating_sub(u64::try_from(line.len()).unwrap_or(u64::MAX));
            room > 0
        };
        lines.map(|line| line + "\n").take_while(fits).collect()
    }

    /// At rest the log's tree has no ignored path, and some host can supply each of its contents.
    pub(super) fn check_settled_tree(&self) -> Result<(), String> {
        let (mut found, mut files) = (Vec::new(), BTreeMap::new());
        self.hosts.iter().for_each(|host| contents(&host.fs, "", &mut found));
        for (path, (_, body)) in self.log.newest_tree() {
            let Some(content) = content_of(body) else { continue };
            if !found.contains(&content) && !self.is_packed(content) {
                return Err(format!("no host has the content of {path}"));
            }
            if let Some(directory) =
                path.strip_suffix(IGNORE_FILE).filter(|it| it.is_empty() || it.ends_with('/'))
            {
                let text = self.find(content).unwrap_or_default();
                let directory = RelPath::new(directory.trim_end_matches('/')).unwrap_or_default();
                files.insert(directory, Arc::new(Rules::parse(&text)));
            }
        }
        let rules = Ignored::new(files);
        let is_ignored = |path: &str, body: &Body| {
            RelPath::new(path).is_ok_and(|path| rules.by(&path, *body == Body::Directory).is_some())
        };
        match self.log.newest_tree().iter().find(|(path, (_, body))| is_ignored(path, body)) {
            Some((path, _)) => Err(format!("the log has the ignored {path} at rest")),
            None => Ok(()),
        }
    }

    pub(super) fn delete_everywhere(&mut self, name: &str) -> Result<(), String> {
        for _ in 0..CLEAN_UPS_MAX {
            self.tell(format!("--- users delete each {name}"));
            let deleted = self.hosts.iter().map(|it| lock(&it.people).delete_named("folder", name));
            if deleted.filter(|any| *any).count() == 0 {
                return Ok(());
            }
            self.come_to_rest()?;
        }
        Err(format!("{name} keeps coming back"))
    }

    /// Whether no host has work left. `is_news` says that the statuses have to be judged.
    fn is_settled(&mut self, is_news: bool) -> Result<bool, String> {
        let mut settled = self.admin.unanswered().next().is_none();
        for at in 0..self.hosts.len() {
            let status = self.hosts[at].status(self.now_us)?;
            if is_news {
                self.judge_status(at, &status)?;
            }
            if status.held > 0 {
                settled = false;
                let decisions = [Query::Approve, Query::Approve, Query::Reject];
                let decide = self.random.pick(&decisions).unwrap_or(Query::Approve);
                self.ask(at, decide(HoldChoice::All))?;
            }
            settled &= !self.release_withheld(at, &status.ignoring)?;
            let host = &self.hosts[at];
            settled &= status.forgetting.done_index >= self.log.state().last_forget().get();
            if status.blocked > 0 {
                // The status asks a person to act where the daemon may not change a file of another user.
                lock(&host.people).hand_over("folder");
                self.remove_ignored_obstacles(at, &status.waiting);
            }
            settled &= status.live && status.undecided + status.unplaced == 0;
            // What could not be read while calls were refused can be by now, and is tried again.
            settled &= status.left_out == 0;
            if status.left_out > 0 {
                self.remove_long_rules(at);
            }
            settled &= host.next == self.log.len();
        }
        Ok(settled)
    }

    /// An admin releases the files that a host withholds after a rejoin, unless a rule has covered them. Returns whether
    /// there were any.
    fn release_withheld(&mut self, at: usize, ignoring: &[String]) -> Result<bool, String> {
        let mut has_released = false;
        for line in ignoring {
            if let Some((path, _)) = line.split_once(": stays on this host, because it may have")
                && !lock(&self.written).ignored.covers(path)
                && let Some(pattern) = RelPath::new(path).ok().as_ref().and_then(Pattern::of_path)
            {
                let always = vec![Assignment::Unignore(Unignoring::Always)];
                self.ask(at, Query::ChangeRules(RuleChange::Set(pattern, always)))?;
                has_released = true;
            }
        }
        Ok(has_released)
    }

    /// A user deletes the ignore files that the status reports as too long. A file may grow while a client renames it.
    fn remove_long_rules(&self, at: usize) {
        for (path, body) in bodies(&self.hosts[at].fs, "folder") {
            if path.ends_with(IGNORE_FILE)
                && matches!(body, Body::File { size, .. } if size > IGNORE_BYTES_MAX)
            {
                let mut people = lock(&self.hosts[at].people);
                people.deeds += 1;
                people.delete(&format!("folder/{path}"));
            }
        }
    }

    /// An ignored file may be in the way. So among the covered paths, a user deletes what only this host has, and what
    /// the lines of the status name as being in the way.
    fn remove_ignored_obstacles(&self, at: usize, waiting: &[String]) {
        let (host, tree) = (&self.hosts[at], self.log.newest_tree());
        for (path, body) in bodies(&host.fs, "folder") {
            // An ignored directory may have the name of one in the log. Once its files are gone, it is empty.
            let lacks_all_entries = || {
                host.fs.names(&format!("folder/{path}")).is_ok_and(|names| names.is_empty())
                    && tree.keys().any(|it| it.starts_with(&format!("{path}/")))
            };
            let is_local =
                tree.get(&path).is_none_or(|(_, agreed)| *agreed != body) || lacks_all_entries();
            let named = format!("because of an error at {path}: File exists");
            let is_named = waiting.iter().any(|line| line.contains(&named));
            if (is_local || is_named) && host.may_be_obstacle(&path, &body) {
                let mut people = lock(&host.people);
                people.deeds += 1;
                people.delete(&format!("folder/{path}"));
            }
        }
    }

    /// Has each node compare its folder with the log, as `fsck` does. At rest it must find no difference.
    pub(super) fn check_with_fsck(&mut self) -> Result<(), String> {
        for at in 0..self.hosts.len() {
            let (kind, now) = (ScrubKind::Fsck, self.now_us);
            let request = Request {
                query: Query::Scrub(kind),
                freshness: Freshness::Local,
                reply: Box::new(drop),
            };
            self.hosts[at].give(now, Event::Request(request))?;
            let mut report = None;
            for _ in 0..ROUNDS_MAX {
                report = self.hosts[at].status(self.now_us)?.scrub.filter(|report| report.done);
                if report.is_some() {
                    break;
                }
                self.round(at, None)?;
                self.pass(100_000);
            }
            let report = report.ok_or("fsck does not end")?;
            // A file with several names may change without an event, so one with a new change time is skipped.
            let fs = &self.hosts[at].fs;
            let linked = bodies(fs, "folder").into_keys().filter(|path| {
                fs.stat(&format!("folder/{path}"))
                    .is_ok_and(|stat| stat.kind == Kind::File && stat.nlink > 1)
            });
            let may_skip = u64::try_from(linked.count()).unwrap_or(0);
            if report.repaired.count + report.problems.count > 0 || report.skipped > may_skip {
                return Err(format!("fsck on host {at}: {report:?}"));
            }
        }
        Ok(())
    }

    /// At rest everything is the same everywhere, and nothing is lost.
    pub(super) fn check_rest(&mut self) -> Result<(), String> {
        let now = self.now_us;
        let mut first: Option<(BTreeMap<String, String>, String)> = None;
        for host in &mut self.hosts {
            let mut own = BTreeMap::new();
            tree(&host.fs, "folder", &mut own);
            let status = host.status(now)?;
            self.report.conflicts = status.conflicts;
            let Some((tree, digest)) = &first else {
                if status.records != u64::try_from(own.len()).unwrap_or(0) {
                    return Err(format!(
                        "{} records, and the folder shows {own:#?}",
                        status.records
                    ));
                }
                first = Some((own, status.digest));
                continue;
            };
            if *tree != own {
                let path = tree.keys().chain(own.keys()).find(|it| tree.get(*it) != own.get(*it));
                let [first, here] = [tree, &own].map(|it| path.and_then(|path| it.get(path)));
                return Err(format!(
                    "{path:?} is {first:?} on node1, and {here:?} on {}",
                    host.name()
                ));
            }
            if *digest != status.digest {
                return Err(format!("the digests differ: {digest} and {}", status.digest));
            }
        }
        self.check_lone_writers()?;
        self.check_folders_at_rest()?;
        self.check_forgotten()?;
        self.check_hooks()?;
        self.check_histories()?;
        self.check_nothing_is_lost()
    }

    /// No history has other bytes under the name of a content.
    fn check_histories(&self) -> Result<(), String> {
        for host in &self.hosts {
            host.check_patches()?;
            for (path, body) in bodies(&host.fs, "state/history") {
                // The name of a file in `former/` has its inode number after the hash.
                let hash = path.rsplit('/').next().and_then(|name| name.split('.').next());
                if let Some(content) = content_of(&body)
                    && !path.starts_with("packs/")
                    && !path.starts_with("patches/")
                    && hash.and_then(ContentId::parse_hex).map(plain) != Some(content)
                {
                    return Err(format!("the history of host {} has {body:?} at {path}", host.at));
                }
            }
        }
        Ok(())
    }
}
