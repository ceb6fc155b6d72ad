//! The two promises to users of a released commit: stored data opens, and programs keep working.
//! README.md describes the recordings.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "tests of the program: processes, files and sockets of the operating system"
)]

#[path = "../../crates/server/tests/common/mod.rs"]
mod common;

mod interface;
mod stored;

use std::path::{Path, PathBuf};

fn recording(path: &str) -> PathBuf {
    let server = Path::new(env!("CARGO_MANIFEST_DIR"));
    server.join("../../tests/compat").join(path)
}
