//! Writes to the active segment that wait in memory, so that many become one.
//!
//! While the [`crate::write::journal`] is busy, it makes small batches durable before their segment has
//! them. The segment gets them after about a second, in one write that can bypass the page cache.
//!
//! # Why this is safe
//! * A deferred write is like a write to the page cache that a power loss has taken, and recovery
//!   already repairs that. But `kill -9` takes it, too. So it is reported as written only when it is
//!   durable ([`crate::write::progress`]).
//! * Deferred blocks are written before any other change of the segment, and before each sync of it.
//!   One such write runs at a time, so an older last block never replaces a newer one.
//! * A block stays here until it is in the file, and readers take it from here.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use env::{Disk, File, Mutex, OpenMode};
use types::{NextOffset, sometimes};

use crate::format::{files, names};
use crate::write::directory::Directory;
use crate::write::failure::{Failure, step};
use crate::write::job::Writer;
use crate::write::journal::Memory;
use crate::write::tail::Chunk;

/// The deferred writes of one log.
pub(crate) struct Deferred<D: Disk> {
    waiting: Mutex<Option<Box<Waiting<D>>>>,
    /// Held during a write. It stays `true` if that is cancelled, because the write can still land.
    turn: tokio::sync::Mutex<bool>,
}

struct Waiting<D: Disk> {
    writer: Writer<D>,
    /// Writes of this size use direct I/O.
    direct_bytes_min: usize,
    /// They follow each other in the file.
    pieces: VecDeque<Piece>,
    /// The offset after their batches.
    end: NextOffset,
    /// The number of pieces that were ever added.
    added: u64,
    /// It counts the memory of all logs.
    memory: Arc<Memory>,
}

/// Whole blocks of the file.
#[derive(Clone)]
struct Piece {
    number: u64,
    start: u32,
    blocks: Bytes,
    /// The size of the buffer that `blocks` keeps.
    memory: usize,
}

impl Piece {
    fn end(&self) -> u32 {
        self.start + self.blocks.len() as u32
    }
}

impl<D: Disk> Deferred<D> {
    pub(crate) fn new() -> Arc<Deferred<D>> {
        Arc::new(Deferred {
            waiting: Mutex::new(None),
            turn: tokio::sync::Mutex::new(false),
        })
    }

    /// Adds the next chunks of the segment. Their space must be allocated.
    pub(crate) fn add(
        &self,
        memory: &Arc<Memory>,
        writer: &Writer<D>,
        direct_bytes_min: usize,
        chunks: &[Chunk],
    ) {
        let mut waiting = self.waiting.lock();
        let waiting = waiting.get_or_insert_with(|| {
            Box::new(Waiting {
                writer: writer.clone(),
                direct_bytes_min,
                pieces: VecDeque::new(),
                end: NextOffset(0),
                added: 0,
                memory: memory.clone(),
            })
        });
        assert_eq!(
            waiting.writer.segment, writer.segment,
            "a segment is written before it is closed"
        );
        waiting.direct_bytes_min = direct_bytes_min;
        for chunk in chunks {
            waiting.add(chunk);
            waiting.end = chunk.place.mark.offset;
        }
    }

    /// Writes all blocks to the file. After an error, they still wait.
    ///
    /// Direct I/O opens the file by its name. So it needs `dir`, which keeps a new log from getting
    /// that name meanwhile.
    pub(crate) async fn write(&self, dir: Option<&Directory<D>>) -> Result<(), Failure> {
        if self.waiting.lock().is_none() {
            return Ok(());
        }
        Box::pin(self.write_in_turn(dir))
            .await
            .map_err(step("writing batches"))
    }

    async fn write_in_turn(&self, dir: Option<&Directory<D>>) -> io::Result<()> {
        let mut is_writing = self.turn.lock().await;
        if std::mem::replace(&mut *is_writing, true) {
            return Err(io::Error::other("an earlier write was cancelled"));
        }
        let written = self.write_waiting(dir).await;
        *is_writing = false;
        written
    }

    async fn write_waiting(&self, dir: Option<&Directory<D>>) -> io::Result<()> {
        let Some((writer, large_upto, start, blocks, added)) =
            self.waiting.lock().as_deref().map(|it| {
                let start = it.pieces[0].start;
                let blocks = Vec::from_iter(it.pieces.iter().map(|piece| piece.blocks.clone()));
                let is_large = blocks.iter().map(Bytes::len).sum::<usize>() >= it.direct_bytes_min;
                (
                    it.writer.clone(),
                    is_large.then_some(it.end),
                    start,
                    blocks,
                    it.added,
                )
            })
        else {
            return Ok(());
        };
        let dir = dir.filter(|_| large_upto.is_some() && writer.mode == OpenMode::Buffered);
        // The log's own handle is slower, but it needs no descriptor and always works.
        let (mut file, permit) = (writer.file, dir.and_then(|it| it.budget().try_turn()));
        if let (Some(dir), Some(end), Some(_)) = (dir, large_upto, &permit) {
            let path = dir.segment_file(writer.segment, names::LOG);
            let options = files::WRITE.mode(OpenMode::Direct);
            if let Ok(direct) = dir.disk().open(&path, options).await {
                sometimes!(Uncommon: "deferred writes bypass the page cache");
                dir.assume_direct(end);
                file = direct;
            }
        }
        file.write_at(u64::from(start), blocks).await?;
        let mut waiting = self.waiting.lock();
        waiting.take_if(|it| {
            it.forget_before(added);
            sometimes!(Uncommon: "a log defers a write while it writes earlier ones"
                if !it.pieces.is_empty());
            it.pieces.is_empty()
        });
        Ok(())
    }

    /// Reads `len` bytes at `start` from the file of `segment`, with the blocks that it still lacks.
    /// Returns what `check` makes of them.
    pub(crate) async fn read_then<T: Send + 'static>(
        &self,
        file: &D::File,
        segment: i64,
        start: u32,
        len: usize,
        check: impl FnOnce(Bytes) -> T + Send + 'static,
    ) -> io::Result<T> {
        // A piece can leave while the file is read, so it is taken first.
        let missing = self.pieces_in(segment, start, len);
        let check = move |read| check(with_pieces(read, start, missing));
        file.read_then(u64::from(start), len, check).await
    }

    fn pieces_in(&self, segment: i64, start: u32, len: usize) -> Vec<Piece> {
        let waiting = self.waiting.lock();
        let Some(waiting) = waiting.as_ref().filter(|it| it.writer.segment == segment) else {
            return Vec::new();
        };
        let pieces = waiting.pieces.iter();
        pieces
            .take_while(|piece| (piece.start as usize) < start as usize + len)
            .filter(|piece| piece.end() > start)
            .cloned()
            .collect()
    }
}

/// Lays the `missing` pieces over what was read at `start`.
fn with_pieces(read: Bytes, start: u32, missing: Vec<Piece>) -> Bytes {
    if missing.is_empty() {
        return read;
    }
    sometimes!(Uncommon: "a read gets deferred blocks");
    // The space of all pieces is allocated, so the file is long enough for them.
    let mut bytes = read.to_vec();
    for piece in missing {
        let from = piece.start.max(start);
        let blocks = &piece.blocks[(from - piece.start) as usize..];
        let place = bytes.get_mut((from - start) as usize..).unwrap_or_default();
        let len = place.len().min(blocks.len());
        place[..len].copy_from_slice(&blocks[..len]);
    }
    bytes.into()
}

impl<D: Disk> Waiting<D> {
    fn add(&mut self, chunk: &Chunk) {
        // A chunk repeats the last block of the one before, unless that was full.
        if let Some(last) = self.pieces.back_mut() {
            assert!(
                (last.start..=last.end()).contains(&chunk.aligned_start),
                "chunks follow each other"
            );
            (last.blocks).truncate((chunk.aligned_start - last.start) as usize);
        }
        if let Some(repeated) = self.pieces.pop_back_if(|last| last.blocks.is_empty()) {
            self.memory.remove(repeated.memory);
        }
        self.memory.add(chunk.memory());
        self.pieces.push_back(Piece {
            number: self.added,
            start: chunk.aligned_start,
            blocks: chunk.blocks(),
            memory: chunk.memory(),
        });
        self.added += 1;
    }

    fn forget_before(&mut self, number: u64) {
        while let Some(piece) = self.pieces.pop_front_if(|it| it.number < number) {
            self.memory.remove(piece.memory);
        }
    }
}

impl<D: Disk> Drop for Waiting<D> {
    fn drop(&mut self) {
        self.forget_before(u64::MAX);
    }
}
