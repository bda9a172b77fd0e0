//! Requests about the exact past and its snapshots. `docs/internals/protocol.md` describes them.
//!
//! | request | answer |
//! |---|---|
//! | `MOMENT [index N\|time MS\|snapshot NAME]` | the index of a moment |
//! | `TREE path N self\|entries\|all [after PATH] [trees]` | a page of the tree at index N |
//! | `CHANGES path [node NAME] [since N] [until N] [newest-first] [after KEY] [notes\|times\|jobs] [trees]` | a page of changes |
//! | `CONTENT sha256 size offset` | `OK n`, a newline and n bytes |
//! | `CONTENT sha256 forgotten` | `true` or `false` |
//! | `SNAPSHOT FORGOTTEN` | the snapshots that have lost contents |
//! | `SNAPSHOT LIST`, `CREATE name [copy]`, `DELETE name`, `SCHEDULE [hourly N] [daily N]` | the list, or `OK index N` |

mod json;
mod lines;

pub(crate) use json::SnapshotsReport;
pub(super) use json::{AttributesReport, ChangesReport, TreeReport};
pub use json::{ChangeReport, OwnerReport, SnapshotList, StateReport};
pub(super) use lines::{arguments, parse, word};
