//! Options of a group member.

use std::time::Duration;

use protocol::Str;

use super::Assignor;

/// Options of a group member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupOptions {
    /// The id of the group.
    pub group_id: Str,
    /// Default: [`GroupProtocol::Newest`].
    pub protocol: GroupProtocol,
    /// Consumer protocol: the coordinator's assignor, `uniform` or `range`. By default it chooses.
    pub server_assignor: Option<Str>,
    /// Makes the member static: if it restarts within the session timeout, no partition moves
    /// (KIP-345). Default: none.
    pub instance_id: Option<Str>,
    /// Classic protocol: after this time without a heartbeat, the coordinator removes the member.
    /// Default: 45 s.
    pub session_timeout: Duration,
    /// How long a rebalance waits for members. Also the longest time between two polls.
    /// Default: 5 min.
    pub rebalance_timeout: Duration,
    /// Classic protocol: the interval between heartbeats. Default: 3 s.
    pub heartbeat_interval: Duration,
    /// Classic protocol: the assignors, the preferred one first. If all are cooperative, the member
    /// keeps its partitions during a rebalance. Default: range, then cooperative sticky.
    pub assignors: Vec<Assignor>,
    /// How often to commit returned records. `None` if the application commits. Default: 5 s.
    pub auto_commit: Option<Duration>,
}

impl GroupOptions {
    /// Default timeouts, and a commit every five seconds.
    #[must_use]
    pub fn new(group_id: impl Into<Str>) -> GroupOptions {
        GroupOptions {
            group_id: group_id.into(),
            protocol: GroupProtocol::Newest,
            server_assignor: None,
            instance_id: None,
            session_timeout: Duration::from_secs(45),
            rebalance_timeout: Duration::from_secs(300),
            heartbeat_interval: Duration::from_secs(3),
            assignors: vec![Assignor::Range, Assignor::CooperativeSticky],
            auto_commit: Some(Duration::from_secs(5)),
        }
    }
}

/// How a member talks to the coordinator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GroupProtocol {
    /// `Consumer` if the coordinator allows it for this group, otherwise `Classic`.
    #[default]
    Newest,
    /// The coordinator assigns partitions, and sets the session timeout and the heartbeat interval
    /// (KIP-848, Kafka 4.0).
    Consumer,
    /// All members join each generation, and one of them assigns partitions.
    Classic,
}
