//! Buffers on huge pages, for large reads and writes.
//!
//! A device moves one run of memory much faster than 256 single pages. The allocator asks for huge
//! pages, too, but splits them when it gives memory back. So these buffers have a mapping of their
//! own, which gives back only whole huge pages (docs/internals/storage.md).

#![allow(unsafe_code, reason = "the standard library cannot map memory")]

use std::ops::Range;
use std::ptr::NonNull;
use std::sync::{Arc, OnceLock};

use env::{Mutex, OpenMode};

use crate::os;

const HUGE_PAGE: usize = 2 << 20;
/// A virtual machine can need tens of milliseconds for a new page. So the first pages are kept for
/// many intervals, and only the others for one.
const FIRST_PAGES: usize = 16;
const AGE_MAX: u8 = 12;

/// An address range of a fixed size. Only pages with a slot, or that had one lately, take memory.
#[derive(Debug)]
pub(super) struct HugePages {
    bytes: usize,
    /// Mapped for the first buffer. `None` if the system has refused that.
    region: OnceLock<Option<Arc<Region>>>,
}

#[derive(Debug)]
struct Region {
    mapping: NonNull<u8>,
    /// The size of the mapping, which has room to align the first page.
    mapped_bytes: usize,
    state: Mutex<State>,
}

// SAFETY: the memory is reached only through slots, and each slot has one owner.
unsafe impl Send for Region {}
// SAFETY: as above.
unsafe impl Sync for Region {}

#[derive(Debug)]
struct State {
    /// The bytes that no slot has. The ranges are in order, not empty, and do not touch.
    free: Vec<Range<usize>>,
    pages: Vec<Page>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Page {
    /// It takes no memory.
    Absent,
    /// It takes memory. So many calls of [`HugePages::release_unused`] came after its newest slot.
    Present { age: u8 },
}

/// A buffer that is aligned for direct I/O. It can contain old data.
#[derive(Debug)]
pub(super) struct Slot {
    region: Arc<Region>,
    bytes: Range<usize>,
}

impl HugePages {
    pub(super) fn new(bytes: usize) -> HugePages {
        HugePages {
            bytes: bytes.next_multiple_of(HUGE_PAGE),
            region: OnceLock::new(),
        }
    }

    /// A slot with `len` bytes, rounded up to the alignment. `None` if there is no room.
    pub(super) fn take(&self, len: usize) -> Option<Slot> {
        if !(1..=self.bytes).contains(&len) {
            return None;
        }
        let region = self
            .region
            .get_or_init(|| Region::map(self.bytes))
            .clone()?;
        let bytes = (region.state.lock()).take(len.next_multiple_of(OpenMode::ALIGNMENT))?;
        Some(Slot { region, bytes })
    }

    /// Frees the huge pages that have no slot, and got none for a while.
    pub(super) fn release_unused(&self) {
        if let Some(Some(region)) = self.region.get() {
            (0..self.bytes / HUGE_PAGE).for_each(|page| region.release_if_unused(page));
        }
    }
}

impl Region {
    fn map(bytes: usize) -> Option<Arc<Region>> {
        let len = bytes + HUGE_PAGE;
        let access = libc::PROT_READ | libc::PROT_WRITE;
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
        // SAFETY: the kernel chooses the address, so no other memory changes.
        let mapping = unsafe { libc::mmap(std::ptr::null_mut(), len, access, flags, -1, 0) };
        if mapping == libc::MAP_FAILED {
            return None;
        }
        // SAFETY: this is the new mapping. If the kernel refuses the advice, the pages are small.
        unsafe { libc::madvise(mapping, len, os::ADVICE_FOR_BUFFERS) };
        Some(Arc::new(Region {
            mapping: NonNull::new(mapping.cast())?,
            mapped_bytes: len,
            state: Mutex::new(State::new(bytes)),
        }))
    }

    /// The address of a byte. The first one is at the start of a huge page.
    fn address(&self, at: usize) -> *mut u8 {
        (self.mapping.as_ptr()).map_addr(|it| it.next_multiple_of(HUGE_PAGE) + at)
    }

    fn release_if_unused(&self, page: usize) {
        let (mut state, start) = (self.state.lock(), page * HUGE_PAGE);
        let age_max = if page < FIRST_PAGES { AGE_MAX } else { 1 };
        state.pages[page] = match state.pages[page] {
            Page::Present { age } if age < age_max => Page::Present { age: age + 1 },
            Page::Present { .. } if state.is_free(start..start + HUGE_PAGE) => {
                // SAFETY: the page is in the mapping. No slot has it, and the lock keeps it so.
                unsafe { libc::madvise(self.address(start).cast(), HUGE_PAGE, os::ADVICE_TO_FREE) };
                Page::Absent
            }
            unchanged => unchanged,
        };
    }
}

impl Drop for Region {
    fn drop(&mut self) {
        // SAFETY: each slot keeps its region, so none is left.
        unsafe { libc::munmap(self.mapping.as_ptr().cast(), self.mapped_bytes) };
    }
}

impl State {
    fn new(bytes: usize) -> State {
        State {
            free: std::iter::once(0..bytes).collect(),
            pages: vec![Page::Absent; bytes / HUGE_PAGE],
        }
    }

    /// Takes the lowest bytes that are free. That keeps the used part small.
    fn take(&mut self, len: usize) -> Option<Range<usize>> {
        let at = self.free.iter().position(|free| free.len() >= len)?;
        let taken = self.free[at].start..self.free[at].start + len;
        self.free[at].start = taken.end;
        if self.free[at].is_empty() {
            self.free.remove(at);
        }
        self.pages[taken.start / HUGE_PAGE..taken.end.div_ceil(HUGE_PAGE)]
            .fill(Page::Present { age: 0 });
        Some(taken)
    }

    fn give_back(&mut self, mut bytes: Range<usize>) {
        let at = self.free.partition_point(|free| free.end < bytes.start);
        while let Some(neighbour) = self.free.get(at).filter(|free| free.start <= bytes.end) {
            bytes = bytes.start.min(neighbour.start)..bytes.end.max(neighbour.end);
            self.free.remove(at);
        }
        self.free.insert(at, bytes);
    }

    fn is_free(&self, bytes: Range<usize>) -> bool {
        (self.free.iter()).any(|free| free.start <= bytes.start && bytes.end <= free.end)
    }
}

impl AsRef<[u8]> for Slot {
    fn as_ref(&self) -> &[u8] {
        let start = self.region.address(self.bytes.start);
        // SAFETY: the bytes are in the region and initialised. No other slot has them, and a page
        // with a slot is never freed.
        unsafe { std::slice::from_raw_parts(start, self.bytes.len()) }
    }
}

impl AsMut<[u8]> for Slot {
    fn as_mut(&mut self) -> &mut [u8] {
        let start = self.region.address(self.bytes.start);
        // SAFETY: as in `as_ref`.
        unsafe { std::slice::from_raw_parts_mut(start, self.bytes.len()) }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.region.state.lock().give_back(self.bytes.clone());
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::Index;

    use super::*;

    fn filled(pages: &HugePages, len: usize, byte: u8) -> Option<Slot> {
        let mut slot = pages.take(len)?;
        let bytes = slot.as_mut();
        bytes.copy_from_slice(&vec![byte; bytes.len()]);
        Some(slot)
    }

    fn has_only(slot: &Slot, byte: u8) -> bool {
        slot.as_ref() == vec![byte; slot.bytes.len()]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn slots_keep_their_bytes_and_all_room_comes_back(
            steps in vec((1..HUGE_PAGE * 5 / 4, any::<Option<Index>>()), 0..40),
        ) {
            let (pages, mut slots) = (HugePages::new(3 * HUGE_PAGE), Vec::new());
            for (byte, (len, dropped)) in (1..).zip(steps) {
                if let Some(slot) = filled(&pages, len, byte) {
                    prop_assert_eq!(slot.as_ref().len(), len.next_multiple_of(OpenMode::ALIGNMENT));
                    prop_assert!(slot.as_ref().as_ptr().addr().is_multiple_of(OpenMode::ALIGNMENT));
                    slots.push((slot, byte));
                }
                (0..AGE_MAX).for_each(|_| pages.release_unused());
                if let Some(dropped) = dropped.filter(|_| !slots.is_empty()) {
                    let (slot, byte) = slots.remove(dropped.index(slots.len()));
                    prop_assert!(has_only(&slot, byte));
                }
            }
            prop_assert!(slots.drain(..).all(|(slot, byte)| has_only(&slot, byte)));
            prop_assert!(pages.take(3 * HUGE_PAGE).is_some());
        }
    }

    #[test]
    fn a_full_region_refuses_and_then_gives_its_lowest_room() {
        let (pages, quarter) = (HugePages::new(HUGE_PAGE), HUGE_PAGE / 4);
        assert!(pages.take(0).is_none() && pages.take(usize::MAX).is_none());
        let mut slots: Vec<_> = (0..4).map(|it| filled(&pages, quarter, it)).collect();
        assert!(pages.take(1).is_none());
        let first = slots[0].as_ref().unwrap().as_ref().as_ptr();
        assert!(first.addr().is_multiple_of(HUGE_PAGE));
        (slots[3], slots[1]) = (None, None);
        assert!(pages.take(quarter + 1).is_none());
        assert!(has_only(&pages.take(quarter).unwrap(), 1));
    }

    #[test]
    fn a_page_is_freed_after_its_intervals_without_a_new_slot() {
        for (page, intervals) in [(1, AGE_MAX), (FIRST_PAGES, 1)] {
            let pages = HugePages::new((page + 1) * HUGE_PAGE);
            let next_has = |byte| has_only(&pages.take(HUGE_PAGE).unwrap(), byte);
            let kept = filled(&pages, page * HUGE_PAGE, 1).unwrap();
            drop(filled(&pages, HUGE_PAGE, 2));
            for _ in 0..2 {
                (0..intervals).for_each(|_| pages.release_unused());
                assert!(next_has(2));
            }
            (0..=intervals).for_each(|_| pages.release_unused());
            assert!(next_has(0) && has_only(&kept, 1));
        }
    }
}
