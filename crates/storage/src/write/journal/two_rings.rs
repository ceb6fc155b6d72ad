//! Reads a journal of the formats 2 and 3, which a crash before an upgrade has left.
//!
//! Each part of such a file has two rings, `stride` bytes apart, with the same groups. A group begins
//! with the id of its file, and ends with one checksum.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use bytes::{Buf, Bytes};
use env::Disk;
use types::Uuid;

use crate::format::files::BLOCK;
use crate::write::journal::format::{Entries, Entry};
use crate::write::journal::reader::read_pieces;

const HEADER: usize = 16 + 8 + 8 + 4 + 4;
const CRC: usize = 4;
const GROUP_BYTES_MAX: u64 = (2 << 20) - BLOCK as u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Group {
    position: u64,
    /// The logs of all groups before this position have settled.
    settled: u64,
    stride: u32,
    /// Includes the part of the next group, so recovery notices if that was cut off.
    parts: u32,
}

impl Group {
    /// The size of a group with so many bytes of entries.
    fn len(entries: usize) -> u64 {
        (HEADER + entries + CRC).next_multiple_of(BLOCK as usize) as u64
    }

    /// A shorter file has lost both copies of something.
    fn file_bytes_min(&self) -> u64 {
        u64::from(2 * self.parts - 1) * u64::from(self.stride)
    }

    /// The header at the start of `bytes`, and the size of its entries. Both may be damaged.
    fn header(id: Uuid, bytes: &[u8]) -> Option<(Group, usize)> {
        let mut header = bytes.get(..HEADER)?.strip_prefix(&id.0)?;
        let (position, settled, layout) = (header.get_u64(), header.get_u64(), header.get_u32());
        // The stride is a multiple of a block. Its low bits count the parts after the first.
        let group = Group {
            position,
            settled,
            stride: layout - layout % BLOCK,
            parts: layout % BLOCK + 1,
        };
        Some((group, header.get_u32() as usize))
    }

    /// The group at the start of `bytes`, with its entries, if it is complete.
    fn decode(id: Uuid, bytes: &[u8]) -> Option<(Group, &[u8])> {
        let (group, len) = Group::header(id, bytes)?;
        let (body, rest) = bytes.split_at_checked(HEADER + len)?;
        rest.starts_with(&records::crc32c(body).to_be_bytes())
            .then(|| (group, &body[HEADER..]))
    }
}

#[derive(Default)]
pub(super) struct Content {
    /// The bytes of the file that were searched.
    len: u64,
    /// The intact groups with their entries, by position.
    groups: BTreeMap<u64, (Group, Bytes)>,
    /// The highest `settled` of an intact group.
    settled: u64,
    /// The headers of the other groups, by their places.
    broken: BTreeMap<u64, (Group, usize)>,
    unreadable: BTreeSet<u64>,
}

impl Content {
    pub(super) async fn read<D: Disk>(disk: &D, path: &Path, id: Uuid) -> io::Result<Content> {
        let (mut content, mut rest) = (Content::default(), Vec::new());
        let take = |piece: &[u8]| {
            rest.extend_from_slice(piece);
            let searched = content.search(id, &rest, false);
            rest.drain(..searched);
        };
        content.unreadable = read_pieces(disk, path, take).await?;
        content.search(id, &rest, true);
        Ok(content)
    }

    /// Searches the next bytes of the file. Returns how many of them are done: a group may go on after
    /// them, unless they `are_last`.
    fn search(&mut self, id: Uuid, bytes: &[u8], are_last: bool) -> usize {
        let mut rest = bytes;
        while !rest.is_empty() {
            let header = Group::header(id, rest);
            let entry_bytes = header.map_or(0, |(_, len)| len.min(GROUP_BYTES_MAX as usize));
            if !are_last && (rest.len() as u64) < Group::len(entry_bytes) {
                break;
            }
            match Group::decode(id, rest) {
                Some((group, entries)) => self.keep(group, entries),
                None => self.broken.extend(header.map(|it| (self.len, it))),
            }
            let block = rest.len().min(BLOCK as usize);
            rest = &rest[block..];
            self.len += block as u64;
        }
        bytes.len() - rest.len()
    }

    fn keep(&mut self, group: Group, entries: &[u8]) {
        if group.settled > self.settled {
            self.settled = group.settled;
            self.groups = self.groups.split_off(&group.settled);
        }
        if group.position >= self.settled {
            let copy = || (group, Bytes::copy_from_slice(entries));
            self.groups.entry(group.position).or_insert_with(copy);
        }
    }

    /// The entries of all groups that were found.
    pub(super) fn intact_entries(&self) -> Entries {
        let groups = self.groups.values().map(|(_, entries)| entries.clone());
        let entries = |mut rest| std::iter::from_fn(move || Entry::decode(&mut rest));
        groups.flat_map(entries).collect()
    }

    /// The entries that logs may need. `None` if some are missing.
    pub(super) fn entries(&self, has_marker: bool) -> Option<Entries> {
        let Some((_, (newest, _))) = self.groups.last_key_value() else {
            return (!has_marker && self.unreadable.len() < 2).then(Vec::new);
        };
        if has_marker && self.len < newest.file_bytes_min() {
            return None;
        }
        // Both copies of a still newer group could be there, each with another bad block.
        let stride = u64::from(newest.stride);
        let reach = Group::len(GROUP_BYTES_MAX as usize).min(stride / 2);
        let near_copy = |at: &u64| at + stride - reach..at + stride + reach;
        let mut in_first_rings = self
            .unreadable
            .iter()
            .filter(|at| *at % (2 * stride) < stride);
        if in_first_rings.any(|at| self.unreadable.range(near_copy(at)).next().is_some()) {
            return None;
        }
        let (mut position, mut entries) = (newest.settled, Vec::new());
        while position <= newest.position {
            let mut rest = self.groups.get(&position)?.1.clone();
            position += Group::len(rest.len());
            while !rest.is_empty() {
                entries.push(Entry::decode(&mut rest)?);
            }
        }
        // The group at `position` may be torn. But a later one began only when that one was durable.
        (!self.has_header_after(position, stride)).then_some(entries)
    }

    /// No checksum proves the header of a damaged group, so both copies must agree.
    fn has_header_after(&self, position: u64, stride: u64) -> bool {
        self.broken.iter().any(|(at, header)| {
            header.0.position > position && self.broken.get(&(at + stride)) == Some(header)
        })
    }
}
