//! Code that the tests of several pages share.

pub(crate) mod hang;
pub(crate) mod scripts;
pub(crate) mod two_folders;
