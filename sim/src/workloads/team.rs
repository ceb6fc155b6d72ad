//! A member of a group with our own consumer. It polls, commits, leaves, stops to poll for a while,
//! and returns.

use std::collections::BTreeSet;
use std::time::Duration;

use client::{Assignor, ConsumerOptions, Error, GroupConsumer, GroupOptions, Polled, Reset};
use env::entropy::ChaCha8Rng;
use protocol::Str;
use serde::{Deserialize, Serialize};
use types::TopicPartition;
use world::SimEnv;
use world::seed::Draw;

use super::start::Clients;
use super::{Client, Workload};
use crate::history::{Needs, TopicFacts, partition_of};
use crate::scenario::Scenario;
use crate::swarm::Size;
use crate::swarm::cluster::SELECTOR;

/// A group whose members use our own consumer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Team {
    /// The group id.
    pub id: String,
    /// The topic.
    pub topic: usize,
    /// The number of members.
    pub members: u32,
    /// Whether members are static.
    pub fixed: bool,
    /// Whether members keep their partitions during a rebalance.
    pub cooperative: bool,
    /// The rack of the members.
    pub rack: Option<String>,
    /// The session timeout in ms.
    pub session_ms: u64,
    /// The rebalance timeout in ms.
    pub rebalance_ms: u64,
    /// How often offsets are committed, in ms.
    pub commit_ms: u64,
    /// The highest number of records in a poll.
    pub poll_records_max: usize,
    /// The chance for each poll, in millionths, that a member leaves and returns.
    pub leave_ppm: u32,
    /// The chance for each poll, in millionths, that a member stops polling for longer than its
    /// session timeout.
    pub sleep_ppm: u32,
}

pub(super) const WORKLOAD: Workload = Workload {
    draw,
    start,
    remove: |search| search.thin(|it| &mut it.teams),
    reduce: |search| search.halve(|it| &mut it.teams, |it| &mut it.members),
    topics: |it| it.teams.iter_mut().map(|it| &mut it.topic).collect(),
};

fn draw(rng: &mut ChaCha8Rng, scenario: &mut Scenario, size: Size) {
    let reads_by_rack = scenario.cluster.configs.contains_key(SELECTOR)
        && scenario.cluster.nodes[0].rack != scenario.cluster.nodes[1].rack;
    if rng.chance(if reads_by_rack {
        300_000
    } else {
        size.pick(80_000, 300_000)
    }) {
        scenario.teams.push(team(rng, scenario));
    }
}

fn team(rng: &mut ChaCha8Rng, scenario: &Scenario) -> Team {
    Team {
        id: "team".to_owned(),
        topic: rng.index(scenario.topics.len()),
        members: 1 + rng.below(3) as u32,
        fixed: rng.chance(300_000),
        rack: scenario.cluster.nodes[rng.index(scenario.cluster.nodes.len())]
            .rack
            .clone(),
        cooperative: rng.coin(),
        session_ms: rng.magnitude(400, 3_000),
        rebalance_ms: rng.magnitude(400, 3_000),
        commit_ms: rng.magnitude(100, 1_000),
        poll_records_max: rng.magnitude(1, 100) as usize,
        leave_ppm: rng.magnitude(1, 30_000) as u32,
        sleep_ppm: rng.magnitude(1, 10_000) as u32,
    }
}

fn start(clients: &mut Clients<'_>, scenario: &Scenario) {
    for spec in &scenario.teams {
        for number in 0..spec.members {
            let (spec, topic) = (spec.clone(), scenario.topics[spec.topic].name.clone());
            let name = format!("{}-member-{number}", spec.id);
            let needs = Needs::GroupsAnd(topic.clone());
            clients.history.await_recovery(&name);
            clients.add(name, needs, move |client, process| {
                run(client, spec.clone(), number, topic.clone(), process)
            });
        }
    }
}

/// Without faults, a member leaves for good after this many empty polls.
const QUIET: u32 = 3;

struct Member {
    client: Client,
    spec: Team,
    topic: TopicFacts,
    /// A unique name. A restarted member gets a new one.
    name: String,
    /// Partitions whose first position was checked.
    started: BTreeSet<TopicPartition>,
}

/// Takes part until everything is read.
pub async fn run(client: Client, spec: Team, number: u32, topic: String, process: u64) {
    let topic = client.topic(&topic).await;
    let mut dice = client.dice();
    let mut quiet = 0;
    for life in 0u64.. {
        let instance = spec.fixed.then(|| format!("instance-{number}"));
        let name = format!("{}.{process}.{life}", client.name);
        let mut member = Member {
            // With an instance id, a restarted member stays the same member.
            name: instance.clone().unwrap_or(name),
            client: client.clone(),
            spec: spec.clone(),
            topic: topic.clone(),
            started: BTreeSet::new(),
        };
        let mut consumer = member.consumer(instance);
        let done = member.live(&mut consumer, &mut dice, &mut quiet).await;
        if let Err(error) = consumer.close().await {
            client.judge(&error);
        }
        if done {
            break;
        }
        client.pause(&mut dice, 200).await;
    }
    client.history.finish(&client.name);
}

impl Member {
    fn consumer(&self, instance: Option<String>) -> GroupConsumer<SimEnv> {
        let spec = &self.spec;
        let ms = |ms: u64| Duration::from_millis(ms);
        let reading = ConsumerOptions {
            reset: Reset::Earliest,
            poll_records_max: spec.poll_records_max,
            fetch_wait: ms(300),
            rack: spec.rack.clone().unwrap_or_default(),
            ..ConsumerOptions::default()
        };
        let belonging = GroupOptions {
            protocol: client::GroupProtocol::Classic,
            instance_id: instance.map(Str::from),
            session_timeout: ms(spec.session_ms),
            rebalance_timeout: ms(spec.rebalance_ms),
            heartbeat_interval: ms(spec.session_ms / 4),
            assignors: if spec.cooperative {
                vec![Assignor::CooperativeSticky]
            } else {
                vec![Assignor::Range]
            },
            auto_commit: Some(ms(spec.commit_ms)),
            ..GroupOptions::new(spec.id.as_str())
        };
        let options = self.client.options();
        let topics = [Str::from(self.topic.name.as_str())];
        GroupConsumer::new(&self.client.env, options, reading, belonging, topics)
            .expect("options that agree")
    }

    /// Reads until the member leaves. Returns whether it leaves for good.
    async fn live(
        &mut self,
        consumer: &mut GroupConsumer<SimEnv>,
        dice: &mut ChaCha8Rng,
        quiet: &mut u32,
    ) -> bool {
        let history = self.client.history.clone();
        loop {
            let draining = history.is_draining();
            match consumer.poll(Duration::from_millis(150)).await {
                Ok(Polled::Records(records)) => {
                    *quiet = if records.is_empty() { *quiet + 1 } else { 0 };
                    for record in &records {
                        let at = partition_of(self.topic.id, record.at.partition);
                        history.team_was_given(&self.spec.id, at, record.offset.0);
                    }
                }
                Ok(Polled::Assigned(_)) => history.exercised("team-assigned"),
                Ok(Polled::Revoked(_)) => history.exercised("team-revoked"),
                Ok(Polled::Lost(_)) => history.exercised("team-lost"),
                Err(error) => {
                    *quiet = 0;
                    if self.is_over(&error) {
                        return false;
                    }
                }
            }
            self.look(consumer);
            if consumer.generation() >= 0 && consumer.owned_generation() == consumer.generation() {
                history.recovered(&self.client.name);
            }
            if draining && *quiet >= QUIET && history.team_has_all(&self.spec.id, &self.topic) {
                return true;
            }
            if !draining && dice.chance(self.spec.leave_ppm) {
                history.exercised("team-left");
                return false;
            }
            if !draining && dice.chance(self.spec.sleep_ppm) {
                history.exercised("team-slept");
                self.client.sleep_ms(self.spec.session_ms * 2).await;
            }
        }
    }

    /// Checks which partitions the member owns, and where it starts to read.
    fn look(&mut self, consumer: &mut GroupConsumer<SimEnv>) {
        let (history, group) = (&self.client.history, &self.spec.id);
        let generation = consumer.owned_generation();
        let positions = consumer.positions();
        let owned: BTreeSet<TopicPartition> = consumer
            .consumer()
            .assignment()
            .map(|at| partition_of(self.topic.id, at.partition))
            .collect();
        for at in owned.iter().filter(|_| generation >= 0) {
            history.team_owns(group, generation, *at, (&self.name, consumer.member_id()));
        }
        self.started.retain(|at| owned.contains(at));
        for (at, position) in positions {
            let at = partition_of(self.topic.id, at.partition);
            if self.started.insert(at) {
                history.team_starts(group, at, position.offset.0);
            }
        }
    }

    /// Whether another member has taken this one's place.
    fn is_over(&self, error: &Error) -> bool {
        self.client.judge(error);
        error.code() == Some(types::ErrorCode::FENCED_INSTANCE_ID)
    }
}
