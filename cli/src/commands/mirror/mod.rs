//! `pickbox mirror`: keeps a directory equal to a directory of a cluster.

mod local;
mod shared;
