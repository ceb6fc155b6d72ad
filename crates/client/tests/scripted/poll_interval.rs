//! A member leaves its group if the application is slow, but not if a broker is (seed 0x62db3).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use env::{Clock, Connection, Env, race};
use ottla_client::{ConsumerOptions, GroupConsumer, GroupOptions};
use protocol::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use protocol::{
    ApiKey, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, FindCoordinatorResponse,
    Message,
};
use types::Uuid;
use world::network::SimConnection;

use crate::broker::{address, answer, request, versions, with_broker};

/// Assigns a partition, and never tells the name of its topic.
async fn serve(has_left: Arc<AtomicBool>, socket: SimConnection) {
    let apis = [
        (ApiKey::API_VERSIONS, 4),
        (ApiKey::METADATA, 12),
        (ApiKey::FIND_COORDINATOR, 3),
        (ApiKey::CONSUMER_GROUP_HEARTBEAT, 1),
    ];
    let (mut input, mut output) = socket.split();
    while let Some((header, mut body)) = request(&mut input).await {
        match header.api_key {
            ApiKey::API_VERSIONS => answer(&mut output, &header, &versions(&apis)).await,
            ApiKey::FIND_COORDINATOR => {
                let me = address(1);
                let response = FindCoordinatorResponse {
                    node_id: me.node_id,
                    host: me.host,
                    port: me.port,
                    ..Default::default()
                };
                answer(&mut output, &header, &response).await;
            }
            ApiKey::CONSUMER_GROUP_HEARTBEAT => {
                let asked = ConsumerGroupHeartbeatRequest::decode(&mut body, 1).unwrap();
                has_left.fetch_or(asked.member_epoch < 0, Ordering::Relaxed);
                let topic_partitions = vec![TopicPartitions {
                    topic_id: Uuid([1; 16]),
                    partitions: vec![0],
                }];
                let response = ConsumerGroupHeartbeatResponse {
                    member_epoch: 1,
                    heartbeat_interval_ms: 100,
                    assignment: Some(Assignment { topic_partitions }),
                    ..Default::default()
                };
                answer(&mut output, &header, &response).await;
            }
            _ => {}
        }
    }
}

#[test]
fn a_member_stays_as_long_as_its_poll_is_driven() {
    let has_left = Arc::new(AtomicBool::new(false));
    let flag = has_left.clone();
    let serve = move |socket| serve(flag.clone(), socket);
    let seen = with_broker(serve, async move |env, client| {
        let options = GroupOptions {
            rebalance_timeout: Duration::from_millis(500),
            ..GroupOptions::new("g")
        };
        let mut member = GroupConsumer::new(
            &env,
            client,
            ConsumerOptions::default(),
            options,
            ["orders".into()],
        )
        .unwrap();
        let wait = || env.clock().sleep_until(env.clock().mono().after_ms(2_000));
        let mut poll = Box::pin(member.poll(Duration::from_secs(60)));
        race(&mut poll, wait()).await;
        let while_driven = has_left.load(Ordering::Relaxed);
        wait().await;
        (while_driven, has_left.load(Ordering::Relaxed))
    });
    assert_eq!(seen, (false, true));
}
