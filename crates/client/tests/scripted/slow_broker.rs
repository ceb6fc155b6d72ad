//! A producer has more records than its broker takes.

use std::time::Duration;

use env::{Clock, Connection, Env};
use ottla_client::{Acks, Producer, ProducerOptions, ProducerRecord};
use protocol::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use protocol::{ApiKey, Message, ProduceRequest, ProduceResponse};
use world::SimEnv;
use world::network::SimConnection;

use crate::broker::{answer, metadata, request, versions, with_brokers};

const RECORDS: usize = 40;

/// Takes one batch in a second.
async fn slow_broker(_: i32, env: SimEnv, socket: SimConnection) {
    let apis = [
        (ApiKey::API_VERSIONS, 4),
        (ApiKey::METADATA, 9),
        (ApiKey::PRODUCE, 9),
    ];
    let (mut input, mut output) = socket.split();
    while let Some((header, mut body)) = request(&mut input).await {
        match header.api_key {
            ApiKey::API_VERSIONS => answer(&mut output, &header, &versions(&apis)).await,
            ApiKey::METADATA => answer(&mut output, &header, &metadata("orders", 1)).await,
            _ => {
                env.clock()
                    .sleep_until(env.clock().mono().after_ms(1_000))
                    .await;
                let response = ProduceResponse {
                    responses: vec![TopicProduceResponse {
                        name: "orders".into(),
                        partition_responses: vec![PartitionProduceResponse::default()],
                        ..Default::default()
                    }],
                    ..Default::default()
                };
                if ProduceRequest::decode(&mut body, 9).unwrap().acks != 0 {
                    answer(&mut output, &header, &response).await;
                }
            }
        }
    }
}

/// How many records are delivered with a timeout of ten seconds, and after how many seconds.
fn delivered(acks: Acks, is_patient: bool) -> (usize, u64) {
    with_brokers(1, slow_broker, async move |env, client| {
        let options = ProducerOptions {
            acks,
            is_patient,
            idempotent: false,
            delivery_timeout: Duration::from_secs(10),
            ..ProducerOptions::default()
        };
        let producer = Producer::new(&env, client, options).unwrap();
        let (began, mut deliveries, mut count) = (env.clock().mono(), Vec::new(), 0);
        for _ in 0..RECORDS {
            let record = ProducerRecord::new("orders", vec![0; 600_000]);
            deliveries.push(producer.send(record).await.unwrap());
        }
        for delivery in deliveries {
            count += usize::from(delivery.await.is_ok());
        }
        (count, env.clock().mono().since(began).as_secs())
    })
}

#[test]
fn a_patient_producer_waits_as_long_as_batches_are_written() {
    assert!(delivered(Acks::Leader, false).0 < RECORDS);
    assert_eq!(delivered(Acks::Leader, true).0, RECORDS);
}

/// Otherwise a program would end, and drop the records that it has reported as written.
#[test]
fn without_acks_a_record_is_delivered_when_the_socket_has_it() {
    let (count, seconds) = delivered(Acks::None, true);
    assert!(count == RECORDS && seconds > 20, "{count} in {seconds} s");
}
