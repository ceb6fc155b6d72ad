//! A consumer starts at a committed offset, and asks a leader that does not know that it was replaced.

use std::time::Duration;

use env::{Clock, Connection, Env};
use ottla_client::{Consumer, ConsumerOptions, Reset, Start, TopicPartition};
use protocol::{ApiKey, FetchRequest, Message};
use types::{ErrorCode, LeaderEpoch, Offset};
use world::SimEnv;
use world::network::SimConnection;

use crate::broker::{answer, metadata, request, versions, with_brokers};
use crate::one_partition_broken::one_record_each;

/// For a second after the connection is made, it leads epoch 0 with an empty log.
async fn lagging_broker(_: i32, env: SimEnv, socket: SimConnection) {
    let apis = [
        (ApiKey::API_VERSIONS, 4),
        (ApiKey::METADATA, 9),
        (ApiKey::FETCH, 11),
    ];
    let learns_at = env.clock().mono().after_ms(1_000);
    let (mut input, mut output) = socket.split();
    while let Some((header, mut body)) = request(&mut input).await {
        match header.api_key {
            ApiKey::API_VERSIONS => answer(&mut output, &header, &versions(&apis)).await,
            ApiKey::METADATA => {
                let mut response = metadata("orders", 1);
                response.topics[0].partitions[0].leader_epoch =
                    (env.clock().mono() > learns_at).into();
                answer(&mut output, &header, &response).await;
            }
            _ => {
                let asked = FetchRequest::decode(&mut body, header.api_version).unwrap();
                let is_old = asked.topics[0].partitions[0].current_leader_epoch == 0;
                let mut response = one_record_each(asked);
                if is_old {
                    response.responses[0].partitions[0].error_code =
                        ErrorCode::OFFSET_OUT_OF_RANGE.0;
                }
                answer(&mut output, &header, &response).await;
            }
        }
    }
}

/// The first offset that a consumer gets, if it starts at offset 5 after a record of `epoch`.
fn first_offset(epoch: i32) -> Result<Offset, Option<ErrorCode>> {
    with_brokers(1, lagging_broker, async move |env, options| {
        let strict = ConsumerOptions {
            reset: Reset::Fail,
            ..ConsumerOptions::default()
        };
        let mut consumer = Consumer::new(&env, options, strict);
        let start = Start::Offset(Offset(5), Some(LeaderEpoch(epoch)));
        consumer.assign([(TopicPartition::new("orders", 0), start)]);
        let records = consumer.poll(Duration::from_secs(10)).await;
        records.map(|it| it[0].offset).map_err(|error| error.code())
    })
}

#[test]
fn only_a_leader_as_new_as_the_position_can_refuse_it() {
    assert_eq!(first_offset(1), Ok(Offset(5)));
    assert_eq!(first_offset(0), Err(Some(ErrorCode::OFFSET_OUT_OF_RANGE)));
}
