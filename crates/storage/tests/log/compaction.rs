//! Compares compacted logs with a model. After any writes and passes, the last committed record of
//! each key is there with its offset, no aborted record is visible, and the log can be opened and
//! verified.

use proptest::collection::vec;
use proptest::prelude::*;
use records::{Codec, TransactionResult};

use crate::common::compaction::{Model, SETTINGS, run, small, step};
use crate::common::dir;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn the_last_record_of_each_key_stays(steps in vec(step(), 1..120)) {
        run(&steps, small()).map_err(TestCaseError::fail)?;
    }
}

fn write(model: &mut Model, keys: u8, rounds: usize) {
    for round in 0..rounds {
        let key = (round % usize::from(keys)) as u8;
        model.write(0, Codec::None, &[(key, Some(40))]);
    }
}

#[test]
fn many_updates_of_few_keys_become_few_records() {
    let mut model = Model::new(small(), SETTINGS);
    write(&mut model, 5, 500);
    let before = (model.log.size_bytes(), model.log.segments());
    let stats = model.compact(1 << 20).unwrap();
    model.check().unwrap();
    let after = (model.log.size_bytes(), model.log.segments());
    assert!(
        after.0 < before.0 / 20 && after.1 <= 3,
        "{before:?} {after:?}"
    );
    assert_eq!(stats.keys, 5);
    assert!(
        model.compact(1 << 20).is_none(),
        "there is nothing more to do"
    );
    // No useless file is left.
    let logs = |name: &String| name.ends_with(".log") || name.contains("compacted");
    let logs = model.disk.names(&dir()).into_iter().filter(logs);
    assert_eq!(logs.count(), after.1);
}

#[test]
fn what_does_not_change_is_not_written() {
    let mut model = Model::new(small(), SETTINGS);
    for key in 0..100 {
        model.write(0, Codec::None, &[(key, Some(60))]);
    }
    let first = model.compact(1 << 20).unwrap();
    assert_eq!(first.bytes_written, 0);
    write(&mut model, 1, 30);
    let second = model.compact(1 << 20).unwrap();
    assert!(
        second.bytes_read > 10_000 && second.bytes_written < 3_000,
        "{second:?}"
    );
    model.check().unwrap();
}

#[test]
fn tombstones_and_markers_go_in_the_end() {
    let mut model = Model::new(small(), SETTINGS);
    for _ in 0..10 {
        model.write(10, Codec::None, &[(1, Some(80)), (2, Some(80))]);
        model.end(10, TransactionResult::Commit);
        model.write(11, Codec::None, &[(1, None), (2, None)]);
        model.end(11, TransactionResult::Abort);
    }
    model.write(10, Codec::None, &[(1, None), (2, None)]);
    model.end(10, TransactionResult::Commit);
    let mut sizes = Vec::new();
    for _ in 0..6 {
        write(&mut model, 1, 12);
        model.compact(1 << 20).unwrap();
        model.check().unwrap();
        sizes.push(model.log.size_bytes());
        model.time += 1_001;
    }
    // An empty batch for each producer, the last marker, and the newest records.
    assert!(sizes[2] < sizes[1] / 2 && sizes[5] < 1_200, "{sizes:?}");
}
