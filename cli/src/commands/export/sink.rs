//! The receiver of an exported tree.

use std::io::{self, Write};

use pickbox_base::exit::CliError;
use pickbox_restore::archive::Archive;
use pickbox_restore::holes::DataParts;
use pickbox_types::name::RelPath;
use pickbox_types::record::{Attributes, Body};

/// Receives the entries of a tree, each directory directly before its contents. After an error it gets no
/// further call.
pub(crate) trait TreeSink {
    /// Whether it must know the holes of a file before its bytes.
    fn needs_holes(&self) -> bool {
        false
    }

    /// Begins an entry. It gets the `parts` of a file with holes if it needs them.
    fn begin(
        &mut self,
        path: &RelPath,
        body: &Body,
        attributes: &Attributes,
        parts: Option<&DataParts>,
    ) -> Result<(), CliError>;

    /// Adds bytes to the file that was begun.
    fn write(&mut self, bytes: &[u8]) -> Result<(), CliError>;

    /// Ends the entry. The bytes of a file were complete, and have been verified.
    fn end(&mut self) -> Result<(), CliError>;

    /// Ends the tree.
    fn finish(&mut self) -> Result<(), CliError>;
}

impl<W: Write> TreeSink for Archive<W> {
    fn needs_holes(&self) -> bool {
        true
    }

    fn begin(
        &mut self,
        path: &RelPath,
        body: &Body,
        attributes: &Attributes,
        parts: Option<&DataParts>,
    ) -> Result<(), CliError> {
        Archive::begin(self, path, (body, attributes), parts).map_err(cannot_write)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), CliError> {
        Archive::write(self, bytes).map_err(cannot_write)
    }

    fn end(&mut self) -> Result<(), CliError> {
        Archive::end(self).map_err(cannot_write)
    }

    fn finish(&mut self) -> Result<(), CliError> {
        Archive::finish(self).map_err(cannot_write)
    }
}

fn cannot_write(error: io::Error) -> CliError {
    CliError::local("Cannot write the archive")(error)
}
