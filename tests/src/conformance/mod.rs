//! Compares Ottla's answers with those of a real Apache Kafka.
//!
//! This module has its own implementation of the protocol, which shares no code with
//! `crates/protocol`. So it finds mistakes there. tests/conformance/README.md describes the session
//! files.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "native: talks to real servers over real sockets"
)]

pub mod batch;
pub mod codec;
pub mod compare;
pub mod normalise;
pub mod run;
pub mod schema;
pub mod servers;
pub mod session;
pub mod value;
pub mod wire;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use self::compare::Differences;
use self::schema::Schemas;
use self::session::Session;

#[must_use]
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("the crate is within the workspace")
}

fn dir() -> PathBuf {
    root().join("tests/conformance")
}

/// # Errors
/// The schemas cannot be read.
pub fn schemas() -> Result<Schemas> {
    Schemas::load(&root().join("crates/protocol/schemas/api"))
}

#[must_use]
pub fn session_path(name: &str) -> PathBuf {
    dir().join(format!("{name}.session"))
}

/// All sessions sorted by name. With `wanted`, only those whose names contain one of its texts.
///
/// # Errors
/// A session cannot be read.
pub fn sessions(wanted: &[String]) -> Result<Vec<Session>> {
    let mut names = Vec::new();
    for entry in std::fs::read_dir(dir())? {
        let path = entry?.path();
        if path.extension().is_some_and(|ending| ending == "session")
            && let Some(name) = path.file_stem().and_then(|name| name.to_str())
            && (wanted.is_empty() || wanted.iter().any(|wanted| name.contains(wanted.as_str())))
        {
            names.push(name.to_owned());
        }
    }
    names.sort();
    names
        .iter()
        .map(|name| Session::parse(name, &std::fs::read_to_string(session_path(name))?))
        .collect()
}

/// The deliberate differences.
///
/// # Errors
/// The list cannot be read.
pub fn differences() -> Result<Differences> {
    let path = dir().join("differences.toml");
    let text = std::fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    Differences::parse(&text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_about_differences_is_up_to_date() {
        let page = std::fs::read_to_string(root().join("docs/COMPATIBILITY.md")).unwrap();
        let made = compare::document(&sessions(&[]).unwrap(), &differences().unwrap());
        assert!(
            page == made,
            "docs/COMPATIBILITY.md is generated: make your change in tests/conformance/differences.toml \
             or tests/src/conformance/compare.rs, then run `cargo xtask conformance docs`"
        );
    }
}
