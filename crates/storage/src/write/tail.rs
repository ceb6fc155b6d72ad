//! The end of the log in memory: the buffer that appends fill, chunks that wait for the disk, and
//! recently written chunks, which serve followers and consumers at the end of the log.
//!
//! A *chunk* is an aligned buffer that starts at a block boundary of the segment's file. The disk
//! writes whole blocks, so the last, partly filled block of a chunk is written again with the next
//! chunk. The next chunk starts with these bytes (its *carry*). When a job starts, the current
//! chunk is frozen and padded with zeros to a whole block.
//!
//! A list of all batches in the chunks allows reading whole batches without parsing them.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use env::DiskBuffer;
use types::{NextOffset, Offset};

use crate::format::claims::Unsynced;
use crate::format::files::BLOCK;
use crate::format::state::{Mark, Place};

/// The highest number of bytes in a job, so that its claim has room for all digests.
pub const JOB_BYTES_MAX: usize = 8 << 20;
/// The sizes of buffers. From [`ROUNDED_BYTES_MIN`] on, they are powers of two.
const BUFFER_BYTES_MIN: usize = 2 * BLOCK as usize;
const ROUNDED_BYTES_MIN: usize = 64 << 10;
const BUFFER_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Debug)]
pub struct Chunk {
    pub segment: i64,
    /// The position of the buffer in the file, a multiple of [`BLOCK`].
    pub aligned_start: u32,
    /// The position of the first new byte, after the carry.
    pub start: u32,
    /// The end of the batches. Zeros follow.
    pub end: u32,
    /// The end of the last batch that is complete with this chunk.
    pub place: Place,
    buffer: Bytes,
}

impl Chunk {
    /// The blocks to write at `aligned_start`.
    #[must_use]
    pub fn blocks(&self) -> Bytes {
        let len = (self.end.next_multiple_of(BLOCK) - self.aligned_start) as usize;
        self.buffer.slice(..len)
    }

    /// Adds the digests of its sectors.
    pub(crate) fn note(&self, unsynced: &mut Unsynced) {
        unsynced.note(self.aligned_start, self.start, self.end, &self.buffer);
    }

    /// The bytes of the file from `from` to `to`, as far as they are in this chunk.
    fn slice(&self, from: u32, to: u32) -> Option<Bytes> {
        let (from, to) = (from.max(self.start), to.min(self.end));
        let at = |position: u32| (position - self.aligned_start) as usize;
        (from < to).then(|| self.buffer.slice(at(from)..at(to)))
    }

    /// The number of new bytes.
    pub(crate) fn len(&self) -> usize {
        (self.end - self.start) as usize
    }

    pub(crate) fn memory(&self) -> usize {
        self.buffer.len()
    }
}

#[derive(Debug)]
struct Filling {
    segment: i64,
    aligned_start: u32,
    start: u32,
    end: u32,
    buffer: DiskBuffer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Placed {
    base: i64,
    next: i64,
    segment: i64,
    position: u32,
    size: u32,
}

#[derive(Debug)]
pub struct Tail {
    /// Oldest first: `written` chunks that are written, then those that wait.
    chunks: VecDeque<Chunk>,
    written: usize,
    filling: Option<Filling>,
    batches: VecDeque<Placed>,
    /// The content of the last, partly filled block.
    carry: Bytes,
    place: Place,
    pending_bytes: usize,
    memory: usize,
    /// The least size of the next chunk. It follows the size of recent jobs.
    chunk_hint: usize,
}

/// The memory for each batch in the list.
const PLACED: usize = size_of::<Placed>();

impl Tail {
    /// A log that continues at `place`. `carry` is the start of its last block.
    #[must_use]
    pub(crate) fn new(place: Place, carry: Bytes) -> Tail {
        assert_eq!(
            carry.len() as u32,
            place.mark.position % BLOCK,
            "the carry fills the block up to the mark"
        );
        Tail {
            chunks: VecDeque::new(),
            written: 0,
            filling: None,
            batches: VecDeque::new(),
            carry,
            place,
            pending_bytes: 0,
            memory: 0,
            chunk_hint: 0,
        }
    }

    #[must_use]
    pub fn place(&self) -> Place {
        self.place
    }

    #[must_use]
    pub fn mark(&self) -> Mark {
        self.place.mark
    }

    /// Bytes that are not written yet.
    #[must_use]
    pub fn pending_bytes(&self) -> usize {
        self.pending_bytes
    }

    /// The number of batches in memory from `from` on.
    pub(crate) fn batches_from(&self, from: NextOffset) -> usize {
        self.batches.len() - self.batches.partition_point(|batch| batch.next <= from.0)
    }

    #[must_use]
    pub fn memory(&self) -> usize {
        let filling = self
            .filling
            .as_ref()
            .map_or(0, |filling| filling.buffer.as_ref().len());
        self.memory + filling + self.batches.len() * PLACED + self.carry.len()
    }

    /// The memory of the chunks, if any of them can be dropped.
    #[must_use]
    pub fn cached_bytes(&self) -> usize {
        match self.can_evict() {
            false => 0,
            true => self.memory + self.batches.len() * PLACED,
        }
    }

    /// A large batch needs several jobs. It stays until the last, because nobody could read it from the file.
    fn can_evict(&self) -> bool {
        self.written.checked_sub(1).is_some_and(|last| {
            let (oldest, whole) = (&self.chunks[0], self.chunks[last].place.mark);
            (oldest.segment, oldest.end) <= (whole.segment, whole.position)
        })
    }

    /// The last, partly filled block.
    pub fn last_block(&self) -> &[u8] {
        self.filling.as_ref().map_or(&self.carry, |it| {
            let used = (it.end - it.aligned_start) as usize;
            &it.buffer.as_ref()[used - (it.end % BLOCK) as usize..used]
        })
    }

    /// Starts a new segment. The next append goes to its first byte.
    pub fn roll(&mut self, place: Place) {
        assert_eq!(place.mark.position, 0, "a segment starts at its first byte");
        self.freeze();
        self.place = place;
        self.carry = Bytes::new();
    }

    /// Appends a batch, given in two parts. `place` is the new end of the log. `buffer` gives
    /// memory of a size.
    pub fn append(
        &mut self,
        parts: [&[u8]; 2],
        place: Place,
        buffer: impl Fn(usize) -> DiskBuffer,
    ) {
        let size = parts[0].len() + parts[1].len();
        let (before, mark) = (self.place.mark, place.mark);
        assert_eq!(mark.segment, before.segment, "a batch lies in one segment");
        assert_eq!(
            mark.position as usize,
            before.position as usize + size,
            "batches are adjacent"
        );
        self.batches.push_back(Placed {
            base: before.offset.0,
            next: mark.offset.0,
            segment: mark.segment,
            position: before.position,
            size: size as u32,
        });
        let mut position = before.position;
        for mut part in parts {
            while !part.is_empty() {
                let missing = part.len();
                let filling = self.filling(position, missing, &buffer);
                let at = (filling.end - filling.aligned_start) as usize;
                let len = part.len().min(filling.buffer.as_ref().len() - at);
                filling.buffer.as_mut()[at..at + len].copy_from_slice(&part[..len]);
                filling.end += len as u32;
                position += len as u32;
                part = &part[len..];
                if at + len == filling.buffer.as_ref().len() {
                    self.chunk_hint = (2 * (at + len)).min(BUFFER_BYTES_MAX);
                    self.freeze();
                }
            }
        }
        self.pending_bytes += size;
        self.place = place;
        if self.filling.is_none() {
            // The batch ended exactly at the end of a chunk, which is already frozen.
            self.chunks
                .back_mut()
                .expect("the batch is in some chunk")
                .place = place;
        }
    }

    /// The current buffer. If there is none, a new one that starts at `position`.
    fn filling(
        &mut self,
        position: u32,
        missing: usize,
        buffer: impl Fn(usize) -> DiskBuffer,
    ) -> &mut Filling {
        let (carry, segment) = (&self.carry, self.place.mark.segment);
        let hint = self.chunk_hint;
        self.filling.get_or_insert_with(|| {
            let aligned_start = position - position % BLOCK;
            let carried = (position - aligned_start) as usize;
            let len = (carried + missing)
                .max(hint)
                .clamp(BUFFER_BYTES_MIN, BUFFER_BYTES_MAX);
            let mut buffer = buffer(match len < ROUNDED_BYTES_MIN {
                true => len.next_multiple_of(BLOCK as usize),
                false => len.next_power_of_two(),
            });
            assert_eq!(
                carried,
                carry.len(),
                "the carry fills the block up to the batch"
            );
            buffer.as_mut()[..carried].copy_from_slice(carry);
            Filling {
                segment,
                aligned_start,
                start: position,
                end: position,
                buffer,
            }
        })
    }

    /// Freezes the current chunk.
    fn freeze(&mut self) {
        let Some(filling) = self.filling.take() else {
            return;
        };
        let used = (filling.end - filling.aligned_start) as usize;
        if used * 2 < filling.buffer.as_ref().len() {
            self.chunk_hint /= 2;
        }
        let mut buffer = filling.buffer;
        // The buffer can contain old data, which must not get to the disk.
        let whole = used.next_multiple_of(BLOCK as usize);
        buffer.as_mut()[used..whole].fill(0);
        let buffer = Bytes::from_owner(buffer);
        let carried = (filling.end % BLOCK) as usize;
        self.carry = Bytes::copy_from_slice(&buffer[used - carried..used]);
        self.memory += buffer.len();
        self.chunks.push_back(Chunk {
            segment: filling.segment,
            aligned_start: filling.aligned_start,
            start: filling.start,
            end: filling.end,
            place: self.place,
            buffer,
        });
        // If a chunk ends inside a batch, its place is the end of the previous batch.
    }

    /// Freezes the current chunk and returns the oldest waiting chunks that fit into a job. After
    /// they are written, the log on the disk ends at the place of the last one.
    #[must_use]
    pub fn take(&mut self) -> Vec<Chunk> {
        self.freeze();
        let mut bytes = 0;
        let chunks = self.waiting().take_while(|chunk| {
            let fits = bytes < JOB_BYTES_MAX;
            bytes += chunk.len();
            fits
        });
        chunks.cloned().collect()
    }

    #[must_use]
    pub fn has_pending(&self) -> bool {
        self.pending_bytes > 0
    }

    /// The chunks that are not written yet, oldest first.
    pub fn waiting(&self) -> impl Iterator<Item = &Chunk> {
        self.chunks.iter().skip(self.written)
    }

    /// The first `count` waiting chunks are written. Drops old chunks above `cache_bytes`.
    pub fn written(&mut self, count: usize, cache_bytes: usize) {
        assert!(
            self.written + count <= self.chunks.len(),
            "only chunks that were taken can be written"
        );
        for _ in 0..count {
            self.pending_bytes -= self.chunks[self.written].len();
            self.written += 1;
            self.drop_repeated_chunk();
        }
        if cache_bytes == 0 {
            return self.evict(cache_bytes);
        }
        // A batch can be larger than the cache, and must not leave before its readers come.
        self.evict_while(|tail| {
            let (bytes, chunk) = (tail.cached_bytes(), &tail.chunks[0]);
            let mut leaving = (tail.batches.iter())
                .take_while(|it| (it.segment, it.position) < (chunk.segment, chunk.end));
            bytes > cache_bytes && leaving.all(|it| bytes > 2 * it.size as usize)
        });
    }

    /// If the carry of the last written chunk contains the whole chunk before it, that one is not
    /// needed. Otherwise each small write would keep a buffer of its own.
    fn drop_repeated_chunk(&mut self) {
        let Some(at) = self.written.checked_sub(2) else {
            return;
        };
        let (old, new) = (&self.chunks[at], &self.chunks[at + 1]);
        if old.segment == new.segment && old.start >= new.aligned_start && old.end == new.start {
            let old = self.chunks.remove(at).expect("it was just read");
            self.chunks[at].start = old.start;
            self.written -= 1;
            self.memory -= old.memory();
        }
    }

    /// Drops the oldest written chunks until at most `cache_bytes` are used.
    pub fn evict(&mut self, cache_bytes: usize) {
        self.evict_while(|tail| tail.cached_bytes() > cache_bytes);
        if self.chunks.is_empty() && self.filling.is_none() {
            self.chunks = VecDeque::new();
            self.batches = VecDeque::new();
            self.chunk_hint = 0;
        }
    }

    /// Drops the written chunks that have nothing after `mark`.
    pub(crate) fn evict_before(&mut self, mark: Mark) {
        let is_before = |chunk: &Chunk| (chunk.segment, chunk.end) <= (mark.segment, mark.position);
        self.evict_while(|tail| is_before(&tail.chunks[0]));
    }

    fn evict_while(&mut self, is_unwanted: impl Fn(&Tail) -> bool) {
        while self.can_evict() && is_unwanted(self) {
            let chunk = self.chunks.pop_front().expect("written chunks are there");
            self.written -= 1;
            self.memory -= chunk.memory();
            while self.batches.front().is_some_and(|batch| {
                batch.segment < chunk.segment
                    || batch.segment == chunk.segment && batch.position < chunk.end
            }) {
                self.batches.pop_front();
            }
        }
    }

    /// Reads no longer find the batches before `end`.
    pub fn forget_before(&mut self, end: i64) {
        let count = self.batches.partition_point(|batch| batch.base < end);
        self.batches.drain(..count);
    }

    /// Drops everything that is not written. The log ends at `place` again, and `carry` is the
    /// start of its last block.
    pub fn roll_back(&mut self, place: Place, carry: Bytes) {
        let mark = place.mark;
        assert_eq!(
            carry.len() as u32,
            mark.position % BLOCK,
            "the carry fills the block up to the mark"
        );
        self.filling = None;
        // Written chunks can have the first part of a large batch.
        let is_after =
            |chunk: &Chunk| (chunk.segment, chunk.start) >= (mark.segment, mark.position);
        while self.chunks.len() > self.written || self.chunks.back().is_some_and(is_after) {
            let chunk = self.chunks.pop_back().expect("longer than zero");
            self.memory -= chunk.memory();
        }
        self.written = self.chunks.len();
        // The last written chunk can end inside a batch whose rest was not written.
        if let Some(last) = self.chunks.back_mut()
            && last.segment == mark.segment
        {
            last.end = last.end.min(mark.position);
        }
        while self
            .batches
            .back()
            .is_some_and(|batch| batch.next > mark.offset.0)
        {
            self.batches.pop_back();
        }
        self.pending_bytes = 0;
        self.carry = carry;
        self.place = place;
    }

    /// The start of the block that contains `mark`, up to `mark`, if it is in memory.
    #[must_use]
    pub fn block_before(&self, mark: Mark) -> Option<Bytes> {
        let len = mark.position % BLOCK;
        if len == 0 {
            return Some(Bytes::new());
        }
        // Usually the mark is the end of the newest chunk. Then the carry is the answer.
        let newest = self.chunks.back()?;
        if (newest.segment, newest.end) == (mark.segment, mark.position)
            && self.carry.len() == len as usize
        {
            return Some(self.carry.clone());
        }
        let chunk = self.chunks.iter().rev().find(|chunk| {
            chunk.segment == mark.segment
                && chunk.aligned_start <= mark.position - len
                && mark.position <= chunk.end
        })?;
        let at = (mark.position - chunk.aligned_start) as usize;
        Some(Bytes::copy_from_slice(&chunk.buffer[at - len as usize..at]))
    }

    /// The first offset in memory.
    #[must_use]
    pub fn first_offset(&self) -> Option<Offset> {
        self.batches.front().map(|batch| Offset(batch.base))
    }

    /// Returns whole batches from the one with `from` on, before `max` and up to `max_bytes`. With
    /// `min_one`, the first one is returned even if it is larger. Returns `None` if `from` is not
    /// in memory.
    #[must_use]
    pub fn read(
        &self,
        from: Offset,
        max: NextOffset,
        max_bytes: usize,
        min_one: bool,
    ) -> Option<(Vec<Bytes>, Option<Rest>)> {
        if self.first_offset()? > from {
            return None;
        }
        let first = self.batches.partition_point(|batch| batch.next <= from.0);
        let mut last: Option<Placed> = None;
        let start = *self.batches.get(first)?;
        let (mut bytes, mut rest) = (0usize, None);
        let batches = self.batches.range(first..);
        for batch in batches.take_while(|batch| batch.next <= max.0) {
            if batch.segment != start.segment {
                rest = Some(Rest::Elsewhere);
                break;
            }
            if bytes + batch.size as usize > max_bytes && !(min_one && last.is_none()) {
                rest = Some(Rest::BeyondLimit(max_bytes));
                break;
            }
            bytes += batch.size as usize;
            last = Some(*batch);
        }
        let Some(last) = last else {
            return Some((Vec::new(), rest));
        };
        let out = self.bytes(start.segment, start.position, last.position + last.size);
        assert_eq!(
            out.iter().map(Bytes::len).sum::<usize>(),
            bytes,
            "memory holds what it lists"
        );
        Some((out, rest))
    }

    /// The bytes of a segment between two positions, as far as they are in memory.
    pub(crate) fn bytes(&self, segment: i64, from: u32, to: u32) -> Vec<Bytes> {
        let first = (self.chunks).partition_point(|it| (it.segment, it.end) <= (segment, from));
        let mut out: Vec<Bytes> = (self.chunks.range(first..))
            .take_while(|chunk| chunk.segment == segment && chunk.start < to)
            .filter_map(|chunk| chunk.slice(from, to))
            .collect();
        if let Some(filling) = &self.filling
            && filling.segment == segment
            && filling.start < to
        {
            let at = |position: u32| (position - filling.aligned_start) as usize;
            let from = from.max(filling.start);
            let mut copy = BytesMut::with_capacity((to - from) as usize);
            copy.extend_from_slice(&filling.buffer.as_ref()[at(from)..at(to)]);
            out.push(copy.freeze());
        }
        out
    }
}

/// Why a read leaves batches that its reader may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rest {
    /// They do not fit into so many bytes.
    BeyondLimit(usize),
    /// A read ends at the end of a segment, or of what its file has.
    Elsewhere,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::index::BuilderMark;

    fn mark(offset: i64, segment: i64, position: u32) -> Mark {
        Mark {
            offset: NextOffset(offset),
            segment,
            position,
            chain: 0,
        }
    }

    fn place(offset: i64, segment: i64, position: u32) -> Place {
        Place {
            mark: mark(offset, segment, position),
            index: BuilderMark::default(),
        }
    }

    fn push(tail: &mut Tail, fill: u8, size: usize) {
        let at = tail.mark();
        let bytes = vec![fill; size];
        let (header, rest) = bytes.split_at(size.min(61));
        tail.append(
            [header, rest],
            place(at.offset.0 + 1, at.segment, at.position + size as u32),
            |len| DiskBuffer::new(vec![0xEE; len]),
        );
    }

    fn read(tail: &Tail, from: i64, max: i64, bytes: usize) -> Option<Vec<u8>> {
        tail.read(Offset(from), NextOffset(max), bytes, true)
            .map(|(chunks, _)| chunks.iter().flat_map(|chunk| chunk.to_vec()).collect())
    }

    #[test]
    fn chunks_repeat_the_last_block() {
        let mut tail = Tail::new(place(0, 0, 0), Bytes::new());
        push(&mut tail, 1, 5000);
        let first = tail.take();
        assert_eq!(first.len(), 1);
        assert_eq!(first[0].blocks().len(), 8192);
        assert!(first[0].blocks()[5000..].iter().all(|byte| *byte == 0));
        tail.written(1, 1 << 20);
        push(&mut tail, 2, 100);
        let second = tail.take();
        assert_eq!(
            (second[0].aligned_start, second[0].start, second[0].end),
            (4096, 5000, 5100)
        );
        assert_eq!(second[0].blocks()[..904], [1; 904]);
        assert_eq!(second[0].blocks()[904..1004], [2; 100]);
        assert_eq!(second[0].place.mark, mark(2, 0, 5100));
        assert_eq!(
            read(&tail, 0, 2, 9000),
            Some([vec![1; 5000], vec![2; 100]].concat())
        );
        assert_eq!(read(&tail, 1, 2, 1), Some(vec![2; 100]));
    }

    #[test]
    fn small_writes_share_their_buffers() {
        let mut tail = Tail::new(place(0, 0, 0), Bytes::new());
        let mut all = Vec::new();
        for fill in 0..=255 {
            push(&mut tail, fill, 100);
            all.extend([fill; 100]);
            let taken = tail.take().len();
            tail.written(taken, 1 << 20);
            assert_eq!(read(&tail, 0, 256, 1 << 20).as_ref(), Some(&all));
        }
        assert!(tail.cached_bytes() < 3 * all.len());
        tail.evict_before(mark(200, 0, 20_000));
        assert_eq!(read(&tail, 100, 256, 1 << 20), None);
        assert_eq!(tail.bytes(0, 20_000, 25_600).concat(), all[20_000..]);
    }

    #[test]
    fn a_batch_larger_than_a_chunk() {
        let mut tail = Tail::new(place(0, 0, 0), Bytes::new());
        push(&mut tail, 1, 100);
        push(&mut tail, 2, 3 << 20);
        push(&mut tail, 3, 100);
        let chunks = tail.take();
        assert_eq!(
            chunks.last().map(|chunk| chunk.place.mark),
            Some(mark(3, 0, 200 + (3 << 20)))
        );
        // A chunk that ends inside the large batch has the place of the previous batch.
        assert_eq!(chunks[0].place.mark.offset, NextOffset(1));
        let file: Vec<u8> = chunks.iter().fold(Vec::new(), |mut file, chunk| {
            file.resize(chunk.aligned_start as usize, 0);
            file.extend_from_slice(&chunk.blocks());
            file
        });
        assert_eq!(file[..100], [1; 100]);
        assert!(file[100..100 + (3 << 20)].iter().all(|byte| *byte == 2));
        assert_eq!(
            read(&tail, 1, 3, 10).map(|bytes| bytes.len()),
            Some(3 << 20)
        );
    }

    #[test]
    fn a_batch_stays_until_all_of_it_is_written() {
        let mut tail = Tail::new(place(0, 0, 0), Bytes::new());
        push(&mut tail, 1, 100);
        push(&mut tail, 2, 20 << 20);
        while tail.has_pending() {
            assert_eq!(read(&tail, 1, 2, 1).map(|it| it.len()), Some(20 << 20));
            let taken = tail.take().len();
            tail.written(taken, 0);
            assert_eq!(tail.cached_bytes(), 0);
        }
        assert!(tail.memory() < 8192);
    }

    #[test]
    fn eviction_and_rolling_back() {
        let mut tail = Tail::new(place(0, 0, 0), Bytes::new());
        push(&mut tail, 1, 5000);
        let taken = tail.take().len();
        let written = tail.place();
        tail.written(taken, 1 << 20);
        push(&mut tail, 2, 5000);
        push(&mut tail, 3, 5000);
        let carry = tail.block_before(written.mark).expect("in memory");
        assert_eq!(carry.len(), 904);
        tail.roll_back(written, carry);
        assert!(!tail.has_pending());
        assert_eq!(
            read(&tail, 0, 9, 1 << 20).map(|bytes| bytes.len()),
            Some(5000)
        );
        push(&mut tail, 4, 10);
        assert_eq!(read(&tail, 1, 2, 100), Some(vec![4; 10]));
        let taken = tail.take().len();
        tail.written(taken, 0);
        assert_eq!(tail.first_offset(), None);
        assert!(tail.memory() < 8192);
        push(&mut tail, 5, 10);
        assert_eq!(
            tail.take()[0].blocks()[904..924],
            [[4; 10], [5; 10]].concat()
        );
    }

    #[test]
    fn rolling_back_drops_the_written_part_of_a_large_batch() {
        let mut tail = Tail::new(place(0, 0, 0), Bytes::new());
        push(&mut tail, 1, 100);
        let written = tail.place();
        push(&mut tail, 2, 3 << 20);
        assert!(tail.take().len() > 3);
        tail.written(3, 64 << 20);
        let carry = tail.block_before(written.mark).expect("in memory");
        tail.roll_back(written, carry);
        push(&mut tail, 3, 100);
        let taken = tail.take().len();
        tail.written(taken, 64 << 20);
        assert_eq!(read(&tail, 0, 2, 1000), Some([[1; 100], [3; 100]].concat()));
    }

    #[test]
    fn reads_stay_within_a_segment() {
        let mut tail = Tail::new(place(0, 0, 0), Bytes::new());
        push(&mut tail, 1, 100);
        tail.roll(place(1, 1, 0));
        push(&mut tail, 2, 100);
        assert_eq!(read(&tail, 0, 2, 1000), Some(vec![1; 100]));
        assert_eq!(read(&tail, 1, 2, 1000), Some(vec![2; 100]));
        assert_eq!(read(&tail, 2, 2, 1000), None);
    }
}
