//! Producers wait for the followers of their partition. Other work of those brokers must not delay them.

use protocol::{DescribeLogDirsRequest, FetchRequest, ProduceRequest, Str};
use types::ErrorCode;

use crate::answers::{fetch, produce};
use crate::cluster::Cluster;

impl Cluster {
    /// The sorted milliseconds of so many small records, with a pause after each.
    fn times_to_produce(&mut self, topic: &Str, records: usize, pause_ms: u64) -> Vec<u64> {
        self.times_of(&produce(topic, 1), records, pause_ms)
    }

    fn times_of(&mut self, request: &ProduceRequest, records: usize, pause_ms: u64) -> Vec<u64> {
        let one = |_| {
            let began = self.now_ms();
            let answer = self.ask(1, request.clone(), 12);
            assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
            let took = self.now_ms() - began;
            self.wait(pause_ms);
            took
        };
        let mut times = Vec::from_iter((0..records).map(one));
        times.sort_unstable();
        times
    }
}

#[test]
pub fn a_follower_goes_on_while_its_log_start_moves() {
    // If all records are deleted, each answer has the leader's producers.
    for log_start in [1, 2] {
        let mut cluster = Cluster::new(&[]);
        let topic = cluster.create("orders", &[1, 2]);
        assert_eq!(cluster.produce_in_sequence(1, &topic, 0, 2), Ok(0));
        cluster.descriptors[2].stick(true);
        let deleted = cluster.try_delete_records(1, &topic, log_start);
        assert_eq!(deleted, ErrorCode::REQUEST_TIMED_OUT);
        let before = cluster.world.polls();
        cluster.wait(1_000);
        let polls = cluster.world.polls() - before;
        assert!(polls < 1_000, "{polls} polls in a second without records");
        assert!(cluster.times_to_produce(&topic, 1, 0)[0] < 100);
    }
}

#[test]
pub fn logs_take_turns_to_delete_their_segments() {
    let mut cluster = Cluster::new(&[("log.retention.check.interval.ms", "20000")]);
    for number in 0..10 {
        let topic = cluster.create(&format!("old-{number}"), &[1, 2]);
        // The timestamp of the record is of 1970.
        cluster.fill(&topic, 1);
    }
    let first_segments = |cluster: &Cluster| {
        let files = cluster.world.files(cluster.nodes[1]).into_keys();
        files
            .filter(|it| it.contains("old-") && it.ends_with("00000.log"))
            .count()
    };
    while first_segments(&cluster) == 10 && cluster.now_ms() < 100_000 {
        cluster.wait(10);
    }
    cluster.wait(60);
    let left = first_segments(&cluster);
    assert!((4..10).contains(&left), "{left} are left");
    cluster.wait(1_000);
    assert_eq!(first_segments(&cluster), 0);
}

#[test]
pub fn a_partition_that_waits_for_its_disk_delays_no_other() {
    let mut cluster = Cluster::new(&[]);
    let [slow, other] = ["slow", "other"].map(|name| cluster.create(name, &[1, 2]));
    cluster.fill(&other, 1);
    // The first record of a log needs a new file.
    cluster.descriptors[2].stick(true);
    let first = ProduceRequest {
        acks: 1,
        ..produce(&slow, 1)
    };
    cluster.ask(1, first, 12);
    let median = cluster.times_to_produce(&other, 21, 10)[10];
    assert!(median < 5, "{median} ms");
}

#[test]
pub fn partitions_that_catch_up_leave_room_for_those_in_sync() {
    let mut cluster = Cluster::new(&[
        ("replica.fetch.max.bytes", "10100"),
        ("replica.fetch.response.max.bytes", "20140"),
    ]);
    let in_sync = cluster.create("orders", &[1, 2]);
    let large = Vec::from_iter((0..30).map(|it| cluster.create(&format!("large-{it}"), &[1])));
    large.iter().for_each(|topic| cluster.fill(topic, 30));
    cluster
        .world
        .slow_disk(cluster.nodes[2], 20, 60_000_000_000);
    large.iter().for_each(|it| cluster.reassign(it, &[1, 2]));
    cluster.wait(200);
    let median = cluster.times_to_produce(&in_sync, 11, 10)[5];
    assert_eq!(cluster.leader_and_isr(&large[29]), (1, vec![1]));
    assert!(median < 40, "{median} ms");
}

#[test]
pub fn a_follower_asks_for_little_until_it_has_seen_large_batches() {
    let mut cluster = Cluster::new(&[("replica.fetch.max.bytes", "10000000")]);
    let topic = cluster.create("orders", &[1]);
    for _ in 0..30 {
        cluster.ask(1, produce(&topic, 100_000), 12);
    }
    // The batches of other partitions say nothing about this one. Some of them share its shard.
    for number in 0..4 {
        let other = cluster.create(&format!("other-{number}"), &[1, 2]);
        cluster.times_of(&produce(&other, 500_000), 3, 0);
    }
    (cluster.world).slow_disk(cluster.nodes[2], 20, 60_000_000_000);
    cluster.reassign(&topic, &[1, 2]);
    let mut copied = vec![0];
    while copied.last() < Some(&30) && cluster.now_ms() < 60_000 {
        let request = DescribeLogDirsRequest { topics: None };
        let dir = cluster.ask(2, request, 4).results.remove(0);
        let logs = dir.topics.iter().filter(|it| it.name == topic);
        copied.extend(logs.map(|it| it.partitions[0].partition_size / 100_000));
        copied.dedup();
    }
    // A sample can miss a step.
    assert!(copied[1] <= 4 && copied.len() <= 6, "{copied:?}");
    assert_eq!(copied.last(), Some(&30));
}

/// The fetch is that of a follower whose window has closed. Its first partition is catching up.
#[test]
pub fn a_large_batch_that_producers_wait_for_passes_a_small_window() {
    let mut cluster = Cluster::new(&[]);
    let mut topics = vec![cluster.create("moved", &[1])];
    cluster.fill(&topics[0], 1);
    for (number, bytes) in [100, 900_000, 900_000, 900_000].into_iter().enumerate() {
        let topic = cluster.create(&format!("in-sync-{number}"), &[1, 2]);
        cluster.ask(1, produce(&topic, bytes), 12);
        topics.push(topic);
    }
    cluster.descriptors[2].stick(true);
    cluster.reassign(&topics[0], &[1, 2]);
    cluster.wait(100);
    let request = FetchRequest {
        replica_id: 2,
        topics: topics
            .iter()
            .flat_map(|it| fetch(it, 1 << 20).topics)
            .collect(),
        ..fetch(&topics[0], 10)
    };
    let answer = cluster.ask(1, request, 12);
    let records = answer
        .responses
        .iter()
        .flat_map(|it| &it.partitions[0].records);
    let mut kb = Vec::from_iter(records.map(|it| it.len().div_ceil(1_000)));
    kb[2..].sort_unstable();
    // A quarter of `replica.fetch.response.max.bytes` has room for two.
    assert_eq!(kb, [11, 0, 0, 901, 901]);
}

/// Even a calm world delays one message in ten thousand for long. So one of four schedules is enough.
#[test]
pub fn producers_do_not_wait_for_the_throttle_of_a_replica_that_joins() {
    let slowest_ms = |side: &str, schedule: u64| {
        let mut cluster = Cluster::new(&[("replica.fetch.max.bytes", "41000")]);
        cluster.wait(700 * schedule);
        let [large, small] = ["large", "small"].map(|name| cluster.create(name, &[1]));
        for _ in 0..30 {
            cluster.ask(1, produce(&large, 40_000), 12);
        }
        let key = format!("{side}.replication.throttled");
        cluster.set(None, &format!("{key}.rate"), "100000");
        cluster.fill(&small, 1);
        for topic in [&large, &small] {
            cluster.set(Some(topic), &format!("{key}.replicas"), "*");
        }
        cluster.reassign(&large, &[1, 2]);
        cluster.wait(1_000);
        cluster.reassign(&small, &[1, 2]);
        let slowest = cluster.times_to_produce(&small, 1_000, 0).pop();
        assert_eq!(cluster.leader_and_isr(&small), (1, vec![1, 2]), "{side}");
        slowest
    };
    for side in ["leader", "follower"] {
        assert!((0..4).any(|it| slowest_ms(side, it) < Some(100)), "{side}");
    }
}
