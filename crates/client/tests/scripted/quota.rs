//! A broker answers each fetch without records, and with the wait of a quota.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use env::{Clock, Connection, Env};
use ottla_client::{Cluster, Consumer, ConsumerOptions, Isolation, Start, TopicPartition};
use protocol::{ApiKey, FetchResponse};
use types::Offset;
use world::network::SimConnection;

use crate::broker::{answer, metadata, request, versions, with_broker};

async fn throttling_broker(socket: SimConnection, fetches: Arc<AtomicU32>) {
    let apis = versions(&[
        (ApiKey::API_VERSIONS, 4),
        (ApiKey::METADATA, 9),
        (ApiKey::FETCH, 11),
    ]);
    let notice = FetchResponse {
        throttle_time_ms: 4_000,
        ..Default::default()
    };
    let (mut input, mut output) = socket.split();
    while let Some((header, _)) = request(&mut input).await {
        fetches.fetch_add((header.api_key == ApiKey::FETCH).into(), Ordering::Relaxed);
        match header.api_key {
            ApiKey::FETCH => answer(&mut output, &header, &notice).await,
            ApiKey::METADATA => answer(&mut output, &header, &metadata("orders", 1)).await,
            _ => answer(&mut output, &header, &apis).await,
        }
    }
}

#[test]
fn a_consumer_waits_as_it_is_told() {
    let fetches = Arc::new(AtomicU32::new(0));
    let counted = fetches.clone();
    with_broker(
        move |it| throttling_broker(it, counted.clone()),
        async |env, options| {
            let mut consumer = Consumer::new(&env, options, ConsumerOptions::default());
            consumer.assign([(
                TopicPartition::new("orders", 0),
                Start::Offset(Offset(0), None),
            )]);
            let end = env.clock().mono().after_ms(10_000);
            while env.clock().mono() < end {
                consumer.poll(Duration::from_millis(100)).await.unwrap();
            }
        },
    );
    assert_eq!(fetches.load(Ordering::Relaxed), 3);
}

#[test]
fn a_peek_names_the_quota() {
    let error = with_broker(
        |it| throttling_broker(it, Arc::default()),
        async |env, options| {
            let (at, deadline) = (
                TopicPartition::new("orders", 0),
                env.clock().mono().after_ms(1_000),
            );
            let mut cluster = Cluster::new(&env, options);
            let peeked = cluster
                .peek(&at, Offset(0), Isolation::default(), 100, deadline)
                .await;
            peeked.unwrap_err().to_string()
        },
    );
    assert!(error.to_lowercase().contains("quota"), "{error}");
}
