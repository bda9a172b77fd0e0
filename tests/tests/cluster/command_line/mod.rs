//! The commands, as the documents print them: `docs/reference/command-line.md`.

mod advice;
mod documents;
mod entry_points;
mod examples;
mod flags;
mod output_files;
mod several_folders;
mod standpoint;
