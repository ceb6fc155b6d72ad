//! A hash map without iteration.

use std::fmt;
use std::hash::{BuildHasherDefault, Hash};

use rustc_hash::FxHasher;

/// A hash map with a fixed hasher and no iterator, so that every run behaves the same.
///
/// Use it for keys that this process generates. For keys that clients choose, use a `BTreeMap`:
/// crafted collisions cannot slow it down.
#[derive(Clone)]
pub struct LookupMap<K, V> {
    #[allow(
        clippy::disallowed_types,
        reason = "the one place where a hash map is allowed: fixed hasher, order never exposed"
    )]
    map: std::collections::HashMap<K, V, BuildHasherDefault<FxHasher>>,
}

impl<K: Eq + Hash, V> LookupMap<K, V> {
    #[must_use]
    pub fn new() -> Self {
        Self {
            map: Default::default(),
        }
    }

    /// Sets the value of `key` and returns the old one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.map.insert(key, value)
    }

    /// Removes the value of `key` and returns it.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        self.map.remove(key)
    }
}

impl<K: Eq + Hash, V> Default for LookupMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K, V> fmt::Debug for LookupMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LookupMap({} entries)", self.map.len())
    }
}
