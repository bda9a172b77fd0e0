//! Shows the state of an engine to a simulation.

use std::fmt::Write;

use pickbox_types::record::Record;

use crate::engine::row_changes::in_short;
use crate::engine::state::Engine;
use crate::index::Reader;

/// Rows and records that are printed.
const DUMPED_MAX: usize = 10_000;

impl Engine {
    /// The committed index, as the content worker reads it.
    #[must_use]
    pub fn reader(&self) -> Reader {
        self.index.reader()
    }

    /// The pending work, then each row and each record in a line.
    pub fn dump(&mut self) -> String {
        let mut text = format!(
            "{:?} open {:?}",
            self.gates().halts().collect::<Vec<_>>(),
            self.sightings.open_for_writing
        );
        for (item, why) in self.pending_items(DUMPED_MAX) {
            let _ = write!(text, "\npending {item:?}: {}", why.words());
        }
        // Writing to a String cannot fail.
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
