//! Syncs the files of a batch side by side. One after the other, each would wait for a flush of the disk of its own.
//! `syncfs` would wait for whatever other programs have written too.

use std::thread;

use crate::contents::machine::PullFailure;
use crate::contents::staging::Partial;

/// Threads that sync at a time, with the caller's.
const THREADS_MAX: usize = 6;

/// The result for each file, in order.
pub(super) fn sync_all(partials: &[&Partial]) -> Vec<Result<(), PullFailure>> {
    #[cfg(test)]
    crate::contents::costs::synced(partials.len());
    if partials.len() > 1 {
        // Then the first commit of the file system's journal covers them all.
        for partial in partials {
            partial.start_sync();
        }
    }
    let sync = |part: &[&Partial]| part.iter().map(|partial| partial.sync()).collect::<Vec<_>>();
    let mut parts = partials.chunks(partials.len().div_ceil(THREADS_MAX).max(1));
    let own = parts.next().unwrap_or_default();
    thread::scope(|scope| {
        let start = |part| (part, thread::Builder::new().spawn_scoped(scope, move || sync(part)));
        let others: Vec<_> = parts.map(start).collect();
        let mut results = sync(own);
        for (part, thread) in others {
            // Without a further thread, this one does the work.
            results.extend(thread.ok().and_then(|it| it.join().ok()).unwrap_or_else(|| sync(part)));
        }
        results
    })
}
