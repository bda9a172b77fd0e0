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
mod moments;
mod review;
mod subject;

pub(super) use self::bars::StartBars;
pub(super) use self::review::ServiceReview;
