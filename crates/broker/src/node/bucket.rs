//! The bucket of a node, and its tasks. None of them delays the start, so a store that is down keeps no
//! node from serving its local topics.

use std::sync::Arc;
use std::time::Duration;

use env::{Env, ObjectStore, race, watch};
use flow::wait::{pause, within};
use futures_util::future::BoxFuture;
use metadata::Image;
use metadata::custody::{Doubt, Note};
use shard::{Buffer, Tiers, Uploads};
use tier::keeper::{Controller, Keeper};
use tier::{Bucket, Cache, Downloads};

use super::positions;
use super::tasks::Tasks;
use crate::cluster::ClusterView;
use crate::config::{BrokerConfig, Roles};
use crate::context::Context;

/// A stop gives the last records one in so many parts of its time, and the last metadata a quarter of that.
const STOP_PARTS: i64 = 5;
/// How often it looks whether those uploads can still succeed.
const STOP_CHECK_MS: i64 = 100;
/// A store that has failed for so long holds a stop up no longer.
const STOP_FAILING_MS: i64 = 2_000;

pub(super) struct BucketTasks {
    pub tiers: Arc<Tiers>,
    downloads: Downloads,
    uploads: Uploads,
}

impl BucketTasks {
    /// `image` has the node's settings. Small requests keep their part of `request_bytes_max` while their
    /// batches wait for an upload.
    pub fn new<E: Env>(
        env: &E,
        store: Arc<dyn ObjectStore>,
        image: &Image,
        request_bytes_max: usize,
    ) -> BucketTasks {
        let config = &image.broker_config().objects;
        let timeout = Duration::from_millis(config.request_timeout_ms.cast_unsigned());
        let bucket = Arc::new(Bucket::new(store, env.clock(), timeout));
        let bytes_max = usize::try_from(config.cache_bytes).unwrap_or(usize::MAX);
        let (cache, downloads) = Cache::new(bucket, env.clock().clone(), bytes_max);
        let buffer_bytes = usize::try_from(config.diskless.buffer_bytes).unwrap_or(usize::MAX);
        let (tiers, uploads) =
            Tiers::new(cache, Buffer::new(buffer_bytes.min(request_bytes_max / 4)));
        BucketTasks {
            tiers,
            downloads,
            uploads,
        }
    }

    pub fn start<E: Env>(self, context: &Arc<Context<E>>, tasks: &mut Tasks<E>) -> Arc<Keeper<E>> {
        let (cluster, cache) = (context.cluster.clone(), self.tiers.cache.clone());
        let (env, applied) = (cluster.env.clone(), cluster.applied.clone());
        (cache.bucket).belongs_to(env.clock().clone(), move || applied.borrow().clone());
        let controller = Box::new(ThisController {
            changes: tokio::sync::Mutex::new(cluster.applied.clone()),
            cluster: cluster.clone(),
            logs: context.shards.logs.clone(),
        });
        let keeper = Arc::new(Keeper::new(env, cache.bucket.clone(), controller));
        let (running, node) = (keeper.clone(), context.config.node_id);
        tasks.spawn("bucket-sweeps", async move {
            let (env, image) = (&cluster.env, || cluster.applied.borrow().clone());
            let watch = tier::sweep::watch_snapshots(env, &cache.bucket, image);
            let alarms: BoxFuture<'_, ()> = Box::pin(tier::alarms::review(env, &cache, image));
            let patrol: BoxFuture<'_, ()> = Box::pin(tier::patrol::run(env, &cache, node, image));
            let probe = cache.bucket.probe(env);
            futures_util::future::join5(probe, watch, alarms, patrol, running.run()).await;
        });
        if context.config.cluster.roles == Roles::Controller {
            return keeper;
        }
        let cluster = context.cluster.clone();
        tasks.spawn("bucket-downloads", async move {
            let rate = || {
                cluster
                    .image()
                    .broker_config()
                    .objects
                    .download_bytes_per_second
            };
            (self.downloads)
                .run(&cluster.env, || rate().cast_unsigned())
                .await;
        });
        tasks.spawn(
            "bucket-offsets",
            positions::upload_often(context.clone(), self.tiers.clone()),
        );
        let (node, tiers) = (context.clone(), self.tiers.clone());
        tasks.spawn("bucket-buffer", async move {
            shard::upload_buffer(&node.env, &node.shards, &tiers).await;
        });
        let context = context.clone();
        tasks.spawn("bucket-uploads", async move {
            let controller = &context.cluster.controller;
            let ask = |request| async move { controller.ask(request).await.ok() };
            (self.uploads)
                .run(
                    &context.env,
                    &context.shards,
                    &context.reader,
                    context.config.limits.decompressed_bytes_max,
                    ask,
                )
                .await;
        });
        keeper
    }
}

/// A folder can vanish without an error, so it gets a guard.
pub(super) fn guarded(
    store: Arc<dyn ObjectStore>,
    config: &BrokerConfig,
    applied: watch::Receiver<Arc<Image>>,
) -> Arc<dyn ObjectStore> {
    let url = config.static_configs.get("ottla.objects.url");
    match url.is_some_and(|it| it.trim().starts_with("file://")) {
        true => Arc::new(tier::Mounted::new(store, move || applied.borrow().clone())),
        false => store,
    }
}

struct ThisController<E: Env> {
    logs: storage::Logs<E::Disk>,
    cluster: Arc<ClusterView<E>>,
    changes: tokio::sync::Mutex<watch::Receiver<Arc<Image>>>,
}

impl<E: Env> Controller for ThisController<E> {
    fn clock_lead_ms(&self, limit_ms: i64) -> i64 {
        (self.logs.clock_jumps()).lead_ms(self.cluster.env.clock(), limit_ms)
    }

    fn image(&self) -> Option<Arc<Image>> {
        let is_active = self.cluster.controller.quorum.status.borrow().is_active;
        is_active.then(|| self.cluster.applied.borrow().clone())
    }

    fn changed(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            if self.changes.lock().await.changed().await.is_err() {
                // The node stops.
                std::future::pending::<()>().await;
            }
        })
    }

    fn note(&self, note: Note) -> BoxFuture<'_, bool> {
        Box::pin(async move { self.cluster.controller.quorum.decide(note).await.is_ok() })
    }
}

/// Before a clean stop, uploads the records that wait, and then the metadata that name them. It does not wait
/// for a store that keeps failing, or for a controller.
pub(super) async fn upload_last<E: Env>(
    context: &Context<E>,
    keeper: &Keeper<E>,
    patience_ms: i64,
) {
    let (env, limit_ms) = (&context.env, patience_ms / STOP_PARTS);
    let Some(tiers) =
        (context.shards.tiers.as_ref()).filter(|_| context.image().spaces().is_some())
    else {
        return;
    };
    let is_hopeless = async || {
        let has_controller = || {
            context
                .cluster
                .controller
                .quorum
                .status
                .borrow()
                .leader
                .is_some()
        };
        let mut failing_ms = 0;
        while has_controller()
            && failing_ms < STOP_FAILING_MS
            && context.image().doubt() != Some(Doubt::Adopted)
        {
            pause(env, STOP_CHECK_MS).await;
            failing_ms = match tiers.cache.bucket.meter.is_failing() {
                true => failing_ms + STOP_CHECK_MS,
                false => 0,
            };
        }
    };
    if context.config.cluster.roles != Roles::Controller {
        let positions = Box::pin(positions::upload(context, &tiers.cache.bucket));
        let flush = futures_util::future::join(tiers.flush(), positions);
        let flushed = within(env, limit_ms, race(is_hopeless(), flush)).await;
        let lag_bytes = tiers.status().lag_bytes;
        if !matches!(flushed, Some(env::Either::Second(_))) && lag_bytes > 0 {
            tracing::warn!(
                event = "upload_unfinished",
                lag_bytes,
                "this node stops with records that the bucket lacks; they are on the disks"
            );
        }
    }
    within(
        env,
        limit_ms / 4,
        race(is_hopeless(), keeper.upload_metadata()),
    )
    .await;
}
