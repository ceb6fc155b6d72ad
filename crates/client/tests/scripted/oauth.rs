//! A connection gets a new token for each login.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};

use env::{Clock, Connection as _, Env};
use ottla_client::{Cluster, Credentials, Topics};
use protocol::{
    ApiKey, Message, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeResponse,
};
use world::network::SimConnection;

use crate::broker::{answer, metadata, request, versions, with_broker};

/// Notes the tokens of each connection. A session lasts eight seconds.
async fn serve(logins: Arc<Mutex<Vec<Vec<String>>>>, socket: SimConnection) {
    let apis = [(ApiKey::API_VERSIONS, 4), (ApiKey::METADATA, 9)];
    let (mut input, mut output) = socket.split();
    logins.lock().unwrap().push(Vec::new());
    while let Some((header, mut body)) = request(&mut input).await {
        match header.api_key {
            ApiKey::API_VERSIONS => answer(&mut output, &header, &versions(&apis)).await,
            ApiKey::SASL_HANDSHAKE => {
                answer(&mut output, &header, &SaslHandshakeResponse::default()).await
            }
            ApiKey::SASL_AUTHENTICATE => {
                let message = SaslAuthenticateRequest::decode(&mut body, 1)
                    .unwrap()
                    .auth_bytes;
                let token = str::from_utf8(&message)
                    .unwrap()
                    .rsplit(' ')
                    .next()
                    .unwrap();
                let token = token.trim_end_matches('\x01').to_owned();
                logins.lock().unwrap().last_mut().unwrap().push(token);
                let response = SaslAuthenticateResponse {
                    session_lifetime_ms: 8_000,
                    ..Default::default()
                };
                answer(&mut output, &header, &response).await;
            }
            _ => answer(&mut output, &header, &metadata("t", 1)).await,
        }
    }
}

#[test]
fn tokens_are_renewed_and_a_failing_provider_is_asked_again() {
    let logins = Arc::new(Mutex::new(Vec::new()));
    let noted = logins.clone();
    let serve = move |socket| serve(noted.clone(), socket);
    with_broker(serve, async |env, mut client| {
        let calls = AtomicU32::new(0);
        let fetch = move || {
            std::future::ready(match calls.fetch_add(1, Ordering::Relaxed) {
                0 | 2 => Err("the provider is down"),
                call => Ok(format!("token-{call}\n")),
            })
        };
        client.security.sasl = Some(Credentials::oauth(fetch).into());
        let mut cluster = Cluster::new(&env, client);
        for _ in 0..20 {
            cluster
                .refresh_until(Topics::All, cluster.deadline())
                .await
                .unwrap();
            env.clock().sleep_until(cluster.now().after_ms(500)).await;
        }
    });
    // The second connection stays open while the provider is down again.
    assert_eq!(
        *logins.lock().unwrap(),
        [vec![], vec!["token-1", "token-3"]]
    );
}
