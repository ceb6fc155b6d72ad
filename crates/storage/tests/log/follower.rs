//! What a follower does to its log: gaps, truncations, restarts, and the repair of damage.

use std::io::ErrorKind;

use env::{OpenMode, Wall};
use ottla_storage::tools::{Severity, verify};
use ottla_storage::{FaultyRange, Health, Logs, ReadError};
use proptest::prelude::*;
use types::{LeaderEpoch, NextOffset, Offset};

use crate::common;
use crate::common::follower::{self, FETCH, Follower, Step, three_segments};
use crate::common::ten::segment;
use crate::common::{Fail, dir, flush, identity, now, read_all};

fn step() -> impl Strategy<Value = Step> {
    let gap = prop_oneof![12 => Just(0), 4 => 1..9i64, 1 => Just(1 << 32)];
    let size = prop_oneof![1 => Just(0), 8 => 1..300usize, 1 => Just(3000)];
    prop_oneof![
        14 => (gap, size).prop_map(|(gap, size)| Step::Fetch { gap, size }),
        2 => Just(Step::NewEpoch),
        4 => any::<bool>().prop_map(|sync| Step::Job { sync }),
        6 => Just(Step::CheckpointInMemory),
        4 => prop_oneof![0..4i64, 0..20i64].prop_map(Step::Truncate),
        1 => (0..60i64).prop_map(Step::RestartAt),
        1 => Just(Step::Stop),
        1 => Just(Step::Kill),
    ]
}

proptest! {
    #[test]
    fn the_log_of_a_follower_is_a_list(direct: bool, steps in prop::collection::vec(step(), 1..50)) {
        let mode = if direct { OpenMode::Direct } else { OpenMode::Buffered };
        let mut follower = Follower::new(mode, &[]);
        for step in steps.into_iter().chain([Step::Stop]) {
            follower.run(match step {
                // Count from the end, so that most truncations remove something.
                Step::Truncate(back) => Step::Truncate((follower.content.end().0 - back).max(0)),
                step => step,
            });
            follower.check();
        }
        for finding in now(verify(&follower.disk, &dir())).unwrap().findings {
            prop_assert!(finding.severity <= Severity::Note, "{finding}");
        }
    }
}

#[test]
fn a_lost_truncation_is_repeated() {
    follower::a_lost_truncation_is_repeated();
}

#[test]
fn a_truncation_fails_if_the_disk_stores_nothing() {
    let mut follower = Follower::new(OpenMode::Buffered, &[FETCH; 5]);
    follower.disk.lose_writes(u32::MAX);
    let truncated = common::now(follower.log.take().truncate(NextOffset(8)));
    let error = truncated.err().unwrap().to_string();
    assert!(error.contains("a truncation has no effect"), "{error}");
}

#[test]
fn crashes_while_truncating() {
    follower::crashes_while_truncating();
}

#[test]
fn crashes_while_truncating_after_a_clean_stop() {
    let follower = Follower::new(OpenMode::Direct, &[FETCH, FETCH, Step::Stop]);
    follower.crash_during(&[Step::Truncate(2), FETCH]);
}

#[test]
fn crashes_while_restarting() {
    let follower = Follower::new(OpenMode::Buffered, &[FETCH; 4]);
    let [same, higher, lower] = [6, 50, 1].map(Step::RestartWithProducers);
    follower.crash_during(&[same, FETCH, higher, FETCH, lower, FETCH]);
}

#[test]
fn crashes_while_fetching_gaps() {
    follower::crashes_while_fetching_gaps();
}

#[test]
fn reads_that_race_a_truncation() {
    follower::reads_that_race_a_truncation();
}

#[test]
fn a_compaction_that_races_a_truncation() {
    follower::a_compaction_that_races_a_truncation();
}

#[test]
fn records_after_a_truncation_are_dirty() {
    follower::records_after_a_truncation_are_dirty();
}

fn fail(follower: &Follower, call: u64, kind: ErrorKind) {
    let from = follower.disk.calls() + call;
    follower.disk.fail(Some(Fail {
        from,
        count: 1,
        kind,
        partial: true,
        only: None,
    }));
}

#[test]
fn a_truncation_that_fails_is_done_completely_or_not_at_all() {
    for kind in [ErrorKind::Other, ErrorKind::StorageFull] {
        for call in 1.. {
            let mut follower = three_segments();
            let before = follower.disk.calls();
            fail(&follower, call, kind);
            let truncated = now(follower.log.take().truncate(NextOffset(8)));
            if follower.disk.calls() < before + call {
                break;
            }
            assert_eq!(follower.reopen().faulty, [], "call {call}");
            if truncated.is_ok() || follower.log.log_end_offset() != NextOffset(16) {
                follower.content.truncate(8);
            }
            follower.check();
        }
    }
}

#[test]
fn a_log_whose_write_failed_can_be_truncated() {
    let mut follower = three_segments();
    follower.run(FETCH);
    fail(&follower, 1, ErrorKind::Other);
    flush(&mut follower.log, true);
    assert_eq!(follower.log.health(), Health::Offline);
    follower.run(Step::Truncate(14));
    follower.run(FETCH);
    follower.check();
}

/// Each byte of a header is damaged in turn, and some bytes of the records.
#[test]
fn damage_is_repaired_by_truncating_and_fetching_again() {
    for (base, number) in [(6, 0), (6, 1), (6, 2), (12, 0), (12, 1)] {
        for byte in 0..70 {
            let mut follower = three_segments();
            let leader = follower.content.clone();
            let at = number * leader.batches[0].len() + byte;
            follower.disk.damage(&segment(base), |bytes| bytes[at] ^= 1);
            follower.reopen();
            let mut repairs = 0;
            while let Err(ReadError::Faulty { from, to, .. }) =
                read_all(&follower.log, Offset(0), 1 << 20)
            {
                follower.log.mark_faulty(from, to);
                assert!(follower.truncate(from.0).log_end.0 >= base);
                repairs += 1;
                assert!(repairs <= 2, "segment {base}, byte {at}");
            }
            for batch in &leader.batches[follower.content.batches.len()..] {
                follower.log.append_replicated(batch).unwrap();
            }
            follower.run(Step::Kill);
            assert_eq!(
                leader.compare(&follower.log),
                Ok(()),
                "segment {base}, byte {at}"
            );
        }
    }
}

#[test]
fn damage_before_the_new_end_does_not_make_the_log_shorter() {
    for byte in 0..70 {
        let mut follower = three_segments();
        let at = follower.content.batches[0].len() + byte;
        follower.disk.damage(&segment(6), |bytes| bytes[at] ^= 1);
        for recovered in [follower.truncate(10), follower.reopen()] {
            assert_eq!(recovered.log_end, NextOffset(10), "byte {byte}");
            let covers = |range: &FaultyRange| range.from.0 <= 8 && range.to.0 == 10;
            assert!(
                recovered.faulty.iter().any(covers),
                "byte {byte}: {recovered:?}"
            );
        }
    }
}

#[test]
fn a_log_with_an_unreadable_end_is_replaced() {
    let mut follower = three_segments();
    let logs = Logs::new(follower.disk.clone(), "/data".into(), 100);
    // The second time, the first copy is in the way.
    for base in [12, 0] {
        follower.disk.unreadable(&segment(base), Some(0..1 << 20));
        follower.disk.remove(&dir().join("durable-claims"));
        let config = || follower.config.clone();
        assert!(now(logs.open(identity(), config(), Wall(0))).is_err());
        now(logs.replace(identity(), config(), Wall(0))).unwrap();
        follower.reopen();
        follower.content.truncate(0);
        follower.run(FETCH);
        follower.run(Step::Kill);
        follower.check();
    }
}

#[test]
fn a_truncation_keeps_a_start_inside_a_batch() {
    for (to, start, end) in [(10, 7, 10), (8, 7, 8), (7, 7, 7), (2, 2, 2)] {
        let mut follower = three_segments();
        follower.log.maintenance().delete_records_before(Offset(7));
        for found in [follower.truncate(to), follower.reopen()] {
            assert_eq!((found.log_start.0, found.log_end.0), (start, end));
        }
    }
}

#[test]
fn the_high_watermark_is_stored_and_lowered() {
    let mut follower = three_segments();
    assert_eq!(follower.reopen().high_watermark, None);
    for high_watermark in [NextOffset(10), NextOffset(14)] {
        follower.log.set_high_watermark(high_watermark);
        follower.run(Step::Stop);
        assert_eq!(follower.reopen().high_watermark, Some(high_watermark));
    }
    follower.run(Step::Truncate(8));
    follower.run(FETCH);
    follower.run(Step::Stop);
    assert_eq!(follower.reopen().high_watermark, Some(NextOffset(8)));
}

#[test]
fn an_epoch_without_records_gives_way_to_records_of_an_older_one() {
    let mut follower = three_segments();
    follower.log.state.epochs.assign(LeaderEpoch(5), Offset(16));
    for step in [Step::Stop, FETCH, Step::Kill] {
        follower.run(step);
    }
    follower.check();
}
