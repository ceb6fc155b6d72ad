//! A sorted map whose copies share memory.
//!
//! Others can read a copy while the owner goes on. The map consists of chunks. A change copies
//! one chunk and the list of chunks. To compare two maps, only chunks that they do not share are
//! compared.
//!
//! `imbl` has such a map, but `cargo xtask licences` refuses its licence, the MPL.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// Small enough to copy with every change, large enough to keep the list of chunks short.
const CHUNK_MAX: usize = 64;

type Chunk<K, V> = Vec<(K, V)>;

/// See the module documentation.
#[derive(Clone)]
pub struct SharedMap<K, V> {
    /// Sorted. No chunk is empty.
    chunks: Arc<Vec<Arc<Chunk<K, V>>>>,
    len: usize,
}

/// A key with different values in two maps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Difference<'a, K, V> {
    pub key: &'a K,
    pub before: Option<&'a V>,
    pub after: Option<&'a V>,
}

impl<K, V> SharedMap<K, V> {
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> + Clone {
        let entries = self.chunks.iter().flat_map(|chunk| chunk.iter());
        entries.map(|(key, value)| (key, value))
    }

    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }
}

impl<K: Ord, V> SharedMap<K, V> {
    /// The chunk that can contain the key: the last one that starts at or before it.
    fn chunk_of<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        let begins_by = |chunk: &Arc<Chunk<K, V>>| chunk[0].0.borrow() <= key;
        self.chunks.partition_point(begins_by).saturating_sub(1)
    }

    #[must_use]
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let chunk = self.chunks.get(self.chunk_of(key))?;
        let place = chunk.binary_search_by(|(known, _)| known.borrow().cmp(key));
        place.ok().map(|place| &chunk[place].1)
    }

    #[must_use]
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    pub fn range_from<'a, Q: Ord + ?Sized>(
        &'a self,
        first: &Q,
    ) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V, Q>
    where
        K: Borrow<Q>,
    {
        let from = self.chunk_of(first);
        let skipped = self.chunks.get(from).map_or(0, |chunk| {
            chunk.partition_point(|(key, _)| key.borrow() < first)
        });
        let entries = self.chunks[from..].iter().flat_map(|chunk| chunk.iter());
        entries.skip(skipped).map(|(key, value)| (key, value))
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    /// Sets the value of a key and returns the old one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let at = self.chunk_of(&key);
        let chunks = Arc::make_mut(&mut self.chunks);
        if chunks.is_empty() {
            chunks.push(Arc::new(Vec::with_capacity(1)));
        }
        let chunk = Arc::make_mut(&mut chunks[at]);
        match chunk.binary_search_by(|(known, _)| known.cmp(&key)) {
            Ok(place) => Some(std::mem::replace(&mut chunk[place].1, value)),
            Err(place) => {
                chunk.insert(place, (key, value));
                self.len += 1;
                if chunk.len() == CHUNK_MAX {
                    // Rising keys never fill the lower half again, so it gets no spare memory.
                    let lower = chunk.drain(..CHUNK_MAX / 2).collect();
                    chunks.insert(at, Arc::new(lower));
                }
                None
            }
        }
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let at = self.chunk_of(key);
        let place = (self.chunks.get(at)?)
            .binary_search_by(|(known, _)| known.borrow().cmp(key))
            .ok()?;
        let chunk = Arc::make_mut(&mut Arc::make_mut(&mut self.chunks)[at]);
        Some(&mut chunk[place].1)
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let at = self.chunk_of(key);
        let place = (self.chunks.get(at)?)
            .binary_search_by(|(known, _)| known.borrow().cmp(key))
            .ok()?;
        let chunks = Arc::make_mut(&mut self.chunks);
        let chunk = Arc::make_mut(&mut chunks[at]);
        let (_, value) = chunk.remove(place);
        if chunk.len() < chunk.capacity() / 4 {
            chunk.shrink_to_fit();
        }
        self.len -= 1;
        // Join small neighbours. Otherwise the list of chunks would stay long after the map has
        // shrunk.
        let (first, last) = (at.saturating_sub(1), (at + 1).min(chunks.len() - 1));
        let size: usize = chunks[first..=last].iter().map(|chunk| chunk.len()).sum();
        if first < last && size <= CHUNK_MAX / 2 {
            let joined = chunks.drain(first..=last).flat_map(Arc::unwrap_or_clone);
            let joined = Arc::new(joined.collect());
            chunks.insert(first, joined);
        } else if chunks[at].is_empty() {
            chunks.remove(at);
        }
        Some(value)
    }

    pub fn retain(&mut self, keep: impl Fn(&V) -> bool) {
        Arc::make_mut(&mut self.chunks).retain_mut(|chunk| {
            let kept = chunk.iter().filter(|(_, value)| keep(value)).count();
            self.len -= chunk.len() - kept;
            if (1..chunk.len()).contains(&kept) {
                Arc::make_mut(chunk).retain(|(_, value)| keep(value));
            }
            kept > 0
        });
    }
}

impl<K: Ord, V: PartialEq> SharedMap<K, V> {
    /// The keys that differ in `after`, in order.
    #[must_use]
    pub fn differences<'a>(&'a self, after: &'a SharedMap<K, V>) -> Vec<Difference<'a, K, V>> {
        let mut differences = Vec::new();
        let (mut old, mut new) = (Cursor::new(self), Cursor::new(after));
        loop {
            if old.skips_shared_chunk(&mut new) {
                continue;
            }
            let order = match (old.entry(), new.entry()) {
                (None, None) => return differences,
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some((old, _)), Some((new, _))) => old.cmp(new),
            };
            let before = old.entry().filter(|_| order.is_le());
            let after = new.entry().filter(|_| order.is_ge());
            if before.map(|(_, value)| value) != after.map(|(_, value)| value)
                && let Some((key, _)) = before.or(after)
            {
                differences.push(Difference {
                    key,
                    before: before.map(|(_, value)| value),
                    after: after.map(|(_, value)| value),
                });
            }
            if before.is_some() {
                old.advance();
            }
            if after.is_some() {
                new.advance();
            }
        }
    }
}

/// A position in a map.
struct Cursor<'a, K, V> {
    chunks: &'a [Arc<Chunk<K, V>>],
    /// The index in the first of these chunks.
    place: usize,
}

impl<'a, K, V> Cursor<'a, K, V> {
    fn new(map: &'a SharedMap<K, V>) -> Cursor<'a, K, V> {
        Cursor {
            chunks: &map.chunks,
            place: 0,
        }
    }

    fn entry(&self) -> Option<&'a (K, V)> {
        self.chunks.first().map(|chunk| &chunk[self.place])
    }

    fn advance(&mut self) {
        self.place += 1;
        if self.place == self.chunks[0].len() {
            self.next_chunk();
        }
    }

    fn next_chunk(&mut self) {
        self.chunks = &self.chunks[1..];
        self.place = 0;
    }

    /// Skips the next chunk if both maps share it. Both cursors reach its start together, because
    /// the keys are sorted.
    fn skips_shared_chunk(&mut self, other: &mut Cursor<'a, K, V>) -> bool {
        let is_shared = match (self.chunks.first(), other.chunks.first()) {
            (Some(ours), Some(theirs)) => Arc::ptr_eq(ours, theirs),
            _ => false,
        };
        let skips = is_shared && self.place == 0 && other.place == 0;
        if skips {
            self.next_chunk();
            other.next_chunk();
        }
        skips
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        SharedMap {
            chunks: Arc::default(),
            len: 0,
        }
    }
}

impl<K: Ord, V: PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.differences(other).is_empty()
    }
}

impl<K: Ord, V: Eq> Eq for SharedMap<K, V> {}

impl<K: Ord, V: Ord> PartialOrd for SharedMap<K, V> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<K: Ord, V: Ord> Ord for SharedMap<K, V> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.iter().cmp(other.iter())
    }
}

/// Equal maps can have different chunks.
impl<K: Hash, V: Hash> Hash for SharedMap<K, V> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len.hash(state);
        self.iter().for_each(|entry| entry.hash(state));
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for SharedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = SharedMap::default();
        for (key, value) in entries {
            map.insert(key, value);
        }
        map
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::hash::BuildHasher;

    use proptest::prelude::*;
    use rustc_hash::FxBuildHasher;

    use super::*;

    fn same(map: &SharedMap<u16, u8>, model: &BTreeMap<u16, u8>) {
        assert!(map.iter().eq(model.iter()));
        assert_eq!(map.len(), model.len());
        assert!(map.chunks.iter().all(|chunk| !chunk.is_empty()));
    }

    proptest! {
        #[test]
        fn it_is_a_map_and_knows_what_changed(
            steps in prop::collection::vec((0..400u16, prop::option::weighted(0.6, 0..3u8)), 0..1500),
            keep in 1..200usize,
            first in 0..500u16,
        ) {
            let (mut map, mut model) = (SharedMap::default(), BTreeMap::new());
            let mut kept = (map.clone(), model.clone());
            for (i, (key, value)) in steps.into_iter().enumerate() {
                if i % keep == 0 {
                    kept = (map.clone(), model.clone());
                }
                match value {
                    Some(value) if i % 3 == 0 => {
                        let known = (map.get_mut(&key), model.get_mut(&key));
                        prop_assert_eq!(&known.0, &known.1);
                        if let (Some(in_map), Some(in_model)) = known {
                            (*in_map, *in_model) = (value, value);
                        }
                    }
                    Some(value) => prop_assert_eq!(map.insert(key, value), model.insert(key, value)),
                    None => prop_assert_eq!(map.remove(&key), model.remove(&key)),
                }
                prop_assert_eq!(map.get(&key), model.get(&key));
            }
            same(&map, &model);
            same(&kept.0, &kept.1);
            prop_assert!(map.range_from(&first).eq(model.range(first..)));

            let found = kept.0.differences(&map);
            let keys: std::collections::BTreeSet<_> = kept.1.keys().chain(model.keys()).collect();
            let expected: Vec<_> = (keys.into_iter())
                .map(|key| Difference { key, before: kept.1.get(key), after: model.get(key) })
                .filter(|difference| difference.before != difference.after)
                .collect();
            prop_assert_eq!(found, expected);
            prop_assert_eq!(kept.0 == map, kept.1 == model);
            prop_assert_eq!(kept.0.cmp(&map), kept.1.cmp(&model));
            let rebuilt: SharedMap<_, _> = model.clone().into_iter().collect();
            prop_assert_eq!(&map, &rebuilt);
            prop_assert_eq!(FxBuildHasher.hash_one(&map), FxBuildHasher.hash_one(&rebuilt));

            map.retain(|value| *value != 1);
            model.retain(|_, value| *value != 1);
            same(&map, &model);
        }
    }

    #[test]
    fn rising_keys_waste_no_memory() {
        let map: SharedMap<u32, u32> = (0..10_000).map(|key| (key, key)).collect();
        let places: usize = map.chunks.iter().map(|chunk| chunk.capacity()).sum();
        assert!(places < map.len() + CHUNK_MAX, "{places}");
    }

    /// A change copies only one or two chunks, however large the map is.
    #[test]
    fn a_change_copies_one_chunk() {
        let mut map: SharedMap<u32, u32> = (0..10_000).map(|key| (key, key)).collect();
        let before = map.clone();
        map.insert(5_000, 0);
        let is_copied = |chunk: &&Arc<_>| !before.chunks.iter().any(|old| Arc::ptr_eq(old, chunk));
        assert_eq!(map.chunks.iter().filter(is_copied).count(), 1);
    }
}
