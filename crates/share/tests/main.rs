//! The integration tests of this crate. They are one program, because each program costs a link.

mod queue;

mod coordinator;
mod losses;
mod partition;
mod promises;
