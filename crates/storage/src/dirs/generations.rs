//! Notices that one log directory of a node is older than another, because only that one came back from a snapshot.
//!
//! The first directory and each further one both have a file with the same number, their *generation*. It grows while
//! logs take records, and at a stop. A start that finds the numbers apart [holds](crate::write::journal) the logs of the older
//! directory. The number stands still while logs are held, so that the right disk is not old when it returns.
//!
//! No acknowledgement waits for the files. A start that cannot read one of them compares nothing.

use std::io;
use std::path::Path;
use std::sync::atomic::Ordering;

use bytes::{Buf, BufMut};
use env::{Disk, File, IoClass, SyncKind};

use crate::dirs::logs::Logs;
use crate::dirs::placement::DataDir;
use crate::error::StorageError;
use crate::format::{files, names};

/// A crash can leave the numbers one apart, and two if a disk has also lost a write.
const APART_MAX: u64 = 2;
/// After so many calls of [`Logs::advance_generation`], a start notices each earlier snapshot. The first call of a
/// process only repeats the number that it found, which may not be durable.
pub const ROUNDS: u64 = APART_MAX + 2;

impl<D: Disk> Logs<D> {
    /// Call this before a journal is read.
    pub async fn compare_generations(&self) {
        let dirs = self.placement().dirs();
        for (index, dir) in dirs.iter().enumerate().skip(1) {
            let Some(name) = file_name(dir).filter(|_| dir.is_online()) else {
                continue;
            };
            let first = read(&self.disk, &dirs[0].path.join(&name)).await;
            let own = read(&self.disk, &dir.path.join(&name)).await;
            let newest = first.max(own).unwrap_or(0);
            dir.generation.store(newest, Ordering::Relaxed);
            if let (Some(first), Some(own)) = (first, own)
                && first.abs_diff(own) > APART_MAX
            {
                let (older, newer) = if own < first { (index, 0) } else { (0, index) };
                self.journals[older].set_older_than(&dirs[newer].path, newest);
            }
        }
    }

    /// Stores the next generation of the further directory with this index, unless one of the two disks is out of use.
    ///
    /// # Errors
    /// A disk fails. The next call stores the same number again.
    pub async fn advance_generation(&self, index: usize) -> Result<(), StorageError> {
        let dirs = self.placement().dirs();
        let (pair, dir) = ([0, index], &dirs[index]);
        let is_usable = |it: &usize| dirs[*it].is_online() && !dirs[*it].hangs();
        let Some(name) = file_name(dir).filter(|_| pair.iter().all(is_usable)) else {
            return Ok(());
        };
        for it in pair {
            // This notes durably that the directory is the older one.
            self.journals[it].load(&self.disk).await?;
        }
        let generation = dir.generation.load(Ordering::Relaxed);
        for it in pair {
            self.write_generation(&dirs[it].path, &name, generation)
                .await?;
        }
        if !pair.iter().any(|it| self.journals[*it].holds_any()) {
            dir.generation.store(generation + 1, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Overwrites the file in place, which needs no room on the disk.
    async fn write_generation(
        &self,
        dir: &Path,
        name: &str,
        generation: u64,
    ) -> Result<(), StorageError> {
        let path = dir.join(name);
        let opened = self.disk.open(&path, files::WRITE).await;
        let mut bytes = generation.to_be_bytes().to_vec();
        bytes.put_u32(records::crc32c(&bytes));
        let written = match opened {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.check_mounted(dir).await?;
                files::replace_durably(&self.disk, &path, bytes.into()).await
            }
            Err(error) => Err(error),
            Ok(file) => {
                let file = file.for_class(IoClass::Background);
                match file.write_at(0, vec![bytes.into()]).await {
                    Ok(()) => file.sync(SyncKind::Data).await,
                    failed => failed,
                }
            }
        };
        written.map_err(StorageError::io(&path))
    }
}

fn file_name(further: &DataDir) -> Option<String> {
    let id = u128::from_be_bytes(further.id?.0);
    Some(format!("{}{id:032x}", names::GENERATION_PREFIX))
}

async fn read<D: Disk>(disk: &D, path: &Path) -> Option<u64> {
    let bytes = files::read_whole(disk, path).await.ok()??;
    let (number, mut rest) = bytes.split_first_chunk()?;
    (rest.try_get_u32().ok()? == records::crc32c(number)).then(|| u64::from_be_bytes(*number))
}
