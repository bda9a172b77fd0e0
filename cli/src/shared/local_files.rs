//! Local files that a command line names: the source of `put`, and the target of `get`.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use pickbox_admin::limits::LINE_BYTES_MAX;
use pickbox_host::exit::CliError;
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
    /// The path until then; none for a device or a pipe, which is written directly.
    part: Option<PathBuf>,
    file: File,
}

impl Target {
    pub(crate) fn create(path: &Path) -> Result<Self, CliError> {
        let failed = || CliError::local(format!("Cannot write {}", path.display()));
        let there = fs::metadata(path).ok();
        if there.as_ref().is_some_and(|stat| !stat.is_file()) {
            let file = File::options().write(true).open(path).map_err(failed())?;
            return Ok(Self { path: path.to_owned(), part: None, file });
        }
        let mut name = std::ffi::OsString::from(".");
        name.push(path.file_name().unwrap_or_default());
        name.push(format!(".{}.part", std::process::id()));
        let part = path.with_file_name(name);
        let file = File::options().write(true).create_new(true).open(&part).map_err(failed())?;
        if let Some(stat) = there {
            file.set_permissions(stat.permissions()).map_err(failed())?;
        }
        Ok(Self { path: path.to_owned(), part: Some(part), file })
    }

    /// Gives the complete file its name.
    pub(crate) fn finish(mut self) -> Result<(), CliError> {
        let Some(part) = self.part.take() else { return Ok(()) };
        let renamed = self.file.sync_all().and_then(|()| fs::rename(&part, &self.path));
        if renamed.is_err() {
            self.part = Some(part);
        }
        renamed.map_err(CliError::local(format!("Cannot write {}", self.path.display())))
    }
}

impl Write for Target {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        if let Some(part) = &self.part {
            let _ = fs::remove_file(part);
        }
    }
}

#[cfg(test)]
mod tests {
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
