//! What the directory of a log holds, before the log is opened.

use std::path::Path;

use env::{Disk, EntryKind};
use types::Uuid;

use crate::error::StorageError;
use crate::format::bad_sectors;
use crate::format::names::{self, parse_segment_file};

/// The files in a directory, by kind.
#[derive(Default)]
pub(crate) struct Listing {
    pub(crate) segments: Vec<i64>,
    pub(crate) snapshots: Vec<i64>,
    pub(crate) temporary: Vec<String>,
    pub(crate) clean: bool,
    pub(crate) checkpoint: bool,
    pub(crate) claims: bool,
    pub(crate) state: bool,
    pub(crate) side_files: Vec<(i64, String)>,
    /// Segments from compaction that are not in place yet.
    pub(crate) compacted: Vec<String>,
}

pub(crate) async fn read_metadata<D: Disk>(
    disk: &D,
    dir: &Path,
) -> Result<Option<Uuid>, StorageError> {
    let path = dir.join(names::PARTITION_METADATA);
    let bytes = bad_sectors::read_whole(disk, &path)
        .await
        .map_err(StorageError::io(&path))?;
    let Some(bytes) = bytes else { return Ok(None) };
    let text = std::str::from_utf8(&bytes).ok();
    let id = text.and_then(|text| {
        let line = text.lines().find_map(|line| line.strip_prefix("topic_id:"));
        line.and_then(|id| id.trim().parse().ok())
    });
    id.map(Some)
        .ok_or_else(|| StorageError::damaged(&path, "names no topic id"))
}

pub(crate) async fn list<D: Disk>(disk: &D, dir: &Path) -> Result<Listing, StorageError> {
    let mut listing = Listing::default();
    for entry in disk.list(dir).await.map_err(StorageError::io(dir))? {
        if entry.kind != EntryKind::File {
            continue;
        }
        let name = entry.name;
        match name.as_str() {
            names::CLEAN => listing.clean = true,
            names::CHECKPOINT => listing.checkpoint = true,
            names::CLAIMS => listing.claims = true,
            names::STATE => listing.state = true,
            // The quorum can be writing its own files while its log is opened again.
            _ if name.starts_with("quorum-") => {}
            _ if name.ends_with(&format!(".{}", names::TEMPORARY)) => listing.temporary.push(name),
            _ => match parse_segment_file(&name) {
                Some((base, names::SNAPSHOT)) => listing.snapshots.push(base),
                Some((_, suffix)) if suffix.starts_with(names::COMPACTED) => {
                    listing.compacted.push(name);
                }
                Some((base, suffix)) => {
                    if suffix == names::LOG {
                        listing.segments.push(base);
                    }
                    listing.side_files.push((base, name));
                }
                None => {}
            },
        }
    }
    listing.segments.sort_unstable();
    listing.snapshots.sort_unstable();
    Ok(listing)
}
