//! The planted bugs of this program, and their switches.
//!
//! `sim/planted` describes the bugs. Only the copy that `cargo xtask plant` writes has any, so in every
//! other build the list is empty (docs/internals/planted-bugs.md).

use std::fmt;

#[cfg(planted)]
pub(crate) use switches::{activate, was_reached};

/// A planted bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bug {
    /// Its name. The first word is its family.
    pub name: &'static str,
    /// What is wrong, in a few words.
    pub what: &'static str,
    /// Its number in the catalogue of historic bugs, or `Ottla`.
    pub origin: Option<&'static str>,
    /// The invariants, any of which is the right one to break.
    pub expected: &'static [&'static str],
    /// The crates whose own tests or models find it, too.
    pub tests: &'static [&'static str],
    /// Why whole nodes do not simply show it.
    pub why: Option<Why>,
}

impl Bug {
    /// Why this bug cannot be seen from outside. `None` if it can.
    #[must_use]
    pub fn invisible(&self) -> Option<Why> {
        self.why.filter(|why| !matches!(why, Why::Unmasked(_)))
    }

    /// The check that would hide this bug, if it is switched off together with it.
    #[must_use]
    pub fn unmasked(&self) -> Option<Why> {
        self.why.filter(|why| matches!(why, Why::Unmasked(_)))
    }
}

/// An argument about the code. That the swarm misses a bug is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Why {
    /// This other check hides it, and is switched off together with it. The bug counts as visible.
    Unmasked(&'static str),
    /// By its structure, a node never makes the input that the bug needs. No check can be switched off.
    NoInput(&'static str),
    /// It breaks no promise.
    Harmless(&'static str),
    /// Nodes of one version cannot trigger it.
    TwoVersions(&'static str),
}

impl fmt::Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Why::Unmasked(check) => write!(
                f,
                "is planted together with the check that hides it: {check}"
            ),
            Why::NoInput(argument) => write!(f, "never gets the input that it needs: {argument}"),
            Why::Harmless(argument) => write!(f, "breaks no promise: {argument}"),
            Why::TwoVersions(argument) => write!(f, "needs nodes of two versions: {argument}"),
        }
    }
}

#[cfg(planted)]
include!("planted_bugs.rs");

/// The planted bugs, sorted by name.
#[cfg(not(planted))]
pub const BUGS: &[Bug] = &[];

/// The folder of this crate in the repository, also for the copy.
#[cfg(not(planted))]
pub(crate) const SOURCES: &str = env!("CARGO_MANIFEST_DIR");

/// Whether this program has planted bugs.
pub(crate) fn is_built_in() -> bool {
    !BUGS.is_empty()
}

#[cfg(not(planted))]
pub(crate) fn activate(names: &[&str]) {
    assert!(names.is_empty(), "nothing is planted in this program");
}

#[cfg(not(planted))]
pub(crate) fn was_reached(_: &str) -> bool {
    false
}

#[cfg(planted)]
#[test]
fn planted_bugs_break_known_invariants() {
    for bug in BUGS {
        for id in bug.expected {
            assert_ne!(crate::oracles::name_of(id), "unknown", "{}", bug.name);
        }
    }
}
