//! The committed offsets of the groups that one node coordinates, and a checksum.

use bytes::{BufMut, Bytes};
use protocol::Str;
use records::crc32c;
use types::{Offset, PartitionIndex, TopicPartition, Uuid};

use super::{Cursor, begin, put_bytes, put_list};

const MAGIC: &[u8; 4] = b"OTGO";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupOffset {
    pub group: Str,
    pub partition: TopicPartition,
    pub offset: Offset,
}

#[must_use]
pub fn encode(offsets: &[GroupOffset]) -> Bytes {
    let mut out = begin(MAGIC);
    put_list(&mut out, offsets, |it, out| {
        put_bytes(out, it.group.as_bytes());
        out.put_slice(&it.partition.topic_id.0);
        out.put_i32(it.partition.partition.0);
        out.put_i64(it.offset.0);
    });
    out.put_u32(crc32c(&out));
    out.into()
}

#[must_use]
pub fn decode(bytes: Bytes) -> Option<Vec<GroupOffset>> {
    let mut cursor = Cursor::begin_checked(&bytes, MAGIC)?;
    let offsets = cursor.list(|it| {
        Some(GroupOffset {
            group: std::str::from_utf8(&it.bytes()?).ok()?.into(),
            partition: TopicPartition {
                topic_id: Uuid(it.array()?),
                partition: PartitionIndex(it.i32()?),
            },
            offset: Offset(it.i64()?),
        })
    })?;
    cursor.finish(offsets)
}
