//! What a task commits, and how a new task goes on from there.

use std::collections::BTreeSet;

use bytes::Bytes;
use client::{ProducerRecord, TimestampMs};

use super::Task;
use super::entries::InputOffset;
use crate::error::TaskError;
use crate::formats::metadata;
use crate::state::spec::{StoreSpec, stored};
use crate::state::{Change, State, StoreId};

/// All that belongs in one transaction with the outputs of a task.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Commit {
    /// The last value of each changed key. The records have their partitions and timestamps.
    pub changelog: Vec<(StoreId, ProducerRecord)>,
    /// The writes for the backend, sorted by store and key, with one for each key. They include
    /// the deletions of expired windows, which the changelog leaves to its retention.
    pub changes: Vec<Change>,
    /// The offsets of all inputs whose position is known, including the unchanged ones.
    pub offsets: Vec<InputOffset>,
}

/// A commit deletes this many expired entries of a store, plus twice as many as it writes.
const EXPIRED_MIN: usize = 4096;

impl Task {
    /// Whether anything has changed since [`Task::take_commit`].
    #[must_use]
    pub fn needs_commit(&self) -> bool {
        self.needs_commit
    }

    /// Whether records that the task has taken have yet to reach some operators.
    #[must_use]
    pub fn has_unfinished(&self) -> bool {
        !self.calls.is_empty() || self.has_cached()
    }

    /// Empties the write buffer. The state must show the changes before the task goes on.
    ///
    /// # Errors
    /// The state cannot be read.
    ///
    /// # Panics
    /// If [`Task::has_unfinished`], because the offsets would skip those results.
    pub fn take_commit(&mut self, state: &dyn State) -> Result<Commit, TaskError> {
        assert!(
            !self.has_unfinished(),
            "a commit waits for the calls of `map_async`, and for the caches"
        );
        let plan = self.plan.clone();
        let subtopology = &plan.subtopologies()[self.id.subtopology];
        let mut commit = Commit::default();
        for store in &subtopology.stores {
            self.take_writes(&plan.stores()[store.0], state, &mut commit)?;
        }
        commit.offsets = self.take_offsets();
        self.work.buffered_bytes = 0;
        self.needs_commit = false;
        Ok(commit)
    }

    fn take_offsets(&mut self) -> Vec<InputOffset> {
        let nexts = Vec::from_iter(self.inputs.iter().map(|it| it.next_offset()));
        for (input, next) in self.inputs.iter_mut().zip(&nexts) {
            input.taken.0.retain(|(end, _)| Some(*end) > *next);
        }
        let (graph, values) = (self.plan.graph(), &self.work.slots);
        let entry = |slot: usize| (graph.slots[slot].name.as_str(), values[slot]);
        let slots = self.plan.subtopologies()[self.id.subtopology]
            .slots
            .iter()
            .copied();
        let slots = Vec::from_iter(slots.filter(|it| !graph.slots[*it].is_optional).map(entry));
        let shifted = self.clocks().map(|(_, it)| entry(it.shifted.0));
        let ahead = (self.clocks()).filter(|(_, it)| values[it.seen.0] > it.time(values));
        let logged = self.logged_entries();
        let mut optional = Vec::from_iter(shifted.filter(|(_, it)| *it != 0));
        optional.extend(ahead.map(|(_, it)| entry(it.seen.0)));
        optional.extend(logged.iter().map(|(name, it)| (name.as_str(), *it)));
        let offset = |(index, next): (usize, Option<_>)| {
            let own = self.entries_of(index);
            let mut entries = slots.clone();
            entries.extend(own.iter().map(|(name, it)| (name.as_str(), *it)));
            // `build` has only checked that the entries up to here fit.
            let counts = (entries.len()..=entries.len() + optional.len()).rev();
            entries.extend(&optional);
            let mut texts =
                counts.map(|count| metadata::write(self.inputs[index].time, &entries[..count]));
            Some(InputOffset {
                at: self.partitions[index].clone(),
                offset: next?,
                metadata: texts
                    .find(|it| it.len() <= metadata::BYTES_MAX)
                    .expect("the needed entries fit"),
            })
        };
        nexts.into_iter().enumerate().filter_map(offset).collect()
    }

    fn take_writes(
        &mut self,
        spec: &StoreSpec,
        state: &dyn State,
        commit: &mut Commit,
    ) -> Result<(), TaskError> {
        let store = spec.id;
        let buffer = std::mem::take(&mut self.work.buffers[store.0]);
        let mut expired = Vec::new();
        if let Some((slot, lag)) = spec.clock {
            let time = self.work.slots[slot.0].saturating_add(lag);
            let cursor = &mut self.expiry_cursors[store.0];
            spec.expire(
                state,
                TimestampMs(time),
                cursor,
                EXPIRED_MIN + 2 * buffer.len(),
                &mut expired,
            )?;
            expired.retain(|change| !buffer.contains_key(&change.key));
            // A write can have expired already. The next commit must find it.
            let first = spec
                .layout
                .expired(time)
                .map_or(&[][..], |(first, _)| first);
            if let Some(key) = buffer
                .keys()
                .find(|key| &key[..] >= first)
                .filter(|key| **key < *cursor)
            {
                *cursor = key.clone();
            }
        }
        for it in self.changelogs.iter_mut().filter(|it| it.store == store) {
            it.has_records |= !buffer.is_empty();
        }
        let start = commit.changes.len();
        for (key, write) in buffer {
            let value = write
                .value
                .as_ref()
                .map(|value| stored(write.timestamp, value));
            if let Some(logged) = spec.layout.changelog_key(&key) {
                let record = ProducerRecord {
                    topic: spec.topic.clone(),
                    partition: Some(self.id.partition),
                    timestamp: Some(TimestampMs(write.timestamp)),
                    key: Some(logged),
                    value: write.value,
                    headers: Vec::new(),
                };
                commit.changelog.push((store, record));
            }
            // A key of raw bytes shares a fetched batch, which the backend must not keep.
            let key = if key.is_unique() {
                key
            } else {
                Bytes::copy_from_slice(&key)
            };
            commit.changes.push(Change { store, key, value });
        }
        if !expired.is_empty() {
            commit.changes.append(&mut expired);
            commit.changes[start..].sort_by(|one, other| one.key.cmp(&other.key));
        }
        Ok(())
    }

    pub(super) fn resume_from(&mut self, committed: &[InputOffset]) -> Result<(), TaskError> {
        let plan = self.plan.clone();
        let graph = plan.graph();
        let slots = &plan.subtopologies()[self.id.subtopology].slots;
        let mut restored = BTreeSet::new();
        self.unknown_times.clone_from(slots);
        for offset in committed {
            let Some(input) = self.partitions.iter().position(|at| *at == offset.at) else {
                continue;
            };
            self.inputs[input].set_position(offset.offset);
            let Some((time, entries)) = metadata::read(&offset.metadata) else {
                continue;
            };
            self.inputs[input].time = time;
            self.restore_entries(input, offset);
            // Each commit writes the same entries for all inputs. But an input that an earlier
            // topology has left out for a while has old ones.
            for (name, value) in entries {
                let Some(&index) = slots.iter().find(|slot| graph.slots[**slot].name == name)
                else {
                    continue;
                };
                let slot = &graph.slots[index];
                self.unknown_times.retain(|it| *it != index);
                match slot.fixed {
                    Some((store, explain)) if value != slot.initial => {
                        return Err(TaskError::Mismatch(format!(
                            "the store `{}` was written with {}, but this topology has {}. Rename the store and call `discard_store` with its old name, or reset the application",
                            graph.stores[store.0].name,
                            explain(value),
                            explain(slot.initial)
                        )));
                    }
                    None => {
                        let known = &mut self.work.slots[index];
                        *known = if restored.insert(index) {
                            value
                        } else {
                            (slot.merge)(*known, value)
                        };
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }
}
