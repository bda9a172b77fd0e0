//! The code that several commands have in common. It imports none of them.

pub(crate) mod disk_check;
pub(crate) mod file_requests;
pub(crate) mod folder_failure;
pub(crate) mod followed_path;
pub(crate) mod history;
pub(crate) mod holds;
pub(crate) mod local_files;
pub(crate) mod locked_command;
pub(crate) mod lost_writes;
pub(crate) mod path_reports;
pub(crate) mod pause_state;
pub(crate) mod request_word;
pub(crate) mod revert;
pub(crate) mod waiting;
pub(crate) mod witness;
