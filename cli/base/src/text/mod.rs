//! Text that people read and write.

pub mod duration;
pub mod output;
pub mod question;
pub mod subject;
pub mod suggest;
pub mod text_input;
pub mod time_text;
pub mod unified_diff;
pub mod words;
