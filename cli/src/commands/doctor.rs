//! `pickbox doctor`: checks this host for problems.

pub(crate) use pickbox_setup::doctor::{DoctorArguments, run};
