//! The parts of a folder in which users work, and whether they are at work at all.
//!
//! No deed takes anything from one area to another. So whatever leaves its area was moved by a daemon.

use pickbox_store::engine::LOST_AND_FOUND;

use super::People;
use crate::folder_sim::features::Feature;

/// Where the folder is while it is lost.
const LOST: &str = "lost";

/// A part of the folder that the users of all hosts share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::folder_sim) enum Area {
    /// The top of the folder, without the other areas and the directories of lone writers.
    Common,
    /// A directory that only its owner may enter.
    Private,
    /// A directory whose ignore rule never changes.
    Secrets,
}

/// Whether the users of a host are at work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::folder_sim) enum Presence {
    /// The host is new, and not in service yet.
    NotYet,
    AtWork,
    /// An empty directory is at the path of the folder.
    FolderLost,
}

impl Area {
    /// The mode of [`Self::Private`].
    pub(in crate::folder_sim) const PRIVATE_MODE: u16 = 0o700;

    pub(in crate::folder_sim) fn top(self) -> &'static str {
        match self {
            Self::Common => "folder",
            Self::Private => "folder/private",
            Self::Secrets => "folder/srv",
        }
    }

    /// The area of a path on a volume; `None` in the directory of a lone writer. A conflict may add to the name of an area.
    pub(in crate::folder_sim) fn of(path: &str) -> Option<Self> {
        if path.strip_prefix("folder/").is_some_and(|it| it.starts_with(LOST_AND_FOUND)) {
            return Some(Self::Private);
        }
        let named =
            [Self::Private, Self::Secrets].into_iter().find(|it| path.starts_with(it.top()));
        named.or((!path.starts_with("folder/alone")).then_some(Self::Common))
    }
}

impl People {
    /// Makes what the first host has before its daemon starts.
    pub(in crate::folder_sim) fn prepare_areas(&mut self) {
        if self.features.has(Feature::Secrets) {
            self.write_secret_rule();
        }
        self.fs.write_back();
    }

    /// Draws the area of the next deed.
    pub(super) fn enter_area(&mut self) {
        self.area = match self.random.below(3) {
            0 if self.features.has(Feature::Private) && self.make_private() => Area::Private,
            1 if self.has_secret_rule() => Area::Secrets,
            _ => Area::Common,
        };
    }

    fn make_private(&self) -> bool {
        let top = Area::Private.top();
        if self.fs.make_dir(top).is_ok() {
            // It was made just now.
            let _ = self.fs.set_mode(top, Area::PRIVATE_MODE);
            // No power cut may leave it with the mode in between.
            self.fs.write_back();
        }
        self.kind(top).is_some()
    }

    /// Deletes one of the directories in the private one, or all of that.
    pub(super) fn clear_out(&mut self) -> Option<&'static str> {
        if self.area != Area::Private {
            return None;
        }
        if self.random.per_mille(300) {
            return self.delete(self.area.top()).map(|_| "delete the private directory");
        }
        let directory = self.taken_by(pickbox_types::stat::Kind::Directory)?;
        self.story.push(format!("  {directory}"));
        self.delete(&directory)
    }

    /// Whether they take part in something that the users of several hosts do.
    pub(super) fn begins_shared_deed(&mut self) -> bool {
        let begins = self.presence == Presence::AtWork && !self.is_reader;
        self.deeds += u64::from(begins);
        begins
    }

    /// Where the folder is on the volume.
    pub(in crate::folder_sim) fn folder_path(&self) -> &'static str {
        if self.presence == Presence::FolderLost { LOST } else { "folder" }
    }

    pub(in crate::folder_sim) fn lose_folder(&mut self) {
        if self.presence == Presence::AtWork && self.fs.rename("folder", LOST).is_ok() {
            // The name was freed just now.
            let _ = self.fs.make_dir("folder");
            (self.presence, self.folder_moves) = (Presence::FolderLost, self.folder_moves + 1);
            self.story.push(format!("host {}: its folder is lost", self.host));
            self.tally.note("lose the folder");
        }
    }

    pub(in crate::folder_sim) fn bring_folder_back(&mut self) {
        if self.presence == Presence::FolderLost && self.fs.rename(LOST, "folder").is_ok() {
            (self.presence, self.folder_moves) = (Presence::AtWork, self.folder_moves + 1);
            self.story.push(format!("host {}: its folder is back", self.host));
            // A mount is no change of a file system, so no power cut undoes it.
            self.fs.write_back();
        }
    }
}
