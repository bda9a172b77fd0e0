//! Finds the pins that await the admin's decision.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use pickbox_types::unreleased::{PinnedEntries, PinnedEntry, UnreleasedFiles};

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::rules::Unignoring;

impl Engine {
    /// The pins whose rule is gone. Those in a deleted directory need no decision, nor do those that have only moved away
    /// from their rule.
    pub(in crate::engine) fn unreleased(&self) -> Result<Vec<UnreleasedFiles>, Fatal> {
        let (ignoring, mut pinned) = (&self.sightings.ignoring, PinnedEntries::default());
        if !self.untracks() {
            return Ok(Vec::new());
        }
        let lines = LazyCell::new(|| {
            let texts = ignoring.files.values().filter_map(|file| file.rules.text());
            texts
                .flat_map(|text| text.split(|byte| *byte == b'\n'))
                .map(<[u8]>::trim_ascii)
                .collect::<BTreeSet<_>>()
        });
        for (key, directory) in ignoring.pins.paths() {
            let is_deleted = self.index.resolve(directory)?.is_none();
            for (name, pin) in ignoring.pins.names_in(*key) {
                let (path, rule, is_directory) =
                    (directory.join(name), pin.rule(), pin.is_directory);
                let is_undecided = !is_deleted
                    && ignoring.pinned.here.pins().contains_key(&path)
                    && pin.absent_since_ms.is_none()
                    && self.unignoring(&path, is_directory) == Unignoring::default()
                    && [&path, pin.origin()].iter().all(|it| ignoring.here.by(it, is_directory).is_none())
                    // The ignore file may have moved too.
                    && (path == *pin.origin() || !lines.contains(rule.pattern.trim().as_bytes()));
                let entry = PinnedEntry { path, is_directory };
                if is_undecided {
                    pinned.add_undecided(&rule, entry);
                } else {
                    pinned.add_other(entry);
                }
            }
        }
        Ok(pinned.report(self.index.rules()))
    }
}
