//! Clients that create ever more groups, offsets, producers or transactional ids (docs/operating/client-state.md).

use broker::Limits;
use env::{Clock, Env};
use metadata::findings::CLIENT_STATE;
use metadata::findings::client_state::ClientState;
use protocol::describe_configs_request::DescribeConfigsResource;
use protocol::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::join_group_request::JoinGroupRequestProtocol;
use protocol::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::streams_group_heartbeat_request::{Subtopology, Topology};
use protocol::{
    ConsumerGroupHeartbeatRequest, DeleteGroupsRequest, DescribeConfigsRequest,
    DescribeConfigsResponse, FindCoordinatorRequest, IncrementalAlterConfigsRequest,
    InitProducerIdRequest, JoinGroupRequest, ListGroupsRequest, OffsetCommitRequest,
    ProduceRequest, ShareGroupHeartbeatRequest, Str, StreamsGroupHeartbeatRequest,
};
use records::{BatchBuilder, Codec};
use types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, TimestampMs};

use crate::answers::produce;
use crate::cluster::{Cluster, host};
use crate::heap;
use crate::site::{PORT, Site, Wire, limits};

const TOPIC: Str = Str::from_static("orders");
const PARTITIONS: i32 = 10;
const BUDGET: usize = 1 << 20;
const SETTINGS: [(&str, &str); 6] = [
    ("ottla.client.state.bytes", "1048576"),
    ("ottla.log.cache.bytes", "0"),
    ("offsets.topic.num.partitions", "6"),
    ("transaction.state.log.num.partitions", "2"),
    ("share.coordinator.state.topic.num.partitions", "2"),
    ("log.retention.ms", "-1"),
];

/// A way to create state.
#[derive(Clone, Copy, Debug)]
enum Flood {
    Groups,
    OffsetMetadata,
    ClassicGroups,
    MemberIds,
    ConsumerGroups,
    Subscriptions,
    ShareGroups,
    StreamsGroups,
    TransactionalIds,
    Producers,
}

impl Flood {
    fn refusal(self) -> ErrorCode {
        match self {
            Flood::Groups | Flood::OffsetMetadata => ErrorCode::INVALID_COMMIT_OFFSET_SIZE,
            Flood::TransactionalIds | Flood::Producers => ErrorCode::THROTTLING_QUOTA_EXCEEDED,
            _ => ErrorCode::GROUP_MAX_SIZE_REACHED,
        }
    }

    /// Creates the piece with this number.
    async fn create(self, wire: &mut Wire, n: i64) -> ErrorCode {
        let id = id(n);
        ErrorCode(match self {
            Flood::Groups => return commit(wire, &id, 0).await,
            Flood::OffsetMetadata => return commit(wire, &id, 4_000).await,
            Flood::ClassicGroups => wire.call(&join(id), 3).await.error_code,
            Flood::MemberIds => {
                // The last client has a group of its own.
                let group_id = Str::from(if n < 0 { "other" } else { "one" });
                match ErrorCode(wire.call(&join(group_id), 5).await.error_code) {
                    ErrorCode::MEMBER_ID_REQUIRED => 0,
                    error => error.0,
                }
            }
            Flood::ConsumerGroups => {
                let request = subscribe(id.clone(), id, vec![TOPIC]);
                wire.call(&request, 1).await.error_code
            }
            Flood::Subscriptions => {
                let group_id = Str::from(if n < 0 { "other" } else { "one" });
                let topics = (0..100).map(|it| format!("topic-{it}").into()).collect();
                wire.call(&subscribe(group_id, id, topics), 1)
                    .await
                    .error_code
            }
            Flood::ShareGroups => wire.call(&share(id, 0), 1).await.error_code,
            Flood::StreamsGroups => wire.call(&streams(id), 0).await.error_code,
            Flood::TransactionalIds => {
                let request = InitProducerIdRequest {
                    transactional_id: Some(id),
                    transaction_timeout_ms: 60_000,
                    ..Default::default()
                };
                wire.call(&request, 4).await.error_code
            }
            Flood::Producers => return append(wire, n, 0).await.0,
        })
    }

    /// Returns how many pieces were created before the first refusal.
    async fn run(self, wire: &mut Wire, from: i64) -> i64 {
        for n in from..from + 10_000 {
            let error = self.create(wire, n).await;
            if error != ErrorCode::NONE {
                assert_eq!(error, self.refusal(), "{self:?}");
                return n - from;
            }
        }
        panic!("{self:?} is never refused");
    }
}

fn id(n: i64) -> Str {
    format!("{n:036}").into()
}

async fn commit(wire: &mut Wire, group_id: &Str, metadata_bytes: usize) -> ErrorCode {
    let partition = |partition_index| OffsetCommitRequestPartition {
        partition_index,
        committed_metadata: Some("m".repeat(metadata_bytes).into()),
        ..Default::default()
    };
    let count = if metadata_bytes == 0 { PARTITIONS } else { 1 };
    let request = OffsetCommitRequest {
        group_id: group_id.clone(),
        topics: vec![OffsetCommitRequestTopic {
            name: TOPIC,
            partitions: (0..count).map(partition).collect(),
            ..Default::default()
        }],
        ..Default::default()
    };
    ErrorCode(wire.call(&request, 8).await.topics[0].partitions[0].error_code)
}

fn join(group_id: Str) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id,
        session_timeout_ms: 600_000,
        rebalance_timeout_ms: 600_000,
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".into(),
            metadata: vec![0; 100].into(),
        }],
        ..Default::default()
    }
}

fn subscribe(group_id: Str, member_id: Str, topics: Vec<Str>) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id,
        member_id,
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(topics),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

fn share(group_id: Str, member_epoch: i32) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest {
        group_id,
        member_id: "member".into(),
        member_epoch,
        subscribed_topic_names: Some(vec![TOPIC]),
        ..Default::default()
    }
}

fn streams(id: Str) -> StreamsGroupHeartbeatRequest {
    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec![TOPIC],
        ..Default::default()
    };
    StreamsGroupHeartbeatRequest {
        group_id: id.clone(),
        member_id: id.clone(),
        process_id: Some(id),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology {
            epoch: 0,
            subtopologies: vec![subtopology],
        }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    }
}

/// Returns the error and the offset. The producer's id is invented, and far from that of the last one.
async fn append(wire: &mut Wire, producer: i64, sequence: i32) -> (ErrorCode, i64) {
    let id = ProducerId((producer + 10).wrapping_mul(0x9e37_79b9_7f4a_7c15_u64 as i64) & i64::MAX);
    let mut batch =
        BatchBuilder::new(Codec::None).producer(id, ProducerEpoch(0), Sequence(sequence));
    batch.append(TimestampMs(1_000), None, None, &[]);
    let mut request = produce(&TOPIC, 0);
    request.topic_data[0].partition_data[0].records = Some(batch.build().into());
    let response = wire
        .call(
            &ProduceRequest {
                acks: -1,
                ..request
            },
            12,
        )
        .await;
    let partition = &response.responses[0].partition_responses[0];
    (ErrorCode(partition.error_code), partition.base_offset)
}

fn find_coordinator(key_type: i8, key: Str) -> FindCoordinatorRequest {
    FindCoordinatorRequest {
        key_type,
        coordinator_keys: vec![key],
        ..Default::default()
    }
}

fn site(limits: Limits) -> Site {
    let mut site = Site::new(limits, &SETTINGS);
    site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        wire.create(&TOPIC, PARTITIONS).await;
        for key_type in [0, 1] {
            wire.call(&find_coordinator(key_type, id(0)), 4).await;
        }
        wire.pause(1_000).await;
    });
    site
}

fn describe_state(node: i32) -> DescribeConfigsRequest {
    DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: 4,
            resource_name: node.to_string().into(),
            configuration_keys: Some(vec![CLIENT_STATE.into()]),
        }],
        ..Default::default()
    }
}

fn state_in(response: &DescribeConfigsResponse) -> ClientState {
    serde_json::from_str(response.results[0].configs[0].value.as_ref().unwrap()).unwrap()
}

fn state_after(site: &mut Site, ms: i64) -> ClientState {
    site.client(move |env| async move {
        crate::site::pause(&env, ms).await;
        state_in(&Wire::connect(&env).await.call(&describe_state(1), 4).await)
    })
}

async fn set(wire: &mut Wire, key: &str, value: String) {
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: 4,
            configs: vec![AlterableConfig {
                name: key.into(),
                value: Some(value.into()),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    };
    assert_eq!(wire.call(&request, 1).await.responses[0].error_code, 0);
}

/// The memory of the node's process. The simulated disk is on the heap, too, and stays.
fn memory_at_death(site: &mut Site) -> usize {
    let alive = heap::begin();
    site.kill();
    usize::try_from(alive - heap::begin()).unwrap()
}

#[test]
fn each_kind_of_flood_ends_within_the_budget_and_other_clients_go_on() {
    let idle = memory_at_death(&mut site(limits()));
    let floods = [
        Flood::Groups,
        Flood::OffsetMetadata,
        Flood::ClassicGroups,
        Flood::MemberIds,
        Flood::ConsumerGroups,
        Flood::Subscriptions,
        Flood::ShareGroups,
        Flood::StreamsGroups,
        Flood::TransactionalIds,
        Flood::Producers,
    ];
    let percentages = floods.map(|flood| {
        let mut site = site(limits());
        site.client(move |env| async move { flood.run(&mut Wire::connect(&env).await, 0).await });
        let error = site.client_at("other", move |env| async move {
            flood.create(&mut Wire::connect(&env).await, -1).await
        });
        assert_eq!(error, ErrorCode::NONE, "{flood:?}");
        let state = state_after(&mut site, 1_000);
        assert!(
            state.is_high() && state.used_bytes < BUDGET / 8 * 7,
            "{flood:?}: {state:?}"
        );
        assert!(state.holders[0].bytes > BUDGET / 2, "{flood:?}: {state:?}");
        let memory = memory_at_death(&mut site).saturating_sub(idle);
        (flood, 100 * memory / state.used_bytes)
    });
    assert!(
        percentages.iter().all(|(_, it)| (40..=100).contains(it)),
        "the heap, in percent of the estimate: {percentages:?}"
    );
}

#[test]
fn at_the_budget_groups_commit_and_a_deletion_makes_room() {
    site(limits()).client(|env| async move {
        let wire = &mut Wire::connect(&env).await;
        let count = Flood::Groups.run(wire, 0).await;
        assert_eq!(commit(wire, &id(0), 0).await, ErrorCode::NONE);
        let member = subscribe(id(1), "member".into(), vec![TOPIC]);
        assert_eq!(wire.call(&member, 1).await.error_code, 0);
        let groups_names = (2..22).map(id).collect();
        let deleted = wire.call(&DeleteGroupsRequest { groups_names }, 2).await;
        assert!(deleted.results.iter().all(|it| it.error_code == 0));
        assert!((10..20).contains(&Flood::Groups.run(wire, count).await));
    });
}

#[test]
fn members_that_time_out_free_their_memory() {
    let mut site = site(limits());
    site.client(|env| async move {
        Flood::MemberIds
            .run(&mut Wire::connect(&env).await, 0)
            .await
    });
    let state = state_after(&mut site, 601_000);
    assert_eq!((state.used_bytes, state.holders.len()), (0, 0));
}

#[test]
fn known_producers_go_on_and_their_retries_are_recognised_after_a_restart() {
    let mut site = site(limits());
    let count = site.client(|env| async move {
        Flood::Producers
            .run(&mut Wire::connect(&env).await, 0)
            .await
    });
    let before = state_after(&mut site, 0).used_bytes;
    site.kill_and_start();
    assert_eq!(state_after(&mut site, 1_000).inherited_bytes, before);
    site.client(move |env| async move {
        let wire = &mut Wire::connect(&env).await;
        let more = Flood::Producers.run(wire, count).await;
        assert!(more < count / 10);
        assert_eq!(append(wire, 0, 0).await, (ErrorCode::NONE, 0));
        assert_eq!(append(wire, 0, 1).await, (ErrorCode::NONE, count + more));
        set(wire, "producer.id.expiration.ms", 60_000.to_string()).await;
    });
    assert_eq!(state_after(&mut site, 11 * 60_000).used_bytes, 0);
}

/// Commits at whichever node coordinates the group.
async fn commit_at(wires: &mut [Wire], n: i64) -> ErrorCode {
    for wire in wires {
        match commit(wire, &id(n), 0).await {
            ErrorCode::NOT_COORDINATOR => {}
            error => return error,
        }
    }
    panic!("group {n} has no coordinator");
}

#[test]
fn a_successor_has_room_for_the_groups_of_a_dead_node() {
    let mut cluster = Cluster::new(&SETTINGS);
    let env = cluster.world.env(cluster.client);
    let flood = async move {
        let mut wires = Vec::new();
        for node in 1..=3 {
            wires.push(Wire::at(&env, &host(node), PORT).await);
        }
        wires[0].create(&TOPIC, PARTITIONS).await;
        wires[0].call(&find_coordinator(0, id(0)), 4).await;
        wires[0].pause(3_000).await;
        let mut admitted = Vec::new();
        for n in 0..500 {
            admitted.extend((commit_at(&mut wires, n).await == ErrorCode::NONE).then_some(n));
        }
        admitted
    };
    let admitted = cluster.world.block_on(cluster.client, flood).unwrap();
    assert!((200..500).contains(&admitted.len()), "{}", admitted.len());
    cluster.world.kill(cluster.nodes[3]);
    cluster.wait(20_000);
    let other = cluster
        .world
        .start_node("other", |_| std::future::pending());
    let env = cluster.world.env(other);
    let go_on = async move {
        let mut wires = [
            Wire::at(&env, &host(1), PORT).await,
            Wire::at(&env, &host(2), PORT).await,
        ];
        for n in admitted.into_iter().chain([-1]) {
            assert_eq!(commit_at(&mut wires, n).await, ErrorCode::NONE);
        }
    };
    cluster.world.block_on(other, go_on).unwrap();
    for node in [1, 2] {
        let state = state_in(&cluster.ask(node, describe_state(node), 4));
        assert!(state.used_bytes < BUDGET / 8 * 7, "{state:?}");
    }
}

#[test]
fn older_data_that_do_not_fit_load_in_part_until_they_are_trimmed() {
    let mut site = site(Limits {
        loaded_state_bytes_max: BUDGET,
        ..limits()
    });
    site.client(|env| async move {
        let wire = &mut Wire::connect(&env).await;
        set(wire, "ottla.client.state.bytes", (4 * BUDGET).to_string()).await;
        for n in 0..3 {
            assert_eq!(
                Flood::TransactionalIds.create(wire, n).await,
                ErrorCode::NONE
            );
            assert_eq!(Flood::Producers.create(wire, n).await, ErrorCode::NONE);
            for epoch in [0, -1] {
                assert_eq!(
                    wire.call(&share(format!("share-{n}").into(), epoch), 1)
                        .await
                        .error_code,
                    0
                );
                wire.pause(500).await;
            }
        }
        Flood::OffsetMetadata.run(wire, 0).await;
        wire.pause(3_600_000).await;
    });
    let before = site.client(|env| async move {
        let (wire, before) = (&mut Wire::connect(&env).await, env.clock().wall().0);
        assert_eq!(commit(wire, &id(0), 4_000).await, ErrorCode::NONE);
        set(wire, "ottla.client.state.bytes", BUDGET.to_string()).await;
        before
    });
    site.kill_and_start();
    let state = state_after(&mut site, 5_000);
    assert!(
        state.stalled_coordinators > 0 && state.used_bytes < 2 * BUDGET,
        "{state:?}"
    );
    let groups = site.client(move |env| async move {
        let wire = &mut Wire::connect(&env).await;
        set(wire, "ottla.client.state.trim.before", before.to_string()).await;
        wire.pause(5_000).await;
        wire.call(&ListGroupsRequest::default(), 4).await
    });
    assert_eq!(groups.error_code, 0);
    assert_eq!(
        Vec::from_iter(groups.groups.into_iter().map(|it| it.group_id)),
        [id(0)]
    );
    let kinds = |state: ClientState| Vec::from_iter(state.kinds.iter().map(|it| it.1 > 0));
    // Groups, transactional ids, share state and producers.
    assert_eq!(kinds(state_after(&mut site, 0)), [true, false, false, true]);
    // The start counts as the last use of these producers.
    site.client(|env| async move {
        let now = env.clock().wall().0.to_string();
        let wire = &mut Wire::connect(&env).await;
        set(wire, "ottla.client.state.trim.before", now).await;
    });
    assert_eq!(kinds(state_after(&mut site, 16 * 60_000)), [false; 4]);
    site.kill_and_start();
    assert_eq!(state_after(&mut site, 5_000).stalled_coordinators, 0);
}
