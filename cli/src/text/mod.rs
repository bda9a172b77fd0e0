//! Text that people read and write.

pub(crate) mod duration;
pub(crate) mod output;
pub(crate) mod question;
pub(crate) mod text_input;
pub(crate) mod time_text;
