//! The settings of a daemon: its flags, its configuration file, and the files that hold its secrets.

pub mod addresses;
pub(crate) mod bulk_rate;
pub mod config;
pub(crate) mod history_size;
pub mod options;
pub mod sandbox_mode;
pub mod secret_file;
pub mod system_paths;
pub mod witness_options;
