//! Reads and replaces small files, so that a crash never leaves an incomplete one.
//!
//! To replace a file: write a temporary file, sync it, rename it, and sync the directory. The order
//! matters. Otherwise a crash could leave the name without its content. When reading, a missing
//! file is not the same as a file that cannot be read.

use std::io;
use std::path::Path;

use bytes::Bytes;
use env::{Disk, File, IoClass, OpenMode, OpenOptions, SyncKind};

use crate::format::names;

/// Opens a file for writing, but does not create it.
pub(crate) const WRITE: OpenOptions = OpenOptions {
    write: true,
    ..OpenOptions::READ
};

/// Opens a file for reads of whole blocks. They bypass the page cache, if the file system allows that.
pub(crate) async fn open_direct<D: Disk>(disk: &D, path: &Path) -> io::Result<D::File> {
    match disk
        .open(path, OpenOptions::READ.mode(OpenMode::Direct))
        .await
    {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            disk.open(path, OpenOptions::READ).await
        }
        opened => opened,
    }
}

/// Reads a whole file. Returns `None` if it does not exist.
pub async fn read_whole<D: Disk>(disk: &D, path: &Path) -> io::Result<Option<Bytes>> {
    let file = match disk.open(path, OpenOptions::READ).await {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let len = file.len().await?;
    let len = usize::try_from(len).map_err(|_| io::Error::from(io::ErrorKind::FileTooLarge))?;
    file.for_class(IoClass::Read)
        .read_at(0, len)
        .await
        .map(Some)
}

/// Writes and syncs a temporary file and renames it to `path`. This is durable after the next sync
/// of the directory.
pub(crate) async fn replace<D: Disk>(disk: &D, path: &Path, contents: Bytes) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".");
    temporary.push(names::TEMPORARY);
    let temporary = Path::new(&temporary);
    let file = disk.open(temporary, OpenOptions::CREATE).await?;
    let file = file.for_class(IoClass::Background);
    let length = contents.len() as u64;
    file.write_at(0, vec![contents]).await?;
    file.set_len(length).await?;
    file.sync(SyncKind::All).await?;
    disk.rename(temporary, path).await
}

/// Like [`replace`], and syncs the directory.
pub async fn replace_durably<D: Disk>(disk: &D, path: &Path, contents: Bytes) -> io::Result<()> {
    replace(disk, path, contents).await?;
    let dir = path
        .parent()
        .expect("every file of a log is in a directory");
    disk.sync_dir(dir).await
}

/// Deletes a file if it exists.
pub(crate) async fn remove<D: Disk>(disk: &D, path: &Path) -> io::Result<()> {
    match disk.remove_file(path).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// The disk writes whole blocks of this size.
pub const BLOCK: u32 = OpenMode::ALIGNMENT as u32;
