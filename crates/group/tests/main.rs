//! The integration tests of this crate. They are one program, because each program costs a link.

mod story;
mod world;

mod any_order;
mod assignors;
mod golden;
mod limits;
mod many_groups;
mod many_protocols;
mod promises;
mod properties;
mod transcripts;
