//! Stories of a replicated partition. Times are simulated.

use std::path::PathBuf;

use metadata::configs::broker::RACK_AWARE_SELECTOR;
use protocol::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::fetch_response::PartitionData;
use protocol::{AlterPartitionReassignmentsRequest, FindCoordinatorRequest, Str};
use protocol::{DeleteRecordsRequest, ElectLeadersRequest};
use records::{BatchBuilder, Codec};
use types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, TimestampMs};

use crate::answers::produce;
use crate::cluster::Cluster;
use crate::coordinator::{commit_of, committed_in, what_is_committed};
use crate::site::{await_a_record, make};

const RECORD_BYTES: usize = 10_000;

impl Cluster {
    pub fn produce(&mut self, broker: i32, topic: &Str) -> ErrorCode {
        let answer = self.ask(broker, produce(topic, RECORD_BYTES), 12);
        ErrorCode(answer.responses[0].partition_responses[0].error_code)
    }

    /// Sends a batch of an idempotent producer. Returns its offset.
    pub fn produce_in_sequence(
        &mut self,
        broker: i32,
        topic: &Str,
        sequence: i32,
        records: usize,
    ) -> Result<i64, ErrorCode> {
        let mut batch = BatchBuilder::new(Codec::None).producer(
            ProducerId(5),
            ProducerEpoch(0),
            Sequence(sequence),
        );
        for _ in 0..records {
            batch.append(TimestampMs(1_000), None, None, &[]);
        }
        let mut request = produce(topic, 0);
        request.topic_data[0].partition_data[0].records = Some(batch.build().into());
        let answer = &self.ask(broker, request, 12).responses[0].partition_responses[0];
        match ErrorCode(answer.error_code) {
            ErrorCode::NONE => Ok(answer.base_offset),
            error => Err(error),
        }
    }

    fn delete_records(&mut self, broker: i32, topic: &Str, offset: i64) {
        assert_eq!(
            self.try_delete_records(broker, topic, offset),
            ErrorCode::NONE
        );
    }

    pub fn try_delete_records(&mut self, broker: i32, topic: &Str, offset: i64) -> ErrorCode {
        let request = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic {
                name: topic.clone(),
                partitions: vec![DeleteRecordsPartition {
                    partition_index: 0,
                    offset,
                }],
            }],
            timeout_ms: 5_000,
        };
        ErrorCode(self.ask(broker, request, 2).topics[0].partitions[0].error_code)
    }

    pub fn fill(&mut self, topic: &Str, records: usize) {
        for _ in 0..records {
            assert_eq!(self.produce(1, topic), ErrorCode::NONE);
        }
    }

    pub fn fetch(&mut self, broker: i32, topic: &Str, offset: i64, rack: &str) -> PartitionData {
        let mut request = await_a_record(topic, 50);
        request.rack_id = Str::from(rack);
        request.topics[0].partitions[0].fetch_offset = offset;
        let mut answer = self.ask(broker, request, 12);
        answer.responses.remove(0).partitions.remove(0)
    }

    pub fn reassign(&mut self, topic: &Str, replicas: &[i32]) {
        let request = AlterPartitionReassignmentsRequest {
            topics: vec![ReassignableTopic {
                name: topic.clone(),
                partitions: vec![ReassignablePartition {
                    partition_index: 0,
                    replicas: Some(replicas.to_vec()),
                }],
            }],
            ..Default::default()
        };
        let answer = self.ask(1, request, 0);
        assert_eq!(answer.responses[0].partitions[0].error_code, 0);
    }

    pub fn elect_uncleanly(&mut self) {
        let request = ElectLeadersRequest {
            election_type: 1,
            topic_partitions: None,
            timeout_ms: 5_000,
        };
        self.ask(3, request, 2);
    }

    /// The durable bytes of a log, without the zeros after its end.
    pub fn log(&self, broker: usize, topic: &Str) -> Option<Vec<u8>> {
        let bytes = self
            .world
            .durable_bytes(self.nodes[broker], &segment(topic))?;
        let end = bytes.iter().rposition(|byte| *byte != 0);
        Some(bytes[..end.map_or(0, |last| last + 1)].to_vec())
    }

    pub fn damage(&mut self, broker: usize, topic: &Str, record: usize) {
        let at = record * RECORD_BYTES + RECORD_BYTES / 2;
        let harm = (self.world).rot_at(self.nodes[broker], &segment(topic), at as u64);
        assert!(harm.is_some());
    }
}

pub fn segment(topic: &Str) -> PathBuf {
    format!("/data/{topic}-0/{:020}.log", 0).into()
}

pub fn has_records(data: &PartitionData) -> bool {
    data.records.as_ref().is_some_and(|it| !it.is_empty())
}

#[test]
fn a_killed_leader_is_replaced_at_once_and_catches_up() {
    let mut cluster = Cluster::new(&[]);
    let topic = cluster.create("orders", &[1, 2, 3]);
    cluster.fill(&topic, 3);
    cluster.world.kill(cluster.nodes[1]);
    cluster.wait(300);
    let refused = cluster.ask(3, produce(&topic, 1), 12);
    let hint = &refused.responses[0].partition_responses[0].current_leader;
    assert_eq!(
        (hint.leader_id, &*refused.node_endpoints[0].host),
        (2, "node-2")
    );
    assert_eq!(cluster.produce(2, &topic), ErrorCode::NONE);
    cluster.world.start(cluster.nodes[1]);
    cluster.wait(5_000);
    assert_eq!(cluster.leader_and_isr(&topic), (2, vec![1, 2, 3]));
    assert!(cluster.log(1, &topic) == cluster.log(2, &topic));
}

#[test]
fn the_news_of_a_sync_does_not_wait_behind_a_parked_fetch() {
    let mut cluster = Cluster::new(&[("replica.fetch.wait.max.ms", "4000")]);
    let topic = cluster.create("orders", &[1, 2]);
    cluster.create("idle", &[1, 2]);
    cluster.world.stall_disk(cluster.nodes[2], 100_000_000);
    let began = cluster.now_ms();
    cluster.fill(&topic, 1);
    let took = cluster.now_ms() - began;
    assert!((100..200).contains(&took), "{took} ms");
}

#[test]
fn a_follower_that_lags_leaves_the_isr_and_returns() {
    let mut cluster = Cluster::new(&[("replica.lag.time.max.ms", "2000")]);
    let topic = cluster.create("orders", &[1, 2, 3]);
    cluster.world.cut_link(cluster.nodes[2], cluster.nodes[1]);
    let began = cluster.now_ms();
    cluster.fill(&topic, 1);
    let took = cluster.now_ms() - began;
    assert!((2_000..3_200).contains(&took), "{took} ms");
    cluster.wait(100);
    assert_eq!(cluster.leader_and_isr(&topic), (1, vec![1, 3]));
    cluster.world.heal();
    cluster.wait(10_000);
    assert_eq!(cluster.leader_and_isr(&topic), (1, vec![1, 2, 3]));
}

#[test]
fn a_forged_fetch_does_not_displace_a_follower() {
    let mut cluster = Cluster::new(&[]);
    let topic = cluster.create("orders", &[1, 2]);
    let mut forged = await_a_record(&Str::default(), 0);
    forged.replica_state.replica_id = 2;
    forged.replica_state.replica_epoch = i64::MAX;
    forged.topics[0].topic_id = cluster.ask(1, make(&topic), 12).topics[0].topic_id;
    let partition = &mut forged.topics[0].partitions[0];
    (partition.current_leader_epoch, partition.log_start_offset) = (0, 0);
    cluster.ask(1, forged, 18);
    cluster.fill(&topic, 1);
}

#[test]
fn a_consumer_reads_in_its_rack() {
    let mut cluster = Cluster::new(&[("replica.selector.class", RACK_AWARE_SELECTOR)]);
    let topic = cluster.create("orders", &[1, 2, 3]);
    cluster.fill(&topic, 1);
    let sent_on = cluster.fetch(1, &topic, 0, "rack-3");
    assert_eq!(
        (sent_on.preferred_read_replica, has_records(&sent_on)),
        (3, false)
    );
    assert!(has_records(&cluster.fetch(3, &topic, 0, "rack-3")));
    assert!(has_records(&cluster.fetch(1, &topic, 0, "elsewhere")));
    cluster.world.kill(cluster.nodes[3]);
    cluster.wait(1_000);
    assert!(has_records(&cluster.fetch(1, &topic, 0, "rack-3")));
}

#[test]
pub fn a_follower_serves_soon_after_an_election_in_a_quiet_partition() {
    let mut cluster = Cluster::new(&[("replica.selector.class", RACK_AWARE_SELECTOR)]);
    let topic = cluster.create("orders", &[1, 2, 3]);
    cluster.fill(&topic, 1);
    cluster.wait(1_000);
    cluster.reassign(&topic, &[2, 3]);
    cluster.wait(100);
    assert_eq!(
        cluster.fetch(2, &topic, 0, "rack-3").preferred_read_replica,
        3
    );
    assert!(has_records(&cluster.fetch(3, &topic, 0, "rack-3")));
}

#[test]
pub fn a_throttled_reassignment_keeps_its_rate() {
    for side in ["leader", "follower"] {
        let mut cluster = Cluster::new(&[("replica.fetch.max.bytes", "20000")]);
        let topic = cluster.create("orders", &[1]);
        cluster.fill(&topic, 50);
        let log = cluster.log(1, &topic);
        let key = format!("{side}.replication.throttled");
        cluster.set(None, &format!("{key}.rate"), "50000");
        cluster.set(Some(&topic), &format!("{key}.replicas"), "*");
        cluster.reassign(&topic, &[2]);
        cluster.wait(8_000);
        assert_eq!(cluster.leader_and_isr(&topic), (1, vec![1]), "{side}");
        cluster.wait(4_000);
        assert_eq!(cluster.leader_and_isr(&topic), (2, vec![2]), "{side}");
        assert!(cluster.log(2, &topic) == log && cluster.log(1, &topic).is_none());
    }
}

#[test]
pub fn a_throttle_counts_all_of_a_batch_that_exceeds_its_rate() {
    let mut cluster = Cluster::new(&[]);
    let topic = cluster.create("orders", &[1]);
    for _ in 0..10 {
        cluster.ask(1, produce(&topic, 200_000), 12);
    }
    cluster.set(None, "leader.replication.throttled.rate", "50000");
    cluster.set(Some(&topic), "leader.replication.throttled.replicas", "*");
    cluster.reassign(&topic, &[1, 2]);
    cluster.wait(30_000);
    assert_eq!(cluster.leader_and_isr(&topic), (1, vec![1]));
    cluster.wait(15_000);
    assert_eq!(cluster.leader_and_isr(&topic), (1, vec![1, 2]));
}

#[test]
pub fn a_throttled_reassignment_does_not_slow_consumers() {
    let mut cluster = Cluster::new(&[]);
    let topic = cluster.create("orders", &[1]);
    cluster.fill(&topic, 10);
    cluster.set(None, "leader.replication.throttled.rate", "1000");
    cluster.set(Some(&topic), "leader.replication.throttled.replicas", "*");
    cluster.reassign(&topic, &[1, 2]);
    for offset in 0..10 {
        cluster.wait(200);
        assert!(has_records(&cluster.fetch(1, &topic, offset, "")));
    }
    assert_eq!(cluster.leader_and_isr(&topic), (1, vec![1]));
}

/// The answer of a broker to a batch, after its partition has moved away.
pub fn answer_of_a_removed_leader() -> ErrorCode {
    let mut cluster = Cluster::new(&[]);
    let topic = cluster.create("orders", &[1]);
    cluster.reassign(&topic, &[2]);
    cluster.wait(2_000);
    cluster.produce(1, &topic)
}

#[test]
fn a_removed_leader_takes_no_records() {
    assert_eq!(
        answer_of_a_removed_leader(),
        ErrorCode::NOT_LEADER_OR_FOLLOWER
    );
}

/// A topic with ten records, which the brokers must read from their disks.
pub fn with_cold_topic(replicas: &[i32]) -> (Cluster, Str) {
    let mut cluster = Cluster::new(&[("log.retention.check.interval.ms", "1000")]);
    let topic = cluster.create("orders", replicas);
    cluster.set(Some(&topic), "retention.ms", "-1");
    cluster.fill(&topic, 10);
    cluster.wait(2_000);
    (cluster, topic)
}

#[test]
fn a_follower_with_a_full_disk_leaves_the_isr_and_still_deletes_records() {
    let (mut cluster, topic) = with_cold_topic(&[1, 2, 3]);
    cluster.world.set_free_bytes(cluster.nodes[2], 0);
    cluster.wait(20_000);
    cluster.fill(&topic, 1);
    cluster.wait(100);
    assert_eq!(cluster.leader_and_isr(&topic), (1, vec![1, 3]));
    cluster.set(Some(&topic), "retention.ms", "1");
    cluster.wait(10_000);
    assert!(cluster.log(2, &topic).is_none());
}

#[test]
pub fn a_leader_with_a_full_disk_makes_way() {
    let (mut cluster, topic) = with_cold_topic(&[1, 2, 3]);
    cluster.world.set_free_bytes(cluster.nodes[1], 0);
    cluster.wait(20_000);
    assert_eq!(cluster.produce(1, &topic), ErrorCode::KAFKA_STORAGE_ERROR);
    cluster.wait(100);
    assert_eq!(cluster.produce(2, &topic), ErrorCode::NONE);
    cluster.wait(100);
    assert_eq!(cluster.leader_and_isr(&topic), (2, vec![2, 3]));
}

#[test]
fn two_full_replicas_make_way_for_the_third_and_return_with_room() {
    let (mut cluster, topic) = with_cold_topic(&[1, 2, 3]);
    cluster.set(Some(&topic), "min.insync.replicas", "1");
    for broker in [1, 2] {
        cluster.world.set_free_bytes(cluster.nodes[broker], 0);
    }
    cluster.wait(20_000);
    for broker in [1, 2] {
        assert_eq!(
            cluster.produce(broker, &topic),
            ErrorCode::KAFKA_STORAGE_ERROR
        );
        cluster.wait(2_000);
    }
    assert_eq!(cluster.leader_and_isr(&topic), (3, vec![3]));
    for broker in [1, 2] {
        cluster.world.set_free_bytes(cluster.nodes[broker], 1 << 30);
    }
    cluster.wait(10_000);
    assert_eq!(cluster.leader_and_isr(&topic), (3, vec![1, 2, 3]));
}

#[test]
fn leaders_do_not_change_for_ever_if_all_disks_are_full() {
    let (mut cluster, topic) = with_cold_topic(&[1, 2, 3]);
    for broker in 1..=3 {
        cluster.world.set_free_bytes(cluster.nodes[broker], 0);
    }
    cluster.wait(20_000);
    let mut leaders = Vec::new();
    for _ in 0..100 {
        let (leader, _) = cluster.leader_and_isr(&topic);
        assert_eq!(
            cluster.produce(leader, &topic),
            ErrorCode::KAFKA_STORAGE_ERROR
        );
        leaders.push(leader);
        cluster.wait(100);
    }
    leaders.dedup();
    assert_eq!(leaders, [1, 2]);
}

/// The follower copies a batch before the leader finds that it cannot write it.
#[test]
pub fn records_that_a_full_disk_takes_back_do_not_stay_on_a_follower() {
    let (mut cluster, topic) = with_cold_topic(&[1, 2]);
    cluster.world.set_free_bytes(cluster.nodes[1], 0);
    cluster.world.stall_disk(cluster.nodes[1], 100_000_000);
    // The controller does not hear of it.
    cluster.world.cut_link(cluster.nodes[1], cluster.nodes[0]);
    let refused = cluster.ask(1, produce(&topic, 500_000), 12);
    assert_ne!(refused.responses[0].partition_responses[0].error_code, 0);
    assert!(cluster.log(2, &topic).unwrap().len() > 500_000);
    // If broker 1 still leads, it takes the next batch before the follower learns where the log ends.
    cluster.world.kill(cluster.nodes[2]);
    cluster.world.set_free_bytes(cluster.nodes[1], 1 << 30);
    cluster.wait(3_500);
    let mut next = produce(&topic, RECORD_BYTES);
    next.acks = 1;
    cluster.ask(1, next, 12);
    cluster.world.heal();
    cluster.world.start(cluster.nodes[2]);
    cluster.wait(30_000);
    assert_eq!(cluster.leader_and_isr(&topic).1, [1, 2]);
    assert!(cluster.log(1, &topic) == cluster.log(2, &topic));
}

#[test]
pub fn a_partition_takes_records_while_it_gets_its_second_replica() {
    let mut cluster = Cluster::new(&[("min.insync.replicas", "2")]);
    let topic = cluster.create("orders", &[1]);
    for broker in [2, 3] {
        cluster
            .world
            .cut_link(cluster.nodes[broker], cluster.nodes[1]);
    }
    cluster.reassign(&topic, &[1, 2, 3]);
    cluster.wait(1_000);
    cluster.fill(&topic, 1);
    cluster.world.heal();
    cluster.wait(60_000);
    assert_eq!(cluster.leader_and_isr(&topic), (1, vec![1, 2, 3]));
}

#[test]
fn a_replica_in_sync_does_not_make_way_for_one_that_lags() {
    let (mut cluster, topic) = with_cold_topic(&[1, 2, 3]);
    cluster.set(Some(&topic), "min.insync.replicas", "1");
    cluster.world.kill(cluster.nodes[2]);
    cluster.wait(1_000);
    cluster.reassign(&topic, &[1, 2]);
    cluster.wait(5_000);
    assert_eq!(cluster.leader_and_isr(&topic), (1, vec![1, 3]));
    cluster.world.start(cluster.nodes[2]);
    cluster.wait(5_000);
    assert_eq!(cluster.leader_and_isr(&topic), (1, vec![1, 2]));
}

/// Broker 1 has deleted the offsets below 20. An unclean election gives some of them to new records.
#[test]
pub fn an_empty_follower_does_not_delete_what_came_after_an_unclean_election() {
    let (mut cluster, topic) = with_cold_topic(&[1, 2]);
    cluster.set(Some(&topic), "min.insync.replicas", "1");
    cluster.world.kill(cluster.nodes[2]);
    cluster.wait(15_000);
    cluster.fill(&topic, 10);
    cluster.delete_records(1, &topic, 20);
    cluster.world.kill(cluster.nodes[1]);
    cluster.world.start(cluster.nodes[2]);
    cluster.wait(15_000);
    cluster.elect_uncleanly();
    cluster.wait(1_000);
    for _ in 0..15 {
        assert_eq!(cluster.produce(2, &topic), ErrorCode::NONE);
    }
    cluster.world.start(cluster.nodes[1]);
    cluster.wait(10_000);
    assert_eq!(cluster.leader_and_isr(&topic), (2, vec![1, 2]));
    cluster.world.kill(cluster.nodes[2]);
    cluster.wait(1_000);
    assert!(has_records(&cluster.fetch(1, &topic, 10, "")));
}

#[test]
fn an_old_fetch_gets_an_error_that_its_client_knows() {
    let (mut cluster, topic) = with_cold_topic(&[1, 2, 3]);
    cluster.damage(1, &topic, 4);
    let mut request = crate::answers::fetch(&topic, 1);
    request.topics[0].partitions[0].fetch_offset = 4;
    let error = cluster.ask(1, request, 5).responses[0].partitions[0].error_code;
    assert_eq!(ErrorCode(error), ErrorCode::NOT_LEADER_OR_FOLLOWER);
}

#[test]
fn an_old_request_for_offsets_gets_an_error_that_its_client_knows() {
    use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
    let mut cluster = Cluster::new(&[]);
    let topic = cluster.create("orders", &[1, 2, 3]);
    // Broker 2 does not fetch this record, so the new leader cannot commit it.
    cluster.world.pause(cluster.nodes[2], 5_000_000_000, true);
    let mut record = crate::answers::produce(&topic, 1);
    record.acks = 1;
    cluster.ask(1, record, 12);
    cluster.wait(100);
    cluster.elect(&topic, &[3, 1, 2]);
    let request = protocol::ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: topic,
            partitions: vec![ListOffsetsPartition {
                timestamp: -1,
                ..Default::default()
            }],
        }],
        ..Default::default()
    };
    let errors = [4, 5].map(|version| {
        ErrorCode(cluster.ask(3, request.clone(), version).topics[0].partitions[0].error_code)
    });
    assert_eq!(
        errors,
        [
            ErrorCode::LEADER_NOT_AVAILABLE,
            ErrorCode::OFFSET_NOT_AVAILABLE
        ]
    );
}

/// The answer to ListGroups of a broker that coordinates only some groups.
pub fn answer_to_list_groups() -> ErrorCode {
    let mut cluster = Cluster::new(&[("offsets.topic.num.partitions", "3")]);
    cluster.ask(1, FindCoordinatorRequest::default(), 3);
    cluster.wait(2_000);
    ErrorCode(
        cluster
            .ask(1, protocol::ListGroupsRequest::default(), 4)
            .error_code,
    )
}

#[test]
fn a_broker_lists_the_groups_that_it_coordinates() {
    assert_eq!(answer_to_list_groups(), ErrorCode::NONE);
}

/// The answers to the first two batches of a producer and to their retries. The broker becomes the
/// leader between the two.
pub fn answers_to_first_batches() -> [ErrorCode; 4] {
    let mut cluster = Cluster::new(&[]);
    let topic = cluster.create("orders", &[1, 2]);
    [0, 1, 0, 1].map(|sequence| {
        let answer = cluster.produce_in_sequence(2, &topic, sequence, 1);
        cluster.world.kill(cluster.nodes[1]);
        cluster.wait(1_000);
        answer.err().unwrap_or(ErrorCode::NONE)
    })
}

#[test]
fn the_second_batch_of_a_producer_does_not_overtake_the_first() {
    assert_eq!(
        answers_to_first_batches(),
        [
            ErrorCode::NOT_LEADER_OR_FOLLOWER,
            ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
            ErrorCode::NONE,
            ErrorCode::NONE
        ]
    );
}

/// Seed `0x4bacd`. Broker 1 returns with the whole log, and broker 3 is new. The leader's log starts
/// at a batch, inside one, or is empty.
#[test]
pub fn a_replica_that_starts_anew_recognises_retries_of_deleted_batches() {
    for (successor, log_start) in [(1, 4), (3, 2), (3, 3), (3, 4)] {
        let mut cluster = Cluster::new(&[("min.insync.replicas", "1")]);
        let topic = cluster.create("orders", &[1, 2]);
        let send = |cluster: &mut Cluster, broker| {
            [0, 2].map(|sequence| cluster.produce_in_sequence(broker, &topic, sequence, 2))
        };
        assert_eq!(send(&mut cluster, 1), [Ok(0), Ok(2)]);
        cluster.world.kill(cluster.nodes[1]);
        cluster.wait(1_000);
        cluster.delete_records(2, &topic, log_start);
        cluster.world.start(cluster.nodes[1]);
        cluster.wait(5_000);
        cluster.reassign(&topic, &[successor]);
        cluster.wait(3_000);
        assert_eq!(
            send(&mut cluster, successor),
            [Ok(0), Ok(2)],
            "broker {successor} from {log_start}"
        );
    }
}

/// The answers to a commit below min ISR, and to a fetch of the offset when the ISR is back.
fn answers_around_a_small_isr() -> (ErrorCode, Result<i64, ErrorCode>) {
    let mut cluster = Cluster::new(&[("offsets.topic.num.partitions", "1")]);
    cluster.create("orders", &[1]);
    let find = FindCoordinatorRequest {
        key: Str::from("g"),
        ..Default::default()
    };
    cluster.ask(1, find.clone(), 3);
    cluster.wait(1_000);
    let coordinator = cluster.ask(1, find, 3).node_id;
    cluster.ask(coordinator, commit_of(1), 8);
    let others = (1..=3).filter(|id| *id != coordinator as usize);
    others
        .clone()
        .for_each(|id| cluster.world.kill(cluster.nodes[id]));
    cluster.wait(1_000);
    let refused = cluster.ask(coordinator, commit_of(2), 8);
    let fetched = committed_in(&cluster.ask(coordinator, what_is_committed(), 8));
    assert_eq!(fetched, Err(ErrorCode::NOT_COORDINATOR));
    others.for_each(|id| cluster.world.start(cluster.nodes[id]));
    cluster.wait(5_000);
    let committed = committed_in(&cluster.ask(coordinator, what_is_committed(), 8));
    (
        ErrorCode(refused.topics[0].partitions[0].error_code),
        committed,
    )
}

#[test]
pub fn a_coordinator_rests_while_its_isr_is_too_small() {
    assert_eq!(
        answers_around_a_small_isr(),
        (ErrorCode::COORDINATOR_NOT_AVAILABLE, Ok(1))
    );
}
