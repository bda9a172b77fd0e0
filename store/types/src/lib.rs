//! The vocabulary of Pickbox: the values that its crates exchange, and pure decisions about them.
//!
//! There is no I/O and no clock here. `watch` and `admin` exchange these values with `store`, so
//! they need not depend on it.
//!
//! # Central ideas
//!
//! - **A file is not its name.** The log gives each file, directory and symlink a [`record::FileId`]
//!   that stays the same over renames and edits. Its [`record::Record`] holds the name, the hash of
//!   the content, the attributes and the version.
//! - **The log decides.** A node proposes an [`op::Change`]. Every node applies it in the same order
//!   and comes to the same [`op::Outcome`].
//! - **One comparison.** [`reconcile::reconcile`] compares what the log says, what this node last had
//!   in common with the log, and what is on the disk. Its answer is the next step.
//!
//! # The way of an edit
//!
//! 1. The watcher reports an [`observation::Sighting`]: a [`stat::Stat`], and the bytes of a small file.
//! 2. The store calls `reconcile`, which answers [`reconcile::Decision::Propose`].
//! 3. The store proposes an [`op::Op::Replace`] to the log.
//! 4. Every node applies it. The `Record` gets a new version, and the old one becomes a
//!    [`history_rows::HistoryRow`].
//! 5. On the other nodes `reconcile` answers [`reconcile::Decision::Place`], and the store writes the
//!    file.
//!
//! # Where to begin
//!
//! Read [`reconcile`], then [`record`], [`op`] and [`observation`]. [`requests`] has what clients
//! ask of the store. [`breaker`] and [`data_loss`] decide when mass deletions are held.

pub mod access_list;
pub mod advice;
pub mod alarm;
pub mod alert_board;
pub mod block_tree;
pub mod brake;
pub mod breaker;
pub mod bytes;
pub mod content_id;
pub mod counters;
pub mod cut_part;
pub mod cuts;
pub mod data_loss;
pub mod digest;
pub mod directory_time;
pub mod files;
pub mod forget;
mod git_bytes;
pub mod git_index;
pub mod hasher;
pub mod history_rows;
pub mod history_status;
pub mod hook_roster;
pub mod hook_status;
pub mod ignored;
pub mod interim;
pub mod json_path;
pub mod kept_cuts;
pub mod level;
pub mod links;
pub mod locks;
pub mod mirror_contact;
pub mod mirror_status;
pub mod mirrors;
pub mod moment_scope;
pub mod name;
pub mod node_status;
pub mod observation;
pub mod once;
pub mod op;
pub mod owner;
pub mod past;
pub mod pattern;
pub mod problem_kind;
pub mod reconcile;
pub mod record;
pub mod reftable;
pub mod requests;
pub mod restoring;
pub mod rules;
pub mod scrub;
pub mod series;
pub mod service_lag;
pub mod services;
pub mod sessions;
mod short_bytes;
pub mod snapshots;
pub mod sqlite;
pub mod stat;
pub mod status;
pub mod thinning;
pub mod time;
pub mod transfers;
pub mod turnover;
pub mod unreleased;
pub mod why;
pub mod writers;
pub mod xattr;
pub mod zones;
