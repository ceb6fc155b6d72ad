//! A connection before its login, with each SASL mechanism.
//!
//! Input: lines with the name of a mechanism, or with a message.
#![no_main]

#[path = "../../crates/security/tests/common/mod.rs"]
mod common;

libfuzzer_sys::fuzz_target!(|data: &[u8]| common::stranger(data));
