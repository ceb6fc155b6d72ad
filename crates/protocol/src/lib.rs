//! The messages of Kafka's protocol and the records of its internal logs, generated from schemas.
//!
//! `schemas/` lists the fields of each message and their versions. `cargo xtask codegen` generates
//! [`messages`] from them, with one module per message. The main structs are also available here:
//! `protocol::FetchRequest`, with its nested structs in `protocol::fetch_request`.
//!
//! This crate does not read record batches (see `records`) or sockets. It does not interpret
//! values: an error code is an `i16`, and a topic name is any text.
//!
//! Invariants:
//! * `decode(encode(m, v), v) == m`, if version `v` has all fields that are set in `m`. Otherwise,
//!   encoding returns an [`EncodeError`], unless the schema calls the field ignorable.
//! * Decoding never panics. Arrays take at most [`DecodeLimits::decoded_bytes_max`] bytes of
//!   memory, and twice that while one grows. Text, byte strings and records are slices of the
//!   frame.
//! * Encoding does not copy byte strings of 1 KiB or more.

mod codec;

pub mod api;
pub mod frame;
pub mod record;

#[path = "generated/mod.rs"]
pub mod messages;

pub use messages::*;

pub use api::{ApiInfo, ApiKey, request_header_version, response_header_version};
pub use codec::{
    DecodeError, DecodeLimits, EncodeError, Message, Reader, Records, Request, Str, TagMark, Tags,
    Writer,
};
pub use frame::{
    RequestHeader, decode_request_header, decode_response, decode_response_header, encode_request,
    encode_response,
};

#[cfg(any(test, feature = "testing"))]
pub mod testing;

#[cfg(test)]
mod tests;
