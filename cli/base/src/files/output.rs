//! The file that a command line names for its output. A symlink with that name stays a symlink.

use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io::{self, ErrorKind, Write};
use std::os::fd::{AsFd, OwnedFd, RawFd};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{OFlags, PROC_SUPER_MAGIC, fstatfs};
use rustix::process::{PidfdFlags, PidfdGetfdFlags, geteuid, getpid, pidfd_getfd, pidfd_open};

use super::{Directory, Inode, Replacement};

/// Where the output goes.
#[derive(Debug)]
pub enum Output {
    /// A regular file, which gets its name when it is complete. Until then the former file with that name stays.
    File(Replacement),
    /// A device, a pipe, or a file that a program holds open. It is written directly.
    Stream(File),
}

impl Output {
    /// Opens what a path leads to.
    ///
    /// # Errors
    /// If it cannot be written, or is a symlink that leads nowhere or that root does not follow.
    pub fn open(path: &Path) -> io::Result<Self> {
        let (directory, name) = Directory::around(path)?;
        match directory.inode(name) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Replacement::within(directory, name, 0o666).map(Self::File)
            }
            Err(error) => Err(error),
            Ok(entry) if entry.metadata()?.is_symlink() => Self::behind_link(path),
            Ok(entry) => Self::over(directory, name, &entry),
        }
    }

    /// Takes the place of `entry`, which is no symlink.
    fn over(directory: Directory, name: &OsStr, entry: &Inode) -> io::Result<Self> {
        let found = entry.metadata()?;
        if !found.is_file() {
            return entry.open_for_writing().map(Self::Stream);
        }
        // The new file is this user's, so it must not get the set-ID bits of another user's file.
        let is_own = found.uid() == geteuid().as_raw();
        let mode = found.mode() & if is_own { 0o7777 } else { 0o777 };
        let new = Replacement::within(directory, name, mode)?;
        new.set_mode(mode)?;
        Ok(Self::File(new))
    }

    fn behind_link(path: &Path) -> io::Result<Self> {
        let target = Inode::open(path).map_err(|error| match error.kind() {
            ErrorKind::NotFound => io::Error::other(
                "it is a symlink whose target does not exist. Pass the path of the target instead",
            ),
            _ => error,
        })?;
        let found = target.metadata()?;
        // The kernel has its own rule against other users' links in directories such as /tmp.
        require_same(&path.metadata()?, &found)?;
        let (directory, name) = Directory::around(target.path())?;
        // A link in /proc stands for an open file. Its holder would never see a file that replaces it.
        if fstatfs(&directory.handle)?.f_type == PROC_SUPER_MAGIC {
            return open_descriptor(&directory, name, &target).map(Self::Stream);
        }
        require_same(&directory.inode(name)?.metadata()?, &found)?;
        let output = Self::over(directory, name, &target)?;
        // Root follows an account's link only to that account's file, so the next run needs the same owner.
        if let Self::File(new) = &output
            && geteuid().is_root()
            && found.uid() != 0
        {
            new.set_owner(found.uid(), found.gid())?;
        }
        Ok(output)
    }

    /// Gives a complete file its name.
    ///
    /// # Errors
    /// If the disk is full or fails.
    pub fn finish(self) -> io::Result<()> {
        match self {
            Self::File(new) => new.finish(&[]),
            Self::Stream(_) => Ok(()),
        }
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::File(new) => new.write(bytes),
            Self::Stream(file) => file.write(bytes),
        }
    }

    /// Nothing is buffered.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn require_same(one: &Metadata, other: &Metadata) -> io::Result<()> {
    if (one.dev(), one.ino()) == (other.dev(), other.ino()) {
        return Ok(());
    }
    Err(io::Error::other("it changed while it was being opened. Try again"))
}

/// Opens the `target` of an entry of a directory such as `/proc/self/fd`.
fn open_descriptor(directory: &Directory, name: &OsStr, target: &Inode) -> io::Result<File> {
    let refusal = || io::Error::other("it leads to no descriptor that was opened for output");
    let number: RawFd = name.to_str().and_then(|it| it.parse().ok()).ok_or_else(refusal)?;
    if directory.path().starts_with(Directory::open(Path::new("/proc/self"))?.path()) {
        // This program opens all of its own files and connections with CLOEXEC, so the others are the caller's.
        let flags = flags_of(number)?;
        if flags.contains(OFlags::CLOEXEC) || !flags.intersects(OFlags::WRONLY | OFlags::RDWR) {
            return Err(refusal());
        }
        // A copy shares the position with the caller, and also works for a socket.
        if let Ok(copy) = duplicate(number) {
            return Ok(copy.into());
        }
    }
    // The holder's position is out of reach, and what it has written must stay.
    File::options().append(true).open(target.held())
}

/// The flags of a descriptor of this process.
fn flags_of(number: RawFd) -> io::Result<OFlags> {
    let text = std::fs::read_to_string(format!("/proc/self/fdinfo/{number}"))?;
    let octal = text.lines().find_map(|line| line.strip_prefix("flags:"));
    let bits = octal.and_then(|it| u32::from_str_radix(it.trim(), 8).ok());
    bits.map(OFlags::from_bits_retain).ok_or_else(|| ErrorKind::InvalidData.into())
}

/// A copy of a descriptor of this process. Containers may forbid the call that all but the standard outputs need.
fn duplicate(number: RawFd) -> io::Result<OwnedFd> {
    match number {
        1 => io::stdout().as_fd().try_clone_to_owned(),
        2 => io::stderr().as_fd().try_clone_to_owned(),
        _ => {
            let process = pidfd_open(getpid(), PidfdFlags::empty())?;
            Ok(pidfd_getfd(process, number, PidfdGetfdFlags::empty())?)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Read;
    use std::os::fd::AsRawFd;
    use std::os::unix::fs::{lchown, symlink};
    use std::os::unix::net::UnixStream;
    use std::path::PathBuf;

    use rustix::io::{FdFlags, fcntl_setfd};

    use super::*;

    fn write(path: &Path, text: &str) -> io::Result<()> {
        let mut output = Output::open(path)?;
        output.write_all(text.as_bytes())?;
        output.finish()
    }

    /// A link like /dev/stdout, to a descriptor that looks as if the caller had passed it.
    fn link_to(passed: &impl AsFd, directory: &Path) -> PathBuf {
        fcntl_setfd(passed, FdFlags::empty()).unwrap();
        let link = directory.join("stdout");
        symlink(format!("/proc/self/fd/{}", passed.as_fd().as_raw_fd()), &link).unwrap();
        link
    }

    #[test]
    fn a_file_has_its_name_when_it_is_whole() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let count = || fs::read_dir(directory.path()).unwrap().count();
        fs::write(&path, "old").unwrap();
        let mut output = Output::open(&path).unwrap();
        output.write_all(b"half").unwrap();
        assert_eq!((fs::read(&path).unwrap(), count()), (b"old".to_vec(), 2));
        drop(output);
        assert_eq!((fs::read(&path).unwrap(), count()), (b"old".to_vec(), 1));
        write(&path, "new").unwrap();
        assert_eq!((fs::read(&path).unwrap(), count()), (b"new".to_vec(), 1));
    }

    #[test]
    fn links_stay_and_their_file_is_replaced_if_there_is_one() {
        let directory = tempfile::tempdir().unwrap();
        let [first, second, file] = ["first", "second", "file"].map(|it| directory.path().join(it));
        symlink("second", &first).unwrap();
        symlink("file", &second).unwrap();
        assert!(write(&first, "new").unwrap_err().to_string().contains("does not exist"));
        fs::write(&file, "old").unwrap();
        write(&first, "new").unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"new");
        assert!(first.is_symlink() && second.is_symlink());
    }

    #[test]
    fn a_passed_file_keeps_what_it_has() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        fs::write(&path, "1").unwrap();
        let mut passed = File::options().append(true).open(&path).unwrap();
        let link = link_to(&passed, directory.path());
        write(&link, "2").unwrap();
        passed.write_all(b"3").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"123");
        assert!(link.is_symlink());
    }

    #[test]
    fn a_passed_pipe_gets_the_output() {
        let directory = tempfile::tempdir().unwrap();
        let (mut reader, passed) = io::pipe().unwrap();
        write(&link_to(&passed, directory.path()), "text").unwrap();
        let mut got = [0; 4];
        reader.read_exact(&mut got).unwrap();
        assert_eq!(&got, b"text");
    }

    #[test]
    fn an_input_and_a_connection_of_the_program_are_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("input");
        fs::write(&path, "old").unwrap();
        let input = File::open(&path).unwrap();
        let (connection, _peer) = UnixStream::pair().unwrap();
        let own = PathBuf::from(format!("/proc/self/fd/{}", connection.as_raw_fd()));
        for link in [link_to(&input, directory.path()), own] {
            assert!(write(&link, "new").unwrap_err().to_string().contains("no descriptor"));
        }
        assert_eq!(fs::read(&path).unwrap(), b"old");
    }

    #[test]
    fn root_follows_the_link_of_an_account_only_to_a_file_that_stays_its_own() {
        const ACCOUNT: Option<u32> = Some(65_534);
        let directory = tempfile::tempdir().unwrap();
        let [link, file] = ["link", "file"].map(|it| directory.path().join(it));
        fs::write(&file, "old").unwrap();
        symlink("file", &link).unwrap();
        if !geteuid().is_root() || lchown(&link, ACCOUNT, None).is_err() {
            println!("skipped: it needs root");
            return;
        }
        assert!(write(&link, "new").unwrap_err().to_string().contains("does not follow"));
        lchown(&file, ACCOUNT, None).unwrap();
        for text in ["first", "second"] {
            write(&link, text).unwrap();
            assert_eq!(fs::read_to_string(&file).unwrap(), text);
        }
    }
}
