//! Switches the bugs of `sim/planted` on and off.
//!
//! Nothing in the repository depends on this crate. `cargo xtask plant` adds it to the crates of its
//! copy, and writes [`is_on!`] for each `$bug`.

#![allow(
    clippy::disallowed_macros,
    reason = "native: a test switches a bug on for its own thread"
)]

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};

#[doc(hidden)]
pub use types::fnv1a;

const ACTIVE: u64 = 1;
const REACHED: u64 = 2;
const FLAGS: u64 = ACTIVE | REACHED;

/// A hash table with linear probing. An entry is the hash of a bug's name, with flags in its lowest bits.
static BUGS: [AtomicU64; 1024] = [const { AtomicU64::new(0) }; _];

thread_local! {
    /// The hash of the bug that is on in this thread alone.
    static IN_THREAD: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Whether this bug is switched on.
#[macro_export]
macro_rules! is_on {
    ($name:literal) => {
        $crate::is_active(const { $crate::fnv1a($name) })
    };
}

/// Switches these bugs on, and all others off, for the whole process.
pub fn activate(names: &[&str]) {
    for bug in &BUGS {
        bug.fetch_and(!FLAGS, Ordering::Relaxed);
    }
    for hash in names.iter().map(|name| fnv1a(name)) {
        entry(hash).store(hash & !FLAGS | ACTIVE, Ordering::Relaxed);
    }
}

/// Runs `test` with a bug that is on for the calling thread alone, so that other tests can run beside
/// it. A simulated world runs in one thread.
pub fn with<T>(name: &str, test: impl FnOnce() -> T) -> T {
    IN_THREAD.set(Some(fnv1a(name)));
    let result = test();
    IN_THREAD.set(None);
    result
}

/// Whether `test` panics [`with`] this bug.
pub fn fails_with(name: &str, test: impl FnOnce()) -> bool {
    let test = std::panic::AssertUnwindSafe(test);
    with(name, || std::panic::catch_unwind(test).is_err())
}

/// Whether the code has asked for this bug since the last call of [`activate`].
#[must_use]
pub fn was_reached(name: &str) -> bool {
    entry(fnv1a(name)).load(Ordering::Relaxed) & REACHED != 0
}

#[doc(hidden)]
#[must_use]
pub fn is_active(hash: u64) -> bool {
    let entry = entry(hash);
    let state = entry.load(Ordering::Relaxed);
    if state & REACHED == 0 {
        let reached = hash & !FLAGS | state & ACTIVE | REACHED;
        // If another thread has changed the entry, the next call notes it.
        let _ = entry.compare_exchange(state, reached, Ordering::Relaxed, Ordering::Relaxed);
    }
    state & !REACHED == hash & !FLAGS | ACTIVE || IN_THREAD.get() == Some(hash)
}

/// The entry of a bug, or the empty one where it belongs.
fn entry(hash: u64) -> &'static AtomicU64 {
    let mut place = hash as usize % BUGS.len();
    while ![0, hash & !FLAGS].contains(&(BUGS[place].load(Ordering::Relaxed) & !FLAGS)) {
        place = (place + 1) % BUGS.len();
    }
    &BUGS[place]
}
