//! Carries out a plan whose new entries are staged. Only this file changes the mirror's directory.

use pickbox_store::folder::{Dir, Folder, FolderError, Kind, Stat};
use pickbox_store::name::{Name, RelPath};
use pickbox_store::past::Depth;
use pickbox_store::record::Body;
use pickbox_store::sqlite::held::HeldDatabase;
use pickbox_store::sqlite::placing::{Cleared, StagedVersion, WrittenDatabase};

use super::attributes::HostAccounts;
use super::databases::{WaitingDatabases, take_side_files};
use super::failure::MirrorFailure;
use super::ledger::WrittenFiles;
use super::plan::{FoundEntries, FoundEntry, MirrorPlan};
use super::stage::{ReadyEntries, ReadyEntry};
use super::tree::{WantedEntry, WantedTree, below};
use super::work_area::{OWNER_WRITES, WorkArea, grant, names};

type PlaceResult = Result<(), MirrorFailure>;

pub(super) struct MirrorPlacer<'a> {
    pub(super) folder: &'a Folder,
    pub(super) area: &'a mut WorkArea,
    pub(super) wanted: &'a WantedTree,
    pub(super) findings: &'a FoundEntries,
    pub(super) ledger: &'a mut WrittenFiles,
    pub(super) ready: &'a mut ReadyEntries,
    pub(super) accounts: &'a mut HostAccounts,
    pub(super) databases: &'a mut WaitingDatabases,
}

impl<'a> MirrorPlacer<'a> {
    /// Does all of the plan. If an entry cannot be written, later links and deletions wait for it.
    pub(super) fn carry_out(&mut self, plan: &MirrorPlan) -> PlaceResult {
        let evicted = self.each(&plan.strangers, Self::evict);
        let placed = self.each(&plan.finished, Self::restrict).and_then(|()| {
            let directories = self.each(&plan.directories, Self::put);
            let files = self.each(&plan.files, Self::put);
            directories.and(files).and(self.each(&plan.adjusted, Self::adjust))
        });
        let completed = placed
            .and_then(|()| plan.links.iter().try_for_each(|path| self.put(path)))
            .and_then(|()| self.each(&plan.deleted, Self::delete))
            .and_then(|()| self.each(&plan.finished, Self::finish));
        evicted.and(completed)
    }

    /// Only moves local additions aside, which needs no node.
    pub(super) fn evict_strangers(&mut self, plan: &MirrorPlan) -> PlaceResult {
        self.each(&plan.strangers, Self::evict)
    }

    /// Writes those of these entries that are staged.
    pub(super) fn put_staged(&mut self, mut paths: Vec<RelPath>) -> PlaceResult {
        paths.retain(|path| self.ready.by_path.contains_key(path));
        self.each(&paths, Self::put)
    }

    /// Goes on after a failure, and returns the first one.
    fn each(
        &mut self,
        paths: &[RelPath],
        action: fn(&mut Self, &RelPath) -> PlaceResult,
    ) -> PlaceResult {
        let mut outcome = Ok(());
        for path in paths {
            outcome = outcome.and(action(self, path));
        }
        outcome
    }

    fn found(&self, path: &RelPath) -> Option<&'a FoundEntry> {
        self.findings.get(path)?.as_ref()
    }

    /// Opens a directory to change it. [`Self::finish`] takes back the permissions that this adds.
    fn writable(&self, path: &RelPath) -> Result<Dir, FolderError> {
        let dir = self.folder.dir(path)?;
        let (user, stat) = (rustix::process::geteuid(), dir.stat_self()?);
        if !user.is_root() && stat.uid == user.as_raw() && stat.mode & OWNER_WRITES != OWNER_WRITES
        {
            dir.set_own_mode(stat.mode | OWNER_WRITES)?;
        }
        Ok(dir)
    }

    fn parent(&self, path: &RelPath) -> Result<(Dir, Name), FolderError> {
        let (parent, name) = path.split().ok_or_else(|| FolderError::WrongKind(path.clone()))?;
        Ok((self.writable(&parent)?, name))
    }

    fn evict(&mut self, path: &RelPath) -> PlaceResult {
        self.remove(path, |placer, dir, name| placer.area.move_aside(dir, name, path))
    }

    /// Has `take` remove the entry at a path, unless it is gone.
    fn remove(
        &mut self,
        path: &RelPath,
        take: impl FnOnce(&mut Self, &Dir, &Name) -> Result<(), FolderError>,
    ) -> PlaceResult {
        let taken = match self.parent(path) {
            Ok((dir, name)) => {
                let held = self.databases.hold(&dir, &name)?;
                self.remove_side_files(held.as_ref(), &dir).and_then(|()| take(self, &dir, &name))
            }
            Err(error) => Err(error),
        };
        match taken {
            Err(FolderError::Absent(_)) => Ok(()),
            taken => Ok(taken?),
        }
    }

    fn remove_side_files(
        &mut self,
        held: Option<&HeldDatabase>,
        dir: &Dir,
    ) -> Result<(), FolderError> {
        take_side_files(held, dir, |name| self.area.move_aside(dir, name, &dir.path().join(name)))
    }

    /// Takes permissions from a directory before new files arrive in it. It gains others only at the end.
    fn restrict(&mut self, path: &RelPath) -> PlaceResult {
        let found = self
            .found(path)
            .filter(|found| found.stat.kind == Kind::Directory && !found.is_settled);
        let Some((found, entry)) = found.zip(self.wanted.get(path)) else { return Ok(()) };
        // With an ACL the group's bits are its mask, which only `finish` can judge.
        let mask = if entry.attributes.xattrs.lists().access.is_some() { 0o070 } else { 0 };
        let mode = found.stat.mode & (self.accounts.properties(entry)?.mode | mask | !0o077);
        if mode == found.stat.mode {
            return Ok(());
        }
        unless_foreign_top(self.folder.dir(path)?.set_own_mode(mode).map(drop))
    }

    fn put(&mut self, path: &RelPath) -> PlaceResult {
        let (dir, name) = self.parent(path)?;
        let Some(ReadyEntry { name: staged, stat, entry }) = self.ready.by_path.get(path).cloned()
        else {
            return Err(FolderError::Absent(path.clone()).into());
        };
        let version = match entry.body {
            Body::File { content, .. } => Some(StagedVersion {
                staging: &self.area.staging,
                name: &staged,
                content,
                replaces: None,
            }),
            _ => None,
        };
        match self.databases.prepare(&dir, &name, version)? {
            Some(Cleared::Written(written)) => {
                return self.written_in_place((&dir, &name), written, (&staged, &entry));
            }
            Some(Cleared::Alone(held)) => self.exchange_database((&dir, &name), &held, &staged)?,
            Some(Cleared::Checkpointed(_)) | None => {
                self.rename_into_place((&dir, &name), &staged)?;
            }
        }
        let inside: Vec<RelPath> =
            below(self.ledger.entries(), path, Depth::All).cloned().collect();
        for path in &inside {
            self.ledger.forget(path);
        }
        let now = dir.stat(&name)?;
        if entry.body == Body::Directory {
            self.ledger.note(path, &entry.body, now);
        } else if is_same(&stat, &now) && (stat.mode, stat.ids()) == (now.mode, now.ids()) {
            self.ledger.settle(path, &entry.body, now);
        }
        self.ready.by_path.remove(path);
        Ok(())
    }

    fn rename_into_place(
        &mut self,
        (dir, name): (&Dir, &Name),
        staged: &Name,
    ) -> Result<(), FolderError> {
        let path = &dir.path().join(name);
        let found = self.found(path).filter(|found| found.body.is_some());
        match dir.stat(name) {
            Ok(present) if found.is_some_and(|found| is_same(&found.stat, &present)) => {
                grant(dir, name, present, OWNER_WRITES)?;
                self.area.staging.exchange(staged, dir, name)?;
                return self.discard(&self.area.staging.reopen()?, staged, path);
            }
            Ok(_) => self.area.move_aside(dir, name, path)?,
            Err(FolderError::Absent(_)) => {}
            Err(error) => return Err(error),
        }
        self.area.staging.rename_no_replace(staged, dir, name)
    }

    /// The name of a database is never free, or a reader would create an empty one.
    fn exchange_database(
        &mut self,
        (dir, name): (&Dir, &Name),
        held: &HeldDatabase,
        staged: &Name,
    ) -> PlaceResult {
        let path = &dir.path().join(name);
        self.remove_side_files(Some(held), dir)?;
        if !held.exchange(dir, (&self.area.staging, staged))? {
            return Err(MirrorFailure::Host(format!(
                "the SQLite database '{path}' was opened while it was being replaced"
            )));
        }
        Ok(self.discard(&self.area.staging.reopen()?, staged, path)?)
    }

    /// Finishes a database that got its version in place. If it had commits of this host, its former state is moved aside.
    fn written_in_place(
        &mut self,
        (dir, name): (&Dir, &Name),
        written: WrittenDatabase,
        (staged, entry): (&Name, &WantedEntry),
    ) -> PlaceResult {
        let (path, staging) = (&dir.path().join(name), self.area.staging.reopen()?);
        let is_former =
            |body: &Body| matches!(body, Body::File { content, .. } if *content == written.former);
        let is_from_cluster = self.ledger.bodies(path).any(is_former);
        self.ready.by_path.remove(path);
        let adjusted = self.accounts.adjust((dir, name), &written.stat()?, entry);
        if is_from_cluster {
            staging.unlink(staged)?;
        } else {
            written.keep_former(&staging, staged)?;
            self.area.move_aside(&staging, staged, path)?;
        }
        self.ledger.settle(path, &entry.body, adjusted?);
        Ok(())
    }

    fn adjust(&mut self, path: &RelPath) -> PlaceResult {
        let (Some(found), Some(entry), Some((parent, name))) =
            (self.found(path), self.wanted.get(path), path.split())
        else {
            return Ok(());
        };
        let stat = self.accounts.adjust((&self.folder.dir(&parent)?, &name), &found.stat, entry)?;
        self.ledger.settle(path, &entry.body, stat);
        Ok(())
    }

    fn delete(&mut self, path: &RelPath) -> PlaceResult {
        self.remove(path, |placer, dir, name| placer.discard(dir, name, path))?;
        self.ledger.forget(path);
        Ok(())
    }

    /// Deletes the entry that is or was at `path`. Whatever has changed since the survey is moved aside instead.
    fn discard(&mut self, dir: &Dir, name: &Name, path: &RelPath) -> Result<(), FolderError> {
        let present = dir.stat(name)?;
        if !self
            .found(path)
            .is_some_and(|found| found.body.is_some() && is_same(&found.stat, &present))
        {
            return self.area.move_aside(dir, name, path);
        }
        if present.kind != Kind::Directory {
            // RACE: a local write after the last look is lost instead of moved aside.
            return dir.unlink(name);
        }
        grant(dir, name, present, OWNER_WRITES)?;
        let inner = dir.open_dir(name)?;
        names(&inner)?.iter().try_for_each(|name| self.discard(&inner, name, &path.join(name)))?;
        dir.rmdir(name)
    }

    fn finish(&mut self, path: &RelPath) -> PlaceResult {
        let Some(entry) = self.wanted.get(path) else { return Ok(()) };
        let (properties, wanted) = (self.accounts.properties(entry)?, &entry.attributes.xattrs);
        let dir = self.folder.dir(path)?;
        let finished = dir.own_user_attributes().and_then(|present| {
            let present = present.kept.xattrs;
            if !present.of_users().eq(wanted.of_users()) {
                let stat = self.writable(path)?.stat_self()?;
                match path.split() {
                    Some((parent, name)) => {
                        self.folder
                            .dir(&parent)?
                            .change_user_attributes(&name, &stat, &present, wanted)?;
                    }
                    None => dir.set_own_user_attributes(wanted)?,
                }
            }
            dir.set_own_properties(properties).map(drop)
        });
        unless_foreign_top(finished)?;
        self.ledger.settle(path, &entry.body, dir.stat_self()?);
        Ok(())
    }
}

/// Whether an entry is still what was examined. A directory may have other entries.
fn is_same(examined: &Stat, now: &Stat) -> bool {
    if now.kind == Kind::Directory {
        now.same_inode(examined)
    } else {
        now.same_content_hint(examined)
    }
}

/// The top may belong to another user, who only lets the mirror write in it.
fn unless_foreign_top(changed: Result<(), FolderError>) -> PlaceResult {
    match changed {
        Err(FolderError::Blocked { path, .. }) if path.is_root() => Ok(()),
        changed => Ok(changed?),
    }
}
