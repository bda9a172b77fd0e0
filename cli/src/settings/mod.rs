//! The settings of a daemon: its flags, its configuration file, and the files that hold its secrets.

pub(crate) mod addresses;
pub(crate) mod bulk_rate;
pub mod config;
pub(crate) mod history_size;
pub mod options;
pub(crate) mod sandbox_mode;
pub(crate) mod secret_file;
pub(crate) mod system_paths;
