//! The hand-written part of the codec. The generated code only lists the fields and their versions.
//!
//! Each length is checked against the remaining bytes before memory is allocated: see
//! [`DecodeLimits`].

mod chunks;
mod error;
mod reader;
mod text;
mod writer;

#[cfg(any(test, feature = "testing"))]
pub(crate) mod dice;

pub use chunks::Records;
pub use error::{DecodeError, EncodeError};
pub use reader::{DecodeLimits, Reader, Tags};
pub use text::Str;
pub use writer::{TagMark, Writer};

use std::fmt::Debug;

use crate::api::ApiKey;

/// A message of Kafka's protocol, or a record that has a schema.
pub trait Message: Clone + Debug + Default + PartialEq + Send + Sync {
    /// For example `FetchRequest`.
    const NAME: &'static str;
    /// The first and the last version.
    const VERSIONS: (i16, i16);
    /// The first version with compact lengths and tagged fields; `i16::MAX` if there is none.
    const FLEXIBLE_FROM: i16;

    /// Reads the fields of `version`. Other fields get their defaults. Bytes after the message stay
    /// in `r`.
    ///
    /// # Errors
    ///
    /// The bytes are not a message of this version, or exceed a limit of the reader.
    fn decode(r: &mut Reader, version: i16) -> Result<Self, DecodeError>;

    /// Writes the fields of `version`.
    ///
    /// # Errors
    ///
    /// A value cannot be written in `version`. Then `w` contains an incomplete message; discard it.
    fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError>;
}

/// A request with its response type.
pub trait Request: Message {
    const KEY: ApiKey;
    type Response: Message;
}

#[inline]
pub(crate) fn check_decode<M: Message>(version: i16) -> Result<(), DecodeError> {
    if M::VERSIONS.0 <= version && version <= M::VERSIONS.1 {
        return Ok(());
    }
    Err(DecodeError::UnsupportedVersion {
        message: M::NAME,
        version,
    })
}

#[inline]
pub(crate) fn check_encode<M: Message>(version: i16) -> Result<(), EncodeError> {
    if M::VERSIONS.0 <= version && version <= M::VERSIONS.1 {
        return Ok(());
    }
    Err(EncodeError::UnsupportedVersion {
        message: M::NAME,
        version,
    })
}
