//! Begins the next version of a busy file from the file of an [interim](pickbox_types::interim) one. So a disk without reflinks
//! writes only the pages that differ.

use std::collections::HashMap;

use pickbox_fs::File;
use pickbox_types::content_id::ContentId;
use pickbox_types::interim::{InterimVersion, SPARE_BYTES_MIN};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::zones::Zones;

use super::ContentWorker;
use crate::contents::chunks::Chunk;
use crate::contents::live_file::slice_of;
use crate::contents::machine::PullKey;
use crate::contents::remnants::{has_some, is_near};

/// The name of a spare in staging until a pull has it. A start removes such files.
pub(super) const SPARE: &str = "t.own.spare";

/// What the worker knows about spares.
#[derive(Debug, Default)]
pub(super) struct Spares {
    /// The services whose files no program reads on this node.
    pub(super) without_readers: Zones,
    /// The paths of the candidates. Without them, each file of a cut would look up the versions of all the others.
    paths: HashMap<ContentId, RelPath>,
}

/// A spare that is ready to be updated.
#[derive(Debug)]
pub(super) struct Spare {
    /// Its name in staging.
    pub(super) name: Name,
    pub(super) file: File,
    /// The version that it was.
    pub(super) content: ContentId,
}

impl ContentWorker {
    /// Moves the spare of a pull from the history to staging.
    pub(super) fn take_spare(
        &mut self,
        pull: PullKey,
        size: u64,
        chunks: &[Chunk],
        buffer: &mut [u8],
    ) -> Option<Spare> {
        let candidates =
            (size >= SPARE_BYTES_MIN).then(|| self.parts.history.spare_candidates())?;
        self.spares.paths.retain(|known, _| candidates.iter().any(|(it, _)| it == known));
        let name = Name::made(SPARE.to_owned());
        for (content, _) in candidates.into_iter().filter(|(_, other)| is_near(*other, size)) {
            if let (PullKey::Offer { .. }, Some(path)) = (pull, self.spares.paths.get(&content))
                && self.machine.edited_path(pull) != Some(path)
            {
                continue;
            }
            self.stop_serving(content);
            let super::ContentParts { history, catalog, staging, folder, .. } = &self.parts;
            let interim = || catalog.interim(content).ok().flatten();
            let Some(InterimVersion { path, current }) = interim() else {
                history.dismiss_candidate(content);
                continue;
            };
            self.spares.paths.insert(content, path.clone());
            // Most pages of such a file may be right even if no whole chunk is.
            let is_unread = self.spares.without_readers.at(&path).is_service();
            let is_its_own =
                pull == PullKey::Content(current) || self.machine.edited_path(pull) == Some(&path);
            if !is_its_own
                || !history
                    .open_object(content)
                    .is_some_and(|it| is_unread || suits(&it, size, chunks, buffer))
                || !history.give_up(content, (staging, &name), || interim().is_some())
            {
                continue;
            }
            // A power outage must not bring the file back into the folder once its bytes are changed.
            let parent = path.split().and_then(|(parent, _)| folder.dir(&parent).ok());
            let has_left = parent.iter().chain([&**staging]).all(|dir| dir.sync().is_ok());
            let open = || {
                if is_unread {
                    staging.open_unread_to_update(&name)
                } else {
                    staging.open_to_update(&name, size)
                }
            };
            if has_left && let Some(file) = open() {
                log::debug!("event=spare_taken content={content}");
                return Some(Spare { name, file, content });
            }
            drop(staging.unlink(&name));
        }
        None
    }
}

/// Whether a spare can probably become the content with this size and these first chunks.
fn suits(spare: &File, size: u64, chunks: &[Chunk], buffer: &mut [u8]) -> bool {
    if spare.database_header().is_some() {
        return has_some(spare, chunks, buffer);
    }
    let length = spare.stat().map_or(u64::MAX, |stat| stat.size);
    length < size
        && chunks.iter().take_while(|chunk| chunk.end() <= length).all(|chunk| {
            let bytes = slice_of(buffer, chunk.len.into());
            spare.read_exact_at(bytes, chunk.offset).is_ok() && chunk.matches(bytes)
        })
}
