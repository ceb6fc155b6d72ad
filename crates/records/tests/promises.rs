//! Promises of this crate, each with a planted bug that breaks it.

use ottla_records::layout::set_max_timestamp;
use ottla_records::search::first_at_or_after;
use ottla_records::{Batch, BatchBuilder, Codec, ProducePolicy, validate};
use types::{Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs, Wall};

/// Its first record has the largest sequence number.
fn two_records() -> Batch {
    let last = Sequence(i32::MAX);
    let mut builder =
        BatchBuilder::new(Codec::None).producer(ProducerId(1), ProducerEpoch(0), last);
    builder.append(TimestampMs(10), None, None, &[]);
    builder.append(TimestampMs(20), None, None, &[]);
    Batch::parse(&builder.build()).expect("what was built is a batch")
}

fn the_last_sequence_wraps() -> bool {
    two_records().header().last_sequence() == Sequence(0)
}

fn a_search_finds_an_equal_timestamp() -> bool {
    let found = first_at_or_after(&two_records(), TimestampMs(20), Offset(0), 0);
    found.expect("good records").map(|found| found.offset) == Some(Offset(1))
}

fn corrects_the_header() -> bool {
    let mut builder = BatchBuilder::new(Codec::Gzip);
    builder.append(TimestampMs(10), None, None, &[]);
    builder.append(TimestampMs(20), None, None, &[]);
    let mut bytes = builder.build().to_vec();
    set_max_timestamp(&mut bytes, TimestampMs(10));
    let valid = validate(bytes.into(), &ProducePolicy::new(Wall(20))).expect("good records");
    valid.header.max_timestamp == TimestampMs(20)
}

/// Each promise, and the planted bug that breaks it.
const PROMISES: &[(&str, fn() -> bool)] = &[
    (
        "producer-last-sequence-does-not-wrap",
        the_last_sequence_wraps,
    ),
    (
        "fetch-search-skips-equal-timestamp",
        a_search_finds_an_equal_timestamp,
    ),
    ("wire-trusts-max-timestamp", corrects_the_header),
];

#[test]
fn each_promise_holds() {
    for (bug, holds) in PROMISES {
        assert!(holds(), "the code behaves as with {bug}");
    }
}

#[cfg(planted)]
#[test]
fn each_planted_bug_breaks_its_promise() {
    for (bug, holds) in PROMISES {
        assert!(!switches::with(bug, holds), "{bug}");
    }
}
