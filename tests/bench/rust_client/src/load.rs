//! The records of a load. Both libraries get the same ones.

use std::fmt::Write;

use crate::Result;

/// More than a codec's window, so that no batch has the same text twice.
const TEXT_BYTES: usize = 8 << 20;

pub struct Load {
    pub bootstrap: String,
    pub topic: String,
    pub codec: String,
    pub batch_bytes: String,
    pub records: u64,
    value_bytes: usize,
    text: String,
}

impl Load {
    pub fn new(
        bootstrap: &str,
        topic: &str,
        codec: &str,
        batch_bytes: &str,
        bytes: usize,
        records: u64,
    ) -> Load {
        let (mut text, mut random) = (String::new(), 1u64);
        while text.len() < TEXT_BYTES + bytes {
            random = random.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
            let (order, customer, cents) = (
                random >> 32,
                (random >> 20) % 5_000,
                (random >> 40) % 99_999,
            );
            write!(
                text,
                r#"{{"order":{order},"customer":"c-{customer}","cents":{cents},"state":"paid"}}"#
            )
            .expect("a string takes all text");
        }
        Load {
            bootstrap: bootstrap.to_owned(),
            topic: topic.to_owned(),
            codec: codec.to_owned(),
            batch_bytes: batch_bytes.to_owned(),
            records,
            value_bytes: bytes,
            text,
        }
    }

    /// The key and the value of a record. The value is a piece of JSON text.
    pub fn record(&self, index: u64) -> ([u8; 8], &[u8]) {
        let start = index as usize * self.value_bytes % TEXT_BYTES;
        let value = &self.text.as_bytes()[start..start + self.value_bytes];
        (index.to_be_bytes(), value)
    }

    /// Fails unless the keys and the sizes add up to those of all records.
    pub fn check(&self, read: &Read) -> Result<()> {
        let expected = (
            self.records * (self.records - 1) / 2,
            self.records * self.value_bytes as u64,
        );
        match (read.key_sum, read.bytes) == expected {
            true => Ok(()),
            false => Err("the consumer got other records than were written".into()),
        }
    }
}

/// What a consumer has got.
#[derive(Default)]
pub struct Read {
    pub records: u64,
    key_sum: u64,
    bytes: u64,
}

impl Read {
    pub fn add(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) {
        let key = key.and_then(|key| key.try_into().ok());
        self.records += 1;
        self.key_sum += key.map_or(0, u64::from_be_bytes);
        self.bytes += value.map_or(0, <[u8]>::len) as u64;
    }
}
