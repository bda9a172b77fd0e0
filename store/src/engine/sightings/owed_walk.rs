//! A walk of the whole folder that something waits for.

/// The progress of such a walk. A walk that began before the request does not count: it may have passed a directory
/// before the change that it is meant to find.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::engine) enum Walk {
    /// No walk is owed.
    #[default]
    Done,
    /// A walk was asked for, and none has begun since.
    Asked,
    /// A walk has begun since the request. Its end settles the debt.
    Started,
}

impl Walk {
    /// The watcher has begun a walk of the whole folder.
    pub(in crate::engine) fn started(&mut self) {
        if *self == Self::Asked {
            *self = Self::Started;
        }
    }

    /// The watcher has ended a walk. In the state `Asked`, that was one from before the request.
    pub(in crate::engine) fn ended(&mut self) {
        if *self == Self::Started {
            *self = Self::Done;
        }
    }
}
