//! The state of a share partition, as it is stored.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use protocol::Str;
use types::{Offset, PartitionIndex, TopicPartition};

use crate::Notes;

/// Names a share partition. As a text it is `GROUP:TOPIC_ID:PARTITION`, the key of FindCoordinator.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShareKey {
    pub group_id: Str,
    pub partition: TopicPartition,
}

impl fmt::Display for ShareKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (group_id, it) = (&self.group_id, self.partition);
        write!(f, "{group_id}:{}:{}", it.topic_id, it.partition)
    }
}

impl FromStr for ShareKey {
    type Err = ();

    fn from_str(text: &str) -> Result<ShareKey, ()> {
        // The name of a group can contain colons.
        let mut parts = text.rsplitn(3, ':');
        let mut next = || parts.next().filter(|it| !it.trim().is_empty()).ok_or(());
        let partition = TopicPartition {
            partition: PartitionIndex(next()?.parse().map_err(drop)?),
            topic_id: next()?.parse().map_err(drop)?,
        };
        Ok(ShareKey {
            group_id: Str::from(next()?),
            partition,
        })
    }
}

/// The numbers are Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DeliveryState {
    Available = 0,
    /// A member holds the record. This is never stored.
    Acquired = 1,
    Acknowledged = 2,
    /// The record waits to be written to the dead-letter topic.
    Archiving = 3,
    /// The record was rejected or delivered too often, or the offset has no record for consumers.
    Archived = 4,
}

impl DeliveryState {
    #[must_use]
    pub fn from_code(code: i8) -> Option<DeliveryState> {
        use DeliveryState::*;
        let all = [Available, Acquired, Acknowledged, Archiving, Archived];
        all.into_iter().find(|state| *state as i8 == code)
    }

    #[must_use]
    pub fn is_finished(self) -> bool {
        matches!(self, DeliveryState::Acknowledged | DeliveryState::Archived)
    }
}

/// Consecutive offsets in the same state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StateBatch {
    pub first_offset: Offset,
    pub last_offset: Offset,
    pub delivery_state: DeliveryState,
    pub delivery_count: i16,
}

impl StateBatch {
    /// Takes the fields of a message or a record. `None` if they are invalid.
    #[must_use]
    pub fn from_fields(first: i64, last: i64, state: i8, count: i16) -> Option<StateBatch> {
        let is_valid = 0 <= first && first <= last && last < i64::MAX && count >= 0;
        Some(StateBatch {
            first_offset: Offset(first),
            last_offset: Offset(last),
            delivery_state: DeliveryState::from_code(state).filter(|_| is_valid)?,
            delivery_count: count,
        })
    }

    /// Rises with each step in the life of a record.
    fn progress(&self) -> (bool, bool, i16, DeliveryState) {
        let state = self.delivery_state;
        let is_archiving = state == DeliveryState::Archiving;
        (
            state.is_finished(),
            is_archiving,
            self.delivery_count,
            state,
        )
    }
}

/// Converts between [`StateBatch`]es and the struct of that name that each schema has for itself.
#[macro_export]
macro_rules! state_batches {
    (from $batches:expr) => {
        ($batches.iter())
            .map(|it| {
                let (state, count) = (it.delivery_state, it.delivery_count);
                $crate::StateBatch::from_fields(it.first_offset, it.last_offset, state, count)
            })
            .collect::<Option<Vec<_>>>()
    };
    ($batches:expr => $schema:ident) => {
        ($batches.iter())
            .map(|it| ::protocol::$schema::StateBatch {
                first_offset: it.first_offset.0,
                last_offset: it.last_offset.0,
                delivery_state: it.delivery_state as i8,
                delivery_count: it.delivery_count,
            })
            .collect()
    };
}

/// The batches from `start_offset` on: sorted, without overlaps, and as few as possible.
///
/// Each offset gets the furthest of its states, whichever is newer. So a write that is repeated or
/// overtaken cannot bring a finished record back.
#[must_use]
pub fn merge(old: &[StateBatch], new: &[StateBatch], start_offset: Offset) -> Vec<StateBatch> {
    if !old.is_sorted_by(|a, b| a.last_offset < b.first_offset) {
        return sweep(old, new, start_offset);
    }
    // A window can have thousands of batches, and most updates change one.
    let old = &old[old.partition_point(|it| it.last_offset < start_offset)..];
    let first = new.iter().map(|it| it.first_offset).min();
    let last = new.iter().map(|it| it.last_offset).max();
    let from = old.partition_point(|it| Some(it.last_offset.plus(1)) < first);
    let to = old.partition_point(|it| Some(it.first_offset.plus(-1)) <= last);
    let changed = sweep(&old[from..to], new, start_offset);
    let mut merged = [&old[..from], &changed, &old[to..]].concat();
    if let Some(first) = merged.first_mut() {
        first.first_offset = first.first_offset.max(start_offset);
    }
    merged
}

/// Forgets all that a state says about the offsets from `end` on. Returns whether it has said anything.
pub(crate) fn truncate(
    end: Offset,
    start_offset: &mut Offset,
    batches: &mut Vec<StateBatch>,
    notes: &mut Notes,
) -> bool {
    let is_beyond = (*start_offset).max(notes.deleted_end) > end
        || batches.iter().any(|it| it.last_offset >= end);
    *start_offset = end.min(*start_offset);
    notes.deleted_end = end.min(notes.deleted_end);
    batches.retain_mut(|it| {
        it.last_offset = it.last_offset.min(end.plus(-1));
        it.first_offset < end
    });
    is_beyond
}

/// Merges batches that can be in any order.
fn sweep(old: &[StateBatch], new: &[StateBatch], start_offset: Offset) -> Vec<StateBatch> {
    let mut edges = Vec::with_capacity(2 * (old.len() + new.len()));
    for batch in old.iter().chain(new) {
        let first = batch.first_offset.max(start_offset);
        if first <= batch.last_offset {
            edges.push((first, 1, batch.progress()));
            edges.push((batch.last_offset.plus(1), -1, batch.progress()));
        }
    }
    // The edges of `old` are sorted already, which this sort notices.
    edges.sort_by_key(|(offset, ..)| *offset);
    let mut covering = BTreeMap::<_, i32>::new();
    let mut merged: Vec<StateBatch> = Vec::new();
    let mut from = start_offset;
    for (offset, change, progress) in edges {
        if let Some((furthest, _)) = covering.last_key_value().filter(|_| from < offset) {
            let (_, _, delivery_count, delivery_state) = *furthest;
            let last_offset = offset.plus(-1);
            match merged.last_mut() {
                Some(last) if last.last_offset.plus(1) == from && last.progress() == *furthest => {
                    last.last_offset = last_offset;
                }
                _ => merged.push(StateBatch {
                    first_offset: from,
                    last_offset,
                    delivery_state,
                    delivery_count,
                }),
            }
        }
        from = offset;
        let count = covering.entry(progress).or_default();
        *count += change;
        if *count == 0 {
            covering.remove(&progress);
        }
    }
    merged
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_offset_gets_the_furthest_of_its_states() {
        let ranges = (0..4).flat_map(|first| (first..4).map(move |last| (first, last)));
        let states = [(0, 1), (0, 2), (2, 1), (3, 2), (4, 0)];
        let all: Vec<_> = ranges
            .flat_map(|(a, b)| states.map(|(s, n)| StateBatch::from_fields(a, b, s, n).unwrap()))
            .collect();
        let at = |batches: &[StateBatch], offset| {
            let covers =
                |it: &&StateBatch| (it.first_offset.0..=it.last_offset.0).contains(&offset);
            batches
                .iter()
                .filter(covers)
                .map(StateBatch::progress)
                .max()
        };
        for (a, b) in all.iter().flat_map(|a| all.iter().map(move |b| (*a, *b))) {
            for (c, start) in all.iter().step_by(3).zip([-1, 0, 2].into_iter().cycle()) {
                let merged = merge(&[a], &[b, *c], Offset(start));
                let old = sweep(&[], &[a, b], Offset(0));
                assert_eq!(merge(&old, &[*c], Offset(start)), merged);
                assert_eq!(
                    merge(&old, &[], Offset(start)),
                    sweep(&old, &[], Offset(start))
                );
                for offset in 0..5 {
                    let expected = at(&[a, b, *c], offset).filter(|_| offset >= start);
                    assert_eq!(at(&merged, offset), expected, "{a:?} {b:?} {c:?}");
                }
                for pair in merged.windows(2) {
                    let gap = pair[1].first_offset.0 - pair[0].last_offset.0;
                    assert!(gap > 1 || (gap == 1 && pair[0].progress() != pair[1].progress()));
                }
            }
        }
    }

    #[test]
    fn a_finished_record_stays_finished() {
        let released = StateBatch::from_fields(0, 0, 0, 3).unwrap();
        let accepted = StateBatch::from_fields(0, 0, 2, 1).unwrap();
        assert_eq!(merge(&[accepted], &[released], Offset(0)), [accepted]);
    }

    #[test]
    fn the_group_of_a_key_can_contain_colons() {
        let text = "a:b:AAAAAAAAAAAAAAAAAAAAAQ:7";
        let key: ShareKey = text.parse().unwrap();
        assert_eq!((&*key.group_id, &*key.to_string()), ("a:b", text));
        for bad in ["a", ":AAAAAAAAAAAAAAAAAAAAAQ:7", "a:b:7"] {
            assert_eq!(bad.parse::<ShareKey>(), Err(()));
        }
    }
}
