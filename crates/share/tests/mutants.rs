//! Stories that must pass, and must fail with their planted bugs.
//!
//! All are in one test, because a bug is switched on for the whole process.

mod queue;

use ottla_share::partition::{Demand, Input, Settings, SharePartition};
use queue::{ACCEPT, REJECT, RELEASE, demand, keyed, queue_of};
use records::{BatchBuilder, Codec};
use types::{ErrorCode, NextOffset, Now, Offset, TimestampMs};

#[rustfmt::skip]
const MUTANTS: [(&str, fn()); 7] = [
    ("SHR-clock", a_delay_follows_the_wall_clock),
    ("SHR-reread", a_delayed_record_is_not_read_again_after_a_load),
    ("SHR-reread/b", only_a_few_records_among_finished_ones_are_scattered),
    ("SHR-unstored", no_record_is_begun_while_writes_fail),
    ("SHR-rest", a_start_that_is_not_stored_is_not_chosen_again),
    ("SHR-alone", a_last_delivery_does_not_join_records_of_another_partition),
    ("SHR-pause", a_dead_letter_does_not_hold_up_other_keys),
];

#[test]
fn each_story_holds_except_with_its_bug() {
    for (_, story) in MUTANTS {
        story();
    }
    #[cfg(feature = "mutants")]
    for (name, story) in MUTANTS {
        types::mutants::activate(Some(name));
        assert!(std::panic::catch_unwind(story).is_err(), "{name}");
    }
}

fn no_record_is_begun_while_writes_fail() {
    let mut q = queue_of(3, |_| {});
    q.take("a", 1);
    q.stores_at_once = false;
    q.ack("a", (0, 0), &[ACCEPT]);
    q.step(Input::Written(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE)));
    assert_eq!(q.take("a", 1), "");
    q.step(Input::Written(Ok(())));
    assert_eq!(q.take("a", 1), "1-1#1");
}

fn a_start_that_is_not_stored_is_not_chosen_again() {
    let loaded = SharePartition::load(Now::default(), Settings::default(), Offset(100), &[]);
    assert!(!loaded.is_at_rest());
}

fn a_last_delivery_does_not_join_records_of_another_partition() {
    let mut q = queue_of(1, |it| it.delivery_limit = 3);
    for _ in 0..2 {
        q.take("a", 1);
        q.ack("a", (0, 0), &[RELEASE]);
    }
    let beside_others = Demand {
        min_one: false,
        ..demand("a", 9)
    };
    assert_eq!(q.demand(beside_others), "");
    assert_eq!(q.take("a", 9), "0-0#3");
}

fn a_dead_letter_does_not_hold_up_other_keys() {
    let mut q = queue_of(1, |it| {
        (it.has_dead_letters, it.rules.is_ordered_by_key) = (true, true);
    });
    q.log = vec![keyed(BatchBuilder::new(Codec::None), 0, "xy")];
    assert_eq!(q.take("a", 1), "0-0#1");
    q.ack("a", (0, 0), &[REJECT]);
    q.stores_at_once = false;
    q.step(Input::DeadLettersWritten(NextOffset(1)));
    assert_eq!(q.take("a", 1), "1-1#1");
}

fn a_delay_follows_the_wall_clock() {
    for (jump_ms, due_ms) in [(900, 100), (-900, 1_900)] {
        let mut q = queue_of(1, |it| it.rules.delay_ms = 1_000);
        assert_eq!(q.take("a", 1), "");
        q.jump_ms = jump_ms;
        q.at(due_ms - 1);
        assert_eq!(q.take("a", 1), "");
        q.at(due_ms);
        assert_eq!(q.take("a", 1), "0-0#1");
    }
}

fn a_delayed_record_is_not_read_again_after_a_load() {
    let mut q = queue_of(1, |it| it.rules.delay_ms = 1);
    let mut builder = BatchBuilder::new(Codec::None);
    for timestamp in [999, 0, 999] {
        builder.append(TimestampMs(timestamp), None, None, &[]);
    }
    (q.log, q.ms) = (vec![builder.build()], 1);
    assert_eq!(q.take("a", 9), "1-1#1");
    q.ack("a", (1, 1), &[ACCEPT]);

    let loaded = SharePartition::load(q.now(), q.core.settings().clone(), q.stored.0, &q.stored.1);
    let before = std::mem::replace(&mut q.core, loaded);
    q.core.keep_inspections(&before);
    q.at(999);
    assert_eq!(q.core.next_offset(Offset(0)), Some(Offset(3)));
    q.at(1_000);
    assert_eq!(q.take("a", 9), "0-0#1, 2-2#1");
}

fn only_a_few_records_among_finished_ones_are_scattered() {
    let mut q = queue_of(2_000, |_| {});
    q.take("a", 2_000);
    for offsets in [(0, 0), (1_000, 1_099), (1_900, 1_900)] {
        q.ack("a", offsets, &[RELEASE]);
    }
    let scattered = [0, 1_000, 1_900].map(|it| q.core.is_scattered(Offset(it)));
    assert_eq!(scattered, [true, false, false]);
}
