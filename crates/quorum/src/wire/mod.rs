//! Translates between the messages of `raft` and Kafka's requests. Only their latest versions are
//! used, because older ones lack directory ids and the pre-vote.

mod epoch;
mod fetch;
mod vote;

use bytes::Bytes;
use peers::Address;
use protocol::Str;
use raft::{Endpoint, Outcome, Refusal, Reply, Request};
use types::{BrokerId, ErrorCode, LeaderEpoch};

pub(super) const TOPIC: Str = Str::from_static(metadata::names::METADATA_TOPIC);

/// A request of a replica, with the fields that the core does not need.
pub struct Asked {
    pub request: Request,
    pub cluster_id: Option<Str>,
    /// Where a leader that announces itself listens.
    pub sender: Option<Endpoint>,
    /// The limits of a fetch.
    pub wait_ms: i32,
    pub bytes_max: i32,
}

/// The same for a reply.
pub struct Answered {
    pub reply: Reply,
    pub leader_address: Option<Address>,
    pub records: Bytes,
}

/// A request of Kafka between replicas of the metadata log.
pub trait Rpc: protocol::Request + 'static {
    /// `None` if `asked` is of another kind.
    fn write(asked: &Asked) -> Option<Self>;
    /// `None` unless the request is for the metadata log, and nothing else.
    fn read(&self) -> Option<Asked>;
    fn write_answer(answered: Answered) -> Self::Response;
    fn read_answer(response: Self::Response) -> Result<Answered, ErrorCode>;
    fn refuse(error: ErrorCode) -> Self::Response;
}

impl Asked {
    fn new(request: Request, cluster_id: Option<Str>) -> Asked {
        Asked {
            request,
            cluster_id,
            sender: None,
            wait_ms: 0,
            bytes_max: 0,
        }
    }
}

const REFUSALS: [(Refusal, ErrorCode); 4] = [
    (Refusal::FencedEpoch, ErrorCode::FENCED_LEADER_EPOCH),
    (Refusal::UnknownEpoch, ErrorCode::UNKNOWN_LEADER_EPOCH),
    (Refusal::NotLeader, ErrorCode::NOT_LEADER_OR_FOLLOWER),
    (Refusal::WrongVoter, ErrorCode::INVALID_VOTER_KEY),
];

fn error_code(outcome: &Outcome) -> i16 {
    let found = REFUSALS
        .iter()
        .find(|(refusal, _)| *outcome == Outcome::Refused(*refusal));
    found.map_or(0, |(_, code)| code.0)
}

/// The reply with `outcome`, unless `error_code` is a refusal.
fn reply(error_code: i16, leader: i32, epoch: i32, outcome: Outcome) -> Result<Reply, ErrorCode> {
    let outcome = match REFUSALS.iter().find(|(_, code)| code.0 == error_code) {
        Some((refusal, _)) => Outcome::Refused(*refusal),
        None => check(error_code).map(|()| outcome)?,
    };
    Ok(Reply {
        epoch: LeaderEpoch(epoch),
        leader: BrokerId(leader),
        outcome,
    })
}

pub fn check(error_code: i16) -> Result<(), ErrorCode> {
    match ErrorCode(error_code) {
        ErrorCode::NONE => Ok(()),
        error => Err(error),
    }
}

pub(super) fn only<T>(items: &[T]) -> Option<&T> {
    items.first().filter(|_| items.len() == 1)
}

/// The answers to Vote, BeginQuorumEpoch and EndQuorumEpoch differ only in their types, and in the
/// field for a vote.
macro_rules! election_answers {
    ($module:ident, $outcome:expr $(, $granted:ident)?) => {
        fn write_answer(Answered { reply, leader_address, .. }: Answered) -> Self::Response {
            use protocol::$module::{NodeEndpoint, PartitionData, TopicData};
            let partitions = vec![PartitionData {
                partition_index: 0,
                error_code: super::error_code(&reply.outcome),
                leader_id: reply.leader.0,
                leader_epoch: reply.epoch.0,
                $($granted: reply.outcome == Outcome::Vote { granted: true },)?
            }];
            let leader = leader_address.map(|(host, port)| NodeEndpoint {
                node_id: reply.leader.0,
                host: host.into(),
                port,
            });
            Self::Response {
                error_code: 0,
                topics: vec![TopicData { topic_name: TOPIC, partitions }],
                node_endpoints: leader.into_iter().collect(),
            }
        }

        fn read_answer(response: Self::Response) -> Result<Answered, ErrorCode> {
            super::check(response.error_code)?;
            let it = only(&response.topics).and_then(|topic| only(&topic.partitions));
            let it = it.ok_or(ErrorCode::INVALID_REQUEST)?;
            let outcome = $outcome$((it.$granted))?;
            let leader = only(&response.node_endpoints);
            Ok(Answered {
                reply: super::reply(it.error_code, it.leader_id, it.leader_epoch, outcome)?,
                leader_address: leader.map(|it| (it.host.to_string(), it.port)),
                records: bytes::Bytes::new(),
            })
        }

        fn refuse(error: ErrorCode) -> Self::Response {
            Self::Response { error_code: error.0, ..Default::default() }
        }
    };
}
use election_answers;
