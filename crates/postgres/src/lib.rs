//! Connect's source and sink for PostgreSQL 15 and later. The guide is `docs/using/connect-postgres.md`.
//!
//! Both connectors exchange values in PostgreSQL's text format, under session settings that fix that
//! format. So the rows of a snapshot and the changes of a slot share one parser.

#![warn(missing_docs)]

mod database;
pub mod pgoutput;
mod sink;
mod source;
mod text;
mod toast;
mod verify;
mod wire;

pub use database::{Tls, TlsSettings, Verify};
pub use sink::PostgresSink;
pub use source::PostgresSource;
