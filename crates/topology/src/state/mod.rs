//! The stores of a task: committed state behind a trait, and a buffer of writes above it.
//!
//! A stored value is the timestamp (8 bytes) and then the value of the changelog. [`layout`] has
//! the keys.

pub(crate) mod buffer;
pub(crate) mod handles;
pub(crate) mod history;
pub(crate) mod layout;
pub(crate) mod scan;
pub(crate) mod spec;

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

/// The index of a store in [`Plan::stores`](crate::Plan::stores). It changes with the topology, so
/// a backend must keep the name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StoreId(pub usize);

/// A write to the local state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The store.
    pub store: StoreId,
    /// The key. A backend does not interpret it.
    pub key: Bytes,
    /// The value, or `None` to delete the key.
    pub value: Option<Bytes>,
}

/// The local state cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot read the local state: {0}")]
pub struct StateError(pub String);

impl StateError {
    pub(crate) fn malformed() -> StateError {
        StateError("an entry does not have the layout of its store".to_owned())
    }
}

/// The committed state as one task sees it: its partition of its stores, and the global stores.
pub trait State {
    /// The value of a key.
    ///
    /// # Errors
    /// The backend has failed.
    fn get(&self, store: StoreId, key: &[u8]) -> Result<Option<Bytes>, StateError>;

    /// The first `limit` entries with `from <= key < to`, in ascending order. `from` is never
    /// greater than `to`.
    ///
    /// # Errors
    /// The backend has failed.
    fn range(
        &self,
        store: StoreId,
        from: &[u8],
        to: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, StateError>;

    /// The length of the longest key that the state can keep. A longer one makes its record bad.
    fn key_bytes_max(&self) -> usize {
        usize::MAX
    }
}

/// State in sorted maps, for tests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemoryState(BTreeMap<StoreId, BTreeMap<Bytes, Bytes>>);

impl MemoryState {
    /// Applies the changes in their order.
    pub fn apply(&mut self, changes: impl IntoIterator<Item = Change>) {
        for Change { store, key, value } in changes {
            let entries = self.0.entry(store).or_default();
            match value {
                Some(value) => entries.insert(key, value),
                None => entries.remove(&key),
            };
            if entries.is_empty() {
                self.0.remove(&store);
            }
        }
    }
}

impl State for MemoryState {
    fn get(&self, store: StoreId, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        Ok(self
            .0
            .get(&store)
            .and_then(|entries| entries.get(key).cloned()))
    }

    fn range(
        &self,
        store: StoreId,
        from: &[u8],
        to: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, StateError> {
        let entries = self.0.get(&store).into_iter();
        let found = entries.flat_map(|entries| entries.range::<[u8], _>(bounds(from, to)));
        Ok(found
            .take(limit)
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect())
    }
}

fn bounds<'a>(from: &'a [u8], to: Option<&'a [u8]>) -> (Bound<&'a [u8]>, Bound<&'a [u8]>) {
    (
        Bound::Included(from),
        to.map_or(Bound::Unbounded, Bound::Excluded),
    )
}

/// The smallest key that is greater than `key`.
pub(crate) fn successor(key: &[u8]) -> Bytes {
    crate::formats::concat(&[key, &[0]])
}

/// The smallest key that is greater than all keys with this prefix, if there is one.
pub(crate) fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte != 0xff)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(end)
}
