//! A host loses its power. What that leaves of a version must not replace the version.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::content_id::ContentId;
use pickbox_types::op::{Change, Op};

use super::disk::bodies;
use super::judge::is_within;
use super::people::lock;
use super::replicated_log::content_of;
use super::world::World;

const DAMAGED: &str = "judged: a power cut leaves other bytes of a version";

/// What a run counts of this.
pub(super) const KINDS: &[&str] = &[DAMAGED];

/// A boot takes longer than the second to which the uptime is rounded.
const BOOT: std::time::Duration = std::time::Duration::from_secs(2);

/// The bytes that a power cut has left at a path, where both the disk and the log had a version.
#[derive(Debug)]
pub(super) struct Remnant {
    at: usize,
    path: String,
    version: ContentId,
    left: ContentId,
}

impl World {
    pub(super) fn cut_power(&mut self, at: usize) {
        self.tell(format!("host {at}: power cut"));
        lock(&self.hosts[at].people).bring_folder_back();
        let before = self.files_of(at);
        self.lose_power(at, |world| {
            let random = &mut world.random;
            world.hosts[at].fs.cut_power(&mut |below| {
                u64::try_from(random.below(usize::try_from(below).unwrap_or(1))).unwrap_or(0)
            });
        });
        self.note_remnants(at, &before);
        self.report.tally.note("a power cut");
    }

    /// Ends all programs of a host, and lets `take_back` decide what its disk has afterwards.
    pub(super) fn lose_power<T>(&mut self, at: usize, take_back: impl FnOnce(&mut Self) -> T) -> T {
        if self.features.has_reboots() {
            self.hosts.iter().for_each(|host| host.fs.pass(BOOT));
        }
        let before = self.files_of(at);
        let result = take_back(self);
        lock(&self.hosts[at].people)
            .after_cut(|content| self.committed.get(&content).is_some_and(Option::is_some));
        let after: BTreeSet<_> = self.files_of(at).into_values().collect();
        self.hosts[at].damaged.extend(before.into_values().filter(|it| !after.contains(it)));
        result
    }

    fn files_of(&self, at: usize) -> BTreeMap<String, ContentId> {
        let all = bodies(&self.hosts[at].fs, "folder").into_iter();
        all.filter_map(|(path, body)| Some((path, content_of(&body)?))).collect()
    }

    fn note_remnants(&mut self, at: usize, before: &BTreeMap<String, ContentId>) {
        // The only host may have nothing better. And without a reboot, a daemon trusts the times after its last sign.
        if self.hosts.len() < 2 || !self.features.has_reboots() {
            return;
        }
        for (path, left) in self.files_of(at) {
            let logged = self.log.newest_tree().get(&path).and_then(|(_, body)| content_of(body));
            // Users make empty files too. All other contents are unique.
            if let Some(version) = logged.filter(|it| before.get(&path) == Some(it))
                && ![version, ContentId::of(b"")].contains(&left)
            {
                self.report.tally.note(DAMAGED);
                self.remnants.push(Remnant { at, path, version, left });
            }
        }
    }

    /// Fails if the last entry, a change of this host, has put a remnant in the place of its version.
    pub(super) fn check_remnants(&self, at: usize, change: &Change) -> Result<(), String> {
        let content_at = |length, path: &str| content_of(&self.log.tree(length).get(path)?.1);
        for Remnant { path, version, left, .. } in self.remnants.iter().filter(|it| it.at == at) {
            let is_sent = change.ops.iter().any(
                |op| matches!(op, Op::Replace { new, .. } if content_of(&new.body) == Some(*left)),
            );
            // A user may have shortened the file again. A writer goes on with what its disk has, like a single host.
            let mut writers = self.log.state().rules().writers();
            let is_meant = lock(&self.hosts[at].people).saved.contains(left)
                || writers.any(|(directory, _)| is_within(path, directory.to_string().as_str()));
            if is_sent
                && !is_meant
                && content_at(self.log.len() - 1, path) == Some(*version)
                && content_at(self.log.len(), path) == Some(*left)
            {
                return Err(format!("what a power cut left of {path} on host {at} replaces it"));
            }
        }
        Ok(())
    }
}
