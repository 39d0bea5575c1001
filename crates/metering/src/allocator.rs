//! Counts what each thread allocates. Threads share nothing for it.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;

thread_local! {
    static BALANCE: Cell<isize> = const { Cell::new(0) };
    /// The size of the largest block that has been enlarged since the guard began. It is likely to double again.
    pub(crate) static GROWING: Cell<usize> = const { Cell::new(0) };
}

/// Bytes that this thread has allocated, less those that it has freed. Only differences have a meaning.
#[cfg_attr(not(debug_assertions), inline)]
pub fn balance() -> isize {
    BALANCE.get()
}

// Inlined into an unoptimised crate, the hot functions of this one would be slow.
#[cfg_attr(not(debug_assertions), inline)]
fn count(bytes: isize) {
    BALANCE.set(BALANCE.get().wrapping_add(bytes));
}

#[cfg_attr(not(debug_assertions), inline)]
fn count_resize(old: usize, new: usize) {
    count(new as isize - old as isize);
    if new > old {
        GROWING.set(GROWING.get().max(new));
    }
}

/// Another allocator, with a [`balance`] for each thread.
pub struct Counting<A>(pub A);

#[allow(unsafe_code)]
// SAFETY: each call is passed on unchanged. Counting neither allocates nor panics.
unsafe impl<A: GlobalAlloc> GlobalAlloc for Counting<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as isize);
        unsafe { self.0.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as isize);
        unsafe { self.0.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count_resize(layout.size(), size);
        unsafe { self.0.realloc(block, layout, size) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        count(-(layout.size() as isize));
        unsafe { self.0.dealloc(block, layout) }
    }
}
