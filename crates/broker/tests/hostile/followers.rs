//! Producers wait for the followers of their partition. Other work of those brokers must not delay them.

use protocol::frame::encode_request;
use protocol::{ApiVersionsRequest, DescribeLogDirsRequest, FetchRequest, ProduceRequest, Str};
use types::ErrorCode;

use crate::answers::{fetch, produce};
use crate::cluster::{Cluster, host};
use crate::site::{PORT, Wire, make};

impl Cluster {
    /// The sorted milliseconds of so many small records, with a pause after each.
    pub fn times_to_produce(&mut self, topic: &Str, records: usize, pause_ms: u64) -> Vec<u64> {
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

    /// The bytes in the logs of broker 2 whose topics begin with `prefix`.
    fn copied_bytes(&mut self, prefix: &str) -> i64 {
        let request = DescribeLogDirsRequest { topics: None };
        let dir = self.ask(2, request, 4).results.remove(0);
        let logs = dir.topics.iter().filter(|it| it.name.starts_with(prefix));
        logs.map(|it| it.partitions[0].partition_size).sum()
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
pub fn a_follower_fetches_on_while_two_answers_wait_for_its_disk() {
    let mut cluster = Cluster::new(&[
        ("replica.fetch.max.bytes", "110000"),
        ("replica.fetch.response.max.bytes", "220000"),
    ]);
    let topics = ["t-1", "t-2", "t-3"].map(|name| cluster.create(name, &[1, 2]));
    cluster.wait(1_000);
    cluster.world.stall_disk(cluster.nodes[2], 2_000_000_000);
    for (topic, bytes) in topics.iter().zip([100_000, 90_000, 1_000]) {
        for _ in 0..6 {
            cluster.ask(
                1,
                ProduceRequest {
                    acks: 1,
                    ..produce(topic, bytes)
                },
                12,
            );
            cluster.wait(20);
        }
    }
    // The first reaches its own limit, and the second that of all. The third has only a few bytes.
    assert_eq!(cluster.copied_bytes("t-") / 1_000, 300 + 180 + 6);
    cluster.wait(2_000);
    assert_eq!(cluster.copied_bytes("t-1") / 100_000, 6);
}

#[test]
pub fn partitions_that_catch_up_wait_for_the_disk() {
    let mut cluster = Cluster::new(&[
        ("replica.fetch.max.bytes", "110000"),
        ("replica.fetch.response.max.bytes", "150000"),
    ]);
    let topics = Vec::from_iter((0..8).map(|it| cluster.create(&format!("large-{it}"), &[1])));
    for topic in &topics {
        cluster.times_of(&produce(topic, 100_000), 25, 0);
    }
    (cluster.world).slow_disk(cluster.nodes[2], 20, 60_000_000_000);
    topics.iter().for_each(|it| cluster.reassign(it, &[1, 2]));
    while cluster.copied_bytes("large-7") == 0 && cluster.now_ms() < 60_000 {}
    cluster.world.stall_disk(cluster.nodes[2], 900_000_000);
    cluster.wait(800);
    let (world, node) = (&cluster.world, cluster.nodes[2]);
    let segments =
        (world.files(node).into_keys()).filter(|it| it.contains("large") && it.ends_with(".log"));
    let durable = segments.filter_map(|it| world.durable_bytes(node, it.as_ref()));
    let synced: usize = durable
        .filter_map(|it| it.iter().rposition(|byte| *byte != 0))
        .map(|end| end / 100_000)
        .sum();
    let waiting = cluster.copied_bytes("large") / 100_000 - synced as i64;
    assert!((1..=4).contains(&waiting), "{waiting}");
    // Each sync ends the wait of the fetch.
    cluster.wait(6_000);
    assert_eq!(cluster.copied_bytes("large") / 100_000, 200);
}

#[test]
pub fn producers_do_not_wait_for_the_reads_of_a_backlog() {
    let mut cluster = Cluster::new(&[("ottla.log.cache.bytes", "1000000")]);
    let (old, orders) = (
        cluster.create("old", &[1]),
        cluster.create("orders", &[1, 2]),
    );
    cluster.times_of(&produce(&old, 100_000), 200, 0);
    *cluster.descriptors[1].slow_dir.lock().unwrap() = Some("/data/old-0".into());
    cluster.reassign(&old, &[1, 2]);
    cluster.wait(1_000);
    let times = cluster.times_to_produce(&orders, 20, 30);
    assert!(times[19] < 50, "{times:?}");
    assert_eq!(cluster.leader_and_isr(&old).1, [1], "it still copies");
    cluster.wait(30_000);
    assert_eq!(cluster.leader_and_isr(&old).1, [1, 2]);
}

#[test]
pub fn a_replica_joins_after_the_backlog_unless_it_is_needed() {
    let mut cluster = Cluster::new(&[("ottla.log.cache.bytes", "1000000")]);
    let [old, alone] = ["old", "alone"].map(|name| cluster.create(name, &[1]));
    let orders = cluster.create("orders", &[1, 3]);
    cluster.times_of(&produce(&old, 100_000), 200, 0);
    *cluster.descriptors[1].slow_dir.lock().unwrap() = Some("/data/old-0".into());
    cluster.reassign(&old, &[1, 2]);
    cluster.wait(1_000);
    for (topic, replicas) in [(&alone, &[1, 2][..]), (&orders, &[1, 3, 2])] {
        cluster.times_to_produce(topic, 1, 0);
        cluster.reassign(topic, replicas);
    }
    cluster.wait(300);
    let in_sync = |cluster: &mut Cluster| {
        [&old, &alone, &orders].map(|it| cluster.leader_and_isr(it).1.contains(&2))
    };
    assert_eq!(in_sync(&mut cluster), [false, true, false]);
    assert!(cluster.times_to_produce(&orders, 1, 0)[0] < 50);
    cluster.wait(25_000);
    assert_eq!(in_sync(&mut cluster), [true; 3]);
}

#[test]
pub fn a_backlog_does_not_delay_a_replica_that_is_proposed_already() {
    let mut cluster = Cluster::new(&[("ottla.log.cache.bytes", "1000000")]);
    let (old, orders) = (
        cluster.create("old", &[1]),
        cluster.create("orders", &[1, 3]),
    );
    cluster.times_of(&produce(&old, 100_000), 200, 0);
    *cluster.descriptors[1].slow_dir.lock().unwrap() = Some("/data/old-0".into());
    cluster.descriptors[2].stick(true);
    cluster.reassign(&orders, &[1, 3, 2]);
    cluster.reassign(&old, &[1, 2]);
    cluster.wait(100);
    // The controller cannot confirm the proposal.
    cluster.world.stall_disk(cluster.nodes[0], 3_000_000_000);
    cluster.descriptors[2].stick(false);
    cluster.wait(1_000);
    let times = cluster.times_to_produce(&orders, 10, 30);
    assert!(times[9] < 100, "{times:?}");
}

#[test]
fn only_the_registered_follower_can_report_a_sync() {
    let mut cluster = Cluster::new(&[]);
    let topic = cluster.create("orders", &[1, 2]);
    cluster.wait(1_000);
    cluster.world.stall_disk(cluster.nodes[2], 5_000_000_000);
    cluster.ask(
        1,
        ProduceRequest {
            acks: 1,
            ..produce(&topic, 1)
        },
        12,
    );
    let mut report = FetchRequest {
        ottla_is_report: true,
        topics: fetch(&topic, 0).topics,
        ..Default::default()
    };
    report.replica_state.replica_id = 2;
    report.topics[0].topic_id = cluster.ask(1, make(&topic), 12).topics[0].topic_id;
    let at = &mut report.topics[0].partitions[0];
    (
        at.fetch_offset,
        at.log_start_offset,
        at.current_leader_epoch,
        at.last_fetched_epoch,
    ) = (1, 0, 0, 0);
    // Its broker epoch is below 50.
    for (sender, epochs, committed) in [
        ("stranger", 0..50, 0),
        ("ottla-node", 50..51, 0),
        ("ottla-node", 0..50, 1),
    ] {
        let mut frames =
            encode_request(0, Some(sender), &ApiVersionsRequest::default(), 0).unwrap();
        for epoch in epochs {
            report.replica_state.replica_epoch = epoch;
            frames.extend(encode_request(0, Some(sender), &report, 18).unwrap());
        }
        let env = cluster.world.env(cluster.nodes[3]);
        let sending = async move {
            let mut wire = Wire::at(&env, &host(1), PORT).await;
            assert!(wire.send(&frames.concat()).await);
            wire.pause(200).await;
        };
        cluster.world.block_on(cluster.nodes[3], sending).unwrap();
        let answer = cluster.ask(
            1,
            FetchRequest {
                max_wait_ms: 0,
                ..fetch(&topic, 0)
            },
            12,
        );
        assert_eq!(
            answer.responses[0].partitions[0].high_watermark, committed,
            "{sender}"
        );
    }
}

/// Without the report, a producer would wait until the parked fetch ends.
#[test]
pub fn each_sync_of_a_follower_reaches_the_leader_at_once() {
    let mut cluster = Cluster::new(&[]);
    let topic = cluster.create("orders", &[1, 2]);
    // Without a sync, a report often arrives together with its fetch.
    for durability in ["synced", "replicated"] {
        cluster.set(Some(&topic), "ottla.durability", durability);
        let slowest = cluster.times_to_produce(&topic, 200, 1)[199];
        assert!(slowest < 200, "{slowest} ms");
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
    let mut cluster = Cluster::new(&[]);
    let topics = [
        cluster.create("moved", &[1]),
        cluster.create("orders", &[1, 2]),
    ];
    for topic in &topics {
        cluster.times_of(&produce(topic, 10_000), 8, 0);
    }
    cluster.descriptors[2].stick(true);
    cluster.reassign(&topics[0], &[1, 2]);
    cluster.wait(100);
    let request = FetchRequest {
        replica_id: 2,
        topics: Vec::from_iter(topics.iter().flat_map(|it| fetch(it, 1 << 20).topics)),
        max_bytes: 42_000,
        ..Default::default()
    };
    let answers = cluster.ask(1, request, 12).responses;
    let batches = answers
        .iter()
        .flat_map(|it| &it.partitions[0].records)
        .map(|it| it.len() / 10_000);
    assert_eq!(Vec::from_iter(batches), [3, 1]);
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
        copied.push(cluster.copied_bytes(&topic) / 100_000);
        copied.dedup();
    }
    // Each of the two lanes begins with a small window. A sample can miss a step.
    assert!(copied[1] <= 4 && copied.len() <= 7, "{copied:?}");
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
        slowest.filter(|_| cluster.leader_and_isr(&small) == (1, vec![1, 2]))
    };
    for side in ["leader", "follower"] {
        assert!(
            (0..4).any(|it| slowest_ms(side, it).is_some_and(|ms| ms < 100)),
            "{side}"
        );
    }
}

/// Broker 2 copies 500 KB at this rate.
fn throttled_move(rate: &str) -> (Cluster, Str) {
    let mut cluster = Cluster::new(&[("replica.fetch.wait.max.ms", "5000")]);
    let topic = cluster.create("orders", &[1]);
    cluster.fill(&topic, 50);
    cluster.set(None, "leader.replication.throttled.rate", rate);
    cluster.set(Some(&topic), "leader.replication.throttled.replicas", "*");
    cluster.reassign(&topic, &[1, 2]);
    (cluster, topic)
}

#[test]
pub fn a_fetch_goes_on_when_the_throttle_opens() {
    let (mut cluster, topic) = throttled_move("50000");
    cluster.wait(12_000);
    assert_eq!(cluster.leader_and_isr(&topic).1, [1, 2]);
}

#[test]
pub fn appends_do_not_wake_a_throttled_fetch() {
    let (mut cluster, moving) = throttled_move("1000");
    let [quiet, moving] = [cluster.create("other", &[1]), moving].map(|topic| {
        let before = cluster.world.polls();
        cluster.times_to_produce(&topic, 200, 0);
        cluster.world.polls() - before
    });
    assert!(moving < quiet + 200, "{moving} polls instead of {quiet}");
}
