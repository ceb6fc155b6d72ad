//! The list of a segment's aborted transactions is lost, and a batch that it depends on is unreadable.

use std::path::PathBuf;

use env::Wall;
use ottla_storage::{ReadError, ReadResult};
use records::{Codec, TransactionResult};
use types::{NextOffset, Offset};

use crate::common::compaction::{Model, SETTINGS, read};
use crate::common::ten::segment;
use crate::common::{config, dir, flush, now, open};

fn roll(model: &mut Model) {
    let state = model.log.state.clone();
    model.log.roll(&state, Wall(model.time));
    flush(&mut model.log, true);
}

/// | Segment | Offsets |
/// |---|---|
/// | 0 | a plain record with key 1 |
/// | 1 | an aborted record with key 1 |
/// | 2 | an aborted record of the same transaction |
/// | 3 | its marker |
/// | 4 | a plain record |
fn aborted_across_segments() -> Model {
    let mut model = Model::new(config(), SETTINGS);
    for (producer, key) in [(0, 1), (10, 1), (10, 2)] {
        model.write(producer, Codec::None, &[(key, Some(10))]);
        roll(&mut model);
    }
    model.end(10, TransactionResult::Abort);
    roll(&mut model);
    model.write(0, Codec::None, &[(3, Some(10))]);
    roll(&mut model);
    model.restart(true);
    model
}

fn of_marker(suffix: &str) -> PathBuf {
    segment(3).with_extension(suffix)
}

/// Calls `check` with a log that was opened after each kind of damage.
fn each_damage(check: impl Fn(&mut Model, &str)) {
    // The record of the marker, its header, and the header of the transaction's first batch.
    for (base, byte) in [(3, 70), (3, 16), (1, 16)] {
        for lost in [&["txnindex"][..], &["txnindex", "tags"]] {
            for is_clean in [true, false] {
                let mut model = aborted_across_segments();
                model.disk.damage(&segment(base), |bytes| bytes[byte] ^= 1);
                lost.iter().for_each(|it| model.disk.remove(&of_marker(it)));
                if !is_clean {
                    model.disk.remove(&dir().join("clean-shutdown"));
                }
                model.log = open(&model.disk, &config()).unwrap().0;
                check(
                    &mut model,
                    &format!("byte {byte} of segment {base}, {lost:?}, clean: {is_clean}"),
                );
            }
        }
    }
}

/// Whether a `read_committed` consumer would take the record at `offset` for a committed one.
fn looks_committed(model: &Model, offset: i64) -> Result<bool, ReadError> {
    let (from, upto) = (Offset(offset), NextOffset(offset + 1));
    now(model.log.reads().read(from, upto, 1, true)?.run())?;
    let aborted = now(model
        .log
        .reads()
        .aborted_between(from, upto)
        .run(&ReadResult::default()))?;
    Ok(aborted.is_empty())
}

#[test]
fn aborted_records_are_never_served_as_committed_ones() {
    each_damage(|model, case| {
        for _ in 0..2 {
            for offset in [1, 2] {
                assert_ne!(looks_committed(model, offset), Ok(true), "{offset}: {case}");
            }
            for offset in [0, 4] {
                assert_eq!(looks_committed(model, offset), Ok(true), "{offset}: {case}");
            }
            now(model.log.take().close()).unwrap();
            model.log = open(&model.disk, &config()).unwrap().0;
        }
    });
}

#[test]
fn an_earlier_segment_that_is_unreadable_for_a_while_leaves_no_wrong_index() {
    let mut model = aborted_across_segments();
    for name in [
        of_marker("txnindex"),
        of_marker("tags"),
        dir().join("clean-shutdown"),
    ] {
        model.disk.remove(&name);
    }
    model.disk.unreadable(&segment(1), Some(0..1));
    now(open(&model.disk, &config()).unwrap().0.close()).unwrap();
    model.disk.unreadable(&segment(1), None);
    model.log = open(&model.disk, &config()).unwrap().0;
    assert_eq!(looks_committed(&model, 1), Ok(false));
}

#[test]
fn compaction_does_not_let_an_aborted_record_replace_a_committed_one() {
    each_damage(|model, case| {
        // The third pass skips the damaged segment.
        for _ in 0..3 {
            if let Some(mut pass) = model.start(1 << 20) {
                while model.step(&mut pass).unwrap_or(false) {}
            }
        }
        let first = read(&model.log, NextOffset(1), false).map(|it| it.records.len());
        assert_eq!(first, Ok(1), "{case}");
    });
}
