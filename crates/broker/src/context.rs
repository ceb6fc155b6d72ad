//! What the handlers of a node may use.
//!
//! Only `net`, `api`, `monitor` and `node` see the whole [`Context`]. All other code takes the part that
//! it needs. `cargo xtask layers` checks that.

use std::sync::Arc;

use env::Env;
use flow::stopping::Stopping;
use metadata::Image;
use shard::{Reader, Shards};

use crate::admission::Admission;
use crate::cluster::ClusterView;
use crate::cluster::log_dirs::LogDirs;
use crate::cluster::log_dirs::moves::Moves;
use crate::config::BrokerConfig;
use crate::coordinators::Coordinators;
use crate::guard::Guard;
use crate::links::Links;
use crate::monitor::telemetry::Telemetry;
use crate::share::dead_letters::DeadLetterSender;
use crate::share::services::ShareServices;

/// A node, as its handlers see it. Immutable but for counters and channels.
pub(crate) struct Context<E: Env> {
    pub env: E,
    pub config: Arc<BrokerConfig>,
    pub cluster: Arc<ClusterView<E>>,
    pub guard: Arc<Guard>,
    pub admission: Admission<E>,
    pub shards: Arc<Shards<E::Disk>>,
    pub reader: Arc<Reader<E>>,
    pub coordinators: Arc<Coordinators<E>>,
    pub share: Arc<ShareServices<E>>,
    pub log_dirs: Arc<LogDirs<E>>,
    pub links: Arc<Links<E>>,
    pub telemetry: Telemetry,
    pub stopping: Stopping,
}

impl<E: Env> Context<E> {
    pub fn new(
        cluster: ClusterView<E>,
        shards: Shards<E::Disk>,
        guard: Guard,
        telemetry: Telemetry,
        stopping: Stopping,
    ) -> Context<E> {
        let (cluster, shards) = (Arc::new(cluster), Arc::new(shards));
        let (env, config) = (cluster.env.clone(), cluster.config.clone());
        let admission = Admission::new(cluster.clone());
        let reader = Reader::new(env.clone(), shards.clone(), admission.reader_config());
        let reader = Arc::new(reader);
        let coordinators = Arc::new(Coordinators::new(cluster.clone(), shards.clone()));
        let share = ShareServices {
            env: env.clone(),
            cluster: cluster.clone(),
            shards: shards.clone(),
            reader: reader.clone(),
            coordinators: coordinators.clone(),
            searches: admission.searches.clone(),
            tiered_searches: admission.tiered_searches.clone(),
            stopping: stopping.clone(),
            shares: Arc::default(),
            dead_letters: DeadLetterSender::new(&env, &config.security.to_brokers),
        };
        let log_dirs = LogDirs {
            env: env.clone(),
            cluster: cluster.clone(),
            shards: shards.clone(),
            moves: Moves::default(),
        };
        let share = Arc::new(share);
        let links = Links::new(
            share.clone(),
            guard.authorizer.as_ref().map(|it| it.super_users.clone()),
        );
        Context {
            links: Arc::new(links),
            env,
            config,
            cluster,
            guard: Arc::new(guard),
            admission,
            shards,
            reader,
            coordinators,
            share,
            log_dirs: Arc::new(log_dirs),
            telemetry,
            stopping,
        }
    }

    /// The current metadata.
    pub fn image(&self) -> Arc<Image> {
        self.cluster.image()
    }
}
