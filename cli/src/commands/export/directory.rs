//! The directory of `export --to`.

use std::io::{self, ErrorKind};
use std::path::Path;

use pickbox_base::exit::CliError;
use pickbox_base::files::{Directory, PRIVATE_DIRECTORY};
use pickbox_checkout::{HostUser, Shortfalls, TreeWriter, WriteError};
use pickbox_fs::{Accounts, Folder};
use pickbox_restore::holes::DataParts;
use pickbox_support::terminal::shell_path;
use pickbox_types::name::RelPath;
use pickbox_types::owner::AccountMapping;
use pickbox_types::record::{Attributes, Body};

use super::sink::TreeSink;

#[derive(Debug)]
pub(super) struct ExportDirectory<'a> {
    path: &'a Path,
    writer: TreeWriter,
}

impl<'a> ExportDirectory<'a> {
    /// Creates the directory, or takes it if it is empty.
    pub(super) fn create(path: &'a Path, mapping: AccountMapping) -> Result<Self, CliError> {
        let create = || {
            let top =
                open_or_create(path).map_err(|error| WriteError::Disk(RelPath::root(), error))?;
            TreeWriter::new(top, Accounts::of_host(mapping), HostUser::of_process())
        };
        Ok(Self { path, writer: create().map_err(failed(path))? })
    }

    pub(super) fn shortfalls(&self) -> &Shortfalls {
        self.writer.shortfalls()
    }
}

impl TreeSink for ExportDirectory<'_> {
    fn begin(
        &mut self,
        path: &RelPath,
        body: &Body,
        attributes: &Attributes,
        _: Option<&DataParts>,
    ) -> Result<(), CliError> {
        self.writer.begin(path, body, attributes).map_err(failed(self.path))
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), CliError> {
        self.writer.write(bytes).map_err(failed(self.path))
    }

    fn end(&mut self) -> Result<(), CliError> {
        self.writer.end().map_err(failed(self.path))
    }

    fn finish(&mut self) -> Result<(), CliError> {
        self.writer.finish().map_err(failed(self.path))
    }
}

fn open_or_create(path: &Path) -> io::Result<Folder> {
    match Directory::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let (parent, name) = Directory::around(path)?;
            parent.make(name, PRIVATE_DIRECTORY)?.0.folder()
        }
        found => found?.folder(),
    }
}

fn failed(top: &Path) -> impl FnOnce(WriteError) -> CliError {
    move |error| match error {
        WriteError::NotEmpty => CliError::Cluster(format!(
            "{} is not empty, so nothing was exported. Pass an empty or a new directory to --to.",
            shell_path(top)
        )),
        WriteError::Disk(path, error) => {
            let slash = if path.is_root() { "" } else { "/" };
            CliError::local(format!("Cannot write {}{slash}{path}", top.display()))(error)
        }
        WriteError::Account(unknown) => CliError::Cluster(format!(
            "Cannot look up {} on this host. Check the name service, and export again.",
            unknown.query
        )),
    }
}
