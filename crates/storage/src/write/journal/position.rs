//! The position of a journal, which its log directory stores in a file of its own.
//!
//! No acknowledgement waits for the file. With it, a start notices that the journal or the logs are
//! older than the other:
//!
//! * `head` is stored after the groups before it are durable. So a journal that ends earlier is outdated.
//! * If the journal has its own disk, `settled` is stored before a group says so. So logs with a lower
//!   one are outdated.
//!
//! The file is overwritten in place. A start that cannot read it makes neither check.

use std::io;
use std::path::Path;

use bytes::{Buf, BufMut, Bytes};
use env::{Disk, File, IoClass, OpenOptions, SyncKind};
use types::Uuid;

use crate::error::is_starved;
use crate::format::files::BLOCK;
use crate::write::journal::format::take;
use crate::write::journal::reader::read_pieces;

/// The room for tables.
pub(super) const TABLE_BYTES_MAX: usize = 3 * BLOCK as usize - 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Position {
    /// All groups before this position were durable.
    pub(super) head: u64,
    /// Their logs had settled up to this position.
    pub(super) settled: u64,
    /// The [tables](super::tables) of the groups before `head`.
    pub(super) tables: Bytes,
}

impl Position {
    /// `None` if the file of the journal with this id is missing or damaged.
    pub(super) async fn read<D: Disk>(
        disk: &D,
        path: &Path,
        id: Uuid,
    ) -> io::Result<Option<Position>> {
        let mut bytes = Vec::new();
        match read_pieces(disk, path, |it| bytes.extend_from_slice(it)).await {
            Ok(_) => Ok(Position::decode(bytes.into(), id)),
            Err(error) if is_starved(&error) => Err(error),
            Err(_) => Ok(None),
        }
    }

    /// Makes the content of the file durable.
    pub(super) async fn write<D: Disk>(
        &self,
        disk: &D,
        path: &Path,
        options: OpenOptions,
        id: Uuid,
    ) -> io::Result<()> {
        let file = disk.open(path, options).await?;
        let file = file.for_class(IoClass::Background);
        file.write_at(0, vec![self.encode(id)]).await?;
        file.sync(SyncKind::Data).await
    }

    /// The numbers have a checksum of their own, in the first sector. So a torn write costs only the tables.
    fn encode(&self, id: Uuid) -> Bytes {
        let mut out = Vec::with_capacity(BLOCK as usize);
        out.put_slice(&id.0);
        out.put_u64(self.head);
        out.put_u64(self.settled);
        out.put_u32(self.tables.len() as u32);
        out.put_u32(records::crc32c(&self.tables));
        out.put_u32(records::crc32c(&out));
        out.put_slice(&self.tables);
        out.resize(out.len().next_multiple_of(BLOCK as usize), 0);
        out.into()
    }

    fn decode(mut bytes: Bytes, id: Uuid) -> Option<Position> {
        let mut header = take(&mut bytes, 16 + 8 + 8 + 4 + 4)?;
        let crc = take(&mut bytes, 4)?.get_u32();
        if records::crc32c(&header) != crc || header.get_u128().to_be_bytes() != id.0 {
            return None;
        }
        let (head, settled) = (header.get_u64(), header.get_u64());
        let tables = take(&mut bytes, header.get_u32() as usize);
        let tables = tables.filter(|it| records::crc32c(it) == header.get_u32());
        Some(Position {
            head,
            settled,
            tables: tables.unwrap_or_default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_never_gives_another_position() {
        let (id, tables) = (Uuid([7; 16]), Bytes::from_static(b"tables"));
        let position = Position {
            head: 8192,
            settled: 4096,
            tables,
        };
        let bytes = position.encode(id);
        assert_eq!(
            Position::decode(bytes.clone(), id).as_ref(),
            Some(&position)
        );
        assert_eq!(Position::decode(bytes.clone(), Uuid::ZERO), None);
        for at in 0..50 {
            let mut damaged = bytes.to_vec();
            damaged[at] ^= 1;
            let without_tables = (at >= 44).then(|| Position {
                tables: Bytes::new(),
                ..position
            });
            assert_eq!(Position::decode(damaged.into(), id), without_tables);
            assert_eq!(Position::decode(bytes.slice(..at), id), without_tables);
        }
    }
}
