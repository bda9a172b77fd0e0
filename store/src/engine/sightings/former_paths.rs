//! Finds the directory that the watcher means when its path is outdated.

use pickbox_types::name::RelPath;
use pickbox_types::stat::Kind;

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// The inode number in a sighting whose directory the watcher does not know.
const UNKNOWN: u64 = 0;

impl Engine {
    /// The current path and the row of the directory that the watcher saw at `path` with the inode number `ino`. There
    /// is no row if the directory is not known yet.
    ///
    /// The engine may have renamed the directory for the log after the watcher looked, and given its name to another
    /// one. An edit from just before would be looked for in that other directory, and be lost.
    pub(in crate::engine) fn resolve_renamed_directory(
        &self,
        path: RelPath,
        ino: u64,
    ) -> Result<(RelPath, Option<LocalId>), Fatal> {
        let at_path = self.resolve_local(&path)?;
        let here = self.directory_at(at_path)?;
        // The path is still right. The top of the folder cannot be renamed.
        if here == Some(ino) || at_path == Some(LocalId::ROOT) {
            return Ok((path, at_path));
        }
        // The directory is known under another path. A file that has reused its inode number does not count. Nor does a
        // directory in quarantine, which has no path. It is listed again when it returns.
        let known = self.tables()?.of_inode(ino)?;
        if let Some(id) = known
            && self.directory_at(known)? == Some(ino)
            && let Some(now) = self.path_of_row(id)?
        {
            return Ok((now, known));
        }
        // The watcher saw an unknown directory where the rows have another one: a new directory has taken the name, and
        // is not reported yet. What it lacks must not count as deleted from the former one, which is elsewhere. Without
        // an inode number, the path is all there is to go by. A row that is a file or has vanished (`here` is `None`)
        // has no entries to lose, and the callers test it themselves.
        let is_new = here.is_some() && ino != UNKNOWN;
        Ok((path, if is_new { None } else { at_path }))
    }

    /// The inode number of the directory that a row was last seen as.
    fn directory_at(&self, row: Option<LocalId>) -> Result<Option<u64>, Fatal> {
        let stat = row.map_or(Ok(None), |id| self.seen_stat(id))?;
        Ok(stat.filter(|stat| stat.kind == Kind::Directory).map(|stat| stat.ino))
    }
}
