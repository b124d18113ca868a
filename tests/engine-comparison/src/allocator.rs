//! The node's allocator (mimalloc) with an optional count of live bytes.
//!
//! Counting costs more than allocating, so it is off during timing. The remaining overhead is one
//! load and a predictable branch.

use std::{
    alloc::{GlobalAlloc, Layout},
    sync::atomic::{AtomicBool, AtomicIsize, Ordering::Relaxed},
};

use mimalloc::MiMalloc;

#[global_allocator]
static COUNTING: CountingAllocator = CountingAllocator;

static ENABLED: AtomicBool = AtomicBool::new(false);
static LIVE_BYTES: AtomicIsize = AtomicIsize::new(0);

struct CountingAllocator;

// SAFETY: every call is forwarded unchanged, and counting does not touch the memory.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size().cast_signed());
        unsafe { MiMalloc.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size().cast_signed());
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, ptr: *mut u8, layout: Layout) {
        count(-layout.size().cast_signed());
        unsafe { MiMalloc.dealloc(ptr, layout) }
    }

    unsafe fn realloc(&self, ptr: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size.cast_signed() - layout.size().cast_signed());
        unsafe { MiMalloc.realloc(ptr, layout, size) }
    }
}

fn count(bytes: isize) {
    if ENABLED.load(Relaxed) {
        LIVE_BYTES.fetch_add(bytes, Relaxed);
    }
}

/// Calls `build` and returns its result with the net number of bytes that it allocated.
pub(crate) fn measure_retained<T>(build: impl FnOnce() -> T) -> (T, isize) {
    LIVE_BYTES.store(0, Relaxed);
    ENABLED.store(true, Relaxed);
    let value = build();
    ENABLED.store(false, Relaxed);
    (value, LIVE_BYTES.load(Relaxed))
}
