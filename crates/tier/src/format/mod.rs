//! The bytes of the objects. Numbers are big-endian, and a list begins with its length.
//!
//! Each format begins with four letters and a version. The decoders return `None` for anything else, never
//! panic, and check each length before they allocate memory for it.

mod chunk;
pub mod copies;
mod label;
mod manifest;
pub mod offsets;
pub mod snapshot;
pub mod trailer;

use bytes::{Buf, BufMut, Bytes};
use partition::EpochEntry;
use protocol::Str;
use types::{LeaderEpoch, Offset, TopicPartition, Uuid};

pub use chunk::{Block, BlockEntry, Chunk, ChunkBuilder, Footer, filler};
pub use label::Label;
pub use manifest::{Extent, Manifest, Page};

const VERSION: u8 = 1;

fn begin(magic: &[u8; 4]) -> Vec<u8> {
    [&magic[..], &[VERSION]].concat()
}

fn put_list<T>(out: &mut Vec<u8>, items: &[T], put: impl Fn(&T, &mut Vec<u8>)) {
    out.put_u32(u32::try_from(items.len()).expect("an object has less than 4 GiB"));
    items.iter().for_each(|item| put(item, out));
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u32(u32::try_from(bytes.len()).expect("an object has less than 4 GiB"));
    out.put_slice(bytes);
}

fn put_epochs(out: &mut Vec<u8>, epochs: &[EpochEntry]) {
    put_list(out, epochs, |entry, out| {
        out.put_i32(entry.epoch.0);
        out.put_i64(entry.start.0);
    });
}

fn put_partition(out: &mut Vec<u8>, partition: TopicPartition) {
    out.put_slice(&partition.topic_id.0);
    out.put_i32(partition.partition.0);
}

/// Splits off the last part of an object that ends with the size of that part.
fn last_part(bytes: &Bytes) -> Option<(Bytes, Bytes)> {
    let (content, size) = bytes.split_last_chunk()?;
    let start = (content.len()).checked_sub(u32::from_be_bytes(*size) as usize)?;
    Some((bytes.slice(..start), bytes.slice(start..content.len())))
}

struct Cursor(Bytes);

impl Cursor {
    fn begin(mut bytes: Bytes, magic: &[u8; 4]) -> Option<Cursor> {
        let start = begin(magic);
        bytes
            .starts_with(&start)
            .then(|| Cursor(bytes.split_off(start.len())))
    }

    /// For a format that ends with its own checksum.
    fn begin_checked(bytes: &Bytes, magic: &[u8; 4]) -> Option<Cursor> {
        let (content, crc) = bytes.split_last_chunk()?;
        let cursor = Cursor::begin(bytes.slice(..content.len()), magic)?;
        (records::crc32c(content) == u32::from_be_bytes(*crc)).then_some(cursor)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let mut array = [0; N];
        self.0.try_copy_to_slice(&mut array).ok()?;
        Some(array)
    }

    fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_be_bytes)
    }

    fn i32(&mut self) -> Option<i32> {
        self.array().map(i32::from_be_bytes)
    }

    fn i64(&mut self) -> Option<i64> {
        self.array().map(i64::from_be_bytes)
    }

    fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_be_bytes)
    }

    fn partition(&mut self) -> Option<TopicPartition> {
        Some(TopicPartition::new(Uuid(self.array()?), self.i32()?))
    }

    fn text(&mut self) -> Option<Str> {
        Some(std::str::from_utf8(&self.bytes()?).ok()?.into())
    }

    fn bytes(&mut self) -> Option<Bytes> {
        let len = self.u32()? as usize;
        (len <= self.0.len()).then(|| self.0.split_to(len))
    }

    fn list<T>(&mut self, item: impl Fn(&mut Cursor) -> Option<T>) -> Option<Vec<T>> {
        (0..self.u32()?).map(|_| item(self)).collect()
    }

    fn epochs(&mut self) -> Option<Vec<EpochEntry>> {
        self.list(|it| {
            Some(EpochEntry {
                epoch: LeaderEpoch(it.i32()?),
                start: Offset(it.i64()?),
            })
        })
    }

    fn finish<T>(self, value: T) -> Option<T> {
        self.0.is_empty().then_some(value)
    }
}
