//! The journal with which [`Memory`] survives a restart.
//!
//! ```text
//! frame:  checksum u32 | length u64 | entries
//! entry:  kind u8 | space u32 | for PUT and DELETE: length u32, key | for PUT: length u32, value
//! ```
//!
//! A frame has whole batches. Its checksum also covers that of the frame before, so a frame that a
//! power loss has left behind a gap never counts. Reading ends at the first frame that is damaged.
//! When the journal has doubled, a new file with the whole state in one frame replaces it.

use std::io;
use std::path::PathBuf;

use bytes::{Buf, BufMut, Bytes};
use env::{Disk, File, Mutex, OpenOptions, SyncKind};

use super::{Backend, Memory, Pending, Space, Write};

const JOURNAL: &str = "journal";
const NEXT_JOURNAL: &str = "journal.next";

const PUT: u8 = 1;
const DELETE: u8 = 2;
const CLEAR: u8 = 3;
const RESET: u8 = 4;

const HEADER_BYTES: usize = 12;
/// A shorter journal is not worth replacing.
const REPLACE_BYTES_MIN: u64 = 64 * 1024;

/// [`Memory`] with a journal on a disk. [`Memory::open`] makes it.
pub struct Journaled<D: Disk> {
    memory: Memory,
    disk: D,
    directory: PathBuf,
    /// The entries that are not in the file yet. Changes of `memory` hold this lock.
    unwritten: Mutex<Vec<u8>>,
    /// `None` after a write has failed or was cancelled. The next flush then replaces the file.
    tail: tokio::sync::Mutex<Option<Tail<D::File>>>,
}

struct Tail<F> {
    file: F,
    end: u64,
    checksum: u32,
    replace_at: u64,
}

impl<D: Disk> Journaled<D> {
    pub(super) async fn open(disk: D, directory: PathBuf) -> io::Result<Journaled<D>> {
        let explain = |error: io::Error| {
            let why = match error.kind() {
                io::ErrorKind::WouldBlock => "another process uses it".to_owned(),
                _ => error.to_string(),
            };
            let text = format!("cannot open the state in {}: {why}", directory.display());
            io::Error::new(error.kind(), text)
        };
        let opened = async {
            disk.create_dir_all(&directory).await?;
            disk.lock_dir(&directory).await?;
            let path = directory.join(JOURNAL);
            let file = disk.open(&path, OpenOptions::CREATE).await?;
            let length = usize::try_from(file.len().await?).map_err(io::Error::other)?;
            Ok((file.read_at(0, length).await?, file))
        };
        let (mut rest, file) = opened.await.map_err(explain)?;
        let memory = Memory::default();
        let mut tail = Tail::new(file);
        while let Some((checksum, entries)) = read_frame(&rest, tail.checksum) {
            rest.advance(HEADER_BYTES + entries.len());
            tail.advance(checksum, HEADER_BYTES + entries.len());
            replay(entries, &memory).map_err(explain)?;
        }
        if !rest.is_empty() {
            tracing::info!(bytes = rest.len(), "the end of the journal is incomplete");
            tail.file.set_len(tail.end).await.map_err(explain)?;
        }
        Ok(Journaled {
            memory,
            disk,
            directory,
            unwritten: Mutex::default(),
            tail: tokio::sync::Mutex::new(Some(tail)),
        })
    }

    async fn write(&self) -> io::Result<()> {
        let mut slot = self.tail.lock().await;
        let tail = match slot.take() {
            Some(mut tail) if tail.end < tail.replace_at => {
                let entries = std::mem::take(&mut *self.unwritten.lock());
                tail.append(entries).await?;
                tail
            }
            _ => self.replace().await?,
        };
        *slot = Some(tail);
        Ok(())
    }

    async fn replace(&self) -> io::Result<Tail<D::File>> {
        let next = self.directory.join(NEXT_JOURNAL);
        let mut tail = Tail::new(self.disk.open(&next, OpenOptions::CREATE).await?);
        tail.file.set_len(0).await?;
        tail.append(self.snapshot()).await?;
        tail.file.sync(SyncKind::Data).await?;
        let journal = self.directory.join(JOURNAL);
        self.disk.rename(&next, &journal).await?;
        self.disk.sync_dir(&self.directory).await?;
        Ok(tail)
    }

    fn snapshot(&self) -> Vec<u8> {
        let mut unwritten = self.unwritten.lock();
        unwritten.clear();
        let mut entries = Vec::new();
        for (space, map) in self.memory.spaces().iter() {
            for (key, value) in map {
                put_entry(&mut entries, PUT, *space, &[key, value]);
            }
        }
        entries
    }
}

impl<F: File> Tail<F> {
    fn new(file: F) -> Tail<F> {
        Tail {
            file,
            end: 0,
            checksum: 0,
            replace_at: REPLACE_BYTES_MIN,
        }
    }

    async fn append(&mut self, entries: Vec<u8>) -> io::Result<()> {
        if entries.is_empty() {
            return Ok(());
        }
        let (checksum, length) = (checksum(self.checksum, &entries), entries.len());
        let mut header = Vec::with_capacity(HEADER_BYTES);
        header.put_u32(checksum);
        header.put_u64(length as u64);
        let frame = vec![header.into(), entries.into()];
        self.file.write_at(self.end, frame).await?;
        self.advance(checksum, HEADER_BYTES + length);
        Ok(())
    }

    fn advance(&mut self, checksum: u32, frame_bytes: usize) {
        if self.end == 0 {
            self.replace_at = REPLACE_BYTES_MIN.max(2 * frame_bytes as u64);
        }
        self.end += frame_bytes as u64;
        self.checksum = checksum;
    }
}

impl<D: Disk> Backend for Journaled<D> {
    fn place(&self) -> io::Result<Option<String>> {
        D::place_of(&self.directory)
    }

    fn get(&self, space: Space, key: &[u8]) -> io::Result<Option<Bytes>> {
        self.memory.get(space, key)
    }

    fn range(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        limit: usize,
    ) -> io::Result<Vec<(Bytes, Bytes)>> {
        self.memory.range(space, from, to, limit)
    }

    fn apply(&self, batch: &[Write]) -> io::Result<()> {
        let mut unwritten = self.unwritten.lock();
        for Write { space, key, value } in batch {
            match value {
                Some(value) => put_entry(&mut unwritten, PUT, *space, &[key, value]),
                None => put_entry(&mut unwritten, DELETE, *space, &[key]),
            }
        }
        self.memory.apply(batch)
    }

    fn clear(&self, space: Space) -> io::Result<()> {
        let mut unwritten = self.unwritten.lock();
        put_entry(&mut unwritten, CLEAR, space, &[]);
        self.memory.clear(space)
    }

    fn reset(&self) -> io::Result<()> {
        let mut unwritten = self.unwritten.lock();
        put_entry(&mut unwritten, RESET, Space(0), &[]);
        self.memory.reset()
    }

    fn flush(&self) -> Pending<'_> {
        Box::pin(self.write())
    }

    fn close(&self) -> Pending<'_> {
        Box::pin(async {
            let written = self.write().await;
            self.disk.unlock_dir(&self.directory).await;
            written
        })
    }
}

fn checksum(before: u32, entries: &[u8]) -> u32 {
    records::crc32c(&[before.to_be_bytes(), records::crc32c(entries).to_be_bytes()].concat())
}

fn put_entry(entries: &mut Vec<u8>, kind: u8, space: Space, fields: &[&Bytes]) {
    entries.put_u8(kind);
    entries.put_u32(space.0);
    for field in fields {
        entries.put_u32(u32::try_from(field.len()).expect("keys and values fit in a record"));
        entries.put_slice(field);
    }
}

/// The checksum and the entries of the first frame, if it is whole.
fn read_frame(bytes: &Bytes, before: u32) -> Option<(u32, Bytes)> {
    let mut bytes = bytes.clone();
    let stated = bytes.try_get_u32().ok()?;
    let length = usize::try_from(bytes.try_get_u64().ok()?).ok()?;
    let entries = (length <= bytes.len()).then(|| bytes.split_to(length))?;
    (length > 0 && checksum(before, &entries) == stated).then_some((stated, entries))
}

fn replay(mut entries: Bytes, memory: &Memory) -> io::Result<()> {
    let unknown = || io::Error::other("the journal has an unknown format; delete the directory");
    let field = |entries: &mut Bytes| match entries.try_get_u32() {
        Ok(length) if length as usize <= entries.len() => Ok(entries.split_to(length as usize)),
        _ => Err(unknown()),
    };
    while let Ok(kind) = entries.try_get_u8() {
        let space = Space(entries.try_get_u32().map_err(|_| unknown())?);
        match kind {
            PUT | DELETE => {
                let key = field(&mut entries)?;
                let value = (kind == PUT).then(|| field(&mut entries)).transpose()?;
                memory.apply(&[Write { space, key, value }])?;
            }
            CLEAR => memory.clear(space)?,
            RESET => memory.reset()?,
            _ => return Err(unknown()),
        }
    }
    Ok(())
}
