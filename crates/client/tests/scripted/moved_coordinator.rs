//! The coordinator of a classic member moves while the application processes records.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use env::{Clock, Connection, Env};
use ottla_client::{ConsumerOptions, GroupConsumer, GroupOptions, GroupProtocol};
use protocol::{
    ApiKey, FindCoordinatorResponse, HeartbeatResponse, JoinGroupResponse, SyncGroupResponse,
};
use types::ErrorCode;
use world::network::SimConnection;

use crate::broker::{address, answer, request, versions, with_brokers};

/// Broker 1 is the coordinator until the first heartbeat. `beats` counts those of each broker.
async fn serve(id: i32, beats: Arc<[AtomicUsize; 3]>, socket: SimConnection) {
    let apis = [
        (ApiKey::API_VERSIONS, 4),
        (ApiKey::METADATA, 9),
        (ApiKey::FIND_COORDINATOR, 3),
        (ApiKey::JOIN_GROUP, 5),
        (ApiKey::SYNC_GROUP, 3),
        (ApiKey::HEARTBEAT, 3),
    ];
    let (mut input, mut output) = socket.split();
    while let Some((header, _)) = request(&mut input).await {
        match header.api_key {
            ApiKey::API_VERSIONS => answer(&mut output, &header, &versions(&apis)).await,
            ApiKey::METADATA => {
                answer(&mut output, &header, &crate::broker::metadata("orders", 1)).await
            }
            ApiKey::FIND_COORDINATOR => {
                let it = address(1 + i32::from(beats[1].load(Ordering::Relaxed) > 0));
                let response = FindCoordinatorResponse {
                    node_id: it.node_id,
                    host: it.host,
                    port: it.port,
                    ..Default::default()
                };
                answer(&mut output, &header, &response).await;
            }
            ApiKey::JOIN_GROUP => {
                let response = JoinGroupResponse {
                    generation_id: 1,
                    protocol_name: Some("range".into()),
                    leader: "other".into(),
                    member_id: "me".into(),
                    ..Default::default()
                };
                answer(&mut output, &header, &response).await;
            }
            ApiKey::SYNC_GROUP => answer(&mut output, &header, &SyncGroupResponse::default()).await,
            _ => {
                beats[id as usize].fetch_add(1, Ordering::Relaxed);
                let response = HeartbeatResponse {
                    error_code: if id == 1 {
                        ErrorCode::NOT_COORDINATOR.0
                    } else {
                        0
                    },
                    ..Default::default()
                };
                answer(&mut output, &header, &response).await;
            }
        }
    }
}

#[test]
fn heartbeats_follow_the_coordinator_without_a_poll() {
    let beats = Arc::<[AtomicUsize; 3]>::default();
    let counted = beats.clone();
    let serve = move |id, _, socket| serve(id, counted.clone(), socket);
    with_brokers(2, serve, async |env, client| {
        let options = GroupOptions {
            protocol: GroupProtocol::Classic,
            heartbeat_interval: Duration::from_secs(3),
            ..GroupOptions::new("g")
        };
        let topics = ["orders".into()];
        let mut member =
            GroupConsumer::new(&env, client, ConsumerOptions::default(), options, topics).unwrap();
        for _ in 0..2 {
            member.poll(Duration::from_millis(500)).await.unwrap();
        }
        for _ in 0..2 {
            let clock = env.clock();
            clock.sleep_until(clock.mono().after_ms(30_000)).await;
            member.poll(Duration::ZERO).await.unwrap();
        }
    });
    let beats = beats.each_ref().map(|it| it.load(Ordering::Relaxed));
    assert_eq!(beats, [0, 1, 19]);
}
