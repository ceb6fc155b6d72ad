//! Stories of records that no member accepts. Ranges in the texts include their ends, as on the wire.

use bytes::Bytes;
use ottla_share::Writer;
use ottla_share::partition::{
    AbortedTransaction, Acknowledgements, Input, LogRead, Selection, Settings,
};
use protocol::Str;
use records::{BatchBuilder, Codec, Header};
use types::{LeaderEpoch, NextOffset, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};

use crate::queue::{ACCEPT, GAP, Queue, REJECT, RELEASE, batch, keyed, queue_of};

const FAR_MS: i64 = 5_000_000_000_000;

fn with_letters(log: Vec<Bytes>) -> Queue {
    let settings = Settings {
        has_dead_letters: true,
        ..Settings::default()
    };
    Queue::new(settings, log)
}

/// A queue with one record for each value of the header with its time.
fn timed(has_dead_letters: bool, values: &[Option<&'static str>]) -> Queue {
    let mut q = queue_of(1, |it| {
        it.has_dead_letters = has_dead_letters;
        it.rules.not_before_header = Str::from_static("at");
    });
    let mut builder = BatchBuilder::new(Codec::None);
    for value in values {
        let headers = [Header::new("at", value.map(Bytes::from))];
        builder.append(TimestampMs(0), None, None, &headers);
    }
    (q.log, q.jump_ms) = (vec![builder.build()], FAR_MS);
    q
}

#[test]
fn each_cause_is_counted_once_and_survives_a_change_of_leader() {
    let mut q = queue_of(3, |it| it.delivery_limit = 2);
    q.log.push(batch(7..8));
    q.take("a", 9);
    q.ack("a", (0, 2), &[REJECT, RELEASE, GAP]);
    q.ack("a", (7, 7), &[ACCEPT]);
    q.fail_over();
    assert_eq!(q.take("a", 9), "1-1#2");
    q.at(30_000);
    q.fail_over();
    assert_eq!(q.losses(), "1 rejected, 1 delivery_limit, 5 compacted");
    assert_eq!(q.stored.0, Offset(8));
}

#[test]
fn the_gap_after_a_failover_is_no_loss() {
    let far = metadata::links::FAILOVER_GAP;
    let mut q = with_letters(vec![batch(0..1), batch(far..far + 1)]);
    assert!(q.take("a", 9).starts_with(&format!("0-0#1, {far}-{far}#1")));
    assert_eq!(q.losses(), "");
}

#[test]
fn a_member_can_finish_a_deleted_record_that_it_holds() {
    let mut q = queue_of(6, |_| {});
    q.take("a", 2);
    q.step(Input::LogStart(Offset(4)));
    assert_eq!(q.losses(), "2 deleted");
    assert_eq!(q.ack("a", (0, 1), &[ACCEPT, RELEASE]), "write from 4; ok");
    assert_eq!(q.losses(), "3 deleted");
    assert_eq!(q.take("b", 9), "4-5#1");
}

#[test]
fn a_new_leader_gives_up_the_deleted_records_that_members_held() {
    let mut q = queue_of(3, |_| {});
    q.take("a", 2);
    q.step(Input::LogStart(Offset(2)));
    assert_eq!(q.fail_over(), "write from 2");
    assert_eq!(q.losses(), "2 deleted");
}

#[test]
fn deleted_records_wait_for_their_letters_without_stopping_the_queue() {
    let far = 5_000_000;
    let mut q = with_letters(vec![batch(far..far + 1)]);
    let letters = "letter 0-4999999 Deleted";
    assert!(q.step(Input::LogStart(Offset(far))).ends_with(letters));
    assert_eq!(q.step(Input::LogStart(Offset(far))), "");
    assert_eq!(q.fail_over(), format!("write from 0; {letters}"));
    assert_eq!(q.take("a", 9), format!("{far}-{far}#1"));
    let written = q.step(Input::DeadLettersWritten(NextOffset(far)));
    assert_eq!(written, format!("write from {far}"));
    assert_eq!(q.losses(), "5000000 deleted");
}

#[test]
fn retention_gives_letters_only_to_unfinished_records() {
    let of = |producer| {
        let builder = BatchBuilder::new(Codec::None).transactional(true);
        builder.producer(ProducerId(producer), ProducerEpoch(0), Sequence(0))
    };
    let mut q = with_letters(vec![batch(0..2)]);
    q.take("a", 1);
    q.ack("a", (0, 0), &[ACCEPT]);
    q.log.extend([
        keyed(of(1), 2, ".."),
        keyed(of(1).control(true), 4, "."),
        batch(6..9),
    ]);
    q.aborted.push(AbortedTransaction {
        producer_id: 1,
        offsets: 2..4,
    });
    let told = q.expire(8);
    assert!(
        told.ends_with("; letter 1-1 Deleted, letter 6-7 Deleted"),
        "{told}"
    );
    assert_eq!(q.expire(8), "");
    assert_eq!(q.losses(), "3 deleted, 1 compacted");
    assert_eq!(q.take("a", 9), "8-8#1");
}

#[test]
fn scattered_records_expire_in_portions() {
    let mut q = with_letters((0..9_000).map(|it| batch(2 * it..2 * it + 1)).collect());
    while q.stored.0 < Offset(17_999) {
        while !q.expire(17_999).is_empty() {}
        assert!(q.stored.1.len() < 7_000, "{}", q.stored.1.len());
        q.step(Input::DeadLettersWritten(NextOffset(i64::MAX)));
    }
    assert_eq!(q.losses(), "9000 deleted, 8999 compacted");
}

#[test]
fn a_reset_to_a_deleted_offset_writes_no_letters() {
    let mut q = with_letters(vec![batch(90..91)]);
    q.core.begin_at(Offset(90));
    assert_eq!(q.step(Input::Timer), "write from 90");
    assert_eq!(q.losses(), "90 deleted");
}

#[test]
fn a_record_with_an_unreadable_delay_waits_for_an_operator() {
    let seconds = Some("5000003600");
    let mut q = timed(
        false,
        &[
            Some("1000000000000"),
            Some("7.0"),
            Some("2030-01-01T00:00:00Z"),
            Some(""),
            None,
            seconds,
            Some("3600000"),
            Some("203001011200"),
        ],
    );
    assert_eq!(q.take("a", 9), "0-0#1");
    q.ack("a", (0, 0), &[ACCEPT]);
    q.fail_over();
    q.at(1_000_000_000);
    assert_eq!(q.take("a", 9), "");
    assert_eq!(
        Vec::from_iter(q.core.held().flatten()),
        [1, 2, 3, 4, 5, 6, 7]
    );

    let mut named = Acknowledgements::default();
    named.add((2, 2), &[GAP], false).unwrap();
    let selection = &Selection::new(None, named);
    q.step(Input::Release {
        token: 0,
        selection,
    });
    assert_eq!(q.take("a", 9), "2-2#2");

    let settings = Settings {
        has_dead_letters: true,
        ..q.core.settings().clone()
    };
    let told = q.step(Input::Configure(settings));
    assert!(
        told.ends_with("letter 1-1 UnreadableDelay, letter 3-7 UnreadableDelay"),
        "{told}"
    );
}

#[test]
fn a_record_with_an_unreadable_delay_becomes_a_dead_letter() {
    let mut q = timed(true, &[Some("soon"), Some("0")]);
    let letter = "letter 0-0 UnreadableDelay";
    assert_eq!(
        q.take("a", 9),
        format!("1-1#1; write from 0, 0-0 Archiving#0; {letter}")
    );
    assert_eq!(q.fail_over(), format!("write from 0; {letter}"));
    assert_eq!(q.losses(), "1 unreadable_delay");
}

#[test]
fn a_batch_that_cannot_be_decoded_and_a_record_without_a_timestamp_have_no_time() {
    let batch = |timestamp| {
        let mut builder = BatchBuilder::new(Codec::Lz4);
        builder.append(TimestampMs(timestamp), None, Some(&[0; 1_000]), &[]);
        [builder.build()]
    };
    let is_malformed = |q: &Queue, timestamp, bytes_max| {
        let read = LogRead::new(
            Offset(0),
            &batch(timestamp),
            &[],
            &q.core.settings().rules,
            bytes_max,
        );
        read.malformed_time().is_some()
    };
    let (by_header, by_topic) = (
        timed(false, &[None]),
        queue_of(1, |it| it.rules.delay_ms = 5),
    );
    assert!(is_malformed(&by_header, 0, 100) && !is_malformed(&by_header, 0, 9_000));
    assert!(is_malformed(&by_topic, -1, 9_000) && !is_malformed(&by_topic, 0, 100));
}

#[test]
fn a_log_without_the_epoch_of_the_writer_agrees_only_up_to_its_start() {
    let writer = Writer {
        epoch: LeaderEpoch(2),
        epoch_start: Offset(60),
    };
    let end = |epoch, end| writer.common_end(LeaderEpoch(epoch), Offset(end)).0;
    assert_eq!([end(2, 100), end(1, 100), end(1, 40)], [100, 60, 40]);
}
