//! Helpers: a coordinator with a log and a clock.
//!
//! Every record is encoded and decoded, every answer is encoded in the version of its request, and
//! the invariants are checked after every step.

#![allow(dead_code, reason = "each test binary uses a part of it")]

use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::{Image, ResourceType};
use ottla_group::{
    DescribeGroup, GroupConfig, GroupCoordinator, JoinGroup, LeaveGroup, OffsetCommit,
    OffsetFetchGroup, Record, Request, Response, Soft, StateWork, SyncGroup, merge_offset_fetch,
};
use protocol::{
    DeleteGroupsResponse, DescribeGroupsResponse, ListGroupsResponse, Message, MetadataRecord, Str,
    Writer,
};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;
use state_machine::{Decision, KeyValue, LogRecord, StateMachine, Ticket};
use types::{Mono, Now, ProducerId, Uuid, Wall};

/// The time at the start.
pub const START_MS: i64 = 1_700_000_000_000;

/// See the module documentation.
pub struct World {
    pub coordinator: GroupCoordinator,
    pub soft: Soft,
    pub image: Arc<Image>,
    pub log: Vec<Entry>,
    pub now_ms: i64,
    config: GroupConfig,
    next_ticket: u64,
    /// Requests without an answer, and their versions.
    pub waiting: BTreeMap<Ticket, (&'static str, i16)>,
    /// New records and answers, with their times.
    pub news: Vec<(i64, News)>,
    /// What share groups have ordered, from the start.
    pub orders: Vec<StateWork>,
}

#[derive(Clone, Debug)]
pub enum Entry {
    /// A record, with its producer if it is part of a transaction.
    Record(Option<ProducerId>, KeyValue),
    Marker(ProducerId, bool),
}

impl Entry {
    pub fn replay(&self, coordinator: &mut GroupCoordinator) {
        match self {
            Entry::Record(producer, key_value) => {
                let record = Record::decode(key_value).expect("the log is well-formed");
                let record = record.expect("a known kind");
                match producer {
                    Some(id) => coordinator.replay_pending(*id, &record),
                    None => coordinator.replay(&record),
                }
            }
            Entry::Marker(id, committed) => coordinator.end_transaction(*id, *committed),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum News {
    Record(Record),
    Reply(Ticket, Response),
}

impl World {
    pub fn new(config: GroupConfig) -> World {
        let image = Arc::new(Image::new(Uuid::ZERO));
        let mut world = World {
            coordinator: coordinator(&config, &image),
            image,
            soft: Soft::default(),
            log: Vec::new(),
            now_ms: 0,
            config,
            next_ticket: 0,
            waiting: BTreeMap::new(),
            news: Vec::new(),
            orders: Vec::new(),
        };
        world.activate();
        world
    }

    pub fn now(&self) -> Now {
        Now {
            mono: Mono(self.now_ms as u64 * 1_000_000),
            wall: Wall(START_MS + self.now_ms),
        }
    }

    pub fn change_metadata(&mut self, record: &MetadataRecord) {
        let image = Arc::make_mut(&mut self.image);
        image.apply(record).expect("a valid record");
        let (end, epoch) = image.position();
        image.advance(types::NextOffset(end.0 + 1), epoch);
        self.coordinator.observe(self.image.clone());
    }

    /// Creates a topic or adds partitions. Partition `n` is on broker `n % 3`.
    pub fn topic(&mut self, name: &str, partitions: i32) {
        let topic_id = topic_id(name);
        let known = self.image.topic(name).map(|it| it.partitions.len() as i32);
        if known.is_none() {
            self.change_metadata(&MetadataRecord::TopicRecord(protocol::TopicRecord {
                name: name.into(),
                topic_id,
            }));
        }
        for partition_id in known.unwrap_or(0)..partitions {
            let leader = partition_id % 3;
            self.change_metadata(&MetadataRecord::PartitionRecord(
                protocol::PartitionRecord {
                    partition_id,
                    topic_id,
                    replicas: vec![leader],
                    isr: vec![leader],
                    leader_epoch: 0,
                    partition_epoch: 0,
                    leader,
                    ..Default::default()
                },
            ));
        }
    }

    /// Changes a setting of all brokers, or of the group `g`.
    pub fn set(&mut self, key: &str, value: &str) {
        let (kind, name) = if key.starts_with("group.") {
            (ResourceType::Broker, "")
        } else {
            (ResourceType::Group, "g")
        };
        self.change_metadata(&MetadataRecord::ConfigRecord(protocol::ConfigRecord {
            resource_type: kind.number(),
            resource_name: name.into(),
            name: key.into(),
            value: Some(value.into()),
        }));
    }

    /// Sends a request.
    pub fn ask(&mut self, request: Request) -> Ticket {
        self.next_ticket += 1;
        let ticket = Ticket(self.next_ticket);
        self.waiting.insert(ticket, api_and_version(&request));
        let (now, mut out) = (self.now(), Decision::default());
        self.coordinator
            .handle(&mut self.soft, now, ticket, request, &mut out);
        self.carry_out(out);
        ticket
    }

    /// Sends a request that is answered at once.
    pub fn answer(&mut self, request: Request) -> Response {
        let ticket = self.ask(request);
        self.reply_to(ticket)
            .expect("the request is answered at once")
    }

    /// The answer to a request, if there is one.
    pub fn reply_to(&self, ticket: Ticket) -> Option<Response> {
        self.news.iter().find_map(|(_, news)| match news {
            News::Reply(answered, response) if *answered == ticket => Some(response.clone()),
            _ => None,
        })
    }

    /// The new records.
    pub fn records(&self) -> Vec<Record> {
        self.news
            .iter()
            .filter_map(|(_, news)| match news {
                News::Record(record) => Some(record.clone()),
                News::Reply(..) => None,
            })
            .collect()
    }

    /// Lets time pass and handles timers.
    pub fn advance(&mut self, ms: i64) {
        let until = self.now_ms + ms;
        let mut ticks_at_once = 0;
        while let Some(due) = self.coordinator.deadline(&self.soft) {
            let due_ms = due.0.div_ceil(1_000_000) as i64;
            if due_ms > until {
                break;
            }
            ticks_at_once = if due_ms > self.now_ms {
                0
            } else {
                ticks_at_once + 1
            };
            assert!(ticks_at_once < 10_000, "the coordinator ticks without end");
            self.now_ms = self.now_ms.max(due_ms);
            self.tick();
        }
        self.now_ms = until;
    }

    pub fn tick(&mut self) {
        let (now, mut out) = (self.now(), Decision::default());
        self.coordinator.tick(&mut self.soft, now, &mut out);
        self.carry_out(out);
    }

    /// Changes the leader: a new coordinator replays the log. Returns the requests that will get no
    /// answer.
    pub fn fail_over(&mut self) -> Vec<Ticket> {
        self.now_ms += 1;
        self.coordinator = coordinator(&self.config, &self.image);
        for entry in &self.log {
            entry.replay(&mut self.coordinator);
        }
        self.soft = Soft::default();
        self.activate();
        std::mem::take(&mut self.waiting).into_keys().collect()
    }

    /// Keeps the last value of each key. The log must have no transactions.
    pub fn compact(&mut self) {
        self.compact_with(false);
    }

    /// A compaction `keeps_tombstones` for `delete.retention.ms`.
    pub fn compact_with(&mut self, keeps_tombstones: bool) {
        let mut keys = std::collections::BTreeSet::new();
        self.log.reverse();
        self.log.retain(|entry| match entry {
            Entry::Record(None, record) => {
                keys.insert(record.key.clone()) && (record.value.is_some() || keeps_tombstones)
            }
            _ => panic!("{entry:?}"),
        });
        self.log.reverse();
    }

    pub fn append(&mut self, entry: Entry) {
        entry.replay(&mut self.coordinator);
        self.log.push(entry);
    }

    fn activate(&mut self) {
        let (now, mut out) = (self.now(), Decision::default());
        self.coordinator.activate(&mut self.soft, now, &mut out);
        self.carry_out(out);
    }

    fn carry_out(&mut self, decision: Decision<Record, Response>) {
        for record in decision.records {
            let key_value = record.encode();
            let read_back = Record::decode(&key_value).expect("what was written can be read");
            assert_eq!(
                read_back.as_ref(),
                Some(&record),
                "decoding an encoded record changes nothing"
            );
            self.append(Entry::Record(
                decision.transaction.map(|it| it.id),
                key_value,
            ));
            self.news.push((self.now_ms, News::Record(record)));
        }
        for (ticket, response) in decision.replies {
            let asked = self.waiting.remove(&ticket);
            let (api, version) = asked.unwrap_or_else(|| panic!("{ticket:?} is answered twice"));
            encodes(api, version, &response);
            self.news.push((self.now_ms, News::Reply(ticket, response)));
        }
        for order in decision.orders {
            let Response::StateWork(work) = order else {
                panic!("{order:?} is no order");
            };
            self.orders.push(work);
        }
        self.coordinator.check(&self.soft);
    }
}

/// All coordinators have the same seed, as in a simulation.
fn coordinator(config: &GroupConfig, image: &Arc<Image>) -> GroupCoordinator {
    GroupCoordinator::new(config.clone(), image.clone(), rng(0))
}

pub fn rng(seed: u8) -> ChaCha8Rng {
    ChaCha8Rng::from_seed([seed; 32])
}

fn api_and_version(request: &Request) -> (&'static str, i16) {
    match request {
        Request::JoinGroup(JoinGroup { version, .. }) => ("JoinGroup", *version),
        Request::SyncGroup(SyncGroup { version, .. }) => ("SyncGroup", *version),
        Request::Heartbeat(_) => ("Heartbeat", 4),
        Request::LeaveGroup(LeaveGroup { version, .. }) => ("LeaveGroup", *version),
        Request::OffsetCommit(OffsetCommit { version, .. }) => ("OffsetCommit", *version),
        Request::OffsetFetchGroup(OffsetFetchGroup { version, .. }) => ("OffsetFetch", *version),
        Request::TxnOffsetCommit(_) => ("TxnOffsetCommit", 9),
        Request::OffsetDelete(_) => ("OffsetDelete", 0),
        Request::DeleteGroup(_) => ("DeleteGroups", 2),
        Request::DescribeGroup(DescribeGroup { version, .. }) => ("DescribeGroups", *version),
        Request::ConsumerGroupHeartbeat(_) => ("ConsumerGroupHeartbeat", 0),
        Request::StreamsGroupHeartbeat(_) => ("StreamsGroupHeartbeat", 0),
        Request::DescribeConsumerGroup(_) => ("DescribeConsumerGroup", 0),
        Request::DescribeStreamsGroup(_) => ("DescribeStreamsGroup", 0),
        Request::ShareGroupHeartbeat(_) => ("ShareGroupHeartbeat", 1),
        Request::DescribeShareGroup(_) => ("DescribeShareGroup", 1),
        Request::ListSharePartitions(_) => ("ListSharePartitions", 0),
        Request::AlterShareOffsets(_) => ("AlterShareOffsets", 0),
        Request::DeleteShareOffsets(_) => ("DeleteShareOffsets", 0),
        Request::StateWorkDone(_) => ("StateWorkDone", 0),
        Request::ListGroups(_) => ("ListGroups", 5),
        Request::SampleGroups(_) => ("SampleGroups", 0),
        Request::DeleteTopics(_) => ("DeleteTopics", 0),
        Request::CopyOffsets(_) => ("CopyOffsets", 0),
    }
}

/// Checks that the answer has the right type and can be encoded in this version.
pub fn encodes(api: &str, version: i16, response: &Response) {
    fn encode<M: Message>(message: &M, version: i16) {
        let mut writer = Writer::new();
        message
            .encode(&mut writer, version)
            .unwrap_or_else(|error| {
                panic!(
                    "{} cannot be sent in version {version}: {error}: {message:?}",
                    M::NAME
                )
            });
    }
    match (api, response) {
        ("JoinGroup", Response::JoinGroup(response)) => encode(response, version),
        ("SyncGroup", Response::SyncGroup(response)) => encode(response, version),
        ("Heartbeat", Response::Heartbeat(response)) => {
            (0..=version).for_each(|version| encode(response, version));
        }
        ("LeaveGroup", Response::LeaveGroup(response)) => encode(response, version),
        ("OffsetCommit", Response::OffsetCommit(response)) => encode(response, version),
        ("TxnOffsetCommit", Response::TxnOffsetCommit(response)) => encode(response, version),
        ("OffsetFetch", Response::OffsetFetchGroup(response)) => {
            encode(
                &merge_offset_fetch(version, vec![response.clone()]),
                version,
            );
        }
        ("OffsetDelete", Response::OffsetDelete(response)) => encode(response, version),
        ("DeleteGroups", Response::DeleteGroup(result)) => {
            let results = vec![result.clone()];
            encode(
                &DeleteGroupsResponse {
                    results,
                    ..Default::default()
                },
                version,
            );
        }
        ("DescribeGroups", Response::DescribeGroup(group)) => {
            let groups = vec![group.clone()];
            encode(
                &DescribeGroupsResponse {
                    groups,
                    ..Default::default()
                },
                version,
            );
        }
        ("ListGroups", Response::ListGroups(Ok(groups))) => {
            let response = ListGroupsResponse {
                groups: groups.clone(),
                ..Default::default()
            };
            (0..=version).for_each(|version| encode(&response, version));
        }
        ("ConsumerGroupHeartbeat", Response::ConsumerGroupHeartbeat(it)) => encode(it, version),
        ("StreamsGroupHeartbeat", Response::StreamsGroupHeartbeat(it)) => {
            encode(&it.response, version)
        }
        ("DescribeConsumerGroup", Response::DescribeConsumerGroup(group)) => {
            let response = protocol::ConsumerGroupDescribeResponse {
                groups: vec![group.clone()],
                ..Default::default()
            };
            encode(&response, version);
        }
        ("DescribeStreamsGroup", Response::DescribeStreamsGroup(group)) => {
            let response = protocol::StreamsGroupDescribeResponse {
                groups: vec![group.clone()],
                ..Default::default()
            };
            encode(&response, version);
        }
        ("ShareGroupHeartbeat", Response::ShareGroupHeartbeat(it)) => encode(it, version),
        ("AlterShareOffsets", Response::AlterShareOffsets(it)) => encode(it, version),
        ("DeleteShareOffsets", Response::DeleteShareOffsets(it)) => encode(it, version),
        ("ListSharePartitions", Response::ListSharePartitions(Ok(_)))
        | ("SampleGroups", Response::SampleGroups(Ok(_)))
        | ("StateWorkDone", Response::StateWorkDone(()))
        | ("DeleteTopics", Response::DeleteTopics(Ok(()))) => {}
        (api, response) => panic!("{api} is answered with {response:?}"),
    }
}

/// The metadata of a consumer in a JoinGroup request.
pub fn subscription(topics: &[&str]) -> bytes::Bytes {
    let subscription = protocol::ConsumerProtocolSubscription {
        topics: topics.iter().map(|topic| Str::from(*topic)).collect(),
        ..Default::default()
    };
    embed(&subscription, 0)
}

pub fn embed(message: &impl Message, version: i16) -> bytes::Bytes {
    protocol::record::encode_value(message, version).expect("it can be written")
}

/// The id of a topic is the start of its name.
pub fn topic_id(name: &str) -> Uuid {
    Uuid(std::array::from_fn(|at| {
        name.as_bytes().get(at).copied().unwrap_or(0)
    }))
}
