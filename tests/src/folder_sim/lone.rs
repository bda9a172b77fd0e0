//! Who works alone: all that he does in his directory of the folder is done to a plain directory at the
//! same moment, and that is the judge (promise P9).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use pickbox_fs::simulated::FileSystem;
use pickbox_types::content_id::ContentId;
use pickbox_types::stat::Kind;
use rustix::io::Errno;

use super::adoption::original_of;
use super::disk::tree;
use super::people::{Shared, Written, lock};
use crate::lone_writer::{Call, Habits};

/// The plain directory.
const PLAIN: &str = "plain";

/// One writer with his two directories.
#[derive(Debug)]
pub(super) struct Lone {
    host: usize,
    folder: FileSystem,
    plain: FileSystem,
    habits: Habits,
    written: Shared<Written>,
    calls: VecDeque<Call>,
    /// Directories that he has left.
    count: u64,
    /// What went otherwise in the folder than in the plain directory.
    pub(super) differs: Option<String>,
    /// Whether he wrote to a file through one of several names. If that was gone again before the watcher
    /// looked, only a full scan finds it, which comes every hour.
    pub(super) needs_scan: bool,
    has_stopped: bool,
}

fn remove(fs: &FileSystem, path: &str) -> Result<(), Errno> {
    if fs.stat(path)?.kind != Kind::Directory {
        return fs.unlink(path);
    }
    for name in fs.names(path)? {
        remove(fs, &format!("{path}/{name}"))?;
    }
    fs.remove_dir(path)
}

/// Makes a call below a directory.
fn act(call: &Call, fs: &FileSystem, top: &str) -> Result<(), Errno> {
    let at = |path: &str| format!("{top}/{path}");
    match call {
        Call::Write(path, bytes) => fs.write(&at(path), bytes),
        Call::Append(path, bytes) => {
            fs.stat(&at(path))?;
            fs.open(&at(path))?.append(bytes)
        }
        Call::Patch(path, bytes) => {
            // A large file that keeps its size and, within a tick of the clock, its time is an exception
            // to P2.
            let offset = if fs.stat(&at(path))?.size > 1_000 { 40_999 } else { 0 };
            fs.open(&at(path))?.write_at(bytes, offset)
        }
        Call::Truncate(path) => {
            fs.stat(&at(path))?;
            let file = fs.open(&at(path))?;
            let size = usize::try_from(file.stat()?.size).unwrap_or(0);
            file.truncate(size.saturating_sub(1))
        }
        Call::Rename(from, to) => fs.rename(&at(from), &at(to)),
        Call::Exchange(one, other) => fs.exchange(&at(one), &at(other)),
        Call::Link(from, to) => fs.hard_link(&at(from), &at(to)),
        Call::Unlink(path) => fs.unlink(&at(path)),
        Call::RemoveTree(path) => remove(fs, &at(path)),
        Call::MakeDir(path) => fs.make_dir(&at(path)),
        Call::Symlink(target, path) => fs.symlink(target, &at(path)),
        Call::Mode(path, mode) => fs.set_mode(&at(path), *mode),
        Call::Attribute(path, change) => change.simulate(fs, &at(path)),
        Call::Grow(path, bytes, times) => {
            let file = fs.open(&at(path))?;
            (0..*times).try_for_each(|_| file.append(bytes))
        }
    }
}

impl Lone {
    pub(super) fn new(
        host: usize,
        folder: FileSystem,
        seed: u64,
        written: Shared<Written>,
    ) -> Self {
        let (plain, habits) = (FileSystem::new(), Habits::new(seed));
        let (calls, count, differs, needs_scan) = (VecDeque::new(), 0, None, false);
        Self {
            host,
            folder,
            plain,
            habits,
            written,
            calls,
            count,
            differs,
            needs_scan,
            has_stopped: false,
        }
    }

    /// Where he works in the folder.
    pub(super) fn top(&self) -> String {
        format!("folder/{}", self.name())
    }

    /// The same from the top of the folder.
    pub(super) fn name(&self) -> String {
        format!("alone{}-{}", self.host, self.count)
    }

    /// Nobody can say what is left of his work, as after a power cut. So he goes on in another directory.
    pub(super) fn begin_elsewhere(&mut self) {
        self.calls.clear();
        self.count += 1;
        self.has_stopped = false;
        self.plain = FileSystem::new();
    }

    /// Another host may send old entries into his directory (P9), so he leaves it as it is. His files must survive.
    pub(super) fn stop(&mut self) {
        self.calls.clear();
        self.has_stopped = true;
    }

    /// Whether the log has to show exactly what he did, once it is flushed.
    pub(super) fn is_exact(&self) -> bool {
        !self.needs_scan && !self.has_stopped
    }

    /// Does one call, in both directories; tells of it.
    pub(super) fn act(&mut self) -> String {
        if self.has_stopped {
            return String::new();
        }
        if self.plain.make_dir(PLAIN).is_ok() {
            // The name is used once.
            let _ = self.folder.make_dir(&self.top());
        }
        if self.calls.is_empty() {
            self.calls = self.habits.draw().into();
        }
        let Some(call) = self.calls.pop_front() else { return String::new() };
        let top = self.top();
        if let Call::Write(path, _)
        | Call::Append(path, _)
        | Call::Patch(path, _)
        | Call::Grow(path, ..)
        | Call::Attribute(path, _)
        | Call::Truncate(path) = &call
        {
            let names = self.folder.stat(&format!("{top}/{path}")).map_or(0, |stat| stat.nlink);
            self.needs_scan |= names > 1;
        }
        let [in_folder, plain] = [(&self.folder, top.as_str()), (&self.plain, PLAIN)]
            .map(|(fs, top)| act(&call, fs, top));
        let told = format!("host {} alone: {call}", self.host);
        if in_folder != plain && self.differs.is_none() {
            self.differs = Some(format!("{told}: {in_folder:?} in the folder, plain {plain:?}"));
        }
        if let Some(path) = call.makes().filter(|_| plain.is_ok()) {
            let (here, there) = (format!("{top}/{path}"), format!("{PLAIN}/{path}"));
            if let (Ok(bytes), Ok(stat)) = (self.folder.read(&here), self.folder.stat(&here)) {
                lock(&self.written).finished.insert(ContentId::of(&bytes));
                // The two disks have clocks of their own.
                let _ = self.plain.set_mtime(&there, stat.mtime);
            }
        }
        format!("{told} {plain:?}")
    }

    /// Saves one and the same file again, as a service does all day.
    pub(super) fn save_again(&mut self) -> String {
        if !self.has_stopped {
            let text = lock(&self.written).unique_text(self.host, false);
            self.calls.push_front(Call::Write("orders".to_owned(), text));
        }
        self.act()
    }

    /// Ends what he began.
    pub(super) fn finish(&mut self) -> Vec<String> {
        let mut told = Vec::new();
        while !self.calls.is_empty() {
            told.push(self.act());
        }
        told
    }

    /// Fails unless a folder shows what he did, and nothing else. At paths where `may_be_old` holds, another host may have
    /// sent old entries, so only his files have to be there, if only as conflict copies. Returns how many differ there.
    pub(super) fn judge(
        &self,
        fs: &FileSystem,
        at: &str,
        may_be_old: impl Fn(&str) -> bool,
    ) -> Result<u64, String> {
        if let Some(differs) = &self.differs {
            return Err(differs.clone());
        }
        let all = |fs: &FileSystem, top: &str| {
            let mut found = BTreeMap::new();
            tree(fs, top, &mut found);
            let below = |(path, what): (String, String)| {
                path.strip_prefix(top).map(|path| (path.to_owned(), what))
            };
            found.into_iter().filter_map(below).collect::<BTreeMap<_, _>>()
        };
        let (is, must) = (all(fs, &self.top()), all(&self.plain, PLAIN));
        let survives = |path: &str, what: &String| {
            !what.starts_with("file")
                || is.iter().any(|(copy, found)| found == what && original_of(copy) == path)
        };
        let (mut differing, mut excused) = (Vec::new(), 0);
        let paths: BTreeSet<_> = is.keys().chain(must.keys()).collect();
        for path in paths.into_iter().filter(|path| is.get(*path) != must.get(*path)) {
            let (is, must) = (is.get(path), must.get(path));
            if may_be_old(&format!("{}{path}", self.name()))
                && must.is_none_or(|it| survives(path, it))
            {
                excused += 1;
            } else {
                differing.push(format!("{path}: must be {must:?}, is {is:?}"));
            }
        }
        if differing.is_empty() {
            return Ok(excused);
        }
        Err(format!(
            "host {} worked alone, and on {at} it is otherwise: {}",
            self.host,
            differing.join("; ")
        ))
    }
}
