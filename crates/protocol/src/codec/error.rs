//! Errors of reading and writing messages.

use crate::api::ApiKey;

/// The bytes are not a valid message.
///
/// A broker closes the connection. The exception is an ApiVersions request with an unknown version,
/// which it answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("the message ends early: a value needs {needed} bytes and {remaining} are left")]
    Truncated { needed: usize, remaining: usize },
    /// -1 can mean null. Other negative lengths are invalid.
    #[error("a length is negative: {0}")]
    NegativeLength(i32),
    #[error("a value is null that may not be null in this version")]
    UnexpectedNull,
    #[error("a string has {0} bytes, more than 32767")]
    StringTooLong(usize),
    #[error("a variable-length integer does not fit 32 bits")]
    VarintTooLong,
    /// See [`crate::DecodeLimits::array_len_max`].
    #[error("an array has {len} elements, more than {max}")]
    ArrayTooLong { len: usize, max: usize },
    #[error("an array of {len} elements needs at least {needed} bytes and {remaining} are left")]
    ArrayExceedsMessage {
        len: usize,
        needed: usize,
        remaining: usize,
    },
    /// See [`crate::DecodeLimits::tags_max`].
    #[error("a section has {count} tagged fields, more than {max}")]
    TooManyTags { count: u32, max: u32 },
    #[error("tag {0} is out of order or comes twice")]
    TagOrder(u32),
    #[error("tag {tag} has {left} bytes more than its value")]
    TagSize {
        tag: u32,
        /// Bytes between the end of the value and the end of the field.
        left: usize,
    },
    #[error("the message takes more memory decoded than its {frame} bytes allow")]
    TooLargeDecoded {
        /// The size of the whole message in bytes.
        frame: usize,
    },
    #[error("{message} has no version {version}")]
    UnsupportedVersion { message: &'static str, version: i16 },
    #[error("there is no API {api_key} (version {api_version})")]
    UnknownApiKey {
        api_key: i16,
        api_version: i16,
        correlation_id: i32,
    },
    #[error("{api_key} has no version {api_version}")]
    UnsupportedApiVersion {
        api_key: ApiKey,
        api_version: i16,
        correlation_id: i32,
    },
    #[error("unknown frame version {0} of a metadata record")]
    UnknownFrameVersion(u32),
    #[error("unknown record type {0}")]
    UnknownRecordType(u32),
    #[error("{0} bytes follow the end of the message")]
    TrailingBytes(usize),
}

/// The message cannot be written in this version. This is always a bug in the program that built
/// it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    #[error("{message} has no version {version}")]
    UnsupportedVersion { message: &'static str, version: i16 },
    /// The field must not be lost, but does not exist in this version.
    #[error("{field} is set, but version {version} has no such field")]
    FieldNotInVersion {
        /// Name of the message and field.
        field: &'static str,
        version: i16,
    },
    #[error("{0} is null, but this version cannot say so")]
    UnexpectedNull(&'static str),
    #[error("{field} has {len} bytes, more than a string may have")]
    StringTooLong {
        /// Name of the message and field.
        field: &'static str,
        len: usize,
    },
    /// Lengths must be below 2 GiB.
    #[error("a length of {0} does not fit 31 bits")]
    TooLong(usize),
}

impl EncodeError {
    #[cold]
    pub(crate) fn not_in_version(field: &'static str, version: i16) -> EncodeError {
        EncodeError::FieldNotInVersion { field, version }
    }
}
