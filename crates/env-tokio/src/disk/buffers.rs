//! Buffers for reads and writes, which are used again after their users have dropped them.
//!
//! New memory costs a page fault and the zeroing of a page for each 4 KiB. That is more than copying the data from the page
//! cache. So returned blocks are kept by size class, up to a limit, until nobody has needed them for a while.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use env::{AlignedBuf, DiskBuffer, Mutex};

use super::huge_pages::{HugePages, Slot};

/// Blocks have 8, 12, 16, 20, 24, 28, 32, 40 KiB, ... 2 MiB. Smaller and larger ones come from the allocator.
const SMALLEST: usize = 8 << 10;
const CLASSES: usize = 31;

/// Smaller reads could keep a huge page for too few bytes.
const HUGE_READ_MIN: usize = 256 << 10;
/// Smaller writes have too few pages to gain from huge ones.
const HUGE_WRITE_MIN: usize = 64 << 10;

/// Free blocks.
#[derive(Debug)]
pub(super) struct Buffers {
    classes: [Mutex<Kept>; CLASSES],
    kept_bytes: AtomicUsize,
    kept_bytes_max: usize,
    huge_reads: HugePages,
    huge_writes: HugePages,
}

/// Free blocks of one size.
#[derive(Debug, Default)]
struct Kept {
    blocks: Vec<AlignedBuf>,
    /// The smallest number of blocks since [`Buffers::release_unused`]. So many were not needed.
    unused: usize,
}

/// A block to read into. It may contain old data, so only the part that a read has filled is ever returned.
#[derive(Debug)]
pub(super) struct Block {
    memory: Memory,
    len: usize,
}

#[derive(Debug)]
enum Memory {
    /// Small, from the allocator.
    Plain(Vec<u8>),
    /// Of a class or larger than all classes, and aligned.
    Aligned(Loan),
    /// For a large read.
    Huge(Slot),
}

#[derive(Debug)]
struct Loan {
    block: Option<AlignedBuf>,
    home: Arc<Buffers>,
}

impl Buffers {
    pub(super) fn new(kept_bytes_max: usize, huge_bytes_max: usize) -> Buffers {
        Buffers {
            classes: std::array::from_fn(|_| Mutex::default()),
            kept_bytes: AtomicUsize::new(0),
            kept_bytes_max,
            huge_reads: HugePages::new(huge_bytes_max / 3 * 2),
            huge_writes: HugePages::new(huge_bytes_max / 3),
        }
    }

    /// A block for `len` bytes, at least one.
    pub(super) fn take(self: &Arc<Self>, len: usize, aligned: bool) -> Block {
        assert!(len > 0, "a read has at least one byte");
        if len < SMALLEST && !aligned {
            return Block {
                memory: Memory::Plain(vec![0; len]),
                len,
            };
        }
        if len >= HUGE_READ_MIN
            && let Some(slot) = self.huge_reads.take(len)
        {
            return Block {
                memory: Memory::Huge(slot),
                len,
            };
        }
        Block {
            memory: Memory::Aligned(self.lend(len)),
            len,
        }
    }

    /// Huge pages, if the write is large and there is room. Otherwise a block of a class.
    pub(super) fn take_for_write(self: &Arc<Self>, len: usize) -> DiskBuffer {
        let huge = (len >= HUGE_WRITE_MIN).then(|| self.huge_writes.take(len));
        match huge.flatten() {
            Some(slot) => DiskBuffer::new(slot),
            None => DiskBuffer::new(self.lend(len)),
        }
    }

    fn lend(self: &Arc<Self>, len: usize) -> Loan {
        let class = class_for(len);
        let kept = class.and_then(|class| self.classes[class].lock().take());
        if let Some(block) = &kept {
            self.kept_bytes.fetch_sub(block.len(), Ordering::Relaxed);
        }
        let new = || AlignedBuf::zeroed(class.map_or(len, size_of_class));
        Loan {
            block: Some(kept.unwrap_or_else(new)),
            home: Arc::clone(self),
        }
    }

    fn give_back(&self, block: AlignedBuf) {
        let Some(class) =
            class_for(block.len()).filter(|class| size_of_class(*class) == block.len())
        else {
            return;
        };
        let kept = self.kept_bytes.fetch_add(block.len(), Ordering::Relaxed) + block.len();
        if kept > self.kept_bytes_max {
            self.kept_bytes.fetch_sub(block.len(), Ordering::Relaxed);
        } else {
            self.classes[class].lock().blocks.push(block);
        }
    }

    /// Frees the blocks that were not needed since the last call.
    pub(super) fn release_unused(&self) {
        self.huge_reads.release_unused();
        self.huge_writes.release_unused();
        for class in 0..CLASSES {
            let mut kept = self.classes[class].lock();
            let unused = kept.unused;
            let freed: Vec<AlignedBuf> = kept.blocks.drain(..unused).collect();
            kept.unused = kept.blocks.len();
            drop(kept);
            let bytes = freed.iter().map(AlignedBuf::len).sum();
            self.kept_bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
    }
}

impl Kept {
    fn take(&mut self) -> Option<AlignedBuf> {
        let block = self.blocks.pop();
        self.unused = self.unused.min(self.blocks.len());
        block
    }
}

/// From 16 KiB on, there are four sizes for each power of two.
fn size_of_class(class: usize) -> usize {
    match class.checked_sub(2) {
        None => SMALLEST + class * SMALLEST / 2,
        Some(class) => (SMALLEST / 2 * (4 + class % 4)) << (class / 4),
    }
}

/// The smallest class that holds `len` bytes.
fn class_for(len: usize) -> Option<usize> {
    (0..CLASSES).find(|class| size_of_class(*class) >= len)
}

impl Block {
    /// All `len` bytes of the block.
    pub(super) fn as_mut(&mut self) -> &mut [u8] {
        match &mut self.memory {
            Memory::Plain(bytes) => bytes,
            Memory::Huge(slot) => &mut slot.as_mut()[..self.len],
            Memory::Aligned(loan) => &mut loan.as_mut()[..self.len],
        }
    }

    /// The first `filled` bytes.
    pub(super) fn freeze(self, filled: usize) -> Bytes {
        assert!(filled <= self.len, "a read filled more than it was given");
        match self.memory {
            Memory::Plain(mut bytes) => {
                bytes.truncate(filled);
                Bytes::from(bytes)
            }
            _ if filled == 0 => Bytes::new(),
            Memory::Huge(slot) => Bytes::from_owner(slot).slice(..filled),
            Memory::Aligned(loan) => Bytes::from_owner(loan).slice(..filled),
        }
    }
}

impl AsRef<[u8]> for Loan {
    fn as_ref(&self) -> &[u8] {
        self.block
            .as_ref()
            .expect("there until it is dropped")
            .as_ref()
    }
}

impl AsMut<[u8]> for Loan {
    fn as_mut(&mut self) -> &mut [u8] {
        let block = self.block.as_mut();
        block.expect("there until it is dropped").as_mut()
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        if let Some(block) = self.block.take() {
            self.home.give_back(block);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_comes_back_when_its_last_reader_is_gone() {
        let buffers = Arc::new(Buffers::new(1 << 20, 384 << 20));
        let mut block = buffers.take(100_000, false);
        block.as_mut().fill(7);
        let address = block.as_mut().as_ptr() as usize;
        let bytes = block.freeze(10);
        assert_eq!(&bytes[..], [7; 10]);
        let other = bytes.clone();
        drop(bytes);
        let mut second = buffers.take(100_000, false);
        assert_ne!(second.as_mut().as_ptr() as usize, address, "still in use");
        drop(other);
        let mut third = buffers.take(110_000, true);
        assert_eq!(third.as_mut().as_ptr() as usize, address);
        assert_eq!(third.as_mut().len(), 110_000);
    }

    #[test]
    fn a_write_gets_the_size_that_it_asks_for_and_used_memory() {
        let buffers = Arc::new(Buffers::new(1 << 20, 384 << 20));
        for len in (13..=20).map(|power| 1 << power) {
            buffers.take_for_write(len).as_mut()[0] = 7;
            let again = buffers.take_for_write(len);
            assert_eq!((again.as_ref().len(), again.as_ref()[0]), (len, 7));
        }
    }

    #[test]
    fn keeps_no_more_than_its_limit() {
        let buffers = Arc::new(Buffers::new(50_000, 384 << 20));
        let blocks: Vec<_> = (0..8).map(|_| buffers.take(SMALLEST, true)).collect();
        drop(blocks);
        assert_eq!(buffers.kept_bytes.load(Ordering::Relaxed), 6 * SMALLEST);
        drop(buffers.take(5 << 20, true));
        drop(buffers.take(200_000, true));
        assert_eq!(buffers.kept_bytes.load(Ordering::Relaxed), 6 * SMALLEST);
    }

    #[test]
    fn gives_up_what_nobody_needs() {
        let buffers = Arc::new(Buffers::new(1 << 20, 384 << 20));
        let kept = || buffers.kept_bytes.load(Ordering::Relaxed) / SMALLEST;
        drop([0; 4].map(|_| buffers.take(SMALLEST, true)));
        buffers.release_unused();
        assert_eq!(kept(), 4, "they were in use just now");
        drop([0; 3].map(|_| buffers.take(SMALLEST, true)));
        buffers.release_unused();
        assert_eq!(kept(), 3);
        buffers.release_unused();
        assert_eq!(kept(), 0);
    }

    #[test]
    fn small_and_large_reads_get_what_they_ask_for() {
        let buffers = Arc::new(Buffers::new(1 << 20, 384 << 20));
        for len in [1, 4095, 8191, SMALLEST, SMALLEST + 1, 2 << 20, 3 << 20] {
            for aligned in [false, true] {
                let mut block = buffers.take(len, aligned);
                assert_eq!(block.as_mut().len(), len);
                let address = block.as_mut().as_ptr() as usize;
                assert!(!aligned || address.is_multiple_of(env::OpenMode::ALIGNMENT));
                assert_eq!(block.freeze(len).len(), len);
            }
        }
    }
}
