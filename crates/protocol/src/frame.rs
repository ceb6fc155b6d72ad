//! The frame of a message: size, header, body.
//!
//! The connection reads the size, because it must check it before it waits for the other bytes.

use bytes::Bytes;

use crate::api::{ApiKey, request_header_version, response_header_version};
use crate::codec::{DecodeError, EncodeError, Message, Reader, Request, Str, Writer};

/// The size of the field that contains the size of the frame. It does not count itself.
pub const SIZE_BYTES: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHeader {
    /// An API that exists.
    pub api_key: ApiKey,
    /// A supported version. The response has the same.
    pub api_version: i16,
    /// The client uses it to match the response to its request.
    pub correlation_id: i32,
    /// The name that the client gives itself.
    pub client_id: Option<Str>,
}

/// Reads the header of a request. `r` must be after the size of the frame. Afterwards it is at the
/// start of the body.
///
/// # Errors
///
/// After [`DecodeError::UnknownApiKey`] and [`DecodeError::UnsupportedApiVersion`] the broker can
/// send an answer. After all other errors it must close the connection.
pub fn decode_request_header(r: &mut Reader) -> Result<RequestHeader, DecodeError> {
    let (api_key, api_version, correlation_id) = (r.i16()?, r.i16()?, r.i32()?);
    let Some(info) = ApiKey(api_key).info() else {
        return Err(DecodeError::UnknownApiKey {
            api_key,
            api_version,
            correlation_id,
        });
    };
    let api_key = info.key;
    if !info.supports(api_version) {
        return Err(DecodeError::UnsupportedApiVersion {
            api_key,
            api_version,
            correlation_id,
        });
    }
    // The client id is never compact, not even in header version 2 (KIP-482).
    let client_id = r.opt_str(false, true)?;
    if request_header_version(api_key, api_version) >= 2 {
        r.skip_tags()?;
    }
    Ok(RequestHeader {
        api_key,
        api_version,
        correlation_id,
        client_id,
    })
}

/// Encodes a request with its header and size.
///
/// # Errors
///
/// A value cannot be written in `version`.
pub fn encode_request<R: Request>(
    correlation_id: i32,
    client_id: Option<&str>,
    request: &R,
    version: i16,
) -> Result<Vec<Bytes>, EncodeError> {
    let mut w = Writer::with_capacity(256);
    w.i32(0);
    w.i16(R::KEY.0);
    w.i16(version);
    w.i32(correlation_id);
    w.opt_str(
        &client_id.map(Str::from),
        false,
        true,
        "RequestHeader.client_id",
    )?;
    if request_header_version(R::KEY, version) >= 2 {
        w.uvarint(0);
    }
    request.encode(&mut w, version)?;
    w.patch_frame_size()?;
    Ok(w.finish())
}

/// Encodes a response with its header and size. For `header_version` see
/// [`response_header_version`].
///
/// # Errors
///
/// A value cannot be written in `version`.
pub fn encode_response<M: Message>(
    correlation_id: i32,
    header_version: i16,
    response: &M,
    version: i16,
) -> Result<Vec<Bytes>, EncodeError> {
    encode_throttled_response(correlation_id, header_version, response, version, 0)
}

/// The same for a client that must wait (KIP-219). If the response has the field
/// `throttle_time_ms`, it says at least this time.
///
/// # Errors
///
/// A value cannot be written in `version`.
pub fn encode_throttled_response<M: Message>(
    correlation_id: i32,
    header_version: i16,
    response: &M,
    version: i16,
    throttle_time_ms: i32,
) -> Result<Vec<Bytes>, EncodeError> {
    let mut w = Writer::with_capacity(256);
    w.throttle_time_ms = throttle_time_ms;
    w.i32(0);
    w.i32(correlation_id);
    if header_version >= 1 {
        w.uvarint(0);
    }
    response.encode(&mut w, version)?;
    w.patch_frame_size()?;
    Ok(w.finish())
}

/// Reads the header of a response and returns its correlation id.
pub fn decode_response_header(r: &mut Reader, header_version: i16) -> Result<i32, DecodeError> {
    let correlation_id = r.i32()?;
    if header_version >= 1 {
        r.skip_tags()?;
    }
    Ok(correlation_id)
}

/// Reads a response (without the size of the frame) and returns its correlation id and message.
pub fn decode_response<R: Request>(
    frame: Bytes,
    version: i16,
) -> Result<(i32, R::Response), DecodeError> {
    let mut r = Reader::new(frame);
    let correlation_id = decode_response_header(&mut r, response_header_version(R::KEY, version))?;
    Ok((correlation_id, R::Response::decode(&mut r, version)?))
}
