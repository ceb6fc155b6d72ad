//! Finds the largest set of commits that is whole.
//!
//! A log can only be cut. So a commit that must wait holds back all later commits in its log, and with those their
//! markers in other logs. It also holds back each transaction that has read its records.

use std::collections::{BTreeMap, BTreeSet};

use protocol::ottla_inspect_link_response::FoundCommit;
use types::TopicPartition;

/// Without stamps, the markers of one transaction are no further apart than this.
const SPREAD_MS: i64 = 30_000;

/// A log with markers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    Copy(TopicPartition),
    /// A partition of the source's `__consumer_offsets`.
    Offsets(i32),
}

#[derive(Clone, Debug)]
pub(super) struct Marker {
    /// The id and the epoch.
    pub producer: (i64, i16),
    pub timestamp_ms: i64,
    pub offset: i64,
    /// The first offset of the transaction in this log, or -1.
    pub first_record: i64,
    /// The offsets that it commits. The transaction can depend on all records before them.
    pub reads: Vec<(TopicPartition, i64)>,
    /// Whether its transaction stays out of the point, even if it is complete.
    pub must_wait: bool,
}

impl From<FoundCommit> for Marker {
    fn from(it: FoundCommit) -> Marker {
        Marker {
            producer: (it.producer_id, it.producer_epoch),
            timestamp_ms: it.timestamp_ms,
            offset: it.offset,
            first_record: it.first_record,
            reads: Vec::new(),
            must_wait: false,
        }
    }
}

/// The commits after the recovery point, in their order, up to `end`.
pub(super) struct Log {
    pub end: i64,
    pub markers: Vec<Marker>,
}

type Transaction<'a> = Vec<(Place, &'a Marker)>;

/// With `has_stamps`, all markers of a transaction have the same timestamp.
fn transactions(logs: &BTreeMap<Place, Log>, has_stamps: bool) -> Vec<Transaction<'_>> {
    let mut by_producer = BTreeMap::<_, Transaction<'_>>::new();
    for (place, log) in logs {
        for it in &log.markers {
            let key = (it.producer, has_stamps.then_some(it.timestamp_ms));
            by_producer.entry(key).or_default().push((*place, it));
        }
    }
    let mut found = Vec::new();
    for mut markers in by_producer.into_values() {
        markers.sort_by_key(|(_, it)| it.timestamp_ms);
        let mut current = Transaction::new();
        for next in markers {
            // A transaction has one marker in a log. The next transaction begins at the longest pause since that one.
            let twin = (!has_stamps)
                .then(|| current.iter().position(|it| it.0 == next.0))
                .flatten();
            current.push(next);
            let pause = |at: &usize| current[*at].1.timestamp_ms - current[*at - 1].1.timestamp_ms;
            let last = Some(current.len() - 1).filter(|it| *it > 0 && pause(it) > SPREAD_MS);
            if let Some(begin) =
                last.or(twin.and_then(|it| (it + 1..current.len()).max_by_key(pause)))
            {
                found.push(current.drain(..begin).collect());
            }
        }
        found.push(current);
    }
    found
}

/// Where to cut each log. A transaction with a marker before `decided` has all its markers in the logs, unless it
/// can be one of the transactions that are `open`: each is a producer with a place.
pub(super) fn cuts(
    logs: &BTreeMap<Place, Log>,
    decided: &BTreeMap<Place, i64>,
    open: &BTreeSet<(i64, Place)>,
    has_stamps: bool,
) -> BTreeMap<Place, i64> {
    let mut cuts = BTreeMap::from_iter(logs.iter().map(|(place, it)| (*place, it.end)));
    // From these offsets on, a reader can have seen a record that a failover takes away.
    let mut doubtful = BTreeMap::<Place, i64>::new();
    let mut kept = transactions(logs, has_stamps);
    // The newest go first, so that most chains end in one pass.
    kept.sort_by_key(|it| it.last().map(|(_, it)| std::cmp::Reverse(it.timestamp_ms)));
    loop {
        let before = kept.len();
        kept.retain(|markers| {
            let is_complete = (markers.iter())
                .any(|(place, it)| decided.get(place).is_some_and(|end| it.offset < *end));
            let is_sound = |(id, offset): &(TopicPartition, i64)| {
                doubtful
                    .get(&Place::Copy(*id))
                    .is_none_or(|it| offset <= it)
            };
            let producer = markers[0].1.producer.0;
            let mut own = open.iter().filter(|(it, _)| *it == producer);
            let lacks_marker = own.any(|(_, place)| markers.iter().all(|it| it.0 != *place));
            let stays = is_complete
                && !lacks_marker
                && (markers.iter()).all(|(place, it)| {
                    !it.must_wait && it.offset < cuts[place] && it.reads.iter().all(is_sound)
                });
            for (place, it) in markers.iter().filter(|_| !stays) {
                cuts.insert(*place, cuts[place].min(it.offset));
                let first = doubtful.entry(*place).or_insert(it.first_record);
                *first = it.first_record.min(*first);
            }
            stays
        });
        if kept.len() == before {
            return cuts;
        }
    }
}

#[cfg(test)]
mod tests {
    use types::Uuid;

    use super::*;

    fn id(index: i32) -> TopicPartition {
        TopicPartition::new(Uuid::ZERO, index)
    }

    /// Each marker is a producer, a time and an offset. Its transaction has the record before it.
    fn log(markers: &[(i64, i64, i64)]) -> Log {
        let marker = |&(producer, timestamp_ms, offset)| Marker {
            producer: (producer, 0),
            timestamp_ms,
            offset,
            first_record: offset - 1,
            reads: Vec::new(),
            must_wait: false,
        };
        Log {
            end: 100,
            markers: markers.iter().map(marker).collect(),
        }
    }

    /// The producer 9 has a transaction open in the second log.
    fn cut(logs: Vec<Log>, decided: &[i64], has_stamps: bool) -> Vec<i64> {
        let places = || (0..).map(|it| Place::Copy(id(it)));
        let (logs, decided) = (
            places().zip(logs).collect(),
            places().zip(decided.iter().copied()).collect(),
        );
        cuts(
            &logs,
            &decided,
            &[(9, Place::Copy(id(1)))].into(),
            has_stamps,
        )
        .into_values()
        .collect()
    }

    #[test]
    fn a_commit_that_waits_holds_back_those_behind_it() {
        let logs = || vec![log(&[(1, 1, 5), (2, 2, 10)]), log(&[(3, 3, 7), (2, 2, 9)])];
        assert_eq!(cut(logs(), &[11, 0], true), [10, 7]);
        assert_eq!(cut(logs(), &[11, 8], true), [100, 100]);
    }

    #[test]
    fn a_transaction_waits_for_those_that_it_has_read() {
        for (read, expected) in [(19, 100), (20, 5)] {
            let mut logs = vec![log(&[(1, 1, 20)]), log(&[(2, 2, 5)])];
            logs[1].markers[0].reads.push((id(0), read));
            assert_eq!(cut(logs, &[0, 6], true), [20, expected]);
        }
    }

    #[test]
    fn an_open_transaction_holds_back_only_commits_that_can_be_its_own() {
        let logs = vec![log(&[(1, 1, 5), (9, 2, 10), (9, 3, 20)]), log(&[(9, 2, 3)])];
        assert_eq!(cut(logs, &[100, 100], true), [20, 100]);
    }

    #[test]
    fn without_stamps_the_longest_pause_parts_two_transactions() {
        let logs = vec![log(&[(1, 0, 5), (1, 101, 10)]), log(&[(1, 100, 3)])];
        assert_eq!(cut(logs, &[6, 0], false), [10, 3]);
    }
}
