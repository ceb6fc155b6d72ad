//! Tables that list the entries of a group, and lie outside that group.
//!
//! Each group has the tables of the groups before it, after its own entries. So recovery knows which
//! logs and offsets a destroyed group had, and where its intact entries begin. A table has the headers
//! of the entries, without their batches. Zeros end the tables.

use std::collections::VecDeque;

use bytes::{Buf, BufMut, Bytes};

use super::format::{Entry, take};

const HEADER: usize = 8 + 4 + 4;
/// The tables of older groups only use space that would be padding.
const TABLES_MAX: usize = 16;
/// The table of the previous group may make a group longer by this size, or by this fraction.
const EXTRA_BYTES: usize = 8 << 10;
const EXTRA_FRACTION: usize = 16;

/// The encoded tables of the last groups, the newest first.
#[derive(Default)]
pub(super) struct Recent(VecDeque<Bytes>);

impl Recent {
    /// The group at `position` has `len` bytes in the file, and entries with these headers.
    pub(super) fn push<'a>(
        &mut self,
        position: u64,
        len: u64,
        headers: impl Iterator<Item = &'a [u8]> + Clone,
    ) {
        let header_bytes: usize = headers.clone().map(<[u8]>::len).sum();
        let mut table = Vec::with_capacity(HEADER + header_bytes);
        table.put_u64(position);
        table.put_u32(len as u32);
        table.put_u32(header_bytes as u32);
        headers.for_each(|it| table.put_slice(it));
        self.0.truncate(TABLES_MAX - 1);
        self.0.push_front(table.into());
    }

    /// The room that a group with `entry_bytes` makes for tables. Both together stay within `bytes_max`.
    pub(super) fn extra_bytes(&self, entry_bytes: usize, bytes_max: usize) -> usize {
        let len = self.0.front().map_or(0, Bytes::len);
        let is_cheap = len <= EXTRA_BYTES.max(entry_bytes / EXTRA_FRACTION);
        match is_cheap && entry_bytes + len <= bytes_max {
            true => len,
            false => 0,
        }
    }

    /// The newest tables, as many as fit.
    pub(super) fn fitting(&self, mut room: usize) -> Vec<Bytes> {
        let fitting = self.0.iter().take_while(|table| {
            let left = room.checked_sub(table.len());
            left.inspect(|left| room = *left).is_some()
        });
        fitting.cloned().collect()
    }
}

/// What a group had.
pub(super) struct Table {
    /// The size of the group in the file.
    pub(super) len: u64,
    headers: Bytes,
}

impl Table {
    /// Takes the next table from `bytes`. Returns it with the position of its group.
    pub(super) fn decode(bytes: &mut Bytes) -> Option<(u64, Table)> {
        let mut header = take(bytes, HEADER)?;
        let (position, len) = (header.get_u64(), u64::from(header.get_u32()));
        let headers = take(bytes, header.get_u32() as usize)?;
        (len > 0).then_some((position, Table { len, headers }))
    }

    /// The entries in order, each with the size of its batches.
    pub(super) fn entries(&self) -> impl Iterator<Item = (Entry<String>, usize)> + use<> {
        let mut rest = self.headers.clone();
        std::iter::from_fn(move || Entry::decode_header(&mut rest))
    }
}
