//! What stores do to their files. The paths are few, so each deed meets the results of the others.

use pickbox_fs::simulated::FileSystem;
use pickbox_fs::simulated::user::Open;
use pickbox_types::cuts::WriteAccess;
use pickbox_types::cuts::open::{IoMode, OpenFile, OpenFiles, add_open};
use pickbox_types::stat::Kind;
use rustix::io::{Errno, Result};

use super::database::DATA;
use super::workload::STORE;
use crate::folder_sim::services::TOP;
use crate::raft_sim::Random;

const NAMES: [&str; 4] = ["a", "b", "c", "d"];
/// A name beside the folder.
const OUTSIDE: &str = "outside";
const OPEN_MAX: usize = 4;
/// On a simulated disk, a file of this size is not simply copied in the pause.
const LARGE_BYTES: usize = 66_000;
/// A file of this size is too large for the log.
const OFFERED_BYTES: usize = 33_000;
const DIRECT: OpenFile = OpenFile { access: WriteAccess::Writes, io: IoMode::Direct };

#[derive(Clone, Copy)]
pub(super) struct Deed {
    pub(super) kind: &'static str,
    weight: usize,
    pub(super) run: fn(&mut Store) -> Result<()>,
}

const fn deed(kind: &'static str, weight: usize, run: fn(&mut Store) -> Result<()>) -> Deed {
    Deed { kind, weight, run }
}

pub(super) const SPOIL_UPLOAD: Deed =
    deed("store: the last upload is changed", 1, Store::spoil_upload);
pub(super) const BURST: Deed = deed("store: a burst of files", 0, Store::burst);
pub(super) const LAND: Deed = deed("store: a queued write lands", 0, Store::land);

pub(super) const DEEDS: [Deed; 25] = [
    deed("store: a file is opened", 2, |it| it.open(WriteAccess::Writes.into())),
    deed("store: a log is opened", 2, |it| it.open(WriteAccess::Appends.into())),
    deed("store: a file is mapped", 2, |it| it.open(WriteAccess::Maps.into())),
    deed("store: a file is opened for direct writes", 3, |it| it.open(DIRECT)),
    deed("store: a write is queued", 8, Store::submit),
    deed("store: a write in place", 8, |it| it.write(WriteAccess::Writes)),
    deed("store: an append", 8, |it| it.write(WriteAccess::Appends)),
    deed("store: a write to a mapping", 8, |it| it.write(WriteAccess::Maps)),
    deed("store: a file is closed", 1, Store::close),
    deed("store: a log is emptied and filled", 1, Store::refill_log),
    deed("store: a rotation", 1, Store::rotate),
    deed("store: a new manifest", 3, Store::replace_manifest),
    deed("store: an upload", 4, Store::upload),
    deed("store: a brief edit", 2, Store::edit),
    deed("store: a rename", 4, Store::rename),
    deed("store: a swap", 2, Store::swap),
    deed("store: a deletion", 2, Store::delete),
    deed("store: another kind at a name", 2, Store::change_kind),
    deed("store: a new mode", 2, Store::change_mode),
    deed("store: a hard link", 3, Store::hard_link),
    deed("store: a symlink", 1, Store::symlink),
    deed("store: a move out of the folder, or back", 2, Store::move_across),
    SPOIL_UPLOAD,
    BURST,
    LAND,
];

pub(super) fn draw(random: &mut Random) -> Option<Deed> {
    let all: Vec<_> = DEEDS.into_iter().flat_map(|it| std::iter::repeat_n(it, it.weight)).collect();
    random.pick(&all)
}

#[derive(Debug)]
struct Descriptor {
    file: Open,
    mode: OpenFile,
    /// A direct write that has not landed, and its offset.
    queued: Option<(Vec<u8>, u64)>,
}

impl Descriptor {
    fn land(&mut self) -> Result<()> {
        let (bytes, offset) = self.queued.take().ok_or(Errno::NOENT)?;
        self.file.land(&bytes, offset)
    }
}

/// A queued write keeps its file open.
impl Drop for Descriptor {
    fn drop(&mut self) {
        let _ = self.land();
    }
}

/// The files of one run of the service.
#[derive(Debug)]
pub(super) struct Store {
    fs: FileSystem,
    random: Random,
    open: Vec<Descriptor>,
    last_upload: Option<String>,
    /// Counts the deeds that may have given a file a further name in the directory.
    pub(super) links: u64,
    /// Whether the log has all those names.
    pub(super) are_links_sent: bool,
    /// Whether it calls `fdatasync` after each write in place.
    pub(super) syncs_data: bool,
}

impl Store {
    pub(super) fn new(fs: FileSystem, seed: u64) -> Self {
        Self {
            fs,
            random: Random::new(seed),
            open: Vec::new(),
            last_upload: None,
            links: 0,
            are_links_sent: false,
            syncs_data: false,
        }
    }

    /// Each open file once, with its widest access.
    pub(super) fn open_files(&self) -> OpenFiles {
        let mut all = OpenFiles::new();
        for it in &self.open {
            it.file.stat().iter().for_each(|stat| add_open(&mut all, stat.ino, it.mode));
        }
        all
    }

    /// How many names the file with the queued write has, if there is one.
    pub(super) fn names_of_queued(&self) -> Option<u32> {
        Some(self.open.iter().find(|it| it.queued.is_some())?.file.stat().ok()?.nlink)
    }

    /// One write is queued at a time. Of several, a cut could have any, which the timeline does not list.
    fn submit(&mut self) -> Result<()> {
        let (text, place) = (self.text(0), self.random.next());
        if self.names_of_queued().is_some() {
            return Err(Errno::AGAIN);
        }
        let direct = self.open.iter_mut().find(|it| it.mode == DIRECT).ok_or(Errno::BADF)?;
        direct.file.submit()?;
        direct.queued = Some((text, place % direct.file.stat()?.size.saturating_sub(16).max(1)));
        Ok(())
    }

    pub(super) fn land(&mut self) -> Result<()> {
        self.open.iter_mut().find(|it| it.queued.is_some()).ok_or(Errno::NOENT)?.land()
    }

    /// A unique text of at least this length.
    fn text(&mut self, bytes: usize) -> Vec<u8> {
        let mut text = format!("{:016x}", self.random.next()).into_bytes();
        text.resize(text.len().max(bytes + self.random.below(bytes / 16)), b'.');
        text
    }

    fn any_text(&mut self) -> Vec<u8> {
        let bytes = self.random.pick(&[0, 0, 9_000, OFFERED_BYTES, LARGE_BYTES, LARGE_BYTES]);
        self.text(bytes.unwrap_or(0))
    }

    /// A path that may be free. The directories above it are made.
    fn any_path(&mut self) -> String {
        let mut path = format!("{TOP}/{STORE}");
        // It usually exists, as do the others.
        let _ = self.fs.make_dir(TOP);
        for _ in 0..=self.random.below(3) {
            let _ = self.fs.make_dir(&path);
            if self.fs.names(&path).is_ok() {
                path = format!("{path}/{}", NAMES[self.random.below(NAMES.len())]);
            }
        }
        path
    }

    fn taken_path(&mut self) -> Result<String> {
        let mut path = self.entry_of(&format!("{TOP}/{STORE}"))?;
        while self.random.per_mille(650)
            && let Ok(entry) = self.entry_of(&path)
        {
            path = entry;
        }
        Ok(path)
    }

    fn entry_of(&mut self, directory: &str) -> Result<String> {
        let mut names = self.fs.names(directory)?;
        names.retain(|it| it != DATA);
        let name = names.get(self.random.below(names.len())).ok_or(Errno::NOENT)?;
        Ok(format!("{directory}/{name}"))
    }

    /// The file system, if a file may be changed through this name. No event leads to the other names of a file if one is
    /// made, written through and removed between two cuts.
    fn changing(&self, path: &str) -> Result<&FileSystem> {
        let is_linked = self.fs.stat(path).is_ok_and(|it| it.kind == Kind::File && it.nlink > 1);
        if is_linked && !self.are_links_sent { Err(Errno::MLINK) } else { Ok(&self.fs) }
    }

    fn open(&mut self, mode: OpenFile) -> Result<()> {
        let path = self.any_path();
        self.open_at(&path, mode)
    }

    fn open_at(&mut self, path: &str, mode: OpenFile) -> Result<()> {
        let file = self.changing(path)?.open(path)?;
        if file.stat()?.size == 0 {
            file.append(&self.any_text())?;
        } else if mode.access == WriteAccess::Maps {
            // The first write to a new mapping changes the times, also if the file is not synced.
            file.store(&self.text(0), 0)?;
        }
        self.open.insert(0, Descriptor { file, mode, queued: None });
        self.open.truncate(OPEN_MAX);
        Ok(())
    }

    fn close(&mut self) -> Result<()> {
        self.open.pop().map(drop).ok_or(Errno::BADF)
    }

    fn opened_for(&self, access: WriteAccess) -> Result<&Open> {
        self.open.iter().find(|it| it.mode == access.into()).map(|it| &it.file).ok_or(Errno::BADF)
    }

    fn write(&mut self, access: WriteAccess) -> Result<()> {
        let (text, place) = (self.text(0), self.random.next());
        let syncs_data = self.syncs_data;
        let file = self.opened_for(access)?;
        let offset = place % file.stat()?.size.saturating_sub(16).max(1);
        match access {
            WriteAccess::Appends => file.append(&text),
            WriteAccess::Writes if syncs_data => {
                file.write_at(&text, offset).and_then(|()| file.sync_data())
            }
            WriteAccess::Writes => file.write_at(&text, offset),
            WriteAccess::Maps => file.store_again(&text, offset),
        }
    }

    /// By its size, it seems to have grown only.
    fn refill_log(&mut self) -> Result<()> {
        let text = self.text(self.opened_for(WriteAccess::Appends)?.read()?.len() + 1);
        let log = self.opened_for(WriteAccess::Appends)?;
        log.truncate(0)?;
        log.append(&text)
    }

    fn rotate(&mut self) -> Result<()> {
        let [log, first, second] =
            ["log", "log.1", "log.2"].map(|name| format!("{TOP}/{STORE}/{name}"));
        // The first rotations lack these.
        let _ = self.fs.rename(&first, &second);
        let _ = self.fs.rename(&log, &first);
        self.open_at(&log, WriteAccess::Appends.into())
    }

    fn replace_manifest(&mut self) -> Result<()> {
        let [new, manifest] =
            ["manifest.tmp", "manifest"].map(|name| format!("{TOP}/{STORE}/{name}"));
        let text = self.text(0);
        self.changing(&new)?.write(&new, &text)?;
        self.fs.rename(&new, &manifest)
    }

    fn upload(&mut self) -> Result<()> {
        let (path, text) = (self.any_path(), self.any_text());
        self.last_upload = Some(path.clone());
        self.changing(&path)?.write(&path, &text)
    }

    fn spoil_upload(&mut self) -> Result<()> {
        let path = self.last_upload.take().ok_or(Errno::NOENT)?;
        // A change that goes with it shows whether a cut has mixed two moments.
        self.replace_manifest()?;
        match self.random.below(3) {
            0 => self.fs.unlink(&path),
            1 => self.changing(&path)?.open(&path)?.write_at(&self.text(0), 0),
            _ => {
                let to = self.any_path();
                self.fs.rename(&path, &to)
            }
        }
    }

    fn edit(&mut self) -> Result<()> {
        let path = self.taken_path()?;
        self.changing(&path)?.open(&path)?.write_at(&self.text(0), 0)
    }

    fn rename(&mut self) -> Result<()> {
        let (from, to) = (self.taken_path()?, self.any_path());
        self.fs.rename(&from, &to)
    }

    fn move_across(&mut self) -> Result<()> {
        let (from, to) = (self.taken_path()?, self.any_path());
        self.links += 1;
        self.fs.rename(OUTSIDE, &to).or_else(|_| self.fs.rename(&from, OUTSIDE))
    }

    fn swap(&mut self) -> Result<()> {
        let (one, other) = (self.taken_path()?, self.taken_path()?);
        self.fs.exchange(&one, &other)
    }

    fn delete(&mut self) -> Result<()> {
        let path = self.taken_path()?;
        self.remove(&path)
    }

    fn remove(&self, path: &str) -> Result<()> {
        let Ok(names) = self.fs.names(path) else { return self.fs.unlink(path) };
        names.iter().try_for_each(|name| self.remove(&format!("{path}/{name}")))?;
        self.fs.remove_dir(path)
    }

    fn change_kind(&mut self) -> Result<()> {
        let (path, text) = (self.taken_path()?, self.any_text());
        let was_file = self.fs.stat(&path)?.kind == Kind::File;
        self.remove(&path)?;
        if was_file {
            self.fs.make_dir(&path)?;
            return self.fs.write(&format!("{path}/a"), &text);
        }
        self.fs.write(&path, &text)
    }

    fn change_mode(&mut self) -> Result<()> {
        let path = self.taken_path()?;

        let mode = self.random.pick(&[0o700, 0o750, 0o755]).unwrap_or(0o700);
        self.changing(&path)?.set_mode(&path, mode)
    }

    fn hard_link(&mut self) -> Result<()> {
        let (from, to) = (self.taken_path()?, self.any_path());
        self.links += 1;
        self.fs.hard_link(&from, &to)
    }

    fn symlink(&mut self) -> Result<()> {
        let path = self.any_path();
        // It replaces a file or a link.
        let _ = self.fs.unlink(&path);
        self.fs.symlink(NAMES[self.random.below(NAMES.len())], &path)
    }

    /// More bytes than one entry of the log takes, or more large files.
    fn burst(&mut self) -> Result<()> {
        let (count, bytes) =
            if self.random.per_mille(500) { (45, 30_000) } else { (70, OFFERED_BYTES) };
        let directory = self.any_path();
        // The name may be free.
        let _ = self.remove(&directory);
        self.fs.make_dir(&directory)?;
        (0..count).try_for_each(|number| {
            let text = self.text(bytes);
            self.fs.write(&format!("{directory}/{number}"), &text)
        })
    }
}
