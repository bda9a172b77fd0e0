//! Files below a locked path that other programs have open for writing, such as the log of a server. They cannot be
//! flushed, but the next holder misses nothing of the command unless that has written to them too.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use pickbox_admin::Code;
use pickbox_admin::client::Target;
use pickbox_admin::files::client::PartialFlush;
use pickbox_base::exit::CliError;
use pickbox_client::Session;
use pickbox_client::barrier::{Barrier, TIMEOUT_MIN};
use pickbox_fs::processes::{lineage, written_below};
use pickbox_support::clock;
use pickbox_types::name::RelPath;
use pickbox_watch::CloseWatch;

/// The node reports a file as open from its first write on, which may come between two questions.
const TRIES: usize = 3;

#[derive(Debug)]
struct Bystander {
    path: RelPath,
    on_disk: PathBuf,
    inode: u64,
    /// The processes that had it open, as far as this user may see.
    writers: BTreeSet<u32>,
}

/// The files that were open before a command began, and that it does not inherit.
#[derive(Debug)]
pub(super) struct Bystanders {
    directory: PathBuf,
    files: Vec<Bystander>,
    closes: CloseWatch,
}

impl Bystanders {
    /// `None` if there are none, or if the folder is on another host.
    pub(super) fn below(session: &Session, locked: &RelPath) -> Option<Self> {
        let folder = session.is_local().then(|| session.folder())??.canonicalize().ok()?;
        let on_disk = |path: &RelPath| folder.join(std::ffi::OsStr::from_bytes(path.as_bytes()));
        let directory = on_disk(locked).canonicalize().ok().filter(|it| it.is_dir())?;
        let mut open = written_below(&directory);
        // The node also knows the files of other users' programs.
        for path in flush(session.target(), locked).ok().into_iter().flat_map(|it| it.named_open) {
            open.entry(on_disk(&path)).or_default();
        }
        open.retain(|_, writers| !writers.contains(&std::process::id()));
        let bystander = |(on_disk, writers): (PathBuf, _)| {
            let path =
                RelPath::new(on_disk.strip_prefix(&folder).ok()?.as_os_str().as_bytes()).ok()?;
            Some(Bystander { path, inode: inode_of(&on_disk)?, on_disk, writers })
        };
        let files: Vec<_> = open.into_iter().filter_map(bystander).collect();
        files.first()?;
        let closes = CloseWatch::new(files.iter().map(|it| it.on_disk.clone())).ok()?;
        Some(Self { directory, files, closes })
    }

    /// Whether a flush of the locked path leaves out nothing but files that the command has not opened for writing.
    pub(super) fn are_all_that_is_left(&mut self, target: &Target, locked: &RelPath) -> bool {
        (0..TRIES).any(|_| {
            let is_left =
                |file: &&Bystander| flush(target, &file.path).is_ok_and(|it| it.open == 1);
            let left: Vec<_> = self.files.iter().filter(is_left).collect();
            let Ok(whole) = flush(target, locked) else { return false };
            let open = written_below(&self.directory);
            let is_untouched = |file: &&Bystander| {
                // A server may have started further workers.
                let is_former = |pid: &u32| lineage(*pid).any(|it| file.writers.contains(&it));
                open.get(&file.on_disk).into_iter().flatten().all(is_former)
                    && inode_of(&file.on_disk) == Some(file.inode)
                    && !self.closes.was_closed(&file.on_disk)
            };
            whole.others == 0 && whole.open == left.len() && left.iter().all(is_untouched)
        })
    }
}

fn inode_of(path: &Path) -> Option<u64> {
    fs::symlink_metadata(path).ok().map(|it| it.ino())
}

/// What a flush leaves out.
fn flush(target: &Target, path: &RelPath) -> Result<PartialFlush, CliError> {
    match Barrier::Flush.pass(target, path, clock::now() + 3 * TIMEOUT_MIN) {
        Err(CliError::Refused { code: Code::Partial, text }) => {
            PartialFlush::parse(&text).ok_or(CliError::Answer(text))
        }
        other => other.map(|()| PartialFlush::default()),
    }
}
