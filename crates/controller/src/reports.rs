//! What the replicas of partitions without a leader have said about their logs.
//!
//! Replicas repeat their reports each second, so a new controller soon has them all.

use std::collections::BTreeMap;

use metadata::Image;
use partition::Report;
use types::{BrokerId, Uuid};

/// A topic and a partition.
type Place = (Uuid, i32);

/// Each report with the broker epoch of its sender.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reports(BTreeMap<Place, BTreeMap<BrokerId, (i64, Report)>>);

impl Reports {
    pub fn add(&mut self, at: Place, sender: BrokerId, broker_epoch: i64, report: Report) {
        let of_partition = self.0.entry(at).or_default();
        of_partition.insert(sender, (broker_epoch, report));
    }

    /// Leaves out the reports of earlier processes, because a crash can shorten a log.
    pub fn of(&self, at: Place, image: &Image) -> impl Iterator<Item = (BrokerId, Report)> {
        let all = self.0.get(&at).into_iter().flatten();
        all.filter(|(id, (epoch, _))| image.broker(**id).is_some_and(|it| it.epoch == *epoch))
            .map(|(id, (_, report))| (*id, *report))
    }

    /// Forgets the partitions that have a leader or are deleted.
    pub fn prune(&mut self, image: &Image) {
        self.0.retain(|(topic_id, index), _| {
            let topic = image.topic_by_id(*topic_id);
            let partition = topic.and_then(|topic| topic.partition(*index));
            partition.is_some_and(|it| !it.has_leader())
        });
    }
}
