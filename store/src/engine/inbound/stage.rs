//! Makes new versions in staging, a directory beside the folder, and keeps small contents until then.
//!
//! A small content comes inside its log entry, and the log may be its only other copy. Until its file is placed, it
//! waits in one of three places. *Memory* is the cheapest, but bounded. The *spool* is a few unsynced scratch files,
//! for very many contents at once. A content that is *stashed* has a file of its own in staging, and only that lets a
//! checkpoint drop the entry from the log.
//!
//! A large content is fetched by the content worker, which leaves it in staging under its *whole name*, made of its
//! hash.

use pickbox_fs::{Dir, FolderError, Holes, NewFile, Properties};
use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::{Body, FileId, Record};
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::xattr::Xattrs;
use pickbox_types::zones::Zone;
use rustix::io::Errno;

use crate::contents::{ContentCommand, FetchForm};
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::inbound::staged::{Staged, staged_file_name, whole_name};
use crate::engine::inbound::wait_reason::WaitReason;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;

/// The right of a directory's owner to write to it. A daemon that is not root needs it to rename the directory,
/// because `..` in it changes.
const OWNER_WRITES: u16 = 0o200;
/// Contents that move from the spool to staging in one tick.
const UNSPOOLED_MAX: usize = 512;

impl Engine {
    /// Keeps a content that came inside a log entry until its file is placed.
    pub(in crate::engine) fn remember_incoming(
        &mut self,
        id: FileId,
        record: &Record,
        data: &[u8],
    ) -> Result<(), Fatal> {
        let Body::File { content, .. } = &record.body else { return Ok(()) };
        let in_doubt = self.is_in_doubt();
        // The disk has these bytes already, as after an edit of this host. After an outage, the row does not prove
        // that.
        if !in_doubt
            && let Some(local) = self.row_of(id)?
            && self.row(local)?.and_then(|row| row.content()) == Some(*content)
        {
            return Ok(());
        }
        self.inbound.incoming.remove(id);
        let has_room = self.inbound.incoming.has_room_for(data);
        // The spool only saves time. A start (not `is_live`) places nothing until it has read the log, so very many
        // contents may exceed the memory, and a file for each would be slow. A live node places its backlog before it
        // applies more entries, so few do, and those are stashed. Placing takes such a copy, or `release_superseded`
        // does if a newer version comes first.
        if !has_room && !self.is_live() && self.spool_incoming(id, *content, data) {
            return Ok(());
        }
        // If the disk refuses the content, it stays in memory beyond the bound: it must not be lost.
        if has_room || self.stash(*content, data).is_err() {
            self.inbound.incoming.insert(id, *content, data.to_vec());
        } else if in_doubt {
            // If the file proves sound, the stashed copy is removed again.
            self.inbound.incoming.insert_in_doubt(*content);
        }
        Ok(())
    }

    /// Keeps one of very many small contents in the spool until its file is placed. Returns whether the spool has taken
    /// it. If not, the caller keeps it in memory or stashes it.
    pub(super) fn spool_incoming(&mut self, id: FileId, content: ContentId, data: &[u8]) -> bool {
        self.inbound.incoming.remove(id);
        // During the start after a power outage, the entries may have the only copies of files that the disk has lost.
        // Avoiding the spool then is only cautious, since the log keeps its entries until the spool is empty.
        !self.is_in_doubt()
            && self
                .inbound
                .incoming
                .spool
                .insert(id, content, data, || self.disk.state.dir())
                .is_ok()
    }

    /// Writes small contents that only the log has to staging, so that the log can be cut.
    ///
    /// # Errors
    /// When the disk refuses them: the log is still needed.
    pub(in crate::engine) fn put_incoming_aside(&mut self) -> Result<(), FolderError> {
        while let Some((id, content)) = self.inbound.incoming.first() {
            self.stash_incoming(id, content)?;
        }
        Ok(())
    }

    /// Whether a checkpoint has to wait for the spool, which it would write to staging all at once. Contents whose
    /// files are not about to be placed go there now, some at a time.
    pub(in crate::engine) fn drains_spool(&mut self) -> bool {
        let next: Vec<_> = self.inbound.incoming.spool.iter().take(UNSPOOLED_MAX).collect();
        // Placing is about to use these contents, which is cheaper than stashing them first. That holds only for files
        // in the queue, and not during a halt. Otherwise the checkpoint could wait for ever.
        if self.may(Activity::Place)
            && next.iter().any(|(id, _)| self.inbound.unplaced.has_turn(*id))
        {
            return true;
        }
        // With an empty spool there is nothing to wait for, and `all` alone would put the checkpoint off for ever. If
        // the disk refuses a content, the checkpoint goes ahead and reports that.
        !next.is_empty()
            && next.into_iter().all(|(id, content)| self.stash_incoming(id, content).is_ok())
    }

    pub(in crate::engine) fn has_spool(&self) -> bool {
        self.inbound.incoming.spool.iter().next().is_some()
    }

    /// Moves a content from memory or the spool to staging. After an error it stays where it was.
    fn stash_incoming(&mut self, id: FileId, content: ContentId) -> Result<(), FolderError> {
        // If the spool is damaged, the log is needed until the content has come from another node.
        let damaged = || FolderError::Other { path: RelPath::root(), errno: Errno::IO };
        let data = self.inbound.incoming.get(id, content).ok_or_else(damaged)?.into_owned();
        self.stash(content, &data)?;
        self.inbound.incoming.remove(id);
        if u64::try_from(data.len()).is_ok_and(|len| len <= INLINE_BYTES_MAX) {
            // The file may turn out not to need it, and then it has to be cleared from staging. A larger content is a
            // client's write, which may carry up to `PUT_BYTES_MAX` in its entry. The sweep could clear that one
            // too, but is not told of it. At worst it takes up space in staging until the next start retires it.
            self.contents.staging_gc.stashed(content);
        }
        Ok(())
    }

    /// Stashes the small contents that exceed the bound of memory. Returns false if the disk refuses them: the engine
    /// then takes no more entries.
    pub(in crate::engine) fn fits_incoming(&mut self) -> bool {
        while !self.inbound.incoming.has_room_for(&[]) {
            let Some((id, content)) = self.inbound.incoming.first() else { break };
            if self.stash_incoming(id, content).is_err() {
                return false;
            }
        }
        true
    }

    /// Whether rows may name contents that the disk lost: after a power outage, until the log is applied and the
    /// suspects are known. If all nodes lost power, the log entries may have the only copy.
    fn is_in_doubt(&self) -> bool {
        self.lifecycle.outage.is_some() && !self.is_live()
    }

    /// Drops the content that was kept for a file, because the disk has its agreed version. After a power outage it
    /// stays until the rows can be trusted.
    pub(in crate::engine) fn drop_kept_content(&mut self, id: FileId, body: Option<&Body>) {
        self.lifecycle.suspects.remove(&id);
        // The row may claim bytes that the outage has destroyed, and the kept content may be their only copy.
        if self.is_in_doubt() {
            return;
        }
        self.inbound.incoming.remove(id);
        if let Some(Body::File { content, .. }) = body
            // Only a copy that was stashed because of the outage goes. Any other may be there for another file.
            && self.inbound.incoming.remove_in_doubt(*content)
            && self.disk.staging.unlink(&whole_name(*content)).is_ok()
        {
            let content = *content;
            let author = self.me;
            // This tells the content worker that the file under the whole name is gone.
            self.out.push_back(Outgoing::Content(ContentCommand::Adopted { content, author }));
        }
    }

    /// Writes a small content to staging under its hash, where [`Self::stage`] finds it.
    fn stash(&mut self, content: ContentId, data: &[u8]) -> Result<(), FolderError> {
        let name = whole_name(content);
        let properties = Properties::OURS;
        let xattrs = Xattrs::NONE;
        let new = NewFile { bytes: data, properties, xattrs };
        #[cfg(test)]
        if self.disk.space.refuses {
            return Err(FolderError::NoSpace(self.disk.staging.path().clone()));
        }
        match self.disk.staging.write_new(&name, new) {
            // The name is the hash, so a file that is there is taken to have the same bytes. If a power outage has
            // emptied it, `stage_file` notices the size and fetches the content. It has no row, so the next checkpoint
            // has to sync everything before it drops the log.
            Ok(_) | Err(FolderError::Exists(_)) => {
                self.lifecycle.unsynced.insert_all();
                Ok(())
            }
            Err(error) => {
                if self.may_log() {
                    log::warn!("event=stash_failed content={content} error=\"{error}\"");
                }
                Err(error)
            }
        }
    }

    /// Makes a record's file in staging, for a name in the folder that is free. For an exchange, the staged file is
    /// renamed to a name with its id and hash, by which a start tells the new version from the user's file that came
    /// out. Here none comes out, so a content from memory keeps its temporary name, which saves that rename.
    pub(super) fn stage_new(&mut self, id: FileId, record: &Record) -> Result<Staged, WaitReason> {
        let Body::File { content, .. } = record.body else { return self.stage_any(id, record) };
        let properties = self.properties_of(id, record)?;
        let xattrs = &record.attributes.xattrs;
        let Some(bytes) = self.inbound.incoming.get(id, content) else {
            return self.stage_any(id, record);
        };
        let written =
            self.disk.staging.write_unnamed(NewFile { bytes: &bytes, properties, xattrs });
        written.map(|(name, stat)| Staged::new(name, stat)).map_err(WaitReason::Blocked)
    }

    /// Makes the file, symlink or directory of a record in staging.
    pub(in crate::engine) fn stage_any(
        &mut self,
        id: FileId,
        record: &Record,
    ) -> Result<Staged, WaitReason> {
        if record.body != Body::Directory {
            return self.stage(id, record);
        }
        let name = staged_file_name(id, record, None);
        let properties = self.properties_of(id, record)?;
        let made = match self.disk.staging.mkdir(&name, 0o700) {
            Err(FolderError::Exists(_)) => {
                // An earlier attempt left it.
                self.disk.staging.rmdir(&name).and_then(|()| self.disk.staging.mkdir(&name, 0o700))
            }
            other => other,
        };
        made.and_then(|dir| {
            dir.set_own_user_attributes(&record.attributes.xattrs)?;
            let writable = properties.mode | OWNER_WRITES;
            // It gets the log's time later, once it has its entries. A program that caches listings by that time would
            // otherwise keep the empty one.
            let mtime = dir.stat_self()?.mtime;
            let stat =
                dir.set_own_properties(Properties { mode: writable, mtime, ..properties })?;
            Ok(Staged { directory: Some(dir), ..Staged::new(name, stat) })
        })
        .map_err(WaitReason::Blocked)
    }

    /// Finishes a file that was moved from staging into the folder, and returns its metadata. A read-only directory
    /// gets its real mode only now, since it had to be writable for the rename.
    pub(in crate::engine) fn exposed_now(
        &mut self,
        staged: &Staged,
        id: FileId,
        record: &Record,
    ) -> Stat {
        if let Some(content) = staged.taken {
            // The content worker need not keep it any more. It counts the placed changes of each author against that
            // node's offers, to know whether another offer needs a second copy.
            let author = record.author;
            self.out.push_back(Outgoing::Content(ContentCommand::Adopted { content, author }));
        }
        let Some(directory) = &staged.directory else { return staged.stat };
        if record.attributes.mode & OWNER_WRITES != 0 {
            return staged.stat;
        }
        // Only the mode is to change, and the call below never sets the time of a directory. The owner stays as it was
        // staged, with any group that it has inherited from its new directory.
        let owner = Some(staged.stat.ids());
        // The accounts were known when the directory was staged, in this pass, so this does not fail.
        let Ok(properties) = self.properties_of(id, record) else { return staged.stat };
        match directory.set_own_properties(Properties { owner, ..properties }) {
            Ok(stat) => stat,
            Err(error) => {
                log::warn!("event=mode_not_set error=\"{error}\"");
                staged.stat
            }
        }
    }

    /// The extended attributes and access lists that a file in staging has. They are read back, because the disk may
    /// not have stored all, and the row must show that or the lack would be sent as an edit.
    pub(in crate::engine) fn staged_xattrs(&mut self, staged: &Staged, wanted: &Xattrs) -> Xattrs {
        if wanted.is_empty() && !staged.has_users_attributes {
            // Most files have none, which saves the system call. `has_users_attributes` says that it has inherited some
            // from the file that it replaces, which the log does not know.
            return Xattrs::default();
        }
        match self.disk.staging.user_attributes(&staged.name, &staged.stat) {
            Ok((found, _)) if !found.is_denied => {
                // The lists get the log's form, with names for numbers. An account that was renamed on this host gets
                // its name in `wanted`, or the new name would be sent as an edit.
                let read = self.with_lists(found).kept.xattrs;
                self.with_kept_names(read, wanted)
            }
            // Without read permission, the attributes that were just set count as stored.
            _ => self.as_held(wanted),
        }
    }

    /// Makes the file or symlink of a record in staging.
    pub(in crate::engine) fn stage(
        &mut self,
        id: FileId,
        record: &Record,
    ) -> Result<Staged, WaitReason> {
        // A stranded file came out of the folder and is still in staging, because the disk refused its move to
        // quarantine. It may be an edit, and may have the very name that is about to be cleared as left by an earlier
        // attempt.
        if self
            .inbound
            .stranded
            .values()
            .any(|(_, base)| base.as_ref().is_some_and(|base| base.id == id))
        {
            return Err(WaitReason::Stranded);
        }
        match &record.body {
            // Only defensive: `stage_any` makes directories itself.
            Body::Directory => Err(WaitReason::Retry),
            Body::Symlink { target } => self.stage_symlink(id, record, target),
            Body::File { content, size } => self.stage_file(id, record, *content, *size),
        }
    }

    fn stage_symlink(
        &mut self,
        id: FileId,
        record: &Record,
        target: &[u8],
    ) -> Result<Staged, WaitReason> {
        let name = staged_file_name(id, record, Some(ContentId::of(target)));
        let made = match self.disk.staging.symlink(&name, target) {
            // An earlier attempt left it.
            Err(FolderError::Exists(_)) => self
                .disk
                .staging
                .unlink(&name)
                .and_then(|()| self.disk.staging.symlink(&name, target)),
            other => other,
        };
        let properties = self.properties_of(id, record)?;
        made.and_then(|()| self.disk.staging.set_properties_ours(&name, properties))
            .map(|stat| Staged::new(name, stat))
            .map_err(WaitReason::Blocked)
    }

    /// Makes a regular file in staging, from the nearest source of its bytes. If there is none, it starts a fetch and
    /// waits.
    fn stage_file(
        &mut self,
        id: FileId,
        record: &Record,
        content: ContentId,
        size: u64,
    ) -> Result<Staged, WaitReason> {
        let name = staged_file_name(id, record, Some(content));
        let properties = self.properties_of(id, record)?;
        let xattrs = &record.attributes.xattrs;
        if let Some(bytes) = self.inbound.incoming.get(id, content) {
            return self.write_staged(name, NewFile { bytes: &bytes, properties, xattrs });
        }
        if size == 0 {
            return self.write_staged(name, NewFile { bytes: &[], properties, xattrs });
        }
        let whole = whole_name(content);
        // A version that is named by a tree of block hashes is a service's file, and is built from patches under its
        // whole name. `stage_patched` returns a wait until it is there. If it is there already, built or fetched whole,
        // another job would only copy it again.
        if content.is_tree() && !self.look_in_staging(content).surely_exists() {
            self.stage_patched(id, record, content, size)?;
        }
        // Several files wait for these bytes, and the first takes the copy out of staging. `repeated` saves the others
        // a fetch each. It is used only once that copy is gone, or no file would take the copy.
        if let Some(bytes) = self.inbound.repeated.get(content)
            && !self.look_in_staging(content).surely_exists()
        {
            return self.write_staged(name, NewFile { bytes, properties, xattrs });
        }
        // The size is checked because a power outage may have left a staged file empty.
        if self.look_in_staging(content).is_surely(|stat| stat.size == size) {
            let synced = self.sync_old_version(&whole, record, size).map_err(WaitReason::Blocked);
            // If the index cannot tell, the larger holes only cost space.
            let is_of_service = self.zone_of_file(id).ok().is_none_or(Zone::is_service);
            let holes =
                if is_of_service && size > INLINE_BYTES_MAX { Holes::Spans } else { Holes::Pages };
            match synced.and_then(|()| self.take_staged(name, properties, xattrs, content, holes)) {
                // RACE: the content worker removed it in between, for example because an offer was settled: it is
                // fetched from another node, and nothing is blocked.
                Err(WaitReason::Blocked(FolderError::Absent(_))) => {}
                other => return other,
            }
        }
        // A small content that comes as bytes saves several renames, but needs room in memory.
        let has_room = self.inbound.incoming.has_room_for_any();
        let form = if has_room { FetchForm::StagedOrBytes } else { FetchForm::Staged };
        self.fetch_as(content, size, vec![record.author], form);
        Err(WaitReason::Content(content))
    }

    /// Keeps a small content that has arrived in staging in memory too, if several files wait for it.
    pub(in crate::engine) fn share_staged(&mut self, content: ContentId) {
        if self.inbound.stuck.waiting_for(content).len() > 1
            && let Ok((_, Some(bytes))) =
                self.disk.staging.read_small(&whole_name(content), INLINE_BYTES_MAX)
            // Files are written from the cache unchecked, so damaged bytes would reach all of them.
            && content.names(&bytes)
        {
            self.inbound.repeated.insert(content, bytes);
        }
    }

    /// Syncs a received content if its version is older than the last checkpoint, as in a repair. The check after a
    /// power outage covers only newer versions. A large file was allocated beforehand, so an outage would leave zeros
    /// of the right size, which would then pass for an edit. A small file is left short, and `outage_recovery`
    /// recognises that at any age.
    fn sync_old_version(
        &self,
        whole: &Name,
        record: &Record,
        size: u64,
    ) -> Result<(), FolderError> {
        if size <= INLINE_BYTES_MAX || !self.is_below_floor(record.changed) {
            return Ok(());
        }
        self.disk.staging.open_read(whole)?.sync_data().map_err(|error| {
            let errno = Errno::from_io_error(&error).unwrap_or(Errno::IO);
            FolderError::Other { path: self.disk.staging.path().clone(), errno }
        })
    }

    fn write_staged(&self, name: Name, new: NewFile<'_>) -> Result<Staged, WaitReason> {
        let made = match self.disk.staging.write_new(&name, new.clone()) {
            Err(FolderError::Exists(_)) => {
                // An earlier attempt left it. It may be incomplete, so it is made anew.
                self.disk
                    .staging
                    .unlink(&name)
                    .and_then(|()| self.disk.staging.write_new(&name, new))
            }
            other => other,
        };
        made.map(|stat| Staged::new(name, stat)).map_err(WaitReason::Blocked)
    }

    fn take_staged(
        &self,
        name: Name,
        properties: Properties,
        xattrs: &Xattrs,
        content: ContentId,
        holes: Holes,
    ) -> Result<Staged, WaitReason> {
        let made =
            take_whole(&self.disk.staging, &whole_name(content), &name, properties, xattrs, holes);
        made.map(|stat| Staged { taken: Some(content), ..Staged::new(name, stat) })
            .map_err(WaitReason::Blocked)
    }

    /// Requests a content, once: the content worker retries until it has it.
    pub(in crate::engine) fn fetch(&mut self, content: ContentId, size: u64, record: &Record) {
        self.fetch_from(content, size, vec![record.author]);
    }

    /// Requests a content from these nodes first, then from all.
    pub(in crate::engine) fn fetch_from(
        &mut self,
        content: ContentId,
        size: u64,
        from: Vec<NodeId>,
    ) {
        self.fetch_as(content, size, from, FetchForm::Staged);
    }

    /// Requests a content in this form, unless it is being fetched already.
    pub(super) fn fetch_as(
        &mut self,
        content: ContentId,
        size: u64,
        from: Vec<NodeId>,
        form: FetchForm,
    ) {
        if self.contents.transfers.fetching.insert(content) {
            let fetch = ContentCommand::Fetch { content, size, from, form };
            self.out.push_back(Outgoing::Content(fetch));
        }
    }

    /// Removes a file from staging that could not be moved into the folder.
    pub(in crate::engine) fn unstage(&mut self, staged: &Staged) {
        let removed = match (staged.stat.kind, staged.taken) {
            (Kind::Directory, _) => self.disk.staging.rmdir(&staged.name),
            // It came over the network: the next attempt finds it here.
            (_, Some(content)) => return_whole(&self.disk.staging, &staged.name, content),
            _ => self.disk.staging.unlink(&staged.name),
        };
        if let Err(error) = removed {
            log::debug!("event=unstage_failed error=\"{error}\"");
        }
    }

    /// Writes a small content to history that only the log has.
    pub(in crate::engine) fn keep_bytes(&mut self, content: ContentId, data: &[u8]) {
        let name = Name::made(format!("k.{content}"));
        let properties = Properties::OURS;
        let xattrs = Xattrs::NONE;
        let new = NewFile { bytes: data, properties, xattrs };
        match self.disk.staging.write_new(&name, new) {
            Ok(_) | Err(FolderError::Exists(_)) => {
                // If the history refuses, the file stays in staging and the next start tries again. On a full disk the
                // space matters more, and the other nodes have the version in their histories.
                if !self.keep_in_history(&name, content) && self.waits_for_space() {
                    let _ = self.disk.staging.unlink(&name);
                }
            }
            Err(error) if self.may_log() => {
                log::warn!("event=history_failed content={content} error=\"{error}\"");
            }
            Err(_) => {}
        }
    }
}

/// Takes a complete content over from the content worker and gives it its mode, time and owner.
fn take_whole(
    staging: &Dir,
    whole: &Name,
    name: &Name,
    properties: Properties,
    xattrs: &Xattrs,
    holes: Holes,
) -> Result<Stat, FolderError> {
    staging.rename_no_replace(whole, staging, name).or_else(|error| match error {
        FolderError::Exists(_) => {
            staging.unlink(name).and_then(|()| staging.rename_no_replace(whole, staging, name))
        }
        other => Err(other),
    })?;
    // Opened by its new name, which only this thread uses. The content worker may put an equal file at the old name at
    // any moment, and that one would get the mode and the time.
    let file = staging.open_read(name)?;
    // An earlier attempt to place these bytes may have failed, or was killed. It may have left the owner and attributes
    // of another version or another file, which must not stay.
    staging.reset_file(name, &file)?;
    // A content is staged without regard to its file if it comes from the history, a restore or a client. With a hole
    // inside one of its pages, a database would be torn by a full disk. This comes before the time is set, which it changes.
    if holes == Holes::Spans {
        staging.open_ours(name)?.allocate_spans().map_err(|errno| match errno {
            Errno::NOSPC | Errno::DQUOT => FolderError::NoSpace(staging.path().clone()),
            errno => FolderError::Other { path: staging.path().clone(), errno },
        })?;
    }
    staging.finish_file(name, &file, properties, xattrs)
}

/// Gives a staged file back to the content worker, or removes it if that has the content again.
pub(in crate::engine) fn return_whole(
    staging: &Dir,
    name: &Name,
    content: ContentId,
) -> Result<(), FolderError> {
    match staging.rename_no_replace(name, staging, &whole_name(content)) {
        Err(FolderError::Exists(_)) => staging.unlink(name),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use pickbox_fs::simulated::FileSystem;

    use super::*;

    /// P9: many equal files come at once, and the content worker writes their content again while one of them is
    /// taken. The file that is placed has its mode.
    #[test]
    fn an_equal_content_that_comes_again_does_not_take_the_mode() {
        let fs = FileSystem::new();
        fs.make_dir("staging").unwrap();
        fs.write("staging/c.whole", b"text").unwrap();
        let other = fs.clone();
        fs.set_hook(Some(Box::new(move |call| {
            if call.what == "rename" && call.path == "staging/placed" {
                other.write("staging/w.half", b"text")?;
                other.rename("staging/w.half", "staging/c.whole")?;
            }
            Ok(())
        })));
        let staging = fs.folder("staging").unwrap();
        let [whole, name] = ["c.whole", "placed"].map(|name| Name::new(name).unwrap());
        let wanted = Properties { mode: 0o640, ..Properties::OURS };
        take_whole(staging.root(), &whole, &name, wanted, Xattrs::NONE, Holes::Pages).unwrap();
        assert_eq!(fs.stat("staging/placed").unwrap().mode, 0o640);
    }

    #[test]
    fn a_content_that_came_again_during_an_attempt_is_kept_once() {
        let (fs, content) = (FileSystem::new(), ContentId::of(b"text"));
        let whole = format!("staging/{}", whole_name(content));
        fs.make_dir("staging").unwrap();
        fs.write("staging/placed", b"text").unwrap();
        fs.write(&whole, b"text").unwrap();
        let staging = fs.folder("staging").unwrap();
        return_whole(staging.root(), &Name::new("placed").unwrap(), content).unwrap();
        assert!(fs.stat(&whole).is_ok() && fs.stat("staging/placed").is_err());
    }

    #[test]
    fn a_content_keeps_nothing_of_an_earlier_attempt() {
        let fs = FileSystem::new();
        fs.make_dir("staging").unwrap();
        fs.set_group("staging", 11).unwrap();
        fs.write("staging/c.whole", b"text").unwrap();
        let new = fs.stat("staging/c.whole").unwrap();
        fs.set_attribute("staging/c.whole", "user.note", b"earlier").unwrap();
        fs.set_group("staging/c.whole", 12).unwrap();
        fs.set_mode("staging/c.whole", 0o444).unwrap();
        let staging = fs.folder("staging").unwrap();
        let [whole, name] = ["c.whole", "placed"].map(|name| Name::new(name).unwrap());
        let stat =
            take_whole(staging.root(), &whole, &name, Properties::OURS, Xattrs::NONE, Holes::Pages)
                .unwrap();
        assert_eq!(stat.ids(), new.ids());
        assert!(staging.root().user_attributes(&name, &stat).unwrap().0.kept.xattrs.is_empty());
    }
}
