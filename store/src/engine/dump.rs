//! Shows the state of an engine to tests and the simulator, which print it to explain a failure. The daemon does not
//! have this code.

use std::fmt::Write;

use pickbox_types::record::Record;

use crate::engine::row_changes::in_short;
use crate::engine::state::Engine;
use crate::index::Reader;

/// The most pending items, rows and records that are printed, of each.
const DUMPED_MAX: usize = 10_000;

impl Engine {
    /// The committed index, as the content worker reads it.
    #[must_use]
    pub fn reader(&self) -> Reader {
        self.index.reader()
    }

    /// The halts and the files that are open for writing, then a line for each pending item, row and record. It changes
    /// nothing, although it takes `&mut self`.
    pub fn dump(&mut self) -> String {
        let mut text = format!(
            "{:?} open {:?}",
            self.gates().halts().collect::<Vec<_>>(),
            self.sightings.open_for_writing
        );
        // Writing to a `String` cannot fail, so the results of `write!` are dropped.
        for (item, why) in self.pending_items(DUMPED_MAX) {
            let _ = write!(text, "\npending {item:?}: {}", why.words());
        }
        // A dump explains another failure and must not fail itself, so a table that cannot be read is left out.
        let rows = self.tables().and_then(|tables| Ok(tables.page(None, DUMPED_MAX)?));
        for (id, row) in rows.unwrap_or_default() {
            let _ = write!(text, "\nrow {} {}", id.get(), in_short(&row));
        }
        for (id, record) in self.index.records(None, DUMPED_MAX).unwrap_or_default() {
            let Record { parent, name, body, version, attributes, .. } = record;
            let mode = attributes.mode;
            let _ = write!(text, "\nrecord {id} in {parent} {name} {body:?} {mode:o} {version:?}");
        }
        text
    }
}
