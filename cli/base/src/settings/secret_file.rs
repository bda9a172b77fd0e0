//! Files that hold a secret: read only if nobody else has access, and written so that nobody else has.

use std::ffi::OsStr;
use std::fmt;
use std::fs::File;
use std::io::{self, Read, Write as _};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use pickbox_raft::token::{LINE_BYTES_MAX, Token};
use pickbox_support::terminal::shell_path;
use zeroize::Zeroizing;

use crate::exit::{AnyError, CliError};
use crate::files::{Directory, PRIVATE_FILE};
use crate::text::text_input;

/// Longest secret file in bytes. A larger one is probably the wrong file.
const BYTES_MAX: u64 = 4096;

/// Reads a secret.
///
/// # Errors
/// When the file cannot be read, is no plain file or too large, belongs to a user other than root and the own
/// one, or is open to others.
pub fn read(path: &Path) -> Result<Vec<u8>, CliError> {
    read_up_to(path, BYTES_MAX)
}

/// Reads a file with several secrets.
///
/// # Errors
/// As [`read`].
pub fn read_up_to(path: &Path, bytes_max: u64) -> Result<Vec<u8>, CliError> {
    if path.to_str().and_then(Token::parse).is_some() {
        return Err(CliError::Usage("--token-file takes the name of a file, not the token itself: other users can read command lines.".to_owned()));
    }
    let path = &text_input::path(path).map_err(CliError::Usage)?;
    let shown = shell_path(path);
    let failed = || CliError::local(format!("Cannot read the token file {shown}"));
    let file = File::open(path).map_err(failed())?;
    // The metadata of the open file, not of what has its name by now.
    let stat = file.metadata().map_err(failed())?;
    if !stat.is_file() || stat.len() > bytes_max {
        return Err(CliError::Usage(format!(
            "{shown} is not a token file: it is not a regular file, or it is over {bytes_max} bytes."
        )));
    }
    let own = rustix::process::geteuid().as_raw();
    if stat.uid() != own && stat.uid() != 0 {
        return Err(CliError::Usage(format!(
            "The token file {shown} belongs to another user (uid {}), who could change it. Run: chown {own} \
             {shown}",
            stat.uid()
        )));
    }
    if stat.mode() & 0o077 != 0 {
        return Err(CliError::Usage(format!(
            "The token file {shown} has mode {:04o}, so other users can read or change it. Run: chmod 600 \
             {shown}",
            stat.mode() & 0o7777
        )));
    }
    let mut secret = Vec::new();
    file.take(bytes_max).read_to_end(&mut secret).map_err(failed())?;
    Ok(plain(secret))
}

/// The secret without what an editor put around it. Bytes that are not text are returned as they are, and are
/// refused where a token is needed.
pub fn plain(bytes: Vec<u8>) -> Vec<u8> {
    let bytes = Zeroizing::new(bytes);
    match text_input::decode(&bytes).map(Zeroizing::new) {
        Ok(text) => text.trim().as_bytes().to_vec(),
        Err(_) => bytes.to_vec(),
    }
}

/// A new file for this user alone, still empty.
#[derive(Debug)]
pub struct NewFile<'a> {
    path: &'a Path,
    directory: Directory,
    name: &'a OsStr,
    file: File,
}

impl<'a> NewFile<'a> {
    /// Creates the file.
    ///
    /// # Errors
    /// When the name is taken, or the file cannot be made.
    pub fn create(path: &'a Path) -> Result<Self, CliError> {
        let (directory, name) =
            Directory::around(path).map_err(CliError::local(cannot_write(path)))?;
        let file = directory.create(name, PRIVATE_FILE).map_err(|error| {
            let is_file =
                || directory.inode(name).and_then(|it| it.metadata()).is_ok_and(|it| it.is_file());
            let advice = match error.kind() {
                io::ErrorKind::AlreadyExists if is_file() => " (remove it, or choose another name)",
                // Nobody must be told to remove /dev/stdout.
                io::ErrorKind::AlreadyExists => {
                    " (choose another name, or leave -o out to print it)"
                }
                _ => "",
            };
            CliError::local(cannot_write(path) + advice)(error)
        })?;
        Ok(Self { path, directory, name, file })
    }

    /// Writes the secret durably.
    ///
    /// # Errors
    /// When the disk is full or failed.
    pub fn write(mut self, secret: &str) -> Result<(), CliError> {
        let written = self.file.write_all(secret.as_bytes()).and_then(|()| self.file.sync_all());
        written
            .and_then(|()| self.directory.sync())
            .map_err(CliError::local(cannot_write(self.path)))
    }

    /// Removes the file again, which is still empty.
    pub fn discard(self) {
        let _ = self.directory.remove_file(self.name);
    }
}

fn cannot_write(path: &Path) -> String {
    format!("Cannot write the new file {}", path.display())
}

/// The error for a file without a valid token.
pub fn bad(path: &Path, why: impl fmt::Display) -> CliError {
    let shown = shell_path(path);
    CliError::Usage(format!(
        "{shown} does not contain a valid token: {why}. To create one, run: install -m 600 /dev/null \
         {shown} && head -c 24 /dev/urandom | base64 > {shown}"
    ))
}

/// Reads a token from standard input.
///
/// # Errors
/// If standard input cannot be read.
pub fn from_stdin() -> Result<Vec<u8>, AnyError> {
    let limit = u64::try_from(LINE_BYTES_MAX).unwrap_or(u64::MAX) + 1;
    let mut line = Vec::new();
    let read = io::stdin().lock().take(limit).read_to_end(&mut line);
    read.map_err(|error| format!("cannot read the join token from standard input: {error}"))?;
    Ok(line)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;
    use std::path::PathBuf;

    /// Source: Notepad writes a mark, PowerShell's `>` UTF-16, and a copied line has a no-break space at its end.
    #[test]
    fn what_an_editor_adds_is_no_part_of_a_secret() {
        let utf16 = "\u{feff}secret\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [b"secret".to_vec(), "\u{feff} secret\u{a0}\r\n".into(), utf16] {
            assert_eq!(plain(bytes), b"secret");
        }
        assert_eq!(plain(b"\xff\xfe\xfd".to_vec()), b"\xff\xfe\xfd");
    }

    /// fault 91: nobody else reads the file, and none that was there is written over.
    #[test]
    fn a_secret_is_written_for_its_user_alone() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("token");
        NewFile::create(&path).unwrap().discard();
        NewFile::create(&path).unwrap().write("line\n").unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "line\n");
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert!(NewFile::create(&path).unwrap_err().to_string().contains("token"));
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "line\n");
    }

    fn place(mode: u32) -> (tempfile::TempDir, PathBuf) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("token");
        std::fs::write(&path, "a secret\n").unwrap();
        std::fs::set_permissions(&path, PermissionsExt::from_mode(mode)).unwrap();
        (directory, path)
    }

    /// Source: fault 91; ssh(1) treats keys in the same way.
    #[test]
    fn a_file_that_others_can_read_is_refused_with_the_remedy() {
        for mode in [0o600, 0o400] {
            let (_directory, path) = place(mode);
            assert_eq!(read(&path).unwrap(), b"a secret");
        }
        for mode in [0o640, 0o604, 0o620, 0o644, 0o601, 0o777] {
            let (_directory, path) = place(mode);
            let text = read(&path).unwrap_err().to_string();
            assert!(text.contains(&format!("chmod 600 {}", path.display())), "{mode:o}: {text}");
        }
    }

    #[test]
    fn what_is_no_secret_file_is_refused() {
        let (directory, path) = place(0o600);
        assert!(read(directory.path()).unwrap_err().to_string().contains("not a regular file"));
        assert!(read(&directory.path().join("none")).is_err());
        std::fs::write(&path, vec![b'x'; 5000]).unwrap();
        assert!(read(&path).unwrap_err().to_string().contains("over 4096 bytes"));
        if rustix::process::geteuid().is_root() {
            std::os::unix::fs::chown(&path, Some(65534), None).unwrap();
            std::fs::write(&path, "a secret\n").unwrap();
            assert!(read(&path).unwrap_err().to_string().contains("chown 0 "), "another's file");
        }
    }

    #[test]
    fn a_bad_token_comes_with_the_way_to_make_one() {
        let text = bad(Path::new("t"), "it is short").to_string();
        assert!(
            text.contains("it is short") && text.contains("install -m 600 /dev/null t &&"),
            "{text}"
        );
        let text = bad(Path::new("my token"), "it is short").to_string();
        assert!(text.ends_with("base64 > 'my token'"), "{text}");
    }
}
