//! What the author of a connector implements and calls.

pub(crate) mod assignment;
pub(crate) mod connector;
pub(crate) mod context;
pub(crate) mod event;
pub(crate) mod peers;
mod rows;
pub(crate) mod sink;
pub(crate) mod source;
pub(crate) mod trouble;
