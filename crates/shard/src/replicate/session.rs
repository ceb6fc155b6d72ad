//! The follower's side of a fetch session: a request names only the partitions that have changed.

use std::collections::BTreeMap;

use partition::Ask;
use protocol::FetchRequest;
use protocol::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use types::{LeaderEpoch, TopicPartition};

use super::by_topic;

#[derive(Default)]
pub(super) struct Session {
    /// 0 without a session.
    id: i32,
    epoch: i32,
    /// The partitions as of the last request.
    sent: BTreeMap<TopicPartition, Ask>,
    /// The differences since then. `None` removes a partition.
    changes: BTreeMap<TopicPartition, Option<Ask>>,
    /// Full requests begin with different partitions, so that a byte limit starves none.
    full_requests: usize,
}

impl Session {
    /// Sets what the next request says. Returns whether this reads something that the last request does not.
    pub fn set(&mut self, partition: TopicPartition, ask: Option<Ask>) -> bool {
        let sent = self.sent(&partition);
        match sent != ask {
            true => self.changes.insert(partition, ask),
            false => self.changes.remove(&partition),
        };
        ask.is_some_and(|ask| !sent.is_some_and(|sent| sent.reads_like(&ask)))
    }

    /// Leaves out the partitions that are ahead of their disk.
    pub fn remove_ahead(&mut self) {
        let unchanged = (self.sent.iter()).filter(|(id, _)| !self.changes.contains_key(id));
        let changed = (self.changes.iter()).filter_map(|(id, ask)| Some((id, ask.as_ref()?)));
        let ahead = unchanged
            .chain(changed)
            .filter(|(_, ask)| ask.at.is_ahead());
        for partition in Vec::from_iter(ahead.map(|(id, _)| *id)) {
            self.set(partition, None);
        }
    }

    pub fn sent(&self, partition: &TopicPartition) -> Option<Ask> {
        self.sent.get(partition).copied()
    }

    /// Whether the next request would fetch no partition.
    pub fn is_empty(&self) -> bool {
        self.changes.len() == self.sent.len() && self.changes.values().all(Option::is_none)
    }

    pub fn next_request(&mut self, partition_max_bytes: i32) -> FetchRequest {
        let (mut named, mut forgotten) = (Vec::new(), Vec::new());
        for (partition, ask) in std::mem::take(&mut self.changes) {
            match ask {
                Some(ask) => {
                    self.sent.insert(partition, ask);
                    named.push((partition, ask));
                }
                None => {
                    self.sent.remove(&partition);
                    forgotten.push((partition.topic_id, partition.partition.0));
                }
            }
        }
        if self.id == 0 {
            forgotten.clear();
            named = self.sent.iter().map(|(id, ask)| (*id, *ask)).collect();
            named.rotate_left(self.full_requests % self.sent.len().max(1));
            self.full_requests += 1;
        }
        FetchRequest {
            session_id: self.id,
            session_epoch: self.epoch,
            topics: topics(named, partition_max_bytes),
            forgotten_topics_data: by_topic(forgotten, |topic_id, partitions| ForgottenTopic {
                topic_id,
                partitions,
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    /// The last request has ended. `id` is the leader's session, or 0 if it has none.
    pub fn answered(&mut self, id: i32) {
        self.id = id;
        self.epoch = match id {
            0 => 0,
            _ => self.epoch.checked_add(1).unwrap_or(1),
        };
    }
}

pub(super) fn topics(
    named: impl IntoIterator<Item = (TopicPartition, Ask)>,
    partition_max_bytes: i32,
) -> Vec<FetchTopic> {
    let named = named.into_iter().map(|(partition, ask)| {
        let wanted = FetchPartition {
            partition: partition.partition.0,
            current_leader_epoch: ask.at.leader_epoch.0,
            fetch_offset: ask.at.log_end.0,
            last_fetched_epoch: ask.at.last_epoch.unwrap_or(LeaderEpoch::NONE).0,
            log_start_offset: if ask.counts_as_copied {
                ask.at.log_start.0
            } else {
                -1
            },
            high_watermark: ask.high_watermark.0,
            ottla_held_offset: if ask.at.is_ahead() {
                ask.at.held_end.0
            } else {
                i64::MAX
            },
            partition_max_bytes,
            ..Default::default()
        };
        (partition.topic_id, wanted)
    });
    by_topic(named, |topic_id, partitions| FetchTopic {
        topic_id,
        partitions,
        ..Default::default()
    })
}

#[cfg(test)]
mod tests {
    use partition::FetchPosition;
    use types::{NextOffset, Offset, PartitionIndex, Uuid};

    use super::*;

    fn set(session: &mut Session, index: i32, end: Option<i64>) -> bool {
        let partition = TopicPartition {
            topic_id: Uuid([7; 16]),
            partition: PartitionIndex(index),
        };
        let ask = end.map(|end| Ask {
            at: FetchPosition {
                leader_epoch: LeaderEpoch(0),
                log_start: Offset(0),
                log_end: NextOffset(end),
                held_end: NextOffset(end),
                last_epoch: None,
            },
            high_watermark: NextOffset(0),
            counts_as_copied: true,
        });
        session.set(partition, ask)
    }

    /// The session epoch, the named partitions and the forgotten ones.
    fn next(session: &mut Session) -> (i32, Vec<i32>, Vec<i32>) {
        let request = session.next_request(1);
        let named = request.topics.into_iter().flat_map(|it| it.partitions);
        let forgotten = request.forgotten_topics_data.into_iter();
        (
            request.session_epoch,
            named.map(|it| it.partition).collect(),
            forgotten.flat_map(|it| it.partitions).collect(),
        )
    }

    #[test]
    fn requests_name_changes_until_the_session_is_lost() {
        let mut session = Session::default();
        for index in 0..3 {
            set(&mut session, index, Some(0));
        }
        assert_eq!(next(&mut session), (0, vec![0, 1, 2], vec![]));
        session.answered(9);
        assert!(!set(&mut session, 0, Some(0)));
        assert!(set(&mut session, 1, Some(5)));
        set(&mut session, 2, None);
        assert_eq!(next(&mut session), (1, vec![1], vec![2]));
        session.answered(0);
        assert_eq!(next(&mut session), (0, vec![1, 0], vec![]));
        set(&mut session, 0, None);
        assert!(!session.is_empty());
        set(&mut session, 1, None);
        assert!(session.is_empty());
    }
}
