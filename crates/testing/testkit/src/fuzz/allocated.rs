//! An allocator that counts the bytes each thread holds, so that a test can bound the memory that a
//! decoder takes. Every call goes unchanged to the system's allocator.

#![allow(unsafe_code)] // `GlobalAlloc` is an unsafe trait.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

/// A crate whose tests call [`super::Decoder::check`] declares it once as its
/// `#[global_allocator]`.
pub struct CountingAllocator;

thread_local! {
    /// Bytes allocated on this thread minus bytes freed on it. Negative after it freed memory that
    /// other threads allocated.
    static LIVE: Cell<isize> = const { Cell::new(0) };
    static PEAK: Cell<isize> = const { Cell::new(0) };
}

fn allocated(bytes: usize) {
    // Fails while the thread ends, when its counters are gone.
    let _ = LIVE.try_with(|live| {
        live.set(live.get().wrapping_add(bytes as isize));
        let _ = PEAK.try_with(|peak| peak.set(peak.get().max(live.get())));
    });
}

fn freed(bytes: usize) {
    let _ = LIVE.try_with(|live| live.set(live.get().wrapping_sub(bytes as isize)));
}

// SAFETY: every call goes to the system's allocator with the same arguments, and its result is
// returned unchanged.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        allocated(layout.size());
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        allocated(layout.size());
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        freed(layout.size());
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // The old and the new block can exist at the same time.
        allocated(size);
        freed(layout.size());
        unsafe { System.realloc(pointer, layout, size) }
    }
}

/// Runs `work`. Returns its result, and by how many bytes this thread's memory grew at most
/// meanwhile.
///
/// # Panics
/// When [`CountingAllocator`] is not this program's allocator: every bound would hold.
pub fn peak_of<T>(work: impl FnOnce() -> T) -> (T, usize) {
    let before = LIVE.get();
    PEAK.set(before);
    let probe = std::hint::black_box(Box::new(0_u8));
    assert!(
        PEAK.get() > before,
        "declare billing_testkit::fuzz::CountingAllocator as the #[global_allocator] of this crate's tests"
    );
    drop(probe);
    PEAK.set(before);
    let done = work();
    (
        done,
        usize::try_from(PEAK.get().wrapping_sub(before)).unwrap_or(0),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn the_peak_counts_and_not_the_bytes_that_are_left() {
        let (kept, peak) = peak_of(|| {
            drop(vec![1_u8; 100_000]);
            vec![2_u8; 1_000]
        });
        assert_eq!(kept.len(), 1_000);
        assert!((100_000..101_000).contains(&peak), "{peak}");
        let ((), nothing) = peak_of(|| drop(kept));
        assert_eq!(nothing, 0);
    }
}
