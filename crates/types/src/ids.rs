//! Identities and epochs.

use std::fmt;
use std::str::FromStr;

use base64::Engine;
use base64::alphabet::URL_SAFE;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number!(
    /// The id of a node. -1 means no broker.
    BrokerId(i32)
);
number!(
    /// The epoch of a partition's leader. It grows with every election. -1 means unknown.
    LeaderEpoch(i32)
);
number!(
    /// The version of a partition's registration. It grows by one with every change.
    PartitionEpoch(i32)
);
number!(
    /// The number of a partition in its topic.
    PartitionIndex(i32)
);
number!(
    /// The id of an idempotent producer. -1 means none.
    ProducerId(i64)
);
number!(
    /// The epoch of an idempotent producer. -1 means none.
    ProducerEpoch(i16)
);
number!(
    /// The sequence number that a producer gives to a record of a partition. -1 means none. After
    /// 2^31-1 follows 0.
    Sequence(i32)
);

impl BrokerId {
    pub const NONE: BrokerId = BrokerId(-1);
}

impl LeaderEpoch {
    pub const NONE: LeaderEpoch = LeaderEpoch(-1);
}

impl ProducerId {
    /// The batch does not come from an idempotent producer.
    pub const NONE: ProducerId = ProducerId(-1);

    /// Every cluster counts its ids from 0, so two of them hand out the same ones. A cluster with a link
    /// goes on in a random range from here.
    #[doc(hidden)]
    pub const UNIQUE_FROM: ProducerId = ProducerId(1 << 40);
}

impl ProducerEpoch {
    pub const NONE: ProducerEpoch = ProducerEpoch(-1);
}

impl Sequence {
    pub const NONE: Sequence = Sequence(-1);

    /// The sequence `count` records later, wrapping from 2^31-1 to 0.
    #[must_use]
    pub const fn plus(self, count: i32) -> Sequence {
        Sequence(((self.0 as i64 + count as i64) & 0x7fff_ffff) as i32)
    }
}

/// The 128-bit id of a topic or directory.
///
/// Its text form is Kafka's: 22 characters of URL-safe base64 without padding. Like Kafka, parsing
/// ignores the last four bits, which belong to no byte.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Uuid(pub [u8; 16]);

// The order of the bytes. Most maps have an id in their key, and the derived order calls `memcmp`.
impl Ord for Uuid {
    #[inline]
    fn cmp(&self, other: &Uuid) -> std::cmp::Ordering {
        u128::from_be_bytes(self.0).cmp(&u128::from_be_bytes(other.0))
    }
}

impl PartialOrd for Uuid {
    #[inline]
    fn partial_cmp(&self, other: &Uuid) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

/// A partition, identified by the id of its topic. Topic ids are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    pub topic_id: Uuid,
    pub partition: PartitionIndex,
}

impl TopicPartition {
    #[must_use]
    pub const fn new(topic_id: Uuid, index: i32) -> TopicPartition {
        TopicPartition {
            topic_id,
            partition: PartitionIndex(index),
        }
    }
}

/// As in Java, the four spare bits of the last character can have any value.
const BASE64_URL: GeneralPurpose =
    GeneralPurpose::new(&URL_SAFE, NO_PAD.with_decode_allow_trailing_bits(true));

impl Uuid {
    /// All zeros: no id.
    pub const ZERO: Uuid = Uuid([0; 16]);
    /// The topic id of the metadata log `__cluster_metadata` (KIP-516).
    pub const METADATA_TOPIC: Uuid = Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);

    #[must_use]
    pub fn is_zero(&self) -> bool {
        *self == Uuid::ZERO
    }

    /// Makes a random UUID (RFC 9562, 5.4) from 16 random bytes.
    #[must_use]
    pub fn from_random(mut bytes: [u8; 16]) -> Uuid {
        bytes[6] = (bytes[6] & 0x0f) | 0x40;
        bytes[8] = (bytes[8] & 0x3f) | 0x80;
        Uuid(bytes)
    }
}

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = [0; 22];
        (BASE64_URL.encode_slice(self.0, &mut text)).expect("16 bytes take 22 characters");
        f.write_str(str::from_utf8(&text).expect("the base64 alphabet is ASCII"))
    }
}

impl fmt::Debug for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UuidError;

impl fmt::Display for UuidError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an id has 22 characters of URL-safe base64")
    }
}

impl std::error::Error for UuidError {}

impl FromStr for Uuid {
    type Err = UuidError;

    fn from_str(text: &str) -> Result<Uuid, UuidError> {
        let bytes = BASE64_URL.decode(text.trim_end_matches('=')).ok();
        bytes
            .and_then(|it| it.try_into().ok())
            .map(Uuid)
            .ok_or(UuidError)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uuid_text_round_trips() {
        for seed in 0u8..=255 {
            let uuid = Uuid(std::array::from_fn(|i| {
                seed.wrapping_mul(31).wrapping_add(i as u8 * 7)
            }));
            assert_eq!(uuid.to_string().parse(), Ok(uuid));
        }
        assert_eq!(Uuid::ZERO.to_string(), "AAAAAAAAAAAAAAAAAAAAAA");
        assert_eq!(Uuid::METADATA_TOPIC.to_string(), "AAAAAAAAAAAAAAAAAAAAAQ");
        assert_eq!("short".parse::<Uuid>(), Err(UuidError));
        let id: Uuid = "MkU3OEVBNTcwNTJENDM2Qk".parse().unwrap();
        assert_eq!(&id.0, b"2E78EA57052D436B");
        assert_eq!(id.to_string(), "MkU3OEVBNTcwNTJENDM2Qg");
    }

    #[test]
    fn sequence_wraps_to_zero() {
        assert_eq!(Sequence(i32::MAX).plus(1), Sequence(0));
        assert_eq!(Sequence(i32::MAX - 1).plus(3), Sequence(1));
        assert_eq!(Sequence(5).plus(2), Sequence(7));
    }
}
