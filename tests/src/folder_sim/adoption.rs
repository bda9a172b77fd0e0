//! What a host may send when it adopts its folder without rows: only entries that the cluster cannot know (P9).

use std::collections::BTreeSet;

use pickbox_types::record::Body;

use super::disk::bodies;
use super::judge::is_within;
use super::people::lock;
use super::replicated_log::length_at;
use super::world::World;

const KNOWN: &str = "judged: an outdated entry of an adopted folder";
const OWN_DIRECTORY: &str = "excused: the lone directory of a host that lost its rows";
const STRAY: &str = "excused: a path that an adopted folder had, and the past has not";

/// What a run counts of this.
pub(super) const KINDS: &[&str] = &[KNOWN, OWN_DIRECTORY, STRAY];

/// The paths at which an adopted folder had something that the exact past never had there.
#[derive(Debug, Default)]
pub(super) struct Strays(BTreeSet<String>);

impl Strays {
    /// Whether sending them can change a path: one of them, a directory above, or a conflict copy of either.
    pub(super) fn concern(&self, path: &str) -> bool {
        let path = original_of(path);
        self.0.iter().any(|stray| is_within(stray, &path) || is_within(&path, stray))
    }
}

/// A path without the marks of conflict copies in its names.
pub(super) fn original_of(path: &str) -> String {
    let names = path.split('/').map(|name| match name.split_once(".conflict-") {
        Some((original, _)) => original.trim_start_matches('.'),
        None => name,
    });
    names.collect::<Vec<_>>().join("/")
}

impl World {
    /// A host has lost the rows of its folder, and adopts it at its next start.
    pub(super) fn note_adoption(&mut self, at: usize) {
        self.hosts[at].has_adopted = true;
        let mut people = lock(&self.hosts[at].people);
        // His unsent deletions are undone, and his unsent edits become conflict copies.
        people.lone.begin_elsewhere();
        self.report.tally.note(OWN_DIRECTORY);
        let found = bodies(&self.hosts[at].fs, people.folder_path());
        drop(people);
        for (path, body) in found {
            if !self.is_in_past(&path, &body) {
                self.tell(format!("host {at}: may send {path}"));
                self.strays.0.insert(original_of(&path));
            } else if self.log.newest_tree().get(&path).is_none_or(|(_, now)| *now != body) {
                self.report.tally.note(KNOWN);
            }
        }
        for host in &self.hosts {
            let lone = &mut lock(&host.people).lone;
            if self.strays.concern(&lone.name()) {
                lone.stop();
            }
        }
    }

    /// Whether the exact past has a body at a path. A cluster without one forgets each name at its next rename.
    fn is_in_past(&self, path: &str, body: &Body) -> bool {
        let Some(past) = self.log.state().past() else { return false };
        let mut lengths = length_at(past.exact_since())..=self.log.len();
        lengths.any(|length| self.log.tree(length).get(path).is_some_and(|(_, it)| it == body))
    }

    /// At rest, each lone writer's directory is on all hosts as he left it.
    pub(super) fn check_lone_writers(&mut self) -> Result<(), String> {
        for writer in &self.hosts {
            for host in &self.hosts {
                let may_be_old = |path: &str| self.strays.concern(path);
                let excused =
                    lock(&writer.people).lone.judge(&host.fs, &host.name(), may_be_old)?;
                self.report.tally.note_times(STRAY, excused);
            }
        }
        Ok(())
    }
}
