//! Buffers on huge pages, for the direct reads of old records.
//!
//! A device reads into one run of memory much faster than into 256 pages. The allocator asks for
//! huge pages, too, but splits them when it gives memory back. So these buffers have a mapping of
//! their own (docs/decisions/0064-huge-pages.md).

#![allow(unsafe_code, reason = "the standard library cannot map memory")]

use std::ptr::NonNull;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A piece that is read ahead has 1 MiB, and the rest of its last batch.
const SLOT_BYTES: usize = (1 << 20) + (128 << 10);
const SLOTS: usize = u32::BITS as usize;
const REGION_BYTES: usize = SLOTS * SLOT_BYTES;

#[derive(Debug, Default)]
pub(super) struct HugePages(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    region: Option<Arc<Region>>,
    /// Whether a slot was taken since [`HugePages::release_unused`].
    is_used: bool,
}

/// A mapping. Only the pages that were used take memory.
#[derive(Debug)]
struct Region {
    start: NonNull<u8>,
    /// One bit for each [`Slot`] that exists.
    taken: AtomicU32,
}

// SAFETY: the memory is reached only through slots, and each slot has one owner.
unsafe impl Send for Region {}
// SAFETY: as above.
unsafe impl Sync for Region {}

/// A buffer that is aligned for direct I/O. It can contain old data.
#[derive(Debug)]
pub(super) struct Slot {
    region: Arc<Region>,
    number: usize,
}

impl HugePages {
    /// Returns `None` if no slot is free, or if `len` does not suit one.
    pub(super) fn take(&self, len: usize) -> Option<Slot> {
        if !(SLOT_BYTES / 2..=SLOT_BYTES).contains(&len) {
            return None;
        }
        let mut state = self.lock();
        state.is_used = true;
        if state.region.is_none() {
            state.region = Region::map().map(Arc::new);
        }
        let region = state.region.clone()?;
        // Bits are set only under the lock. The lowest free slot keeps the used part small.
        let number = region.taken.load(Ordering::Acquire).trailing_ones() as usize;
        (number < SLOTS).then(|| {
            region.taken.fetch_or(1 << number, Ordering::Relaxed);
            Slot { region, number }
        })
    }

    /// Frees the memory if nobody has used it since the last call. A region with a slot stays, so
    /// there is never more than one.
    pub(super) fn release_unused(&self) {
        let mut state = self.lock();
        if !std::mem::take(&mut state.is_used) {
            state.region.take_if(|it| Arc::strong_count(it) == 1);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Region {
    fn map() -> Option<Region> {
        let access = libc::PROT_READ | libc::PROT_WRITE;
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
        // SAFETY: the kernel chooses the address, so no other memory changes.
        let start = unsafe { libc::mmap(std::ptr::null_mut(), REGION_BYTES, access, flags, -1, 0) };
        if start == libc::MAP_FAILED {
            return None;
        }
        // SAFETY: this is the new mapping. If the kernel refuses the advice, the pages are small.
        unsafe { libc::madvise(start, REGION_BYTES, libc::MADV_HUGEPAGE) };
        Some(Region {
            start: NonNull::new(start.cast())?,
            taken: AtomicU32::new(0),
        })
    }
}

impl Drop for Region {
    fn drop(&mut self) {
        // SAFETY: each slot keeps its region, so none is left.
        unsafe { libc::munmap(self.start.as_ptr().cast(), REGION_BYTES) };
    }
}

impl Slot {
    fn start(&self) -> *mut u8 {
        (self.region.start.as_ptr()).wrapping_add(self.number * SLOT_BYTES)
    }
}

impl AsRef<[u8]> for Slot {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: the bytes are in the region, the kernel has zeroed them, and no other slot has them.
        unsafe { std::slice::from_raw_parts(self.start(), SLOT_BYTES) }
    }
}

impl AsMut<[u8]> for Slot {
    fn as_mut(&mut self) -> &mut [u8] {
        // SAFETY: as in `as_ref`.
        unsafe { std::slice::from_raw_parts_mut(self.start(), SLOT_BYTES) }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        (self.region.taken).fetch_and(!(1 << self.number), Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use env::OpenMode;

    use super::*;

    fn filled(pages: &HugePages, byte: u8) -> Slot {
        let mut slot = pages.take(SLOT_BYTES).expect("a slot is free");
        slot.as_mut().copy_from_slice(&vec![byte; SLOT_BYTES]);
        slot
    }

    fn first_byte(pages: &HugePages) -> Option<u8> {
        pages.take(SLOT_BYTES).map(|slot| slot.as_ref()[0])
    }

    #[test]
    fn slots_are_aligned_and_do_not_overlap() {
        let pages = HugePages::default();
        assert!(pages.take(SLOT_BYTES + 1).is_none() && pages.take(4096).is_none());
        let mut slots: Vec<_> = (0..SLOTS as u8).map(|it| filled(&pages, it)).collect();
        for (byte, slot) in (0..).zip(&slots) {
            assert!(slot.as_ref() == vec![byte; SLOT_BYTES]);
            assert!(slot.start().addr().is_multiple_of(OpenMode::ALIGNMENT));
        }
        assert_eq!(first_byte(&pages), None);
        slots.drain(5..9);
        assert_eq!(first_byte(&pages), Some(5));
    }

    #[test]
    fn the_memory_is_freed_only_after_a_whole_interval_without_a_user() {
        let pages = HugePages::default();
        let slot = filled(&pages, 7);
        (0..2).for_each(|_| pages.release_unused());
        drop(slot);
        assert_eq!(first_byte(&pages), Some(7));
        pages.release_unused();
        assert_eq!(first_byte(&pages), Some(7));
        (0..2).for_each(|_| pages.release_unused());
        assert_eq!(first_byte(&pages), Some(0));
    }
}
