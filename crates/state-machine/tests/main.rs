//! The integration tests of this crate. They are one program, because each program costs a link.

mod common;

mod promises;
mod runtime;
