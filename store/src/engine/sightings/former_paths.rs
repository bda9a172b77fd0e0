//! Finds the directory that the watcher means when its path is outdated.

use pickbox_types::name::RelPath;
use pickbox_types::stat::Kind;

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// The inode number in a sighting whose directory the watcher does not know.
const UNKNOWN: u64 = 0;

impl Engine {
    /// The current path and the row of the directory that the watcher means. The log may have renamed the directory
    /// after the watcher looked, and given its name to another one. An edit from just before would be looked for in
    /// that other directory, and be lost.
    pub(in crate::engine) fn resolve_renamed_directory(
        &self,
        path: RelPath,
        ino: u64,
    ) -> Result<(RelPath, Option<LocalId>), Fatal> {
        let at_path = self.resolve_local(&path)?;
        let here = self.directory_at(at_path)?;
        if here == Some(ino) || at_path == Some(LocalId::ROOT) {
            return Ok((path, at_path));
        }
        let known = self.tables()?.of_inode(ino)?;
        if let Some(id) = known
            && self.directory_at(known)? == Some(ino)
            && let Some(now) = self.path_of_row(id)?
        {
            return Ok((now, known));
        }
        // A new directory may have the name, which is not reported yet. The contents of the former one are elsewhere
        // then, and not gone.
        let is_new = here.is_some() && ino != UNKNOWN;
        Ok((path, at_path.filter(|_| !is_new)))
    }

    /// The inode number of the directory that a row was last seen as.
    fn directory_at(&self, row: Option<LocalId>) -> Result<Option<u64>, Fatal> {
        let stat = row.map_or(Ok(None), |id| self.seen_stat(id))?;
        Ok(stat.filter(|stat| stat.kind == Kind::Directory).map(|stat| stat.ino))
    }
}
