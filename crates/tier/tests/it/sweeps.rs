//! Clusters that share a space by mistake, and nodes that share no bucket.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::{Env, race};
use flow::wait::pause;
use metadata::Image;
use metadata::bucket::{Head, IndexRef, ObjectId, Spaces};
use ottla_tier::key::{Kind, ObjectKey};
use ottla_tier::{Bucket, TierError, sweep};
use protocol::{PartitionRecord, TopicRecord};
use types::{LeaderEpoch, NextOffset, PartitionIndex, TopicPartition, Uuid};
use world::objects::{self, BucketProfile};
use world::{Profile, World};

const MINUTE_MS: i64 = 60_000;
const SPACE: Uuid = Uuid([1; 16]);

fn image(end: i64) -> Arc<Image> {
    let spaces = Spaces {
        own: SPACE,
        last_version: 9,
        ..Spaces::default()
    };
    let mut image = Image::new(Uuid([3; 16]));
    image.apply(&spaces.to_record().into()).unwrap();
    image.advance(NextOffset(end), LeaderEpoch(1));
    Arc::new(image)
}

/// Runs a controller for each pair: the end of its metadata log, and the minutes until it stops. None of
/// them has a topic. Returns whether a chunk is left.
fn keeps_chunk(controllers: &[(i64, i64)]) -> bool {
    let mut world = World::new(1, Profile::calm());
    let store = objects::Bucket::new(&world, 0, BucketProfile::calm());
    let chunk = ObjectKey {
        partition: TopicPartition {
            topic_id: Uuid([2; 16]),
            partition: PartitionIndex(0),
        },
        id: ObjectId {
            space: SPACE,
            ..ObjectId::default()
        },
        kind: Kind::Chunk,
    };
    store.insert(&chunk.to_string(), Bytes::new());
    for (number, (end, minutes)) in controllers.iter().copied().enumerate() {
        let (image, store) = (image(end), store.clone());
        world.start_node(&format!("node-{number}"), move |env: world::SimEnv| {
            let bucket = Bucket::new(store.store(&env), env.clock(), Duration::from_secs(1));
            let image = image.clone();
            async move {
                let sweeps = sweep::run(&env, &bucket, || Some(image.clone()));
                race(sweeps, pause(&env, minutes * MINUTE_MS)).await;
                std::future::pending::<()>().await;
            }
        });
    }
    world.run_for(Duration::from_secs(45 * 60)).unwrap();
    store.objects().contains_key(&chunk.to_string())
}

#[test]
fn only_the_newest_and_only_history_of_a_space_sweeps() {
    assert!(!keeps_chunk(&[(5, 60)]), "one controller");
    assert!(!keeps_chunk(&[(5, 2), (7, 60)]), "its successor");
    assert!(keeps_chunk(&[(5, 60), (7, 60)]), "a copy runs beside it");
    assert!(
        keeps_chunk(&[(7, 2), (5, 60)]),
        "the disks were rolled back"
    );
}

#[test]
fn a_node_notices_that_the_controller_has_another_bucket() {
    let mut world = World::new(1, Profile::calm());
    let node = world.start_node("a", |_| std::future::pending());
    let env = world.env(node);
    let [shared, other] = [0, 1].map(|id| {
        let store = objects::Bucket::new(&world, id, BucketProfile::calm()).store(&env);
        Bucket::new(store, env.clock(), Duration::from_secs(1))
    });
    let reported = world.block_on(node, async move {
        let watch = |bucket| sweep::watch_snapshots(&env, bucket, || image(5));
        let controller = sweep::run(&env, &shared, || Some(image(5)));
        let all = race(controller, race(watch(&shared), watch(&other)));
        race(all, pause(&env, 4 * MINUTE_MS)).await;
        [&shared, &other].map(|it| it.meter.readings().broken.len())
    });
    assert_eq!(reported.unwrap(), [0, 1]);
}

#[test]
fn nothing_is_uploaded_to_a_bucket_without_the_clusters_objects() {
    let (topic_id, partition) = (Uuid([2; 16]), PartitionIndex(0));
    let partition = TopicPartition {
        topic_id,
        partition,
    };
    let id = ObjectId {
        space: SPACE,
        ..ObjectId::default()
    };
    let manifest = Some(IndexRef {
        id,
        bytes: 1,
        crc: 0,
    });
    let mut image = Image::clone(&image(5));
    for record in [
        TopicRecord {
            name: "t".into(),
            topic_id,
        }
        .into(),
        PartitionRecord {
            topic_id,
            partition_id: 0,
            replicas: vec![1],
            isr: vec![1],
            leader: 1,
            leader_epoch: 0,
            partition_epoch: 0,
            ..Default::default()
        }
        .into(),
        Head {
            manifest,
            ..Head::empty(1)
        }
        .to_record(partition)
        .into(),
    ] {
        image.apply(&record).unwrap();
    }
    let image = Arc::new(image);

    let mut world = World::new(1, Profile::calm());
    let node = world.start_node("a", |_| std::future::pending());
    let env = world.env(node);
    let store = objects::Bucket::new(&world, 0, BucketProfile::calm());
    let bucket = Arc::new(Bucket::new(
        store.store(&env),
        env.clock(),
        Duration::from_secs(1),
    ));
    bucket.belongs_to(move || image.clone());
    let mut put = || {
        let bucket = bucket.clone();
        world
            .block_on(node, async move { bucket.put(&"new", Bytes::new()).await })
            .unwrap()
    };
    assert!(matches!(put(), Err(TierError::Broken { .. })));
    assert!(store.objects().is_empty());
    let kind = Kind::Manifest;
    store.insert(
        &ObjectKey {
            partition,
            id,
            kind,
        }
        .to_string(),
        Bytes::new(),
    );
    assert_eq!(put(), Ok(()));
    assert!(bucket.meter.readings().broken.is_empty());
}
