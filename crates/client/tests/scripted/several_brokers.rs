//! Two brokers that disagree, lag or are silent.

use std::time::Duration;

use env::{Clock, Connection, Env};
use ottla_client::{ClientOptions, Consumer, ConsumerOptions, Reset, Start, TopicPartition};
use protocol::fetch_response::PartitionData;
use protocol::{ApiKey, FetchRequest, Message};
use types::{ErrorCode, Mono, Offset};
use world::SimEnv;
use world::network::SimConnection;

use crate::broker::{address, answer, metadata, request, versions, with_brokers};
use crate::one_partition_broken::one_record_each;

#[derive(Clone, Copy)]
struct Script {
    is_silent: bool,
    /// The leader in its metadata. The leader epoch is the same number.
    leader: i32,
    fetch_ms: i64,
    /// Changes an answer that has one record. Gets the number of the fetch on its connection.
    fetch: fn(u32, &mut PartitionData),
}

const PLAIN: Script = Script {
    is_silent: false,
    leader: 1,
    fetch_ms: 10,
    fetch: |_, _| {},
};

async fn serve(script: Script, env: SimEnv, socket: SimConnection) {
    let apis = [
        (ApiKey::API_VERSIONS, 4),
        (ApiKey::METADATA, 9),
        (ApiKey::FETCH, 12),
    ];
    let (mut input, mut output) = socket.split();
    let mut fetches = 0;
    while let Some((header, mut body)) = request(&mut input).await {
        match header.api_key {
            _ if script.is_silent => {}
            ApiKey::API_VERSIONS => answer(&mut output, &header, &versions(&apis)).await,
            ApiKey::METADATA => {
                let mut response = metadata("orders", 1);
                response.brokers.push(address(2));
                let partition = &mut response.topics[0].partitions[0];
                (partition.leader_id, partition.leader_epoch) = (script.leader, script.leader);
                answer(&mut output, &header, &response).await;
            }
            _ => {
                let asked = FetchRequest::decode(&mut body, header.api_version).unwrap();
                let mut response = one_record_each(asked);
                (script.fetch)(fetches, &mut response.responses[0].partitions[0]);
                fetches += 1;
                env.clock()
                    .sleep_until(after_ms(&env, script.fetch_ms))
                    .await;
                answer(&mut output, &header, &response).await;
            }
        }
    }
}

fn after_ms(env: &SimEnv, ms: i64) -> Mono {
    env.clock().mono().after_ms(ms)
}

/// A consumer must get records within two seconds, each once and in order.
#[track_caller]
fn check(first: Script, second: Script, set: fn(&mut ClientOptions)) {
    let serve = move |id, env, socket| serve(if id == 1 { first } else { second }, env, socket);
    let offsets = with_brokers(2, serve, async move |env, mut client| {
        set(&mut client);
        let options = ConsumerOptions {
            reset: Reset::Fail,
            ..ConsumerOptions::default()
        };
        let mut consumer = Consumer::new(&env, client, options);
        consumer.assign([(
            TopicPartition::new("orders", 0),
            Start::Offset(Offset(0), None),
        )]);
        let (mut offsets, end) = (Vec::new(), after_ms(&env, 2000));
        while env.clock().mono() < end {
            let records = consumer.poll(Duration::from_millis(100)).await.unwrap();
            offsets.extend(records.iter().map(|record| record.offset.0));
        }
        offsets
    });
    assert!(offsets.len() > 20, "{offsets:?}");
    assert!(
        offsets.iter().copied().eq(0..offsets.len() as i64),
        "{offsets:?}"
    );
}

fn refuse(data: &mut PartitionData, code: ErrorCode) {
    (data.error_code, data.records) = (code.0, None);
}

#[test]
fn a_silent_bootstrap_broker_is_passed_over() {
    let silent = Script {
        is_silent: true,
        ..PLAIN
    };
    let both = |options: &mut ClientOptions| options.bootstrap.push(("broker-2".to_owned(), 9092));
    check(silent, Script { leader: 2, ..PLAIN }, both);
    check(PLAIN, silent, both);
}

#[test]
fn a_broker_with_old_metadata_is_not_asked_for_ever() {
    let fetch = |_, data: &mut PartitionData| refuse(data, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    check(
        Script { fetch, ..PLAIN },
        Script { leader: 2, ..PLAIN },
        |_| {},
    );
}

#[test]
fn a_leader_hint_is_followed_without_new_metadata() {
    let fetch = |_, data: &mut PartitionData| {
        refuse(data, ErrorCode::NOT_LEADER_OR_FOLLOWER);
        (
            data.current_leader.leader_id,
            data.current_leader.leader_epoch,
        ) = (2, 2);
    };
    check(Script { fetch, ..PLAIN }, PLAIN, |_| {});
}

#[test]
fn a_late_answer_of_the_old_leader_repeats_no_record() {
    let often = |options: &mut ClientOptions| options.metadata_max_age = Duration::from_millis(200);
    check(
        Script {
            fetch_ms: 1000,
            ..PLAIN
        },
        Script { leader: 2, ..PLAIN },
        often,
    );
}

#[test]
fn the_preferred_replica_is_used_and_may_lag() {
    let refers =
        |_, data: &mut PartitionData| (data.preferred_read_replica, data.records) = (2, None);
    let lags = |number, data: &mut PartitionData| {
        if number == 3 {
            refuse(data, ErrorCode::OFFSET_OUT_OF_RANGE);
        }
    };
    check(
        Script {
            fetch: refers,
            ..PLAIN
        },
        Script {
            fetch: lags,
            ..PLAIN
        },
        |_| {},
    );
}
