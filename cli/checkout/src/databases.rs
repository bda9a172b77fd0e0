//! SQLite databases in a kept directory. They are changed by the same code as on a member, and commits of this
//! host are moved aside.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use pickbox_fs::{Dir, FolderError};
use pickbox_store::sqlite::SideFile;
use pickbox_store::sqlite::files::{DatabaseStamp, is_empty, may_be_database, user_of};
use pickbox_store::sqlite::held::HeldDatabase;
use pickbox_store::sqlite::placing::{
    Attempt, Cleared, DatabasePlacer, DatabaseWait, StagedVersion,
};
use pickbox_support::clock;
use pickbox_types::name::{Name, RelPath};

use crate::failure::CopyFailure;

/// How long the first pass waits for the programs of a database.
const PASS_PATIENCE: Duration = Duration::from_secs(1);
/// The most that it waits for one that is only being compared.
const COMPARISON_PATIENCE: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_millis(20);

/// The databases that an earlier pass could not change.
#[derive(Debug)]
pub(crate) struct WaitingDatabases {
    placers: BTreeMap<RelPath, DatabasePlacer>,
    began: Instant,
}

impl WaitingDatabases {
    pub(crate) fn new() -> Self {
        Self { placers: BTreeMap::new(), began: clock::now() }
    }

    /// A pass has done everything.
    pub(crate) fn clear(&mut self) {
        self.placers.clear();
    }

    fn now_ms(&self) -> u64 {
        u64::try_from((clock::now() - self.began).as_millis()).unwrap_or(u64::MAX)
    }

    /// Prepares the file at a name, if it is a database, for a version or for leaving its name. The result is never
    /// [`Cleared::Checkpointed`].
    pub(crate) fn prepare(
        &mut self,
        dir: &Dir,
        name: &Name,
        version: Option<StagedVersion<'_>>,
    ) -> Result<Option<Cleared>, CopyFailure> {
        let (path, began) = (dir.path().join(name), clock::now());
        let known = self.placers.remove(&path);
        // The other changes of a pass are delayed only once.
        let pass_patience = if known.is_some() { Duration::ZERO } else { PASS_PATIENCE };
        let mut placer = known.unwrap_or_else(|| DatabasePlacer::new(self.now_ms()));
        loop {
            let stamp = dir
                .look(name)
                .filter(|stat| may_be_database(stat) || is_empty(stat))
                .and_then(|_| DatabaseStamp::of(dir, name));
            let stamp = stamp
                .known()
                .map_err(|error| hindered(dir, name, &DatabaseWait::Failed(error.to_string())))?;
            let Some(stamp) = stamp else { return Ok(None) };
            let attempt = Attempt {
                at: (dir, name),
                stamp,
                version,
                now_ms: self.now_ms(),
                may_linger: true,
            };
            let why = match placer.attempt(&attempt) {
                Ok(Some(Cleared::Checkpointed(_))) => DatabaseWait::Moment,
                Ok(cleared) => return Ok(cleared),
                Err(why) => why,
            };
            let patience =
                if why == DatabaseWait::Moment { COMPARISON_PATIENCE } else { pass_patience };
            if clock::now() >= began + patience {
                self.placers.insert(path, placer);
                return Err(hindered(dir, name, &why));
            }
            std::thread::sleep(RETRY);
        }
    }

    /// Holds the file at a name if it is a database that is about to leave it.
    pub(crate) fn hold(
        &mut self,
        dir: &Dir,
        name: &Name,
    ) -> Result<Option<HeldDatabase>, CopyFailure> {
        Ok(match self.prepare(dir, name, None)? {
            Some(Cleared::Alone(held)) => Some(held),
            _ => None,
        })
    }
}

/// The failure for a database that cannot be changed now.
pub(crate) fn hindered(dir: &Dir, name: &Name, why: &DatabaseWait) -> CopyFailure {
    let user = user_of(dir, name).map_or_default(|user| format!("; {user} is using it"));
    let path = dir.path().join(name);
    CopyFailure::Host(format!("the SQLite database '{path}' {why}{user}: {}", why.remedy()))
}

/// Removes the side files of a held database. A log that could not be written into it goes to `keep`.
pub(crate) fn take_side_files(
    held: Option<&HeldDatabase>,
    dir: &Dir,
    mut keep: impl FnMut(&Name) -> Result<(), FolderError>,
) -> Result<(), FolderError> {
    let Some(held) = held else { return Ok(()) };
    for (kind, name) in held.side_files(dir)? {
        let has_commits = kind == SideFile::Wal && dir.look(&name).may_be(|stat| stat.size > 0);
        match if has_commits { keep(&name) } else { dir.unlink(&name) } {
            Ok(()) | Err(FolderError::Absent(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
