//! Clusters that share a space by mistake, and nodes that share no bucket.

use std::future::{pending, ready};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use env::Env;
use futures_util::future::BoxFuture;
use metadata::bucket::{ADOPT, Head, IndexRef, ObjectId, Spaces};
use metadata::custody::{Custody, Doubt, Note};
use metadata::{ConfigResource, Image, ResourceType};
use ottla_tier::keeper::{Controller, Keeper};
use ottla_tier::key::{Kind, ObjectKey};
use ottla_tier::{Bucket, TierError, sweep};
use protocol::{ConfigRecord, MetadataRecord, PartitionRecord, Str, TopicRecord};
use types::{BrokerId, LeaderEpoch, NextOffset, PartitionIndex, TopicPartition, Uuid};
use world::objects::{self, Access, BucketProfile};
use world::{NodeId, Profile, SimEnv, World};

const SPACE: Uuid = Uuid([1; 16]);
const TIMEOUT: Duration = Duration::from_secs(1);

/// The metadata log of a cluster without topics.
#[derive(Clone)]
struct Log(Arc<Mutex<Image>>);

impl Log {
    fn new() -> Log {
        let spaces = Spaces {
            own: SPACE,
            last_version: 9,
            ..Spaces::default()
        };
        let mut image = Image::new(Uuid([3; 16]));
        image.apply(&spaces.to_record().into()).unwrap();
        image.advance(NextOffset(5), LeaderEpoch(1));
        Log::of(image)
    }

    fn of(image: Image) -> Log {
        Log(Arc::new(Mutex::new(image)))
    }

    fn now(&self) -> Image {
        self.0.lock().unwrap().clone()
    }

    fn restored(&self, adopts: bool) -> Log {
        let (id, space) = (Uuid([4; 16]).into(), Uuid([5; 16]));
        let log = Log::of(ottla_tier::restore::image(&self.now(), id, BrokerId(1), space).unwrap());
        let all_brokers = ConfigResource::new(ResourceType::Broker, Str::new());
        log.set(&all_brokers, ADOPT.into(), Some(adopts.to_string().into()));
        log
    }

    fn set(&self, resource: &ConfigResource, name: Str, value: Option<Str>) {
        let record = ConfigRecord {
            resource_type: ResourceType::Broker.number(),
            resource_name: resource.name.clone(),
            name,
            value,
        };
        self.apply(&record.into());
    }

    fn apply(&self, record: &MetadataRecord) {
        let mut image = self.0.lock().unwrap();
        image.apply(record).unwrap();
        let end = NextOffset(image.position().0.0 + 1);
        image.advance(end, LeaderEpoch(1));
    }

    fn change(&self, change: impl FnOnce(&mut Custody)) {
        let image = self.now();
        let mut custody = image.custody().clone();
        change(&mut custody);
        for record in image.custody_records(&custody) {
            self.apply(&record);
        }
    }

    fn doubts(&self) -> Vec<Doubt> {
        self.now().custody().doubts.values().copied().collect()
    }
}

impl Controller for Log {
    fn image(&self) -> Option<Arc<Image>> {
        Some(Arc::new(self.now()))
    }

    fn changed(&self) -> BoxFuture<'_, ()> {
        Box::pin(pending())
    }

    fn note(&self, note: Note) -> BoxFuture<'_, bool> {
        self.change(|it| it.take(note));
        Box::pin(ready(true))
    }
}

struct Site {
    world: World,
    store: objects::Bucket,
}

impl Site {
    fn new() -> Site {
        let world = World::new(1, Profile::calm());
        let store = objects::Bucket::new(&world, 0, BucketProfile::calm());
        Site { world, store }
    }

    fn start(&mut self, log: &Log) -> NodeId {
        let (log, store) = (log.clone(), self.store.clone());
        let name = format!("node-{}", self.world.nodes().count());
        self.world.start_node(&name, move |env: SimEnv| {
            let bucket = Arc::new(Bucket::new(store.store(&env), env.clock(), TIMEOUT));
            let keeper = Keeper::new(env, bucket, Box::new(log.clone()));
            async move { keeper.run().await }
        })
    }

    fn wait(&mut self, minutes: u64) {
        let time = Duration::from_secs(minutes * 60);
        self.world.run_for(time).unwrap();
    }

    /// Whether a chunk that no metadata name is deleted within half an hour.
    fn sweeps(&mut self) -> bool {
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
        self.store.insert(&chunk.to_string(), Bytes::new());
        self.wait(30);
        !self.store.objects().contains_key(&chunk.to_string())
    }
}

#[test]
fn a_controller_and_its_successor_sweep() {
    let (mut site, log) = (Site::new(), Log::new());
    let first = site.start(&log);
    assert!(site.sweeps());
    site.world.kill(first);
    site.start(&log);
    assert!(site.sweeps());
    assert_eq!(log.doubts(), []);
}

#[test]
fn a_copy_of_the_disks_stops_all_sweeps_until_a_claim() {
    let (mut site, log) = (Site::new(), Log::new());
    let first = site.start(&log);
    site.wait(3);
    let copy = Log::of(log.now());
    site.wait(3);
    let second = site.start(&copy);
    assert!(!site.sweeps());
    assert_eq!(log.doubts(), [Doubt::Shared]);
    assert_eq!(copy.doubts(), [Doubt::Behind]);

    log.change(|it| it.claim(SPACE));
    assert!(!site.sweeps(), "the copy still runs");
    assert_eq!(log.doubts(), [Doubt::Shared]);

    site.world.kill(second);
    site.world.kill(first);
    site.start(&log);
    assert!(!site.sweeps(), "a restart ends no doubt");
    log.change(|it| it.claim(SPACE));
    assert!(site.sweeps());
    assert_eq!(log.doubts(), []);
}

#[test]
fn disks_that_were_rolled_back_sweep_nothing() {
    let (mut site, log) = (Site::new(), Log::new());
    let old = Log::of(log.now());
    let first = site.start(&log);
    site.wait(3);
    site.world.kill(first);
    site.start(&old);
    assert!(!site.sweeps());
    assert_eq!(old.doubts(), [Doubt::Behind]);
}

#[test]
fn a_drill_keeps_the_objects_of_its_origin_until_it_ends() {
    let (mut site, log) = (Site::new(), Log::new());
    site.start(&log);
    site.wait(10);
    let drill = log.restored(false);
    let node = site.start(&drill);
    site.wait(1);
    assert!(!site.sweeps());
    assert_eq!((log.doubts(), drill.doubts()), (vec![], vec![]));
    site.world.kill(node);
    assert!(site.sweeps());
}

#[test]
fn an_origin_that_returns_keeps_the_objects_for_its_heir() {
    let (mut site, log) = (Site::new(), Log::new());
    let origin = site.start(&log);
    site.wait(3);
    site.world.kill(origin);
    site.start(&log.restored(false));
    site.wait(30);
    site.start(&log);
    assert!(!site.sweeps());
}

#[test]
fn a_space_is_adopted_only_when_its_origin_is_silent() {
    let (mut site, log) = (Site::new(), Log::new());
    let origin = site.start(&log);
    site.wait(3);
    let heir = log.restored(true);
    let adopter = site.start(&heir);
    site.wait(30);
    assert_eq!((log.doubts(), heir.doubts()), (vec![], vec![Doubt::InUse]));

    site.world.kill(origin);
    assert!(!site.sweeps(), "only an operator ends the doubt");
    heir.change(Custody::adopt_again);
    assert!(site.sweeps());

    site.start(&log);
    site.wait(3);
    assert_eq!(log.doubts(), [Doubt::Adopted]);
    log.change(|it| it.claim(SPACE));
    site.wait(30);
    assert_eq!(log.doubts(), [Doubt::Adopted], "the heir still runs");
    site.world.kill(adopter);
    log.change(|it| it.claim(SPACE));
    assert!(site.sweeps());
}

#[test]
fn an_outage_does_not_count_as_silence() {
    let (mut site, log) = (Site::new(), Log::new());
    site.start(&log);
    site.wait(3);
    let heir = log.restored(true);
    site.start(&heir);
    site.wait(1);
    site.store.set_access(Access::Outage);
    site.wait(30);
    site.store.set_access(Access::Open);
    site.wait(30);
    assert_eq!((log.doubts(), heir.doubts()), (vec![], vec![Doubt::InUse]));
}

#[test]
fn a_node_notices_that_the_controller_has_another_bucket() {
    let (mut site, log) = (Site::new(), Log::new());
    let node = site.start(&log);
    site.wait(1);
    let env = site.world.env(node);
    let other = objects::Bucket::new(&site.world, 1, BucketProfile::calm());
    let [shared, other] =
        [&site.store, &other].map(|it| Bucket::new(it.store(&env), env.clock(), TIMEOUT));
    let reported = site.world.block_on(node, async move {
        let watch = |bucket| sweep::watch_snapshots(&env, bucket, || Arc::new(log.now()));
        let both = env::race(watch(&shared), watch(&other));
        env::race(both, flow::wait::pause(&env, 4 * 60_000)).await;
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
    let mut image = Log::new().now();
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
    let (mut site, log) = (Site::new(), Log::of(image));
    let node = site.start(&log);
    let env = site.world.env(node);
    let bucket = Arc::new(Bucket::new(site.store.store(&env), env.clock(), TIMEOUT));
    bucket.belongs_to(env.clock().clone(), move || Arc::new(log.now()));
    let put = |site: &mut Site| {
        site.wait(2);
        let bucket = bucket.clone();
        let put = async move { bucket.put(&"new", Bytes::new()).await };
        site.world.block_on(node, put).unwrap()
    };
    assert!(matches!(put(&mut site), Err(TierError::Unconfirmed { .. })));
    assert!(site.store.objects().is_empty());
    let foreign = format!("{}notes.txt", ottla_tier::key::folder_of(SPACE));
    site.store.insert(&foreign, Bytes::new());
    assert!(matches!(put(&mut site), Err(TierError::Unconfirmed { .. })));
    let kind = Kind::Manifest;
    let key = ObjectKey {
        partition,
        id,
        kind,
    };
    site.store.insert(&key.to_string(), Bytes::new());
    assert_eq!(put(&mut site), Ok(()));
    assert!(bucket.meter.readings().broken.is_empty());
}
