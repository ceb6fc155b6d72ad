//! A disk that holds the journals of a node (`ottla.disk.journal.dir`), in a folder for each log directory.
//!
//! A node can do without this disk, so no fault of it prevents a start. Each log directory has a
//! [`Link`] to its folder. With it, the node tells an unmounted disk from a new one, and never formats
//! a mount point.

use std::io;
use std::path::{Path, PathBuf};

use env::Disk;
use types::{BrokerId, ClusterId, Uuid};

use crate::format::files;
use crate::format::names::JOURNAL_DISK;

/// The folder of a log directory on the disk of the journals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnDisk {
    pub(crate) folder: PathBuf,
    /// Why the node runs without a journal.
    pub(crate) fault: Option<Fault>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) cause: String,
    pub(crate) next: String,
    /// A disk that cannot be written may still have the journals that logs need.
    pub(crate) may_read: bool,
}

/// Whose journals the disk holds.
#[derive(Clone, Copy)]
pub struct Owner {
    pub node_id: BrokerId,
    pub cluster_id: ClusterId,
    /// The id that an empty directory gets.
    pub fresh_id: Uuid,
}

/// The file `journal-disk`, which a log directory and its folder both have.
///
/// Each new journal gets the next generation: first in the log directory, and then in the folder. So a
/// log directory with a lower generation than its folder has gone back to a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) folder: PathBuf,
    pub(crate) generation: u64,
}

impl Link {
    /// `None` if the file in `dir` is missing or damaged.
    pub(crate) async fn read<D: Disk>(disk: &D, dir: &Path) -> Option<Link> {
        let bytes = files::read_whole(disk, &dir.join(JOURNAL_DISK))
            .await
            .ok()??;
        let (crc, line) = std::str::from_utf8(&bytes).ok()?.split_once('\n')?;
        let (generation, folder) = line.strip_suffix('\n')?.split_once(' ')?;
        let link = Link {
            folder: folder.into(),
            generation: generation.parse().ok()?,
        };
        (u32::from_str_radix(crc, 16) == Ok(records::crc32c(line.as_bytes()))).then_some(link)
    }

    pub(super) async fn write<D: Disk>(&self, disk: &D, dir: &Path) -> io::Result<()> {
        let line = format!("{} {}\n", self.generation, self.folder.display());
        let text = format!("{:08x}\n{line}", records::crc32c(line.as_bytes()));
        files::replace_durably(disk, &dir.join(JOURNAL_DISK), text.into()).await
    }
}
