//! The cache on a simulated bucket, in which a request takes about 30 ms.

use std::sync::Arc;
use std::time::Duration;

use env::{Clock, Env, race};
use flow::wait::within;
use metadata::bucket::{Head, HeadChange, IndexRef, ObjectId};
use ottla_tier::format::Manifest;
use ottla_tier::inventory::Inventory;
use ottla_tier::{Bucket, Cache, LocalRetention, Part, Retention, TierError};
use types::{NextOffset, Offset, PartitionIndex, TopicPartition, Uuid, Wall};
use world::objects::{self, Access, BucketProfile};
use world::{Profile, SimEnv, World};

use crate::{batch, chunk};

const AT: TopicPartition = TopicPartition {
    topic_id: Uuid([1; 16]),
    partition: PartitionIndex(0),
};
/// Each batch is a block. Real blocks are a thousand times as large, and a chunk has as many.
const BLOCKS: i64 = 32 * 20;
const CACHE_BYTES: usize = 128 * 1_600;

struct Site {
    env: SimEnv,
    store: objects::Bucket,
    cache: Arc<Cache>,
    head: Head,
    manifest: Manifest,
}

impl Site {
    /// Returns the end of the batches.
    async fn read(&self, offset: i64) -> Result<i64, TierError> {
        let (offsets, end) = (Offset(offset)..Offset(BLOCKS), Offset(BLOCKS));
        let read = self.cache.wait(|waiter| {
            let limit = (usize::MAX, true);
            (self.cache).read((AT, &self.head), offsets.clone(), end, limit, waiter)
        });
        let read = read.await?;
        assert_eq!(read.bytes, batch(offset, 1_000));
        Ok(read.end.0)
    }
}

fn run<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(Site) -> F) {
    run_with(BucketProfile::calm(), test);
}

fn run_with<F: Future<Output = ()> + Send + 'static>(
    profile: BucketProfile,
    test: impl FnOnce(Site) -> F,
) {
    let mut world = World::new(1, Profile::calm());
    let store = objects::Bucket::new(&world, 0, profile);
    let mut manifest = Manifest::default();
    for from in (0..BLOCKS).step_by(32) {
        let chunk = chunk(from, &[1_000; 32], 1);
        store.insert(
            &Part::footer(AT, &chunk.extent).key.to_string(),
            chunk.bytes,
        );
        manifest.push(chunk.extent, &chunk.epochs);
    }
    let bytes = manifest.encode();
    let index = IndexRef {
        id: ObjectId::default(),
        bytes: bytes.len() as u32,
        crc: records::crc32c(&bytes),
    };
    store.insert(&Part::manifest(AT, index).key.to_string(), bytes);
    let node = world.start_node("a", |_| std::future::pending());
    let env = world.env(node);
    let bucket = Bucket::new(store.store(&env), env.clock(), Duration::from_secs(1));
    let (cache, downloads) = Cache::new(Arc::new(bucket), env.clock().clone(), CACHE_BYTES);
    let head = Head {
        manifest: Some(index),
        end: NextOffset(BLOCKS),
        ..Head::empty(1)
    };
    let test = test(Site {
        env: env.clone(),
        store,
        cache,
        head,
        manifest,
    });
    let all = async move {
        race(downloads.run(&env, || u64::MAX), test).await;
    };
    world.block_on(node, all).unwrap();
}

#[test]
fn a_scan_reads_ahead_and_downloads_each_block_once() {
    run(async |site: Site| {
        let began = site.env.clock().mono();
        for offset in 0..BLOCKS {
            assert_eq!(site.read(offset).await, Ok(offset + 1));
        }
        // 300 blocks of 1 MiB are more than 300 MB.
        let took = site.env.clock().mono().since(began);
        assert!(BLOCKS as f64 / took.as_secs_f64() > 300.0, "{took:?}");
        let gets = site.cache.bucket.meter.readings().requests[1].count;
        assert_eq!(
            gets as usize,
            BLOCKS as usize + site.manifest.chunks.len() + 1
        );
    });
}

#[test]
fn readers_wait_through_an_outage_in_bounded_memory() {
    run(async |site: Site| {
        for offset in (0..BLOCKS).step_by(32) {
            site.read(offset).await.unwrap();
        }
        site.store.set_access(Access::Outage);
        let mut waiting = 0;
        for offset in 0..BLOCKS {
            let read = within(&site.env, 5, site.read(offset)).await;
            assert!(read.as_ref().is_none_or(Result::is_ok), "{read:?}");
            waiting += i64::from(read.is_none());
            // The indexes have a pool of their own.
            assert!(site.cache.bytes() < CACHE_BYTES + 40_000);
        }
        assert!(waiting > BLOCKS / 2);
        site.store.heal();
        assert_eq!(site.read(BLOCKS - 1).await, Ok(BLOCKS));
    });
}

#[test]
fn a_missing_chunk_is_named_and_not_skipped() {
    run(async |site: Site| {
        let key = Part::footer(AT, &site.manifest.chunks[1]).key.to_string();
        site.store.lose(&key);
        let error = site.read(40).await.unwrap_err();
        assert_eq!(error.to_string(), format!("the object {key} is missing"));
        assert!(site.cache.bucket.meter.readings().broken.contains_key(&key));
        assert_eq!(site.read(64).await, Ok(65));
    });
}

#[test]
fn a_damaged_download_is_never_served() {
    let mut profile = BucketProfile::calm();
    (profile.damaged_read_ppm, profile.short_read_ppm) = (100_000, 100_000);
    run_with(profile, async |site: Site| {
        for offset in 0..BLOCKS {
            while site.read(offset).await.is_err() {
                flow::wait::pause(&site.env, 1_000).await;
            }
        }
        assert!(site.store.strikes()["read-damaged"] > 10);
    });
}

#[test]
fn retention_deletes_nothing_on_an_estimate() {
    run(async |site: Site| {
        let chunks = &site.manifest.chunks;
        let limit = chunks.iter().map(|it| it.bytes).sum();
        let start_with = async |untiered_bytes_min| {
            let retention = Retention {
                ms: None,
                bytes: Some(limit),
                untiered_bytes: limit,
                untiered_bytes_min,
                now: Wall(0),
                local: LocalRetention::default(),
            };
            match site.cache.retain(AT, &site.head, &retention).await {
                Ok(Some(HeadChange::Trim { start, .. })) => start,
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(start_with(chunks[0].bytes - 1).await, Offset(0));
        assert_eq!(start_with(chunks[0].bytes).await, chunks[1].from);
    });
}

#[test]
fn a_head_without_records_can_lose_its_manifest() {
    run(async |site: Site| {
        let key = Part::manifest(AT, site.head.manifest.unwrap()).key;
        assert!(site.store.lose(&key.to_string()));
        let bucket = &site.cache.bucket;
        let lost = Inventory::of(bucket, AT, &site.head).await;
        assert!(matches!(lost, Err(TierError::Broken { .. })), "{lost:?}");
        let emptied = Head {
            start: Offset(BLOCKS),
            ..site.head
        };
        let inventory = Inventory::of(bucket, AT, &emptied).await.unwrap();
        assert_eq!(Vec::from_iter(inventory.keys), [key]);
    });
}
