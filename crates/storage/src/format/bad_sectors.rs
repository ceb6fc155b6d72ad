//! Tells an unreadable sector from a failed disk.
//!
//! A sector is bad if it fails again and again, while the disk still reads another file of the log. Its
//! block then reads as garbage, so the checksums report it like any other corruption. If the disk reads
//! nothing, the error stays an error, and no record counts as damaged.

use std::io;
use std::path::Path;

use bytes::Bytes;
use env::{Disk, File, OpenMode};

use crate::error::is_starved;
use crate::format::{files, names};

const BLOCK: usize = OpenMode::ALIGNMENT;
/// Zeros would look like a sector that was never written.
const GARBAGE: u8 = 0xff;
/// A block is bad after so many errors, each of which was followed by a good read of another file.
const FAILURES_MAX: u32 = 2;

/// What could be read of a range.
pub(crate) struct Patched {
    /// They have garbage in place of each bad block.
    pub(crate) bytes: Bytes,
    pub(crate) has_bad_blocks: bool,
}

/// Reads `len` bytes from `start` on with `read`, after a plain read of the file at `path` has failed. Both
/// numbers are multiples of a block.
///
/// # Errors
/// The whole disk fails, or the process lacks resources.
pub(crate) async fn read_around<D: Disk, F: Future<Output = io::Result<Bytes>>>(
    disk: &D,
    path: &Path,
    (start, len): (u64, usize),
    read: impl Fn(u64, usize) -> F,
) -> io::Result<Patched> {
    let (mut bytes, mut has_bad_blocks) = (Vec::with_capacity(len), false);
    let (mut step, mut failures) = (len, 0);
    while bytes.len() < len {
        let wanted = step.min(len - bytes.len());
        match read(start + bytes.len() as u64, wanted).await {
            Ok(piece) => {
                bytes.extend_from_slice(&piece);
                if piece.len() < wanted {
                    break;
                }
                (step, failures) = (2 * wanted, 0);
            }
            Err(error) if is_starved(&error) || !disk_reads(disk, path).await => return Err(error),
            Err(_) if wanted > BLOCK => step = (wanted / 2).next_multiple_of(BLOCK),
            Err(_) if failures + 1 < FAILURES_MAX => failures += 1,
            Err(_) => {
                bytes.resize(bytes.len() + wanted, GARBAGE);
                (has_bad_blocks, failures) = (true, 0);
            }
        }
    }
    Ok(Patched {
        bytes: bytes.into(),
        has_bad_blocks,
    })
}

/// Reads a whole file of a log, with garbage in place of each bad block. Returns `None` if it does not exist.
///
/// # Errors
/// As for [`read_around`].
pub(crate) async fn read_whole<D: Disk>(disk: &D, path: &Path) -> io::Result<Option<Bytes>> {
    match files::read_whole(disk, path).await {
        Err(error) if !is_starved(&error) => {
            Box::pin(read_whole_around(disk, path)).await.map(Some)
        }
        read => read,
    }
}

async fn read_whole_around<D: Disk>(disk: &D, path: &Path) -> io::Result<Bytes> {
    let file = files::open_direct(disk, path).await?;
    let len = file.len().await? as usize;
    let blocks = (0, len.next_multiple_of(BLOCK));
    let read = read_around(disk, path, blocks, |at, len| file.read_at(at, len)).await?;
    Ok(read.bytes.slice(..len.min(read.bytes.len())))
}

/// Whether the disk can read another file in the directory of `failed`, without the page cache.
pub(crate) async fn disk_reads<D: Disk>(disk: &D, failed: &Path) -> bool {
    for name in [names::PARTITION_METADATA, names::STATE, names::CLAIMS] {
        let path = failed.with_file_name(name);
        if path != failed
            && let Ok(file) = files::open_direct(disk, &path).await
            && file.read_at(0, BLOCK).await.is_ok_and(|it| !it.is_empty())
        {
            return true;
        }
    }
    false
}
