//! Typed handles with which processors and queries read stores.

use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use super::buffer::{View, well_formed};
use super::layout::{self, Layout};
use super::scan::Scan;
use super::spec::StoreSpec;
use super::{State, StoreId};
use crate::data::{Data, Format};
use crate::error::{Fault, TaskError};
use crate::formats::codec::{Codec, Origin};
use crate::formats::split_first_long;
use crate::formats::windowed::Windowed;
use crate::graph::place::Shared;
use crate::graph::plan::Plan;
use crate::partitioner::{Partitioner, StorePartitioners};

/// A store of keys and values: that of a table, of a global table, or of processors.
#[derive(Clone)]
pub struct Store<K, V> {
    pub(crate) name: Arc<str>,
    pub(crate) keys: Codec<K>,
    pub(crate) values: Codec<V>,
    partitioners: StorePartitioners,
}

/// The store of an aggregate with time windows or sessions.
#[derive(Clone)]
pub struct WindowStore<K, V>(pub(crate) Store<K, V>);

/// A [`Store`] of any types.
pub trait AnyStore {
    /// The name of the store.
    fn store_name(&self) -> &str;
}

impl<K, V> AnyStore for Store<K, V> {
    fn store_name(&self) -> &str {
        &self.name
    }
}

impl<K: Data, V: Data> Store<K, V> {
    /// A handle for the store with this name. It does not add a store to a topology.
    pub fn named(
        name: &str,
        keys: impl Format<Item = K>,
        values: impl Format<Item = V>,
    ) -> Store<K, V> {
        Store::new(name, Codec::keys(keys), Codec::values(values))
    }

    pub(crate) fn new(name: &str, keys: Codec<K>, values: Codec<V>) -> Store<K, V> {
        Store {
            name: name.into(),
            keys,
            values,
            partitioners: StorePartitioners::default(),
        }
    }

    /// The handle for the application, which learns its partitioner when `graph` is built.
    pub(crate) fn of_graph(&self, graph: &Shared) -> Store<K, V> {
        Store {
            partitioners: graph.partitioners.clone(),
            ..self.clone()
        }
    }

    /// The name of the store.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The partition of this key, by the partitioner of the store's input.
    ///
    /// The handle learns that partitioner from [`Topology::build`](crate::Topology::build). Until then
    /// it uses Java's, and so does a handle from [`Store::named`]: see [`Store::partition_in`].
    ///
    /// # Errors
    /// The key cannot be written.
    pub fn partition_of(&self, key: &K, partitions: i32) -> Result<i32, TaskError> {
        self.partition_by(self.partitioners.of(&self.name), key, partitions)
    }

    /// As [`Store::partition_of`], for any handle: it takes the partitioner from `plan`.
    ///
    /// # Errors
    /// The key cannot be written.
    pub fn partition_in(&self, plan: &Plan, key: &K, partitions: i32) -> Result<i32, TaskError> {
        let partitioner = plan.store(&self.name).map(|spec| &spec.partitioner);
        self.partition_by(partitioner, key, partitions)
    }

    fn partition_by(
        &self,
        partitioner: Option<&Partitioner>,
        key: &K,
        partitions: i32,
    ) -> Result<i32, TaskError> {
        let partitioner = partitioner.unwrap_or(&Partitioner::Murmur2);
        Ok(partitioner.partition(&self.partition_key(key)?, partitions))
    }

    fn partition_key(&self, key: &K) -> Result<bytes::Bytes, TaskError> {
        let key = self.keys.write(key).map_err(|fault| self.error(fault))?;
        Ok(self.keys.partial_key(&key).unwrap_or(key))
    }

    /// The committed value of a key.
    ///
    /// # Errors
    /// The plan has no such store, or the state or the value cannot be read.
    pub fn get(&self, plan: &Plan, state: &dyn State, key: &K) -> Result<Option<V>, TaskError> {
        self.query(plan, state, false, |view, spec| {
            self.read(view, spec.id, key)
        })
    }

    /// The committed entries in a range. Both the range and the order go by the bytes of the keys.
    ///
    /// # Errors
    /// As [`Store::get`].
    pub fn range(
        &self,
        plan: &Plan,
        state: &dyn State,
        keys: impl RangeBounds<K>,
    ) -> Result<Vec<(K, V)>, TaskError> {
        self.query(plan, state, false, |view, spec| {
            Scan::new(view, spec.id, self, &keys, i64::MIN)?.collect()
        })
    }

    /// Gives the entries of [`Store::range`] to `visit` one by one, until it returns false. Returns
    /// whether it has given all.
    ///
    /// # Errors
    /// As [`Store::get`].
    pub fn scan(
        &self,
        plan: &Plan,
        state: &dyn State,
        keys: impl RangeBounds<K>,
        mut visit: impl FnMut(K, V) -> bool,
    ) -> Result<bool, TaskError> {
        self.query(plan, state, false, |view, spec| {
            for entry in Scan::new(view, spec.id, self, &keys, i64::MIN)? {
                let (key, value) = entry?;
                if !visit(key, value) {
                    return Ok(false);
                }
            }
            Ok(true)
        })
    }

    pub(crate) fn read(&self, view: View<'_>, id: StoreId, key: &K) -> Result<Option<V>, Fault> {
        let found = view.get(id, &self.keys.write(key)?, &self.values)?;
        Ok(found.map(|(value, _)| value))
    }

    fn query<T>(
        &self,
        plan: &Plan,
        state: &dyn State,
        has_windows: bool,
        read: impl FnOnce(View<'_>, &StoreSpec) -> Result<T, Fault>,
    ) -> Result<T, TaskError> {
        let fits = |layout| match layout {
            Layout::KeyValue => !has_windows,
            Layout::Windows { .. } | Layout::Sessions { .. } | Layout::Sliding { .. } => {
                has_windows
            }
            Layout::Join { .. } => false,
        };
        let result = match plan.store(&self.name) {
            Some(spec) if fits(spec.layout) => read(
                View {
                    state,
                    buffers: &[],
                },
                spec,
            ),
            Some(spec) => Err(Fault::new(format_args!(
                "the store holds {}, which this kind of handle cannot read",
                spec.layout()
            ))),
            None => Err(Fault::new("the topology has no store with this name")),
        };
        result.map_err(|fault| self.error(fault))
    }

    fn error(&self, fault: Fault) -> TaskError {
        fault.at(&self.name).into_error()
    }
}

impl<K: Data, V: Data> WindowStore<K, V> {
    /// A handle for the store with this name. `keys` is the format of the keys without a window.
    pub fn named(
        name: &str,
        keys: impl Format<Item = K>,
        values: impl Format<Item = V>,
    ) -> WindowStore<K, V> {
        WindowStore(Store::named(name, keys, values))
    }

    /// The name of the store.
    #[must_use]
    pub fn name(&self) -> &str {
        self.0.name()
    }

    /// See [`Store::partition_of`].
    ///
    /// # Errors
    /// The key cannot be written.
    pub fn partition_of(&self, key: &K, partitions: i32) -> Result<i32, TaskError> {
        self.0.partition_of(key, partitions)
    }

    /// See [`Store::partition_in`].
    ///
    /// # Errors
    /// The key cannot be written.
    pub fn partition_in(&self, plan: &Plan, key: &K, partitions: i32) -> Result<i32, TaskError> {
        self.0.partition_in(plan, key, partitions)
    }

    /// The committed windows of a key that start in this range, from the oldest to the newest.
    ///
    /// # Errors
    /// As [`Store::get`].
    pub fn fetch(
        &self,
        plan: &Plan,
        state: &dyn State,
        key: &K,
        starts: impl RangeBounds<i64>,
    ) -> Result<Vec<(Windowed<K>, V)>, TaskError> {
        let first = match starts.start_bound() {
            Bound::Included(start) | Bound::Excluded(start) => (*start).max(0),
            Bound::Unbounded => 0,
        };
        self.0.query(plan, state, true, |view, spec| {
            let (bytes, values) = (self.0.keys.write(key)?, &self.0.values);
            let mut found = Vec::new();
            let mut add = |start, end, value| {
                let key = key.clone();
                found.push((Windowed { key, start, end }, value));
            };
            if let Layout::Windows { size, .. } = spec.layout {
                let mut next = Some(first);
                while let Some(start) = next_start(view, spec.id, next)? {
                    if !starts.contains(&start) && start > first {
                        break;
                    }
                    let value = view.get(spec.id, &layout::window(start, &bytes), values)?;
                    if let Some((value, _)) = value.filter(|_| starts.contains(&start)) {
                        add(start, start.saturating_add(size), value);
                    }
                    next = start.checked_add(1);
                }
            } else {
                let (from, to) = layout::sessions_of(&bytes, first);
                for entry in view.range(spec.id, &from, Some(&to))? {
                    let window = well_formed(layout::split_session(&entry.key))?;
                    if starts.contains(&window.start) {
                        add(
                            window.start,
                            window.end,
                            values.read(&entry.value, Origin::Store)?,
                        );
                    }
                }
            }
            Ok(found)
        })
    }
}

/// The first start of any key's window that is not before `from`.
fn next_start(view: View<'_>, store: StoreId, from: Option<i64>) -> Result<Option<i64>, Fault> {
    let Some(from) = from else {
        return Ok(None);
    };
    let first = view
        .state
        .range(store, &from.to_be_bytes(), None, 1)
        .map_err(Fault::state)?;
    let start = first
        .first()
        .map(|(key, _)| well_formed(split_first_long(key)));
    Ok(start.transpose()?.map(|(start, _)| start))
}
