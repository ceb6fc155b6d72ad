//! The positions that one node knows, and a checksum. The lists after the first are left out if both are empty, as
//! older versions do.

use bytes::{BufMut, Bytes};
use protocol::Str;
use records::crc32c;
use types::{NextOffset, Offset, TopicPartition};

use super::{Cursor, begin, put_bytes, put_list, put_partition};

const MAGIC: &[u8; 4] = b"OTGO";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Positions {
    /// The committed offsets of the groups that the node coordinates.
    pub committed: Vec<GroupOffset>,
    /// The start offsets of its share groups.
    pub shared: Vec<GroupOffset>,
    /// The ends of the logs that it leads, if they are far beyond what the bucket has.
    pub ends: Vec<(TopicPartition, NextOffset)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupOffset {
    pub group: Str,
    pub partition: TopicPartition,
    pub offset: Offset,
}

impl Positions {
    fn has_only_committed(&self) -> bool {
        self.shared.is_empty() && self.ends.is_empty()
    }
}

#[must_use]
pub fn encode(positions: &Positions) -> Bytes {
    let put = |it: &GroupOffset, out: &mut Vec<u8>| {
        put_bytes(out, it.group.as_bytes());
        put_partition(out, it.partition);
        out.put_i64(it.offset.0);
    };
    let mut out = begin(MAGIC);
    put_list(&mut out, &positions.committed, put);
    if !positions.has_only_committed() {
        put_list(&mut out, &positions.shared, put);
        put_list(&mut out, &positions.ends, |(partition, end), out| {
            put_partition(out, *partition);
            out.put_i64(end.0);
        });
    }
    out.put_u32(crc32c(&out));
    out.into()
}

#[must_use]
pub fn decode(bytes: Bytes) -> Option<Positions> {
    let get = |it: &mut Cursor| {
        Some(GroupOffset {
            group: it.text()?,
            partition: it.partition()?,
            offset: Offset(it.i64()?),
        })
    };
    let mut cursor = Cursor::begin_checked(&bytes, MAGIC)?;
    let mut positions = Positions {
        committed: cursor.list(get)?,
        ..Positions::default()
    };
    if cursor.0.is_empty() {
        return Some(positions);
    }
    positions.shared = cursor.list(get)?;
    positions.ends = cursor.list(|it| Some((it.partition()?, NextOffset(it.i64()?))))?;
    (cursor.finish(positions)).filter(|it| !it.has_only_committed())
}
