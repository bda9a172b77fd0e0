//! Small things that the replicated log, the folder and the commands all need.
//!
//! This crate depends on no other crate of Pickbox, and knows nothing of consensus or of files.

pub mod clock;
pub mod histogram;
pub mod host_name;
pub mod terminal;
