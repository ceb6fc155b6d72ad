//! Offsets for a look at the whole cluster, which leaves out a slow partition and does not wait for it.

use std::collections::{BTreeMap, BTreeSet};

use client::{Admin, FoundOffset, Isolation, OffsetSpec, Topic, TopicPartition};
use env_tokio::TokioEnv;
use types::TimestampMs;

use crate::exit::Failure;

/// One lookup gets this part of the client's timeout.
const TIMEOUT_PARTS: u32 = 8;

/// The partitions of the topics that the user may see.
#[derive(Default)]
pub struct Partitions {
    pub led: BTreeSet<TopicPartition>,
    pub leaderless: BTreeSet<TopicPartition>,
}

impl Partitions {
    pub async fn ask(admin: &mut Admin<TokioEnv>) -> Result<Partitions, Failure> {
        let topics = admin.list_topics().await;
        let topics = topics.map_err(|error| Failure::client("listing topics", &error))?;
        Ok(Partitions::of(&topics))
    }

    pub fn of(topics: &[Topic]) -> Partitions {
        let mut all = Partitions::default();
        for topic in topics {
            for (index, partition) in &topic.partitions {
                let at = TopicPartition::new(topic.name.clone(), *index);
                match partition.leader {
                    0.. => all.led.insert(at),
                    _ => all.leaderless.insert(at),
                };
            }
        }
        all
    }

    pub fn contains(&self, at: &TopicPartition) -> bool {
        self.led.contains(at) || self.leaderless.contains(at)
    }
}

/// The start or the end of those `partitions` that answer.
pub async fn offsets(
    admin: &mut Admin<TokioEnv>,
    partitions: impl IntoIterator<Item = &TopicPartition>,
    place: OffsetSpec,
    isolation: Isolation,
) -> BTreeMap<TopicPartition, i64> {
    let found = look_up(admin, partitions, place, isolation).await;
    let found = found.into_iter();
    (found.filter_map(|(at, it)| Some((at, it.offset?.0)))).collect()
}

/// Where the records end that are older than `age_ms` by their timestamps, in those partitions of `ends` that answer.
pub async fn ends_of_old(
    admin: &mut Admin<TokioEnv>,
    ends: &BTreeMap<TopicPartition, i64>,
    age_ms: i64,
) -> BTreeMap<TopicPartition, i64> {
    let time = TimestampMs(jiff::Timestamp::now().as_millisecond() - age_ms);
    let place = OffsetSpec::Timestamp(time);
    let found = look_up(admin, ends.keys(), place, Isolation::ReadUncommitted).await;
    let found = found.into_iter().filter_map(|(at, it)| {
        let end = it.offset.map_or(*ends.get(&at)?, |it| it.0);
        Some((at, end))
    });
    found.collect()
}

async fn look_up(
    admin: &mut Admin<TokioEnv>,
    partitions: impl IntoIterator<Item = &TopicPartition>,
    place: OffsetSpec,
    isolation: Isolation,
) -> Vec<(TopicPartition, FoundOffset)> {
    let cluster = admin.cluster();
    let patience = cluster.options().timeout / TIMEOUT_PARTS;
    let deadline = cluster.now().after(patience);
    let places = partitions.into_iter().map(|at| (at.clone(), place));
    let found = cluster.list_offsets(places.collect(), isolation, deadline);
    let found = found.await.into_iter();
    found.filter_map(|(at, it)| Some((at, it.ok()?))).collect()
}
