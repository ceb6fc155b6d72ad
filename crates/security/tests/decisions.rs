//! Logins, rights and quotas, without a broker.

#![allow(clippy::unwrap_used, reason = "tests")]

mod common;

use std::time::Duration;

use common::{ACCOUNTS, NOW, stranger};
use ottla_security::acl::{Acl, Pattern, Resource};
use ottla_security::authorizer::{Action, Authorizer, is_in_network};
use ottla_security::quota::{Buckets, Entity, Rate};
use ottla_security::sasl::scram::{Client, Hash};
use ottla_security::sasl::{Mechanism, Session};
use ottla_security::{Principal, Secret};
use types::Mono;

fn challenged(first: &str, nonce: &str) -> (Session, String) {
    let mut session = Session::new(0);
    session
        .handshake("SCRAM-SHA-256", 1, &Mechanism::ALL)
        .unwrap();
    let step = session
        .authenticate(NOW, first.as_bytes(), nonce, &*ACCOUNTS)
        .unwrap();
    (session, step.answer)
}

#[test]
fn scram_has_the_bytes_of_rfc_7677_and_cannot_be_replayed() {
    let (client, first) = Client::begin(Hash::Sha256, "user", false, "rOprNGfwEbeRWgbNEkqO".into());
    let (mut session, challenge) = challenged(&first, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0");
    let salted = |salt: &_| Hash::Sha256.salted_password(&Secret::new("pencil"), salt);
    let (proof, expected) = client.prove(challenge.as_bytes(), salted).unwrap();
    assert!(proof.ends_with(",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="));
    let step = session
        .authenticate(NOW, proof.as_bytes(), "", &*ACCOUNTS)
        .unwrap();
    assert_eq!(
        step.answer,
        "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="
    );
    assert_eq!(Secret::new(step.answer), expected);

    let (mut other, _) = challenged(&first, "another nonce");
    assert!(
        other
            .authenticate(NOW, proof.as_bytes(), "", &*ACCOUNTS)
            .is_err()
    );
    assert!(
        client
            .prove(challenge.replace("4096", "1").as_bytes(), salted)
            .is_err()
    );
}

#[test]
fn scram_accepts_the_header_of_franz_go() {
    let (client, first) = Client::begin(Hash::Sha256, "user", false, "A".into());
    let (mut session, challenge) = challenged(&first.replacen("n,,", "n,a=user,", 1), "B");
    let salted = |salt: &_| Hash::Sha256.salted_password(&Secret::new("pencil"), salt);
    let (proof, _) = client.prove(challenge.as_bytes(), salted).unwrap();
    assert!(
        session
            .authenticate(NOW, proof.as_bytes(), "", &*ACCOUNTS)
            .is_ok()
    );
}

#[test]
fn the_decoy_of_an_unknown_user_is_stable_and_lets_nobody_in() {
    let (client, first) = Client::begin(Hash::Sha256, "no,body", false, "A".into());
    let (mut session, challenge) = challenged(&first, "B");
    assert_eq!(challenged(&first, "B").1, challenge);
    let (proof, _) = client
        .prove(challenge.as_bytes(), |_| Secret::new(""))
        .unwrap();
    let refusal = session
        .authenticate(NOW, proof.as_bytes(), "", &*ACCOUNTS)
        .unwrap_err();
    assert_eq!(refusal.failure, "unknown user".into());
}

#[test]
fn no_cut_or_changed_byte_of_a_wrong_login_gets_in() {
    let scram = format!(
        "SCRAM-SHA-256\nn,,n=user,r=A\nc=biws,r=AB,p={}=",
        "A".repeat(43)
    );
    for login in [
        "PLAIN\nuser\0user\0x",
        "OAUTHBEARER\nn,a=user,\x01auth=Bearer x\x01\x01",
        &scram,
    ] {
        for (head, tail) in (0..login.len()).map(|at| login.split_at(at)) {
            stranger(head.as_bytes());
            for new in ["", "\0", "\x01", "\n", ",", "=", "ä"] {
                stranger([head, new, &tail[1..]].concat().as_bytes());
            }
        }
    }
}

/// Rules are `permission user operation name`. A name that ends with `-` is a prefix.
fn acls(rules: &str) -> Vec<Acl> {
    let acl = |rule: &str| {
        let words: Vec<_> = rule.split_whitespace().collect();
        Acl {
            resource: Resource::Topic,
            pattern: if rule.ends_with('-') {
                Pattern::Prefixed
            } else {
                Pattern::Literal
            },
            name: words[3].into(),
            principal: Principal::user(words[1]),
            host: "10.0.0.0/8".into(),
            operation: words[2].parse().unwrap(),
            permission: words[0].parse().unwrap(),
        }
    };
    rules.split_terminator(',').map(acl).collect()
}

#[test]
fn the_authorizer_decides_as_kafkas() {
    // Whether ann may use the topic `a-b`; the same if everyone may use what has no rule; and any topic.
    for (rules, operation, expected) in [
        ("", "read", [false, true, false]),
        ("allow ann read a-b", "read", [true; 3]),
        ("allow ann read a-b", "write", [false; 3]),
        ("allow ann read a", "read", [false, true, true]),
        ("allow ben read a-b", "read", [false; 3]),
        ("allow * all *", "alter", [true; 3]),
        ("allow ann all a-b, deny * read a-", "read", [false; 3]),
        (
            "allow ann read a-, deny ann all a-b",
            "read",
            [false, false, true],
        ),
        ("allow ann read a-, deny ann read *", "read", [false; 3]),
        (
            "allow ann write a-, deny ann write a-",
            "describe",
            [true; 3],
        ),
        ("allow ann create a-", "describe", [false; 3]),
        ("allow ann alter-configs a-", "describe-configs", [true; 3]),
    ] {
        let (acls, principal) = (acls(rules), &Principal::user("ann"));
        let action = Action {
            principal,
            address: [10, 1, 2, 3].into(),
            operation: operation.parse().unwrap(),
        };
        let covering = || acls.iter().filter(|it| it.covers("a-b"));
        let [strict, open] = [false, true].map(|open| Authorizer::new("", open).unwrap());
        let found = [
            strict.decide(action, covering()).allows(),
            open.decide(action, covering()).allows(),
            strict.allows_any(action, &acls),
        ];
        assert_eq!(found, expected, "{operation} with {rules}");
        assert!(
            !strict
                .decide(
                    Action {
                        address: [11, 1, 2, 3].into(),
                        ..action
                    },
                    covering()
                )
                .allows()
        );
        assert!(
            Authorizer::new("User:x; User:ann", false)
                .unwrap()
                .decide(action, covering())
                .allows()
        );
    }
}

#[test]
fn hosts_are_compared_as_addresses() {
    for (address, network, expected) in [
        ("::ffff:10.0.0.1", "10.0.0.1", Some(true)),
        ("::1", "0:0:0:0:0:0:0:1", Some(true)),
        ("fe80::1", "::/0", Some(true)),
        ("::1", "0.0.0.0/0", Some(false)),
        ("10.0.0.2", "10.0.0.0/31", Some(false)),
        ("10.0.0.1", "10.0.0.0/33", None),
    ] {
        assert_eq!(
            is_in_network(address.parse().unwrap(), network),
            expected,
            "{address} in {network}"
        );
    }
}

#[test]
fn the_most_specific_quota_counts() {
    let both = "user=u client-id=c";
    let order = [
        (both, both),
        ("user=u client-id=<default>", both),
        ("user=u", "user=u"),
        ("user=<default> client-id=c", both),
        ("user=<default> client-id=<default>", both),
        ("user=<default>", "user=u"),
        ("client-id=c", "client-id=c"),
        ("client-id=<default>", "client-id=c"),
    ];
    for first in 0..order.len() {
        let rank = |it: &Entity| {
            Rate::new(
                1.0 + order[first..]
                    .iter()
                    .position(|set| set.0 == it.to_string())? as f64,
            )
        };
        let (sharers, rate) = Entity::of_client("u", "c").resolve(rank).unwrap();
        assert_eq!(
            (&*sharers.to_string(), rate.per_second()),
            (order[first].1, 1.0)
        );
    }
}

#[test]
fn ever_new_names_end_up_in_one_bucket() {
    let mut buckets = Buckets::default();
    let mut spend = |ms, key| {
        buckets.spend(
            Mono(0).after_ms(ms),
            key,
            1.0,
            Rate::new(1.0).unwrap(),
            Duration::from_secs(1),
        )
    };
    assert_eq!((0..30_000).position(|key| spend(0, key) > 0), Some(20_001));
    assert_eq!(spend(10_000, -1), 0);
}
