//! Limits for connections.

use broker::{Limits, OpenFiles};
use env::{Clock, Env};
use protocol::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::{ApiVersionsRequest, IncrementalAlterConfigsRequest};
use types::ErrorCode;
use world::{NetworkProfile, Profile};

use crate::site::{Heard, OTHER_PORT, PORT, Site, Wire, limits, pause};

async fn is_served(wire: &mut Wire) -> bool {
    let answer = wire.ask(&ApiVersionsRequest::default(), 0, 1000).await;
    answer.is_some()
}

#[test]
fn connections_of_one_address_are_counted_over_all_listeners() {
    let mut site = Site::new(
        Limits {
            connections_per_ip_max: 3,
            ..limits()
        },
        &[],
    );
    site.client(|env| async move {
        let mut served = Vec::new();
        for port in [PORT, OTHER_PORT, PORT] {
            let mut wire = Wire::to(&env, port).await;
            assert!(is_served(&mut wire).await);
            served.push(wire);
        }
        for port in [PORT, OTHER_PORT] {
            // Accepted and closed at once.
            let mut wire = Wire::to(&env, port).await;
            assert_eq!(wire.hear(1000).await, Heard::Closed);
        }
        drop(served.pop());
        pause(&env, 100).await;
        let mut wire = Wire::to(&env, OTHER_PORT).await;
        assert!(is_served(&mut wire).await, "there is room again");
    });
    site.refused_only("connections_per_ip", 2);
}

#[test]
fn connections_beyond_the_limit_wait_for_one_to_end() {
    let mut site = Site::new(
        Limits {
            open_files: OpenFiles {
                connections: 2,
                logs: 100,
            },
            ..limits()
        },
        &[],
    );
    site.client(|env| async move {
        // Both connections use one listener. No capacity is reserved for the other one.
        let mut served = Vec::new();
        for _ in 0..2 {
            let mut wire = Wire::to(&env, PORT).await;
            assert!(is_served(&mut wire).await);
            served.push(wire);
        }
        let mut waiting = Wire::to(&env, OTHER_PORT).await;
        assert!(!is_served(&mut waiting).await);
        served.pop();
        let heard = waiting.hear(1000).await;
        assert!(matches!(heard, Heard::Frame(_)), "{heard:?}");
    });
    assert_eq!(site.refused("internal"), 0);
}

/// Sets a key for all brokers, or deletes it.
async fn set(wire: &mut Wire, key: &str, value: Option<&str>) -> ErrorCode {
    let resources = vec![AlterConfigsResource {
        resource_type: 4,
        resource_name: "".into(),
        configs: vec![AlterableConfig {
            name: key.into(),
            config_operation: value.is_none().into(),
            value: value.map(Into::into),
        }],
    }];
    let request = IncrementalAlterConfigsRequest {
        resources,
        validate_only: false,
    };
    let response = wire.ask(&request, 1, 60_000).await.unwrap();
    assert_eq!(response.responses.len(), 1);
    ErrorCode(response.responses[0].error_code)
}

#[test]
fn limits_of_connections_change_at_runtime() {
    let mut site = Site::new(limits(), &[]);
    site.client(|env| async move {
        let operator = &mut Wire::to(&env, PORT).await;
        let too_many = set(operator, "max.connections", Some("1000000")).await;
        assert_eq!(too_many, ErrorCode::INVALID_REQUEST);
        set(operator, "max.connections", Some("1")).await;
        let mut waiting = Wire::to(&env, PORT).await;
        assert!(!is_served(&mut waiting).await);
        set(operator, "max.connections", None).await;
        assert!(matches!(waiting.hear(1000).await, Heard::Frame(_)));

        set(operator, "max.connections.per.ip", Some("2")).await;
        assert_eq!(Wire::to(&env, PORT).await.hear(1000).await, Heard::Closed);
        set(operator, "max.connections.per.ip", None).await;

        set(operator, "max.connection.creation.rate", Some("2")).await;
        let start = env.clock().mono();
        for _ in 0..60 {
            assert!(is_served(&mut Wire::to(&env, PORT).await).await);
        }
        assert!(env.clock().mono().since(start).as_secs() >= 10);
    });
}

/// How long a client waits after 100 connections that were reset before they were accepted.
pub fn waits_after_resets() -> i64 {
    let mut site = Site::new(limits(), &[]);
    site.client(|env| async move {
        for _ in 0..100 {
            let reset = env.network().connect_and_reset("broker", PORT).await;
            reset.expect("it listens");
        }
        let start = env.clock().mono();
        let mut wire = Wire::connect(&env).await;
        let answer = wire.ask(&ApiVersionsRequest::default(), 0, 600_000).await;
        assert!(answer.is_some());
        env.clock().mono().since(start).as_millis() as i64
    })
}

#[test]
fn connections_that_ended_before_they_were_accepted_hold_up_nobody() {
    let waits_ms = waits_after_resets();
    assert!(waits_ms < 100, "{waits_ms} ms");
}

#[test]
fn listeners_outlive_connections_that_cannot_be_had() {
    let mut site = Site::with(
        Profile {
            network: NetworkProfile {
                accept_error_ppm: 700_000,
                ..NetworkProfile::calm()
            },
            ..Profile::calm()
        },
        limits(),
        &[],
    );
    site.client(|env| async move {
        for _ in 0..20 {
            let mut wire = Wire::connect(&env).await;
            let answer = wire.ask(&ApiVersionsRequest::default(), 0, 60_000).await;
            assert!(answer.is_some());
        }
    });
}
