//! Checks that the guards of the specifications of replication and of the quorum protect committed records.
//!
//! The simulator and the models show that the cores take only actions whose guards hold. Here no core runs: the
//! search tries the actions with right and wrong arguments, and takes each one that the guards allow.
//!
//! This crate compiles the files of `specs/refinement` once more, with a `guard!` that `removal` can switch off.
//! specs/README.md says what the search assumes beside the guards.

#![allow(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "native: it prints its result"
)]

/// As in `specs/refinement`, but without the text: most actions that the search tries are refused.
macro_rules! guard {
    ($holds:expr, $($text:tt)+) => {
        let holds: bool = $holds;
        if !holds && !crate::removal::is_removed(line!()) {
            if false {
                return Err(format!($($text)+));
            }
            return Err(String::new());
        }
    };
}

#[path = "../../refinement/src/log.rs"]
mod log;
mod quorum;
mod removal;
mod replication;
mod search;

use std::process::ExitCode;

use kit::Models;

pub use removal::Removal;

#[must_use]
pub fn models() -> Models {
    let scenarios = [
        replication::scenarios::all(None),
        quorum::scenarios::all(None),
    ];
    Models::new(env!("CARGO_MANIFEST_DIR"), scenarios)
}

/// One for each guard of both specifications.
#[must_use]
pub fn removals() -> Vec<Removal> {
    let replication = include_str!("../../refinement/src/replication/spec.rs");
    let quorum = include_str!("../../refinement/src/quorum/spec.rs");
    let mut all = Removal::all("replication", replication, replication::scenarios::all);
    all.extend(Removal::all("quorum", quorum, quorum::scenarios::all));
    all
}

/// The commands of [`kit::main`], and `guards [TEXT]`. That removes each guard whose name has this text.
pub fn main(models: fn() -> Models) -> ExitCode {
    let mut arguments = std::env::args().skip(1);
    if arguments.next().as_deref() != Some("guards") {
        return kit::main(models);
    }
    let text = arguments.next().unwrap_or_default();
    let mut chosen = removals();
    chosen.retain(|it| it.name().contains(&text));
    if chosen.is_empty() {
        eprintln!(
            "No guard has `{text}` in its name. Give a part of its message, or no text for all guards."
        );
        return ExitCode::from(2);
    }
    println!("| Guard | Without it |\n|---|---|");
    let mut passed = true;
    for removal in &chosen {
        let result = removal.check();
        passed &= result.is_ok();
        println!(
            "| {} | {} |",
            removal.name(),
            result.unwrap_or_else(|it| format!("WRONG: {it}"))
        );
    }
    ExitCode::from(u8::from(!passed))
}
