//! The worker's part of `fsck`, after the scrub: whatever is in the chunk index and in staging has an owner, and
//! old versions have their bytes.

use pickbox_types::content_id::INLINE_BYTES_MAX;
use pickbox_types::name::Name;
use pickbox_types::record::Body;
use pickbox_types::scrub::ScrubReport;

use super::ContentWorker;
use super::scrubber::FsckStep;
use crate::contents::staging::{DRAFT_PREFIX, parse_staged};

/// Places of chunks that one step looks at.
const STEP_PLACES: usize = 4_096;

impl ContentWorker {
    /// Does a step, and returns what is left of it.
    pub(super) fn fsck(&mut self, step: FsckStep, report: &mut ScrubReport) -> Option<FsckStep> {
        match step {
            FsckStep::Places(after) => {
                let (orphans, last) =
                    self.parts.chunks.read(|tables| tables.orphans(after, STEP_PLACES));
                if orphans == 0 {
                    return last.map(|last| FsckStep::Places(Some(last)));
                }
                self.parts.chunks.discard("it has chunks that belong to no file");
                report.repaired.add(
                    "the chunk index had chunks that belong to no file, and is being rebuilt"
                        .to_owned(),
                );
            }
            FsckStep::Versions(after) => match self.parts.catalog.next_versions(after) {
                Ok(versions) => {
                    for (_, body) in &versions {
                        report.absent += u64::from(self.lacks(body));
                    }
                    return versions.last().map(|(key, _)| FsckStep::Versions(Some(*key)));
                }
                Err(error) => report.problems.add(format!("the index cannot be read: {error}")),
            },
            FsckStep::Staging => {
                // The engine lists it too, and reports an error.
                let names = self.parts.staging.names().present().into_iter().flatten();
                for name in names.filter(|name| self.is_orphan(name)) {
                    report.add_orphan("staging", &name);
                }
            }
        }
        None
    }

    /// Whether a version has bytes that no file of this node holds.
    fn lacks(&self, body: &Body) -> bool {
        let Body::File { content, size: 1.. } = *body else { return false };
        self.parts.history.read_packed(content).is_none()
            && !self.parts.history.patches().has(content)
            && self.open_content(content).is_none()
    }

    /// Whether a file in staging has a name of this thread, which does not know it.
    fn is_orphan(&self, name: &Name) -> bool {
        if let Some(content) = parse_staged(name) {
            // The engine puts small contents there itself.
            let is_large =
                self.parts.staging.look(name).is_surely(|stat| stat.size > INLINE_BYTES_MAX);
            // And it makes the files of patched versions.
            return is_large && !content.is_tree() && !self.machine.is_staged(content);
        }
        let pulled = self.assemblies.values().map(|assembly| &assembly.partial);
        let whole = self.finishing.iter().map(|finishing| &finishing.partial);
        name.as_bytes().starts_with(b"t.")
            && !name.as_bytes().starts_with(DRAFT_PREFIX)
            && !self.remnants.has(name)
            && pulled
                .chain(whole)
                .chain(self.partials.values())
                .all(|partial| partial.name() != name)
    }
}
