//! The engine's time. It is set from outside once for each turn of the loop, so that tests and the simulator control
//! it.

/// The time between two ticks, which is also the longest sleep of an engine that waits for time.
pub(super) const TICK_MS: u64 = 100;

/// Times in milliseconds since the start of this run.
#[derive(Debug, Default)]
pub(super) struct Clock {
    pub(super) now_ms: u64,
    /// The current time in microseconds.
    pub(super) now_us: u64,
    /// The earliest time of the next *tick*, in which all parts do their timed work.
    pub(super) next_tick_ms: u64,
    /// How many milliseconds a test has this node's clock ahead.
    #[cfg(test)]
    pub(super) ahead: i64,
}
