//! Deletes a former file of the folder only when no program can write to it any more.
//!
//! A file *leaves* the history when it is trimmed, when an object has its bytes already, or when it could only be
//! copied. A container may still have it mounted, and a save to a deleted file would be lost. So it waits in `former/`
//! for a [`Probe`]: it gets a second name, and the first one, which a mount would hold, is deleted with a directory.
//!
//! Making a directory is slow, so one probe serves a small batch of files. All of them stay while one is in use.

use pickbox_fs::{Dir, FolderError, Probe, mount_identity};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;

use super::former_files::FormerFile;
use super::origin::Suspicion;
use super::{HistoryStore, lock, packs};

/// The directory in `former/` that is deleted as a probe.
const PROBE: &str = "probe";
/// How the name of a file ends that has not been probed.
const UNPROBED: &str = "-leaving";
/// What stands in the name of a probed file before its [`mounting_tag`].
const PROBED: &str = "-used-";
/// The most files of a batch, and the most bytes of one that has several files.
const BATCH_FILES_MAX: usize = 32;
const BATCH_BYTES_MAX: u64 = 1 << 20;
/// The largest file of an earlier run that is kept. A larger one was more likely open in a reader than mounted.
const INHERITED_BYTES_MAX: u64 = 16 << 20;

/// What is known about the programs that use a leaving file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Users {
    /// It has not been probed.
    Unknown,
    /// The probe tells when they are gone.
    Probed(Probe),
    /// An earlier run probed it. That cannot be repeated, so it stays until a reboot has ended all mounts.
    Inherited,
    /// There are none, or no probe is possible. The disk may be full, and deleting must go on then.
    None,
}

/// The leaving files, the oldest first.
#[derive(Debug, Default)]
pub(super) struct LeavingFiles(Vec<(FormerFile, Users)>);

impl LeavingFiles {
    fn unprobed(&self) -> impl Iterator<Item = &FormerFile> {
        self.0.iter().filter(|(_, users)| *users == Users::Unknown).map(|(file, _)| file)
    }

    /// The files for the next probe.
    fn batch(&self) -> Vec<FormerFile> {
        let mut batch = Vec::new();
        let mut bytes = 0_u64;
        for file in self.unprobed().take(BATCH_FILES_MAX) {
            bytes = bytes.saturating_add(file.bytes);
            if bytes > BATCH_BYTES_MAX && !batch.is_empty() {
                break;
            }
            batch.push(file.clone());
        }
        batch
    }

    /// Whether enough files or bytes wait for a probe to be worth it.
    pub(super) fn has_whole_batch(&self) -> bool {
        let waiting: Vec<_> = self.unprobed().take(BATCH_FILES_MAX).collect();
        waiting.len() == BATCH_FILES_MAX
            || waiting.iter().map(|it| it.bytes).sum::<u64>() >= BATCH_BYTES_MAX
    }

    /// Whether files stay because of a probe.
    pub(super) fn has_probes(&self) -> bool {
        !self.probes().is_empty()
    }

    /// The probes that were in use at the last look.
    fn probes(&self) -> Vec<Probe> {
        let probe_of = |(_, users): &(FormerFile, Users)| match users {
            Users::Probed(probe) => Some(*probe),
            _ => None,
        };
        let mut probes: Vec<_> = self.0.iter().filter_map(probe_of).collect();
        probes.dedup();
        probes
    }

    fn with(&self, is_meant: impl Fn(&FormerFile, Users) -> bool) -> Vec<FormerFile> {
        let meant = self.0.iter().filter(|(file, users)| is_meant(file, *users));
        meant.map(|(file, _)| file.clone()).collect()
    }

    fn remove(&mut self, name: &Name) {
        self.0.retain(|(file, _)| file.name != *name);
    }
}

/// Changes with each boot and each mount of the file system. No mount of a file outlasts either.
fn mounting_tag(dir: &Dir) -> String {
    ContentId::of(mount_identity(dir).as_bytes()).to_string().chars().take(12).collect()
}

/// Whether this is the name of a leaving file, and not that of a written one.
pub(super) fn is_leaving(name: &Name) -> bool {
    name.as_bytes().contains(&b'-')
}

impl HistoryStore {
    /// Takes the entry `name` of `from`, which has this content, out of the history. The caller holds `moves`.
    pub(super) fn let_go(
        &self,
        from: &Dir,
        name: &Name,
        content: ContentId,
    ) -> Result<(), FolderError> {
        let Some(examined) = self.examine(from, name) else { return from.unlink(name) };
        if !examined.may_get_only_save() {
            return from.unlink(name);
        }
        let mut file = examined.as_former_file(content);
        let move_in = |to: &Name| from.rename_no_replace(name, &self.former_directory()?, to);
        if examined.is_written(Suspicion::None) {
            move_in(&file.name)?;
            self.former().written.push(file);
            return Ok(());
        }
        file.name = Name::made(format!("{}{UNPROBED}", file.name));
        if move_in(&file.name).is_err() {
            // On a full disk, room comes first.
            return from.unlink(name);
        }
        self.former().leaving.0.push((file, Users::Unknown));
        Ok(())
    }

    /// Probes the leaving files, and deletes those that no program uses.
    pub fn delete_unused(&self) {
        loop {
            let moves = lock(&self.moves);
            let batch = self.former().leaving.batch();
            self.probe(&batch);
            self.note_free_probes();
            let unused = self.former().leaving.with(|_, users| users == Users::None);
            // Freeing the blocks of a large file takes long. This way it happens after the lock is released.
            let open: Vec<_> = unused.iter().filter_map(|it| self.open_former(it)).collect();
            for file in &unused {
                // After an error, the next trim tries again.
                if let Err(error) = self.delete_leaving(file) {
                    log::warn!("event=history_failed error=\"{error}\"");
                }
            }
            drop(moves);
            drop(open);
            if batch.is_empty() {
                return;
            }
        }
    }

    /// Begins a probe for these files. The caller holds `moves`.
    fn probe(&self, batch: &[FormerFile]) {
        if batch.is_empty() {
            return;
        }
        let mut files = batch.to_vec();
        let users = match self.probe_in_use(&mut files) {
            Ok(Some(probe)) => Users::Probed(probe),
            Ok(None) => Users::None,
            Err(error) => {
                log::debug!("event=history_not_probed error=\"{error}\"");
                Users::None
            }
        };
        let mut former = self.former();
        for (before, now) in batch.iter().zip(files) {
            if let Some(entry) = former.leaving.0.iter_mut().find(|(it, _)| it == before) {
                *entry = (now, users);
            }
        }
    }

    /// Returns a probe for the files if one of them is in use. They get other names.
    fn probe_in_use(&self, files: &mut [FormerFile]) -> Result<Option<Probe>, FolderError> {
        let probe = self.make_probe(files)?;
        if !self.former().watch.is_in_use(probe) {
            return Ok(None);
        }
        // If even an empty directory seems to be in use, this file system never reports a deletion.
        let control = self.make_probe(&mut [])?;
        Ok((!self.former().watch.is_in_use(control)).then_some(probe))
    }

    /// Gives each file a new name, and deletes the former one together with a new directory.
    fn make_probe(&self, files: &mut [FormerFile]) -> Result<Probe, FolderError> {
        let former = self.former_directory()?;
        let name = Name::made(PROBE.to_owned());
        let dir = packs::subdirectory(&former, &name)?;
        let ending = format!("{PROBED}{}", mounting_tag(&former));
        for file in files {
            let kept = Name::made(file.name.to_string().replace(UNPROBED, &ending));
            former.link(&file.name, &former, &kept)?;
            let first = std::mem::replace(&mut file.name, kept);
            former.rename_no_replace(&first, &dir, &first)?;
            dir.unlink(&first)?;
        }
        let probe = self.former().watch.add_probe(dir).map_err(|error| self.failure(&error))?;
        former.rmdir(&name)?;
        Ok(probe)
    }

    fn note_free_probes(&self) {
        let mut former = self.former();
        for probe in former.leaving.probes() {
            if former.watch.is_in_use(probe) {
                continue;
            }
            for (_, users) in &mut former.leaving.0 {
                if *users == Users::Probed(probe) {
                    *users = Users::None;
                }
            }
        }
    }

    /// Deletes the leaving files with this content at once, whoever uses them. The caller holds `moves`.
    pub(super) fn drop_leaving(&self, content: ContentId) -> Result<(), FolderError> {
        let files = self.former().leaving.with(|file, _| file.content == content);
        files.iter().try_for_each(|file| self.delete_leaving(file))
    }

    /// Deletes a leaving file, unless a program has written to it.
    fn delete_leaving(&self, file: &FormerFile) -> Result<(), FolderError> {
        if self.note_if_written(file) {
            return Ok(());
        }
        match self.former_directory()?.unlink(&file.name) {
            Ok(()) | Err(FolderError::Absent(_)) => {}
            Err(error) => return Err(error),
        }
        self.former().leaving.remove(&file.name);
        Ok(())
    }

    /// Counts those of some leaving files as written that a program has written to. The caller holds `moves`.
    pub(super) fn review_leaving(&self, is_meant: impl Fn(ContentId) -> bool) {
        let files = self.former().leaving.with(|file, _| is_meant(file.content));
        for file in files {
            self.note_if_written(&file);
        }
    }

    fn note_if_written(&self, file: &FormerFile) -> bool {
        let examined = self.former_directory().ok().and_then(|dir| self.examine(&dir, &file.name));
        let is_written = examined.is_some_and(|it| it.is_written(Suspicion::Changed));
        if is_written {
            let mut former = self.former();
            former.leaving.remove(&file.name);
            former.written.push(file.clone());
        }
        is_written
    }

    /// Takes over the leaving files of an earlier run, which are in `dir`.
    pub(super) fn inherit_leaving(
        &self,
        dir: &Dir,
        files: Vec<FormerFile>,
    ) -> Result<(), FolderError> {
        let ending = format!("{PROBED}{}", mounting_tag(dir));
        for file in files {
            let name = file.name.to_string();
            let users = if name.ends_with(UNPROBED) {
                Users::Unknown
            } else if name.ends_with(&ending) && file.bytes <= INHERITED_BYTES_MAX {
                // A mount holds a deleted name of it, so no directory reports a write.
                self.watch_file(&file);
                Users::Inherited
            } else {
                Users::None
            };
            self.former().leaving.0.push((file, users));
        }
        // The run ended during a probe. Each of these files has its second name already.
        if let Ok(probe) = dir.open_dir(&Name::made(PROBE.to_owned())) {
            for entry in probe.list()? {
                probe.unlink(&entry?.name)?;
            }
        }
        self.delete_unused();
        Ok(())
    }
}
