//! Text that people read and write.

pub(crate) mod duration;
pub(crate) mod output;
pub(crate) mod question;
pub(crate) mod suggest;
pub(crate) mod text_input;
pub(crate) mod time_text;
pub(crate) mod unified_diff;
pub(crate) mod words;
