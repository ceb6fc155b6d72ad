//! Tools for logs that no broker has open: print, check and repair them.

mod committed;
pub mod dump;
pub mod repair;
mod salvage;
pub mod verify;

pub use committed::Committed;
pub use dump::{BatchRow, DumpOptions, RecordRow, Row, dump};
pub use repair::{Action, RepairOptions, Repaired, repair};
pub use salvage::GivenUp;
pub use verify::{Finding, Severity, verify};
