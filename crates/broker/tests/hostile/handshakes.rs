//! Many clients begin a TLS handshake at once. A stand-in for TLS has its messages and its cost.

use std::hint::black_box;
use std::sync::Arc;

use broker::{BrokerConfig, ListenerSecurity};
use channel::{Handshake, Stream, TlsAcceptor};
use futures_util::future::join_all;
use protocol::ApiVersionsRequest;
use security::Principal;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use world::SimEnv;

use crate::answers::produce;
use crate::neighbours::{assert_no_stall, site_of, used_ns};
use crate::site::{Heard, OTHER_PORT, Site, Wire, config, frame, limits};

#[derive(Debug)]
struct Signer {
    ms: usize,
}

impl TlsAcceptor for Signer {
    fn accept(&self, mut socket: Box<dyn Stream>) -> Handshake<'_, (Box<dyn Stream>, Principal)> {
        Box::pin(async move {
            socket.read_u8().await?;
            drop(black_box(Vec::<u8>::with_capacity(self.ms * 500_000)));
            socket.write_u32(0).await?;
            // TLS skips some records, too.
            while socket.read_u8().await? == 0 {}
            Ok((socket, Principal::ANONYMOUS))
        })
    }

    fn requires_certificate(&self) -> bool {
        false
    }

    fn valid_until_seconds(&self) -> Option<u64> {
        None
    }
}

/// Its second listener needs so long for a signature.
fn site(ms: usize) -> Site {
    let mut config: BrokerConfig = config(limits(), &[]);
    // A crowd takes over half of them.
    config.limits.open_files.connections = 210;
    let security = ListenerSecurity {
        tls: Some(Arc::new(Signer { ms })),
        sasl: None,
    };
    (config.security.listeners).insert(config.listeners[1].name.clone(), security);
    site_of(1, config)
}

/// Returns how many clients got a signature, and how many were then served.
async fn crowd(env: SimEnv, clients: usize) -> (usize, usize) {
    let connect = async |_| {
        let mut wire = Wire::to(&env, OTHER_PORT).await;
        // The node has accepted the connection by then.
        wire.pause(20).await;
        wire.send(&[1]).await;
        let Heard::Frame(_) = wire.hear(60_000).await else {
            return None;
        };
        wire.pause(100).await;
        wire.send(&[2]).await;
        Some(wire.ask(&ApiVersionsRequest::default(), 0, 60_000).await)
    };
    let results = join_all((0..clients).map(connect)).await;
    let signed = results.iter().flatten();
    (signed.clone().count(), signed.flatten().count())
}

#[test]
pub fn producers_do_not_wait_for_handshakes() {
    assert_no_stall(site(5), |env| async {
        assert_eq!(crowd(env, 60).await, (60, 60));
    });
}

#[test]
pub fn only_the_handshake_has_a_limit_of_bytes() {
    site(0).client(|env| async move {
        for (skipped, is_served) in [(200_000, true), (300_000, false)] {
            let mut wire = Wire::to(&env, OTHER_PORT).await;
            wire.send(&[1]).await;
            wire.hear(1_000).await;
            let is_open = wire.send(&[vec![0; skipped], vec![2]].concat()).await
                && wire
                    .send(&frame(&produce(&"load".into(), 300_000), 9))
                    .await;
            assert_eq!(
                is_open && matches!(wire.hear(5_000).await, Heard::Frame(_)),
                is_served
            );
        }
    });
}

#[test]
pub fn a_crowd_that_is_too_large_wastes_no_signature() {
    let mut site = site(60);
    site.meter_cpu(used_ns);
    let (signed, served) = site.client(|env| crowd(env, 200));
    assert!((100..200).contains(&signed), "{signed}");
    assert_eq!(served, signed);
}

#[test]
fn a_handshake_may_take_ten_minutes_on_a_node_with_room() {
    site(0).client(|env| async move {
        for (pause_ms, is_served) in [(290_000, true), (310_000, false)] {
            let mut wire = Wire::to(&env, OTHER_PORT).await;
            for step in [1, 2] {
                wire.pause(pause_ms).await;
                wire.send(&[step]).await;
                wire.hear(1_000).await;
            }
            let answer = wire.ask(&ApiVersionsRequest::default(), 0, 1_000).await;
            assert_eq!(answer.is_some(), is_served);
        }
    });
}
