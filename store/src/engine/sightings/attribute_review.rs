//! Attributes that may have changed twice within one tick of the file system's clock.
//!
//! The change time does not show the second change; only its event does. Events are lost when the queue overflows, in a
//! directory without a watch, and while the daemon is down. So a walk of the whole folder reads the attributes of
//! everything that has changed since the walk before it began.

use pickbox_types::stat::Stat;
use pickbox_types::time::Time;

/// The longest tick of a file system's clock.
const TICK_SECS: i64 = 2;

/// Which attributes the current walk reads although the change time is known.
#[derive(Debug, Default)]
pub(in crate::engine) struct AttributeReview {
    /// Attributes with earlier change times were read after their tick. At a start, it is shortly before the former run
    /// last wrote its rows. It is `None` if there was no such run: each file is new then, and has its attributes read
    /// anyway.
    since: Option<Time>,
    /// When the current walk began.
    walk_began: Option<Time>,
}

impl AttributeReview {
    /// Creates a review whose first walk covers what has changed since `since`.
    pub(in crate::engine) fn new(since: Option<Time>) -> Self {
        Self { since, walk_began: None }
    }

    pub(in crate::engine) fn walk_started(&mut self, now: Time) {
        self.walk_began = Some(now);
    }

    /// Moves the limit for the next walk. Call it only at the end of a walk of the whole folder, or files outside the
    /// walk would be missed. It is also called if that walk could not list some directory. A change there that hides
    /// behind a known change time is then not looked for again.
    pub(in crate::engine) fn walk_done(&mut self) {
        if let Some(began) = self.walk_began.take() {
            // A file that changed in the tick before the walk began may have been read between two changes.
            self.since = Some(Time { secs: began.secs.saturating_sub(TICK_SECS), ..began });
        }
    }

    /// Whether a walk of the whole folder is under way, and has to read the attributes of this file. Outside such a
    /// walk the events tell of each change, and for a file with an older change time the read would be wasted.
    pub(super) fn covers(&self, stat: &Stat) -> bool {
        self.walk_began.is_some() && self.since.is_some_and(|since| stat.ctime >= since)
    }
}
