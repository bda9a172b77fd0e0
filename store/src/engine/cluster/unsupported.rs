//! Entries that only a later version understands.
//!
//! A node that skipped one would have another state than the others forever. So it stops there: it applies, places
//! and proposes nothing more, while its log still votes and stores entries. A version that understands the entry
//! continues from there.

use pickbox_raft_core::log::{Content, Entry, Payload};

use crate::agreed::level::VERSION;
use crate::agreed::payload;
use crate::engine::cluster::level_upgrade::UnsupportedEntry;
use crate::engine::state::Engine;

impl Engine {
    /// Whether an entry needs a later version, or comes after one that does. The first such entry is noted and logged.
    pub(in crate::engine) fn needs_newer_version(&mut self, entry: &Entry) -> bool {
        if self.cluster.unsupported.is_some() {
            return true;
        }
        // Only changes of the folder have a format that depends on the version.
        let Content::Proposal(proposal) = &entry.content else { return false };
        let Payload::Data(bytes) = &proposal.payload else { return false };
        // `needed` reads only the format and the version at the start of the bytes. Whether the rest can be decoded is
        // not decided here.
        let Some(needed) = payload::needed(bytes, self.cluster.upgrade.newest) else {
            return false;
        };
        self.cluster.unsupported = Some(UnsupportedEntry { index: entry.index, needed });
        if let Some(trouble) = self.version_trouble() {
            log::error!("event=version_too_old index={} text=\"{trouble}\"", entry.index);
        }
        true
    }

    /// The problem that STATUS shows after such an entry.
    pub(in crate::engine) fn version_trouble(&self) -> Option<String> {
        let UnsupportedEntry { index, needed } = self.cluster.unsupported?;
        Some(format!(
            "entry {index} of the replicated log needs {needed}, but this host runs \
             {VERSION}: replication is stopped on this host until you upgrade it; it still \
             votes and stores the log"
        ))
    }
}
