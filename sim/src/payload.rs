//! Values of records. They contain their writer and a number, so each can be checked alone.

use bytes::{BufMut, Bytes, BytesMut};
use world::seed::mix;

const MAGIC: u32 = 0x4f54_4c41;
const HEAD: usize = 16;

/// The writer of a record, and its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Stamp {
    /// A producer, with a new number after each restart.
    pub writer: u32,
    /// The number of the record, from 0.
    pub seq: u32,
}

impl std::fmt::Display for Stamp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "record {} of writer {}", self.seq, self.writer)
    }
}

fn filler(stamp: Stamp, at: usize) -> u8 {
    // Runs of equal bytes, so that they can be compressed.
    let word = (u64::from(stamp.writer) << 32) | u64::from(stamp.seq);
    mix(word, (at / 8) as u64) as u8
}

/// The value of a record, with `len` bytes or the minimum.
#[must_use]
pub fn encode(stamp: Stamp, len: usize) -> Bytes {
    let len = len.max(HEAD);
    let mut value = BytesMut::with_capacity(len + 8);
    value.put_u32(MAGIC);
    value.put_u32(stamp.writer);
    value.put_u32(stamp.seq);
    value.put_u32(len as u32);
    for at in (HEAD..len).step_by(8) {
        value.put_slice(&[filler(stamp, at); 8]);
    }
    value.truncate(len);
    value.freeze()
}

/// Reads the stamp of a value.
///
/// # Errors
/// The value was not made by [`encode`].
pub fn decode(value: &[u8]) -> Result<Stamp, String> {
    let word = |at: usize| {
        let bytes = value.get(at..at + 4)?;
        Some(u32::from_be_bytes(bytes.try_into().ok()?))
    };
    let (Some(MAGIC), Some(writer), Some(seq), Some(len)) = (word(0), word(4), word(8), word(12))
    else {
        return Err(format!("a value of {} bytes without a stamp", value.len()));
    };
    let stamp = Stamp { writer, seq };
    if len as usize != value.len() {
        return Err(format!(
            "{stamp} has {} bytes instead of {len}",
            value.len()
        ));
    }
    if encode(stamp, value.len()) != value {
        return Err(format!("{stamp} has wrong bytes"));
    }
    Ok(stamp)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_tell_who_wrote_them() {
        let stamp = Stamp { writer: 7, seq: 9 };
        for len in [0, 16, 17, 1000] {
            assert_eq!(decode(&encode(stamp, len)), Ok(stamp));
        }
        let whole = encode(stamp, 100);
        for at in 0..100 {
            let mut wrong = whole.to_vec();
            wrong[at] ^= 1;
            assert_ne!(decode(&wrong), Ok(stamp), "{at}");
        }
        assert!(decode(&whole[..99]).is_err());
    }
}
