//! Nothing is lost (P2), except for the contents that an excuse names.

use std::collections::BTreeSet;
use std::sync::Arc;

use pickbox_types::content_id::ContentId;
use pickbox_types::history_rows::HistoryKey;
use pickbox_types::op::Op;
use pickbox_types::rules::{IgnoredFiles, RuleSet};

use super::disk::bodies;
use super::forgettable::forgettable;
use super::host::Host;
use super::judge::SET_ASIDE;
use super::people::{Written, contents, lock};
use super::world::World;

const FORGOTTEN: &str = "excused: a version of a forgotten path is gone";
const UNLISTED: &str = "excused: forget removed a content that the log does not have";
const DISPOSED: &str = "excused: a disposable ignored file is gone";
const REPAIRED: &str = "excused: a content from before a power cut is only in a history";
pub(super) const DISCARDED: &str =
    "excused: a restored disk lost a content, and a recovery its entry";
pub(super) const UNWANTED: &str =
    "excused: a restored disk lost a large content that the other hosts ignore";
/// The excuses that a run counts.
pub(super) const KINDS: &[&str] = &[FORGOTTEN, UNLISTED, DISPOSED, REPAIRED, DISCARDED, UNWANTED];

/// What the log has allowed the daemons to remove. A recovery takes nothing back: they may have acted already.
#[derive(Debug, Default)]
pub(super) struct Removable {
    /// The old versions of forgotten paths; `None` until a `forget` is committed.
    forgotten: Option<BTreeSet<ContentId>>,
    /// Each state of the rules by pattern.
    rules: Vec<Arc<RuleSet>>,
}

impl Removable {
    fn is_disposable(&self, path: &str) -> bool {
        let mut policies = self.rules.iter().map(|rules| rules.policy(path.as_bytes(), false));
        policies.any(|policy| policy.ignored == IgnoredFiles::Disposable)
    }
}

impl World {
    /// Notes what the last entry ignores or allows to be removed. Fails if it forgets more than its paths stand for.
    pub(super) fn note_last_entry(&mut self) -> Result<(), String> {
        if self.features.has_ignore_rules() {
            lock(&self.written).ignored.note_tree(self.log.newest_tree(), &self.held);
        }
        let (state, length) = (self.log.state(), self.log.len());
        if self.removable.rules.last() != Some(state.rules()) {
            self.removable.rules.push(state.rules().clone());
        }
        if state.last_forget() != state.position().index {
            return Ok(());
        }
        let forgotten = self.removable.forgotten.get_or_insert_default();
        for op in self.log.changes_in(length - 1..length).flat_map(|change| change.ops) {
            if let Op::Forget(path) = op {
                forgotten.extend(forgettable(&self.log, &String::from_utf8_lossy(path.as_bytes())));
            }
        }
        let rows = state.forgotten(HistoryKey::default(), usize::MAX);
        let rows = rows.map_err(|error| error.to_string())?;
        match rows.iter().find(|row| !forgotten.contains(&row.content)) {
            Some(row) => Err(format!("entry {length} forgets {} of another path", row.content)),
            None => Ok(()),
        }
    }

    /// Whether a small content is among others in a file of some history.
    pub(super) fn is_packed(&self, content: ContentId) -> bool {
        self.hosts.iter().any(|host| self.is_packed_on(host, content))
    }

    /// The same for the history of one host.
    pub(super) fn is_packed_on(&self, host: &Host, content: ContentId) -> bool {
        let Some(bytes) = self.held.get(&content) else { return false };
        let paths = bodies(&host.fs, "state/history").into_keys();
        let mut packs =
            paths.filter_map(|path| host.fs.read(&format!("state/history/{path}")).ok());
        packs.any(|pack| pack.windows(bytes.len().max(1)).any(|part| part == bytes))
    }

    /// Some host has each content that no user has ended, and each version that a daemon has removed from its history.
    pub(super) fn check_nothing_is_lost(&mut self) -> Result<(), String> {
        let (mut found, mut shown) = (Vec::new(), Vec::new());
        for host in &self.hosts {
            contents(&host.fs, "", &mut found);
            found.extend(host.patched_contents());
            contents(&host.fs, "folder", &mut shown);
            contents(&host.fs, SET_ASIDE, &mut shown);
        }
        let written = lock(&self.written);
        let versions = written.purged.iter().filter(|it| self.log.has_had(**it));
        for content in written.kept.keys().chain(versions).collect::<BTreeSet<_>>() {
            if shown.contains(content) {
                continue;
            }
            let is_stored = found.contains(content) || self.is_packed(*content);
            // No command lists a content that the log never had, so a copy of that in a history does not count.
            if is_stored && self.committed.contains_key(content) {
                continue;
            }
            let excuse = if is_stored && written.at_power_cut.contains(content) {
                Some(REPAIRED)
            } else {
                self.excuse_for_loss(*content, &written)
            };
            self.report.tally.note(excuse.ok_or_else(|| match written.kept.get(content) {
                Some((host, begin)) => {
                    format!("a content that host {host} wrote is gone: {content} {begin:?}")
                }
                None => format!("the old version {content} was removed from all histories"),
            })?);
        }
        Ok(())
    }

    fn excuse_for_loss(&self, content: ContentId, written: &Written) -> Option<&'static str> {
        let mut ignored_at = written.ignored.paths_of(content).into_iter().flatten();
        if ignored_at.any(|path| self.removable.is_disposable(path)) {
            return Some(DISPOSED);
        }
        if self.only_in_log.contains(&content) && self.committed.get(&content) == Some(&None) {
            return Some(DISCARDED);
        }
        let is_ignored = written.ignored.paths_of(content).is_some();
        if is_ignored && self.only_in_log.contains(&content) && self.offered.contains(&content) {
            return Some(UNWANTED);
        }
        if self.removable.forgotten.as_ref()?.contains(&content) {
            return Some(FORGOTTEN);
        }
        // Any `forget` clears the histories of the bytes that belong to no version. A recovery or a repair leaves those.
        let is_unlisted = match self.committed.get(&content) {
            Some(entry) => entry.is_none(),
            None => written.at_power_cut.contains(&content),
        };
        is_unlisted.then_some(UNLISTED)
    }
}
