//! Checks that the directory of a service is replicated at all.
//!
//! Links, mounts and ignored paths leave nothing pending, so a flush and a wait would pass them. A service there would
//! seem to have standbys, and start on one of them without its data.

use pickbox_fs::FolderError;
use pickbox_types::alarm::Alarm;
use pickbox_types::name::RelPath;
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::writers::Unreplicated;
use rustix::io::Errno;

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

impl Engine {
    /// Why the other hosts would not get what is written to a directory here. It need not exist yet.
    pub(in crate::engine) fn why_unreplicated(
        &mut self,
        directory: &RelPath,
    ) -> Result<Option<Unreplicated>, Fatal> {
        if self.ignored_here(directory, true)?.is_some() {
            return Ok(Some(Unreplicated::Ignored));
        }
        match self.disk.folder.dir(directory) {
            // A symlink or a file is on the way. The log would get the link, and not the data behind it.
            Err(FolderError::NotDirectory(_)) => return Ok(Some(Unreplicated::NoDirectory)),
            // The way crosses a mount point, beyond which nothing is replicated.
            Err(error) if error.errno() == Errno::XDEV => return Ok(Some(Unreplicated::Mounted)),
            // The directory is there, or may be made later. Other errors prove nothing.
            _ => {}
        }
        // A mount inside the directory leaves out a part of the data. One at or above it counts too (`overlaps`): the
        // list also has Btrfs subvolumes, which are not replicated, but open without the error above. If it is ignored,
        // the admin has meant that. The list has only mounts below the top of the folder, not that of the folder
        // itself.
        for mount in self.mount_points().into_iter().filter(|mount| mount.overlaps(directory)) {
            if self.ignored_here(&mount, true)?.is_none() {
                return Ok(Some(Unreplicated::Mounted));
            }
        }
        Ok(None)
    }

    /// The message about the first service that is not replicated from this host. A service counts if `below` is in its
    /// directory, or if this node is its writer and `below` is above it.
    pub(in crate::engine) fn unreplicated_service(
        &mut self,
        below: &RelPath,
    ) -> Result<Option<String>, Fatal> {
        let rules = self.index.rules().clone();
        // A rule `writer` is that of a service if it has a lock. Without one, no other host takes over, so none would
        // start without its data.
        for (directory, _) in rules.writers().filter(|(_, writer)| writer.lock.is_some()) {
            // A flush or wait for the service itself has to fail on any host, or one that cannot show the data would
            // pass as ready to take over. One for a wider path must not fail on a standby, which has no data of the
            // service to lose. On the writer it must, or it would claim that the data is replicated.
            let counts = below.is_within(&directory)
                || (directory.is_within(below) && self.writers.own.contains(&directory));
            if counts && let Some(why) = self.why_unreplicated(&directory)? {
                let node = &self.name;
                return Ok(Some(format!(
                    "the service's directory {directory} is not replicated on {node}, because {why}"
                )));
            }
        }
        Ok(None)
    }

    /// The alarm of a writer whose service is not replicated. Another host just stops being a standby.
    pub(in crate::engine) fn unreplicated_alarm(&mut self) -> Result<Option<Alarm>, Fatal> {
        let text = self.unreplicated_service(&RelPath::root())?;
        Ok(text.map(|text| Alarm::new(ProblemKind::ServiceUnreplicated, text)))
    }
}
