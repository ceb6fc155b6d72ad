//! Stories of one share partition. Ranges in the texts include their ends, as on the wire.

use crate::queue::{ACCEPT, GAP, Queue, REJECT, RELEASE, RENEW, batch, demand, keyed, queue_of};
use bytes::Bytes;
use ottla_share::partition::{
    AbortedTransaction, Acknowledgements, Demand, Input, LogRead, Rules, Selection, Settings,
    SharePartition, whole_batches,
};
use protocol::Str;
use records::{BatchBuilder, Codec, Header};
use types::{
    ErrorCode, Mono, NextOffset, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs,
};

#[test]
fn members_share_a_batch_and_the_start_follows_the_oldest_open_record() {
    let mut q = queue_of(6, |_| {});
    assert_eq!(
        (q.take("a", 2), q.take("b", 9)),
        ("0-1#1".into(), "2-5#1".into())
    );
    assert_eq!(
        q.ack("b", (2, 5), &[ACCEPT, RELEASE, REJECT, GAP]),
        "write from 0, 2-2 Acknowledged#1, 3-3 Available#1, 4-5 Archived#1, 3 complete; ok"
    );
    assert_eq!(
        q.ack("a", (0, 1), &[ACCEPT]),
        "write from 3, 2 complete; ok"
    );
    assert_eq!(q.take("a", 9), "3-3#2");
    assert_eq!(q.ack("a", (3, 3), &[ACCEPT]), "write from 6; ok");
}

#[test]
fn without_a_record_limit_a_member_gets_whole_batches() {
    let log = || vec![batch(0..3), batch(3..6), batch(6..9), batch(9..12)];
    let whole = |records_max, batch_size, bytes_max| {
        Queue::new(Settings::default(), log()).demand(Demand {
            is_exact: false,
            batch_size,
            bytes_max,
            ..demand("a", records_max)
        })
    };
    assert_eq!(whole(4, 500, usize::MAX), "0-5#1");
    assert_eq!(whole(500, 4, usize::MAX), "0-5#1, 6-11#1");
    assert_eq!(whole(500, 500, 2 * batch(0..3).len()), "0-5#1");
    assert_eq!(whole(500, 500, 1), "0-2#1");
}

#[test]
fn a_request_with_one_wrong_acknowledgement_changes_nothing() {
    let mut q = queue_of(4, |_| {});
    let _ = (q.take("a", 2), q.take("b", 1));
    assert_eq!(q.ack("a", (0, 2), &[ACCEPT]), "INVALID_RECORD_STATE");
    assert_eq!(q.ack("a", (3, 3), &[ACCEPT]), "INVALID_RECORD_STATE");
    assert_eq!(q.ack("a", (0, 4), &[ACCEPT]), "INVALID_REQUEST");
    assert_eq!(q.ack("a", (0, 1), &[ACCEPT]), "write from 2; ok");
    // Kafka does not refuse what is before the start offset either.
    assert_eq!(q.ack("b", (0, 1), &[RELEASE]), "ok");
}

#[test]
fn malformed_acknowledgements_are_refused() {
    let cases: [((i64, i64), &[i8]); 8] = [
        ((3, 3), &[ACCEPT]),
        ((6, 5), &[ACCEPT]),
        ((5, i64::MAX), &[ACCEPT]),
        ((5, 6), &[]),
        ((5, 7), &[ACCEPT, ACCEPT]),
        ((5, 5), &[5]),
        ((5, 5), &[-1]),
        ((5, 5), &[RENEW]),
    ];
    for (offsets, types) in cases {
        let mut all = Acknowledgements::default();
        all.add((0, 3), &[ACCEPT], false).unwrap();
        let refusal = all.add(offsets, types, false).unwrap_err();
        assert_eq!(refusal.error, ErrorCode::INVALID_REQUEST);
    }
}

#[test]
fn a_lock_ends_unless_it_is_renewed() {
    let mut q = queue_of(2, |_| {});
    q.take("a", 2);
    q.at(20_000);
    assert_eq!(q.ack("a", (1, 1), &[RENEW]), "ok");
    assert_eq!(q.at(29_999), "");
    assert_eq!(q.at(30_000), "write from 0, 0-0 Available#1");
    assert_eq!(q.core.deadline(q.now()), Some(Mono(0).after_ms(50_000)));
    assert_eq!(q.take("b", 2), "0-0#2");
    assert_eq!(q.ack("a", (0, 0), &[ACCEPT]), "INVALID_RECORD_STATE");

    let mut q = queue_of(1, |it| it.may_renew = false);
    q.take("a", 1);
    assert_eq!(q.ack("a", (0, 0), &[RENEW]), "INVALID_RECORD_STATE");
}

#[test]
fn failing_records_come_in_smaller_portions_and_end_at_the_limit() {
    let mut q = queue_of(8, |_| {});
    for count in 1..=3 {
        assert_eq!(q.take("a", 99), format!("0-7#{count}"));
        q.step(Input::Left(&Str::from_static("a")));
    }
    q.log.push(batch(8..9));
    assert_eq!(q.take("a", 99), "0-3#4");
    assert_eq!(q.take("b", 99), "4-7#4");
    q.ack("a", (0, 3), &[RELEASE]);
    assert_eq!(q.take("a", 99), "0-0#5");
    assert_eq!(q.ack("a", (0, 0), &[RELEASE]), "write from 1; ok");
    let lower = Settings {
        delivery_limit: 4,
        ..Settings::default()
    };
    assert_eq!(q.step(Input::Configure(lower)), "write from 4");
}

#[test]
fn changes_wait_for_their_write_and_share_the_next_one() {
    let mut q = queue_of(3, |_| {});
    q.take("a", 3);
    q.stores_at_once = false;
    assert_eq!(
        q.ack("a", (0, 0), &[RELEASE]),
        "write from 0, 0-0 Available#1"
    );
    assert_eq!(q.ack("a", (1, 1), &[ACCEPT]), "");
    assert_eq!(q.ack("a", (2, 2), &[ACCEPT]), "");
    assert_eq!(q.take("b", 3), "");
    assert_eq!(
        q.step(Input::Written(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE))),
        "COORDINATOR_NOT_AVAILABLE; write from 0, 0-0 Available#1, 1-2 Acknowledged#1, 2 complete"
    );
    assert_eq!(q.step(Input::Written(Ok(()))), "ok; ok");
    assert_eq!(q.step(Input::Confirm), "write from 0, 2 complete");
    assert_eq!(q.take("b", 3), "");
    q.step(Input::Written(Ok(())));
    assert_eq!(q.take("b", 3), "0-0#2");
}

#[test]
fn a_new_leader_knows_the_counts_but_not_the_locks() {
    let mut q = queue_of(5, |_| {});
    q.take("a", 5);
    q.ack("a", (1, 2), &[ACCEPT, RELEASE]);
    assert_eq!(q.fail_over(), "write from 0, 1 complete");
    assert_eq!(q.ack("a", (0, 0), &[ACCEPT]), "INVALID_RECORD_STATE");
    assert_eq!(q.take("b", 5), "0-0#1, 2-2#2, 3-4#1");
}

#[test]
fn a_stuck_record_takes_one_place_of_the_window() {
    let settings = Settings {
        unfinished_max: 3,
        ..Settings::default()
    };
    let mut q = Queue::new(settings, (0..201).map(|it| batch(it..it + 1)).collect());
    q.take("stuck", 1);
    for first in (1..200).step_by(2) {
        assert_eq!(q.take("a", 99), format!("{first}-{}#1", first + 1));
        assert_eq!(q.take("b", 99), "");
        q.ack("a", (first, first + 1), &[REJECT, ACCEPT]);
    }
    assert_eq!(q.stored.1.len(), 1, "the stored state does not grow");
    assert_eq!(q.ack("stuck", (0, 0), &[ACCEPT]), "write from 201; ok");
}

#[test]
fn a_huge_batch_is_delivered_in_parts() {
    let mut q = queue_of(42_000, |_| {});
    let all = || Demand {
        is_exact: false,
        ..demand("a", 500)
    };
    assert_eq!(q.demand(all()), "0-6999#1");
    assert_eq!(q.demand(all()), "");
    q.ack("a", (0, 6_999), &[ACCEPT]);
    assert_eq!(q.demand(all()), "7000-13999#1");
}

#[test]
fn aborted_batches_markers_and_compacted_offsets_are_passed() {
    let of = |producer| {
        let builder = BatchBuilder::new(Codec::None).transactional(true);
        builder.producer(ProducerId(producer), ProducerEpoch(0), Sequence(0))
    };
    let far = 5_000_000_000;
    let log = vec![
        keyed(of(1), 0, ".."),
        keyed(of(2), 2, "."),
        keyed(of(1).control(true), 3, "."),
        keyed(of(1), 4, "."),
        batch(far..far + 1),
    ];
    let mut q = Queue::new(Settings::default(), log);
    q.aborted.push(AbortedTransaction {
        producer_id: 1,
        offsets: 0..3,
    });
    let taken = q.take("a", 99);
    let expected = format!("2-2#1, 4-4#1, {far}-{far}#1; write from 2, 3-3 Archived#0, 5-");
    assert!(taken.starts_with(&expected), "{taken}");
    // Compaction removes a record that was released.
    q.ack("a", (2, 2), &[RELEASE]);
    q.log.remove(1);
    assert!(q.take("a", 99).starts_with("; write from 4"));
}

#[test]
fn a_record_is_archived_only_after_its_dead_letter() {
    let mut q = queue_of(2, |it| (it.has_dead_letters, it.delivery_limit) = (true, 2));
    q.take("a", 2);
    assert_eq!(
        q.ack("a", (0, 1), &[REJECT, RELEASE]),
        "write from 0, 0-0 Archiving#1, 1-1 Available#1; ok; letter 0-0 Rejected"
    );
    q.take("a", 2);
    assert_eq!(q.at(30_000), "write from 0, 1-1 Archiving#2");
    let both = "letter 0-0 Rejected, letter 1-1 DeliveryLimit";
    assert_eq!(q.step(Input::DeadLettersWritten(NextOffset(0))), both);
    assert_eq!(q.fail_over(), format!("write from 0; {both}"));
    assert_eq!(q.take("a", 2), "");
    assert_eq!(
        q.step(Input::DeadLettersWritten(NextOffset(1))),
        "write from 1; letter 1-1 DeliveryLimit"
    );
    assert_eq!(
        q.step(Input::Configure(Settings::default())),
        "write from 2"
    );
}

#[test]
fn records_with_one_key_follow_each_other() {
    let mut q = queue_of(1, |it| it.rules.is_ordered_by_key = true);
    let gzip = || BatchBuilder::new(Codec::Gzip);
    q.log = vec![keyed(gzip(), 0, "xxy."), keyed(gzip(), 4, ".yx")];
    assert_eq!(q.take("a", 9), "0-0#1, 2-4#1");
    assert_eq!(q.take("b", 9), "");
    q.ack("a", (0, 0), &[RELEASE]);
    assert_eq!(q.take("b", 9), "0-0#2");
    q.stores_at_once = false;
    q.ack("b", (0, 0), &[ACCEPT]);
    assert_eq!(q.take("b", 9), "", "a new leader could still deliver 0");
    q.stores_at_once = true;
    q.step(Input::Written(Ok(())));
    assert_eq!(q.take("b", 9), "1-1#1");
    q.ack("a", (2, 2), &[REJECT]);
    q.fail_over();
    assert_eq!(q.take("c", 9), "1-1#1, 3-5#1");
}

#[test]
fn a_record_waits_for_its_header_and_for_the_delay_of_its_topic() {
    let mut q = queue_of(1, |it| {
        it.rules = Rules {
            is_ordered_by_key: false,
            delay_ms: 100,
            not_before_header: Str::from_static("at"),
        }
    });
    let mut builder = BatchBuilder::new(Codec::None);
    q.jump_ms = 2_000_000_000_000;
    for (timestamp, at) in [(0, 900), (0, 0), (300, 50)] {
        let at = Bytes::from((q.jump_ms + at).to_string());
        let headers = [Header::new("at", Some(at))];
        builder.append(TimestampMs(q.jump_ms + timestamp), None, None, &headers);
    }
    q.log = vec![builder.build()];
    assert_eq!(q.take("a", 9), "");
    for (ms, expected) in [(100, "1-1#1"), (400, "2-2#1"), (900, "0-0#1")] {
        assert_eq!(q.core.deadline(q.now()), Some(Mono(0).after_ms(ms)));
        q.at(ms);
        assert_eq!(q.take("a", 9), expected);
    }
}

#[test]
fn a_read_ends_when_it_has_decompressed_enough() {
    let q = queue_of(1, |it| it.rules.delay_ms = 100);
    let log = [0, 1, 2, 3].map(|offset| {
        let mut builder = BatchBuilder::new(Codec::Lz4).base_offset(Offset(offset));
        builder.append(TimestampMs(0), None, Some(&[0; 1_000]), &[]);
        builder.build()
    });
    let read = |limit| LogRead::new(Offset(0), &log, &[], &q.core.settings().rules, limit);
    assert_eq!(
        [500, 1_500, 9_000].map(|it| read(it).batches.len()),
        [1, 2, 4]
    );
}

#[test]
fn the_back_off_doubles_up_to_its_limit() {
    let mut q = queue_of(1, |it| (it.backoff_ms, it.backoff_ms_max) = (100, 300));
    for (count, ms) in [(1, 100), (2, 300), (3, 600), (4, 900)] {
        assert_eq!(q.take("a", 1), format!("0-0#{count}"));
        q.ack("a", (0, 0), &[RELEASE]);
        q.at(ms - 1);
        assert_eq!(q.take("a", 1), "");
        q.at(ms);
    }
}

#[test]
fn a_back_off_keeps_the_share_partition_and_does_not_begin_anew() {
    let mut q = queue_of(1, |it| it.backoff_ms = 9_000);
    q.take("a", 1);
    q.ack("a", (0, 0), &[RELEASE]);
    assert!(!q.core.is_at_rest());
    q.at(9_000);
    assert!(q.core.is_at_rest());
    q.fail_over();
    assert_eq!(q.take("a", 1), "0-0#2");
}

#[test]
fn new_rules_keep_the_order_of_records_that_are_held() {
    let mut q = queue_of(1, |_| {});
    q.log = vec![keyed(BatchBuilder::new(Codec::None), 0, "xxxy")];
    let ordered = |header| {
        let mut settings = Settings::default();
        settings.rules.is_ordered_by_key = true;
        settings.rules.not_before_header = Str::from_static(header);
        Input::Configure(settings)
    };
    q.take("a", 1);
    q.step(ordered(""));
    assert_eq!(q.take("b", 9), "", "the key of 0 is unknown");
    q.ack("a", (0, 0), &[ACCEPT]);
    assert_eq!(q.take("a", 1), "1-1#1");
    q.step(ordered("at"));
    assert_eq!(q.take("b", 9), "3-3#1");
}

#[test]
fn an_operator_sees_and_releases_what_a_member_holds() {
    let mut q = queue_of(4, |it| it.backoff_ms = 9_000);
    let _ = (q.take("a", 2), q.at(1_000), q.take("b", 1), q.at(3_000));
    let rows = q.core.in_flight(q.now()).into_iter().map(|it| {
        let seconds = (it.held.as_secs(), it.remaining.as_secs());
        format!("{:?} {:?} {} {seconds:?}", it.offsets, it.state, it.member)
    });
    let expected = [
        "0..2 Acquired a (3, 27)",
        "2..3 Acquired b (2, 28)",
        "3..4 Available  (0, 0)",
    ];
    assert_eq!(rows.collect::<Vec<_>>(), expected);
    let selection = &Selection::new(Some(Str::from_static("a")), Acknowledgements::default());
    assert_eq!(q.core.selected(q.now(), selection)[0].offsets, 0..2);
    q.step(Input::Release {
        token: 0,
        selection,
    });
    assert_eq!(q.take("c", 9), "0-1#2, 3-3#1");
}

#[test]
fn a_delay_ends_for_good_if_an_operator_names_the_record() {
    let mut q = queue_of(3, |it| it.rules.delay_ms = 9_000);
    assert_eq!(q.take("a", 9), "");
    let mut named = Acknowledgements::default();
    named.add((1, 1), &[GAP], false).unwrap();
    for (member, offsets, expected) in [
        (None, Acknowledgements::default(), 0),
        (Some(Str::from_static("a")), named.clone(), 0),
        (None, named, 1),
    ] {
        let selection = &Selection::new(member, offsets);
        assert_eq!(q.core.selected(q.now(), selection).len(), expected);
        q.step(Input::Release {
            token: 0,
            selection,
        });
    }
    let (start, batches) = &q.stored;
    q.core = SharePartition::load(
        q.now(),
        q.core.settings().clone(),
        *start,
        batches,
        &q.notes,
    );
    q.step(Input::Timer);
    assert_eq!(q.take("a", 9), "1-1#2");
}

#[test]
fn batches_are_found_wherever_the_chunks_end() {
    let batches = [batch(0..2), batch(2..3), batch(3..9)];
    let all = Bytes::from(batches.concat());
    for size in 1..=all.len() {
        let chunks: Vec<_> = all.chunks(size).map(|it| all.slice_ref(it)).collect();
        let found = whole_batches(&chunks).into_iter().map(|it| it.into_bytes());
        assert_eq!(found.collect::<Vec<_>>(), batches, "chunks of {size}");
    }
}

#[test]
fn a_batch_with_very_many_records_is_inspected_in_parts() {
    let mut q = queue_of(50_000, |it| {
        (it.rules.delay_ms, it.unfinished_max) = (1, 30_000)
    });
    q.at(1);
    assert_eq!(q.take("a", 99_999), "0-19999#1");
    assert_eq!(q.take("b", 99_999), "20000-29999#1");
}

#[test]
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

#[test]
fn a_delayed_record_is_not_read_again_after_a_load() {
    let mut q = queue_of(1, |it| it.rules.delay_ms = 1);
    let mut builder = BatchBuilder::new(Codec::None);
    for timestamp in [999, 0, 999] {
        builder.append(TimestampMs(timestamp), None, None, &[]);
    }
    (q.log, q.ms) = (vec![builder.build()], 1);
    assert_eq!(q.take("a", 9), "1-1#1");
    q.ack("a", (1, 1), &[ACCEPT]);

    let loaded = SharePartition::load(
        q.now(),
        q.core.settings().clone(),
        q.stored.0,
        &q.stored.1,
        &q.notes,
    );
    let before = std::mem::replace(&mut q.core, loaded);
    q.core.keep_inspections(&before);
    q.at(999);
    assert_eq!(q.core.next_offset(Offset(0)), Some(Offset(3)));
    q.at(1_000);
    assert_eq!(q.take("a", 9), "0-0#1, 2-2#1");
}

#[test]
fn only_a_few_records_among_finished_ones_are_scattered() {
    let mut q = queue_of(2_000, |_| {});
    q.take("a", 2_000);
    for offsets in [(0, 0), (1_000, 1_099), (1_900, 1_900)] {
        q.ack("a", offsets, &[RELEASE]);
    }
    let scattered = [0, 1_000, 1_900].map(|it| q.core.is_scattered(Offset(it)));
    assert_eq!(scattered, [true, false, false]);
}
