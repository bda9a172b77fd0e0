//! The receiver of an exported tree.

use pickbox_store::name::RelPath;
use pickbox_store::record::{Attributes, Body};

use crate::exit::CliError;

/// Receives the entries of a tree, each directory directly before its contents. After an error it gets no
/// further call.
pub(crate) trait TreeSink {
    /// Begins an entry.
    fn begin(
        &mut self,
        path: &RelPath,
        body: &Body,
        attributes: &Attributes,
    ) -> Result<(), CliError>;

    /// Adds bytes to the file that was begun.
    fn write(&mut self, bytes: &[u8]) -> Result<(), CliError>;

    /// Ends the entry. The bytes of a file were complete, and have been verified.
    fn end(&mut self) -> Result<(), CliError>;

    /// Ends the tree.
    fn finish(&mut self) -> Result<(), CliError>;
}
