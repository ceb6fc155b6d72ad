//! Dead letters (KIP-1191): a record that was given up is archived only when another topic tells of it.
//!
//! The state *Archiving* is stored before the dead letter is written. So a new leader writes the dead
//! letter again, but never delivers the record again.

use std::ops::Range;

use bytes::Bytes;
use records::Header;
use types::{NextOffset, Offset, PartitionIndex, sometimes};

use super::window::{State, Stored};
use super::{Effect, SharePartition};
use crate::{Cause, DeliveryState};

/// Records that were given up for the same cause.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DeadLetter {
    pub offsets: Range<i64>,
    pub delivery_count: i16,
    pub cause: Cause,
}

impl DeadLetter {
    /// The headers that tell where a record comes from, with Kafka's names, and its texts where it has them.
    #[must_use]
    pub fn headers(
        &self,
        group: &str,
        topic: &str,
        partition: PartitionIndex,
        offset: Offset,
    ) -> [Header; 6] {
        let message = match self.cause {
            Cause::Rejected => "Offset rejected by client.",
            Cause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
            Cause::Deleted | Cause::Compacted => "Offset deleted before the group had finished it.",
            Cause::UnreadableDelay => "Offset has a delay that cannot be read.",
        };
        let count = self.delivery_count;
        [
            ("__dlq.errors.topic", topic.to_owned()),
            ("__dlq.errors.partition", partition.0.to_string()),
            ("__dlq.errors.offset", offset.to_string()),
            ("__dlq.errors.group", group.to_owned()),
            ("__dlq.errors.delivery.count", count.to_string()),
            ("__dlq.errors.message", message.to_owned()),
        ]
        .map(|(name, value)| Header::new(name, Some(Bytes::from(value))))
    }
}

impl SharePartition {
    /// Orders the dead letters that are due, unless some are being written.
    pub(super) fn write_dead_letters(&mut self, effects: &mut Vec<Effect>) {
        if self.is_writing_dead_letters || !self.settings.has_dead_letters {
            return;
        }
        let mut letters = Vec::new();
        self.window.update_all(|run| {
            if let (State::Archiving { cause, is_sent }, Stored::Yes) = (&mut run.state, run.stored)
            {
                *is_sent = true;
                letters.push(DeadLetter {
                    offsets: run.first..run.end,
                    delivery_count: run.count,
                    cause: *cause,
                });
            }
        });
        if !letters.is_empty() {
            self.is_writing_dead_letters = true;
            effects.push(Effect::WriteDeadLetters(letters));
        }
    }

    pub(super) fn dead_letters_written(&mut self, end: NextOffset) {
        assert!(self.is_writing_dead_letters, "a write has one result");
        self.is_writing_dead_letters = false;
        self.window.update(i64::MIN..end.0, |run| {
            if let State::Archiving { is_sent: true, .. } = run.state {
                sometimes!(Uncommon: "a dead letter is written");
                run.finish(DeliveryState::Archived);
                self.has_changes = true;
            }
        });
    }
}
