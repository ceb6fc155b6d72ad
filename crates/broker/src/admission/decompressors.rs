//! Keeps the memory for decompression from one batch to the next.

use bytes::Bytes;
use env::Mutex;
use records::validate::is_compressed;
use records::{Decompressor, ProducePolicy, Rejection, Validated};

/// A thread holds one only while it validates a batch, so there are never more than threads.
#[derive(Default)]
pub(crate) struct Decompressors {
    unused: Mutex<Vec<Decompressor>>,
}

impl Decompressors {
    pub fn validate(&self, bytes: Bytes, policy: &ProducePolicy) -> Result<Validated, Rejection> {
        if !is_compressed(&bytes) {
            return records::validate(bytes, policy);
        }
        let mut decompressor = self.unused.lock().pop().unwrap_or_default();
        let result = records::validate_with(bytes, policy, &mut decompressor);
        self.unused.lock().push(decompressor);
        result
    }
}
