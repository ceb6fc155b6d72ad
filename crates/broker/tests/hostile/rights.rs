//! Each version of each API is served with its rights, and refused if one of them is missing.
//!
//! The rights here are Kafka's. They do not come from the broker's own table.

use std::collections::BTreeSet;

use bytes::Bytes;
use protocol::*;
use security::acl::Operation::{self, *};
use security::acl::Resource::{self, *};
use security::acl::{Acl, CLUSTER};
use types::{ErrorCode, Uuid};
use world::{Profile, SimEnv};

use crate::answers::produce;
use crate::secured::{add, allow, secure, secured};
use crate::site::{self, Heard, OTHER_PORT, PORT, Site, Wire, await_a_record, frame, make};

const TOPIC: Str = Str::from_static("hidden-topic");
const GROUP: Str = Str::from_static("hidden-group");
const TXN: Str = Str::from_static("hidden-txn");

/// Nobody needs a right for these. `logins.rs` tests them.
const OPEN: [ApiKey; 5] = [
    ApiKey::API_VERSIONS,
    ApiKey::SASL_HANDSHAKE,
    ApiKey::SASL_AUTHENTICATE,
    ApiKey::RENEW_DELEGATION_TOKEN,
    ApiKey::EXPIRE_DELEGATION_TOKEN,
];

struct Case {
    key: ApiKey,
    versions: std::ops::RangeInclusive<i16>,
    rights: &'static [(Operation, Resource)],
    /// From the version and the id of the topic.
    request: fn(i16, Uuid) -> Vec<u8>,
    describe: fn(Bytes, i16) -> String,
}

/// A line has a request, its versions unless all count, its rights, and how to fill it.
macro_rules! cases {
    (|$r:ident, $v:ident, $id:ident| $($request:ident $(($versions:expr))? [$($operation:ident $resource:ident),+] $fill:block)*) => {
        vec![$(Case {
            key: $request::KEY,
            versions: [$($versions,)? $request::VERSIONS.0..=i16::MAX][0].clone(),
            rights: &[$(($operation, $resource)),+],
            request: |$v, $id| {
                let ($r, _) = (&mut $request::default(), $id);
                $fill
                frame($r, $v)
            },
            describe: |frame, version| format!("{:?}", decode_response::<$request>(frame, version).unwrap()),
        }),*]
    };
}

/// Adds the topic with one partition.
macro_rules! topic {
    ($topics:expr, $name:ident, $partitions:ident) => {{
        let topic = add(&mut $topics);
        topic.$name = TOPIC;
        add(&mut topic.$partitions);
        topic
    }};
}

macro_rules! resource {
    ($request:ident, $kind:literal, $name:expr) => {{
        let resource = add(&mut $request.resources);
        (resource.resource_type, resource.resource_name) = ($kind, $name.into());
    }};
}

/// Without a right, the answer has its error.
fn refused() -> Vec<Case> {
    cases! { |r, v, id|
        ProduceRequest [Write Topic] { r.acks = 1; topic!(r.topic_data, name, partition_data).topic_id = id; }
        ProduceRequest [Write Topic, Write TransactionalId] {
            (r.acks, r.transactional_id) = (1, Some(TXN));
            topic!(r.topic_data, name, partition_data).topic_id = id;
        }
        FetchRequest [Read Topic] { topic!(r.topics, topic, partitions).topic_id = id; }
        ShareFetchRequest [Read Group, Read Topic] {
            (r.group_id, r.member_id, r.max_records) = (Some(GROUP), Some(Str::from("m")), 1);
            add(&mut r.topics).topic_id = id;
            add(&mut r.topics[0].partitions);
        }
        ShareAcknowledgeRequest [Read Group] { r.group_id = Some(GROUP); }
        ShareAcknowledgeRequest(2..=2) [Read Group, Read Topic] {
            (r.group_id, r.ottla_action) = (Some(GROUP), 2);
            add(&mut r.topics).topic_id = id;
            add(&mut r.topics[0].partitions);
        }
        ShareAcknowledgeRequest(2..=2) [Describe Group, Describe Topic] {
            (r.group_id, r.ottla_action) = (Some(GROUP), 1);
            add(&mut r.topics).topic_id = id;
            add(&mut r.topics[0].partitions);
        }
        ListOffsetsRequest [Describe Topic] { topic!(r.topics, name, partitions); }
        OffsetForLeaderEpochRequest [Describe Topic] { topic!(r.topics, topic, partitions); }
        MetadataRequest [Describe Topic] { *r = make(&TOPIC); }
        MetadataRequest(12..=13) [Describe Topic] { add(r.topics.insert(vec![])).topic_id = id; }
        DescribeTopicPartitionsRequest [Describe Topic] { add(&mut r.topics).name = TOPIC; }
        DescribeProducersRequest [Read Topic] { topic!(r.topics, name, partition_indexes); }
        DeleteRecordsRequest [Delete Topic] { topic!(r.topics, name, partitions); }
        CreateTopicsRequest [Create Topic] { add(&mut r.topics).name = TOPIC; }
        CreatePartitionsRequest [Alter Topic] { add(&mut r.topics).name = TOPIC; }

        FindCoordinatorRequest(0..=3) [Describe Group] { r.key = GROUP; }
        FindCoordinatorRequest(4..=6) [Describe TransactionalId] { (r.key_type, r.coordinator_keys) = (1, vec![TXN]); }
        JoinGroupRequest [Read Group] { r.group_id = GROUP; }
        SyncGroupRequest [Read Group] { r.group_id = GROUP; }
        HeartbeatRequest [Read Group] { r.group_id = GROUP; }
        LeaveGroupRequest [Read Group] { r.group_id = GROUP; }
        ConsumerGroupHeartbeatRequest [Read Group, Describe Topic] {
            (r.group_id, r.subscribed_topic_names) = (GROUP, Some(vec![TOPIC]));
            // A join would give the group a topic, and the cases below would need a right to it.
            r.member_epoch = 1;
        }
        StreamsGroupHeartbeatRequest [Read Group, Describe Topic] {
            r.group_id = GROUP;
            add(&mut r.topology.get_or_insert_default().subtopologies).source_topics = vec![TOPIC];
        }
        ShareGroupHeartbeatRequest [Read Group, Describe Topic] {
            (r.group_id, r.subscribed_topic_names, r.member_epoch) = (GROUP, Some(vec![TOPIC]), 1);
        }
        ShareGroupDescribeRequest [Describe Group] { r.group_ids = vec![GROUP]; }
        DescribeShareGroupOffsetsRequest [Describe Group, Describe Topic] {
            add(&mut r.groups).group_id = GROUP;
            topic!(*r.groups[0].topics.insert(vec![]), topic_name, partitions);
        }
        AlterShareGroupOffsetsRequest [Read Group, Read Topic] { r.group_id = GROUP; topic!(r.topics, topic_name, partitions); }
        DeleteShareGroupOffsetsRequest [Delete Group, Read Topic] { r.group_id = GROUP; add(&mut r.topics).topic_name = TOPIC; }
        FindCoordinatorRequest(6..=6) [ClusterAction Cluster] { (r.key_type, r.coordinator_keys) = (2, vec![GROUP]); }
        InitializeShareGroupStateRequest [ClusterAction Cluster] { add(&mut add(&mut r.topics).partitions); }
        ReadShareGroupStateRequest [ClusterAction Cluster] { add(&mut add(&mut r.topics).partitions); }
        WriteShareGroupStateRequest [ClusterAction Cluster] { add(&mut add(&mut r.topics).partitions); }
        DeleteShareGroupStateRequest [ClusterAction Cluster] { add(&mut add(&mut r.topics).partitions); }
        ReadShareGroupStateSummaryRequest [ClusterAction Cluster] { add(&mut add(&mut r.topics).partitions); }
        DescribeGroupsRequest [Describe Group] { r.groups = vec![GROUP]; }
        ConsumerGroupDescribeRequest [Describe Group] { r.group_ids = vec![GROUP]; }
        StreamsGroupTopologyDescriptionUpdateRequest [Read Group] { r.group_id = GROUP; }
        StreamsGroupDescribeRequest [Describe Group] { r.group_ids = vec![GROUP]; }
        OffsetDeleteRequest [Delete Group, Read Topic] { r.group_id = GROUP; topic!(r.topics, name, partitions); }
        OffsetCommitRequest [Read Group, Read Topic] {
            r.group_id = GROUP;
            topic!(r.topics, name, partitions).topic_id = id;
        }
        OffsetFetchRequest(1..=7) [Describe Group, Describe Topic] {
            r.group_id = GROUP;
            topic!(*r.topics.insert(vec![]), name, partition_indexes);
        }
        OffsetFetchRequest(8..=10) [Describe Group, Describe Topic] {
            add(&mut r.groups).group_id = GROUP;
            topic!(*r.groups[0].topics.insert(vec![]), name, partition_indexes).topic_id = id;
        }
        DeleteGroupsRequest [Delete Group] { r.groups_names = vec![GROUP]; }

        InitProducerIdRequest [IdempotentWrite Cluster] { r.transactional_id = None; }
        InitProducerIdRequest [Write TransactionalId] { r.transactional_id = Some(TXN); }
        AddPartitionsToTxnRequest(0..=3) [Write TransactionalId, Write Topic] {
            r.v3_and_below_transactional_id = TXN;
            topic!(r.v3_and_below_topics, name, partitions);
        }
        AddPartitionsToTxnRequest(4..=5) [ClusterAction Cluster] {}
        AddOffsetsToTxnRequest [Write TransactionalId, Read Group] { (r.transactional_id, r.group_id) = (TXN, GROUP); }
        TxnOffsetCommitRequest [Write TransactionalId, Read Group, Read Topic] {
            (r.transactional_id, r.group_id) = (TXN, GROUP);
            topic!(r.topics, name, partitions).topic_id = id;
        }
        EndTxnRequest [Write TransactionalId] { r.transactional_id = TXN; }
        WriteTxnMarkersRequest [Alter Cluster] { topic!(add(&mut r.markers).topics, name, partition_indexes); }
        DescribeTransactionsRequest [Describe TransactionalId] { r.transactional_ids = vec![TXN]; }

        DescribeConfigsRequest [DescribeConfigs Topic, DescribeConfigs Group, DescribeConfigs Cluster] {
            resource!(r, 2, TOPIC); resource!(r, 32, GROUP); resource!(r, 4, "");
        }
        AlterConfigsRequest [AlterConfigs Topic, AlterConfigs Group, AlterConfigs Cluster] {
            resource!(r, 2, TOPIC); resource!(r, 32, GROUP); resource!(r, 4, "");
        }
        IncrementalAlterConfigsRequest [AlterConfigs Topic, AlterConfigs Group, AlterConfigs Cluster] {
            resource!(r, 2, TOPIC); resource!(r, 32, GROUP); resource!(r, 16, "metrics");
        }
        ListConfigResourcesRequest [DescribeConfigs Cluster] {}
        DescribeAclsRequest [Describe Cluster] {}
        CreateAclsRequest [Alter Cluster] { add(&mut r.creations); }
        DeleteAclsRequest [Alter Cluster] { add(&mut r.filters); }
        DescribeUserScramCredentialsRequest [Describe Cluster] {}
        AlterUserScramCredentialsRequest [Alter Cluster] { add(&mut r.deletions); }
        DescribeClientQuotasRequest [DescribeConfigs Cluster] {}
        AlterClientQuotasRequest [AlterConfigs Cluster] { add(&mut r.entries); }
        CreateDelegationTokenRequest(3..=3) [CreateTokens User] { *r = token_request(); }
        DescribeLogDirsRequest(3..=5) [Describe Cluster] {}
        AlterReplicaLogDirsRequest [Alter Cluster] { topic!(add(&mut r.dirs).topics, name, partitions); }
        ElectLeadersRequest [Alter Cluster] { topic!(*r.topic_partitions.insert(vec![]), topic, partitions); }
        AlterPartitionReassignmentsRequest [Alter Cluster] {}
        ListPartitionReassignmentsRequest [Describe Cluster] {}
        UpdateFeaturesRequest [Alter Cluster] {}
        UnregisterBrokerRequest [Alter Cluster] {}
        UnregisterControllerRequest [Alter Cluster] {}
        DescribeQuorumRequest [Describe Cluster] {}
        AddRaftVoterRequest [Alter Cluster] {}
        RemoveRaftVoterRequest [Alter Cluster] {}
        DeleteTopicsRequest(6..=6) [Delete Topic] { add(&mut r.topics).topic_id = id; }
        DeleteTopicsRequest(1..=5) [Delete Topic] { r.topic_names = vec![TOPIC]; }
        // The topic is gone now.
        MetadataRequest(9..=9) [Describe Topic, Create Topic] { *r = make(&TOPIC); }
    }
}

/// The same on the listener of the quorum.
fn refused_by_the_controller() -> Vec<Case> {
    cases! { |r, v, id|
        FetchRequest(7..=18) [ClusterAction Cluster] {}
        FetchSnapshotRequest [ClusterAction Cluster] {}
        VoteRequest [ClusterAction Cluster] {}
        BeginQuorumEpochRequest [ClusterAction Cluster] {}
        EndQuorumEpochRequest [ClusterAction Cluster] {}
        UpdateRaftVoterRequest [ClusterAction Cluster] {}
        EnvelopeRequest [ClusterAction Cluster] {}
        BrokerRegistrationRequest [ClusterAction Cluster] {}
        BrokerHeartbeatRequest [ClusterAction Cluster] {}
        ControllerRegistrationRequest [ClusterAction Cluster] {}
        AlterPartitionRequest [ClusterAction Cluster] {}
        AllocateProducerIdsRequest [ClusterAction Cluster] {}
        AssignReplicasToDirsRequest [ClusterAction Cluster] {}
        DescribeClusterRequest(1..=2) [Alter Cluster] { r.endpoint_type = 2; }
    }
}

/// Without a right, the answer leaves out what it protects.
fn filtered() -> Vec<Case> {
    cases! { |r, v, id|
        MetadataRequest [Describe Topic] { r.topics = (v == 0).then(Vec::new); }
        DescribeTopicPartitionsRequest [Describe Topic] {}
        DescribeLogDirsRequest [Describe Cluster] { r.topics = None; }
        OffsetFetchRequest(2..=7) [Describe Group, Describe Topic] { (r.group_id, r.topics) = (GROUP, None); }
        ListGroupsRequest [Describe Group] {}
        ListGroupsRequest [Describe Cluster] {}
        ListTransactionsRequest [Describe TransactionalId] {}
        DescribeDelegationTokenRequest [DescribeTokens User] { r.owners = None; }
    }
}

fn token_request() -> CreateDelegationTokenRequest {
    CreateDelegationTokenRequest {
        owner_principal_type: Some("User".into()),
        owner_principal_name: Some("hidden-user".into()),
        ..Default::default()
    }
}

fn rule(operation: Operation, resource: Resource) -> Acl {
    let name = match resource {
        Topic => TOPIC,
        Group => GROUP,
        TransactionalId => TXN,
        Cluster => CLUSTER.into(),
        User | DelegationToken => "User:hidden-user".into(),
    };
    allow("alice", operation, resource, &name)
}

/// Creates one resource of each type. Returns the id of the topic.
async fn furnish(admin: &mut Wire) -> Uuid {
    admin.create(&TOPIC, 1).await;
    for (key_type, key) in [(0, GROUP), (1, TXN)] {
        admin
            .call(
                &FindCoordinatorRequest {
                    key,
                    key_type,
                    ..Default::default()
                },
                3,
            )
            .await;
    }
    admin.pause(1_000).await;
    let mut commit = OffsetCommitRequest {
        group_id: GROUP,
        ..Default::default()
    };
    topic!(commit.topics, name, partitions);
    admin.call(&commit, 8).await;
    admin
        .call(
            &InitProducerIdRequest {
                transactional_id: Some(TXN),
                transaction_timeout_ms: 60_000,
                ..Default::default()
            },
            4,
        )
        .await;
    admin.call(&token_request(), 3).await;
    admin.call(&make(&TOPIC), 12).await.topics[0].topic_id
}

/// Returns the APIs of the listener.
async fn try_cases(
    env: &SimEnv,
    port: u16,
    topic: Uuid,
    cases: &[Case],
    is_refusal: fn(&str, Resource) -> bool,
) -> Vec<ApiKey> {
    let (mut admin, mut alice) = (
        Wire::of(env, "admin").await,
        Wire::of_at(env, "alice", port).await,
    );
    let served = alice.call(&ApiVersionsRequest::default(), 0).await.api_keys;
    let mut wrong = Vec::new();
    for case in cases {
        let api = served.iter().find(|it| it.api_key == case.key.0);
        let Some(api) = api else {
            wrong.push(format!("{} is not served", case.key));
            continue;
        };
        for missing in case.rights.iter().map(Some).chain([None]) {
            let rules: Vec<_> = (case.rights.iter())
                .filter(|it| Some(*it) != missing)
                .map(|it| rule(it.0, it.1))
                .collect();
            assert!(admin.set_acls(&rules, true).await);
            for version in
                (api.min_version..=api.max_version).filter(|it| case.versions.contains(it))
            {
                alice.send(&(case.request)(version, topic)).await;
                let what = format!("{} {version} without {missing:?}", case.key);
                let Heard::Frame(answer) = alice.hear(60_000).await else {
                    panic!("{what} has no answer");
                };
                let answer = (case.describe)(answer, version);
                let is_right = match missing {
                    Some((_, resource)) => is_refusal(&answer, *resource),
                    None => ![Topic, Group, Cluster, TransactionalId, User]
                        .iter()
                        .any(|it| is_refusal(&answer, *it)),
                };
                wrong.extend((!is_right).then(|| format!("{what}: {answer:.400}")));
            }
            assert!(admin.set_acls(&rules, false).await);
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    served.iter().map(|it| ApiKey(it.api_key)).collect()
}

#[test]
fn every_api_needs_each_of_its_rights() {
    let small = [
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
        ("share.coordinator.state.topic.num.partitions", "1"),
    ];
    let mut config = secure(site::config(site::limits(), &small), 0);
    config.cluster.controller_listener = Some(config.listeners[1].name.clone());
    Site::of(Profile::calm(), config).client(|env| async move {
        let topic = furnish(&mut Wire::of(&env, "admin").await).await;
        let has_error: fn(&str, Resource) -> bool =
            |answer, it| answer.contains(&format!("error_code: {}", it.refusal().0));
        let hides: fn(&str, Resource) -> bool = |answer, _| !answer.contains("hidden");
        let (mut served, mut tested) = (BTreeSet::new(), BTreeSet::from(OPEN));
        for (port, cases, is_refusal) in [
            (PORT, filtered(), hides),
            (PORT, refused(), has_error),
            (OTHER_PORT, refused_by_the_controller(), has_error),
        ] {
            served.extend(try_cases(&env, port, topic, &cases, is_refusal).await);
            tested.extend(cases.iter().map(|it| it.key));
        }
        assert_eq!(&served - &tested, BTreeSet::new(), "each API needs a case");
    });
}

#[test]
fn a_consumer_cannot_fetch_as_a_replica() {
    secured(0).client(|env| async move {
        let (mut admin, mut alice) = (Wire::of(&env, "admin").await, Wire::of(&env, "alice").await);
        admin.create(&TOPIC, 1).await;
        admin
            .set_acls(&[allow("alice", All, Topic, "*")], true)
            .await;
        let mut fetch = await_a_record(&TOPIC, 0);
        let answer = alice
            .call(
                &FetchRequest {
                    replica_id: 1,
                    ..fetch.clone()
                },
                12,
            )
            .await;
        assert_eq!(
            answer.responses[0].partitions[0].error_code,
            Topic.refusal().0
        );
        (fetch.replica_state.replica_id, fetch.topics[0].topic_id) = (2, Uuid::METADATA_TOPIC);
        assert_eq!(alice.call(&fetch, 18).await.error_code, Cluster.refusal().0);
    });
}

/// The answer to a fetch that loses its right while it waits for a record.
pub fn answer_after_losing_the_right() -> ErrorCode {
    secured(0).client(|env| async move {
        let (mut admin, mut alice) = (Wire::of(&env, "admin").await, Wire::of(&env, "alice").await);
        admin.create(&TOPIC, 1).await;
        admin.set_acls(&[rule(Read, Topic)], true).await;
        admin.pause(1_000).await;
        alice
            .send(&frame(&await_a_record(&TOPIC, 60_000), 12))
            .await;
        alice.pause(1_000).await;
        admin.set_acls(&[rule(Read, Topic)], false).await;
        admin.call(&produce(&TOPIC, 10), 9).await;
        let answer = alice.answer::<FetchRequest>(12, 1_000).await.unwrap();
        ErrorCode(answer.responses[0].partitions[0].error_code)
    })
}

#[test]
fn a_waiting_fetch_loses_its_right() {
    assert_eq!(answer_after_losing_the_right(), Topic.refusal());
}
