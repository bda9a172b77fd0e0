//! Local files that a command line names: the source of `put`, and the target of `get`.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use pickbox_admin::limits::LINE_BYTES_MAX;
use pickbox_host::exit::CliError;
use pickbox_host::files::{Inode, Replacement};
use rustix::fs::Mode;

/// Content to read.
pub(crate) struct Input {
    pub content: Box<dyn Read>,
    /// Its length, if known.
    pub size: Option<u64>,
    /// The permission bits that cp(1) would give a copy, or a shell the file for its output.
    pub mode: u16,
}

/// Opens the content; `-` or nothing is standard input.
pub(crate) fn open(path: Option<&Path>) -> Result<Input, CliError> {
    let wanted = !umask();
    match path.filter(|path| *path != Path::new("-")) {
        None => {
            Ok(Input { content: Box::new(io::stdin().lock()), size: None, mode: 0o666 & wanted })
        }
        Some(path) => {
            let failed = || CliError::local(format!("Cannot read {}", path.display()));
            let file = File::open(path).map_err(failed())?;
            let stat = file.metadata().map_err(failed())?;
            if stat.is_dir() {
                let text = format!("{} is a directory. Put its files one by one.", path.display());
                return Err(CliError::Usage(text));
            }
            // The mode of a device or a pipe does not tell who may read what comes out of it.
            let bits = if stat.is_file() { stat.permissions().mode() & 0o777 } else { 0o666 };
            let mode = u16::try_from(bits).unwrap_or(0) & wanted;
            let size = stat.is_file().then_some(stat.len());
            Ok(Input { content: Box::new(file), size, mode })
        }
    }
}

/// The umask of this process. The only way to read it is to set it, so it is set back at once.
fn umask() -> u16 {
    let mask = rustix::process::umask(Mode::from_bits_retain(0o077));
    rustix::process::umask(mask);
    u16::try_from(mask.bits() & 0o777).unwrap_or(0)
}

/// Reads content that fits into a request.
pub(crate) fn read_short(path: Option<&Path>) -> Result<Vec<u8>, CliError> {
    let input = open(path)?.content;
    let mut bytes = Vec::new();
    let most = u64::try_from(LINE_BYTES_MAX).unwrap_or(u64::MAX);
    input.take(most).read_to_end(&mut bytes).map_err(CliError::local("Cannot read the input"))?;
    Ok(bytes)
}

/// A file that gets its name when it is complete. Until then the former file with that name stays.
#[derive(Debug)]
pub(crate) struct Target {
    path: PathBuf,
    sink: Sink,
}

#[derive(Debug)]
enum Sink {
    File(Replacement),
    /// A device or a pipe, which is written directly.
    Stream(File),
}

impl Sink {
    fn open(path: &Path) -> io::Result<Self> {
        let there = match Inode::open(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Replacement::begin(path, 0o666).map(Self::File);
            }
            other => other?,
        };
        let stat = there.metadata()?;
        if !stat.is_file() {
            return there.open_for_writing().map(Self::Stream);
        }
        // The new file is this user's, so it must not get the set-ID bits of another user's file.
        let is_own = stat.uid() == rustix::process::geteuid().as_raw();
        let mode = stat.mode() & if is_own { 0o7777 } else { 0o777 };
        let new = Replacement::begin(path, mode)?;
        new.set_mode(mode)?;
        Ok(Self::File(new))
    }
}

impl Target {
    pub(crate) fn create(path: &Path) -> Result<Self, CliError> {
        Ok(Self { path: path.to_owned(), sink: Sink::open(path).map_err(cannot_write(path))? })
    }

    /// Gives the complete file its name.
    pub(crate) fn finish(self) -> Result<(), CliError> {
        let Sink::File(new) = self.sink else { return Ok(()) };
        new.finish(&[]).map_err(cannot_write(&self.path))
    }
}

fn cannot_write(path: &Path) -> impl FnOnce(io::Error) -> CliError + use<> {
    CliError::local(format!("Cannot write {}", path.display()))
}

impl Write for Target {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.sink {
            Sink::File(new) => new.write(bytes),
            Sink::Stream(file) => file.write(bytes),
        }
    }

    /// Nothing is buffered.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_file_has_its_name_when_it_is_whole() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let count = || fs::read_dir(directory.path()).unwrap().count();
        fs::write(&path, "old").unwrap();
        let mut target = Target::create(&path).unwrap();
        target.write_all(b"half").unwrap();
        assert_eq!((fs::read(&path).unwrap(), count()), (b"old".to_vec(), 2));
        drop(target);
        assert_eq!((fs::read(&path).unwrap(), count()), (b"old".to_vec(), 1));
        let mut target = Target::create(&path).unwrap();
        target.write_all(b"new").unwrap();
        target.finish().unwrap();
        assert_eq!((fs::read(&path).unwrap(), count()), (b"new".to_vec(), 1));
        Target::create(Path::new("/dev/null")).unwrap().finish().unwrap();
    }
}
