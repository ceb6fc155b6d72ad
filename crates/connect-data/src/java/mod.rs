//! The behaviour of Java's library that shows in the bytes of converters and transforms.

mod calendar;
mod date_format;
mod date_parser;
mod hash_order;
mod number;
mod pattern;
mod text;

pub(crate) use calendar::{DAY_MS, date_of};
pub(crate) use date_format::DateFormat;
pub use date_format::Piece;
pub(crate) use hash_order::hash_map;
pub(crate) use number::{write_f32, write_f64, write_integer};
pub(crate) use pattern::JavaRegex;
pub(crate) use text::{epoch_ms, iso_format, to_header_text, to_string};
