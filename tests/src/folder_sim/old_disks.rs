//! A host's data disk goes back in time, while the system disk with its index stays as it is.

use pickbox_fs::simulated::{FileSystem, Image};
use pickbox_store::engine::FolderRule;
use pickbox_types::stat::Kind;
use rustix::io::Errno;

use super::host::Host;
use super::people::{contents, lock};
use super::replicated_log::content_of;
use super::world::World;

const RESTORED: &str = "a data disk is restored from a snapshot";
const COPIED: &str = "a folder is replaced by an old copy";
const DESTROYED: &str = "excused: a content that only a restored disk had";

/// What a run counts of this.
pub(super) const KINDS: &[&str] = &[RESTORED, COPIED, DESTROYED];

/// A snapshot of a host's data disk.
#[derive(Debug)]
pub(super) struct DiskSnapshot {
    image: Image,
    /// Whether the daemon has started since. Then the snapshot must be noticed after a crash too.
    pub(super) precedes_start: bool,
}

/// Whether a file of the state directory is on the system disk, where the folder has a disk of its own.
pub(super) fn is_on_system_disk(name: &[u8]) -> bool {
    !name.starts_with(b"stamp.") && name != b"sent"
}

/// The files that are on the system disk where the folder has a disk of its own.
fn system_files(fs: &FileSystem) -> Result<Vec<String>, Errno> {
    let names = fs.names("state")?.into_iter().filter(|name| is_on_system_disk(name.as_bytes()));
    let paths = names.map(|name| format!("state/{name}"));
    Ok(paths.filter(|path| fs.stat(path).is_ok_and(|stat| stat.kind == Kind::File)).collect())
}

fn restore_data_disk(fs: &FileSystem, image: &Image) -> Result<(), Errno> {
    let read = |path: String| Ok((fs.read(&path)?, path));
    let kept = system_files(fs)?.into_iter().map(read).collect::<Result<Vec<_>, Errno>>()?;
    fs.roll_back(image);
    system_files(fs)?.iter().try_for_each(|path| fs.unlink(path))?;
    kept.iter().try_for_each(|(bytes, path)| fs.write(path, bytes))
}

/// Moves a tree as `mv` does between two disks: every entry gets a new inode.
fn move_by_copy(fs: &FileSystem, from: &str, to: &str) -> Result<(), Errno> {
    let (stat, attributes) = (fs.stat(from)?, fs.attributes(from)?);
    match stat.kind {
        Kind::Directory => {
            fs.make_dir(to)?;
            for name in fs.names(from)? {
                move_by_copy(fs, &format!("{from}/{name}"), &format!("{to}/{name}"))?;
            }
        }
        Kind::File => fs.write(to, &fs.read(from)?)?,
        Kind::Symlink => fs.symlink(&String::from_utf8_lossy(&fs.read_link(from)?), to)?,
        Kind::Special => fs.make_pipe(to)?,
    }
    if stat.kind != Kind::Symlink {
        fs.set_mode(to, stat.mode)?;
    }
    attributes.iter().try_for_each(|(name, value)| fs.set_attribute(to, name, value))?;
    fs.set_group(to, stat.gid)?;
    fs.set_mtime(to, stat.mtime)?;
    if stat.kind == Kind::Directory { fs.remove_dir(from) } else { fs.unlink(from) }
}

impl World {
    /// Takes a snapshot of a host's data disk, or puts the last one back.
    pub(super) fn use_snapshot(&mut self, at: usize) -> Result<(), String> {
        if self.hosts.len() < 2 || self.hosts[at].joined_at.is_some() {
            return Ok(());
        }
        lock(&self.hosts[at].people).bring_folder_back();
        self.work_without(at)?;
        self.work_alone(at)?;
        let Some(snapshot) = self.hosts[at].snapshot.take() else {
            self.tell(format!("host {at}: a snapshot of its disk"));
            let image = self.hosts[at].fs.image();
            self.hosts[at].snapshot = Some(DiskSnapshot { image, precedes_start: false });
            return Ok(());
        };
        // The only member of a cluster sends what its disk has, and one that knows of no other takes itself for that.
        if self.log.members_at(self.hosts[at].next).len() < 2 {
            return Ok(());
        }
        if snapshot.precedes_start && self.random.per_mille(500) {
            self.hosts[at].kill();
        } else if !self.stop_cleanly(at)? {
            return Ok(());
        }
        self.collect_answers()?;
        self.restore(at, &snapshot.image).map_err(|errno| format!("no restore: {errno}"))?;
        self.note_adoption(at);
        self.start(at)
    }

    /// Stops a daemon with a last checkpoint; false if it is in no state to make one.
    fn stop_cleanly(&mut self, at: usize) -> Result<bool, String> {
        lock(&self.hosts[at].between).dies_in = None;
        self.set_full(at, false)?;
        let is_live = self.is_live(at)?;
        if is_live {
            self.hosts[at].stop()?;
        }
        Ok(is_live)
    }

    pub(super) fn restore(&mut self, at: usize, image: &Image) -> Result<(), Errno> {
        let is_copy = self.random.per_mille(300);
        let kind = if is_copy { COPIED } else { RESTORED };
        self.tell(format!("host {at}: {kind}"));
        self.report.tally.note(kind);
        self.replace_disk(at, |host| {
            restore_data_disk(&host.fs, image)?;
            if is_copy {
                host.fs.rename("folder", "former")?;
                move_by_copy(&host.fs, "former", "folder")?;
                host.folder_rule = FolderRule::Accept;
            }
            Ok(())
        })
    }

    /// Lets `replace` take the disk of a stopped host back, and notes what only that disk had.
    pub(super) fn replace_disk(
        &mut self,
        at: usize,
        replace: impl FnOnce(&mut Host) -> Result<(), Errno>,
    ) -> Result<(), Errno> {
        let (host, mut before, mut left) = (&mut self.hosts[at], Vec::new(), Vec::new());
        contents(&host.fs, "", &mut before);
        replace(host)?;
        host.fs.write_back();
        self.hosts.iter().for_each(|host| contents(&host.fs, "", &mut left));
        let logged: Vec<_> =
            self.log.newest_tree().values().filter_map(|(_, body)| content_of(body)).collect();
        for content in before.iter().filter(|content| !left.contains(content)) {
            if logged.contains(content) {
                self.only_in_log.insert(*content);
                continue;
            }
            let mut written = lock(&self.written);
            let was_purged = written.purged.remove(content);
            if written.kept.remove(content).is_some() || was_purged {
                self.report.tally.note(DESTROYED);
            }
        }
        lock(&self.hosts[at].people).after_rollback();
        self.pass(1_000_000);
        Ok(())
    }
}
