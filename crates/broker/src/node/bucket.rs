//! The bucket of a node, and its tasks. None of them delays the start, so a store that is down keeps no
//! node from serving its local topics.

use std::sync::Arc;
use std::time::Duration;

use env::{Env, ObjectStore};
use metadata::Image;
use shard::{Tiers, Uploads};
use tier::{Bucket, Cache, Downloads};

use super::tasks::Tasks;
use crate::config::Roles;
use crate::context::Context;

pub(super) struct BucketTasks {
    pub tiers: Arc<Tiers>,
    downloads: Downloads,
    uploads: Uploads,
}

impl BucketTasks {
    /// `image` has the node's settings.
    pub fn new<E: Env>(env: &E, store: Arc<dyn ObjectStore>, image: &Image) -> BucketTasks {
        let config = &image.broker_config().objects;
        let timeout = Duration::from_millis(config.request_timeout_ms.cast_unsigned());
        let bucket = Arc::new(Bucket::new(store, env.clock(), timeout));
        let bytes_max = usize::try_from(config.cache_bytes).unwrap_or(usize::MAX);
        let (cache, downloads) = Cache::new(bucket, env.clock().clone(), bytes_max);
        let (tiers, uploads) = Tiers::new(cache);
        BucketTasks {
            tiers,
            downloads,
            uploads,
        }
    }

    pub fn start<E: Env>(self, context: &Arc<Context<E>>, tasks: &mut Tasks<E>) {
        let (cluster, bucket) = (context.cluster.clone(), self.tiers.cache.bucket.clone());
        tasks.spawn("bucket-sweeps", async move {
            let image = || {
                let is_active = cluster.controller.quorum.status.borrow().is_active;
                is_active.then(|| cluster.applied.borrow().clone())
            };
            let sweeps = tier::sweep::run(&cluster.env, &bucket, image);
            futures_util::future::join(bucket.probe(&cluster.env), sweeps).await;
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
        let context = context.clone();
        tasks.spawn("bucket-uploads", async move {
            let controller = &context.cluster.controller;
            let ask = |request| async move { controller.ask(request).await.ok() };
            (self.uploads)
                .run(&context.env, &context.shards, &context.reader, ask)
                .await;
        });
    }
}
