//! Reads and writes whole frames.

use std::io::{self, IoSlice};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The memory for a whole response is reserved only after so much of it has arrived.
const TRUSTED_BYTES: usize = 64 * 1024;
/// How a listener with TLS begins its answer to a request in plain text.
const TLS_ALERT: [u8; 2] = [21, 3];

/// Received bytes.
pub(super) struct Input {
    buffer: BytesMut,
    frame_bytes_max: usize,
}

impl Input {
    pub(super) fn new(frame_bytes_max: usize) -> Input {
        Input {
            buffer: BytesMut::new(),
            frame_bytes_max,
        }
    }

    /// Reads the next frame, without its size. Can be cancelled and called again.
    pub(super) async fn frame(
        &mut self,
        reader: &mut (impl AsyncRead + Unpin),
    ) -> io::Result<Bytes> {
        loop {
            let mut missing = 4usize.saturating_sub(self.buffer.len());
            if missing == 0 {
                let size = (&self.buffer[..4]).get_i32();
                let size = usize::try_from(size).ok();
                let Some(size) = size.filter(|s| (4..=self.frame_bytes_max).contains(s)) else {
                    let why = match [self.buffer[0], self.buffer[1]] {
                        TLS_ALERT => "this listener speaks TLS",
                        _ => "the response has an invalid size",
                    };
                    return Err(io::Error::new(io::ErrorKind::InvalidData, why));
                };
                if self.buffer.len() >= 4 + size {
                    self.buffer.advance(4);
                    return Ok(self.buffer.split_to(size).freeze());
                }
                missing = 4 + size - self.buffer.len();
            }
            // Growing step by step would copy a large response several times.
            let wanted = match self.buffer.len() < TRUSTED_BYTES {
                true => missing.clamp(16 * 1024, TRUSTED_BYTES),
                false => missing,
            };
            self.buffer.reserve(wanted);
            if reader.read_buf(&mut self.buffer).await? == 0 {
                let text = "the broker closed the connection";
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, text));
            }
        }
    }
}

pub(super) async fn write_all(
    writer: &mut (impl AsyncWrite + Unpin),
    mut chunks: std::collections::VecDeque<Bytes>,
) -> io::Result<()> {
    while !chunks.is_empty() {
        let mut written = {
            let slices: Vec<IoSlice<'_>> =
                chunks.iter().take(64).map(|c| IoSlice::new(c)).collect();
            writer.write_vectored(&slices).await?
        };
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        while let Some(chunk) = chunks.front_mut() {
            if chunk.len() > written {
                chunk.advance(written);
                break;
            }
            written -= chunk.len();
            chunks.pop_front();
        }
    }
    writer.flush().await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn poll_now<F: Future>(future: F) -> Option<F::Output> {
        use std::task::{Context, Poll, Waker};
        let mut future = std::pin::pin!(future);
        match future
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()))
        {
            Poll::Ready(value) => Some(value),
            Poll::Pending => None,
        }
    }

    #[test]
    fn frames_are_cut_out_however_they_come() {
        let (mut near, mut far) = tokio::io::duplex(64);
        let mut input = Input::new(100);
        poll_now(far.write_all(b"\x00\x00\x00\x05hel"))
            .unwrap()
            .unwrap();
        assert!(poll_now(input.frame(&mut near)).is_none());
        poll_now(far.write_all(b"lo\x00\x00\x00\x04four\x00\x00"))
            .unwrap()
            .unwrap();
        assert_eq!(poll_now(input.frame(&mut near)).unwrap().unwrap(), "hello");
        assert_eq!(poll_now(input.frame(&mut near)).unwrap().unwrap(), "four");
        drop(far);
        let error = poll_now(input.frame(&mut near)).unwrap().unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    }

    #[test]
    fn sizes_are_bounded_before_anything_is_read() {
        for size in [101i32, 3, 0, -1, i32::MAX, i32::MIN] {
            let mut bytes: &[u8] = &size.to_be_bytes();
            let error = poll_now(Input::new(100).frame(&mut bytes))
                .unwrap()
                .unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{size}");
        }
    }
}
