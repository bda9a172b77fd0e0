//! Bank transfers in SQLite databases on real daemons.
//!
//! [`drawn`] draws the uses of a database and the faults from a seed. In [`steady`], one writer commits without a pause.

mod accounts;
pub mod drawn;
mod readers;
mod shell;
pub mod steady;

pub use self::shell::SqliteShell;
