//! The entries of a journal, and the header of their group.
//!
//! A *group* has the entries of one sync, in the payloads of its [sectors](super::sectors). It begins
//! at a block boundary, so no write touches an earlier group. Its *position* counts the bytes of all
//! groups before it.

use bytes::{Buf, BufMut, Bytes};
use types::{NextOffset, Uuid};

use crate::format::state::Mark;

pub(super) const HEADER: usize = 8 + 8 + 4;
const ENTRY_HEADER: usize = 2 + 16 + 8 + (8 + 8 + 4 + 4) + 4;

/// Describes the batches of one sync of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry<Name> {
    /// The directory of the log.
    pub(crate) name: Name,
    pub(crate) topic_id: Uuid,
    /// The number of the claim that the entry stands for.
    pub(crate) claim: u64,
    /// The end of the batches.
    pub(crate) end: Mark,
}

/// Each with its batches. They are empty if the journal has lost them.
pub(crate) type Entries = Vec<(Entry<String>, Bytes)>;

impl Entry<&str> {
    /// The bytes before the batches.
    pub(super) fn header(&self, batch_bytes: usize) -> Vec<u8> {
        let mut out = Vec::with_capacity(ENTRY_HEADER + self.name.len());
        out.put_u16(self.name.len() as u16);
        out.put_slice(&self.topic_id.0);
        out.put_u64(self.claim);
        out.put_i64(self.end.offset.0);
        out.put_i64(self.end.segment);
        out.put_u32(self.end.position);
        out.put_u32(self.end.chain);
        out.put_u32(batch_bytes as u32);
        out.put_slice(self.name.as_bytes());
        out
    }
}

impl Entry<String> {
    /// Takes the next entry and its batches from `bytes`.
    pub(super) fn decode(bytes: &mut Bytes) -> Option<(Entry<String>, Bytes)> {
        let (entry, len) = Entry::decode_header(bytes)?;
        Some((entry, take(bytes, len)?))
    }

    /// Takes the next entry from `bytes`, up to its batches. Returns it with their size.
    pub(super) fn decode_header(bytes: &mut Bytes) -> Option<(Entry<String>, usize)> {
        let mut header = take(bytes, ENTRY_HEADER)?;
        let name_len = usize::from(header.get_u16());
        let (topic_id, claim) = (Uuid(header.get_u128().to_be_bytes()), header.get_u64());
        let end = Mark {
            offset: NextOffset(header.get_i64()),
            segment: header.get_i64(),
            position: header.get_u32(),
            chain: header.get_u32(),
        };
        let len = Some(header.get_u32()).filter(|len| *len <= end.position)?;
        let entry = Entry {
            name: String::from_utf8(take(bytes, name_len)?.to_vec()).ok()?,
            topic_id,
            claim,
            end,
        };
        Some((entry, len as usize))
    }

    pub(super) fn header_len(&self) -> usize {
        ENTRY_HEADER + self.name.len()
    }
}

pub(super) fn take(bytes: &mut Bytes, len: usize) -> Option<Bytes> {
    (len <= bytes.len()).then(|| bytes.split_to(len))
}

/// The start of a group's payload. Its entries follow, and then [tables](super::tables).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    /// The logs of all groups before this position have settled.
    pub(super) settled: u64,
    /// Where the next group begins in the file.
    pub(super) next_at: u64,
    pub(super) entry_bytes: u32,
}

/// The size of a group with so many bytes of entries.
pub(super) const fn group_len(entry_bytes: usize) -> u64 {
    super::sectors::group_len(HEADER + entry_bytes)
}

/// The room for tables in a group of `len` bytes, which has so many bytes of entries.
pub(super) fn table_room(len: u64, entry_bytes: usize) -> usize {
    super::sectors::payload_len(len) - HEADER - entry_bytes
}

impl Header {
    pub(super) fn encode(&self) -> [u8; HEADER] {
        let mut bytes = [0; HEADER];
        let mut out = &mut bytes[..];
        out.put_u64(self.settled);
        out.put_u64(self.next_at);
        out.put_u32(self.entry_bytes);
        bytes
    }

    /// `payload` has at least the first sector of a group.
    pub(super) fn decode(mut payload: &[u8]) -> Header {
        Header {
            settled: payload.get_u64(),
            next_at: payload.get_u64(),
            entry_bytes: payload.get_u32(),
        }
    }

    /// The header, the entries and the tables of a whole payload.
    pub(super) fn split(payload: &[u8]) -> Option<(Header, Bytes, Bytes)> {
        let header = Header::decode(payload);
        let (entries, tables) = payload[HEADER..].split_at_checked(header.entry_bytes as usize)?;
        let [entries, tables] = [entries, tables].map(Bytes::copy_from_slice);
        Some((header, entries, tables))
    }
}

/// The name of the journal with this id, or of its marker.
pub(super) fn file_name(prefix: &str, id: Uuid) -> String {
    format!("{prefix}{:032x}", u128::from_be_bytes(id.0))
}

pub(super) fn id_of(prefix: &str, file_name: &str) -> Option<Uuid> {
    let digits = file_name.strip_prefix(prefix)?;
    Some(Uuid(u128::from_str_radix(digits, 16).ok()?.to_be_bytes()))
}
