//! Returns 26 MiB of unused lookup tables to the operating system (decision 0003).
//!
//! openraft always creates `base2histogram` histograms of the default width, whose table takes 2 KB. On first use that
//! crate fills static tables for all 16 widths. It does not expose their addresses, so a pass-through allocator notes them.
//!
//! Invariant: this program creates no histogram of another width. `clippy.toml` bans the constructors, and both crates
//! are pinned. A library cannot promise that for its users, which is why this module belongs to the binary.

#![expect(unsafe_code, reason = "GlobalAlloc and madvise have no safe interface")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use base2histogram::{Histogram, LogScale, LogScaleConfig};
use rustix::mm::{Advice, madvise};

/// Smaller allocations are never looked at.
const TABLE_SIZE_MIN: usize = 64 << 10;

/// Live allocations by address and size.
type Blocks = [Option<(*mut u8, usize)>; LogScaleConfig::MAX_WIDTH];

thread_local! {
    /// `Some` during [`record`]. Constant and without a destructor, so access neither allocates nor panics.
    static RECORDED: Cell<Option<Blocks>> = const { Cell::new(None) };
}

#[global_allocator]
static ALLOCATOR: RecordingAllocator = RecordingAllocator;

/// Builds the tables and drops the pages of the large ones. Does nothing if they were built before.
pub(crate) fn release_unused() {
    let blocks = record(|| drop(Histogram::<()>::new()));
    let page_size = rustix::param::page_size();
    for (start, size) in blocks.into_iter().flatten().filter(|(_, size)| is_unused_table(*size)) {
        let skipped = start.addr().next_multiple_of(page_size) - start.addr();
        let length = size.saturating_sub(skipped) / page_size * page_size;
        let pages = start.wrapping_add(skipped).cast();
        // SAFETY: The pages lie wholly inside a live `Vec<u64>` buffer, and dropping them equals writing zeros, which are
        // valid values. No reference into the buffer exists, and by the module's invariant it is never accessed again.
        // If a call fails, the pages only stay resident.
        unsafe {
            // Otherwise the kernel may fill the hole again to form a huge page.
            let _ = madvise(pages, length, Advice::LinuxNoHugepage);
            let _ = madvise(pages, length, Advice::LinuxDontNeed);
        }
    }
}

fn is_unused_table(size: usize) -> bool {
    (LogScale::DEFAULT_WIDTH + 1..=LogScaleConfig::MAX_WIDTH)
        .any(|width| LogScaleConfig::new(width).buckets() * size_of::<u64>() == size)
}

/// The large allocations that `work` makes on this thread; none if it also frees or resizes one.
fn record(work: impl FnOnce()) -> Blocks {
    RECORDED.set(Some(Blocks::default()));
    work();
    RECORDED.take().unwrap_or_default()
}

#[cold]
fn note(start: *mut u8, size: usize) {
    if let Some(mut blocks) = RECORDED.get()
        && let Some(free) = blocks.iter_mut().find(|block| block.is_none())
    {
        *free = (!start.is_null()).then_some((start, size));
        RECORDED.set(Some(blocks));
    }
}

fn cancel_recording_if_large(layout: Layout) {
    if layout.size() >= TABLE_SIZE_MIN {
        RECORDED.set(None);
    }
}

struct RecordingAllocator;

// SAFETY: Every method passes its arguments to `System` and returns the result unchanged.
unsafe impl GlobalAlloc for RecordingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let start = unsafe { System.alloc(layout) };
        if layout.size() >= TABLE_SIZE_MIN {
            note(start, layout.size());
        }
        start
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, start: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        cancel_recording_if_large(layout);
        unsafe { System.realloc(start, layout, new_size) }
    }

    unsafe fn dealloc(&self, start: *mut u8, layout: Layout) {
        cancel_recording_if_large(layout);
        unsafe { System.dealloc(start, layout) }
    }
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;

    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "only the default width is read")]
    fn the_table_in_use_stays_intact() {
        release_unused();
        assert_eq!(LogScale::get(LogScale::DEFAULT_WIDTH), &LogScale::default());
    }

    #[test]
    fn freed_or_resized_blocks_are_not_reported() {
        let large = || black_box(vec![1_u8; TABLE_SIZE_MIN]);
        let mut kept = Vec::new();
        let blocks = record(|| kept = large());
        assert_eq!(blocks[..2], [Some((kept.as_mut_ptr(), TABLE_SIZE_MIN)), None]);
        assert_eq!(record(|| drop(large())), Blocks::default());
        let mut grown = Vec::new();
        let blocks = record(|| {
            grown = large();
            grown.push(1);
        });
        black_box(grown);
        assert_eq!(blocks, Blocks::default());
    }

    /// On an upgrade, check the module's invariant against the new sources before changing this test.
    #[test]
    fn the_invariant_was_checked_for_the_locked_versions() {
        let lock = include_str!("../../Cargo.lock");
        assert!(lock.contains("name = \"base2histogram\"\nversion = \"0.2.4\""));
        assert!(lock.contains("name = \"openraft\"\nversion = \"0.10.0-alpha.37\""));
        assert_eq!(lock.matches(" \"base2histogram\",").count(), 2, "kontiki and openraft");
    }
}
