//! The process of a node, and the state that it shares with the supervisor.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use broker::program::{Process, SchemaValidator};
use broker::{BrokerConfig, StartError};
use env::{Clock, Either, Env, race};
use storage::error::StorageError;
use tokio::sync::Notify;
use types::{BrokerId, TopicPartition};
use world::{NodeId, SimEnv, World};

use crate::history::History;
use crate::history::steps::Steps;

/// Makes the schema validator of a node, each time that its process starts.
pub(crate) type Validators = Arc<dyn Fn(&SimEnv) -> Arc<dyn SchemaValidator> + Send + Sync>;

/// A node of the cluster, and its machine.
#[derive(Clone, Debug)]
pub struct Server {
    /// Its id in the cluster.
    pub id: BrokerId,
    /// Its machine.
    pub machine: NodeId,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    /// Stops the process, which may then take `patience_ms`.
    pub stop: Arc<Notify>,
    pub patience_ms: i64,
    pub is_serving: bool,
    pub has_served: bool,
    /// Its next process has all features.
    pub is_upgraded: bool,
    /// The partitions that are offline, and since when.
    pub offline: BTreeMap<TopicPartition, u64>,
    pub is_lost: bool,
    /// The restarts since the last fault.
    pub restarts: u32,
    /// How many processes have ended with an error, and the last error.
    pub failures: u32,
    pub last_error: Option<String>,
    pub disk_in: DiskIn,
    /// While another disk is in: the `meta.properties` of its own disk, and the machine that has it.
    pub own_identity: Option<String>,
    pub spare: Option<NodeId>,
    pub has_cluster_id: bool,
    pub absence: Option<super::kinds::absent_directory::Absence>,
}

/// The disk in a node's machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DiskIn {
    #[default]
    Own,
    /// A disk with data of another or unknown owner.
    Foreign,
    Empty,
}

impl Server {
    /// Adds the machine of a node, but does not start it.
    pub fn add(world: &mut World, config: BrokerConfig, history: &History) -> Server {
        Server::add_with(world, config, history, None)
    }

    pub(crate) fn add_with(
        world: &mut World,
        config: BrokerConfig,
        history: &History,
        validators: Option<Validators>,
    ) -> Server {
        let state = Arc::new(Mutex::new(State {
            has_cluster_id: config.cluster_id.is_some(),
            ..State::default()
        }));
        let (id, shared, history) = (config.node_id, state.clone(), history.clone());
        let address = config.listeners[0].advertised.clone();
        let (host, _) = address.expect("a simulated node has the name of its machine");
        let machine = world.add_node(&host, move |env| {
            run(
                env,
                config.clone(),
                validators.clone(),
                shared.clone(),
                history.clone(),
            )
        });
        Server { id, machine, state }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn run(
    env: SimEnv,
    mut config: BrokerConfig,
    validators: Option<Validators>,
    state: Arc<Mutex<State>>,
    history: History,
) {
    let id = config.node_id;
    if lock(&state).is_upgraded {
        config.features = metadata::features::SUPPORTED;
    }
    let has_own_disk = lock(&state).disk_in == DiskIn::Own;
    config.objects = super::store::of_node(&history, &env, id);
    config.observer = Some(Arc::new(
        Steps::new(&history, id, has_own_disk).timed(&env, &config.static_configs),
    ));
    let process = Process {
        schemas: validators.map(|make| make(&env)),
        ..Process::default()
    };
    let result = serve(env, config, process, &state, &history).await;
    tracing::info!(?result, "the process ends");
    let mut state = lock(&state);
    if let Err(error) = &result {
        history.gave_up(id, state.is_serving, error);
        state.failures += 1;
        state.last_error = Some(error.clone());
    }
    state.is_serving = false;
    history.stopped(id, result == Ok(true));
}

/// Runs a node from start to stop. Returns whether it had the time to stop cleanly.
async fn serve(
    env: SimEnv,
    config: BrokerConfig,
    process: Process,
    state: &Mutex<State>,
    history: &History,
) -> Result<bool, String> {
    let stop = Arc::new(Notify::new());
    let is_foreign = {
        let mut state = lock(state);
        state.offline.clear();
        (state.is_serving, state.stop) = (false, stop.clone());
        state.disk_in == DiskIn::Foreign
    };
    let Either::First(started) = race(
        broker_sim::start_in(env.clone(), config, process),
        stop.notified(),
    )
    .await
    else {
        return Ok(false);
    };
    if is_foreign {
        // A later error means that the node has begun to use the directory.
        let is_refused = matches!(started, Err(StartError::Storage(_)));
        history.judge("L14", is_refused, || {
            let error = started.as_ref().err();
            format!("the node accepts a disk that is not its own; later error: {error:?}")
        });
    }
    if let Err(StartError::Storage(error @ StorageError::ForeignDisk { .. })) = &started {
        history.exercised("foreign-disk-refused");
        // A damaged number in `meta.properties` can look like another node's.
        let harmed = history.lock().harmed_whole().any;
        history.judge("L14", is_foreign || harmed, || {
            format!("the node refuses its own disk: {error}")
        });
    }
    let node = started.map_err(|error| error.to_string())?;
    {
        let mut state = lock(state);
        (state.is_serving, state.has_served) = (true, true);
    }
    if let Either::Second(error) = race(stop.notified(), node.failed()).await {
        let error = error.to_string();
        history.judge("V19", !error.contains("no room on the disk"), || {
            format!("a disk without room ended the node: {error}")
        });
        return Err(format!("gave up: {error}"));
    }
    let patience_ms = lock(state).patience_ms;
    let deadline = env.clock().mono().after_ms(patience_ms);
    node.stop(patience_ms).await;
    Ok(env.clock().mono() < deadline)
}
