//! `pickbox setup`: installs a node or a mirror as a service.

pub(crate) use pickbox_setup::{SetupArguments, run};
