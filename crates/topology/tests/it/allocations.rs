//! Counts the allocations for each record, which decide the speed of a task.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use ottla_topology::runtime::MemoryState;
use ottla_topology::{Long, MINUTE, Raw, Topology, Tumbling, TypedTopic, Utf8};

use crate::tasks::{NOW, record, start};
use crate::{numbers, plan};

thread_local! {
    static ALLOCATIONS: Cell<usize> = const { Cell::new(0) };
}

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

// SAFETY: Both methods pass their arguments on to the allocator of the system.
#[allow(unsafe_code, reason = "an allocator is an unsafe trait")]
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.set(ALLOCATIONS.get() + 1);
        // SAFETY: The caller keeps the contract of `alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: The caller keeps the contract of `dealloc`.
        unsafe { System.dealloc(pointer, layout) }
    }
}

/// Rounded down, for 1,000 records with ten keys.
fn per_record(add: impl FnOnce(&Topology)) -> usize {
    let (mut task, state) = (start(&plan(add)), MemoryState::default());
    for offset in 0..1000 {
        let record = record("in", offset, &(offset % 10).to_string(), offset);
        // A clone makes the bytes shared, as those of a fetched batch are.
        task.push(0, record.clone());
    }
    let before = ALLOCATIONS.get();
    assert_eq!(task.step(&state, NOW, 1000, None), Ok(1000));
    task.take_commit(&state).unwrap();
    (ALLOCATIONS.get() - before) / 1000
}

#[test]
fn operators_without_state_allocate_nothing() {
    let allocations = per_record(|t| {
        let input = t.stream(TypedTopic::new("in", Raw, Raw));
        let (some, others) = input
            .map_values(|value| value.slice(1..))
            .branch(|_, value| value[6] < 9);
        some.merge(&others)
            .filter(|key, _| key.is_some())
            .to(TypedTopic::new("out", Raw, Raw));
    });
    assert_eq!(allocations, 0);
}

#[test]
fn an_aggregate_allocates_only_keys_and_values() {
    let grouped = |t: &Topology| t.stream(numbers("in")).group_by_key("by-key", Utf8, Long);
    // It reads the key, writes a key and a value for the store, and again for the output.
    assert_eq!(
        per_record(|t| grouped(t).count("counts").to(numbers("out"))),
        5
    );
    // It reads the key, and writes the key, the key with its window, and the value.
    assert_eq!(
        per_record(|t| drop(grouped(t).window(Tumbling::of(MINUTE)).count("counts"))),
        4
    );
}
