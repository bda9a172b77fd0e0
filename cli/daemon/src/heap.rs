//! Keeps glibc from handing the buffers of a transfer back to the kernel between two pieces.
//!
//! It shrinks a heap when more than twice the largest block that it has unmapped so far is free (mallopt(3),
//! `M_MMAP_THRESHOLD`). With pieces of 1 MiB that happens every few pieces, and the page faults for the next ones cost
//! a seventh of a transfer's CPU time. mallopt(3) itself would need `unsafe`.

/// Twice this is what the pieces under way to two peers take.
const BLOCK_BYTES: usize = 4 * 1024 * 1024;

/// Allocates and frees one large block, whose pages are never touched.
pub(super) fn raise_trim_threshold() {
    drop(std::hint::black_box(Vec::<u8>::with_capacity(BLOCK_BYTES)));
}
