//! `pickbox mirror`: keeps a directory on this host equal to a directory of a cluster.

pub(crate) use pickbox_mirror::{MirrorArguments, run};
