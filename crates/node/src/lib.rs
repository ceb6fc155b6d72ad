//! A node as a process: its settings, its start and stop, and what it shows to operators.
//!
//! | Module | Contents |
//! |---|---|
//! | `settings` | reads and checks the configuration |
//! | `format`, `serve` | `ottla format` and `ottla serve` |
//! | `http_port`, `metrics` | the probes, the metrics, and the way to the console |
//! | `schemas` | the port of the schema registry, and its logins |
//! | `logging`, `traces` | log lines, and spans for OpenTelemetry |

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "native: this crate uses the operating system"
)]

pub mod format;
pub mod http_port;
mod links;
pub mod logging;
mod metrics;
pub mod schemas;
pub mod serve;
pub mod settings;
mod traces;
