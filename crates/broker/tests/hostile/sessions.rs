//! Fetch sessions in which partitions have been quiet for a while.

use env::{Clock, Env};
use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::fetch_request::FetchPartition;
use protocol::fetch_response::PartitionData;
use protocol::{DeleteRecordsRequest, DeleteTopicsRequest, FetchRequest, ProduceRequest, Str};
use types::ErrorCode;
use world::SimEnv;

use crate::answers::produce;
use crate::site::{Site, Wire, await_a_record, frame, limits, pause};

const TOPIC: &str = "orders";

struct Consumer {
    wire: Wire,
    session_id: i32,
    epoch: i32,
}

impl Consumer {
    /// It has read the only record of partition 0, and all its partitions rest.
    async fn at_rest(env: &SimEnv) -> (Consumer, Wire) {
        let mut other = Wire::connect(env).await;
        other.create(&TOPIC.into(), 100).await;
        write(&mut other, -1).await;
        pause(env, 10_000).await;
        let mut request = await_a_record(&TOPIC.into(), 0);
        request.session_epoch = 0;
        let at_end = |partition| FetchPartition {
            partition,
            fetch_offset: (partition == 0).into(),
            partition_max_bytes: 1000,
            ..Default::default()
        };
        // Partition 0 is the last one that a fetch asks although it rests.
        request.topics[0].partitions = (0..100).rev().map(at_end).collect();
        let mut wire = Wire::connect(env).await;
        let session_id = wire.ask(&request, 12, 1_000).await.unwrap().session_id;
        let mut consumer = Consumer {
            wire,
            session_id,
            epoch: 0,
        };
        for _ in 0..2 {
            assert_eq!(consumer.fetch().await, []);
        }
        (consumer, other)
    }

    async fn begin_fetch(&mut self, max_wait_ms: i32) {
        self.epoch += 1;
        let request = FetchRequest {
            session_id: self.session_id,
            session_epoch: self.epoch,
            topics: Vec::new(),
            ..await_a_record(&TOPIC.into(), max_wait_ms)
        };
        assert!(self.wire.send(&frame(&request, 12)).await);
    }

    async fn answer(&mut self) -> Vec<PartitionData> {
        let answer = self.wire.answer::<FetchRequest>(12, 60_000).await.unwrap();
        assert_eq!(answer.error_code, 0);
        let topics = answer.responses.into_iter();
        topics.flat_map(|it| it.partitions).collect()
    }

    async fn fetch(&mut self) -> Vec<PartitionData> {
        self.begin_fetch(0).await;
        self.answer().await
    }
}

async fn write(wire: &mut Wire, acks: i16) {
    let request = ProduceRequest {
        acks,
        ..produce(&Str::from(TOPIC), 10)
    };
    let answer = wire.ask(&request, 9, 60_000).await.unwrap();
    assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
}

fn has_one_with_records(answer: &[PartitionData]) -> bool {
    matches!(answer, [only] if only.records.as_ref().is_some_and(|it| !it.is_empty()))
}

#[test]
fn a_record_for_a_resting_partition_ends_the_wait() {
    Site::new(limits(), &[]).client(|env| async move {
        let (mut consumer, mut producer) = Consumer::at_rest(&env).await;
        consumer.begin_fetch(30_000).await;
        pause(&env, 100).await;
        let began = env.clock().mono();
        write(&mut producer, -1).await;
        assert!(has_one_with_records(&consumer.answer().await));
        assert!(env.clock().mono() < began.after_ms(1_000));
    });
}

#[test]
pub fn an_acknowledged_record_is_in_the_next_fetch_of_a_session() {
    let mut slow_syncs = world::Profile::calm();
    slow_syncs.disk.sync_ns = 10_000_000;
    Site::with(slow_syncs, limits(), &[]).client(|env| async move {
        let (mut consumer, mut producer) = Consumer::at_rest(&env).await;
        write(&mut producer, 1).await;
        assert!(has_one_with_records(&consumer.fetch().await));
    });
}

#[test]
fn a_session_learns_of_deletions_in_resting_partitions() {
    Site::new(limits(), &[]).client(|env| async move {
        let (mut consumer, mut admin) = Consumer::at_rest(&env).await;
        let trim = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic {
                name: TOPIC.into(),
                partitions: vec![DeleteRecordsPartition {
                    partition_index: 0,
                    offset: 1,
                }],
            }],
            timeout_ms: 5_000,
        };
        admin.ask(&trim, 2, 60_000).await.unwrap();
        let starts = consumer.fetch().await.into_iter();
        assert!(starts.map(|it| it.log_start_offset).eq([1]));

        let delete = DeleteTopicsRequest {
            topic_names: vec![TOPIC.into()],
            timeout_ms: 5_000,
            ..Default::default()
        };
        admin.ask(&delete, 5, 60_000).await.unwrap();
        let errors = consumer.fetch().await.into_iter().map(|it| it.error_code);
        assert!(errors.eq([ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.0; 100]));
    });
}
