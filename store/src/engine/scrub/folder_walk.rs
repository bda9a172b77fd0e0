//! Lists the paths that `fsck` compares: all that the disk or the log has in the directories that both have. Each
//! directory is listed from the disk first, and then from the log. The walk goes in small steps, so that edits do not
//! wait for it.

use pickbox_fs::{Dir, Folder, FolderError, Listing};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::FileId;

use crate::engine::fatal::Fatal;
use crate::index::IndexDb;

/// The most names that one step reads.
const PAGE_NAMES: usize = 64;

/// A walk that is done a step at a time. It enters only the directories that it is given.
#[derive(Debug)]
pub(super) struct FolderWalk {
    waiting: Vec<RelPath>,
    current: Option<(Dir, WalkSource)>,
}

/// Where the next names of a directory come from.
#[derive(Debug)]
enum WalkSource {
    Disk(Listing),
    Log { directory: FileId, after: Option<Name> },
}

/// The result of a step.
#[derive(Debug)]
pub(super) enum FolderStep<'a> {
    /// Names to compare in a directory; there may be none.
    Names(&'a Dir, Vec<Name>),
    /// A directory could not be listed. The log's entries of it are not compared either; the caller reports the
    /// directory, or counts it as skipped.
    Failed(FolderError),
    Done,
}

impl FolderWalk {
    pub(super) fn new() -> Self {
        Self { waiting: vec![RelPath::root()], current: None }
    }

    /// Adds a directory to the walk.
    pub(super) fn enter(&mut self, directory: RelPath) {
        self.waiting.push(directory);
    }

    /// The next few names.
    pub(super) fn step(
        &mut self,
        folder: &Folder,
        index: &IndexDb,
    ) -> Result<FolderStep<'_>, Fatal> {
        loop {
            let Some((dir, source)) = self.current.take() else {
                let Some(path) = self.waiting.pop() else { return Ok(FolderStep::Done) };
                match folder.dir(&path).and_then(|dir| Ok((dir.list()?, dir))) {
                    Ok((listing, dir)) => self.current = Some((dir, WalkSource::Disk(listing))),
                    Err(error) => return Ok(FolderStep::Failed(error)),
                }
                continue;
            };
            let (names, next) = match source {
                WalkSource::Disk(mut listing) => {
                    let names = listing
                        .by_ref()
                        .take(PAGE_NAMES)
                        .map(|entry| entry.map(|found| found.name));
                    match (names.collect::<Result<Vec<_>, _>>(), index.resolve(dir.path())?) {
                        (Err(error), _) => return Ok(FolderStep::Failed(error)),
                        // The log does not have the directory, or has moved or deleted it since. Its entries have
                        // nothing to be compared with. The directory itself is compared as an entry of its parent.
                        (Ok(_), None) => continue,
                        // A full page: the listing may have more.
                        (Ok(names), _) if names.len() == PAGE_NAMES => {
                            (names, WalkSource::Disk(listing))
                        }
                        (Ok(names), Some(directory)) => {
                            (names, WalkSource::Log { directory, after: None })
                        }
                    }
                }
                WalkSource::Log { directory, after } => {
                    let page = index.children(directory, after.as_ref(), PAGE_NAMES)?;
                    let Some((last, _)) = page.last().cloned() else { continue };
                    // Names that the disk has came with its listing. One that cannot be examined is compared, so that
                    // the error is reported.
                    let may_lack = |name: &Name| !dir.look(name).surely_exists();
                    let names = page.into_iter().map(|(name, _)| name).filter(may_lack).collect();
                    (names, WalkSource::Log { directory, after: Some(last) })
                }
            };
            let (dir, _) = self.current.insert((dir, next));
            return Ok(FolderStep::Names(dir, names));
        }
    }
}
