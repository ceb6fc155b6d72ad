//! The records that the two sides of a foreign-key join exchange.
//!
//! Source: Java's `SubscriptionWrapperSerde`, `SubscriptionResponseWrapperSerde` and
//! `CombinedKeySchema`. The first byte is the version, and its highest bit says that no hash
//! follows. Java lacks the next bit, which marks a [`Response::is_quiet`].

use bytes::Bytes;

use super::{concat, length, murmur3};

const NO_HASH: u8 = 0x80;
const QUIET: u8 = 0x40;

/// Identifies the value that a row of the left table had. A deleted row has none.
pub(crate) type Hash = Option<[u8; 16]>;

pub(crate) fn hash(value: Option<Bytes>) -> Hash {
    value.map(|value| murmur3::hash(&value))
}

/// What the side of the foreign table does with a subscription.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Instruction {
    Delete = 0,
    DeleteAndRespond = 1,
    Respond = 2,
    RespondIfFound = 3,
}

/// A row of the left table asks for the row with its foreign key.
pub(crate) struct Subscription {
    pub instruction: Instruction,
    pub hash: Hash,
    pub key: Bytes,
    /// The partition of the left row. Version 0 lacks it.
    pub partition: Option<i32>,
}

impl Subscription {
    pub fn write(&self) -> Bytes {
        let partition = self.partition.map(i32::to_be_bytes);
        concat(&[
            &[
                first_byte(u8::from(partition.is_some()), &self.hash),
                self.instruction as u8,
            ],
            optional(&self.hash),
            &self.key,
            optional(&partition),
        ])
    }

    pub fn read(bytes: &Bytes) -> Option<Subscription> {
        let (&[first, instruction], rest) = bytes.split_first_chunk()?;
        let instruction = match instruction {
            0 => Instruction::Delete,
            1 => Instruction::DeleteAndRespond,
            2 => Instruction::Respond,
            3 => Instruction::RespondIfFound,
            _ => return None,
        };
        let (hash, rest) = split_hash(first, rest)?;
        let (key, partition) = match first & !NO_HASH {
            0 => (rest, None),
            1 => {
                let (key, partition) = rest.split_last_chunk()?;
                (key, Some(i32::from_be_bytes(*partition)))
            }
            _ => return None,
        };
        Some(Subscription {
            instruction,
            hash,
            key: bytes.slice_ref(key),
            partition,
        })
    }
}

/// The foreign row for a row of the left table.
pub(crate) struct Response {
    pub hash: Hash,
    /// The format cannot tell an empty value from a missing one.
    pub row: Option<Bytes>,
    /// Whether it only deletes a result that exists. Java sends nothing in its place.
    pub is_quiet: bool,
}

impl Response {
    pub fn write(&self) -> Bytes {
        let first = first_byte(if self.is_quiet { QUIET } else { 0 }, &self.hash);
        let row = self.row.as_deref().unwrap_or_default();
        concat(&[&[first], optional(&self.hash), row])
    }

    pub fn read(bytes: &Bytes) -> Option<Response> {
        let (&first, rest) = bytes
            .split_first()
            .filter(|(first, _)| *first & !(NO_HASH | QUIET) == 0)?;
        let (hash, row) = split_hash(first, rest)?;
        Some(Response {
            hash,
            row: (!row.is_empty()).then(|| bytes.slice_ref(row)),
            is_quiet: first & QUIET != 0,
        })
    }
}

/// The key in the store of subscriptions. With an empty `key`, it is the prefix of a foreign key.
pub(crate) fn store_key(foreign_key: &[u8], key: &[u8]) -> Bytes {
    concat(&[&length(foreign_key.len()), foreign_key, key])
}

fn first_byte(version: u8, hash: &Hash) -> u8 {
    version | if hash.is_some() { 0 } else { NO_HASH }
}

fn optional<const N: usize>(field: &Option<[u8; N]>) -> &[u8] {
    field.as_ref().map_or(&[], |field| field)
}

fn split_hash(first: u8, bytes: &[u8]) -> Option<(Hash, &[u8])> {
    if first & NO_HASH != 0 {
        return Some((None, bytes));
    }
    let (hash, rest) = bytes.split_first_chunk()?;
    Some((Some(*hash), rest))
}
