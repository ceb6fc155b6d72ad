//! Sweeps of clusters that share a space, because one runs on a copy of the other's disks.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::{Env, race};
use flow::wait::pause;
use metadata::Image;
use metadata::bucket::{ObjectId, Spaces};
use ottla_tier::key::{Kind, ObjectKey};
use ottla_tier::{Bucket, sweep};
use types::{LeaderEpoch, NextOffset, PartitionIndex, TopicPartition, Uuid};
use world::objects::{self, BucketProfile};
use world::{Profile, World};

const MINUTE_MS: i64 = 60_000;

/// Runs a controller for each pair: the end of its metadata log, and the minutes until it stops. None of
/// them has a topic. Returns whether a chunk is left.
fn keeps_chunk(controllers: &[(i64, i64)]) -> bool {
    let mut world = World::new(1, Profile::calm());
    let store = objects::Bucket::new(&world, 0, BucketProfile::calm());
    let spaces = Spaces {
        own: Uuid([1; 16]),
        last_version: 9,
        ..Spaces::default()
    };
    let chunk = ObjectKey {
        partition: TopicPartition {
            topic_id: Uuid([2; 16]),
            partition: PartitionIndex(0),
        },
        id: ObjectId {
            space: spaces.own,
            ..ObjectId::default()
        },
        kind: Kind::Chunk,
    };
    store.insert(&chunk.to_string(), Bytes::new());
    for (number, (end, minutes)) in controllers.iter().copied().enumerate() {
        let mut image = Image::new(Uuid([3; 16]).into());
        image.apply(&spaces.to_record().into()).unwrap();
        image.advance(NextOffset(end), LeaderEpoch(1));
        let (image, store) = (Arc::new(image), store.clone());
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
