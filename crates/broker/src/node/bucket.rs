//! The bucket of a node, and its tasks. None of them delays the start, so a store that is down keeps no
//! node from serving its local topics.

use std::sync::Arc;
use std::time::Duration;

use env::{Clock, Entropy, Env, ObjectStore};
use flow::wait::pause;
use metadata::Image;
use rand_core::Rng;
use shard::{Buffer, Tiers, Uploads};
use tier::format::offsets::{self, GroupOffset};
use tier::key::OffsetsKey;
use tier::{Bucket, Cache, Downloads};
use types::Wall;

use super::tasks::Tasks;
use crate::config::Roles;
use crate::context::Context;

/// The shortest time between two uploads of offsets.
const OFFSETS_MS_MIN: i64 = 500;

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

    pub fn start<E: Env>(self, context: &Arc<Context<E>>, tasks: &mut Tasks<E>) {
        let (cluster, bucket) = (context.cluster.clone(), self.tiers.cache.bucket.clone());
        let applied = cluster.applied.clone();
        bucket.belongs_to(move || applied.borrow().clone());
        tasks.spawn("bucket-sweeps", async move {
            let image = || {
                let is_active = cluster.controller.quorum.status.borrow().is_active;
                is_active.then(|| cluster.applied.borrow().clone())
            };
            let sweeps = tier::sweep::run(&cluster.env, &bucket, image);
            let watch = tier::sweep::watch_snapshots(&cluster.env, &bucket, || {
                cluster.applied.borrow().clone()
            });
            futures_util::future::join3(bucket.probe(&cluster.env), watch, sweeps).await;
        });
        if context.config.cluster.roles == Roles::Controller {
            return;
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
            upload_offsets(context.clone(), self.tiers.cache.bucket.clone()),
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
    }
}

/// Uploads the offsets that this node's groups have committed for tiered topics, for a restore.
async fn upload_offsets<E: Env>(context: Arc<Context<E>>, bucket: Arc<Bucket>) {
    let (env, mut random) = (&context.env, context.env.entropy().stream("offsets", 0));
    loop {
        let interval_ms = context.image().broker_config().objects.snapshot_interval_ms;
        pause(env, interval_ms.max(OFFSETS_MS_MIN)).await;
        let Some(space) = context.image().spaces().map(|it| it.own) else {
            continue;
        };
        let samples = crate::monitor::groups(&context).await;
        let (image, mut all) = (context.image(), Vec::new());
        for group in samples.into_iter().flatten().flat_map(|it| it.groups) {
            for (topic, partitions) in group.offsets {
                let Some(topic) = image.topic(&topic).filter(|it| it.config.tiering.is_some())
                else {
                    continue;
                };
                all.extend(partitions.into_iter().map(|(index, offset)| GroupOffset {
                    group: group.group_id.clone(),
                    partition: topic.id_of(index),
                    offset,
                }));
            }
        }
        let upload_ms = tier::offsets::upload_ms(&image.broker_config().objects);
        drop(image);
        let key = OffsetsKey {
            space,
            valid_from: Wall(env.clock().wall().0.saturating_add(upload_ms)),
            node: context.config.node_id,
            nonce: random.next_u64(),
        };
        if !all.is_empty() {
            // The meter shows a failure, and the next upload replaces this one.
            let _ = bucket.put(&key, offsets::encode(&all)).await;
        }
    }
}
