//! The directory of the service at one moment, on a disk or in the log.

use std::collections::BTreeMap;

use pickbox_fs::simulated::FileSystem;
use pickbox_types::content_id::ContentId;
use pickbox_types::record::Body;
use pickbox_types::time::Time;

use super::database::DATABASE;
use crate::folder_sim::disk::bodies;
use crate::folder_sim::replicated_log::{ReplicatedLog, content_of};
use crate::folder_sim::services::{TOP, directory};

#[derive(Clone, Debug, PartialEq, Eq)]
struct Item {
    body: Body,
    mode: Option<u16>,
    mtime: Option<Time>,
}

impl Item {
    fn new(path: &str, body: Body, mode: u16, mtime: Time) -> Self {
        match body {
            // Its time may be that of its log.
            Body::File { .. } if path == DATABASE => Self { body, mode: Some(mode), mtime: None },
            Body::File { .. } => Self { body, mode: Some(mode), mtime: Some(mtime) },
            Body::Directory => Self { body, mode: Some(mode), mtime: None },
            Body::Symlink { .. } => Self { body, mode: None, mtime: None },
        }
    }
}

/// Its items, by their paths from it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DirectoryState(BTreeMap<String, Item>);

impl DirectoryState {
    pub(super) fn on_disk(fs: &FileSystem) -> Self {
        let items = bodies(fs, TOP).into_iter().filter_map(|(path, body)| {
            let stat = fs.stat(&format!("{TOP}/{path}")).ok()?;
            let item = Item::new(&path, body, stat.mode, stat.mtime);
            Some((path, item))
        });
        Self(items.collect())
    }

    pub(super) fn in_log(log: &ReplicatedLog) -> Self {
        let prefix = format!("{}/", directory());
        let items = log.newest_tree().iter().filter_map(|(path, (id, body))| {
            let (path, attributes) = (path.strip_prefix(&prefix)?, &log.record(*id)?.attributes);
            Some((
                path.to_owned(),
                Item::new(path, body.clone(), attributes.mode, attributes.mtime),
            ))
        });
        Self(items.collect())
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    pub(super) fn contents(&self) -> impl Iterator<Item = ContentId> {
        self.0.values().filter_map(|item| content_of(&item.body))
    }

    /// A line for each path that is not as wanted.
    pub(super) fn differences(&self, wanted: &Self) -> Vec<String> {
        let missing = wanted.paths().filter(|path| !self.0.contains_key(*path));
        let differing = self.paths().filter(|path| self.0.get(*path) != wanted.0.get(*path));
        let line = |path| format!("{path} is {:?}, not {:?}", self.0.get(path), wanted.0.get(path));
        missing.chain(differing).map(line).collect()
    }

    pub(super) fn require(&self, wanted: &Self, otherwise: &str) -> Result<(), String> {
        if self == wanted {
            return Ok(());
        }
        Err(format!("{otherwise}: {}", self.differences(wanted).join("; ")))
    }
}
