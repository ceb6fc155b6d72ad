//! Runs the simulator with seeds that nobody has run before.

use std::path::Path;

use anyhow::Result;

use crate::cargo;

/// Hunts with the options of `ottla sim hunt`. The program `ottla-sim` has the same command, and builds faster.
pub(crate) fn run(root: &Path, options: &[&str]) -> Result<()> {
    let hunt = [
        "run",
        "--quiet",
        "--profile",
        "sim",
        "-p",
        "ottla-sim",
        "--features",
        "tripwire",
        "--bin",
        "ottla-sim",
        "--",
        "hunt",
    ];
    cargo(root, &[&hunt, options].concat())
}
