//! Compares answers about a log with the log itself: ends of epochs, known producers, and offsets
//! by time.

use std::collections::BTreeMap;

use types::TopicPartition;

use super::log::show;
use super::producer::{Sequenced, after};
use super::{Judge, about};

/// Checks the answer of OffsetForLeaderEpoch for the epoch `asked`. Epochs before the first batch
/// are not checked.
pub fn judge_epoch_end(
    at: TopicPartition,
    batches: &[Sequenced],
    asked: i32,
    (epoch, end): (i32, i64),
    judge: &mut Judge,
) {
    let _about = about::partition(at);
    let known = batches.iter().map(|batch| batch.leader_epoch);
    let Some(expected) = known.filter(|known| *known <= asked).max() else {
        return;
    };
    let next = batches.iter().find(|batch| batch.leader_epoch > expected);
    let last = batches.last().expect("an epoch was found in it");
    let log_end = last.base_offset + i64::from(last.count);
    // The broker has no answer for a newer epoch than its own (KIP-101).
    let is_unknown = next.is_none() && asked > expected && (epoch, end) == (-1, -1);
    let ends_there = match next {
        Some(next) => end == next.base_offset,
        None => end >= log_end,
    };
    // A leader knows its own epoch before it has appended a batch.
    let is_current = next.is_none() && (expected..=asked).contains(&epoch);
    let sound = is_unknown || ((epoch == expected || is_current) && ends_there);
    let detail = || {
        format!(
            "{} says that epoch {asked} ends as {epoch} at {end}; in the log it is {expected}, next is {next:?}",
            show(at)
        )
    };
    if expected == asked {
        judge.check("L2", sound, detail);
    }
    judge.check("R17", sound, detail);
}

/// Checks that a leader knows the end of its own epoch and of all earlier ones, even if they have no batch.
pub fn judge_known_epochs(
    at: TopicPartition,
    leader_epoch: i32,
    answers: &[(i32, (i32, i64))],
    judge: &mut Judge,
) {
    let _about = about::partition(at);
    for (asked, (_, end)) in answers {
        judge.check("R17", *end >= 0 || *asked > leader_epoch, || {
            format!(
                "{} has a leader in epoch {leader_epoch} that knows no end of epoch {asked}",
                show(at)
            )
        });
    }
}

/// The known producers, with their epochs and last sequence numbers.
pub type Producers = BTreeMap<i64, (i32, i32)>;

/// Checks the known producers of a completely read log. Those of batches before `expired_end` may be missing.
pub fn judge_producers(
    at: TopicPartition,
    batches: &[Sequenced],
    told: &Producers,
    expired_end: i64,
    judge: &mut Judge,
) {
    let mut replayed = Producers::new();
    for batch in batches.iter().filter(|batch| batch.producer_id >= 0) {
        if batch.base_offset < expired_end && !told.contains_key(&batch.producer_id) {
            continue;
        }
        let last = after(batch.base_sequence, batch.count - 1);
        replayed.insert(batch.producer_id, (i32::from(batch.epoch), last));
    }
    for (id, expected) in &replayed {
        let known = told.get(id);
        let _about = (about::partition(at), about::producer(*id));
        judge.check("P7", known.is_some(), || {
            format!("{} has forgotten producer {id}: {expected:?}", show(at))
        });
        judge.check("L5", known.is_none_or(|known| known == expected), || {
            format!(
                "{} knows producer {id} as {known:?}, its log says {expected:?}",
                show(at)
            )
        });
    }
}

/// Checks the maximum timestamp in the header of a batch. `times` has the offset and the timestamp
/// of each of its records.
pub fn judge_header(at: TopicPartition, claimed: i64, times: &[(i64, i64)], judge: &mut Judge) {
    let Some((offset, newest)) = times.iter().max_by_key(|(_, time)| *time) else {
        return;
    };
    // -1 stands for no timestamp, and so do earlier times.
    judge.check("L16", claimed.max(-1) == (*newest).max(-1), || {
        let _about = about::record(at, *offset);
        format!(
            "{} has a batch with the maximum timestamp {claimed}, but its newest record, at {offset}, has {newest}",
            show(at)
        )
    });
}

/// Checks an offset by time. `times` has the offset and the timestamp of each record.
pub fn judge_time(
    at: TopicPartition,
    times: &[(i64, i64)],
    asked: i64,
    found: Option<i64>,
    judge: &mut Judge,
) {
    let _about = about::partition(at);
    let expected = times.iter().find(|(_, time)| *time >= asked);
    let expected = expected.map(|(offset, _)| *offset);
    judge.check("L4", found == expected, || {
        format!(
            "{} finds time {asked} at {found:?}, a scan at {expected:?}",
            show(at)
        )
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::{PartitionIndex, Uuid};

    const AT: TopicPartition = TopicPartition {
        topic_id: Uuid([7; 16]),
        partition: PartitionIndex(0),
    };

    fn batch(base_offset: i64, count: i32, leader_epoch: i32, base_sequence: i32) -> Sequenced {
        Sequenced {
            base_offset,
            producer_id: 9,
            epoch: 1,
            base_sequence,
            count,
            leader_epoch,
        }
    }

    fn broken(judge: impl FnOnce(&mut Judge)) -> Option<&'static str> {
        let mut all = Judge::default();
        judge(&mut all);
        all.violation.map(|violation| violation.invariant)
    }

    #[test]
    fn epochs_end_where_the_log_says() {
        let log = [batch(0, 3, 1, 0), batch(3, 2, 1, 3), batch(5, 1, 4, 5)];
        let verdict =
            |asked, answer| broken(|judge| judge_epoch_end(AT, &log, asked, answer, judge));
        assert_eq!(verdict(1, (1, 5)), None);
        assert_eq!(verdict(3, (1, 5)), None);
        assert_eq!(verdict(4, (4, 6)), None);
        assert_eq!(verdict(0, (-1, -1)), None);
        assert_eq!(verdict(5, (-1, -1)), None);
        assert_eq!(verdict(5, (4, 6)), None);
        assert_eq!(verdict(5, (5, 6)), None);
        assert_eq!(verdict(5, (5, 5)), Some("R17"));
        assert_eq!(verdict(4, (-1, -1)), Some("L2"));
        assert_eq!(verdict(2, (-1, -1)), Some("R17"));
        assert_eq!(verdict(1, (1, 6)), Some("L2"));
        assert_eq!(verdict(3, (3, 5)), Some("R17"));
        assert_eq!(verdict(4, (4, 5)), Some("L2"));
    }

    #[test]
    fn producers_are_those_of_the_log() {
        let log = [batch(0, 3, 1, i32::MAX - 1), batch(3, 2, 1, 1)];
        let verdict = |told: &[(i64, (i32, i32))]| {
            let told = told.iter().copied().collect();
            broken(|judge| judge_producers(AT, &log, &told, 3, judge))
        };
        assert_eq!(verdict(&[(9, (1, 2)), (10, (0, 0))]), None);
        assert_eq!(verdict(&[(9, (1, 1))]), Some("L5"));
        assert_eq!(verdict(&[(9, (0, 2))]), Some("L5"));
        assert_eq!(verdict(&[]), Some("P7"));
        let expired = |judge: &mut Judge| judge_producers(AT, &log, &Producers::new(), 4, judge);
        assert_eq!(broken(expired), None);
    }

    #[test]
    fn a_header_has_the_time_of_the_newest_record() {
        let times = [(5, 100), (6, 120), (7, 90)];
        let verdict = |claimed| broken(|judge| judge_header(AT, claimed, &times, judge));
        assert_eq!(verdict(120), None);
        assert_eq!([-1, 100, 121].map(verdict), [Some("L16"); 3]);
    }

    #[test]
    fn times_are_found_as_by_a_scan() {
        let times = [(5, 100), (6, 90), (7, 120)];
        let verdict = |asked, found| broken(|judge| judge_time(AT, &times, asked, found, judge));
        assert_eq!(verdict(95, Some(5)), None);
        assert_eq!(verdict(101, Some(7)), None);
        assert_eq!(verdict(121, None), None);
        assert_eq!(verdict(101, None), Some("L4"));
        assert_eq!(verdict(101, Some(6)), Some("L4"));
    }
}
