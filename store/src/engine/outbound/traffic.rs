//! Statistics and limits of what each path adds to the log.
//!
//! | file | job |
//! |---|---|
//! | `pace` | limits how often a path may change, so that programs on two hosts cannot answer each other at full speed |
//! | `busiest` | finds the paths with the most replicated bytes, for the status |
//! | `appenders` | finds files to which several hosts keep appending, for a notice |

mod appenders;
pub(in crate::engine) mod busiest;
pub(in crate::engine) mod pace;

/// The busiest paths, the budget of each path, and the files that several hosts append to.
#[derive(Debug, Default)]
pub(in crate::engine) struct Traffic {
    appenders: appenders::Appenders,
    pub(in crate::engine) pace: pace::Pace,
    pub(in crate::engine) busiest: busiest::Busiest,
}
