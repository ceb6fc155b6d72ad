//! What the replicas of partitions without a leader have said about their logs.
//!
//! Replicas repeat their reports each second, so a new controller soon has them all.

use std::collections::BTreeMap;

use metadata::Image;
use partition::Report;
use types::{BrokerId, LeaderEpoch, Mono, Uuid};

use crate::partition::{Awaited, Change};
use crate::sessions::Sessions;

/// A topic and a partition.
type Place = (Uuid, i32);

#[derive(Clone, Debug, Default)]
pub(crate) struct Reports(BTreeMap<Place, Heard>);

/// The reports of one leader epoch.
#[derive(Clone, Debug)]
struct Heard {
    leader_epoch: LeaderEpoch,
    /// When the first one came.
    since: Mono,
    /// Each with the broker epoch of its sender.
    reports: BTreeMap<BrokerId, (i64, Report)>,
}

impl Reports {
    pub fn add(&mut self, at: Place, sender: (BrokerId, i64), report: Report, now: Mono) {
        let (sender, broker_epoch) = sender;
        let fresh = || Heard {
            leader_epoch: report.leader_epoch,
            since: now,
            reports: BTreeMap::new(),
        };
        let heard = self.0.entry(at).or_insert_with(fresh);
        if heard.leader_epoch != report.leader_epoch {
            *heard = fresh();
        }
        heard.reports.insert(sender, (broker_epoch, report));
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

impl Sessions {
    /// Gives a decision the reports about its partition, and says whose are still worth waiting for.
    pub fn recall(&self, image: &Image, at: Place, now: Mono, change: &mut Change<'_>) {
        let heard = self.reports.0.get(&at);
        let heard = heard.filter(|it| it.leader_epoch == change.partition().leader_epoch);
        // A crash can shorten a log, so the reports of earlier processes do not count.
        let reports = (heard.into_iter().flat_map(|it| &it.reports))
            .filter(|(id, (epoch, _))| image.broker(**id).is_some_and(|it| it.epoch == *epoch))
            .map(|(id, (_, report))| (*id, *report));
        let replicas = change.partition().replicas.iter().copied();
        let arrivals = replicas.clone().filter_map(|id| self.unfenced_at(id));
        let since = heard.map_or(now, |it| arrivals.fold(it.since, Mono::max));
        let is_starting = |id: &BrokerId| image.broker(*id).is_some_and(|it| self.is_starting(it));
        let is_avoided = |id: &BrokerId| self.reachability.is_avoided(image, *id, now);
        change.avoid(replicas.clone().filter(is_avoided).collect());
        let awaited = match now < since.after_ms(image.broker_config().replica_lag_time_max_ms) {
            true => Awaited::Running {
                starting: replicas.filter(is_starting).collect(),
            },
            false => Awaited::Nobody,
        };
        change.recall(reports, awaited);
    }
}
