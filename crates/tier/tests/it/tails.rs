//! What a restore makes of receipts, and of the uploads that have none.

use std::time::Duration;

use bytes::Bytes;
use env::Env;
use metadata::Image;
use metadata::bucket::{Head, ObjectId, Spaces};
use ottla_tier::format::offsets::{self, Positions};
use ottla_tier::format::trailer::{Entry, Receipt, Run, Trailer};
use ottla_tier::key::{self, ObjectKey, OffsetsKey, SnapshotKey};
use ottla_tier::restore::logs::{GAP, Item, Logs};
use ottla_tier::restore::tails::Reach;
use ottla_tier::shared::SharedObject;
use ottla_tier::{Bucket, TierError};
use protocol::{PartitionRecord, TopicRecord};
use records::control::end_transaction_batch;
use records::pointer::Pointer;
use records::{
    Batch, BatchBuilder, Codec, EndTransactionMarker, ProducePolicy, TransactionResult, layout,
};
use types::{
    BrokerId, LeaderEpoch, NextOffset, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence,
    TimestampMs, TopicPartition, Uuid, Wall,
};
use world::objects::{self, BucketProfile};
use world::{Profile, SimEnv, World};

const SPACE: Uuid = Uuid([1; 16]);
const AT: TopicPartition = TopicPartition {
    topic_id: Uuid([2; 16]),
    partition: PartitionIndex(0),
};
const SNAPSHOT: SnapshotKey = SnapshotKey {
    space: SPACE,
    end: NextOffset(5),
    written_at: Wall(0),
    nonce: 7,
};

fn record(mut builder: BatchBuilder, value: &str) -> Bytes {
    builder.append(TimestampMs(1), None, Some(value.as_bytes()), &[]);
    builder.build()
}

fn plain(value: &str) -> Bytes {
    record(BatchBuilder::new(Codec::None), value)
}

fn of_producer(id: i64, sequence: i32) -> BatchBuilder {
    BatchBuilder::new(Codec::None).producer(ProducerId(id), ProducerEpoch(0), Sequence(sequence))
}

fn commit(id: i64) -> Bytes {
    let marker = EndTransactionMarker {
        result: TransactionResult::Commit,
        coordinator_epoch: 0,
    };
    end_transaction_batch(ProducerId(id), ProducerEpoch(0), marker, TimestampMs(1))
}

/// One diskless partition, and the process that leads it.
struct Site {
    world: World,
    store: objects::Bucket,
    objects: u64,
    /// That of the next objects.
    trailer: Trailer,
    epoch: i32,
}

impl Site {
    fn new() -> Site {
        let world = World::new(1, Profile::calm());
        Site {
            store: objects::Bucket::new(&world, 0, BucketProfile::calm()),
            world,
            objects: 0,
            trailer: Trailer {
                heartbeat: Some((SNAPSHOT.nonce, SNAPSHOT.end)),
                ..Trailer::default()
            },
            epoch: 0,
        }
    }

    fn next_id(&mut self) -> ObjectId {
        self.objects += 1;
        ObjectId {
            space: SPACE,
            stamp: 1,
            // Keys do not tell the order.
            nonce: u64::MAX - self.objects,
        }
    }

    /// Returns the pointers.
    fn upload<const N: usize>(&mut self, batches: [Bytes; N]) -> [Bytes; N] {
        let policy = ProducePolicy::new(Wall(1));
        let batches = batches.map(|it| records::validate(it, &policy).unwrap());
        let id = self.next_id();
        self.trailer.number += 1;
        let run = Run {
            partition: AT,
            topic: "t".into(),
            leader_epoch: LeaderEpoch(self.epoch),
            bytes: batches.iter().map(|it| it.bytes.len() as u32).sum(),
        };
        let trailer = Trailer {
            runs: vec![run],
            ..self.trailer.clone()
        };
        let object = SharedObject::new(id, &batches.each_ref().map(|it| (AT, it)), &trailer);
        (self.store).insert(&ObjectKey::shared(id).to_string(), object.bytes.clone());
        std::array::from_fn(|index| {
            let (header, location) = (batches[index].header, object.locations[index]);
            Pointer { header, location }.encode()
        })
    }

    /// The log has these batches from `from` on, and no more. Returns the key.
    fn receipt(&mut self, from: i64, logged: &[&Bytes]) -> String {
        let mut batches = Vec::new();
        for (offset, batch) in (from..).zip(logged) {
            let mut batch = batch.to_vec();
            layout::set_base_offset(&mut batch, Offset(offset));
            layout::set_leader_epoch(&mut batch, LeaderEpoch(self.epoch));
            batches.extend(batch);
        }
        let entry = Entry {
            partition: AT,
            leader_epoch: Some(LeaderEpoch(self.epoch)),
            log_end: NextOffset(from + logged.len() as i64),
            is_decided: true,
            head: Some(head()),
            start: Offset(0),
            from: Offset(from),
            batches: batches.into(),
        };
        let trailer = Trailer {
            receipt: Receipt {
                passed: self.trailer.number,
                entries: vec![entry],
            },
            ..self.trailer.clone()
        };
        let bytes = Bytes::from(trailer.encode());
        assert_eq!(Trailer::decode(&bytes), Some(trailer));
        assert!((0..bytes.len()).all(|cut| Trailer::decode(&bytes.slice(..cut)).is_none()));
        let key = ObjectKey::shared(self.next_id()).to_string();
        self.store.insert(&key, bytes);
        key
    }

    /// The log with its offsets, then what goes to a file, and the first new offset after the gap.
    fn restore(mut self) -> (String, String, i64) {
        let node = (self.world).start_node("restore", |_: SimEnv| std::future::pending::<()>());
        let env = self.world.env(node);
        let bucket = Bucket::new(self.store.store(&env), env.clock(), Duration::from_secs(1));
        let restore = async move {
            let (mut image, mut log, mut file, mut next) = (image(), Vec::new(), Vec::new(), 0);
            let mut logs = Logs::find(&bucket, SNAPSHOT, &mut image, Reach::Newest).await?;
            let registration = image.topic("t").unwrap().partition(0).unwrap();
            let take = |item| {
                match item {
                    Item::Start(..) => {}
                    Item::Batch(batch) => {
                        let offset = batch.header().base_offset.0;
                        assert!(offset == next || offset > GAP, "{offset} after {log:?}");
                        log.extend(value(&batch).map(|it| format!("{offset}:{it}")));
                        next = batch.header().next_offset().0;
                    }
                    Item::Unproven(it) => file.extend(value(&it.batch)),
                    Item::Lost(offsets, _) => log.push(format!("{}:lost", offsets.start)),
                }
                Ok::<_, TierError>(())
            };
            logs.read(AT, registration, take).await?;
            let undecided = logs.read_undecided(|_, it| {
                file.extend(value(&it.batch));
                Ok::<_, TierError>(())
            });
            undecided.await?;
            Ok::<_, TierError>((log.join(" "), file.join(" "), next))
        };
        self.world.block_on(node, restore).unwrap().unwrap()
    }

    fn expect(self, log: &str, file: &str, end: i64) {
        assert_eq!(self.restore(), (log.to_owned(), file.to_owned(), end + GAP));
    }
}

fn value(batch: &Batch) -> Option<String> {
    let record = batch.records(1 << 10).unwrap().next()?.unwrap();
    let is_data = !batch.header().attributes.is_control();
    is_data.then(|| String::from_utf8(record.value.unwrap().to_vec()).unwrap())
}

fn head() -> Head {
    Head::empty(1).switched(true, 1).unwrap()
}

fn image() -> Image {
    let (mut image, topic_id) = (Image::new(Uuid([3; 16])), AT.topic_id);
    let spaces = Spaces {
        own: SPACE,
        ..Spaces::default()
    };
    let partition = PartitionRecord {
        topic_id,
        partition_id: 0,
        replicas: vec![1],
        isr: vec![1],
        leader: 1,
        leader_epoch: 9,
        partition_epoch: 9,
        ..PartitionRecord::default()
    };
    let name = "t".into();
    for record in [
        spaces.to_record().into(),
        TopicRecord { name, topic_id }.into(),
        partition.into(),
        head().to_record(AT).into(),
    ] {
        image.apply(&record).unwrap();
    }
    image
}

#[test]
fn receipts_give_the_order_and_leave_out_retries_and_refused_batches() {
    let mut site = Site::new();
    let first = record(of_producer(1, 0), "a");
    let [a, _] = site.upload([first.clone(), plain("refused")]);
    let [_, b] = site.upload([first, plain("b")]);
    site.receipt(0, &[&a, &plain("fallback"), &b]);
    site.expect("0:a 1:fallback 2:b", "", 3);
}

#[test]
fn uploads_without_a_receipt_go_to_the_file_once_and_in_order() {
    let mut site = Site::new();
    let [first, second] = [(0, "a"), (1, "b")].map(|it| record(of_producer(1, it.0), it.1));
    let [a] = site.upload([first.clone()]);
    site.receipt(0, &[&a]);
    site.upload([first, second.clone()]);
    site.upload([second, plain("c")]);
    site.expect("0:a", "b c", 1);
}

#[test]
fn a_transaction_without_a_marker_goes_to_the_file() {
    let mut site = Site::new();
    let write = |id, sequence, value| record(of_producer(id, sequence).transactional(true), value);
    let [a, b, c, d] = site.upload([
        write(1, 0, "a"),
        write(2, 0, "b"),
        write(1, 1, "c"),
        plain("d"),
    ]);
    site.receipt(0, &[&a, &b, &commit(1), &c, &d]);
    site.expect("0:a 4:d", "b c", 5);
}

#[test]
fn a_lost_receipt_ends_the_log_and_loses_no_record() {
    let mut site = Site::new();
    let mut keys = Vec::new();
    for (offset, value) in (0..).zip(["a", "b", "c"]) {
        let [pointer] = site.upload([plain(value)]);
        keys.push(site.receipt(offset, &[&pointer]));
    }
    site.receipt(3, &[&plain("fallback")]);
    assert!(site.store.lose(&keys[1]));
    site.expect("0:a", "fallback b c", 1);
}

#[test]
fn a_damaged_object_costs_only_its_own_records() {
    let mut site = Site::new();
    let [a] = site.upload([plain("a")]);
    let key = site.store.objects().into_keys().next().unwrap();
    let [b] = site.upload([plain("b")]);
    site.receipt(0, &[&a, &b]);
    site.store.insert(&key, Bytes::from_static(b"damaged"));
    site.expect("0:lost 1:b", "", 2);
}

#[test]
fn a_new_leader_proves_what_the_old_one_has_uploaded() {
    let mut site = Site::new();
    let [a, b, _] = site.upload([plain("a"), plain("b"), plain("c")]);
    (site.trailer.writer, site.epoch) = (1, 1);
    site.receipt(0, &[&a, &b]);
    site.expect("0:a 1:b", "c", 2);
}

#[test]
fn the_log_after_an_unclean_election_wins() {
    let mut site = Site::new();
    let [a, b, c] = site.upload([plain("a"), plain("b"), plain("c")]);
    site.receipt(0, &[&a, &b, &c]);
    (site.trailer.writer, site.epoch) = (1, 1);
    let [d] = site.upload([plain("d")]);
    site.receipt(1, &[&d]);
    let (log, ..) = site.restore();
    assert_eq!(log, "0:a 1:d");
}

#[test]
fn the_receipts_of_a_copy_of_the_disks_prove_nothing() {
    let mut site = Site::new();
    let [a] = site.upload([plain("a")]);
    site.receipt(0, &[&a]);
    (site.trailer.writer, site.epoch) = (1, 1);
    site.trailer.heartbeat = Some((SNAPSHOT.nonce + 1, NextOffset(3)));
    let [b] = site.upload([plain("b")]);
    site.receipt(0, &[&b]);
    site.expect("0:a", "b", 1);
}

#[test]
fn probes_and_foreign_keys_are_no_records_but_old_objects_are() {
    let mut site = Site::new();
    let [probe, old] = [(); 2].map(|()| ObjectKey::shared(site.next_id()).to_string());
    site.store.insert(&probe, probe.clone().into());
    site.store.insert(&old, plain("old"));
    for name in ["notes.txt", "1-1.batches", "/", "../x.batches"] {
        (site.store).insert(
            &format!("{}{name}", key::shared_of(SPACE)),
            plain("foreign"),
        );
    }
    site.expect("", "old", 0);
}

#[test]
fn the_gap_follows_the_highest_end_that_a_node_has_reported() {
    let site = Site::new();
    let key = OffsetsKey {
        space: SPACE,
        valid_from: Wall(0),
        node: BrokerId(1),
        nonce: 0,
    };
    let positions = Positions {
        ends: vec![(AT, NextOffset(5 * GAP))],
        ..Positions::default()
    };
    (site.store).insert(&key.to_string(), offsets::encode(&positions));
    site.expect("", "", 5 * GAP);
}
