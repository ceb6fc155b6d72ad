//! Returns the buffered records. The partitions take turns, so a backlog in one does not delay the others.

use std::collections::VecDeque;

use env::Env;

use super::{Consumer, ConsumerRecord, Start};
use crate::{Error, Result, TopicPartition};

/// More room than this is not reserved for the records of a poll.
const RESERVE_RECORDS_MAX: usize = 500;

/// The partitions that have buffered records and are not paused.
#[derive(Debug, Default)]
pub(super) struct Turns {
    queue: VecDeque<TopicPartition>,
    /// How many records the first partition has returned in its turn.
    returned: usize,
}

impl Turns {
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub fn add(&mut self, at: &TopicPartition) {
        self.queue.push_back(at.clone());
    }

    pub fn remove(&mut self, at: &TopicPartition) {
        if self.queue.front() == Some(at) {
            self.returned = 0;
        }
        self.queue.retain(|it| it != at);
    }

    fn end_turn(&mut self, has_more: bool) {
        let first = self.queue.pop_front();
        self.queue.extend(first.filter(|_| has_more));
        self.returned = 0;
    }
}

impl<E: Env> Consumer<E> {
    pub(super) fn hand_out(&mut self, records_max: usize) -> Result<Vec<ConsumerRecord>> {
        let mut records = Vec::new();
        if !self.turns.is_empty() {
            records.reserve(records_max.min(RESERVE_RECORDS_MAX));
        }
        match self.deliver(records_max, |record| records.push(record)) {
            // Otherwise the error comes again with the next fetch.
            Err(error) if records.is_empty() => Err(error),
            _ => Ok(records),
        }
    }

    /// The next record, if one is buffered. It starts no request.
    pub(crate) fn next_buffered(&mut self) -> Result<Option<ConsumerRecord>> {
        let mut next = None;
        self.deliver(1, |record| next = Some(record))?;
        Ok(next)
    }

    fn deliver(&mut self, records_max: usize, mut take: impl FnMut(ConsumerRecord)) -> Result<()> {
        let (mut left, turn_max) = (records_max.max(1), self.options.poll_records_max.max(1));
        while let Some(at) = self.turns.queue.front().filter(|_| left > 0) {
            let assigned = self.partitions.get_mut(at).expect("it has a turn");
            let Start::Offset(offset, epoch) = assigned.start else {
                unreachable!("a partition with records has a position");
            };
            let (mut position, mut damage) = ((offset, epoch), None);
            while left > 0 && self.turns.returned < turn_max {
                let next = assigned.buffer.next(at, &mut position, &self.options);
                let Ok(Some(record)) = next else {
                    damage = next.err();
                    break;
                };
                assigned.first_returned.get_or_insert(record.offset);
                take(record);
                left -= 1;
                self.turns.returned += 1;
                self.metrics.records += 1;
            }
            assigned.start = Start::Offset(position.0, position.1);
            if let Some(error) = damage {
                let (at, start) = (at.clone(), assigned.start);
                self.seek(&at, start)?;
                self.hold_back(&at, None);
                let text = format!("{at} at offset {}: {error}", position.0);
                return Err(Error::protocol("the leader", text));
            }
            let has_more = !assigned.buffer.is_empty();
            assigned.is_stalled &= has_more;
            if !has_more || self.turns.returned >= turn_max {
                self.turns.end_turn(has_more);
            }
        }
        Ok(())
    }
}
