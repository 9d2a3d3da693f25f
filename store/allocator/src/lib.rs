//! jemalloc for binaries that serve, and for the simulator, which it makes faster: Rust code of a binary that names this
//! crate allocates with it.
//!
//! glibc's allocator keeps what was freed in the arenas of many threads; jemalloc gives it back by itself. It does
//! not take the place of `malloc`: RocksDB keeps glibc's, since libfaketime and a jemalloc called `malloc` wait for
//! each other for ever when a process starts, and the chaos suite moves clocks by libfaketime.
//! A crate of its own, so that the tests, which do not name it, are without.

use std::ptr::null_mut;

use tikv_jemalloc_sys::mallctl;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Lets a background thread give unused memory back to the system. Call it in a process that serves, after
/// everything that needs a single thread. Returns whether the allocator agreed; nothing depends on it.
#[allow(unsafe_code)] // the safe wrapper, tikv-jemalloc-ctl, needs the unmaintained crate paste
pub fn purge_in_background() -> bool {
    let (name, mut enabled) = (c"background_thread".as_ptr(), true);
    // SAFETY: the name ends with a NUL, the setting is a C `bool`, and null pointers ask for no old value.
    unsafe { mallctl(name, null_mut(), null_mut(), (&raw mut enabled).cast(), size_of::<bool>()) == 0 }
}
