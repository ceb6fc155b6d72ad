//! Links: a node copies topics from Kafka or Ottla at the same offsets, and takes them over.
//!
//! The metadata say what each link is to do (`metadata::links`). This crate does it, as a client of the
//! source. It keeps no state of its own, so a node can be killed at any moment.
//!
//! | Module | Contents |
//! |---|---|
//! | `runner` | starts and ends the tasks of each link |
//! | `site`, `source` | this node and the source, as all tasks see them |
//! | `copy` | the leader of a copy: fetches, forwards the batches of producers, and closes the partition |
//! | `steward` | one broker: follows topics, groups and permissions, and locks clients out of the source |
//! | `lockout` | what keeps producers and groups away from the source |
//! | `preview` | what a new link would do |
//! | `vet` | the permissions that a step needs at the source |
//! | `check` | compares this cluster with the source |
//!
//! `docs/internals/links.md` has the invariants and their reasons.

mod runner;

mod site;
mod source;

mod check;
mod copy;
mod lockout;
mod preview;
mod steward;
mod vet;

use client::ClientOptions;

pub use self::runner::Runner;

/// Finds the address of a source, and the login for it.
pub trait Sources: Send + Sync {
    /// `address` is the one in the definition of the link. The call can block, and is repeated every minute.
    ///
    /// # Errors
    /// What is wrong, and what to do. It is shown to operators, so it must have no secret.
    fn find(&self, link: &str, address: Option<&str>) -> Result<FoundSource, String>;
}

/// How to connect to a source, and a note for each setting that has no effect on that.
pub type FoundSource = (ClientOptions, Vec<String>);
