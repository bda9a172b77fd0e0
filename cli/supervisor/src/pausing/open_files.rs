//! Lists the files that processes can write to without opening them again (`proc_pid_fdinfo(5)`, `proc_pid_maps(5)`).

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};

use pickbox_admin::services::OPEN_INODES_MAX;
use pickbox_types::cuts::WriteAccess;
use pickbox_types::cuts::open::{IoMode, OpenFile, OpenFiles, add_open};
use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, StatxFlags, openat, statx};
use rustix::io::Errno;
use rustix::process::RawPid;

use super::census::ServiceProcess;
use super::data_place::DataPlace;
use super::obstacle::Obstacle;
use crate::processes::read_kernel_file;

/// The flags are in the second line about a descriptor, so within this many bytes.
const INFO_BYTES: usize = 128;
/// From this size on, a file that is written at its end counts as appended to, like an upload. The daemon checks that.
const UPLOAD_BYTES_MIN: u64 = 8 << 20;

/// The files of a running service. A process is read again only if it has run, so an idle service costs little.
#[derive(Debug, Default)]
pub(super) struct OpenFileCache(BTreeMap<RawPid, CachedFiles>);

#[derive(Debug)]
struct CachedFiles {
    activity: Option<String>,
    files: OpenFiles,
}

impl OpenFileCache {
    /// Like [`list`], but it can be late by a tick of the scheduler.
    pub(super) fn list(
        &mut self,
        processes: &[ServiceProcess],
        place: &DataPlace,
    ) -> Result<OpenFiles, Obstacle> {
        let (mut former, mut widest) = (std::mem::take(&mut self.0), OpenFiles::new());
        for process in processes {
            let activity = process.stat.activity();
            let files = match former.remove(&process.stat.pid) {
                Some(cached) if activity.is_some() && cached.activity == activity => cached.files,
                _ => read(std::slice::from_ref(process), place)?,
            };
            for (ino, file) in &files {
                add_open(&mut widest, *ino, *file);
            }
            self.0.insert(process.stat.pid, CachedFiles { activity, files });
        }
        bounded(widest)
    }
}

/// The files of these processes on the file system of the directory.
pub(super) fn list(processes: &[ServiceProcess], place: &DataPlace) -> Result<OpenFiles, Obstacle> {
    bounded(read(processes, place)?)
}

fn read(processes: &[ServiceProcess], place: &DataPlace) -> Result<OpenFiles, Obstacle> {
    let mut files = Search { place, widest: OpenFiles::new() };
    for thread in processes.iter().filter_map(|it| it.stat.living_thread()) {
        match files.add_mappings(thread).and_then(|io| files.add_descriptors(thread, io)) {
            Ok(()) => {}
            Err(_) if is_ending(thread) => {}
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                return Err(Obstacle::Denied(thread));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(files.widest)
}

fn bounded(files: OpenFiles) -> Result<OpenFiles, Obstacle> {
    if files.len() > OPEN_INODES_MAX {
        return Err(Obstacle::TooManyFiles);
    }
    Ok(files)
}

/// Whether a process is gone, or has given up its memory. Its entries in `/proc` then belong to root.
fn is_ending(pid: RawPid) -> bool {
    match fs::read(format!("/proc/{pid}/statm")) {
        Ok(sizes) => sizes.starts_with(b"0 "),
        Err(error) => matches!(Errno::from_io_error(&error), Some(Errno::NOENT | Errno::SRCH)),
    }
}

struct Search<'a> {
    place: &'a DataPlace,
    widest: OpenFiles,
}

impl Search<'_> {
    /// Returns how the process can write through its descriptors.
    fn add_mappings(&mut self, pid: RawPid) -> io::Result<IoMode> {
        let table = read_kernel_file(format!("/proc/{pid}/maps"))?;
        for mapping in table.lines().filter_map(SharedMapping::parse) {
            if self.place.may_have_mapping(mapping.major, mapping.minor) {
                add_open(&mut self.widest, mapping.ino, WriteAccess::Maps.into());
            }
        }
        Ok(if table.lines().any(is_io_ring) { IoMode::Asynchronous } else { IoMode::Synchronous })
    }

    fn add_descriptors(&mut self, pid: RawPid, io: IoMode) -> io::Result<()> {
        let (links, infos) =
            (File::open(format!("/proc/{pid}/fd"))?, File::open(format!("/proc/{pid}/fdinfo"))?);
        for entry in Dir::read_from(&links)? {
            let entry = entry?;
            // A remote file system is not asked: its server may hang, or be paused.
            let wanted = StatxFlags::TYPE | StatxFlags::INO | StatxFlags::NLINK | StatxFlags::SIZE;
            let file = match statx(&links, entry.file_name(), AtFlags::STATX_DONT_SYNC, wanted) {
                Ok(file) if self.place.may_have_file(&file) && file.stx_nlink > 0 => file,
                // The link itself is closed to this user, and not just a FUSE mount behind it.
                Err(Errno::ACCESS) if fs::read_link(format!("/proc/{pid}/exe")).is_err() => {
                    return Err(Errno::ACCESS.into());
                }
                _ => continue,
            };
            let is_regular = FileType::from_raw_mode(file.stx_mode.into()) == FileType::RegularFile;
            if !is_regular {
                continue;
            }
            let mut info = [0; INFO_BYTES];
            let opened = openat(&infos, entry.file_name(), OFlags::CLOEXEC, Mode::empty());
            match opened.map_err(io::Error::from).and_then(|it| File::from(it).read(&mut info)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
            if let Some(open) = access_of(&String::from_utf8_lossy(&info), file.stx_size, io) {
                add_open(&mut self.widest, file.stx_ino, open);
            }
        }
        Ok(())
    }
}

/// Whether a line of `maps` is the ring of `io_setup(2)` or `io_uring_setup(2)`.
fn is_io_ring(line: &str) -> bool {
    line.ends_with(" /[aio] (deleted)") || line.ends_with(" anon_inode:[io_uring]")
}

/// How a descriptor can write to a file of this size, by its entry in `fdinfo` and the mode of its process.
fn access_of(info: &str, size: u64, io: IoMode) -> Option<OpenFile> {
    let field = |name| info.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
    let flags = OFlags::from_bits_retain(u32::from_str_radix(field("flags:")?, 8).ok()?);
    // The position was read after the size. PostgreSQL seeks to the end for the size, but opens for reading too.
    let is_upload = size >= UPLOAD_BYTES_MIN
        && flags.contains(OFlags::WRONLY)
        && field("pos:")?.parse().is_ok_and(|it: u64| it >= size);
    let file = if flags.contains(OFlags::DIRECT) {
        OpenFile { access: WriteAccess::Writes, io: IoMode::Direct }
    } else if is_upload || flags.contains(OFlags::APPEND) {
        // The size grows only with the bytes, so it shows even an asynchronous write.
        WriteAccess::Appends.into()
    } else {
        OpenFile { access: WriteAccess::Writes, io }
    };
    flags.intersects(OFlags::WRONLY | OFlags::RDWR).then_some(file)
}

/// A mapping whose changes reach its file.
#[derive(Debug, PartialEq, Eq)]
struct SharedMapping {
    major: u32,
    minor: u32,
    ino: u64,
}

impl SharedMapping {
    fn parse(line: &str) -> Option<Self> {
        let mut fields = line.split(' ');
        let [_, b'w', _, b's'] = fields.nth(1)?.as_bytes() else { return None };
        let (major, minor) = fields.nth(1)?.split_once(':')?;
        let [major, minor] = [major, minor].map(|it| u32::from_str_radix(it, 16).ok());
        Some(Self { major: major?, minor: minor?, ino: fields.next()?.parse().ok()? })
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use pickbox_types::name::RelPath;
    use proptest::prelude::*;

    use super::*;
    use crate::processes::ProcessStat;

    #[test]
    fn a_linked_file_is_listed_with_its_widest_access() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        let append = |name| File::options().append(true).create(true).open(at(name)).unwrap();
        fs::write(at("read"), "").unwrap();
        let files = [
            append("log"),
            File::create(at("both")).unwrap(),
            append("both"),
            File::open(at("read")).unwrap(),
            append("gone"),
        ];
        fs::remove_file(at("gone")).unwrap();
        let stat = ProcessStat::of(rustix::process::getpid().as_raw_pid()).unwrap();
        let place = DataPlace::find(folder.path(), &RelPath::new("app").unwrap()).unwrap();
        let open =
            list(&[ServiceProcess { stat, is_contained: false, freezer: None }], &place).unwrap();
        let found = files.map(|file| open.get(&file.metadata().unwrap().ino()).map(|it| it.access));
        let writes = Some(WriteAccess::Writes);
        assert_eq!(found, [Some(WriteAccess::Appends), writes, writes, None, None]);
    }

    #[test]
    fn an_upload_appends_and_a_table_does_not() {
        let access = |position, flags| {
            access_of(
                &format!("pos:\t{position}\nflags:\t{flags}\n"),
                9_000_000,
                IoMode::Synchronous,
            )
            .unwrap()
            .access
        };
        assert_eq!(access(9_000_000, "0100001"), WriteAccess::Appends);
        assert_eq!([access(0, "0100001"), access(9_000_000, "0100002")], [WriteAccess::Writes; 2]);
    }

    #[test]
    fn a_descriptor_has_the_mode_of_its_process_unless_it_is_direct() {
        let mode = |flags: OFlags| {
            let info = format!("pos:\t0\nflags:\t0{:o}\n", flags.bits());
            access_of(&info, 1, IoMode::Asynchronous).map(|it| it.io)
        };
        assert_eq!(mode(OFlags::RDWR), Some(IoMode::Asynchronous));
        assert_eq!(mode(OFlags::WRONLY | OFlags::APPEND | OFlags::DIRECT), Some(IoMode::Direct));
        assert_eq!(mode(OFlags::DIRECT), None);
    }

    proptest! {
        #[test]
        fn only_a_shared_writable_mapping_counts_whatever_its_name(
            major: u32, minor: u32, ino: u64, mode in "[r-][w-][x-][sp]", name in ".*",
        ) {
            let line = format!("7f00-7f10 {mode} 00001000 {major:02x}:{minor:02x} {ino}    {name}");
            let counts = mode.contains('w') && mode.contains('s');
            prop_assert_eq!(SharedMapping::parse(&line), counts.then_some(SharedMapping { major, minor, ino }));
        }
    }
}
