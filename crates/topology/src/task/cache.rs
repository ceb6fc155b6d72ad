//! The updates that wait in caches. A task emits them before each commit, so they need no store.

use std::any::Any;
use std::collections::BTreeMap;

use bytes::Bytes;
use client::Header;

use super::Task;
use super::work::{Cx, Undo};
use crate::error::{Flow, TaskError};
use crate::state::State;

/// The last update of a key.
pub(crate) trait Pending: Any + Send {
    fn emit(&self, cx: &mut Cx<'_>) -> Flow;
}

pub(crate) struct Cached {
    update: Box<dyn Pending>,
    timestamp: i64,
    headers: Vec<Header>,
    /// Keys are emitted in the order of their last updates.
    sequence: u64,
}

#[derive(Default)]
pub(crate) struct Cache {
    entries: BTreeMap<Bytes, Box<Cached>>,
    sequence: u64,
}

impl Cache {
    pub fn set(&mut self, key: Bytes, entry: Option<Box<Cached>>) -> Option<Box<Cached>> {
        match entry {
            Some(entry) => self.entries.insert(key, entry),
            None => self.entries.remove(&key),
        }
    }
}

impl Cx<'_> {
    pub fn cached<T: Pending>(&self, cache: usize, key: &[u8]) -> Option<&T> {
        let update: &dyn Any = &*self.work.caches[cache].entries.get(key)?.update;
        update.downcast_ref()
    }

    /// Replaces the update of a key. The buffer of the table's store counts the size of its value.
    pub fn cache(&mut self, cache: usize, key: Bytes, update: impl Pending) {
        let work = &mut *self.work;
        work.caches[cache].sequence += 1;
        let bytes = key.len() + size_of::<Cached>() + size_of_val(&update);
        let entry = Cached {
            update: Box::new(update),
            timestamp: work.timestamp,
            headers: work.headers.clone(),
            sequence: work.caches[cache].sequence,
        };
        let previous = work.caches[cache].set(key.clone(), Some(Box::new(entry)));
        work.buffered_bytes += if previous.is_none() { bytes } else { 0 };
        work.undo.push(Undo::Cached(cache, key, previous));
    }
}

impl Task {
    /// Whether updates wait in a cache. A commit waits for [`Task::flush_caches`].
    #[must_use]
    pub fn has_cached(&self) -> bool {
        self.work.caches.iter().any(|it| !it.entries.is_empty())
    }

    /// Emits the cached updates, unless the task has to wait for a format.
    ///
    /// # Errors
    /// An operator has failed.
    pub fn flush_caches(&mut self, state: &dyn State) -> Result<(), TaskError> {
        // An update can only reach a later cache.
        for cache in 0..self.work.caches.len() {
            let node = self.plan.graph().caches[cache].node;
            let entries = std::mem::take(&mut self.work.caches[cache].entries);
            let mut entries = Vec::from_iter(entries);
            entries.sort_unstable_by_key(|(_, it)| it.sequence);
            for (key, entry) in entries {
                let emit = |cx: &mut Cx<'_>| {
                    cx.work.headers.clone_from(&entry.headers);
                    cx.isolated_result(Some(&key), |cx| entry.update.emit(cx))
                };
                if !self.run_timer(state, node, entry.timestamp, emit)? {
                    self.work.caches[cache].set(key, Some(entry));
                }
            }
        }
        Ok(())
    }
}
