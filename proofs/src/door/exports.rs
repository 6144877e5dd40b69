//! What the WebAssembly file exports. An instance serves one request: `reserve`, write the request there, `answer`.
//! After a trap, `lacking` and `last_words` say why.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard};

static REQUEST: Mutex<Vec<u8>> = Mutex::new(Vec::new());
static LAST_WORDS: AtomicU64 = AtomicU64::new(0);
static LACKING: AtomicUsize = AtomicUsize::new(0);

/// The usual allocator, which notes the size that it could not give.
struct Noting;

#[global_allocator]
static ALLOCATOR: Noting = Noting;

fn noted(given: *mut u8, size: usize) -> *mut u8 {
    if given.is_null() {
        LACKING.store(size, Relaxed);
    }
    given
}

// SAFETY: every call goes to `System` unchanged.
unsafe impl GlobalAlloc for Noting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        noted(unsafe { System.alloc(layout) }, layout.size())
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        noted(unsafe { System.alloc_zeroed(layout) }, layout.size())
    }

    unsafe fn realloc(&self, old: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        noted(unsafe { System.realloc(old, layout, size) }, size)
    }

    unsafe fn dealloc(&self, old: *mut u8, layout: Layout) {
        unsafe { System.dealloc(old, layout) }
    }
}

fn request() -> MutexGuard<'static, Vec<u8>> {
    REQUEST.lock().expect("there is one thread")
}

/// The address in the upper half, and the size in the lower.
fn span(bytes: Vec<u8>) -> u64 {
    let kept = bytes.leak();
    (kept.as_ptr() as u64) << 32 | kept.len() as u64
}

#[unsafe(no_mangle)]
extern "C" fn reserve(size: usize) -> *mut u8 {
    let mut request = request();
    *request = vec![0; size];
    request.as_mut_ptr()
}

#[unsafe(no_mangle)]
extern "C" fn answer() -> u64 {
    std::panic::set_hook(Box::new(|panic| LAST_WORDS.store(span(panic.to_string().into()), Relaxed)));
    span(super::answer(&request()))
}

#[unsafe(no_mangle)]
extern "C" fn lacking() -> usize {
    LACKING.load(Relaxed)
}

#[unsafe(no_mangle)]
extern "C" fn last_words() -> u64 {
    LAST_WORDS.load(Relaxed)
}
