//! Updates the rules when the log changes an ignore file, or moves a directory that has one.
//!
//! Files that lose their rule by such a change may be secrets. Unless the change is a deliberate edit, they get a
//! *pin*, which keeps them ignored on this host. That must be done before the *review*, which compares the files below
//! the directory again and would send them.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::ignored::{Rules, is_ignore_file};
use pickbox_types::op::Change;
use pickbox_types::record::{Body, FileId, Record};

use crate::agreed::Touched;
use crate::engine::fatal::Fatal;
use crate::engine::sightings::ignoring::RuleChange;
use crate::engine::state::Engine;

fn has_rules(record: &Record) -> bool {
    is_ignore_file(&record.name) && matches!(record.body, Body::File { .. })
}

impl Engine {
    /// Puts new rules in force before anything else is done about a change of the log: if it made, edited, moved or
    /// deleted an ignore file, or moved a directory that has one.
    pub(in crate::engine) fn rules_touched(
        &mut self,
        change: &Change,
        touched: &[Touched],
    ) -> Result<(), Fatal> {
        self.take_new_rules(change, touched)?;
        // A new directory that was renamed into its place may get the ignored files of the one that it replaces.
        self.note_moved_in(change, touched);
        // Records that the rules ignore now have to leave the tree.
        self.untracking_touched(change, touched)
    }

    fn take_new_rules(&mut self, change: &Change, touched: &[Touched]) -> Result<(), Fatal> {
        let is_file = |record: &Option<Record>| record.as_ref().is_some_and(has_rules);
        let files = touched.iter().filter(|touch| is_file(&touch.before));
        let known = &self.sightings.ignoring.files;
        let former: BTreeMap<_, _> =
            files.filter_map(|touch| Some((touch.id, known.get(&touch.id)?.clone()))).collect();
        // The former rules decide what is pinned, so their paths must be up to date before the files are replaced.
        if !former.is_empty() {
            self.refresh_rules()?;
        }
        let mut review = Vec::new();
        for touch in touched {
            // Without `before`, a deleted or renamed ignore file would keep its rules. Without `after`, a new one would
            // get none, and the files that it names would be sent.
            if is_file(&touch.before) || is_file(&touch.after) {
                review.extend(self.rule_file_touched(change, touch)?);
            } else if !self.sightings.ignoring.is_empty() {
                // Without any rule or pin, a move cannot change what is ignored, and its costly review is saved.
                review.extend(self.directory_touched(touch));
            }
        }
        // No rule has changed and no directory has moved, so no file can have lost its rule.
        if review.is_empty() {
            return Ok(());
        }
        let before = self.sightings.ignoring.former();
        self.refresh_rules()?;
        let mut edited = BTreeSet::new();
        for touch in touched.iter().filter(|touch| former.contains_key(&touch.id)) {
            // Only an edit releases files. A deletion or a restore of the ignore file does not. A restore is known by
            // an older time, by contents that the history has, or by the author's note that the file was deleted and
            // made again.
            if self.is_edit_of_rules(change, touch)? {
                edited.insert(touch.id);
            }
        }
        if former.values().any(|old| old.rules.text().is_none()) {
            // Rules whose bytes had not arrived were replaced. Everything below them was passed over meanwhile. So
            // `wait` must not succeed before those files are placed, and a host that is joining has to walk its folder
            // again.
            self.unknown_rules_end();
        }
        // This ends the pins that an edit releases, and pins the files that lose their line otherwise. It searches this
        // disk, so it needs the former rules by the paths here.
        self.rule_files_changed(former, &before.here, &edited)?;
        // A new line may make pins needless. And if this host has lost its stored pins, it searches the folder for old
        // files that may have had one. That waits until all rules are known, which may be now.
        self.check_pins_soon();
        self.search_after_pin_loss()?;
        for (dir, rule_change) in review {
            // Rules in an encoding that old versions misread take records out of the tree only at such an event.
            self.note_rule_event(dir);
            self.review(dir, rule_change, &before)?;
        }
        Ok(())
    }

    /// Takes in the new state of one ignore file. Returns the directories to review, with what may have changed there.
    /// Each review ends the work for files that are ignored now. Unless the change only `Adds`, it also compares and
    /// walks all that is below, to find the files that were passed over.
    fn rule_file_touched(
        &mut self,
        change: &Change,
        touch: &Touched,
    ) -> Result<Vec<(FileId, RuleChange)>, Fatal> {
        let former = self.sightings.ignoring.files.get(&touch.id).cloned();
        // A record that has become a symlink or directory loses its rules, as by a deletion. A host that loads the
        // whole state finds none in it, and all hosts need the same rules.
        match touch.after.as_ref().filter(|after| has_rules(after)) {
            Some(after) => {
                let op = change.ops.get(touch.op);
                let inline = op.and_then(|op| op.bytes_of(&after.body));
                self.take_rules(touch.id, after, inline)?;
            }
            None => drop(self.sightings.ignoring.files.remove(&touch.id)),
        }
        self.sightings.ignoring.stale = true;
        // A start takes the rules from the index and does not search the records, so it would have the former ones.
        self.store_rules()?;
        let were_unknown = former.as_ref().is_some_and(|old| old.rules.text().is_none());

        let now = self.sightings.ignoring.files.get(&touch.id);
        Ok(match (&former, now) {
            // Unknown rules ignored everything below them, so any others ignore less. If `dir` differs, the former
            // directory needs a review too, which only the last case gives.
            (Some(old), Some(new)) if were_unknown && old.dir == new.dir => {
                // This comes before the next case: equal contents would skip the review, although the bytes may have
                // arrived now and the files below are still passed over.
                vec![(new.dir, RuleChange::TakesBack)]
            }
            // Only its attributes have changed.
            (Some(old), Some(new)) if (old.dir, old.content) == (new.dir, new.content) => vec![],
            (Some(old), Some(new)) if old.dir == new.dir => {
                vec![(new.dir, RuleChange::between(&old.rules, &new.rules))]
            }
            // It was created, deleted, or moved to another directory.
            (old, new) => {
                let gone = old.as_ref().map(|old| (old.dir, RuleChange::TakesBack));
                let none = Rules::parse(&[]);
                let come = new.map(|new| (new.dir, RuleChange::between(&none, &new.rules)));
                gone.into_iter().chain(come).collect()
            }
        })
    }

    /// Notes that the log moved a directory: to an ignored path perhaps, or from one.
    fn directory_touched(&mut self, touch: &Touched) -> Option<(FileId, RuleChange)> {
        let after = touch.after.as_ref().filter(|after| after.body == Body::Directory)?;
        // A new directory has no former path, so nothing in it was judged by other rules.
        let before = touch.before.as_ref()?;
        if (before.parent, &before.name) == (after.parent, &after.name) {
            return None;
        }
        self.sightings.ignoring.stale = true;
        Some((touch.id, RuleChange::Moves))
    }
}
