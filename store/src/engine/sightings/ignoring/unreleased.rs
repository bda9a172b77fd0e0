//! Finds the pins that await the admin's decision.
//!
//! A *pin* keeps a file ignored on this host after it has lost its rule, because it may be a secret. But it may as well
//! be a file that the admin expects on all hosts. So such pins are a problem (`still-ignored`) until the admin adds a
//! line or sets the rule `unignore`. A rule is *presumed* if it is not known to have existed: the pins were lost, or an
//! ignore file could not be decoded.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use pickbox_types::rules::Unignoring;
use pickbox_types::unreleased::{PinnedEntries, PinnedEntry, UnreleasedFiles};

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

impl Engine {
    /// The pins whose rule is gone. Those in a deleted directory need no decision, nor do those that have only moved
    /// away from a line that still exists: nobody expects those files to be replicated. With a presumed rule they do,
    /// since such a file may never have been meant to be ignored.
    pub(in crate::engine) fn unreleased(&self) -> Result<Vec<UnreleasedFiles>, Fatal> {
        let ignoring = &self.sightings.ignoring;
        let mut pinned = PinnedEntries::default();
        let lines = LazyCell::new(|| {
            let texts = ignoring.files.values().filter_map(|file| file.rules.decoded());
            texts
                .flat_map(|text| text.split(|byte| *byte == b'\n'))
                .map(<[u8]>::trim_ascii)
                .collect::<BTreeSet<_>>()
        });
        for (key, directory) in ignoring.pins.paths() {
            // The log has deleted the directory, and it only stays for its ignored files. A new or renamed one looks
            // the same until that change is committed.
            let is_deleted = self.index.resolve(directory)?.is_none();
            for (name, pin) in ignoring.pins.names_in(*key) {
                let path = directory.join(name);
                let rule = pin.rule();
                let is_directory = pin.is_directory;
                // Rules that are still being fetched match everything. That only puts the problem off until they are
                // known.
                let has_line = |path| ignoring.here.by(path, is_directory).is_some();
                // The pin is in force, its file exists, and no line ignores it anyway. Otherwise the pin keeps nothing
                // back, and the admin would be asked about a file for no reason.
                let is_only_pinned = ignoring.pinned.here.pins().contains_key(&path)
                    && pin.absent_since_ms.is_none()
                    && !has_line(&path);
                // Its line still matches the former path. Or the ignore file has moved too, and some file still has the
                // line. That counts only if the pinned file has moved. Otherwise its own line is really lost, and an
                // equal one elsewhere would hide the problem.
                let has_left_its_line = || {
                    has_line(pin.origin())
                        || (path != *pin.origin() && lines.contains(rule.pattern.trim().as_bytes()))
                };
                // Any other value of `unignore` is the admin's decision.
                let is_undecided = is_only_pinned
                    && self.unignoring(&path, is_directory) == Unignoring::default()
                    && (rule.is_presumed() || (!is_deleted && !has_left_its_line()));
                // The cluster has a file at this path. The pinned one may be an edit of it, and the host would differ
                // from the others without a word. So this is a problem even with `unignore=never`. With a known rule,
                // the file was ignored on purpose, and is no such edit.
                let is_in_the_way =
                    is_only_pinned && rule.is_presumed() && self.index.resolve(&path)?.is_some();
                let entry = PinnedEntry { path: path.clone(), is_directory };
                if is_in_the_way {
                    pinned.add_in_the_way(entry);
                } else if is_undecided {
                    pinned.add_undecided(&rule, entry);
                } else {
                    // It is no problem, but the command that is advised for the others must not release it.
                    pinned.add_other(entry);
                }
            }
        }
        Ok(pinned.report(self.index.rules()))
    }
}
