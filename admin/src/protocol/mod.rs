//! The line protocol: requests, replies and refusals, and the trait through which they reach the node.

pub(crate) mod answer;
pub(crate) mod arguments;
pub(crate) mod command;
pub mod conflicts;
pub(crate) mod content_hash;
pub mod engine_request;
pub mod forward;
pub mod holds;
mod hooks;
pub mod join_tokens;
pub mod members;
pub mod mirrors;
pub mod node;
#[doc(hidden)]
pub mod probe;
pub(crate) mod refusal;
pub mod rules;
pub mod services;
