//! Begins the next version of a busy file from the file of an [interim](crate::interim) one. So a disk without reflinks
//! writes only the pages that differ.

use super::ContentWorker;
use crate::contents::chunks::Chunk;
use crate::contents::remnants::{has_some, is_near};
use crate::interim::PATCHED_BYTES_MIN;
use crate::name::Name;

/// The name of a spare in staging until a pull has it. A start removes such files.
const SPARE: &str = "t.own.spare";

impl ContentWorker {
    /// Moves a spare with some of these chunks from the history to staging, and returns its name there.
    pub(super) fn take_spare(
        &mut self,
        size: u64,
        chunks: &[Chunk],
        buffer: &mut [u8],
    ) -> Option<Name> {
        let candidates =
            (size >= PATCHED_BYTES_MIN).then(|| self.parts.history.spare_candidates())?;
        let name = Name::made(SPARE.to_owned());
        for (content, _) in candidates.into_iter().filter(|(_, other)| is_near(*other, size)) {
            self.stop_serving(content);
            let super::ContentParts { history, catalog, staging, folder, .. } = &self.parts;
            let interim_path = || catalog.interim_path(content).ok().flatten();
            let Some(path) = interim_path() else {
                history.dismiss_candidate(content);
                continue;
            };
            if !history.open_object(content).is_some_and(|file| has_some(&file, chunks, buffer))
                || !history.give_up(content, (staging, &name), || interim_path().is_some())
            {
                continue;
            }
            // A power cut must not bring the file back into the folder once its bytes are changed.
            let parent = path.split().and_then(|(parent, _)| folder.dir(&parent).ok());
            let has_left = parent.iter().chain([staging]).all(|dir| dir.sync().is_ok());
            if has_left && staging.open_to_patch(&name).is_some() {
                log::debug!("event=spare_taken content={content}");
                return Some(name);
            }
            drop(staging.unlink(&name));
        }
        None
    }
}
