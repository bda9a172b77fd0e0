//! Finds files to which several hosts keep appending, such as a shared log. Appends are not merged, so their lines end
//! up in conflict copies.
//!
//! This only leads to a notice in the status. It is a guess from the sizes of versions, so forgetting a file costs
//! nothing but a later notice.

use std::collections::BTreeMap;

use pickbox_raft_core::ids::NodeId;
use pickbox_types::op::{Change, Op, Outcome};
use pickbox_types::record::{Body, FileId};

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

/// A host that has not written to a file for so long has stopped.
const WINDOW_MS: u64 = 10 * 60 * 1_000;
/// A host keeps appending if the file was longer so many times than when it wrote before. A single longer version is an
/// ordinary edit.
const GROWTHS_MIN: u8 = 2;
/// The most growths that are counted. Each version that is not longer takes one away. So the rotation of a log does not
/// end the notice, but a few ordinary edits do.
const GROWTHS_MAX: u8 = 4;
/// The most files that are followed.
const FILES_MAX: usize = 1_024;
/// The most files that the status names.
const NAMED_MAX: usize = 5;

/// The recent writers of files.
#[derive(Debug, Default)]
pub(in crate::engine) struct Appenders(BTreeMap<FileId, BTreeMap<NodeId, Writer>>);

/// What one host last wrote to a file, and how often the file had grown.
#[derive(Clone, Copy, Debug)]
struct Writer {
    size: u64,
    at_ms: u64,
    growths: u8,
}

impl Writer {
    fn is_recent(self, now_ms: u64) -> bool {
        now_ms < self.at_ms + WINDOW_MS
    }
}

impl Appenders {
    /// Counts a version of a file, or of one of its conflict copies.
    fn wrote(&mut self, file: FileId, node: NodeId, size: u64, now_ms: u64) {
        if self.0.len() >= FILES_MAX && !self.0.contains_key(&file) {
            // Files with a single writer go first. If that frees too little, this search would soon run again, so all go.
            self.0.retain(|_, writers| {
                writers.values().filter(|writer| writer.is_recent(now_ms)).count() > 1
            });
            if self.0.len() >= FILES_MAX / 2 {
                self.0.clear();
            }
        }
        let writers = self.0.entry(file).or_default();
        writers.retain(|_, writer| writer.is_recent(now_ms));
        let growths = match writers.get(&node) {
            Some(before) if size > before.size => GROWTHS_MAX.min(before.growths + 1),
            before => before.map_or(0, |before| before.growths.saturating_sub(1)),
        };
        writers.insert(node, Writer { size, at_ms: now_ms, growths });
    }

    /// The files to which several hosts keep appending, with these hosts.
    fn shared(&self, now_ms: u64) -> impl Iterator<Item = (FileId, Vec<NodeId>)> {
        self.0.iter().filter_map(move |(file, writers)| {
            let appends =
                |writer: &Writer| writer.is_recent(now_ms) && writer.growths >= GROWTHS_MIN;
            let nodes: Vec<_> = writers
                .iter()
                .filter(|(_, writer)| appends(writer))
                .map(|(node, _)| *node)
                .collect();
            (nodes.len() > 1).then_some((*file, nodes))
        })
    }
}

impl Engine {
    /// Counts the edits of a change.
    pub(in crate::engine) fn count_appends(
        &mut self,
        origin: NodeId,
        change: &Change,
        outcomes: &[Outcome],
    ) -> Result<(), Fatal> {
        for (op, outcome) in change.ops.iter().zip(outcomes) {
            // An edit counts whether it won or lost a conflict. A creation counts only if it met another host's file at
            // that name, since it is then a write to the same path. `History` is a loss below `.git`, where no copy is
            // made. Creations with it are left out; git's files get no notice anyway.
            if let (Op::Replace { new, .. }, _) | (Op::Create { new, .. }, Outcome::Conflict { .. }) =
                (op, outcome)
                && let Body::File { size, .. } = new.body
                && let Outcome::Done(id)
                | Outcome::Conflict { copy: id }
                | Outcome::History { winner: id } = *outcome
                && let Some(record) = self.index.record(id)?
            {
                // Appends that collide end up in conflict copies, so those count for the original.
                let file = record.conflict_of.unwrap_or(id);
                self.outbound.traffic.appenders.wrote(file, origin, size, self.clock.now_ms);
            }
        }
        Ok(())
    }

    /// A sentence for each file to which several hosts keep appending.
    pub(in crate::engine) fn appender_notices(&self) -> Result<Vec<String>, Fatal> {
        let mut notices = Vec::new();
        for (file, nodes) in self.outbound.traffic.appenders.shared(self.clock.now_ms) {
            // Git's index and reflogs grow too when people take turns on several hosts. The advice would be wrong for
            // them.
            if notices.len() < NAMED_MAX
                && let Some(path) = self.index.path_of(file)?
                && self.repository_of_file(file)?.is_none()
            {
                let names: Vec<_> = nodes.into_iter().map(|node| self.member_name(node)).collect();
                notices.push(format!(
                    "{path}: several hosts keep appending to this file ({}). Appends are not merged, so \
                     lines that are written at the same time end up in conflict copies or only in the \
                     history. If it is a log, give each host its own log file, for example with the host name in its \
                     name, or add the file to .pickboxignore",
                    names.join(", ")
                ));
            }
        }
        Ok(notices)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(ordinal: usize) -> FileId {
        FileId { ordinal: ordinal.try_into().unwrap(), ..FileId::ROOT }
    }

    /// The number of shared files after these versions, each with its node and size.
    fn shared_after(versions: &[(u64, u64)], now_ms: u64) -> usize {
        let mut appenders = Appenders::default();
        for (node, size) in versions {
            appenders.wrote(file(1), NodeId::new(*node), *size, 0);
        }
        appenders.shared(now_ms).count()
    }

    #[test]
    fn only_repeated_growth_on_several_hosts_counts_and_only_while_it_lasts() {
        let both = [(1, 10), (2, 20), (1, 30), (2, 30), (1, 40), (2, 50)];
        assert_eq!(shared_after(&both, 0), 1);
        assert_eq!(shared_after(&both, WINDOW_MS), 0);
        assert_eq!(shared_after(&both[..5], 0), 0);
        assert_eq!(shared_after(&both.map(|(_, size)| (1, size)), 0), 0);
        assert_eq!(shared_after(&both.map(|(node, _)| (node, 8)), 0), 0);
    }

    #[test]
    fn a_shared_file_is_remembered_among_any_number_of_others() {
        let mut appenders = Appenders::default();
        for size in 0..6 {
            appenders.wrote(file(0), NodeId::new(1 + size % 2), size, 0);
        }
        for other in 1..3 * FILES_MAX {
            appenders.wrote(file(other), NodeId::new(1), 1, 0);
            assert!(appenders.0.len() <= FILES_MAX);
        }
        assert_eq!(appenders.shared(0).count(), 1);
    }
}
