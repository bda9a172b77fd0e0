//! Records the services of a host that a forced recovery has left behind, before it is taken back.
//!
//! Such a host may have commits that no member of the re-created cluster ever got: as the writer, or as a standby that
//! was ahead of the survivor. It applies no takeover, since it gives up its log and its rows. So its directories are
//! recorded while the former index still says what they are, and before an adoption replaces anything in them.

use std::time::Duration;

use pickbox_fs::{Accounts, Folder, Found};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::Body;
use pickbox_types::services::ServiceRecord;
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::xattr::Xattrs;

use super::recording::{EntryFacts, EntryView, Keep, is_of_database};
use super::shelf::TurnShelf;
use crate::engine::disk::access_lists::with_named_lists;
use crate::engine::disk::state_dir::{DISCARDED, StateDir};
use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::lost::INDEX;
use crate::engine::lifecycle::open_index::open_index;
use crate::index::IndexDb;
use crate::placed::Seen;

/// The services in the state that a host is about to give up.
#[derive(Debug)]
pub struct LeftServices(IndexDb);

impl LeftServices {
    /// Opens the former index. `None` if it was set aside already.
    ///
    /// # Errors
    /// When it cannot be read.
    pub fn open(state: &StateDir) -> Result<Option<Self>, Fatal> {
        let name = Name::made(INDEX.to_owned());
        if state.dir()?.look(&name).known()?.is_none() {
            return Ok(None);
        }
        Ok(Some(Self(open_index(state)?.0)))
    }

    /// How long a service can go on writing on the host `node` after its daemon has stopped. The record has hard links,
    /// so it must not be made earlier.
    #[must_use]
    pub fn may_run_for(&self, node: &str) -> Duration {
        let running = self.0.services().all().iter().filter_map(ServiceRecord::running);
        let own = running.filter(|turn| turn.node == node);
        let locks = own.filter_map(|turn| self.0.locks().get(turn.token));
        Duration::from_millis(locks.map(|lock| lock.ttl_ms).max().unwrap_or(0))
    }

    /// Records the directory of each service that has run, under the token of its last turn. A record that exists stays,
    /// so this can be repeated after a crash.
    ///
    /// # Errors
    /// When the index or the state directory fails. A directory that cannot be recorded is only logged.
    pub fn record(
        &self,
        state: &StateDir,
        folder: &Folder,
        accounts: &mut Accounts,
    ) -> Result<(), Fatal> {
        let wall_ms = u64::try_from(folder.root().wall().as_millis()).unwrap_or(0);
        let mut view = FormerView { index: &self.0, folder, accounts };
        for record in self.0.services().all() {
            let (directory, Some(turn)) = (&record.directory, record.turns.last()) else {
                continue;
            };
            let discarded = state.child(DISCARDED)?;
            let records = TurnShelf::create(&discarded)?;
            records.record_and_log(folder, directory, turn.token, wall_ms, &mut view)?;
            // Once the former index is gone, the record cannot be made again.
            discarded.sync_file_system()?;
        }
        Ok(())
    }
}

/// The facts of an entry without the rows, which may be older than the folder.
struct FormerView<'a> {
    index: &'a IndexDb,
    folder: &'a Folder,
    accounts: &'a mut Accounts,
}

impl FormerView<'_> {
    /// The version of the former log that a file seems to be. The export falls back on it if the kept file is
    /// overwritten, provided that the re-created cluster has it too.
    fn logged(&self, path: &RelPath, stat: &Stat) -> Result<Option<Body>, Fatal> {
        let Some(record) = self.index.record_at(path)? else { return Ok(None) };
        let is_alike = matches!(record.body, Body::File { size, .. } if size == stat.size)
            && record.attributes.mtime == stat.mtime;
        // The version of a database includes the commits in the files beside it, so it is not this file's content.
        let may_be_database = || {
            path.split().is_some_and(|(above, name)| {
                Found::from(self.folder.dir(&above)).may_be(|dir| is_of_database(dir, &name))
            })
        };
        Ok((is_alike && !may_be_database()).then_some(record.body))
    }
}

impl EntryView for FormerView<'_> {
    /// The versions are those of a log that was given up, so the cluster may lack any of them.
    fn keep(&self) -> Keep {
        Keep::All
    }

    fn facts(&mut self, path: &RelPath, stat: &Stat) -> Result<Option<EntryFacts>, Fatal> {
        let mut attached = None;
        if stat.kind != Kind::Symlink {
            // With `None`, the record lists the entry as unreadable, so the export can tell that it is missing.
            let Ok((found, _)) = self.folder.attributes_at(path) else { return Ok(None) };
            attached = Some(with_named_lists(found, self.accounts).kept);
        }
        let xattrs = Xattrs::default();
        let seen = Seen { stat: *stat, body: None, owner: None, xattrs, unsupported: None };
        let attributes = seen.with(attached).attributes();
        Ok(Some(EntryFacts { attributes, logged: self.logged(path, stat)? }))
    }
}
