//! Gives the directory of a service all changes of a restore or undo, or none.
//!
//! `review` decides that before anything changes, in the same way for a dry run. It asks `contents` whether the old
//! versions can be read, and `moments` for other moments if not. `bars` keeps the service from starting while the
//! transactions are sent, and takes them back if one fails. `subject` has the words for the admin. `cuts` finds the
//! cut that a time means, also for `export`.

mod bars;
mod contents;
pub(crate) mod cuts;
mod ignored;
mod later_writes;
mod moments;
mod review;
mod scope;
mod subject;

pub(super) use self::bars::StartBars;
pub(crate) use self::bars::await_unlocked;
pub(crate) use self::later_writes::LaterWrites;
pub(super) use self::review::ServiceReview;
pub(crate) use self::scope::{DataDirectory, ServiceScope};
pub(super) use self::subject::SubjectService;
