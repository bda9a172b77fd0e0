//! Reads and describes former states of files: the exact past, and the list of displaced versions.

pub(crate) mod difference;
pub(crate) mod look;
pub(crate) mod pieces;
mod rights;
pub(crate) mod times;
pub(crate) mod tree;
pub(crate) mod versions;
pub(crate) mod view;
