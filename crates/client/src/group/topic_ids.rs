//! Ties a commit to the topics that were read.
//!
//! A commit that only names a deleted topic would count for the next topic of that name, and the group would skip
//! the first records of that one. So commits carry topic ids, if the coordinator takes them (KIP-848, KIP-1319).

use std::collections::BTreeMap;
use std::sync::Arc;

use env::Env;
use types::{ErrorCode, Mono, Uuid};

use super::commits::Offsets;
use crate::{Cluster, CommittedOffset, Error, Str, TopicPartition, Topics};

/// The offsets of one topic in a request, each with the number of its partition.
pub(crate) struct TopicOffsets {
    pub name: Str,
    /// Zero if the request has only names.
    pub id: Uuid,
    pub partitions: Vec<(i32, CommittedOffset)>,
}

/// For each partition of a member, the id of the topic to which its position belongs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TopicIds(Arc<BTreeMap<TopicPartition, Uuid>>);

impl TopicIds {
    pub fn new(ids: impl Iterator<Item = (TopicPartition, Uuid)>) -> TopicIds {
        TopicIds(Arc::new(ids.collect()))
    }

    pub fn of(&self, at: &TopicPartition) -> Option<Uuid> {
        self.0.get(at).copied()
    }

    /// A request has either names or ids.
    pub fn cover(&self, offsets: &Offsets) -> bool {
        offsets.keys().all(|at| self.0.contains_key(at))
    }

    /// Two partitions with the same name can belong to different topics, until the member has fetched from both.
    pub fn by_topic(&self, offsets: &Offsets, with_ids: bool) -> Vec<TopicOffsets> {
        let mut topics = BTreeMap::<_, Vec<_>>::new();
        for (at, offset) in offsets {
            let id = self.of(at).filter(|_| with_ids).unwrap_or(Uuid::ZERO);
            let partitions = topics.entry((at.topic.clone(), id)).or_default();
            partitions.push((at.partition, offset.clone()));
        }
        let topic = |((name, id), partitions)| TopicOffsets {
            name,
            id,
            partitions,
        };
        topics.into_iter().map(topic).collect()
    }
}

impl<E: Env> Cluster<E> {
    /// For a commit that has failed with `error`. A coordinator may not know a new topic yet, so a second try is
    /// hopeless only if a broker confirms that a topic is gone.
    ///
    /// # Errors
    /// That is so.
    pub(crate) async fn check_committed_topics(
        &mut self,
        error: &Error,
        ids: &TopicIds,
        offsets: &Offsets,
        deadline: Mono,
    ) -> Result<(), Error> {
        if !is_topic_gone(error) {
            return Ok(());
        }
        let mut names = Vec::from_iter(offsets.keys().map(|at| at.topic.clone()));
        names.dedup();
        if self.refresh(Topics::Named(&names), deadline).await.is_err() {
            return Ok(());
        }
        let is_gone = |at: &&TopicPartition| {
            (ids.of(at)).is_some_and(|id| self.metadata().name_of(id).is_none())
        };
        match offsets.keys().find(is_gone) {
            Some(at) => {
                let text =
                    format!("The topic of {at} was deleted, so its offset is not committed.");
                Err(Error::server_with(ErrorCode::UNKNOWN_TOPIC_ID, Some(&text)))
            }
            None => Ok(()),
        }
    }
}

pub(crate) fn is_topic_gone(error: &Error) -> bool {
    error.code() == Some(ErrorCode::UNKNOWN_TOPIC_ID)
}
