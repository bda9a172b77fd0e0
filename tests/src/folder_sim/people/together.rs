//! The same operation on all hosts at once, as a configuration tool makes it.

use super::{Area, People};

/// What a run counts of them.
pub(in crate::folder_sim) const KINDS_FOR_ALL: [&str; 5] = [
    "the same rename on several hosts",
    "the same mode on several hosts",
    "the same directory on several hosts",
    "the same deletion on several hosts",
    "the same content on several hosts",
];

/// An operation for all hosts.
#[derive(Debug)]
pub(in crate::folder_sim) enum DeedForAll {
    Rename(String, String),
    Mode(String, u16),
    MakeDir(String),
    Delete(String),
    Save(String, Vec<u8>),
}

impl DeedForAll {
    pub(in crate::folder_sim) fn kind(&self) -> &'static str {
        let [rename, mode, directory, deletion, content] = KINDS_FOR_ALL;
        match self {
            Self::Rename(..) => rename,
            Self::Mode(..) => mode,
            Self::MakeDir(_) => directory,
            Self::Delete(_) => deletion,
            Self::Save(..) => content,
        }
    }
}

impl People {
    pub(in crate::folder_sim) fn draw_for_all(&mut self) -> DeedForAll {
        self.area = Area::Common;
        let (taken, any) = (self.taken(), self.path());
        match self.random.below(7) {
            0 | 1 => DeedForAll::Rename(taken, any),
            2 => DeedForAll::Mode(taken, 0o700),
            3 => DeedForAll::MakeDir(any),
            4 => DeedForAll::Delete(taken),
            _ => DeedForAll::Save(taken, self.text()),
        }
    }

    /// Makes it on this host, and returns whether that was possible.
    pub(in crate::folder_sim) fn act_as_all(&mut self, deed: &DeedForAll) -> bool {
        if !self.begins_shared_deed() {
            return false;
        }
        let (done, paths) = match deed {
            DeedForAll::Rename(from, to) => (self.rename_over(from, to), format!("{from} {to}")),
            DeedForAll::Mode(path, mode) => (self.fs.set_mode(path, *mode).is_ok(), path.clone()),
            DeedForAll::MakeDir(path) => (self.fs.make_dir(path).is_ok(), path.clone()),
            DeedForAll::Delete(path) => (self.delete(path).is_some(), path.clone()),
            DeedForAll::Save(path, text) => (self.save_as(path, text), path.clone()),
        };
        if done {
            self.story.push(format!("host {} user: {} {paths}", self.host, deed.kind()));
        }
        done
    }
}
