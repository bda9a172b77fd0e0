//! Checks the file system of the folder and of the state directory, and who may read the state.
//!
//! It tries the features of the file system in the state directory or, if the folder is on another disk, in the
//! folder, under a name that no node replicates.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

use pickbox_base::files::{Directory, PRIVATE_DIRECTORY, PRIVATE_FILE};
use pickbox_base::installed::mark::adviser_of;
use pickbox_daemon::joining;
use pickbox_fs::Folder;
use pickbox_support::clock;
use pickbox_support::terminal::shell_path;
use pickbox_types::ignored::OWN;
use rustix::fs::{
    Mode, OFlags, RenameFlags, XattrFlags, fsetxattr, ioctl_ficlone, ioctl_getflags, open,
    renameat_with, statfs, statvfs,
};

use super::{Check, attributes};

/// With less free space, history and staging soon fill the disk.
const FREE_PERCENT_MIN: u64 = 5;
const FREE_BYTES_MIN: u64 = 1 << 30;
/// How many syncs are measured.
const SYNCS: usize = 15;
/// A slower sync is reported: each change waits for one.
const SYNC_SLOW: Duration = Duration::from_millis(50);
/// `FS_CASEFOLD_FL` (`ioctl_iflags(2)`).
const CASEFOLD: u32 = 0x4000_0000;
/// File systems that other hosts, or programs behind FUSE, can change without an event (statfs(2)).
const FOREIGN: [(u64, &str); 8] = [
    (0x6969, "NFS"),
    (0xff53_4d42, "CIFS"),
    (0xfe53_4d42, "SMB2"),
    (0x517b, "SMB"),
    (0x6573_5546, "FUSE"),
    (0x00c3_6400, "Ceph"),
    (0x0102_1997, "9P"),
    (0x5346_414f, "AFS"),
];

pub(super) fn checks(folder: &Path, state: &Path, work: Option<&Path>) -> Vec<Check> {
    let mut checks = vec![permissions(state)];
    if !folder.exists() && state.exists() {
        let shown = shell_path(folder);
        let text = format!(
            "{shown} does not exist, but its state directory does. Check that its disk is mounted"
        );
        checks.push(Check::finding(
            "folder",
            text,
            format!("findmnt --target {shown}; ls -ld {shown}"),
        ));
    } else if !folder.exists() {
        let text = format!("{} does not exist yet; the first start creates it", folder.display());
        checks.push(Check::unknown("folder", text));
    }
    let Some(place) = existing(work.unwrap_or(state)) else { return checks };
    checks.push(kind(existing(folder).unwrap_or(place)));
    let separate = separate(folder, place);
    let place = separate.unwrap_or(place);
    if separate.is_some() {
        let text = format!(
            "differs from that of the state directory, so the daemon keeps its temporary files in {OWN} \
             inside the folder"
        );
        checks.push(Check::ok("the folder's disk", text));
    }
    checks.push(space(place));
    checks.extend(attributes::check(folder));
    match ScratchDir::open(place) {
        Ok(scratch) => checks.extend(scratch.checks()),
        Err(error) => checks.push(Check::unknown(
            "file system",
            format!("cannot run tests in {}: {error}", place.display()),
        )),
    }
    checks
}

/// The path, or the nearest directory above it that exists.
fn existing(path: &Path) -> Option<&Path> {
    path.ancestors().find(|path| path.is_dir())
}

/// As [`checks`], for a member, which must have a state if its folder has its mark.
pub(super) fn checks_of_member(folder: &Path, state: &Path, work: Option<&Path>) -> Vec<Check> {
    let mut checks = checks(folder, state, work);
    if let Some(lost) = lost_state(folder, state) {
        checks.retain(|check| check.what != lost.what);
        checks.insert(0, lost);
    }
    checks
}

fn lost_state(folder: &Path, state: &Path) -> Option<Check> {
    joining::cluster_of_mark(&joining::mark_of(&Folder::open(folder).ok()?).ok()??)?;
    let error = fs::symlink_metadata(state.join("wal")).err()?;
    (error.kind() == io::ErrorKind::NotFound).then(|| {
        let text = format!(
            "the folder has been replicated, but {} does not have its state. Check that its disk is mounted. If the state \
             was deleted, run `pickbox token create --node NAME` on another host",
            shell_path(state)
        );
        let fix = format!("pickbox setup {} --token-file FILE", shell_path(folder));
        Check::finding("state directory", adviser_of(folder).message(&text), fix)
    })
}

/// Only the daemon's user may read its keys.
fn permissions(state: &Path) -> Check {
    let shown = shell_path(state);
    let metadata = match fs::symlink_metadata(state) {
        Ok(metadata) => metadata,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Check::ok(
                "state directory",
                format!("{shown} does not exist yet; the first start creates it"),
            );
        }
        Err(error) => return Check::unknown("state directory", format!("{shown}: {error}")),
    };
    let mode = metadata.permissions().mode() & 0o777;
    if mode & 0o077 != 0 {
        let text = format!(
            "other users can access {shown} (mode {mode:03o}), so the daemon refuses to start"
        );
        return Check::finding("state directory", text, format!("chmod go-rwx {shown}"));
    }
    Check::ok("state directory", format!("{shown} is accessible only to uid {}", metadata.uid()))
}

fn kind(place: &Path) -> Check {
    let magic = match statfs(place) {
        // The kernel's number has 32 bits, whatever the width of the field.
        Ok(found) => u64::try_from(found.f_type).unwrap_or(0) & 0xffff_ffff,
        Err(error) => return Check::unknown("kind of file system", error.to_string()),
    };
    match FOREIGN.iter().find(|(known, _)| *known == magic) {
        None => Check::ok("kind of file system", "local"),
        Some((_, name)) => Check::finding(
            "kind of file system",
            format!(
                "{name}: changes that other hosts or programs make on it raise no events, so only the \
                 periodic scan finds them"
            ),
            "pickboxd --scan-interval 1m --data-dir DIR    # scans more often; a folder on a local disk is \
             better",
        ),
    }
}

/// The folder, if it is on another file system than the state directory. Arriving files are then staged in the
/// folder.
fn separate<'a>(folder: &'a Path, state: &Path) -> Option<&'a Path> {
    let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
    (folder.is_dir() && device(folder)? != device(state)?).then_some(folder)
}

fn space(place: &Path) -> Check {
    let Ok(found) = statvfs(place) else {
        return Check::unknown("free space", "cannot be determined");
    };
    let free = found.f_bavail.saturating_mul(found.f_frsize);
    let percent = found.f_bavail.saturating_mul(100) / found.f_blocks.max(1);
    judge_space(free, percent, place)
}

fn judge_space(free: u64, percent: u64, place: &Path) -> Check {
    let text = format!("{} MiB, {percent} %", free >> 20);
    if free >= FREE_BYTES_MIN && percent >= FREE_PERCENT_MIN {
        return Check::ok("free space", text);
    }
    let shown = shell_path(place);
    Check::finding("free space", text, format!("du -xh --max-depth=2 {shown} | sort -h | tail"))
}

/// A directory for experiments, which is removed in the end.
struct ScratchDir {
    parent: Directory,
    name: String,
    directory: Directory,
}

impl ScratchDir {
    fn open(place: &Path) -> io::Result<Self> {
        let (parent, name) =
            (Directory::open(place)?, format!("{OWN}.doctor.{}", std::process::id()));
        let (directory, true) = parent.make(&name, PRIVATE_DIRECTORY)? else {
            return Err(io::ErrorKind::AlreadyExists.into());
        };
        Ok(Self { parent, name, directory })
    }

    fn file(&self, name: &str) -> io::Result<File> {
        self.directory.create(name, PRIVATE_FILE)
    }

    fn checks(&self) -> Vec<Check> {
        vec![
            self.attributes(),
            self.exchange(),
            self.reflink(),
            self.unnamed(),
            self.case(),
            self.latency(),
        ]
    }

    fn attributes(&self) -> Check {
        let set = |name: &str| {
            let value = fsetxattr(self.file(name)?, "user.pickbox", b"x", XattrFlags::empty());
            value.map_err(io::Error::from)
        };
        match set("attributes") {
            Ok(()) => Check::ok("attributes of users", "supported"),
            Err(error) => Check::unknown(
                "attributes of users",
                format!(
                    "not supported, so this host does not store user.* attributes; everything else is \
                     replicated ({error})"
                ),
            ),
        }
    }

    /// Every file that replaces another one is placed by this call.
    fn exchange(&self) -> Check {
        let swap = || {
            self.file("one")?;
            self.file("other")?;
            let directory = self.directory.file()?;
            renameat_with(&directory, "one", &directory, "other", RenameFlags::EXCHANGE)
                .map_err(io::Error::from)
        };
        match swap() {
            Ok(()) => Check::ok("exchange of files", "supported"),
            // NFS, SMB, most of FUSE, ZFS before 2.2.
            Err(_) => Check::ok(
                "exchange of files",
                "not supported. If a file is edited here at the moment when an edit of it arrives from \
                 another host, one of the two can be lost. ext4, XFS, Btrfs and ZFS 2.2 support it",
            ),
        }
    }

    fn reflink(&self) -> Check {
        let clone = || {
            let mut source = self.file("source")?;
            source.write_all(&[7; 4096])?;
            ioctl_ficlone(self.file("clone")?, source).map_err(io::Error::from)
        };
        match clone() {
            Ok(()) => Check::ok("reflinks", "supported, so copies share disk blocks"),
            Err(_) => Check::ok(
                "reflinks",
                "not supported, so large files are copied, which takes longer",
            ),
        }
    }

    fn unnamed(&self) -> Check {
        match open(self.directory.held(), OFlags::TMPFILE | OFlags::WRONLY, Mode::RUSR | Mode::WUSR)
        {
            Ok(_) => Check::ok("files without a name", "supported"),
            Err(_) => Check::ok("files without a name", "not supported, and not required"),
        }
    }

    fn case(&self) -> Check {
        let folds = self.directory.file().is_ok_and(|directory| {
            ioctl_getflags(directory).is_ok_and(|flags| flags.bits() & CASEFOLD != 0)
        });
        let is_same = folds || self.file("case").is_ok() && self.directory.inode("CASE").is_ok();
        if !is_same {
            return Check::ok("case of names", "file names are case-sensitive");
        }
        Check::finding(
            "case of names",
            "this file system ignores case, so files named a and A on other hosts collide here",
            "chattr -F DIR    # only for an empty directory on ext4; otherwise use another file system",
        )
    }

    fn latency(&self) -> Check {
        let measure = || -> io::Result<Vec<Duration>> {
            let mut file = self.file("sync")?;
            let mut times = Vec::new();
            for _ in 0..SYNCS {
                let begun = clock::now();
                file.write_all(&[7; 4096])?;
                file.sync_data()?;
                times.push(clock::now().saturating_duration_since(begun));
            }
            times.sort_unstable();
            Ok(times)
        };
        match measure() {
            Ok(times) => judge_latency(&times),
            Err(error) => Check::unknown("disk latency", error.to_string()),
        }
    }
}

/// Judges the times, which must be sorted.
fn judge_latency(times: &[Duration]) -> Check {
    let median = times.get(times.len() / 2).copied().unwrap_or_default();
    let worst = times.last().copied().unwrap_or_default();
    let ms = |time: Duration| format!("{:.1} ms", time.as_secs_f64() * 1000.0);
    let text = format!("a sync takes {} (median), at most {}", ms(median), ms(worst));
    if median < SYNC_SLOW {
        return Check::ok("disk latency", text);
    }
    let text = format!("{text}; every change waits for a sync");
    Check::finding("disk latency", text, "iostat -x 1 5    # shows how busy the disk is")
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        for name in self.directory.names().unwrap_or_default() {
            let _ = self.directory.remove_file(name);
        }
        let _ = self.parent.remove_directory(&self.name);
    }
}

#[cfg(test)]
mod tests {
    use super::super::CheckResult;
    use super::*;

    #[test]
    fn nothing_is_left_behind_and_the_folder_is_not_touched() {
        let root = tempfile::tempdir().unwrap();
        let (folder, state) = (root.path().join("folder"), root.path().join("state"));
        fs::create_dir(&folder).unwrap();
        fs::create_dir(&state).unwrap();
        fs::set_permissions(&state, fs::Permissions::from_mode(0o750)).unwrap();
        let modified = fs::metadata(&folder).unwrap().modified().unwrap();
        let checks = checks(&folder, &state, None);
        assert_eq!(checks[0].verdict, CheckResult::Finding, "{checks:?}");
        assert_eq!(
            checks[0].fix.as_ref().unwrap(),
            &format!("chmod go-rwx {}", shell_path(&state))
        );
        assert!(checks.iter().any(|check| check.what == "disk latency"));
        assert_eq!(fs::read_dir(&state).unwrap().count(), 0);
        assert_eq!(fs::metadata(&folder).unwrap().modified().unwrap(), modified);
    }

    #[test]
    fn the_folder_of_a_node_without_its_state_is_a_finding() {
        let root = tempfile::tempdir().unwrap();
        let (folder, state) = (root.path().join("folder"), root.path().join("state"));
        fs::create_dir(&folder).unwrap();
        assert!(lost_state(&folder, &state).is_none());
        let mark = format!("pickbox 1 {} 3", "0a".repeat(16));
        Folder::open(&folder).unwrap().root().set_mark(&mark).unwrap();
        assert_eq!(lost_state(&folder, &state).unwrap().verdict, CheckResult::Finding);
        fs::create_dir_all(state.join("wal")).unwrap();
        assert!(lost_state(&folder, &state).is_none());
    }

    #[test]
    fn a_slow_or_full_disk_is_a_finding() {
        let all = |ms| vec![Duration::from_millis(ms); SYNCS];
        assert_eq!(judge_latency(&all(2)).verdict, CheckResult::Ok);
        assert_eq!(judge_latency(&all(80)).verdict, CheckResult::Finding);
        let place = Path::new("/srv");
        assert_eq!(judge_space(1 << 40, 50, place).verdict, CheckResult::Ok);
        assert_eq!(judge_space(1 << 40, 2, place).verdict, CheckResult::Finding);
        assert_eq!(judge_space(1 << 20, 50, place).verdict, CheckResult::Finding);
    }
}
