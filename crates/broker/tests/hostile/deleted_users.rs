//! A user's sessions and tokens end with its password, and a stranger cannot tell which users exist.

use base64::prelude::{BASE64_STANDARD, Engine};
use broker::BrokerConfig;
use channel::{Credentials, Dialer};
use protocol::{
    AlterUserScramCredentialsRequest, ApiVersionsRequest, CreateDelegationTokenRequest,
    CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeUserScramCredentialsRequest, ExpireDelegationTokenRequest, SaslAuthenticateRequest,
    SaslHandshakeRequest, Str, encode_request,
};
use security::Secret;
use security::acl::Operation::All;
use security::acl::Resource::{Topic, User};
use security::sasl::scram::{Hash, Salt};
use world::SimEnv;

use crate::answers::produce;
use crate::nodes::{Nodes, founder, host};
use crate::secured::{SCRAM, add, allow, plain, secure, secured};
use crate::site::{Heard, PORT, Wire, await_a_record, frame};

const TOPIC: Str = Str::from_static("t");
/// Not those of a decoy in a cluster without users.
const ITERATIONS: i32 = 4097;

/// `None` deletes the user.
async fn set_password(wire: &mut Wire, user: &str, password: Option<&str>) {
    let mut request = AlterUserScramCredentialsRequest::default();
    if let Some(password) = password {
        let salt = Salt {
            iterations: ITERATIONS,
            ..Salt::derive(password.as_bytes(), Hash::Sha256, user)
        };
        let salted = Hash::Sha256.salted_password(&Secret::new(password), &salt);
        let it = add(&mut request.upsertions);
        (it.name, it.mechanism) = (user.into(), Hash::Sha256 as i8);
        (it.iterations, it.salt) = (salt.iterations, salt.bytes);
        it.salted_password = salted.expose().to_vec().into();
    } else {
        let it = add(&mut request.deletions);
        (it.name, it.mechanism) = (user.into(), Hash::Sha256 as i8);
    }
    assert_eq!(wire.call(&request, 0).await.results[0].error_code, 0);
}

fn scram(user: &str, password: &str) -> Credentials {
    Credentials::new(SCRAM, user, Secret::new(password))
}

fn of_token(token: &CreateDelegationTokenResponse) -> Credentials {
    let mut login = scram(&token.token_id, &BASE64_STANDARD.encode(&token.hmac));
    login.is_delegated = true;
    login
}

async fn session(env: &SimEnv, host: &str, login: &Credentials) -> Wire {
    let mut wire = Wire::at(env, host, PORT).await;
    wire.log_in(login).await.unwrap();
    wire
}

async fn is_closed(wire: &mut Wire) -> bool {
    wire.hear(1_000).await == Heard::Closed
}

#[test]
fn a_waiting_fetch_gets_no_record_after_its_password_has_gone() {
    for new in [None, Some("new")] {
        let mut site = secured(0);
        site.client(|env| async move {
            let mut admin = Wire::of(&env, "admin").await;
            admin.create(&TOPIC, 1).await;
            assert!(admin.set_acls(&[allow("eve", All, Topic, "t")], true).await);
            for user in ["eve", "ann"] {
                set_password(&mut admin, user, Some("old")).await;
            }
            let mut other = session(&env, "broker", &scram("ann", "old")).await;
            let mut idle = session(&env, "broker", &scram("eve", "old")).await;
            let mut waiting = session(&env, "broker", &scram("eve", "old")).await;
            admin.pause(1_000).await;
            let fetch = frame(&await_a_record(&TOPIC, 50_000), 12);
            waiting.send(&fetch).await;
            assert_eq!(waiting.hear(500).await, Heard::Nothing);
            set_password(&mut admin, "eve", new).await;
            admin.call(&produce(&TOPIC, 1), 9).await;
            assert!(is_closed(&mut idle).await && is_closed(&mut waiting).await);
            assert!(!is_closed(&mut other).await);
        });
        site.refused_only("revoked", 2);
    }
}

#[test]
fn a_user_gets_the_response_to_the_change_of_its_own_password() {
    secured(0).client(|env| async move {
        set_password(&mut Wire::of(&env, "admin").await, "admin", Some("old")).await;
        let old = scram("admin", "old");
        let mut own = session(&env, "broker", &old).await;
        let mut other = session(&env, "broker", &old).await;
        set_password(&mut own, "admin", Some("new")).await;
        assert!(is_closed(&mut own).await && is_closed(&mut other).await);
    });
}

#[test]
fn tokens_end_with_the_password_of_their_owner_or_requester() {
    for new in [None, Some("new")] {
        secured(0).client(|env| async move {
            let mut admin = Wire::of(&env, "admin").await;
            set_password(&mut admin, "eve", Some("old")).await;
            let rule = allow("eve", All, User, "User:bob");
            assert!(admin.set_acls(&[rule], true).await);
            let of = |owner: &str| CreateDelegationTokenRequest {
                owner_principal_type: Some("User".into()),
                owner_principal_name: Some(owner.into()),
                ..Default::default()
            };
            let mut eve = session(&env, "broker", &scram("eve", "old")).await;
            let ending = [
                of_token(&admin.call(&of("eve"), 3).await),
                of_token(&eve.call(&of("bob"), 3).await),
            ];
            let mut renewable = of("bob");
            let renewer = add(&mut renewable.renewers);
            (renewer.principal_type, renewer.principal_name) = ("User".into(), "eve".into());
            let lasting = admin.call(&renewable, 3).await;
            let mut wires = Vec::new();
            for login in &ending {
                wires.push(session(&env, "broker", login).await);
            }
            let mut other = session(&env, "broker", &of_token(&lasting)).await;

            set_password(&mut admin, "eve", new).await;
            for (wire, login) in wires.iter_mut().zip(&ending) {
                assert!(is_closed(wire).await);
                assert!(Wire::connect(&env).await.log_in(login).await.is_err());
            }
            assert!(!is_closed(&mut other).await);
            let all = DescribeDelegationTokenRequest { owners: None };
            let left = admin.call(&all, 3).await.tokens;
            let renewers: Vec<_> = left.iter().map(|it| it.renewers.len()).collect();
            assert_eq!(renewers, [usize::from(new.is_some())]);

            let expire = ExpireDelegationTokenRequest {
                hmac: lasting.hmac,
                expiry_time_period_ms: 0,
            };
            assert_eq!(admin.call(&expire, 2).await.error_code, 0);
            assert!(is_closed(&mut other).await);
        });
    }
}

/// The nodes log in to each other with SCRAM, as the user `node`.
fn three() -> Nodes {
    Nodes::new(1, 3, |n| -> BrokerConfig {
        let mut config = secure(founder(n), 0);
        let dialer = Dialer {
            tls: None,
            sasl: Some(scram("node", "of the nodes").into()),
        };
        (config.security.to_controllers, config.security.to_brokers) = (dialer.clone(), dialer);
        let (key, ms) = ("metadata.log.max.snapshot.interval.ms", "5000");
        config.static_configs.insert(key.into(), ms.into());
        config
    })
}

fn ask<F>(nodes: &mut Nodes, body: impl FnOnce(SimEnv) -> F) -> F::Output
where
    F: Future<Output: Send + 'static> + Send + 'static,
{
    let env = nodes.world.env(nodes.client);
    nodes.world.block_on(nodes.client, body(env)).unwrap()
}

#[test]
fn sessions_end_on_all_nodes_but_not_those_of_the_nodes() {
    ask(&mut three(), |env| async move {
        let mut admin = session(&env, &host(1), &plain("admin")).await;
        for user in ["eve", "node"] {
            set_password(&mut admin, user, Some("stored")).await;
        }
        admin.pause(1_000).await;
        let (mut of_eve, mut of_nodes) = (Vec::new(), Vec::new());
        for n in 1..=3 {
            of_eve.push(session(&env, &host(n), &scram("eve", "stored")).await);
            of_nodes.push(session(&env, &host(n), &scram("node", "of the nodes")).await);
        }
        for (user, password) in [("node", Some("new")), ("node", None), ("eve", None)] {
            set_password(&mut admin, user, password).await;
        }
        for (eve, node) in of_eve.iter_mut().zip(&mut of_nodes) {
            assert!(is_closed(eve).await && !is_closed(node).await);
        }
        admin.create(&TOPIC, 3).await;
    });
}

#[test]
fn a_node_that_logs_in_as_a_stored_user_outlasts_a_new_password() {
    secured(0).client(|env| async move {
        let mut admin = Wire::of(&env, "admin").await;
        set_password(&mut admin, "node", Some("old")).await;
        let mut node = Wire::connect(&env).await;
        let claim = encode_request(7, Some(peers::CLIENT_ID), &ApiVersionsRequest::default(), 0);
        node.send(&claim.unwrap().concat()).await;
        node.answer::<ApiVersionsRequest>(0, 1_000).await.unwrap();
        node.log_in(&scram("node", "old")).await.unwrap();
        set_password(&mut admin, "node", Some("new")).await;
        assert!(!is_closed(&mut node).await);
        set_password(&mut admin, "node", None).await;
        assert!(is_closed(&mut node).await);
    });
}

/// The salts and iterations that node `n` tells for a real user, the user of the nodes, and an unknown name.
fn challenges(nodes: &mut Nodes, n: i32) -> Vec<String> {
    ask(nodes, |env| async move {
        let mut all = Vec::new();
        for user in ["eve", "node", "nobody"] {
            let mut wire = Wire::at(&env, &host(n), PORT).await;
            let mechanism = SCRAM.name().into();
            wire.call(&SaslHandshakeRequest { mechanism }, 1).await;
            let auth_bytes = format!("n,,n={user},r=A").into();
            let challenge = wire.call(&SaslAuthenticateRequest { auth_bytes }, 1).await;
            let text = String::from_utf8_lossy(&challenge.auth_bytes);
            all.push(text.split_once(',').unwrap().1.to_owned());
        }
        all
    })
}

#[test]
fn decoys_come_from_a_secret_that_all_nodes_keep() {
    let nodes = &mut three();
    // The cluster id is enough to compute these.
    let public = challenges(nodes, 1);
    ask(nodes, |env| async move {
        let mut admin = session(&env, &host(1), &plain("admin")).await;
        set_password(&mut admin, "eve", Some("old")).await;
        let all = DescribeUserScramCredentialsRequest { users: None };
        assert_eq!(admin.call(&all, 0).await.results.len(), 1);
        admin.pause(15_000).await;
    });
    let first = challenges(nodes, 1);
    for (it, public) in first.iter().zip(&public) {
        assert_eq!(it.split_once(',').unwrap().1, format!("i={ITERATIONS}"));
        assert_eq!(it.len(), public.len());
        assert_ne!(it.split(',').next(), public.split(',').next());
    }
    (1..=3).for_each(|n| nodes.kill(n));
    (1..=3).for_each(|n| nodes.start(n));
    (1..=3).for_each(|n| nodes.ready(n).unwrap());
    for n in 1..=3 {
        assert_eq!(challenges(nodes, n), first);
    }
}
