//! Workers on real files, connected by channels instead of sockets. One thread runs all of them.

mod costs;
mod cuts;
mod databases;
mod deltas;
mod faults;
mod patches;
mod rig;
mod scrubs;
mod snapshots;
mod whole_contents;
