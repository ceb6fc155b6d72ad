//! Writes changes to the share coordinator, and answers the requests that wait for them.

use types::{ErrorCode, Offset, sometimes};

use super::window::{Run, State, Stored};
use super::{Effect, Refusal, SharePartition};
use crate::{Notes, StateBatch};

/// The content of a WriteShareGroupState request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct StateWrite {
    pub start_offset: Offset,
    /// The finished offsets from the start offset on. They do not count as lag.
    pub delivery_complete_count: i32,
    pub batches: Vec<StateBatch>,
    /// The caller adds the writer.
    pub notes: Notes,
}

impl SharePartition {
    pub(super) fn answer(&mut self, token: u64, has_changed: bool, effects: &mut Vec<Effect>) {
        self.has_changes |= has_changed;
        match has_changed {
            true => self.waiting.push((token, Stored::No)),
            false => effects.push(Effect::Answer(token, Ok(()))),
        }
    }

    /// Begins a write, if there are changes and none is under way.
    pub(super) fn write(&mut self, effects: &mut Vec<Effect>) {
        if self.is_writing || !self.has_changes {
            sometimes!(Uncommon: "share state changes while it is written"
                if self.is_writing && self.has_changes);
            return;
        }
        (self.is_writing, self.has_changes) = (true, false);
        let runs = self.window.runs();
        let runs = &runs[runs.iter().take_while(|run| run.is_finished()).count()..];
        let start = runs.first().map_or(self.window.end(), |run| run.first);
        let finished = self.window.end() - start - self.window.unfinished();
        // Finished neighbours are written as one batch. Otherwise the coordinator would collect
        // batches without a limit while one old record stays unfinished.
        let stretches = runs.chunk_by(|a, b| a.is_finished() && b.is_finished());
        let changed = stretches.filter(|runs| runs.iter().any(|run| run.stored == Stored::No));
        effects.push(Effect::Write(StateWrite {
            start_offset: Offset(start),
            delivery_complete_count: i32::try_from(finished).unwrap_or(i32::MAX),
            batches: changed.map(batch_of).collect(),
            notes: Notes {
                writer: None,
                deleted_end: Offset(self.deleted_end),
                losses: self.losses,
            },
        }));
        self.advance(Stored::No, Stored::Writing);
    }

    pub(super) fn written(&mut self, result: Result<(), ErrorCode>, effects: &mut Vec<Effect>) {
        assert!(self.is_writing, "a write has one result");
        self.is_writing = false;
        let result = result.map_err(|error| Refusal {
            error,
            message: "The share coordinator has not confirmed the change. It may still be stored.",
        });
        let answered = self
            .waiting
            .extract_if(.., |(_, it)| *it == Stored::Writing);
        effects.extend(answered.map(|(token, _)| Effect::Answer(token, result)));
        if result.is_ok() {
            self.advance(Stored::Writing, Stored::Yes);
            self.window.drop_finished();
        } else {
            sometimes!(Rare: "a write of share state is not confirmed");
            self.advance(Stored::Writing, Stored::No);
            self.has_changes = true;
            // A new leader would repeat all work that is not stored, so no more is begun.
            self.confirmed = Stored::No;
        }
    }

    fn advance(&mut self, from: Stored, to: Stored) {
        let advance = |stored: &mut Stored| {
            if *stored == from {
                *stored = to;
            }
        };
        advance(&mut self.confirmed);
        self.waiting.iter_mut().for_each(|(_, it)| advance(it));
        self.window.update_all(|run| {
            advance(&mut run.stored);
            let is_over = matches!(run.state, State::Finished(_) | State::Archiving { .. });
            if is_over && run.stored == Stored::Yes {
                // A record that waits for its dead letter must not pass for one with an unknown key.
                run.key = None;
                run.is_inspected = !run.is_finished();
            }
        });
    }
}

/// One batch for neighbouring runs, of which there is at least one.
fn batch_of(runs: &[Run]) -> StateBatch {
    let (first, last) = (&runs[0], &runs[runs.len() - 1]);
    let states = runs.iter().map(Run::delivery_state);
    StateBatch {
        first_offset: Offset(first.first),
        last_offset: Offset(last.end - 1),
        delivery_state: states.fold(first.delivery_state(), Ord::max),
        delivery_count: runs.iter().map(|run| run.count).fold(0, Ord::max),
    }
}
