//! Begins the next version of a busy file from the file of an [interim](crate::interim) one. So a disk without reflinks
//! writes only the pages that differ.

use super::ContentWorker;
use crate::contents::chunks::Chunk;
use crate::contents::live_file::slice_of;
use crate::contents::machine::PullKey;
use crate::contents::remnants::{has_some, is_near};
use crate::folder::File;
use crate::interim::{InterimVersion, PATCHED_BYTES_MIN};
use crate::name::Name;

/// The name of a spare in staging until a pull has it. A start removes such files.
const SPARE: &str = "t.own.spare";

impl ContentWorker {
    /// Moves the spare of a pull from the history to staging, and returns its name there and the open file.
    pub(super) fn take_spare(
        &mut self,
        pull: PullKey,
        size: u64,
        chunks: &[Chunk],
        buffer: &mut [u8],
    ) -> Option<(Name, File)> {
        let candidates =
            (size >= PATCHED_BYTES_MIN).then(|| self.parts.history.spare_candidates())?;
        let name = Name::made(SPARE.to_owned());
        for (content, _) in candidates.into_iter().filter(|(_, other)| is_near(*other, size)) {
            self.stop_serving(content);
            let super::ContentParts { history, catalog, staging, folder, .. } = &self.parts;
            let interim = || catalog.interim(content).ok().flatten();
            let Some(InterimVersion { path, current }) = interim() else {
                history.dismiss_candidate(content);
                continue;
            };
            let is_its_own =
                pull == PullKey::Content(current) || self.machine.edited_path(pull) == Some(&path);
            if !is_its_own
                || !history.open_object(content).is_some_and(|it| suits(&it, size, chunks, buffer))
                || !history.give_up(content, (staging, &name), || interim().is_some())
            {
                continue;
            }
            // A power cut must not bring the file back into the folder once its bytes are changed.
            let parent = path.split().and_then(|(parent, _)| folder.dir(&parent).ok());
            let has_left = parent.iter().chain([staging]).all(|dir| dir.sync().is_ok());
            if has_left && let Some(file) = staging.open_to_patch(&name, size) {
                log::debug!("event=spare_taken content={content}");
                return Some((name, file));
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
