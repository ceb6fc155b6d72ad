//! A right or a password that was taken away stays away. The simulator tests this under faults.

use std::io::ErrorKind;
use std::sync::Arc;

use broker::{BrokerConfig, Roles};
use channel::{Credentials, Dialer, Progress};
use protocol::{AlterUserScramCredentialsRequest, CreateAclsRequest, FetchRequest, Str};
use security::Secret;
use security::acl::Operation::{All, Write};
use security::acl::Resource::{Cluster, Topic, User};
use security::acl::{Acl, CLUSTER, Permission};
use security::sasl::scram::{Hash, Salt};
use world::Profile;

use crate::answers::produce;
use crate::nodes::{Nodes, founder, host};
use crate::secured::{SCRAM, add, allow, plain, secure, secured};
use crate::site::{self, Heard, PORT, Site, Wire, await_a_record, frame, pause};

const TOPIC: Str = Str::from_static("t");
const SNAPSHOT_MS: (&str, &str) = ("metadata.log.max.snapshot.interval.ms", "10000");

#[test]
fn a_request_behind_a_waiting_fetch_brings_no_right_back() {
    secured(0).client(|env| async move {
        let (mut admin, mut alice) = (Wire::of(&env, "admin").await, Wire::of(&env, "alice").await);
        let rules = [
            allow("alice", All, Cluster, CLUSTER),
            allow("alice", All, Topic, "*"),
        ];
        admin.create(&TOPIC, 1).await;
        assert!(admin.set_acls(&rules, true).await);
        admin.pause(1_000).await;
        let again = CreateAclsRequest {
            creations: vec![rules[0].to_creation()],
        };
        alice
            .send(&[frame(&await_a_record(&TOPIC, 60_000), 12), frame(&again, 3)].concat())
            .await;
        admin.pause(1_000).await;
        assert!(admin.set_acls(&rules, false).await);
        alice.answer::<FetchRequest>(12, 60_000).await.unwrap();
        alice.answer::<CreateAclsRequest>(3, 1_000).await.unwrap();
        assert_eq!(
            alice.call(&again, 3).await.results[0].error_code,
            Cluster.refusal().0
        );
    });
}

#[test]
fn a_request_that_waits_for_its_turn_keeps_neither_right_nor_session() {
    for (session_ms, expected) in [(0, Some(User.refusal().0)), (3_000, None)] {
        secured(session_ms).client(|env| async move {
            let rules = [allow("alice", All, User, "User:bob")];
            assert!(Wire::of(&env, "admin").await.set_acls(&rules, true).await);
            let request = protocol::CreateDelegationTokenRequest {
                owner_principal_type: Some("User".into()),
                owner_principal_name: Some("bob".into()),
                ..Default::default()
            };
            let mut wires = Vec::new();
            for index in 0..100 {
                wires.push(Wire::of(&env, "alice").await);
                wires[index].send(&frame(&request, 3)).await;
            }
            pause(&env, 1_000).await;
            assert!(Wire::of(&env, "admin").await.set_acls(&rules, false).await);
            let last = wires[99]
                .answer::<protocol::CreateDelegationTokenRequest>(3, 60_000)
                .await;
            assert_eq!(last.map(|it| it.error_code), expected);
        });
    }
}

#[test]
fn a_fetch_checks_each_of_its_topics() {
    secured(0).client(|env| async move {
        let (mut admin, mut fetch) = (Wire::of(&env, "admin").await, await_a_record(&TOPIC, 0));
        fetch.topics.extend(await_a_record(&"u".into(), 0).topics);
        for it in &mut fetch.topics {
            admin.create(&it.topic, 1).await;
            it.topic_id = admin.call(&site::make(&it.topic), 12).await.topics[0].topic_id;
        }
        assert!(
            admin
                .set_acls(&[allow("bob", All, Topic, &TOPIC)], true)
                .await
        );
        for version in [12, 13] {
            let answer = Wire::of(&env, "bob").await.call(&fetch, version).await;
            let refused = answer
                .responses
                .iter()
                .map(|it| it.partitions[0].error_code == Topic.refusal().0);
            assert_eq!(refused.collect::<Vec<_>>(), [false, true]);
        }
    });
}

#[test]
pub fn a_rule_that_denies_wins_also_after_a_snapshot() {
    let mut site = Site::of(
        Profile::calm(),
        secure(site::config(site::limits(), &[SNAPSHOT_MS]), 0),
    );
    site.client(|env| async move {
        let mut admin = Wire::of(&env, "admin").await;
        for (user, allowed, denied) in [("alice", "t", "*"), ("bob", "*", "t")] {
            let deny = Acl {
                permission: Permission::Deny,
                ..allow(user, Write, Topic, denied)
            };
            assert!(
                admin
                    .set_acls(&[allow(user, Write, Topic, allowed), deny], true)
                    .await
            );
        }
        admin.pause(30_000).await;
    });
    site.kill_and_start();
    site.client(|env| async move {
        for user in ["alice", "bob"] {
            let answer = Wire::of(&env, user)
                .await
                .call(&produce(&TOPIC, 1), 9)
                .await;
            assert_eq!(
                answer.responses[0].partition_responses[0].error_code,
                Topic.refusal().0
            );
        }
    });
}

async fn set_password(admin: &mut Wire, password: &str) -> Credentials {
    let (password, salt) = (Secret::new(password), Salt::derive(b"", Hash::Sha256, ""));
    let mut request = AlterUserScramCredentialsRequest::default();
    let it = add(&mut request.upsertions);
    it.salted_password = Hash::Sha256
        .salted_password(&password, &salt)
        .expose()
        .to_vec()
        .into();
    (it.name, it.mechanism) = ("eve".into(), Hash::Sha256 as i8);
    (it.iterations, it.salt) = (salt.iterations, salt.bytes);
    assert_eq!(admin.call(&request, 0).await.results[0].error_code, 0);
    Credentials::new(SCRAM, "eve", password)
}

#[test]
pub fn only_the_newest_password_counts() {
    secured(0).client(|env| async move {
        let mut admin = Wire::of(&env, "admin").await;
        let old = set_password(&mut admin, "old").await;
        let new = set_password(&mut admin, "new").await;
        Wire::connect(&env).await.log_in(&new).await.unwrap();
        let error = Wire::connect(&env).await.log_in(&old).await.unwrap_err();
        assert!(error.to_string().contains("not valid"), "{error}");
    });
}

/// A controller that logs in to the others as `user`.
fn controller(n: i32, user: &str) -> BrokerConfig {
    let mut config = secure(founder(n), 0);
    config.cluster.roles = Roles::Controller;
    config.security.to_controllers = Dialer {
        tls: None,
        sasl: Some(plain(user).into()),
    };
    config
        .static_configs
        .insert(SNAPSHOT_MS.0.into(), SNAPSHOT_MS.1.into());
    config
}

fn change(nodes: &mut Nodes, password: &'static str) -> Arc<Credentials> {
    let env = nodes.world.env(nodes.client);
    let changing = async move {
        let mut admin = Wire::at(&env, &host(1), PORT).await;
        admin.log_in(&plain("admin")).await.unwrap();
        Arc::new(set_password(&mut admin, password).await)
    };
    nodes.world.block_on(nodes.client, changing).unwrap()
}

#[test]
pub fn a_login_that_began_before_the_users_were_loaded_is_not_called_wrong() {
    let nodes = &mut Nodes::new(1, 3, |n| controller(n, "admin"));
    let credentials = change(nodes, "right");
    // Without a majority, node 2 cannot know that it has the newest users.
    (1..=3).for_each(|n| nodes.kill(n));
    nodes.start(2);
    nodes.pause(500);
    let env = nodes.world.env(nodes.client);
    let mut login = credentials.login(&env, "test");
    let connecting = {
        let env = env.clone();
        async move { Wire::at(&env, &host(2), PORT).await }
    };
    let mut wire = nodes.world.block_on(nodes.client, connecting).unwrap();
    let (mut progress, mut heard) = (login.begin(), 0);
    while let Ok(Progress::Send(frame)) = progress {
        if heard == 2 {
            [1, 3].into_iter().for_each(|n| nodes.start(n));
            nodes.pause(10_000);
        }
        let asking = async move {
            wire.send(&frame.concat()).await;
            (wire.hear(1_000).await, wire)
        };
        let answer;
        (answer, wire) = nodes.world.block_on(nodes.client, asking).unwrap();
        let Heard::Frame(answer) = answer else {
            return assert_eq!((heard, answer), (2, Heard::Closed));
        };
        (progress, heard) = (login.receive(answer), heard + 1);
    }
    panic!("the connection must end, so that the client tries again");
}

#[test]
pub fn a_controller_that_starts_knows_no_old_password() {
    let log_in = |nodes: &mut Nodes, login: &Arc<Credentials>| {
        let (env, login) = (nodes.world.env(nodes.client), login.clone());
        let trying = async move { Wire::at(&env, &host(2), PORT).await.log_in(&login).await };
        nodes
            .world
            .block_on(nodes.client, trying)
            .unwrap()
            .map_err(|it| it.kind())
    };
    let nodes = &mut Nodes::new(1, 3, |n| controller(n, "admin"));
    let old = change(nodes, "old");
    nodes.pause(30_000);
    // As this user, it hears of the leader and cannot fetch.
    nodes.restart_with(2, controller(2, "nobody")).unwrap();
    let new = change(nodes, "new");
    // It does not call the new one wrong either.
    assert_eq!(
        [&old, &new].map(|it| log_in(nodes, it)),
        [Err(ErrorKind::UnexpectedEof); 2]
    );
    nodes.restart_with(2, controller(2, "admin")).unwrap();
    nodes.pause(10_000);
    assert_eq!(
        [&old, &new].map(|it| log_in(nodes, it)),
        [Err(ErrorKind::PermissionDenied), Ok(())]
    );
}
