//! The writer's own copies of the files of a cut. It has them if its peers alone were no majority.
//!
//! The files in its folder move on at once, so the copies go to the history, and are exempt from its limits until they
//! are superseded or their files have come to rest. The copy of an [interim](pickbox_types::interim) version is patched into the
//! next one, as on a standby.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use pickbox_fs::File;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::{Name, RelPath};

use super::ContentWorker;
use super::sole_copies::COMMIT_TIME;
use super::spares::SPARE;
use crate::contents::machine::PullKey;
use crate::contents::staging::staged_name;

/// The newest copies of a path, among which a spare is looked for.
const SPARES_MAX: usize = 4;
/// Copies that one round of upkeep releases.
const RELEASED_MAX: usize = 8_192;

#[derive(Debug)]
struct CutCopy {
    content: ContentId,
    made: Duration,
}

/// The recent or current copies of each path, the newest first.
#[derive(Debug, Default)]
pub(super) struct CutCopies(BTreeMap<RelPath, VecDeque<CutCopy>>);

impl ContentWorker {
    /// Moves a copy from staging to the history. If that fails, it stays in staging, where peers find it too.
    pub(super) fn keep_for_cut(&mut self, content: ContentId, path: RelPath) {
        let (made, Some(name)) = (self.now(), staged_name(content)) else { return };
        let super::ContentParts { history, catalog, staging, .. } = &self.parts;
        let copies = self.cut_copies.0.entry(path).or_default();
        let mut rank = 0;
        copies.retain(|former| {
            rank += 1;
            let is_current = catalog.is_current(former.content).unwrap_or(true);
            if !is_current {
                history.end_exemption(former.content);
            }
            former.content != content && (is_current || rank < SPARES_MAX)
        });
        match history.keep_exempt(staging, &name, content) {
            Ok(()) => copies.push_front(CutCopy { content, made }),
            Err(error) => log::warn!("event=history_failed content={content} error=\"{error}\""),
        }
    }

    /// Moves a former copy of an offered file to staging, and opens it. It was never in the folder, so it has no readers.
    pub(super) fn take_former_copy(&mut self, key: PullKey) -> Option<(Name, File)> {
        let PullKey::Own(ticket) = key else { return None };
        let copies = self.cut_copies.0.get(self.machine.path_in_cut(ticket)?)?;
        let name = Name::made(SPARE.to_owned());
        for content in copies.iter().map(|copy| copy.content).collect::<Vec<_>>() {
            self.stop_serving(content);
            let super::ContentParts { history, catalog, staging, .. } = &self.parts;
            let is_interim = || matches!(catalog.interim(content), Ok(Some(_)));
            if history.give_up(content, (staging, &name), is_interim) {
                match staging.open_ours(&name) {
                    Ok(file) => return Some((name, file)),
                    Err(_) => drop(staging.unlink(&name)),
                }
            }
        }
        None
    }

    /// Leaves the copies to the history's limits that are no current version, or that the folder still has.
    pub(super) fn release_cut_copies(&mut self, now: Duration) {
        let (mut all, mut released) = (std::mem::take(&mut self.cut_copies.0), 0);
        all.retain(|_, copies| {
            copies.retain(|&CutCopy { content, made }| {
                let stays = released >= RELEASED_MAX
                    || now < made + COMMIT_TIME
                    || self.parts.catalog.is_current(content).unwrap_or(true)
                        && self.open_live(self.holders(content).into_iter()).is_none();
                if !stays {
                    self.parts.history.end_exemption(content);
                    released += 1;
                }
                stays
            });
            !copies.is_empty()
        });
        self.cut_copies.0 = all;
    }
}
