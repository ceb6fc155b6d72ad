//! Tests a topology of `ottla-streams` beside real brokers, while brokers and instances crash.
//!
//! **The API of this crate** is everything in this documentation. Later releases keep it.
//!
//! ```no_run
//! # mod ottla_streams { pub use {::client, topology::*}; }
//! use ottla_streams::client::ProducerRecord;
//! use ottla_streams::{Long, Topology, TypedTopic, Utf8};
//! use ottla_streams_sim::{Deployment, check};
//!
//! let t = Topology::new("clicks");
//! t.stream(TypedTopic::new("pages", Utf8, Utf8))
//!     .group_by("by-page", Utf8, Utf8, |_, page: &String| page.clone())
//!     .count("counts")
//!     .to(TypedTopic::new("counts", Utf8, Long));
//! let plan = t.build().unwrap();
//!
//! check(0..20, |w| {
//!     let app = Deployment::of(&plan).start(w);
//!     app.all_faults(w);
//!     w.produce_all((0..100).map(|_| ProducerRecord::new("pages", "home")));
//!     app.heal_and_verify(w);
//!     assert_eq!(w.read_all("counts").len(), 100);
//! });
//! ```
//!
//! [`Application::heal_and_verify`] checks the invariants ST1 to ST9 of `docs/internals/streams.md`.
//! For that it runs the topology again, without faults. So operators must give the same results for
//! the same records, and only the application may write its outputs. The second run finishes each
//! call of `map_async` before the next record, so results must not depend on how long a call takes.

#![warn(missing_docs)]

mod deployment;

mod trace;

mod results;
mod stores;
mod time;

pub use deployment::{Application, Deployment};
pub use sim::rig::{self, Rig};
pub use sim::{NodeId, SimEnv, check, find};

/// The first violation of each invariant.
#[derive(Debug, Default)]
struct Violations(std::collections::BTreeMap<&'static str, String>);

impl Violations {
    fn note(&mut self, invariant: &'static str, detail: String) {
        self.0.entry(invariant).or_insert(detail);
    }
}
