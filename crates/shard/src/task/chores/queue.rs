//! The one queue in which the logs of a shard wait for maintenance.
//!
//! Each chore costs syncs, and the syncs of producers wait behind them. So only a few logs have a turn
//! at a time. Each chore has a line of its own, so that a long compaction does not delay DeleteRecords.
//!
//! | Chore | Next log | Turns at a time | A turn ends |
//! |---|---|---|---|
//! | `MoveStart` | the one that has waited longest | 8 on the node | when the start has moved, or after 50 ms |
//! | `Checkpoint` | each log once after a check of retention | 1 | with the timer, after 100 ms |
//! | `Compaction` | the dirtiest one that is due | `log.cleaner.threads` on the node | with the pass |

use std::collections::{BTreeMap, VecDeque};

use types::{Mono, Offset, TopicPartition};

use crate::task::timers::{Alarm, Timer, Timers};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Chore {
    MoveStart,
    Checkpoint,
    Compaction,
}

#[derive(Default)]
pub(crate) struct Maintenance {
    lines: [Line; 3],
}

/// The logs that wait for one chore, and those that have their turn.
#[derive(Default)]
pub(super) struct Line {
    pub waiting: VecDeque<TopicPartition>,
    /// The oldest first.
    pub turns: Vec<Turn>,
    /// Logs whose last turn failed, and when to try them again.
    resting: BTreeMap<TopicPartition, Mono>,
    alarm: Alarm,
}

pub(super) struct Turn {
    pub partition: TopicPartition,
    /// It ends when the log starts at this offset.
    pub log_start: Option<Offset>,
    /// It ends at this time at the latest.
    pub deadline: Option<Mono>,
}

impl Maintenance {
    pub fn queue_move_of_start(&mut self, partition: TopicPartition) {
        self.line_mut(Chore::MoveStart).waiting.push_back(partition);
    }

    pub(super) fn line(&self, chore: Chore) -> &Line {
        &self.lines[chore as usize]
    }

    pub(super) fn line_mut(&mut self, chore: Chore) -> &mut Line {
        &mut self.lines[chore as usize]
    }

    /// Sets the timer of a chore, unless it has an earlier one.
    pub(super) fn wake_at(&mut self, timers: &mut Timers, chore: Chore, at: Option<Mono>) {
        timers.set(
            &mut self.line_mut(chore).alarm,
            at,
            Timer::Maintenance(chore),
        );
    }

    /// Forgets the timer of a chore, if that has fired.
    pub(super) fn rang(&mut self, chore: Chore, now: Mono) {
        self.line_mut(chore).alarm.rang(now);
    }
}

impl Line {
    /// Whether a log neither has a turn nor rests.
    pub fn is_ready(&self, partition: &TopicPartition, now: Mono) -> bool {
        self.resting.get(partition).is_none_or(|end| now >= *end)
            && self.turns.iter().all(|it| it.partition != *partition)
    }

    /// Ends the turn of a log. After a failure, it gets no other one before `retry_at`.
    pub fn end_turn(&mut self, partition: TopicPartition, retry_at: Option<Mono>) {
        self.turns.retain(|it| it.partition != partition);
        self.resting.remove(&partition);
        self.resting.extend(retry_at.map(|at| (partition, at)));
    }

    /// Ends the turns that are over. `start_of` returns the start of a log, if that is open.
    pub fn end_finished_turns(
        &mut self,
        now: Mono,
        start_of: impl Fn(&TopicPartition) -> Option<Offset>,
    ) {
        self.turns.retain(|turn| {
            let is_short_of = |goal| start_of(&turn.partition).is_some_and(|start| start < goal);
            turn.log_start.is_none_or(is_short_of) && turn.deadline.is_none_or(|end| now < end)
        });
    }
}

#[cfg(test)]
mod tests {
    use types::Uuid;

    use super::*;

    fn log(index: i32) -> TopicPartition {
        TopicPartition::new(Uuid::ZERO, index)
    }

    #[test]
    fn a_turn_ends_with_its_goal_its_log_or_its_time() {
        let turn = |index| Turn {
            partition: log(index),
            log_start: Some(Offset(2)),
            deadline: Some(Mono(10)),
        };
        let mut line = Line {
            turns: (0..3).map(turn).collect(),
            ..Line::default()
        };
        // Log 0 is closed, log 1 is still moving, and log 2 has arrived.
        let start_of =
            |it: &TopicPartition| (it.partition.0 > 0).then_some(Offset(it.partition.0.into()));
        line.end_finished_turns(Mono(9), start_of);
        assert_eq!(
            [0, 1, 2].map(|it| line.is_ready(&log(it), Mono(9))),
            [true, false, true]
        );
        line.end_finished_turns(Mono(10), start_of);
        assert!(line.turns.is_empty());
    }

    #[test]
    fn a_log_rests_after_a_failure() {
        let mut line = Line::default();
        line.end_turn(log(0), Some(Mono(10)));
        assert!(!line.is_ready(&log(0), Mono(9)));
        assert!(line.is_ready(&log(1), Mono(9)));
        assert!(line.is_ready(&log(0), Mono(10)));
    }
}
