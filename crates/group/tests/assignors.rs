//! Properties of the targets that the coordinator computes (G2).

use std::collections::BTreeMap;

use crate::world::{World, topic_id};
use ottla_group::{ConsumerGroupHeartbeat, GroupConfig, Response, TopicFilter};
use proptest::prelude::*;
use protocol::{ConsumerGroupHeartbeatRequest, MetadataRecord, RegisterBrokerRecord, Str};
use types::Uuid;

const TOPICS: [&str; 3] = ["t", "u", "v"];

fn cluster(sizes: [i32; 3]) -> World {
    let mut world = World::new(GroupConfig::default());
    world.set("consumer.assignment.interval.ms", "0");
    for broker_id in 0..3 {
        let rack = Some(broker_id.to_string().into());
        world.change_metadata(&MetadataRecord::RegisterBrokerRecord(
            RegisterBrokerRecord {
                broker_id,
                rack,
                ..Default::default()
            },
        ));
    }
    TOPICS
        .iter()
        .zip(sizes)
        .for_each(|(name, size)| world.topic(name, size));
    world
}

/// Sends a heartbeat that joins and subscribes to all topics, unless `change` says otherwise.
fn join(world: &mut World, member: usize, change: impl FnOnce(&mut ConsumerGroupHeartbeatRequest)) {
    let mut request = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.to_string().into(),
        rebalance_timeout_ms: 1_000,
        subscribed_topic_names: Some(TOPICS.map(Str::from).into()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    change(&mut request);
    let answer = world.answer(
        ConsumerGroupHeartbeat {
            version: 1,
            request,
            ..Default::default()
        }
        .into(),
    );
    assert!(matches!(answer, Response::ConsumerGroupHeartbeat(it) if it.error_code == 0));
}

fn owners(world: &World) -> BTreeMap<(Uuid, i32), usize> {
    let group = world.coordinator.groups()["g"]
        .consumer
        .as_ref()
        .expect("a consumer group");
    let mut owners = BTreeMap::new();
    for (member, target) in group.targets.iter() {
        for partition in target.iter() {
            assert_eq!(
                owners.insert(*partition, member.parse().expect("a number")),
                None
            );
        }
    }
    owners
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn each_partition_goes_to_a_subscriber_with_a_low_load(
        sizes in [1..12, 1..12, 1..12],
        wishes in prop::collection::vec(prop::sample::subsequence(&TOPICS, 0..=3), 1..7),
        assignor in prop::sample::select(&["uniform", "range"]),
    ) {
        let mut world = cluster(sizes);
        for (member, topics) in wishes.iter().enumerate() {
            join(&mut world, member, |it| {
                it.subscribed_topic_names = Some(topics.iter().copied().map(Str::from).collect());
                it.server_assignor = Some(assignor.into());
            });
        }
        let owners = owners(&world);
        for (topic, size) in TOPICS.iter().zip(sizes) {
            let counts = |id: Uuid| assignor == "uniform" || id == topic_id(topic);
            let load = |member| owners.iter().filter(|(at, it)| **it == member && counts(at.0)).count();
            let least = (0..wishes.len()).filter(|it| wishes[*it].contains(topic)).map(load).min();
            for index in 0..size {
                let owner = owners.get(&(topic_id(topic), index));
                prop_assert_eq!(owner.is_some(), least.is_some());
                if let Some((owner, least)) = owner.zip(least) {
                    prop_assert!(wishes[*owner].contains(topic) && load(*owner) <= least + 1);
                }
            }
        }
    }

    #[test]
    fn only_the_partitions_of_the_member_that_comes_or_goes_move(
        sizes in [1..12, 1..12, 1..12],
        members in 2..9usize,
    ) {
        let mut world = cluster(sizes);
        join(&mut world, 0, |_| {});
        for member in 1..members {
            let before = owners(&world);
            join(&mut world, member, |_| {});
            prop_assert!(owners(&world).iter().all(|(at, it)| *it == member || *it == before[at]));
        }
        let before = owners(&world);
        join(&mut world, 0, |it| it.member_epoch = -1);
        join(&mut world, 1, |_| {});
        prop_assert!(owners(&world).iter().all(|(at, it)| before[at] == 0 || *it == before[at]));
    }

    #[test]
    fn members_get_the_partitions_of_their_rack(racks in Just(vec![0, 0, 1, 1, 2, 2]).prop_shuffle()) {
        let mut world = cluster([6, 3, 9]);
        for (member, rack) in racks.iter().enumerate() {
            join(&mut world, member, |it| it.rack_id = Some(rack.to_string().into()));
        }
        prop_assert!(owners(&world).iter().all(|(at, it)| at.1 % 3 == racks[*it]));
    }
}

#[test]
fn an_expression_is_matched_again_only_for_the_acls_of_its_topics() {
    const TOPIC: i8 = 2;
    const GROUP: i8 = 3;
    const LITERAL: i8 = 3;
    const PREFIXED: i8 = 4;
    for (resource_type, pattern_type, name, is_noticed) in [
        (TOPIC, LITERAL, "secret", true),
        (TOPIC, LITERAL, "*", true),
        (TOPIC, PREFIXED, "s", true),
        (TOPIC, LITERAL, "s", false),
        (TOPIC, PREFIXED, "t", false),
        (GROUP, LITERAL, "*", false),
    ] {
        let mut world = cluster([1; 3]);
        ["s", "secret"].iter().for_each(|name| world.topic(name, 1));
        let heartbeat = |world: &mut World, may_describe: bool| {
            let request = ConsumerGroupHeartbeatRequest {
                group_id: "g".into(),
                member_id: "0".into(),
                rebalance_timeout_ms: 1_000,
                subscribed_topic_regex: Some("sec.*".into()),
                topic_partitions: Some(Vec::new()),
                ..Default::default()
            };
            let may_describe = TopicFilter::new("", move |_, _| may_describe);
            world.answer(
                ConsumerGroupHeartbeat {
                    version: 1,
                    request,
                    may_describe,
                    ..Default::default()
                }
                .into(),
            );
            owners(world).len()
        };
        assert_eq!(heartbeat(&mut world, true), 1);
        let rule = protocol::AccessControlEntryRecord {
            id: Uuid([1; 16]),
            resource_type,
            resource_name: name.into(),
            pattern_type,
            principal: "User:*".into(),
            host: "*".into(),
            // It denies all.
            operation: 2,
            permission_type: 2,
        };
        world.change_metadata(&rule.into());
        assert_eq!(heartbeat(&mut world, false) == 0, is_noticed, "{name}");
    }
}

#[test]
fn an_expensive_expression_is_matched_over_several_heartbeats() {
    let mut world = cluster([1; 3]);
    (0..20).for_each(|number| world.topic(&format!("{number:x<200}"), 1));
    let assigned = [(); 5].map(|()| {
        join(&mut world, 0, |it| {
            it.subscribed_topic_regex = Some(r"\d+x+|(y{50}){50}".into())
        });
        owners(&world).len()
    });
    assert_eq!(assigned, [3, 3, 3, 3, 23]);
}

#[test]
fn a_join_with_only_a_subscription_gets_partitions() {
    let mut world = cluster([1; 3]);
    join(&mut world, 0, |it| {
        (it.rebalance_timeout_ms, it.topic_partitions) = (-1, None);
    });
    assert_eq!(owners(&world).len(), 3);
}
