//! Known bugs that are planted on purpose, to check that the tests find them.
//!
//! `if mutant!("STO-01") { wrong } else { right }` compiles to `right` in a normal build. With the
//! cargo feature `mutants`, [`activate`] switches on one bug at a time. A second place with the
//! same bug gets a suffix (`STO-01/b`).

#[cfg(feature = "mutants")]
mod alive {
    use std::cell::Cell;
    use std::sync::atomic::{AtomicU64, Ordering};

    const ACTIVE: u64 = 1;
    const REACHED: u64 = 2;
    const FLAGS: u64 = ACTIVE | REACHED;

    /// A hash table with linear probing. An entry is a bug's hash, with flags in its lowest bits.
    static BUGS: [AtomicU64; 1024] = [const { AtomicU64::new(0) }; 1024];

    thread_local! {
        /// The hash of the bug that is on in this thread alone.
        static IN_THREAD: Cell<Option<u64>> = const { Cell::new(None) };
    }

    /// The entry of a bug, or the empty one where it belongs.
    fn entry(hash: u64) -> &'static AtomicU64 {
        let mut place = hash as usize % BUGS.len();
        while ![0, hash & !FLAGS].contains(&(BUGS[place].load(Ordering::Relaxed) & !FLAGS)) {
            place = (place + 1) % BUGS.len();
        }
        &BUGS[place]
    }

    /// Switches on the bug called `name` and switches off all others. `None` switches off all.
    pub fn activate(name: Option<&str>) {
        activate_all(name.as_slice());
    }

    /// The same for several bugs at once.
    pub fn activate_all(names: &[&str]) {
        for bug in &BUGS {
            bug.fetch_and(!FLAGS, Ordering::Relaxed);
        }
        for hash in names.iter().map(|name| crate::fnv1a(name)) {
            entry(hash).store(hash & !FLAGS | ACTIVE, Ordering::Relaxed);
        }
    }

    /// Switches on a bug for the calling thread alone, so that other tests can run beside it. `None`
    /// switches it off. A simulated world runs in one thread.
    pub fn activate_in_thread(name: Option<&str>) {
        IN_THREAD.set(name.map(crate::fnv1a));
    }

    /// Whether the code has asked for this bug since the last activation of any bugs.
    #[must_use]
    pub fn was_reached(name: &str) -> bool {
        entry(crate::fnv1a(name)).load(Ordering::Relaxed) & REACHED != 0
    }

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
}

#[cfg(feature = "mutants")]
pub use alive::{activate, activate_all, activate_in_thread, is_active, was_reached};

/// Always false: the feature `mutants` is off.
#[cfg(not(feature = "mutants"))]
#[inline(always)]
#[must_use]
pub const fn is_active(_hash: u64) -> bool {
    false
}

/// Whether this planted bug is switched on.
#[macro_export]
macro_rules! mutant {
    ($name:literal) => {{
        const HASH: u64 = $crate::fnv1a($name);
        $crate::mutants::is_active(HASH)
    }};
}
