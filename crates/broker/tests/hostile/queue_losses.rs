//! No task of a share group vanishes without a trace, or runs early. Times are simulated.
//!
//! Broker 1 has the coordinators and the dead letters, and broker 2 leads the tasks.

use bytes::Bytes;
use metadata::findings::REMOTE_BYTES;
use protocol::describe_configs_request::DescribeConfigsResource;
use protocol::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::{DescribeConfigsRequest, DescribeShareGroupOffsetsRequest, Str};
use records::{BatchBuilder, Batches, Codec, Header, Record};
use tracing::subscriber::{DefaultGuard, set_default};
use types::{ErrorCode, TimestampMs};

use crate::answers::{fetch, produce};
use crate::cluster::Cluster;
use crate::queues::{ACCEPT, GROUP, Lines, REJECT, RELEASE, Worker, with_coordinators};

const SETTINGS: &[(&str, &str)] = &[("log.retention.check.interval.ms", "1000")];
const LETTERS: Str = Str::from_static("dlq.tasks");

#[test]
fn tasks_that_are_given_up_are_logged_and_counted_across_a_restart() {
    let mut story = Story::new(&[2]);
    story
        .cluster
        .set_for_group("share.delivery.count.limit", "2");
    story.send(1, None);
    story.send(1, None);
    let mut worker = story.worker(2);
    for (offset, verdict) in [(0, RELEASE), (0, RELEASE), (1, REJECT)] {
        assert_eq!(worker.fetch(&mut story.cluster, 1, None).offsets, [offset]);
        worker.fetch(&mut story.cluster, 0, Some((offset, verdict)));
    }
    story.cluster.wait(11_000);
    assert_eq!(story.logged("share_records_given_up").len(), 2);
    story.cluster.crash_and_start(1);
    story.cluster.crash_and_start(2);
    assert_eq!(story.given_up(), "1 rejected, 1 delivery_limit");
}

#[test]
fn retention_writes_dead_letters_first_although_no_worker_has_ever_come() {
    for new_leader in [2, 3] {
        let mut story = Story::new(&[2, 3]).with_letters();
        story.send(3, None);
        story.cluster.crash_and_start(2);
        story
            .cluster
            .elect(&story.tasks, &[new_leader, 5 - new_leader]);
        story.set("retention.ms", "1000");
        story.cluster.wait(8_000);
        assert!(story.is_deleted(new_leader));
        assert_eq!(story.copies(), [true; 3]);
        assert_eq!(story.given_up(), "3 deleted");
    }
}

#[test]
fn retention_by_size_writes_a_letter_for_each_task_that_it_takes() {
    let mut story = Story::new(&[2]).with_letters();
    story.set("segment.bytes", "1048576");
    story.set("retention.bytes", "1");
    for _ in 0..3 {
        story.cluster.ask(2, produce(&story.tasks, 600_000), 12);
    }
    story.cluster.wait(8_000);
    assert!(story.is_deleted(2));
    assert_eq!(story.copies(), [true; 2]);
    assert_eq!(
        story.worker(2).fetch(&mut story.cluster, 9, None).offsets,
        [2]
    );
}

#[test]
fn retention_in_the_bucket_writes_dead_letters_first() {
    let mut story = Story::on(Cluster::with_bucket(SETTINGS), &[2]).with_letters();
    story.set("remote.storage.enable", "true");
    story.set("local.retention.ms", "1000");
    story.send(3, None);
    story.cluster.wait(600_000);
    assert!(story.remote_bytes() > 0);
    story.set("retention.ms", "1000");
    story.cluster.wait(10_000);
    assert!(story.is_deleted(2));
    assert_eq!(story.copies(), [true; 3]);
}

#[test]
fn retention_waits_only_a_minute_for_a_dead_letter_topic_that_is_missing() {
    let mut story = Story::new(&[2]);
    story.name_letters();
    story.send(3, None);
    story.set("retention.ms", "1000");
    story.cluster.wait(50_000);
    assert!(!story.is_deleted(2));
    story.cluster.wait(20_000);
    assert!(story.is_deleted(2));
    assert_eq!(story.logged("dead_letters_overdue").len(), 1);

    story.cluster.crash_and_start(2);
    story = story.with_letters();
    story.cluster.wait(8_000);
    assert_eq!(story.copies(), [false; 3]);
    assert_eq!(story.given_up(), "3 deleted");
}

#[test]
fn retention_on_a_full_disk_does_not_wait_for_dead_letters() {
    let mut story = Story::new(&[2]);
    story.name_letters();
    story.send(3, None);
    story
        .cluster
        .world
        .set_free_bytes(story.cluster.nodes[2], 0);
    for _ in 0..20 {
        story.cluster.ask(2, produce(&story.tasks, 500_000), 12);
    }
    story.cluster.wait(10_000);
    story.set("retention.ms", "1000");
    story.cluster.wait(12_000);
    assert!(story.is_deleted(2));
    assert!(story.given_up().ends_with(" deleted"));
}

#[test]
fn a_trim_of_many_tasks_is_one_line_and_one_letter() {
    let mut story = Story::new(&[2]).with_letters();
    story.send(30_000, None);
    story.cluster.wait(6_000);
    assert_eq!(
        story.cluster.try_delete_records(2, &story.tasks, 29_999),
        ErrorCode::NONE
    );
    story.cluster.wait(20_000);
    assert_eq!(story.given_up(), "29999 deleted");
    assert_eq!(story.logged("share_records_deleted").len(), 1);
    let [letter] = &story.letters()[..] else {
        panic!("not one letter")
    };
    let last = Header::new("__dlq.errors.last.offset", Some(Bytes::from("29998")));
    assert_eq!(letter.headers.last(), Some(&last));
    assert_eq!(
        story.worker(2).fetch(&mut story.cluster, 9, None).offsets,
        [29_999]
    );
}

#[test]
fn a_task_with_an_unreadable_delay_does_not_run() {
    let mut story = Story::new(&[2]);
    story
        .cluster
        .set_for_group("ottla.share.not.before.header", "at");
    let mut worker = story.worker(2);
    for (at, offsets) in [
        ("0", &[0][..]),
        ("tomorrow", &[]),
        ("1.5", &[]),
        ("0", &[3]),
    ] {
        story.send(1, Some(at));
        assert_eq!(worker.fetch(&mut story.cluster, 1, None).offsets, offsets);
    }
    let lines = story.logged("not_before_malformed");
    let fields = r#"group="workers" topic="tasks" partition=0 offset=1 header="at""#;
    assert!(lines.len() == 1 && lines[0].contains(fields), "{lines:?}");

    story = story.with_letters();
    story.cluster.wait(2_000);
    assert_eq!(story.copies(), [true; 2]);
    assert_eq!(story.given_up(), "2 unreadable_delay");
}

#[test]
fn a_new_leader_does_not_end_a_back_off() {
    let mut story = Story::new(&[2, 3]);
    story
        .cluster
        .set_for_group("ottla.share.backoff.ms", "20000");
    story.send(1, None);
    let mut worker = story.worker(2);
    assert_eq!(worker.fetch(&mut story.cluster, 1, None).offsets, [0]);
    worker.fetch(&mut story.cluster, 0, Some((0, RELEASE)));
    story.cluster.elect(&story.tasks, &[3, 2]);
    let mut worker = story.worker(3);
    assert_eq!(worker.fetch(&mut story.cluster, 1, None).offsets, [0; 0]);
    story.cluster.wait(20_000);
    assert_eq!(worker.fetch(&mut story.cluster, 1, None).offsets, [0]);
}

#[test]
fn new_tasks_are_not_skipped_after_an_unclean_election() {
    // The group is at offset 3, by its work or by a reset. The log grows again to less than that, or to more.
    for (is_sought, new_tasks) in [(false, 1), (false, 5), (true, 5)] {
        let mut story = Story::new(&[2, 3]);
        story.set("min.insync.replicas", "1");
        story.set("unclean.leader.election.enable", "true");
        story.send(1, None);
        story.cluster.world.kill(story.cluster.nodes[3]);
        story.cluster.wait(15_000);
        story.send(2, None);
        if is_sought {
            story.cluster.seek(&story.tasks, 3);
            story.cluster.wait(6_000);
        } else {
            let mut worker = story.worker(2);
            assert_eq!(worker.fetch(&mut story.cluster, 9, None).offsets, [0, 1, 2]);
            for offset in 0..3 {
                worker.fetch(&mut story.cluster, 0, Some((offset, ACCEPT)));
            }
        }
        story.cluster.world.kill(story.cluster.nodes[2]);
        story.cluster.world.start(story.cluster.nodes[3]);
        story.cluster.wait(10_000);
        for _ in 0..600 {
            if story.cluster.leader_and_isr(&story.tasks).0 != 3 {
                story.cluster.wait(500);
            }
        }
        story.leader = 3;
        story.send(new_tasks, None);
        let mut worker = story.worker(3);
        let expected = Vec::from_iter(1..=new_tasks);
        assert_eq!(worker.fetch(&mut story.cluster, 9, None).offsets, expected);
        worker.fetch(&mut story.cluster, 0, Some((1, ACCEPT)));

        story.cluster.crash_and_start(3);
        assert_eq!(
            story.worker(3).fetch(&mut story.cluster, 9, None).offsets,
            expected[1..]
        );
        assert_eq!(story.logged("share_log_truncated").len(), 1);
    }
}

/// A group that starts at offset 0 of its topic.
struct Story {
    cluster: Cluster,
    tasks: Str,
    leader: i32,
    lines: Lines,
    _logging: DefaultGuard,
}

impl Story {
    fn new(replicas: &[i32]) -> Story {
        Story::on(Cluster::new(SETTINGS), replicas)
    }

    fn on(cluster: Cluster, replicas: &[i32]) -> Story {
        let (mut cluster, lines) = (with_coordinators(cluster), Lines::default());
        let tasks = cluster.queue("tasks", replicas, 0);
        // The tasks have old timestamps.
        cluster.set(Some(&tasks), "retention.ms", "-1");
        cluster.seek(&tasks, 0);
        Story {
            cluster,
            tasks,
            leader: replicas[0],
            _logging: set_default(lines.clone()),
            lines,
        }
    }

    fn name_letters(&mut self) {
        (self.cluster).set_for_group("errors.deadletterqueue.copy.record.enable", "true");
        (self.cluster).set_for_group("errors.deadletterqueue.topic.name", &LETTERS);
    }

    fn with_letters(mut self) -> Story {
        self.cluster.create(&LETTERS, &[1]);
        (self.cluster).set(
            Some(&LETTERS),
            "errors.deadletterqueue.group.enable",
            "true",
        );
        self.name_letters();
        self
    }

    fn set(&mut self, key: &str, value: &str) {
        self.cluster.set(Some(&self.tasks), key, value);
    }

    fn worker(&mut self, broker: i32) -> Worker {
        Worker::join(&mut self.cluster, broker, &[&self.tasks])
    }

    /// Sends one batch. `at` is the value of the header with the time.
    fn send(&mut self, tasks: i64, at: Option<&'static str>) {
        let mut batch = BatchBuilder::new(Codec::None);
        let headers = Vec::from_iter(at.map(|it| Header::new("at", Some(Bytes::from(it)))));
        for _ in 0..tasks {
            batch.append(TimestampMs(1_000), None, Some(b"task"), &headers);
        }
        let mut request = produce(&self.tasks, 0);
        request.topic_data[0].partition_data[0].records = Some(batch.build().into());
        let answer = self.cluster.ask(self.leader, request, 12);
        assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
    }

    /// Whether the first task has left the log.
    fn is_deleted(&mut self, leader: i32) -> bool {
        self.cluster.fetch(leader, &self.tasks, 0, "").error_code
            == ErrorCode::OFFSET_OUT_OF_RANGE.0
    }

    fn remote_bytes(&mut self) -> u64 {
        let resource = DescribeConfigsResource {
            resource_type: 2,
            resource_name: self.tasks.clone(),
            configuration_keys: Some(vec![Str::from(REMOTE_BYTES)]),
        };
        let request = DescribeConfigsRequest {
            resources: vec![resource],
            ..Default::default()
        };
        let answer = self.cluster.ask(2, request, 4);
        answer.results[0].configs[0]
            .value
            .as_ref()
            .unwrap()
            .parse()
            .unwrap()
    }

    fn letters(&mut self) -> Vec<Record> {
        let mut answer = self.cluster.ask(1, fetch(&LETTERS, 8 << 20), 12);
        let records = answer.responses.remove(0).partitions.remove(0).records;
        let batches = Batches::new(records.unwrap().into_bytes());
        let records = batches.flat_map(|it| it.unwrap().records(8 << 20).unwrap());
        records.map(Result::unwrap).collect()
    }

    /// For each dead letter: whether it has the value of its task.
    fn copies(&mut self) -> Vec<bool> {
        self.letters().iter().map(|it| it.value.is_some()).collect()
    }

    fn given_up(&mut self) -> String {
        let request = DescribeShareGroupOffsetsRequest {
            groups: vec![DescribeShareGroupOffsetsRequestGroup {
                group_id: GROUP,
                topics: None,
            }],
            ottla_wants_given_up: true,
        };
        let answer = self.cluster.ask(1, request, 1);
        let counts = answer.groups[0].topics[0].partitions[0]
            .ottla_given_up
            .iter();
        Vec::from_iter(counts.map(|it| format!("{} {}", it.records, it.cause))).join(", ")
    }

    fn logged(&self, event: &str) -> Vec<String> {
        let mut lines = self.lines.0.lock().unwrap().clone();
        lines.retain(|it| it.contains(event));
        lines
    }
}
