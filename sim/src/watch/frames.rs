//! Cuts the bytes of a connection into requests and responses.

use std::collections::VecDeque;

use bytes::{Buf, Bytes};

/// A connection. `T` is what the reader keeps of a request until its response is sent.
pub(crate) struct Frames<T> {
    /// The rest of each direction that is no whole frame yet.
    rests: [Bytes; 2],
    pub unanswered: VecDeque<T>,
}

impl<T> Default for Frames<T> {
    fn default() -> Self {
        Frames {
            rests: Default::default(),
            unanswered: VecDeque::new(),
        }
    }
}

impl<T> Frames<T> {
    pub fn push(&mut self, is_response: bool, bytes: Bytes) {
        let rest = &mut self.rests[usize::from(is_response)];
        *rest = if rest.is_empty() {
            bytes
        } else {
            [&rest[..], &bytes].concat().into()
        };
    }

    /// The next whole frame, without its size.
    pub fn pop(&mut self, is_response: bool) -> Option<Bytes> {
        let rest = &mut self.rests[usize::from(is_response)];
        let size = u32::from_be_bytes(*rest.first_chunk()?) as usize;
        (rest.len() >= 4 + size).then(|| {
            rest.advance(4);
            rest.split_to(size)
        })
    }
}
