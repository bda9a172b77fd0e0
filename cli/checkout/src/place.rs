//! Carries out a plan whose new entries are staged. Only this module changes the kept directory.

mod whole;

use pickbox_fs::{Dir, Folder, FolderError, Properties};
use pickbox_store::sqlite::held::HeldDatabase;
use pickbox_store::sqlite::placing::{Cleared, StagedVersion};
use pickbox_store::sqlite::writing::WrittenDatabase;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::Body;
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;

pub(crate) use self::whole::{Wholes, forget_staged_trees};
use crate::attributes::HostRights;
use crate::databases::{WaitingDatabases, hindered, take_side_files};
use crate::failure::CopyFailure;
use crate::fetch::Supplier;
use crate::ledger::WrittenFiles;
use crate::plan::{FoundEntries, FoundEntry, PassPlan};
use crate::relocate::Relocations;
use crate::replaced::ReplacedFiles;
use crate::room::bytes_of;
use crate::sequence::Arriving;
use crate::spares::Spares;
use crate::stage::{ReadyEntries, ReadyEntry};
use crate::tree::{WantedEntry, WantedTree};
use crate::work_area::{OWNER_WRITES, WorkArea, names};

/// Room is made by removing this part of the old versions at a time.
const ROOM_ROUNDS: u64 = 16;

type PlaceResult = Result<(), CopyFailure>;

pub(crate) struct Placer<'a> {
    pub(crate) folder: &'a Folder,
    pub(crate) area: &'a mut WorkArea,
    pub(crate) wanted: &'a WantedTree,
    pub(crate) findings: &'a FoundEntries,
    pub(crate) ledger: &'a mut WrittenFiles,
    pub(crate) ready: &'a mut ReadyEntries,
    pub(crate) rights: &'a mut HostRights,
    pub(crate) databases: &'a mut WaitingDatabases,
    pub(crate) replaced: &'a ReplacedFiles,
    pub(crate) spares: &'a mut Spares,
    pub(crate) wholes: Wholes<'a>,
    /// The new entries that had a second name when they were placed.
    pub(crate) linked: Vec<(RelPath, Stat)>,
}

impl<'a> Placer<'a> {
    /// Does all of the plan. If an entry cannot be written, later links, whole directories and deletions wait for it, and
    /// so do the later files that `supplier` calls strict.
    pub(crate) fn carry_out(
        &mut self,
        plan: &PassPlan,
        sequence: &[(Arriving, &RelPath)],
        relocations: &Relocations,
        supplier: &mut dyn Supplier,
    ) -> PlaceResult {
        relocations.built().try_for_each(|path| self.put_together(path))?;
        let evicted = self.each(&plan.strangers, Self::evict);
        let placed = self.each(&plan.finished, Self::restrict).and_then(|()| {
            let mut outcome = self.each(&plan.directories, Self::put);
            outcome = outcome.and(self.each(&plan.adjusted, Self::adjust));
            let mut rest = sequence.iter();
            outcome = outcome.and_then(|()| {
                rest.try_for_each(|(kind, path)| match kind {
                    Arriving::File | Arriving::Link => self.put(path),
                    Arriving::Whole => self.relocate(path, relocations),
                })
            });
            outcome.and(self.overtake(rest.as_slice(), supplier))
        });
        let completed = placed
            .and_then(|()| self.discard_displaced())
            .and_then(|()| self.each(&plan.deleted, Self::delete))
            .and_then(|()| self.each(&plan.finished, Self::finish));
        self.settle_linked();
        evicted.and(completed)
    }

    /// Places those files behind a failed entry that need not wait for it.
    fn overtake(
        &mut self,
        rest: &[(Arriving, &RelPath)],
        supplier: &mut dyn Supplier,
    ) -> PlaceResult {
        let files = rest.iter().filter(|(kind, _)| *kind == Arriving::File);
        let files: Vec<_> = files.map(|(_, path)| (*path).clone()).collect();
        if files.is_empty() {
            return Ok(());
        }
        let strict = supplier.strict(&files)?;
        let free = files.into_iter().zip(strict).filter(|(_, is_strict)| !is_strict);
        self.each(&free.map(|(path, _)| path).collect::<Vec<_>>(), Self::put)
    }

    /// Frees space for the rest of a plan: it places what is staged and next in order, and deletes what goes, or else removes some of the files
    /// that are to be replaced. Returns false if there was nothing to do.
    pub(crate) fn make_room(
        &mut self,
        plan: &PassPlan,
        sequence: &[(Arriving, &RelPath)],
    ) -> Result<bool, CopyFailure> {
        self.each(&plan.strangers, Self::evict)?;
        self.each(&plan.finished, Self::restrict)?;
        self.put_staged(plan.directories.clone())?;
        let files = sequence.iter().filter(|(kind, _)| *kind == Arriving::File);
        let mut staged: Vec<_> = files.map(|(_, path)| (*path).clone()).collect();
        let ready = staged.iter().take_while(|path| self.ready.by_path.contains_key(path)).count();
        let lacking = staged.split_off(ready);
        let mut leaving = plan.deleted.clone();
        if staged.is_empty() && leaving.is_empty() {
            let former = |path: &RelPath| self.found(path).and_then(|found| found.body.as_ref());
            let mut due_bytes = bytes_of(lacking.iter().filter_map(former)) / ROOM_ROUNDS + 1;
            for (path, body) in lacking.iter().filter_map(|path| Some((path, former(path)?))) {
                leaving.extend((due_bytes > 0).then(|| path.clone()));
                due_bytes = due_bytes.saturating_sub(bytes_of([body].into_iter()));
            }
        }
        self.each(&leaving, Self::delete)?;
        self.each(&staged, Self::put)?;
        self.settle_linked();
        self.replaced.clear();
        Ok(!staged.is_empty() || !leaving.is_empty())
    }

    /// Records the files whose former names are gone, which has changed their metadata.
    fn settle_linked(&mut self) {
        let successor = self
            .wholes
            .new_top
            .as_ref()
            .and_then(|top| self.folder.successor(top.reopen().ok()?).ok());
        let folder = successor.as_ref().unwrap_or(self.folder);
        for (path, linked) in std::mem::take(&mut self.linked) {
            let stat =
                path.split().and_then(|(parent, name)| folder.dir(&parent).ok()?.stat(&name).ok());
            if let Some((now, entry)) =
                stat.filter(|now| has_stayed(&linked, now)).zip(self.wanted.get(&path))
            {
                self.ledger.settle(&path, entry, now, self.rights);
            }
        }
    }

    /// Only moves local additions aside, which needs no node.
    pub(crate) fn evict_strangers(&mut self, plan: &PassPlan) -> PlaceResult {
        self.each(&plan.strangers, Self::evict)
    }

    /// Writes those of these entries that are staged.
    pub(crate) fn put_staged(&mut self, mut paths: Vec<RelPath>) -> PlaceResult {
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
        self.rights.user().grant_own(&dir, OWNER_WRITES)?;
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
        let mode = found.stat.mode & (self.rights.properties(entry)?.mode | mask | !0o077);
        if mode == found.stat.mode {
            return Ok(());
        }
        unless_foreign_top(self.folder.dir(path)?.set_own_mode(mode).map(drop))
    }

    fn put(&mut self, path: &RelPath) -> PlaceResult {
        let (dir, name) = self.parent(path)?;
        let Some(ReadyEntry { name: staged, stat, entry, is_linked }) =
            self.ready.by_path.get(path).cloned()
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
            Some(Cleared::Locked(locked)) => {
                let written = locked.write().map_err(|why| hindered(&dir, &name, &why))?;
                return self.written_in_place((&dir, &name), written, (&staged, &entry));
            }
            Some(Cleared::Alone(held)) => self.exchange_database((&dir, &name), &held, &staged)?,
            Some(Cleared::Checkpointed(_)) | None => {
                self.rename_into_place((&dir, &name), &staged)?;
            }
        }
        self.ledger.forget_below(path);
        self.record((path, path), (&entry, is_linked), [stat, dir.stat(&name)?]);
        self.ready.by_path.remove(path);
        Ok(())
    }

    /// Records under `key` the new entry of a path, given its metadata in staging and now.
    fn record(
        &mut self,
        (key, path): (&RelPath, &RelPath),
        (entry, is_linked): (&WantedEntry, bool),
        [staged, now]: [Stat; 2],
    ) {
        if entry.body == Body::Directory {
            self.ledger.note(key, &entry.body, now);
        } else if has_stayed(&staged, &now) {
            self.ledger.settle(key, entry, now, self.rights);
            self.linked.extend(is_linked.then(|| (path.clone(), now)));
        }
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
                self.rights.user().grant(dir, name, present, OWNER_WRITES)?;
                self.area.staging.exchange(staged, dir, name)?;
                return self.discard(&self.area.staging.reopen()?, staged, (path, path));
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
            return Err(CopyFailure::Host(format!(
                "the SQLite database '{path}' was opened while it was being replaced"
            )));
        }
        Ok(self.discard(&self.area.staging.reopen()?, staged, (path, path))?)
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
        let adjusted = self.rights.adjust((dir, name), &written.stat()?, entry);
        if is_from_cluster {
            // An export or a hook may still be copying the former tree.
            let (former, stat) = (written.former, staging.stat(staged)?);
            let as_staged = Properties { mode: stat.mode, ..Properties::OURS };
            let is_whole = written.keep_former(&staging, staged).is_ok();
            if is_whole {
                self.replaced.keep(former, &staging, staged);
            }
            if !is_whole
                || staging.set_properties_ours(staged, as_staged).is_err()
                || !self.keep_as_spare((path, &stat), (&staging, staged))
            {
                staging.unlink(staged)?;
            }
        } else {
            written.keep_former(&staging, staged)?;
            self.area.move_aside(&staging, staged, path)?;
        }
        self.ledger.settle(path, entry, adjusted?, self.rights);
        Ok(())
    }

    /// Takes a file as a spare if the wanted tree has a file at its path, and returns whether it did.
    fn keep_as_spare(&mut self, (path, stat): (&RelPath, &Stat), at: (&Dir, &Name)) -> bool {
        let Some(WantedEntry { body: Body::File { .. }, attributes }) = self.wanted.get(path)
        else {
            return false;
        };
        stat.kind == Kind::File
            && self.spares.keep((path, stat), at, attributes, || self.area.spares()).is_some()
    }

    fn adjust(&mut self, path: &RelPath) -> PlaceResult {
        let (Some(found), Some(entry), Some((parent, name))) =
            (self.found(path), self.wanted.get(path), path.split())
        else {
            return Ok(());
        };
        let dir = self.folder.dir(&parent)?;
        let stat = self.rights.adjust((&dir, &name), &found.stat, entry)?;
        self.rights.read_back((&dir, &name), &stat, (path, entry));
        self.ledger.settle(path, entry, stat, self.rights);
        Ok(())
    }

    fn delete(&mut self, path: &RelPath) -> PlaceResult {
        self.remove(path, |placer, dir, name| placer.discard(dir, name, (path, path)))?;
        self.ledger.forget_below(path);
        self.ledger.forget(path);
        Ok(())
    }

    /// Deletes the entry that the ledger has under `key`, and that is or was at `path`. Whatever has changed since is moved
    /// aside instead.
    fn discard(
        &mut self,
        dir: &Dir,
        name: &Name,
        (key, path): (&RelPath, &RelPath),
    ) -> Result<(), FolderError> {
        let present = dir.stat(name)?;
        let Some(known) =
            self.ledger.entries().get(key).filter(|known| is_same(&known.stat, &present))
        else {
            return self.area.move_aside(dir, name, path);
        };
        if present.kind != Kind::Directory {
            if let Body::File { content, .. } = known.body
                && present.nlink == 1
            {
                self.replaced.keep(content, dir, name);
            }
            if self.keep_as_spare((path, &present), (dir, name)) {
                return Ok(());
            }
            // RACE: a local write after the last look is lost instead of moved aside.
            return dir.unlink(name);
        }
        self.rights.user().grant(dir, name, present, OWNER_WRITES)?;
        let inner = dir.open_dir(name)?;
        names(&inner)?
            .iter()
            .try_for_each(|name| self.discard(&inner, name, (&key.join(name), &path.join(name))))?;
        dir.rmdir(name)
    }

    fn finish(&mut self, path: &RelPath) -> PlaceResult {
        let Some(entry) = self.wanted.get(path) else { return Ok(()) };
        let (properties, wanted) = (self.rights.properties(entry)?, &entry.attributes.xattrs);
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
            let mtime = properties.mtime;
            if dir.set_own_properties(properties)?.mtime == mtime || mtime == Time::default() {
                return Ok(());
            }
            dir.set_own_mtime(mtime)
        });
        unless_foreign_top(finished)?;
        let stat = dir.stat_self()?;
        if let Some((parent, name)) = path.split().filter(|_| !wanted.is_empty()) {
            self.rights.read_back((&self.folder.dir(&parent)?, &name), &stat, (path, entry));
        }
        self.ledger.settle(path, entry, stat, self.rights);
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

/// Whether a file has kept its content and its rights.
fn has_stayed(before: &Stat, now: &Stat) -> bool {
    is_same(before, now) && (before.mode, before.ids()) == (now.mode, now.ids())
}

/// The top may belong to another user, who only lets this one write in it.
fn unless_foreign_top(changed: Result<(), FolderError>) -> PlaceResult {
    match changed {
        Err(FolderError::Blocked { path, .. }) if path.is_root() => Ok(()),
        changed => Ok(changed?),
    }
}
