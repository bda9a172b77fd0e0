//! The two ends of the bounded channels between the consensus thread and the log writer.
//!
//! They are crossbeam channels behind traits, so that tests can run both sides under a scheduler
//! that tries all orders in which the two threads can meet (`handoff/check.rs`).

use std::time::Duration;

use crossbeam_channel::{
    Receiver, RecvError, RecvTimeoutError, SendError, Sender, TryRecvError, TrySendError,
};

/// The sending end.
pub trait Inlet<T> {
    /// Sends an item; waits while the channel is full.
    ///
    /// # Errors
    /// When the other end is gone. Returns the item.
    fn send(&self, item: T) -> Result<(), SendError<T>>;

    /// Sends an item if there is room.
    ///
    /// # Errors
    /// When the channel is full or the other end is gone. Returns the item.
    fn try_send(&self, item: T) -> Result<(), TrySendError<T>>;

    /// Whether the channel is full.
    fn is_full(&self) -> bool;
}

/// The receiving end; items arrive in order.
pub trait Outlet<T> {
    /// Receives the next item; waits while there is none.
    ///
    /// # Errors
    /// When the channel is empty and the other end is gone.
    fn recv(&self) -> Result<T, RecvError>;

    /// Receives the next item; waits at most for `timeout`.
    ///
    /// # Errors
    /// When no item came in time, or the channel is empty and the other end is gone.
    fn recv_timeout(&self, timeout: Duration) -> Result<T, RecvTimeoutError>;

    /// Receives the next item if there is one.
    ///
    /// # Errors
    /// When there is none.
    fn try_recv(&self) -> Result<T, TryRecvError>;

    /// Whether the channel is empty.
    fn is_empty(&self) -> bool;
}

impl<T> Inlet<T> for Sender<T> {
    fn send(&self, item: T) -> Result<(), SendError<T>> {
        self.send(item)
    }

    fn try_send(&self, item: T) -> Result<(), TrySendError<T>> {
        self.try_send(item)
    }

    fn is_full(&self) -> bool {
        self.is_full()
    }
}

impl<T> Outlet<T> for Receiver<T> {
    fn recv(&self) -> Result<T, RecvError> {
        // A wait for one channel alone spins and yields first, on a core that other threads need.
        crossbeam_channel::select_biased! {
            recv(self) -> item => item,
            recv(crossbeam_channel::never::<T>()) -> item => item,
        }
    }

    fn recv_timeout(&self, timeout: Duration) -> Result<T, RecvTimeoutError> {
        self.recv_timeout(timeout)
    }

    fn try_recv(&self) -> Result<T, TryRecvError> {
        self.try_recv()
    }

    fn is_empty(&self) -> bool {
        self.is_empty()
    }
}

#[cfg(test)]
mod check;
