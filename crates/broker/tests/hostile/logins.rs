//! What a listener with SASL does with the bytes of strangers, and when sessions end.

use base64::prelude::{BASE64_STANDARD, Engine};
use channel::Credentials;
use client::{Admin, ClientOptions};
use env::{Clock, Env};
use protocol::{
    AlterUserScramCredentialsRequest, ApiVersionsRequest, CreateDelegationTokenRequest,
    DescribeUserScramCredentialsRequest, MetadataRequest, RenewDelegationTokenRequest,
};
use security::Secret;
use security::acl::{Operation, Resource};
use types::ErrorCode;

use crate::answers::produce;
use crate::secured::{SCRAM, add, allow, plain, secure, secured};
use crate::site::{self, Heard, Site, Wire, await_a_record, head, pause};

fn sized(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

fn request(key: i16, version: i16, body: &[u8]) -> Vec<u8> {
    [&head(14 + body.len() as u32, key, version), body].concat()
}

fn handshake(version: i16, mechanism: &str) -> Vec<u8> {
    request(17, version, &sized(mechanism.as_bytes())[2..])
}

fn authenticate(message: &[u8]) -> Vec<u8> {
    request(36, 1, &sized(message))
}

/// Sends the frames one by one, and a ListGroups request behind them. Returns all answers, and whether
/// the broker hangs up.
fn answers(frames: &[Vec<u8>]) -> (Vec<Vec<u8>>, bool) {
    let frames = [frames, &[request(16, 0, b"")]].concat();
    secured(0).client(|env| async move {
        let (mut wire, mut answers) = (Wire::connect(&env).await, Vec::new());
        for frame in frames {
            wire.send(&frame).await;
            match wire.hear(1_000).await {
                Heard::Frame(frame) => answers.push(frame.to_vec()),
                end => return (answers, end == Heard::Closed),
            }
        }
        (answers, false)
    })
}

#[test]
fn each_wrong_step_ends_the_connection() {
    let (hello, good) = (|| handshake(1, "PLAIN"), || authenticate(b"\0bob\0bob"));
    let cases: [(&str, Vec<Vec<u8>>, &[u8]); 19] = [
        ("no login", vec![], &[]),
        ("no handshake", vec![good()], &[]),
        ("only a handshake", vec![hello()], &[0]),
        (
            "ApiVersions in a login",
            vec![hello(), request(18, 0, b"")],
            &[0, 34],
        ),
        ("an empty request", vec![hello(), sized(b"")], &[0]),
        (
            "a second handshake of version 0",
            vec![hello(), good(), handshake(0, "PLAIN")],
            &[0, 0, 34],
        ),
        ("two handshakes", vec![hello(), hello(), good()], &[0, 34]),
        (
            "another mechanism",
            vec![handshake(1, "GSSAPI"), hello()],
            &[33],
        ),
        (
            "a second guess",
            vec![hello(), authenticate(b"\0bob\0x"), good()],
            &[0, 58],
        ),
        (
            "no password",
            vec![hello(), authenticate(b"\0nobody\0")],
            &[0, 58],
        ),
        (
            "for another",
            vec![hello(), authenticate(b"admin\0bob\0bob")],
            &[0, 58],
        ),
        (
            "half of SCRAM",
            vec![handshake(1, SCRAM.name()), authenticate(b"n,,n=a,r=b")],
            &[0, 0],
        ),
        ("a large password", vec![hello(), head(8_193, 36, 1)], &[0]),
        (
            "a large token",
            vec![handshake(1, "OAUTHBEARER"), head(524_289, 36, 1)],
            &[0],
        ),
        ("a large request", vec![head(1 << 20, 0, 9)], &[]),
        (
            "an empty raw message",
            vec![handshake(0, "PLAIN"), sized(b"")],
            &[0],
        ),
        (
            "endless ApiVersions",
            vec![request(18, 0, b""); 20],
            &[0; 8],
        ),
        (
            "another mechanism later",
            vec![
                hello(),
                good(),
                handshake(1, SCRAM.name()),
                authenticate(b"n,,n=bob,r=b"),
            ],
            &[0, 0, 0, 58],
        ),
        (
            "another principal later",
            vec![hello(), good(), hello(), authenticate(b"\0admin\0admin")],
            &[0, 0, 0, 58],
        ),
    ];
    for (name, frames, expected) in cases {
        let (answers, is_closed) = answers(&frames);
        // The error code follows the correlation id.
        let codes: Vec<u8> = answers.iter().map(|it| it[5]).collect();
        assert_eq!((&codes[..], is_closed), (expected, true), "{name}");
    }
    for frames in [
        [hello(), good()],
        [handshake(0, "PLAIN"), sized(b"\0bob\0bob")],
    ] {
        let (answers, is_closed) = answers(&frames);
        assert_eq!((answers.len(), is_closed), (3, false));
    }
}

#[test]
fn metadata_in_a_login_gets_an_error_and_nothing_else() {
    let (answers, is_closed) =
        answers(&[handshake(1, "PLAIN"), request(3, 0, b"\0\0\0\x01\0\x01t")]);
    // No broker, and the topic with error 34 and no partition.
    assert_eq!(&answers[1][4..], b"\0\0\0\0\0\0\0\x01\0\x22\0\x01t\0\0\0\0");
    assert!(is_closed);
}

#[test]
fn a_wrong_mechanism_gets_the_list_of_right_ones() {
    let (answers, _) = answers(&[handshake(1, "GSSAPI")]);
    assert_eq!(
        &answers[0][4..],
        b"\0\x21\0\0\0\x03\0\x05PLAIN\0\x0dSCRAM-SHA-256\0\x0bOAUTHBEARER"
    );
}

#[test]
fn weak_and_nameless_credentials_are_not_stored() {
    secured(0).client(|env| async move {
        let mut admin = Wire::of(&env, "admin").await;
        let refused = ErrorCode::UNACCEPTABLE_CREDENTIAL.0;
        for (name, iterations, expected) in [
            ("a", 4_095, refused),
            ("a", 16_385, refused),
            ("", 4_096, refused),
            ("b", 4_096, 0),
            ("c", 16_384, 0),
        ] {
            let mut request = AlterUserScramCredentialsRequest::default();
            let it = add(&mut request.upsertions);
            (it.name, it.mechanism, it.iterations) = (name.into(), 1, iterations);
            (it.salt, it.salted_password) = ("salt".into(), vec![7; 32].into());
            let answer = admin.call(&request, 0).await;
            assert_eq!(
                answer.results[0].error_code, expected,
                "{name} {iterations}"
            );
        }
        let stored = admin
            .call(&DescribeUserScramCredentialsRequest { users: None }, 0)
            .await;
        let names: Vec<_> = stored.results.iter().map(|it| &*it.user).collect();
        assert_eq!(names, ["b", "c"]);
    });
}

#[test]
fn a_refusal_comes_late() {
    for wrong in [
        request(3, 0, &[0; 4]),
        handshake(1, "GSSAPI"),
        [handshake(0, "PLAIN"), sized(b"\0bob\0x")].concat(),
        [handshake(1, "PLAIN"), authenticate(b"\0bob\0x")].concat(),
    ] {
        let took_ms = secured(0).client(|env| async move {
            let (mut wire, began) = (Wire::connect(&env).await, env.clock().mono());
            wire.send(&wrong).await;
            while let Heard::Frame(_) = wire.hear(1_000).await {}
            env.clock().mono().since(began).as_millis()
        });
        assert!((100..150).contains(&took_ms), "{took_ms} ms");
    }
}

#[test]
fn large_tokens_of_strangers_take_no_memory_from_users() {
    let mut config = secure(site::config(site::limits(), &[]), 0);
    config.limits.queued_request_bytes_max = 2 << 20;
    Site::of(world::Profile::calm(), config).client(|env| async move {
        let (mut admin, topic) = (Wire::of(&env, "admin").await, "t".into());
        admin.create(&topic, 1).await;
        let frames = [handshake(1, "OAUTHBEARER"), authenticate(&vec![0; 500_000])].concat();
        let stranger = async || {
            let mut wire = Wire::connect(&env).await;
            wire.send(&frames[..400_000]).await;
            wire.pause(10_000).await;
        };
        let user = async {
            admin.pause(1_000).await;
            assert!(
                admin
                    .ask(&produce(&topic, 300_000), 9, 1_000)
                    .await
                    .is_some()
            );
        };
        futures_util::future::join(
            futures_util::future::join_all((0..12).map(|_| stranger())),
            user,
        )
        .await;
    });
}

#[test]
fn debug_shows_no_password() {
    let request = protocol::SaslAuthenticateRequest {
        auth_bytes: "\0bob\0secret".into(),
    };
    assert_eq!(format!("{request:?}"), "SaslAuthenticateRequest { .. }");
}

#[test]
fn an_unknown_user_looks_like_a_wrong_password() {
    let told = |message| answers(&[handshake(1, "PLAIN"), authenticate(message)]);
    assert_eq!(told(b"\0bob\0x"), told(b"\0eve\0x"));
}

#[test]
fn a_user_is_no_node_by_its_client_id() {
    let hello = sized(b"\0\x11\0\x01\0\0\0\x07\0\x0aottla-node\0\x05PLAIN");
    let is_closed = |message| answers(&[hello.clone(), authenticate(message)]).1;
    assert!(is_closed(b"\0bob\0bob") && !is_closed(b"\0admin\0admin"));
}

#[test]
fn a_stranger_has_fifteen_seconds_on_a_crowded_node() {
    let config = secure(site::config(site::crowded(), &[]), 0);
    let took = Site::of(world::Profile::calm(), config).client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        wire.pause(10_000).await;
        wire.call(&ApiVersionsRequest::default(), 0).await;
        wire.closed_after(60_000).await.unwrap()
    });
    assert!((5_000..5_200).contains(&took), "{took} ms");
}

#[test]
fn many_connections_do_not_guess_faster() {
    let mut site = secured(0);
    site.client(|env| async move {
        let guess = async || {
            let mut wire = Wire::connect(&env).await;
            wire.send(&[handshake(1, "PLAIN"), authenticate(b"\0bob\0x")].concat())
                .await;
            wire.pause(2_000).await;
        };
        futures_util::future::join_all((0..200).map(|_| guess())).await;
    });
    let guesses = site.refused("authentication");
    assert!((135..145).contains(&guesses), "{guesses}");
}

#[test]
pub fn a_session_ends_unless_the_client_logs_in_again() {
    let mut site = secured(10_000);
    site.client(|env| async move {
        let mut options = ClientOptions::new("broker").unwrap();
        options.security.sasl = Some(plain("admin").into());
        let (mut admin, mut wire) = (Admin::new(&env, options), Wire::of(&env, "bob").await);
        for _ in 0..10 {
            admin.list_acls().await.unwrap();
            pause(&env, 4_000).await;
        }
        wire.log_in(&plain("bob")).await.unwrap();
        for is_served in [true, false] {
            wire.pause(6_000).await;
            assert_eq!(
                wire.ask(&MetadataRequest::default(), 9, 1_000)
                    .await
                    .is_some(),
                is_served
            );
        }
    });
    site.refused_only("authentication", 1);
}

#[test]
fn a_delegation_token_cannot_outlive_its_limit() {
    secured(0).client(|env| async move {
        let create = CreateDelegationTokenRequest {
            max_lifetime_ms: 60_000,
            ..Default::default()
        };
        let token = Wire::of(&env, "alice").await.call(&create, 3).await;
        let renew = RenewDelegationTokenRequest {
            hmac: token.hmac.clone(),
            renew_period_ms: i64::MAX,
        };
        let renewed = Wire::of(&env, "alice").await.call(&renew, 2).await;
        assert_eq!(
            renewed.expiry_timestamp_ms,
            token.issue_timestamp_ms + 60_000
        );
        let stolen = Wire::of(&env, "bob").await.call(&renew, 2).await;
        assert_eq!(
            stolen.error_code,
            ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH.0
        );

        let mut login = Credentials::new(
            SCRAM,
            &token.token_id,
            Secret::new(BASE64_STANDARD.encode(&token.hmac)),
        );
        login.is_delegated = true;
        let mut wire = Wire::connect(&env).await;
        wire.log_in(&login).await.unwrap();
        assert_eq!(
            wire.call(&create, 3).await.error_code,
            ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED.0
        );
        assert!(
            Wire::of(&env, "alice").await.log_in(&login).await.is_err(),
            "it began with PLAIN"
        );
        let (mut admin, topic) = (Wire::of(&env, "admin").await, "quiet".into());
        admin.create(&topic, 1).await;
        admin
            .set_acls(
                &[allow("alice", Operation::Read, Resource::Topic, "*")],
                true,
            )
            .await;
        admin.pause(1_000).await;
        // The first fetch ends with the session, and the second one gets no turn.
        wire.send(&site::frame(&await_a_record(&topic, i32::MAX), 12).repeat(2))
            .await;
        assert!(!matches!(wire.hear(57_000).await, Heard::Frame(_)));
        assert!(matches!(wire.hear(3_000).await, Heard::Frame(_)));
        assert_eq!(wire.hear(1_000).await, Heard::Closed);
        assert!(Wire::connect(&env).await.log_in(&login).await.is_err());
    });
}

#[test]
fn a_login_may_take_minutes_on_a_node_with_room() {
    secured(0).client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        for step in [handshake(1, "PLAIN"), authenticate(b"\0bob\0bob")] {
            wire.pause(200_000).await;
            wire.send(&step).await;
            wire.hear(1_000).await;
        }
        wire.call(&MetadataRequest::default(), 12).await;
    });
}

#[test]
fn strangers_that_hold_much_memory_or_guess_get_no_patience() {
    let token = [handshake(1, "OAUTHBEARER"), authenticate(&vec![0; 500_000])].concat();
    let guess = [handshake(1, "PLAIN"), authenticate(b"\0bob\0x")].concat();
    for (bytes, count) in [(token[..400_000].to_vec(), 60), (guess, 1_000)] {
        secured(0).client(move |env| async move {
            let stranger = async |_| {
                let mut wire = Wire::connect(&env).await;
                wire.send(&bytes).await;
                while let Heard::Frame(_) = wire.hear(17_000).await {}
                wire.closed_after(1).await
            };
            let closed = futures_util::future::join_all((0..count).map(stranger)).await;
            let closed = closed.iter().flatten().count();
            assert!(closed >= count * 3 / 4, "{closed} of {count}");
        });
    }
}
