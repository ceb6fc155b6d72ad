//! The bytes in topics, as Kafka Streams writes them. All numbers are big-endian.

pub(crate) mod changed;
pub(crate) mod codec;
pub(crate) mod metadata;
pub(crate) mod moment;
mod murmur3;
pub(crate) mod numbers;
pub(crate) mod subscription;
pub(crate) mod unmatched;
pub(crate) mod windowed;

use bytes::Bytes;

pub(crate) fn concat(parts: &[&[u8]]) -> Bytes {
    parts.concat().into()
}

/// Splits off the last eight bytes as a number.
pub(crate) fn split_last_long(bytes: &[u8]) -> Option<(&[u8], i64)> {
    let (rest, number) = bytes.split_last_chunk()?;
    Some((rest, i64::from_be_bytes(*number)))
}

/// Splits off the first eight bytes as a number.
pub(crate) fn split_first_long(bytes: &[u8]) -> Option<(i64, &[u8])> {
    let (number, rest) = bytes.split_first_chunk()?;
    Some((i64::from_be_bytes(*number), rest))
}

/// A length or a count in four bytes.
pub(crate) fn length(count: usize) -> [u8; 4] {
    let count = u32::try_from(count).expect("a record is smaller than 4 GiB");
    count.to_be_bytes()
}

/// Splits off a field that starts with its length in four bytes.
pub(crate) fn split_field(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u32::from_be_bytes(*length) as usize)
}
