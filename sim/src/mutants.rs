//! The one list of planted bugs: where each is, which tests and models must find it, and which
//! invariants it is expected to break in the simulator.
//!
//! The names are those of the catalogue of historic bugs; `mutant!("…")` marks the spot. A test compares
//! the list with the sources.

mod diskless;
mod objects;
mod own;
mod promises;
mod protocols;
mod storage;

use std::sync::LazyLock;

/// A planted bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mutant {
    /// Its name, as at its spot.
    pub name: &'static str,
    /// The crates in which it is planted.
    pub at: &'static str,
    /// What was wrong, in a few words.
    pub what: &'static str,
    /// The invariants, any of which is the right one to break.
    pub expected: &'static [&'static str],
    /// The crates whose own tests or models find it, too.
    pub tests: &'static str,
}

const fn bug(
    name: &'static str,
    at: &'static str,
    expected: &'static [&'static str],
    tests: &'static str,
    what: &'static str,
) -> Mutant {
    Mutant {
        name,
        at,
        what,
        expected,
        tests,
    }
}

/// Every planted bug, sorted by name.
pub static MUTANTS: LazyLock<Vec<Mutant>> = LazyLock::new(|| {
    let mut all = [
        diskless::BUGS,
        objects::BUGS,
        own::BUGS,
        promises::BUGS,
        protocols::BUGS,
        storage::BUGS,
    ]
    .concat();
    all.sort_unstable_by_key(|bug| bug.name);
    all
});

#[cfg(test)]
mod tests;
