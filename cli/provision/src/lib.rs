//! What makes a site survive its server: [`service`] gives its services standbys, and [`host`] brings the whole setup of
//! a host to another one.

pub mod folder_tokens;
pub mod host;
mod installed_folder;
pub mod service;
