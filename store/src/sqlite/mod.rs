//! Takes versions of SQLite databases that programs are using, and places versions under them.
//!
//! [`pickbox_types::sqlite::state`] says what may be done in each state, and `files` finds the state. `copy` takes a
//! version, as a file or as a `view`, and `journal_gate` holds up a writer that leaves no time for that. `paused` does
//! the same for a cut, and both apply a log with `wal_fold`. [`placing`] is
//! the way in for members and mirrors: it has the file `held` for a rename, or makes a `comparison` and writes the
//! changed pages under an `exclusive` lock, with a `journal`.

mod comparison;
pub(crate) mod copy;
mod exclusive;
pub mod files;
pub mod held;
mod journal;
pub(crate) mod journal_gate;
pub(crate) mod marker;
pub(crate) mod paused;
pub mod placing;
pub(crate) mod view;
mod wal_fold;
pub mod writing;

pub use pickbox_types::sqlite::{DatabaseHeader, HEADER_BYTES, SideFile};
