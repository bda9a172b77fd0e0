//! What the judges pass over because an ignore rule has covered it. Each use is counted.

use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;
use pickbox_types::record::Body;

use super::host::Host;
use super::ignored_paths::IgnoredPaths;
use super::people::lock;

const DIFFERS: &str = "excused: an ignored path is not as in the log";
const KEPT: &str = "excused: a directory stays for an ignored path";
const UNSENT: &str = "excused: the content of an ignored file is not sent";
const DORMANT: &str = "excused: no work is pending for an ignored row";
const OBSTACLE: &str = "excused: a user deletes an ignored path that may be in the way";
pub(super) const RELEASED: &str = "excused: an ignored path is released before the comparison";
const ADOPTED: &str = "excused: an entry of an ignored directory stays in an adopted folder";
/// The excuses that a run counts.
pub(super) const KINDS: &[&str] = &[DIFFERS, KEPT, UNSENT, DORMANT, OBSTACLE, RELEASED, ADOPTED];

impl Host {
    fn is_excused(&self, kind: &'static str, applies: impl FnOnce(&IgnoredPaths) -> bool) -> bool {
        let mut people = lock(&self.people);
        let is_excused = people.with_ignored(applies);
        people.tally.note_times(kind, is_excused.into());
        is_excused
    }

    /// Whether a path may be `actual` in the folder while it is `agreed` in the log.
    pub(super) fn may_differ(
        &self,
        path: &str,
        agreed: Option<&Body>,
        actual: Option<&Body>,
    ) -> bool {
        let is_left_over = agreed.is_none() && actual == Some(&Body::Directory);
        self.is_excused(DIFFERS, |ignored| ignored.covers(path))
            || is_left_over && self.is_excused(KEPT, |ignored| ignored.covers_or_keeps(path))
    }

    /// Whether a flush may leave out a saved content.
    pub(super) fn may_withhold(&self, content: ContentId) -> bool {
        self.is_excused(UNSENT, |ignored| ignored.paths_of(content).is_some())
    }

    /// Whether a user may have to delete a path before the folder can come to rest.
    pub(super) fn may_be_obstacle(&self, path: &str, body: &Body) -> bool {
        self.is_excused(OBSTACLE, |ignored| match body {
            Body::Directory => ignored.covers_or_keeps(path),
            _ => ignored.covers(path),
        })
    }

    /// Whether this host may keep a path to itself that it reports as still ignored, although no rule has covered it. If
    /// an adopted folder has an ignored directory at a path of the log, that is sent without its entries.
    pub(super) fn may_keep_adopted(&self, path: &str) -> bool {
        self.has_adopted && self.is_excused(ADOPTED, |ignored| ignored.has_left_cover(path))
    }

    /// Fails unless a rule has covered each path for which the engine leaves work undone.
    pub(super) fn check_dormant(&self, paths: &[RelPath]) -> Result<(), String> {
        for path in paths.iter().map(ToString::to_string) {
            if !self.is_excused(DORMANT, |ignored| ignored.covers_or_keeps(&path)) {
                return Err(format!("{path} is left alone, but no rule has covered it"));
            }
        }
        Ok(())
    }
}
