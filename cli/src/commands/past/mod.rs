//! Commands that read the exact past: `diff`, `export`, `log`, and `ls`, `stat` and `get` with `--at`.

pub(crate) mod diff;
mod difference;
pub(crate) mod export;
pub(crate) mod log;
mod look;
mod rights;
mod view;

pub(crate) use self::log::{LogArguments, log};
pub(crate) use diff::{DiffArguments, diff};
pub(crate) use export::{ExportArguments, export};
pub(crate) use look::{PastFile, list_at, stat_at};
