//! The open file of a journal. It writes each group with one call, over sectors that are valid.
//!
//! Recovery takes zeros for damage, and a sync of new blocks must also write metadata of the file
//! system. So [blanks](super::sectors) go ahead of the groups, during the first lap of each part.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use env::{Disk, File, OpenMode, OpenOptions};
use futures_util::future::join_all;
use types::{Uuid, sometimes};

use crate::format::files::{self, BLOCK};
use crate::write::journal::format::group_len;
use crate::write::journal::sectors::{Key, filled};
use crate::write::journal::space::{Place, Size};

/// Blanks reach at least so far ahead, in a journal of the usual size.
const LEAD_BYTES: u64 = 512 << 10;
/// The size of the largest write buffer.
const BLANKS_BYTES_MAX: u64 = 2 << 20;

pub(super) struct Rings<D: Disk> {
    disk: D,
    file: D::File,
    key: Key,
    size: Size,
    /// For the first ring of each part, by its start: where its valid sectors end.
    valid_to: BTreeMap<u64, u64>,
    pub(super) has_marker: bool,
    /// It takes no more groups, and is deleted when all logs have settled.
    pub(super) is_retired: bool,
}

impl<D: Disk> Rings<D> {
    pub(super) async fn create(
        disk: &D,
        path: &Path,
        id: Uuid,
        size: Size,
        mode: OpenMode,
    ) -> io::Result<Rings<D>> {
        let mut file = disk.open(path, OpenOptions::CREATE).await?;
        if mode == OpenMode::Direct
            && let Ok(direct) = disk.open(path, files::WRITE.mode(mode)).await
        {
            sometimes!(Uncommon: "the journal bypasses the page cache");
            file = direct;
        }
        Ok(Rings {
            disk: disk.clone(),
            file,
            key: Key::of(id),
            size,
            valid_to: BTreeMap::new(),
            has_marker: false,
            is_retired: false,
        })
    }

    /// Makes a group with these pieces of entries and tables durable. Returns the bytes that the disk has got.
    pub(super) async fn write(&mut self, place: &Place, entries: &[&[u8]]) -> io::Result<u64> {
        let lead = (self.size.ring_bytes() / 64).min(LEAD_BYTES);
        let lead = lead.next_multiple_of(u64::from(BLOCK)).max(2 * place.len);
        let next_at = place.header.next_at;
        // Recovery also looks at the place after the newest group.
        let mut first = self.blanks(place.at, place.len, lead);
        first.extend(self.blanks(next_at, group_len(0), lead));
        sometimes!(Uncommon: "a group waits for its blanks" if !first.is_empty());
        let waited_for = self.write_all(first).await?;
        let mut writes = self.blanks(next_at, lead, lead);
        let header = place.header.encode();
        for at in self.size.copies_of(place.at) {
            let pieces = [&header[..]].into_iter().chain(entries.iter().copied());
            let fill = |out: &mut [u8]| self.key.group(at, place.position, pieces, out);
            writes.push((at, self.buffer(place.len, fill)));
        }
        Ok(waited_for + self.write_all(writes).await?)
    }

    /// Writes as much as the smallest group does, to a file that has no groups. Returns that size.
    pub(super) async fn probe(&self) -> io::Result<u64> {
        let blanks = self.buffer(group_len(0), |out| self.key.blanks(0, out));
        self.write_all(vec![(0, blanks)]).await
    }

    /// If `len` bytes at `at` are not all valid yet, returns the blanks up to `lead` bytes after them.
    fn blanks(&mut self, at: u64, len: u64, lead: u64) -> Vec<(u64, Bytes)> {
        let Range { start, end } = self.size.ring_around(at);
        let valid_to = self.valid_to.entry(start).or_insert(start);
        if *valid_to >= end.min(at + len) {
            return Vec::new();
        }
        let from = std::mem::replace(valid_to, end.min(at + len + lead));
        let to = *valid_to;
        let pieces = (from..to).step_by(BLANKS_BYTES_MAX as usize);
        let writes = pieces.flat_map(|at| {
            let len = BLANKS_BYTES_MAX.min(to - at);
            self.size.copies_of(at).map(move |at| (at, len))
        });
        let blanks = |(at, len)| (at, self.buffer(len, |out| self.key.blanks(at, out)));
        writes.map(blanks).collect()
    }

    fn buffer(&self, len: u64, fill: impl FnOnce(&mut [u8])) -> Bytes {
        filled(|len| self.disk.write_buffer(len), len as usize, fill)
    }

    /// Only one of the writes learns of a failure, so none is durable until all have ended.
    async fn write_all(&self, writes: Vec<(u64, Bytes)>) -> io::Result<u64> {
        let bytes = writes.iter().map(|(_, bytes)| bytes.len() as u64).sum();
        let write = |(at, bytes)| self.file.write_durably(at, vec![bytes]);
        let results = join_all(writes.into_iter().map(write)).await;
        results.into_iter().collect::<io::Result<()>>()?;
        Ok(bytes)
    }
}
