//! What other tasks can ask a running instance: queries, owners, metrics and trouble.

use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard};

use client::group::streams::EndpointToPartitions;
use env::Mutex;
use tokio::sync::Notify;
use topology::runtime::{State, StoreSpec, TaskId};
use topology::{Data, Plan, Store, TaskError, WindowStore, Windowed};

use crate::error::QueryError;
use crate::lookup::Role;
use crate::metrics::Metrics;
use crate::topics::Sizes;
use crate::view::View;

type Result<T> = std::result::Result<T, QueryError>;

/// Asks and stops an instance. Clones share it.
///
/// Queries show only committed state. They read the backend on the caller's thread, and so can wait
/// for a disk. An instance that is cut off from its group answers from its last commit.
#[derive(Clone)]
pub struct Handle {
    shared: Arc<Shared>,
}

struct Shared {
    plan: Plan,
    status: Mutex<Status>,
    is_stopping: AtomicBool,
    wake: Arc<Notify>,
}

/// What the main loop publishes.
#[derive(Default)]
pub(crate) struct Status {
    /// The global stores and the active tasks. `None` until they are restored.
    pub views: BTreeMap<Role, Option<View>>,
    pub has_assignment: bool,
    pub sizes: Arc<Sizes>,
    pub endpoints: Arc<[EndpointToPartitions]>,
    pub metrics: Metrics,
    pub trouble: Option<String>,
}

/// The address that an instance has given with [`Streams::endpoint`](crate::Streams::endpoint).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The host.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// The instances that have a key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Owner {
    /// The partition of the key. It is 0 in a global store.
    pub partition: i32,
    /// Whether this instance has it.
    pub is_local: bool,
    /// The instance that has the active task, if it has an endpoint.
    pub endpoint: Option<Endpoint>,
}

/// A [`Store`] or a [`WindowStore`] with keys of the type `K`.
pub trait Queryable<K> {
    /// The name of the store.
    fn name(&self) -> &str;
    /// The partition of a key. See [`Store::partition_of`].
    fn partition_of(&self, key: &K, partitions: i32) -> std::result::Result<i32, TaskError>;

    /// The partition of a key, with the partitioner from `plan`. See [`Store::partition_in`].
    fn partition_in(
        &self,
        _plan: &Plan,
        key: &K,
        partitions: i32,
    ) -> std::result::Result<i32, TaskError> {
        self.partition_of(key, partitions)
    }

    /// Whether this partition of the store has the key.
    fn has(
        &self,
        _plan: &Plan,
        _state: &dyn State,
        _key: &K,
    ) -> std::result::Result<bool, TaskError> {
        Ok(false)
    }
}

impl<K: Data, V: Data> Queryable<K> for Store<K, V> {
    fn name(&self) -> &str {
        Store::name(self)
    }

    fn partition_of(&self, key: &K, partitions: i32) -> std::result::Result<i32, TaskError> {
        Store::partition_of(self, key, partitions)
    }

    fn partition_in(
        &self,
        plan: &Plan,
        key: &K,
        partitions: i32,
    ) -> std::result::Result<i32, TaskError> {
        Store::partition_in(self, plan, key, partitions)
    }

    fn has(&self, plan: &Plan, state: &dyn State, key: &K) -> std::result::Result<bool, TaskError> {
        Ok(self.get(plan, state, key)?.is_some())
    }
}

impl<K: Data, V: Data> Queryable<K> for WindowStore<K, V> {
    fn name(&self) -> &str {
        WindowStore::name(self)
    }

    fn partition_of(&self, key: &K, partitions: i32) -> std::result::Result<i32, TaskError> {
        WindowStore::partition_of(self, key, partitions)
    }

    fn partition_in(
        &self,
        plan: &Plan,
        key: &K,
        partitions: i32,
    ) -> std::result::Result<i32, TaskError> {
        WindowStore::partition_in(self, plan, key, partitions)
    }

    fn has(&self, plan: &Plan, state: &dyn State, key: &K) -> std::result::Result<bool, TaskError> {
        Ok(!self.fetch(plan, state, key, ..)?.is_empty())
    }
}

impl Handle {
    pub(crate) fn new(plan: &Plan) -> Handle {
        let mut status = Status::default();
        status.metrics.application = plan.application().to_owned();
        let shared = Arc::new(Shared {
            plan: plan.clone(),
            status: Mutex::new(status),
            is_stopping: AtomicBool::new(false),
            wake: Arc::default(),
        });
        Handle { shared }
    }

    /// Asks the instance to commit, to leave its group and to end its run.
    pub fn stop(&self) {
        self.shared.is_stopping.store(true, Ordering::Relaxed);
        self.shared.wake.notify_one();
    }

    /// Whether the instance has joined its group, and has restored all its active tasks. It may
    /// have no task yet.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        let status = self.status();
        status.has_assignment && status.views.values().all(Option::is_some)
    }

    /// What keeps the instance from working at the moment. It tries again by itself.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        self.status().trouble.clone()
    }

    /// The current numbers. [`Metrics::prometheus`] writes them as text.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        self.status().metrics.clone()
    }

    /// The committed value of a key. If the partition of the key lacks it, the other partitions of
    /// this instance are read, because its producer may have had another partitioner.
    ///
    /// # Errors
    /// See [`QueryError`].
    pub fn get<K: Data, V: Data>(&self, store: &Store<K, V>, key: &K) -> Result<Option<V>> {
        let (_, value) = self.find(store, key, |state| store.get(&self.shared.plan, state, key))?;
        Ok(value)
    }

    /// The entries with these keys in the partitions of this instance, one partition after the
    /// other. Keys are compared by their bytes.
    ///
    /// # Errors
    /// See [`QueryError`].
    pub fn range<K: Data, V: Data>(
        &self,
        store: &Store<K, V>,
        keys: impl RangeBounds<K>,
    ) -> Result<Vec<(K, V)>> {
        let keys = (keys.start_bound(), keys.end_bound());
        let found = self.read_local(store.name(), |_, state| {
            store.range(&self.shared.plan, state, keys)
        })?;
        Ok(found.into_iter().flatten().collect())
    }

    /// Gives the entries of [`Handle::range`] to `visit` one by one, until it returns false. It keeps
    /// only a few in memory, so it can see later commits.
    ///
    /// # Errors
    /// See [`QueryError`].
    pub fn scan<K: Data, V: Data>(
        &self,
        store: &Store<K, V>,
        keys: impl RangeBounds<K>,
        mut visit: impl FnMut(K, V) -> bool,
    ) -> Result<()> {
        let (spec, keys) = (
            self.spec(store.name())?,
            (keys.start_bound(), keys.end_bound()),
        );
        for role in self.local_roles(spec)? {
            if !self.read(spec, role, |state| {
                store.scan(&self.shared.plan, state, keys, &mut visit)
            })? {
                break;
            }
        }
        Ok(())
    }

    /// The windows or sessions of a key that start in this range of timestamps.
    ///
    /// # Errors
    /// See [`QueryError`].
    pub fn windows<K: Data, V: Data>(
        &self,
        store: &WindowStore<K, V>,
        key: &K,
        starts: impl RangeBounds<i64>,
    ) -> Result<Vec<(Windowed<K>, V)>> {
        let starts = (starts.start_bound(), starts.end_bound());
        let (_, found) = self.find(store, key, |state| {
            let windows = store.fetch(&self.shared.plan, state, key, starts)?;
            Ok(Some(windows).filter(|it| !it.is_empty()))
        })?;
        Ok(found.unwrap_or_default())
    }

    /// Which instance has a key. During a rebalance, that instance may not be ready yet.
    ///
    /// # Errors
    /// See [`QueryError`].
    pub fn owner_of<K>(&self, store: &impl Queryable<K>, key: &K) -> Result<Owner> {
        let (spec, expected) = self.place(store, key)?;
        let has = |state: &dyn State| Ok(store.has(&self.shared.plan, state, key)?.then_some(()));
        let found = (!spec.is_placed).then(|| self.find(store, key, has).ok());
        let role = found.flatten().map_or(expected, |(role, _)| role);
        let status = self.status();
        let endpoint = role.task().and_then(|id| {
            let inputs = || self.shared.plan.subtopologies()[id.subtopology].inputs();
            let has_task = |it: &&EndpointToPartitions| {
                (it.active_partitions.iter()).any(|it| {
                    inputs().any(|topic| it.topic == topic) && it.partitions.contains(&id.partition)
                })
            };
            status.endpoints.iter().find(has_task)
        });
        Ok(Owner {
            partition: role.task().map_or(0, |id| id.partition),
            is_local: status.views.contains_key(&role),
            endpoint: endpoint.map(|it| Endpoint {
                host: it.user_endpoint.host.to_string(),
                port: it.user_endpoint.port,
            }),
        })
    }

    /// Reads the bytes of each local partition of a store.
    #[doc(hidden)]
    pub fn read_local<T>(
        &self,
        store: &str,
        read: impl Fn(Option<i32>, &dyn State) -> std::result::Result<T, TaskError>,
    ) -> Result<Vec<T>> {
        let spec = self.spec(store)?;
        let roles = self.local_roles(spec)?;
        let partition = |role: Role| role.task().map(|id| id.partition);
        (roles.into_iter())
            .map(|role| self.read(spec, role, |state| read(partition(role), state)))
            .collect()
    }

    fn local_roles(&self, spec: &StoreSpec) -> Result<Vec<Role>> {
        let status = self.status();
        if !status.has_assignment {
            return Err(QueryError::NotReady(spec.name.clone()));
        }
        let has_store = |role: &Role| role.task().map(|id| id.subtopology) == spec.subtopology;
        Ok(status.views.keys().copied().filter(has_store).collect())
    }

    /// Reads the partition of a key, and then the other local ones, until `read` finds something.
    fn find<K, T>(
        &self,
        store: &impl Queryable<K>,
        key: &K,
        read: impl Fn(&dyn State) -> std::result::Result<Option<T>, TaskError>,
    ) -> Result<(Role, Option<T>)> {
        let (spec, expected) = self.place(store, key)?;
        let mut result = self.read(spec, expected, &read);
        if !spec.is_placed && !matches!(result, Ok(Some(_))) {
            let others = self.local_roles(spec).unwrap_or_default();
            for role in others.into_iter().filter(|it| *it != expected) {
                match self.read(spec, role, &read) {
                    Ok(Some(found)) => return Ok((role, Some(found))),
                    // The key can be in a partition that cannot be read yet.
                    Err(error) if result.is_ok() => result = Err(error),
                    _ => {}
                }
            }
        }
        Ok((expected, result?))
    }

    fn spec(&self, name: &str) -> Result<&StoreSpec> {
        let spec = self.shared.plan.store(name);
        spec.ok_or_else(|| QueryError::UnknownStore(name.to_owned()))
    }

    fn place<K>(&self, store: &impl Queryable<K>, key: &K) -> Result<(&StoreSpec, Role)> {
        let spec = self.spec(store.name())?;
        let Some(subtopology) = spec.subtopology else {
            return Ok((spec, Role::Global));
        };
        let size = self.status().sizes.get(&spec.topic).copied();
        let size = size.ok_or_else(|| QueryError::NotReady(spec.name.clone()))?;
        let id = TaskId {
            subtopology,
            partition: store.partition_in(&self.shared.plan, key, size)?,
        };
        Ok((spec, Role::Active(id)))
    }

    fn read<T>(
        &self,
        spec: &StoreSpec,
        role: Role,
        read: impl FnOnce(&dyn State) -> std::result::Result<T, TaskError>,
    ) -> Result<T> {
        let view = self.view(spec, role)?;
        let result = read(&view);
        // A store that was cleared meanwhile may have shown only a part of its keys.
        if self.view(spec, role)?.spaces != view.spaces {
            return Err(QueryError::NotReady(spec.name.clone()));
        }
        Ok(result?)
    }

    fn view(&self, spec: &StoreSpec, role: Role) -> Result<View> {
        let (status, store) = (self.status(), || spec.name.clone());
        match (status.views.get(&role), role.task()) {
            (Some(Some(view)), _) => Ok(view.clone()),
            (None, Some(TaskId { partition, .. })) if status.has_assignment => {
                let store = store();
                Err(QueryError::Elsewhere { store, partition })
            }
            _ => Err(QueryError::NotReady(store())),
        }
    }

    pub(crate) fn status(&self) -> MutexGuard<'_, Status> {
        self.shared.status.lock()
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.shared.is_stopping.load(Ordering::Relaxed)
    }

    /// Wakes the main loop.
    pub(crate) fn wake(&self) -> &Arc<Notify> {
        &self.shared.wake
    }
}
