//! The integration tests of this crate. They are one program, because each program costs a link.

mod common;

mod golden;
mod hostile;
mod pointers;
mod promises;
mod properties;
mod verdicts;
