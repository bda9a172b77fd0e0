//! Local files that a command line names: the input of `put` and `txn`.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use pickbox_admin::limits::LINE_BYTES_MAX;
use pickbox_base::exit::CliError;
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
