//! Share sessions: the partitions that each member of a share group fetches from this broker.
//!
//! A member has at most one session. Epoch 0 opens it and replaces an earlier one, each further request
//! has the next epoch, and epoch -1 closes it. It also ends with its connection. Source: KIP-932.

use std::collections::BTreeMap;

use protocol::Str;
use types::{ErrorCode, TopicPartition};

pub const INITIAL_EPOCH: i32 = 0;
pub const FINAL_EPOCH: i32 = -1;

/// A client needs one. Without a limit, one connection could take all sessions of the node.
const SESSIONS_OF_CONNECTION_MAX: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    pub group_id: Str,
    pub member_id: Str,
}

#[derive(Debug, Default)]
pub struct Sessions(BTreeMap<Member, Session>);

#[derive(Debug)]
pub struct Session {
    /// The connection that has used it last.
    connection: u64,
    /// The epoch that the next request must have.
    epoch: i32,
    /// The epoch would not do for the rotation: acknowledgements advance it, too.
    fetches: usize,
    partitions: BTreeMap<TopicPartition, Entry>,
}

#[derive(Debug)]
struct Entry {
    /// No fetch of this session has reached the share partition yet.
    is_new: bool,
    /// The next response must name the partition even without records.
    is_due: bool,
}

impl Sessions {
    /// **Errors**: `SHARE_SESSION_LIMIT_REACHED` if `sessions_max` other sessions are open, or if the
    /// connection has too many.
    pub fn open(
        &mut self,
        member: &Member,
        connection: u64,
        sessions_max: usize,
    ) -> Result<&mut Session, ErrorCode> {
        self.0.remove(member);
        if self.0.len() >= sessions_max || self.is_full(connection) {
            return Err(ErrorCode::SHARE_SESSION_LIMIT_REACHED);
        }
        Ok(self.0.entry(member.clone()).or_insert(Session {
            connection,
            epoch: 1,
            fetches: 0,
            partitions: BTreeMap::new(),
        }))
    }

    /// Checks the epoch of a request in an open session. After [`FINAL_EPOCH`], call [`Sessions::close`].
    ///
    /// **Errors**: `SHARE_SESSION_NOT_FOUND` and `INVALID_SHARE_SESSION_EPOCH`. The client then opens a
    /// new session.
    pub fn resume(
        &mut self,
        member: &Member,
        connection: u64,
        epoch: i32,
    ) -> Result<&mut Session, ErrorCode> {
        if epoch == INITIAL_EPOCH {
            return Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH);
        }
        let moves = (self.0.get(member)).is_some_and(|it| it.connection != connection);
        if moves && self.is_full(connection) {
            return Err(ErrorCode::SHARE_SESSION_LIMIT_REACHED);
        }
        let session = self
            .find(member)
            .ok_or(ErrorCode::SHARE_SESSION_NOT_FOUND)?;
        if ![session.epoch, FINAL_EPOCH].contains(&epoch) {
            return Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH);
        }
        session.epoch = session.epoch.checked_add(1).unwrap_or(1);
        session.connection = connection;
        Ok(session)
    }

    pub fn find(&mut self, member: &Member) -> Option<&mut Session> {
        self.0.get_mut(member)
    }

    pub fn close(&mut self, member: &Member) {
        self.0.remove(member);
    }

    /// The members whose sessions end with this connection.
    #[must_use]
    pub fn of_connection(&self, connection: u64) -> Vec<Member> {
        let found = self.0.iter().filter(|(_, it)| it.connection == connection);
        found.map(|(member, _)| member.clone()).collect()
    }

    fn is_full(&self, connection: u64) -> bool {
        self.of_connection(connection).len() >= SESSIONS_OF_CONNECTION_MAX
    }
}

impl Session {
    pub fn add(&mut self, partition: TopicPartition) {
        let (is_new, is_due) = (true, true);
        let entry = self.partitions.entry(partition);
        entry.or_insert(Entry { is_new, is_due });
    }

    /// Notes that a fetch reaches the share partition. Returns whether it is the first of the session.
    pub fn reach(&mut self, partition: &TopicPartition) -> bool {
        let entry = self.partitions.get_mut(partition);
        entry.is_some_and(|it| std::mem::take(&mut it.is_new))
    }

    pub fn forget(&mut self, partition: &TopicPartition) {
        self.partitions.remove(partition);
    }

    /// The partitions for a fetch. Each begins with another one, so that none has to wait for the others.
    #[must_use]
    pub fn partitions(&mut self) -> Vec<TopicPartition> {
        let mut all: Vec<_> = self.partitions.keys().copied().collect();
        let first = self.fetches.checked_rem(all.len());
        self.fetches = self.fetches.wrapping_add(1);
        all.rotate_left(first.unwrap_or(0));
        all
    }

    /// Whether the response must name a partition that has no records: if it is new, has an error, or
    /// had one in the last response.
    pub fn must_name(&mut self, partition: &TopicPartition, has_error: bool) -> bool {
        let entry = self.partitions.get_mut(partition);
        entry.is_some_and(|it| std::mem::replace(&mut it.is_due, has_error)) || has_error
    }
}

#[cfg(test)]
mod tests {
    use types::Uuid;

    use super::*;

    fn member(id: &'static str) -> Member {
        Member {
            group_id: Str::from_static("g"),
            member_id: Str::from_static(id),
        }
    }

    fn partition(index: i32) -> TopicPartition {
        TopicPartition::new(Uuid([1; 16]), index)
    }

    #[test]
    fn each_request_needs_the_next_epoch() {
        let (mut sessions, a) = (Sessions::default(), member("a"));
        let missing = sessions.resume(&a, 1, 1).err();
        assert_eq!(missing, Some(ErrorCode::SHARE_SESSION_NOT_FOUND));
        sessions.open(&a, 1, 10).unwrap();
        let wrong = Some(ErrorCode::INVALID_SHARE_SESSION_EPOCH);
        let answers = [(1, None), (1, wrong), (3, wrong), (0, wrong), (2, None)];
        for (epoch, error) in answers.into_iter().chain([(-2, wrong), (-1, None)]) {
            assert_eq!(sessions.resume(&a, 1, epoch).err(), error, "epoch {epoch}");
        }
    }

    #[test]
    fn a_member_can_replace_its_session_when_no_other_is_admitted() {
        let (mut sessions, a) = (Sessions::default(), member("a"));
        sessions.open(&a, 1, 1).unwrap();
        let refused = sessions.open(&member("b"), 2, 1).err();
        assert_eq!(refused, Some(ErrorCode::SHARE_SESSION_LIMIT_REACHED));
        sessions.open(&a, 3, 1).unwrap();
        assert_eq!(sessions.of_connection(1), []);
        assert_eq!(sessions.of_connection(3), [a]);
    }

    #[test]
    fn one_connection_cannot_take_all_sessions() {
        let mut sessions = Sessions::default();
        for id in ["0", "1", "2", "3", "4", "5", "6", "7"] {
            sessions.open(&member(id), 1, 100).unwrap();
        }
        let (a, refused) = (member("a"), Some(ErrorCode::SHARE_SESSION_LIMIT_REACHED));
        assert_eq!(sessions.open(&a, 1, 100).err(), refused);
        sessions.open(&a, 2, 100).unwrap();
        assert_eq!(sessions.resume(&a, 1, 1).err(), refused);
    }

    #[test]
    fn partitions_take_turns_and_are_named_when_there_is_news() {
        let (mut sessions, a) = (Sessions::default(), member("a"));
        let session = sessions.open(&a, 1, 1).unwrap();
        [0, 1, 0]
            .into_iter()
            .for_each(|it| session.add(partition(it)));
        assert_eq!(session.partitions(), [0, 1].map(partition));
        let named =
            [false, false, true, false, false].map(|it| session.must_name(&partition(0), it));
        assert_eq!(named, [true, false, true, true, false]);
        // An acknowledgement comes between the fetches.
        sessions.resume(&a, 1, 1).unwrap();
        let session = sessions.resume(&a, 1, 2).unwrap();
        assert_eq!(session.partitions(), [1, 0].map(partition));
        // The first request has reached no share partition.
        assert!(session.reach(&partition(0)));
        session.add(partition(0));
        assert!(!session.reach(&partition(0)));
    }
}
