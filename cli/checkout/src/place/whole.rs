//! Carries out [`Relocations`]: each is one rename or exchange.
//!
//! The ledger follows every step. It has the trees in staging under a name of their own.

use std::collections::BTreeMap;

use pickbox_fs::{Dir, FolderError};
use pickbox_types::ignored::OWN;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::past::Depth;
use pickbox_types::stat::Stat;

use super::{PlaceResult, Placer};
use crate::ledger::WrittenFiles;
use crate::relocate::Relocations;
use crate::stage::ReadyEntry;
use crate::tree::{below, within};
use crate::work_area::OWNER_WRITES;

/// Where a tree is.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Spot {
    InPlace(RelPath),
    Staged(Name),
}

impl Spot {
    /// Its path in the ledger.
    fn key(&self) -> RelPath {
        match self {
            Self::InPlace(path) => path.clone(),
            Self::Staged(name) => staged_trees().join(name),
        }
    }
}

/// The path below which the ledger has the trees in staging.
fn staged_trees() -> RelPath {
    RelPath::root().join_all([OWN, "\n"].map(|name| Name::made(name.to_owned())))
}

/// Forgets the trees that a failed pass has left in staging. One of them may have become the top, which is `top` now.
pub(crate) fn forget_staged_trees(ledger: &mut WrittenFiles, top: &Stat) {
    let staged = staged_trees();
    let is_top =
        |key: &&RelPath| ledger.entries().get(key).is_some_and(|it| it.stat.same_inode(top));
    let key = below(ledger.entries(), &staged, Depth::One).find(is_top).cloned();
    if let Some(key) = key {
        ledger.exchange(&key, &RelPath::root());
    }
    ledger.forget_below(&staged);
}

/// The trees that are on their way.
#[derive(Debug, Default)]
pub(crate) struct Wholes<'a> {
    /// The directory above the top, and the top's name there, if the top may be exchanged.
    top: Option<&'a (Dir, Name)>,
    /// The trees that were put together, by their paths.
    built: BTreeMap<RelPath, Name>,
    /// The trees that have lost their names in an exchange, by those names.
    displaced: BTreeMap<RelPath, Spot>,
    /// Whether anything was tried. It must not be tried again.
    pub(crate) has_begun: bool,
    /// The directory that has become the top.
    pub(crate) new_top: Option<Dir>,
}

impl<'a> Wholes<'a> {
    pub(crate) fn new(top: Option<&'a (Dir, Name)>) -> Self {
        Self { top, ..Self::default() }
    }
}

impl Placer<'_> {
    /// Moves the staged entries below a path into its staged directory.
    pub(super) fn put_together(&mut self, top: &RelPath) -> PlaceResult {
        let absent = |path: &RelPath| FolderError::Absent(path.clone());
        let own = self.ready.by_path.get(top).ok_or_else(|| absent(top))?.name.clone();
        let (key, staging) = (Spot::Staged(own.clone()).key(), self.area.staging.reopen()?);
        let mut current: Option<(RelPath, Dir)> = None;
        for (path, _) in within(self.wanted, top) {
            let ReadyEntry { name: staged, stat, entry, is_linked } =
                self.ready.by_path.remove(path).ok_or_else(|| absent(path))?;
            let inner = path.rebased(top, &RelPath::root()).unwrap_or_default();
            let mut now = stat;
            if let Some((parent, name)) = inner.split() {
                let dir = match current.take().filter(|(open, _)| *open == parent) {
                    Some((_, dir)) => dir,
                    None => parent
                        .names()
                        .try_fold(staging.open_dir(&own)?, |dir, name| dir.open_dir(&name))?,
                };
                staging.rename_no_replace(&staged, &dir, &name)?;
                now = dir.stat(&name)?;
                current = Some((parent, dir));
            }
            self.record(
                (&key.clone().join_all(inner.names()), path),
                (&entry, is_linked),
                [stat, now],
            );
        }
        self.wholes.built.insert(top.clone(), own);
        self.ledger.sync()
    }

    pub(super) fn relocate(&mut self, path: &RelPath, relocations: &Relocations) -> PlaceResult {
        self.wholes.has_begun = true;
        let source = match relocations.by_path().get(path).and_then(|it| it.from.as_ref()) {
            Some(from) => {
                self.wholes.displaced.remove(from).unwrap_or_else(|| Spot::InPlace(from.clone()))
            }
            None => Spot::Staged(
                self.wholes.built.remove(path).ok_or_else(|| FolderError::Absent(path.clone()))?,
            ),
        };
        let place = Spot::InPlace(path.clone());
        if source == place {
            return Ok(());
        }
        let ((from_dir, from), (dir, name)) = (self.open(&source)?, self.open(&place)?);
        let (user, stat) = (self.rights.user(), from_dir.stat(&from)?);
        if !self
            .ledger
            .entries()
            .get(&source.key())
            .is_some_and(|known| known.stat.same_inode(&stat))
        {
            return Err(FolderError::Unstable(source.key()).into());
        }
        // Moving a directory changes its entry `..`.
        user.grant(&from_dir, &from, stat, OWNER_WRITES)?;
        let new_top = path.is_root().then(|| from_dir.open_dir(&from)).transpose()?;
        match dir.stat(&name) {
            Err(FolderError::Absent(_)) => {
                from_dir.rename_no_replace(&from, &dir, &name)?;
                self.ledger.forget_below(path);
                self.ledger.forget(path);
            }
            present => {
                user.grant(&dir, &name, present?, OWNER_WRITES)?;
                from_dir.exchange(&from, &dir, &name)?;
                self.wholes.displaced.insert(path.clone(), source.clone());
            }
        }
        self.ledger.exchange(&source.key(), path);
        if new_top.is_some() {
            self.wholes.new_top = new_top;
            // After a power cut, the ledger must not name a top that the disk does not have.
            dir.sync()?;
        }
        Ok(())
    }

    /// Deletes the trees that have lost their names and got no others.
    pub(super) fn discard_displaced(&mut self) -> PlaceResult {
        while let Some((path, spot)) = self.wholes.displaced.pop_first() {
            let ((dir, name), key) = (self.open(&spot)?, spot.key());
            self.discard(&dir, &name, (&key, &path))?;
            self.ledger.forget_below(&key);
            self.ledger.forget(&key);
        }
        Ok(())
    }

    fn open(&self, spot: &Spot) -> Result<(Dir, Name), FolderError> {
        match (spot, self.wholes.top) {
            (Spot::Staged(name), _) => Ok((self.area.staging.reopen()?, name.clone())),
            (Spot::InPlace(path), Some((dir, name))) if path.is_root() => {
                Ok((dir.reopen()?, name.clone()))
            }
            (Spot::InPlace(path), _) => self.parent(path),
        }
    }
}
