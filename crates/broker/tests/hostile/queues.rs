//! Stories of a share group with slow disks and leaders that move. Times are simulated.
//!
//! Broker 1 has the coordinators, and broker 2 leads the topics.

use std::ops::Range;
use std::sync::{Arc, Mutex};

use env::{Env, Spawner};
use metadata::names::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use protocol::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use protocol::{
    AlterShareGroupOffsetsRequest, ElectLeadersRequest, ProduceRequest, ShareFetchRequest,
    ShareGroupHeartbeatRequest, Str,
};
use tracing::{Event, Metadata, Subscriber, span};
use types::{ErrorCode, Uuid};

use crate::answers::{fetch, produce};
use crate::cluster::{Cluster, host};
use crate::site::{PORT, Wire, make};

pub const GROUP: Str = Str::from_static("workers");
pub const ACCEPT: i8 = 1;
pub const RELEASE: i8 = 2;
pub const REJECT: i8 = 3;
const LOCK_MS: u64 = 15_000;
const SECOND_NS: u64 = 1_000_000_000;

#[test]
pub fn new_records_do_not_wait_long_for_a_share_coordinator() {
    let mut cluster = cluster();
    let tasks = cluster.queue("tasks", &[2], 2);
    let mut worker = Worker::join(&mut cluster, 2, &[&tasks]);
    assert_eq!(worker.fetch(&mut cluster, 1, None).offsets, [0]);

    cluster.world.stall_disk(cluster.nodes[1], 60 * SECOND_NS);
    let fetched = worker.fetch(&mut cluster, 1, Some((0, ACCEPT)));
    assert_eq!(fetched.offsets, [1]);
    assert_eq!(fetched.refusal, Some(ErrorCode::REQUEST_TIMED_OUT));
    assert!(about(LOCK_MS / 4).contains(&fetched.ms), "{fetched:?}");
}

#[test]
pub fn new_records_do_not_wait_long_for_the_disk_of_another_partition() {
    let mut cluster = cluster();
    // After the restart, its record is only on the disk.
    let old = cluster.queue("old", &[2], 1);
    cluster.world.kill(cluster.nodes[2]);
    cluster.world.start(cluster.nodes[2]);
    cluster.wait(15_000);
    let new = cluster.queue("new", &[2], 2);
    let mut worker = Worker::join(&mut cluster, 2, &[&old, &new]);

    cluster.world.stall_disk(cluster.nodes[2], 30 * SECOND_NS);
    assert_eq!(worker.fetch(&mut cluster, 1, None).offsets, [0]);
    // Both share partitions are loaded now, so a fetch waits for both.
    cluster.wait(500);
    let fetched = worker.fetch(&mut cluster, 9, None);
    assert!(about(LOCK_MS / 10).contains(&fetched.ms), "{fetched:?}");
    assert_eq!(fetched.offsets, [1]);
}

#[test]
pub fn backlogs_do_not_delay_a_queue_that_is_in_memory() {
    let mut cluster = cluster();
    // After the restart, their records are only in files.
    let old = Vec::from_iter((0..9).map(|it| cluster.queue(&format!("old-{it}"), &[2], 1)));
    cluster.world.kill(cluster.nodes[2]);
    cluster.world.start(cluster.nodes[2]);
    cluster.wait(15_000);
    let new = cluster.queue("new", &[2], 1);
    let mut behind = Worker::join(&mut cluster, 2, &Vec::from_iter(&old));
    let mut worker = Worker::join(&mut cluster, 2, &[&new]);
    assert_eq!(worker.fetch(&mut cluster, 9, None).offsets, [0]);
    cluster.ask(2, produce(&new, 1), 12);

    cluster.world.stall_disk(cluster.nodes[2], 60 * SECOND_NS);
    behind.fetch(&mut cluster, 9, None);
    assert_eq!(worker.fetch(&mut cluster, 1, None).offsets, [1]);
}

#[test]
pub fn a_steady_producer_with_acks_1_does_not_hold_fetches() {
    let mut cluster = cluster();
    let tasks = cluster.queue("tasks", &[2], 1);
    let mut worker = Worker::join(&mut cluster, 2, &[&tasks]);
    assert_eq!(worker.fetch(&mut cluster, 1, None).offsets, [0]);
    cluster
        .world
        .slow_disk(cluster.nodes[2], 20, 60 * SECOND_NS);
    let env = cluster.world.env(cluster.client);
    env.clone().spawner().spawn("producer", async move {
        let mut wire = Wire::at(&env, &host(2), PORT).await;
        let request = ProduceRequest {
            acks: 1,
            ..produce(&tasks, 1)
        };
        loop {
            wire.ask(&request, 12, 60_000).await;
        }
    });
    let mut times = [(); 21].map(|()| {
        let fetched = worker.fetch(&mut cluster, 300, None);
        // A rare call of the slow disk takes longer than a fetch waits.
        assert!(!fetched.offsets.is_empty() || fetched.ms >= 500);
        fetched.ms
    });
    times.sort_unstable();
    // A sync takes about 6 ms.
    assert!(times[10] < 12, "{times:?}");
}

#[test]
pub fn a_leader_that_has_missed_another_leader_reads_the_state_again() {
    let mut cluster = cluster();
    let tasks = cluster.queue("tasks", &[2, 3], 3);
    let mut first = Worker::join(&mut cluster, 2, &[&tasks]);
    let mut second = Worker::join(&mut cluster, 3, &[&tasks]);
    assert_eq!(first.fetch(&mut cluster, 1, None).offsets, [0]);
    assert_eq!(
        first.fetch(&mut cluster, 0, Some((0, ACCEPT))).refusal,
        None
    );

    // Broker 2 stays in the ISR, and gets both elections in one fetch of the metadata.
    cluster.world.pause(cluster.nodes[2], 2 * SECOND_NS, true);
    cluster.elect(&tasks, &[3, 2]);
    assert_eq!(second.fetch(&mut cluster, 1, None).offsets, [1]);
    assert_eq!(
        second.fetch(&mut cluster, 0, Some((1, ACCEPT))).refusal,
        None
    );
    cluster.elect(&tasks, &[2, 3]);
    cluster.wait(3_000);

    assert_eq!(first.fetch(&mut cluster, 1, None).offsets, [2]);
}

#[test]
pub fn a_dead_letter_from_before_a_reset_does_not_count_after_it() {
    let mut cluster = cluster();
    // This topic does not exist, so the leader tries again and again.
    cluster.set_for_group("errors.deadletterqueue.topic.name", "dlq.tasks");
    let tasks = cluster.queue("tasks", &[2], 1);
    let mut worker = Worker::join(&mut cluster, 2, &[&tasks]);
    assert_eq!(worker.fetch(&mut cluster, 1, None).offsets, [0]);
    assert_eq!(
        worker.fetch(&mut cluster, 0, Some((0, REJECT))).refusal,
        None
    );

    worker.leave(&mut cluster);
    cluster.seek(&tasks, 0);
    let mut worker = Worker::join(&mut cluster, 2, &[&tasks]);
    assert_eq!(worker.fetch(&mut cluster, 1, None).offsets, [0]);
    cluster.wait(3_000);
    assert_eq!(
        worker.fetch(&mut cluster, 0, Some((0, ACCEPT))).refusal,
        None
    );
}

#[test]
fn the_deletion_of_a_delayed_record_is_logged_once() {
    let lines = Lines::default();
    let _logging = tracing::subscriber::set_default(lines.clone());
    let mut cluster = cluster_with(("log.retention.check.interval.ms", "1000"));
    let tasks = cluster.queue("tasks", &[2], 0);
    cluster.set(Some(&tasks), "message.timestamp.type", "LogAppendTime");
    cluster.set(Some(&tasks), "ottla.share.delay.ms", "3600000");
    let mut worker = Worker::join(&mut cluster, 2, &[&tasks]);
    cluster.ask(2, produce(&tasks, 1), 12);
    cluster.set(Some(&tasks), "retention.ms", "1000");
    for _ in 0..20 {
        assert_eq!(worker.fetch(&mut cluster, 1, None).offsets, [0; 0]);
    }
    let mut lines = lines.0.lock().unwrap().clone();
    lines.retain(|it| it.contains("share_records_deleted"));
    let fields = r#"topic="tasks" partition=0 records=1 first=0 last=0"#;
    assert!(lines.len() == 1 && lines[0].contains(fields), "{lines:?}");
}

#[test]
pub fn a_leader_that_is_cut_off_sends_a_busy_worker_away() {
    let mut cluster = cluster();
    let tasks = cluster.queue("tasks", &[2, 1, 3], 9);
    let mut worker = Worker::join(&mut cluster, 2, &[&tasks]);
    assert_eq!(worker.fetch(&mut cluster, 1, None).offsets, [0]);
    cluster.cut(2, &[0, 1, 3]);
    assert!(
        worker
            .fetch(&mut cluster, 1, Some((0, ACCEPT)))
            .refusal
            .is_some()
    );
    cluster.wait(30_000);
    worker.expected = ErrorCode::NOT_LEADER_OR_FOLLOWER;
    assert!(about(500).contains(&worker.fetch(&mut cluster, 1, None).ms));
}

#[test]
fn a_hung_dead_letter_topic_does_not_delay_the_letters_for_others() {
    let mut cluster = cluster();
    let tasks = cluster.queue("tasks", &[2], 1);
    let [hung, sound] = [("dlq.hung", 3), ("dlq.sound", 1)].map(|(name, leader)| {
        let topic = cluster.create(name, &[leader]);
        cluster.set(Some(&topic), "errors.deadletterqueue.group.enable", "true");
        topic
    });
    cluster.world.stall_disk(cluster.nodes[3], 60 * SECOND_NS);
    for (number, topic) in [&hung; 8].into_iter().chain([&sound]).enumerate() {
        let group = (32, Str::from(format!("group-{number}")));
        cluster.configure(group.clone(), "share.auto.offset.reset", "earliest");
        cluster.configure(group.clone(), "errors.deadletterqueue.topic.name", topic);
        let mut worker = Worker::join_group(&mut cluster, group.1, 2, &[&tasks]);
        assert_eq!(worker.fetch(&mut cluster, 1, None).offsets, [0]);
        worker.fetch(&mut cluster, 0, Some((0, REJECT)));
    }
    cluster.wait(500);
    assert_eq!(cluster.fetch(1, &sound, 0, "").high_watermark, 1);
}

#[test]
fn a_lock_outlasts_a_pause_of_its_leader_but_not_for_long() {
    for (idle_ms, refusal) in [(0, None), (11_000, Some(ErrorCode::INVALID_RECORD_STATE))] {
        let mut cluster = cluster();
        let tasks = cluster.queue("tasks", &[2], 1);
        let mut worker = Worker::join(&mut cluster, 2, &[&tasks]);
        assert_eq!(worker.fetch(&mut cluster, 1, None).offsets, [0]);
        cluster.wait(LOCK_MS - 3_000);
        cluster.world.pause(cluster.nodes[2], 5 * SECOND_NS, true);
        cluster.wait(idle_ms);
        let fetched = worker.fetch(&mut cluster, 0, Some((0, ACCEPT)));
        assert_eq!(fetched.refusal, refusal);
    }
}

fn cluster() -> Cluster {
    cluster_with(("group.share.record.lock.duration.ms", &LOCK_MS.to_string()))
}

fn cluster_with(setting: (&str, &str)) -> Cluster {
    with_coordinators(Cluster::new(&[setting]))
}

pub fn with_coordinators(mut cluster: Cluster) -> Cluster {
    cluster.create(OFFSETS_TOPIC, &[1]);
    cluster.create(SHARE_STATE_TOPIC, &[1]);
    cluster.set_for_group("share.auto.offset.reset", "earliest");
    cluster
}

/// The network adds a little.
fn about(ms: u64) -> Range<u64> {
    ms..ms + 100
}

impl Cluster {
    pub fn set_for_group(&mut self, key: &str, value: &str) {
        self.configure((32, GROUP), key, value);
    }

    /// Creates a topic with so many records.
    pub fn queue(&mut self, name: &str, replicas: &[i32], records: usize) -> Str {
        let topic = self.create(name, replicas);
        // A log keeps records in memory only if it has had a reader.
        self.ask(replicas[0], fetch(&topic, 1), 12);
        for _ in 0..records {
            let answer = self.ask(replicas[0], produce(&topic, 1), 12);
            assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
        }
        topic
    }

    /// Makes the first of the same replicas the leader.
    pub fn elect(&mut self, topic: &Str, replicas: &[i32]) {
        self.reassign(topic, replicas);
        let request = ElectLeadersRequest {
            election_type: 0,
            topic_partitions: None,
            timeout_ms: 5_000,
        };
        self.ask(3, request, 2);
        self.wait(100);
        assert_eq!(self.leader_and_isr(topic).0, replicas[0]);
    }

    pub fn seek(&mut self, topic: &Str, start_offset: i64) {
        let request = AlterShareGroupOffsetsRequest {
            group_id: GROUP,
            topics: vec![AlterShareGroupOffsetsRequestTopic {
                topic_name: topic.clone(),
                partitions: vec![AlterShareGroupOffsetsRequestPartition {
                    partition_index: 0,
                    start_offset,
                }],
            }],
        };
        let answer = self.ask(1, request, 0);
        assert_eq!(answer.responses[0].partitions[0].error_code, 0);
    }
}

/// A member with a share session on one broker.
pub struct Worker {
    group_id: Str,
    id: Str,
    topic_ids: Vec<Uuid>,
    /// `None` during a request.
    wire: Option<Wire>,
    session_epoch: i32,
    /// The error that each partition of a fetch must have.
    expected: ErrorCode,
}

#[derive(Debug)]
pub struct Fetched {
    pub offsets: Vec<i64>,
    /// Of the acknowledgement.
    refusal: Option<ErrorCode>,
    ms: u64,
}

impl Worker {
    pub fn join(cluster: &mut Cluster, broker: i32, topics: &[&Str]) -> Worker {
        Worker::join_group(cluster, GROUP, broker, topics)
    }

    fn join_group(cluster: &mut Cluster, group_id: Str, broker: i32, topics: &[&Str]) -> Worker {
        let id = Str::from(format!("worker-{}", cluster.now_ms()));
        let request = ShareGroupHeartbeatRequest {
            group_id: group_id.clone(),
            member_id: id.clone(),
            subscribed_topic_names: Some(topics.iter().copied().cloned().collect()),
            ..Default::default()
        };
        assert_eq!(cluster.ask(1, request, 1).error_code, 0);
        // Meanwhile the coordinator initialises the state.
        cluster.wait(100);
        let env = cluster.world.env(cluster.client);
        let connecting = async move { Wire::at(&env, &host(broker), PORT).await };
        let wire = cluster.world.block_on(cluster.client, connecting).unwrap();
        let id_of = |topic: &&Str| cluster.ask(1, make(topic), 12).topics[0].topic_id;
        Worker {
            group_id,
            id,
            topic_ids: topics.iter().map(id_of).collect(),
            wire: Some(wire),
            session_epoch: 0,
            expected: ErrorCode::NONE,
        }
    }

    pub fn leave(self, cluster: &mut Cluster) {
        let request = ShareGroupHeartbeatRequest {
            group_id: self.group_id,
            member_id: self.id,
            member_epoch: -1,
            ..Default::default()
        };
        assert_eq!(cluster.ask(1, request, 1).error_code, 0);
    }

    /// `said` is an offset of the only topic, and its acknowledgement.
    pub fn fetch(
        &mut self,
        cluster: &mut Cluster,
        max_records: i32,
        said: Option<(i64, i8)>,
    ) -> Fetched {
        let batch = said.map(|(offset, kind)| AcknowledgementBatch {
            first_offset: offset,
            last_offset: offset,
            acknowledge_types: vec![kind],
        });
        let topic = |topic_id: &Uuid| FetchTopic {
            topic_id: *topic_id,
            partitions: vec![FetchPartition {
                partition_index: 0,
                acknowledgement_batches: batch.iter().cloned().collect(),
            }],
        };
        let request = ShareFetchRequest {
            group_id: Some(self.group_id.clone()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.session_epoch,
            max_wait_ms: 500,
            min_bytes: 1,
            max_records,
            topics: self.topic_ids.iter().map(topic).collect(),
            ..Default::default()
        };
        let (mut wire, began) = (self.wire.take().unwrap(), cluster.now_ms());
        let asking = async move { (wire.ask(&request, 2, 60_000).await.unwrap(), wire) };
        let (answer, wire) = cluster.world.block_on(cluster.client, asking).unwrap();
        (self.wire, self.session_epoch) = (Some(wire), self.session_epoch + 1);
        assert_eq!(answer.error_code, 0, "{answer:?}");
        let parts = || answer.responses.iter().flat_map(|it| &it.partitions);
        assert!(
            parts().all(|it| it.error_code == self.expected.0),
            "{answer:?}"
        );
        assert!(self.expected.is_none() || parts().next().is_some());
        let acquired = parts().flat_map(|it| &it.acquired_records);
        let mut outcomes = parts().map(|it| ErrorCode(it.acknowledge_error_code));
        Fetched {
            offsets: acquired
                .flat_map(|it| it.first_offset..=it.last_offset)
                .collect(),
            refusal: outcomes.find(|it| *it != ErrorCode::NONE),
            ms: cluster.now_ms() - began,
        }
    }
}

/// Collects the fields of what the nodes log.
#[derive(Clone)]
pub struct Lines(pub Arc<Mutex<Vec<String>>>);

impl Default for Lines {
    fn default() -> Lines {
        // While only one subscriber exists, the first thread that reaches an event decides whether anybody wants it.
        // That can be the thread of another test, which has none.
        static SECOND: std::sync::OnceLock<tracing::Dispatch> = std::sync::OnceLock::new();
        SECOND.get_or_init(|| tracing::Dispatch::new(Lines(Arc::default())));
        Lines(Arc::default())
    }
}

impl Subscriber for Lines {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event()
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = String::new();
        event.record(
            &mut |field: &tracing::field::Field, value: &dyn std::fmt::Debug| {
                line += &format!("{field}={value:?} ");
            },
        );
        self.0.lock().unwrap().push(line);
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        unreachable!("spans are not enabled")
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}
