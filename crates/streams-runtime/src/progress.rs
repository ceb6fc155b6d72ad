//! How far the tasks before a feed have got. `instance::watch` makes promises from that.
//!
//! The order of the requests matters. The ends are read after the committed offsets. So they cover
//! all records that those commits have written, and a task whose offsets reach the ends of its
//! inputs has been idle in between.

use std::collections::{BTreeMap, BTreeSet};

use client::{Cluster, Error, Offset, OffsetSpec, Str, TimestampMs, TopicPartition};
use env::Env;
use topology::Plan;
use topology::runtime::InputOffset;

use crate::lookup;
use crate::topics::{self, Sizes};

pub(crate) const NEVER: TimestampMs = TimestampMs(i64::MAX);

/// A topic whose readers must get to its end.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Stage {
    pub topic: Str,
    /// The feed through which its records go on.
    feed: usize,
}

/// The topics before a topic. Each comes after those that lead to it.
pub(crate) fn stages(plan: &Plan, topic: &str) -> Vec<Stage> {
    let mut all = Vec::new();
    for (feed, it) in (plan.feeds().iter().enumerate()).filter(|(_, it)| it.topic == topic) {
        let own = it.inputs.iter().map(|it| Stage {
            topic: it.into(),
            feed,
        });
        for stage in it.inputs.iter().flat_map(|it| stages(plan, it)).chain(own) {
            if !all.contains(&stage) {
                all.push(stage);
            }
        }
    }
    all
}

/// What the waiting tasks of an instance want to know.
#[derive(Default)]
pub(crate) struct Question {
    /// The topics whose offsets and ends it wants.
    pub stages: BTreeSet<Str>,
    /// The topics whose offsets it wants.
    pub related: BTreeSet<Str>,
    /// The partitions whose ends it wants.
    pub own: BTreeSet<TopicPartition>,
}

/// The committed offsets of some topics, and then the ends of those and others.
#[derive(Default)]
pub(crate) struct Progress {
    sizes: Sizes,
    committed: BTreeMap<TopicPartition, Committed>,
    /// By the feed and the partition of its writer: the last time before a timer is due.
    limits: BTreeMap<(usize, i32), TimestampMs>,
    pub ends: BTreeMap<TopicPartition, Offset>,
}

struct Committed {
    offset: Offset,
    time: Option<TimestampMs>,
    newest: Option<TimestampMs>,
}

impl Progress {
    pub async fn read<E: Env>(
        cluster: &mut Cluster<E>,
        plan: &Plan,
        question: Question,
    ) -> Result<Progress, Error> {
        let names = Vec::from_iter(question.stages.union(&question.related).cloned());
        // A new partition can have records before it has a task.
        let sizes = match names.is_empty() {
            true => Sizes::new(),
            false => topics::sizes(cluster, &names).await?,
        };
        let (mut progress, mut partitions) = (Progress::default(), Vec::new());
        for name in names {
            // The request for the end fails if the topic is missing.
            let size = sizes.get(&name).copied().unwrap_or(1);
            partitions.extend((0..size).map(|index| TopicPartition::new(name.clone(), index)));
            progress.sizes.insert(name, size);
        }
        for it in lookup::committed(cluster, plan, &partitions).await? {
            progress.note(plan, &it);
        }
        partitions.retain(|it| question.stages.contains(&it.topic) && !question.own.contains(it));
        partitions.extend(question.own);
        let ends = lookup::offsets(cluster, &partitions, OffsetSpec::Latest).await?;
        progress.ends = partitions.into_iter().zip(ends).collect();
        Ok(progress)
    }

    fn note(&mut self, plan: &Plan, it: &InputOffset) {
        for (index, feed) in plan.feeds().iter().enumerate() {
            if feed.inputs.iter().any(|topic| it.at.topic == *topic)
                && let Some(due) = it.due(&feed.topic)
            {
                self.limits
                    .insert((index, it.at.partition), TimestampMs(due.0 - 1));
            }
        }
        let committed = Committed {
            offset: it.offset,
            time: it.time(),
            newest: it.newest(),
        };
        self.committed.insert(it.at.clone(), committed);
    }

    /// The time of the newest record that the readers of these topics have got.
    pub fn newest(&self, topics: &BTreeSet<Str>) -> TimestampMs {
        let all = self
            .committed
            .iter()
            .filter(|(at, _)| topics.contains(&at.topic));
        all.filter_map(|(_, it)| it.newest)
            .max()
            .unwrap_or(TimestampMs::NONE)
    }

    /// A partition whose reader has not got to the end that it had at `earlier`.
    pub fn unfinished(&self, stage: &Stage, earlier: &Progress) -> Option<TopicPartition> {
        let mut all = earlier.partitions(&stage.topic);
        all.find(|at| !self.has_read(at, earlier))
    }

    /// How far time can go before a timer that reads a stage is due, and the partition of that timer.
    pub fn limit(&self, stage: &Stage) -> (TimestampMs, i32) {
        let limits = self.limits.range((stage.feed, 0)..(stage.feed + 1, 0));
        (limits.map(|((_, partition), it)| (*it, *partition)).min()).unwrap_or((NEVER, 0))
    }

    /// No earlier record will follow the current ends of a topic, if the sources are in order.
    ///
    /// `seen` is the time of a record that was written before these ends were read. A writer without
    /// input holds nothing back up to there, because its next record is written after that one.
    /// `margin` is 1 if a record with exactly the time of a busy writer must not follow either.
    pub fn time_of(&self, plan: &Plan, topic: &str, seen: TimestampMs, margin: i64) -> TimestampMs {
        let mut time = NEVER;
        for (index, feed) in (plan.feeds().iter().enumerate()).filter(|(_, it)| it.topic == topic) {
            let before = Vec::from_iter(feed.inputs.iter().flat_map(|it| stages(plan, it)));
            let is_idle = before.iter().all(|it| self.unfinished(it, self).is_none());
            let idle_time = before
                .iter()
                .map(|it| self.limit(it).0)
                .fold(seen, Ord::min);
            let mut writers = BTreeMap::<i32, Vec<TopicPartition>>::new();
            for at in feed
                .inputs
                .iter()
                .flat_map(|it| self.partitions(&it.into()))
            {
                writers.entry(at.partition).or_default().push(at);
            }
            for (partition, inputs) in writers {
                let committed = inputs.iter().map(|at| self.committed.get(at)?.time).min();
                let committed = committed.flatten().map(|it| TimestampMs(it.0 - margin));
                let is_idle = is_idle && inputs.iter().all(|at| self.has_read(at, self));
                let own = committed.max(is_idle.then_some(idle_time));
                let limit = self.limits.get(&(index, partition)).copied();
                time = time.min(own.unwrap_or(TimestampMs::NONE).min(limit.unwrap_or(NEVER)));
            }
        }
        time
    }

    fn partitions(&self, topic: &Str) -> impl Iterator<Item = TopicPartition> + use<> {
        let topic = topic.clone();
        (0..self.sizes[&topic]).map(move |it| TopicPartition::new(topic.clone(), it))
    }

    fn has_read(&self, at: &TopicPartition, earlier: &Progress) -> bool {
        let reached = self.committed.get(at).map_or(Offset(0), |it| it.offset);
        earlier.ends.get(at).is_none_or(|end| reached >= *end)
    }
}
