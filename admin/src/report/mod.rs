//! Reports about a node and its cluster, as text and as JSON.

pub mod doubt;
mod escaping;
pub mod history;
pub mod hooks;
mod member_number;
pub mod mirrors;
pub mod node_report;
pub mod problems;
pub mod service_briefs;
mod service_data;
pub mod service_words;
pub mod serving;
pub mod status;
pub mod transfers;
mod unservable;
pub(crate) mod upgrade;
pub mod verdict;
pub mod why;
pub mod witness;
mod writers;
