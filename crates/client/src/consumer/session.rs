//! A fetch session with a broker (KIP-227). After the first request, only changes are sent.
//!
//! ```text
//! none -- full request (id 0, epoch 0) --> established (id from the answer, epoch 1)
//! established -- answered --> established (epoch + 1)
//! established -- broker forgot it --> none
//! established -- no answer --> a full request that closes the old session (its id, epoch 0)
//! ```

use std::collections::BTreeMap;

use protocol::Str;
use protocol::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use types::{ErrorCode, Uuid};

use crate::metadata::TopicPartition;

/// Starts a session.
const EPOCH_INITIAL: i32 = 0;
/// Uses no session.
const EPOCH_NONE: i32 = -1;

/// A partition in a fetch request.
#[derive(Clone, Debug, PartialEq)]
pub struct Wanted {
    pub topic_id: Uuid,
    pub partition: FetchPartition,
}

/// The session fields and partitions of a fetch request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SessionRequest {
    pub session_id: i32,
    pub session_epoch: i32,
    pub topics: Vec<FetchTopic>,
    pub forgotten: Vec<ForgottenTopic>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Session {
    id: i32,
    epoch: i32,
    /// The partitions in the broker's session.
    known: BTreeMap<TopicPartition, Wanted>,
}

impl Session {
    /// Returns the next request for these partitions. Without `sessions`, it contains all of them.
    pub fn next_request(
        &mut self,
        wanted: BTreeMap<TopicPartition, Wanted>,
        sessions: bool,
    ) -> SessionRequest {
        if !sessions {
            self.known = wanted;
            return SessionRequest {
                session_id: 0,
                session_epoch: EPOCH_NONE,
                topics: topics(&self.known, |_, _| true),
                forgotten: Vec::new(),
            };
        }
        let uses_ids = |map: &BTreeMap<_, Wanted>| map.values().all(|w| !w.topic_id.is_zero());
        if uses_ids(&wanted) != uses_ids(&self.known) {
            self.epoch = EPOCH_INITIAL;
        }
        let known = std::mem::replace(&mut self.known, wanted);
        let mut request = SessionRequest {
            session_id: self.id,
            session_epoch: self.epoch,
            ..SessionRequest::default()
        };
        if self.epoch == EPOCH_INITIAL {
            request.topics = topics(&self.known, |_, _| true);
            return request;
        }
        request.topics = topics(&self.known, |at, wanted| known.get(at) != Some(wanted));
        let mut forgotten: BTreeMap<(Str, Uuid), Vec<i32>> = BTreeMap::new();
        for (at, old) in &known {
            // If a topic was deleted and created again, remove the old partition by its old topic
            // id.
            let kept = self
                .known
                .get(at)
                .is_some_and(|w| w.topic_id == old.topic_id);
            if !kept {
                let topic = forgotten.entry((at.topic.clone(), old.topic_id));
                topic.or_default().push(at.partition);
            }
        }
        let forget = |((topic, topic_id), partitions)| ForgottenTopic {
            topic,
            topic_id,
            partitions,
        };
        request.forgotten = forgotten.into_iter().map(forget).collect();
        request
    }

    /// The name of the topic with this id in the session.
    pub fn name_of(&self, id: Uuid) -> Option<&Str> {
        let mut known = self.known.iter();
        known
            .find(|(_, w)| w.topic_id == id)
            .map(|(at, _)| &at.topic)
    }

    pub fn answered(&mut self, session_id: i32) {
        if session_id == 0 {
            // The broker has no session for this client, so each request must contain all
            // partitions.
            self.id = 0;
            self.epoch = EPOCH_INITIAL;
            return;
        }
        self.id = session_id;
        self.epoch = if self.epoch == i32::MAX {
            1
        } else {
            self.epoch + 1
        };
    }

    /// The broker returned an error. Returns whether a request with all partitions solves it.
    pub fn refused(&mut self, code: ErrorCode) -> bool {
        match code {
            ErrorCode::FETCH_SESSION_ID_NOT_FOUND => {
                (self.id, self.epoch) = (0, EPOCH_INITIAL);
                true
            }
            ErrorCode::INVALID_FETCH_SESSION_EPOCH | ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR => {
                self.epoch = EPOCH_INITIAL;
                true
            }
            _ => {
                self.epoch = EPOCH_INITIAL;
                false
            }
        }
    }

    /// There was no response.
    pub fn lost(&mut self) {
        self.epoch = EPOCH_INITIAL;
    }
}

fn topics(
    wanted: &BTreeMap<TopicPartition, Wanted>,
    pick: impl Fn(&TopicPartition, &Wanted) -> bool,
) -> Vec<FetchTopic> {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for (at, want) in wanted {
        if !pick(at, want) {
            continue;
        }
        let same = |t: &&mut FetchTopic| t.topic == at.topic;
        match topics.last_mut().filter(same) {
            Some(topic) => topic.partitions.push(want.partition.clone()),
            None => topics.push(FetchTopic {
                topic: at.topic.clone(),
                topic_id: want.topic_id,
                partitions: vec![want.partition.clone()],
            }),
        }
    }
    topics
}

#[cfg(test)]
mod tests {
    use super::*;

    fn want(list: &[(i32, i64)]) -> BTreeMap<TopicPartition, Wanted> {
        let item = |(partition, fetch_offset): &(i32, i64)| {
            let wanted = Wanted {
                topic_id: Uuid([1; 16]),
                partition: FetchPartition {
                    partition: *partition,
                    fetch_offset: *fetch_offset,
                    ..FetchPartition::default()
                },
            };
            (TopicPartition::new("t", *partition), wanted)
        };
        list.iter().map(item).collect()
    }

    fn request(request: &SessionRequest) -> (i32, i32, Vec<i32>, Vec<i32>) {
        let named = request.topics.iter().flat_map(|t| &t.partitions);
        let forgotten = request.forgotten.iter().flat_map(|t| &t.partitions);
        (
            request.session_id,
            request.session_epoch,
            named.map(|p| p.partition).collect(),
            forgotten.copied().collect(),
        )
    }

    #[test]
    fn only_changes_are_sent() {
        let mut session = Session::default();
        let first = session.next_request(want(&[(0, 5), (1, 5)]), true);
        assert_eq!(request(&first), (0, 0, vec![0, 1], vec![]));
        session.answered(77);
        let second = session.next_request(want(&[(0, 6), (1, 5)]), true);
        assert_eq!(request(&second), (77, 1, vec![0], vec![]));
        session.answered(77);
        let third = session.next_request(want(&[(1, 5)]), true);
        assert_eq!(request(&third), (77, 2, vec![], vec![0]));
        // Without a response, a request with all partitions replaces the old session.
        session.lost();
        let fourth = session.next_request(want(&[(1, 5)]), true);
        assert_eq!(request(&fourth), (77, 0, vec![1], vec![]));
        assert!(session.refused(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
        let fifth = session.next_request(want(&[(1, 5)]), true);
        assert_eq!(request(&fifth), (0, 0, vec![1], vec![]));
        session.answered(0);
        assert_eq!(
            request(&session.next_request(want(&[(1, 5)]), true)),
            (0, 0, vec![1], vec![])
        );
        assert_eq!(
            request(&session.next_request(want(&[(1, 5)]), false)),
            (0, -1, vec![1], vec![])
        );
        assert_eq!(session.name_of(Uuid([1; 16])), Some(&Str::from("t")));
    }

    #[test]
    fn a_new_topic_with_the_same_name_replaces_the_old_one() {
        let mut session = Session::default();
        session.next_request(want(&[(0, 5)]), true);
        session.answered(3);
        let mut anew = want(&[(0, 0)]);
        for wanted in anew.values_mut() {
            wanted.topic_id = Uuid([2; 16]);
        }
        let request = session.next_request(anew, true);
        assert_eq!(request.topics[0].topic_id, Uuid([2; 16]));
        assert_eq!(request.forgotten[0].topic_id, Uuid([1; 16]));
    }

    #[test]
    fn epochs_wrap_past_zero() {
        let mut session = Session {
            id: 3,
            epoch: i32::MAX,
            known: BTreeMap::new(),
        };
        session.answered(3);
        assert_eq!(session.epoch, 1);
    }
}
