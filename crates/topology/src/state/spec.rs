//! What a runtime knows of a store: its topic, how to restore it, and what has expired.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use client::{ConsumerRecord, Str, TimestampMs};

use super::layout::{self, Layout};
use super::{Change, State, StateError, StoreId, successor};
use crate::error::{Flow, TaskError};
use crate::formats::concat;
use crate::graph::SlotId;
use crate::partitioner::Partitioner;

/// A store of a [`Plan`](crate::Plan).
#[derive(Clone)]
pub struct StoreSpec {
    /// The index of the store.
    pub id: StoreId,
    /// The name of the store.
    pub name: String,
    /// The changelog, or the source topic of a global store.
    pub topic: Str,
    /// The subtopology that writes the store. `None` for a global store.
    pub subtopology: Option<usize>,
    /// How the keys are expected to be spread over the partitions.
    pub partitioner: Partitioner,
    /// Whether the application has chosen the partitions itself, so that no key is elsewhere.
    pub is_placed: bool,
    pub(crate) layout: Layout,
    /// The time by which the entries expire is this slot plus this number.
    pub(crate) clock: Option<(SlotId, i64)>,
    /// Only a global store has it: it tells whether the formats can read a record of the source.
    pub(crate) check: Option<Arc<dyn Fn(&ConsumerRecord) -> Flow + Send + Sync>>,
}

impl StoreSpec {
    /// Describes the local keys. Local state with another layout must be cleared and restored.
    #[must_use]
    pub fn layout(&self) -> String {
        match self.layout {
            Layout::KeyValue => "keys and values".to_owned(),
            Layout::Windows { size, .. } => format!("windows of {size} ms"),
            Layout::Join { retention } => {
                format!("a side of a join, in segments of {retention} ms")
            }
            Layout::Sessions { .. } => "sessions".to_owned(),
            Layout::Sliding { size, .. } => format!("sliding windows of {size} ms"),
        }
    }

    /// Whether its entries expire without a record in the changelog.
    #[must_use]
    pub fn has_windows(&self) -> bool {
        self.layout != Layout::KeyValue
    }

    /// Turns a record of [`StoreSpec::topic`] into changes. A record without a key gives none.
    ///
    /// # Errors
    /// The changelog is of another kind of store, or a global store cannot read the record.
    pub fn restore(
        &self,
        record: &ConsumerRecord,
        into: &mut Vec<Change>,
    ) -> Result<(), TaskError> {
        let Some(logged) = &record.key else {
            return Ok(());
        };
        if let Some(Err(fault)) = self.check.as_ref().map(|check| check(record))
            && fault.is_bad()
        {
            return Err(TaskError::Record {
                at: record.at.clone(),
                offset: record.offset,
                operator: self.name.clone(),
                why: fault.to_string(),
            });
        }
        let Some((key, index)) = self.layout.local_keys(logged) else {
            return Err(TaskError::Mismatch(format!(
                "the store `{}` holds {}, but the key at offset {} of {} has another layout. Rename the store, or reset the application",
                self.name,
                self.layout(),
                record.offset.0,
                record.at
            )));
        };
        let (store, time) = (self.id, record.timestamp.0);
        let value = record.value.as_ref().map(|value| stored(time, value));
        into.push(Change { store, key, value });
        if let Some(key) = index {
            let value = record.value.as_ref().map(|_| stored(time, &[]));
            into.push(Change { store, key, value });
        }
        Ok(())
    }

    /// Deletes up to `limit` windows that are past their retention at `time`.
    ///
    /// An active task does this itself. A standby passes the largest timestamp that it has
    /// restored, or the committed time of the store if that is earlier.
    /// `cursor` starts empty, and saves reading the deleted keys again.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn expire(
        &self,
        state: &dyn State,
        time: TimestampMs,
        cursor: &mut Bytes,
        limit: usize,
        into: &mut Vec<Change>,
    ) -> Result<(), StateError> {
        let Some((first, to)) = self.layout.expired(time.0) else {
            return Ok(());
        };
        let from = first.max(&cursor[..]);
        if from >= &to[..] || limit == 0 {
            return Ok(());
        }
        let expired = state.range(self.id, from, Some(&to), limit)?;
        *cursor = expired.get(limit - 1).map_or(to, |(key, _)| successor(key));
        let delete = |key| Change {
            store: self.id,
            key,
            value: None,
        };
        for (key, _) in expired {
            if let Layout::Sessions { .. } | Layout::Sliding { .. } = self.layout {
                let window = layout::split_session_index(&key).ok_or_else(StateError::malformed)?;
                into.push(delete(layout::session(&window)));
            }
            into.push(delete(key));
        }
        Ok(())
    }
}

pub(crate) fn stored(timestamp: i64, value: &[u8]) -> Bytes {
    concat(&[&timestamp.to_be_bytes(), value])
}

impl fmt::Debug for StoreSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}) in {}", self.name, self.layout(), self.topic)
    }
}
