//! A walk of the whole folder that something waits for.

/// How far it is. A walk that began before it was asked for does not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::engine) enum Walk {
    #[default]
    Done,
    Asked,
    Started,
}

impl Walk {
    pub(in crate::engine) fn started(&mut self) {
        if *self == Self::Asked {
            *self = Self::Started;
        }
    }

    pub(in crate::engine) fn ended(&mut self) {
        if *self == Self::Started {
            *self = Self::Done;
        }
    }
}
