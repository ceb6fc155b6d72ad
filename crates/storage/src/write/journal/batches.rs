//! The batches of an entry that an earlier process has left.
//!
//! A journal can be larger than the memory that a start may take. So the batches of some intact groups stay in the
//! file, and are read again when their log opens.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use env::{Disk, File, OpenOptions};
use types::sometimes;

use crate::error::{StorageError, is_starved};
use crate::format::files::BLOCK;
use crate::write::journal::format::{Entries, Entry};
use crate::write::journal::sectors::{Found, Key, PAYLOAD, SECTOR, Stamp, places};

pub(super) type OldEntries = Vec<(Entry<String>, Batches)>;

#[derive(Clone)]
pub(super) enum Batches {
    /// They are empty if the journal has lost them.
    InMemory(Bytes),
    /// These bytes of the group's payload.
    InFile(Arc<Place>, Range<u32>),
}

/// Where a group was found intact.
pub(super) struct Place {
    pub(super) path: Arc<Path>,
    pub(super) key: Key,
    pub(super) position: u64,
    /// Its bytes in the file.
    pub(super) bytes: Range<u64>,
}

impl Batches {
    pub(super) fn is_lost(&self) -> bool {
        matches!(self, Batches::InMemory(it) if it.is_empty())
    }
}

/// # Errors
/// A group has gone bad since it was found. The next start treats that as damage.
pub(super) async fn load<D: Disk>(disk: &D, old: OldEntries) -> Result<Entries, StorageError> {
    let mut entries = Vec::with_capacity(old.len());
    let mut open: Option<(Arc<Path>, D::File)> = None;
    for (entry, batches) in old {
        let batches = match batches {
            Batches::InMemory(batches) => batches,
            Batches::InFile(place, range) => {
                let failed = || StorageError::io(&place.path);
                let file = match open.take() {
                    Some((path, file)) if Arc::ptr_eq(&path, &place.path) => file,
                    _ => (disk.open(&place.path, OpenOptions::READ).await).map_err(failed())?,
                };
                let range = range.start as usize..range.end as usize;
                let batches = place.read(&file, range).await.map_err(failed())?;
                open = Some((place.path.clone(), file));
                batches
            }
        };
        entries.push((entry, batches));
    }
    Ok(entries)
}

impl Place {
    async fn read(&self, file: &impl File, range: Range<usize>) -> io::Result<Bytes> {
        sometimes!(Uncommon: "recovery reads an entry of the journal again");
        let sectors = range.start / PAYLOAD..range.end.div_ceil(PAYLOAD);
        let at = self.bytes.start + (sectors.start * SECTOR) as u64;
        let read = readable(file.read_at(at, sectors.len() * SECTOR).await)?;
        let mut payload = Vec::with_capacity(sectors.len() * PAYLOAD);
        for (_, sector) in self.own_sectors(at, &read) {
            payload.extend_from_slice(&sector[..PAYLOAD]);
        }
        match payload.len() == sectors.len() * PAYLOAD {
            true => Ok(Bytes::from(payload)
                .slice(range.start % PAYLOAD..)
                .slice(..range.len())),
            false => self.read_with_parity(file, range).await,
        }
    }

    async fn read_with_parity(&self, file: &impl File, range: Range<usize>) -> io::Result<Bytes> {
        let block = BLOCK as usize;
        let mut found = Found::new((self.bytes.end - self.bytes.start) as usize / block);
        for at in self.bytes.clone().step_by(block) {
            let read = readable(file.read_at(at, block).await)?;
            (self.own_sectors(at, &read)).for_each(|(index, sector)| found.add(index, sector));
        }
        found.repaired();
        let batches = found.intact(range).map(Bytes::copy_from_slice);
        batches.ok_or_else(|| io::Error::other("was damaged during the start: restart the node"))
    }

    /// The valid sectors of this group among the `bytes` from `at` on, with their indexes.
    fn own_sectors<'a>(
        &self,
        at: u64,
        bytes: &'a [u8],
    ) -> impl Iterator<Item = (usize, &'a [u8; SECTOR])> {
        let sectors = bytes.as_chunks().0.iter().zip(places(at));
        sectors.filter_map(|(bytes, at)| match self.key.stamp(at, bytes)? {
            Stamp::Group {
                position, sector, ..
            } if position == self.position => Some((sector, bytes)),
            _ => None,
        })
    }
}

/// What the disk cannot read counts as missing.
fn readable(read: io::Result<Bytes>) -> io::Result<Bytes> {
    match read {
        Err(error) if !is_starved(&error) => Ok(Bytes::new()),
        read => read,
    }
}
