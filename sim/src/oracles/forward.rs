//! Checks the values that may only move forward (C20). To watch another one, pass it to [`Forward::see`].
//!
//! A value that may go back after a loss has an oracle that knows the losses: R8, X11, T5, G3 and SH4.

use std::collections::BTreeMap;

use metadata::Image;
use partition::Replica;
use refinement::groups::Logged;
use types::{BrokerId, TopicPartition};

use super::log::show;
use super::{Judge, about};
use crate::history::Inner;

/// Whose value it is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Owner {
    Cluster,
    Feature(String),
    Node(BrokerId),
    Partition(TopicPartition),
    Head(TopicPartition),
    /// A group as the coordinator on a node knows it, and a partition that it reads.
    Group(BrokerId, String, TopicPartition),
}

/// The last value of each name and owner.
#[derive(Debug, Default)]
pub(crate) struct Forward {
    values: BTreeMap<Owner, BTreeMap<&'static str, i64>>,
}

impl Forward {
    fn see(&mut self, owner: Owner, values: &[(&'static str, i64)], judge: &mut Judge) {
        let known = self.values.entry(owner.clone()).or_default();
        for &(name, value) in values {
            let before = known.insert(name, value).unwrap_or(value);
            judge.check("C20", before <= value, || {
                let (_about, whose) = owner.describe();
                format!("the {name} of {whose} goes back from {before} to {value}")
            });
        }
    }

    /// A batch of the metadata log is committed.
    pub fn committed(&mut self, image: &Image, judge: &mut Judge) {
        let ids = [("next producer id", image.next_producer_id())];
        self.see(Owner::Cluster, &ids, judge);
        for (name, level) in image.features() {
            let owner = Owner::Feature(name.to_string());
            self.see(owner, &[("level", (*level).into())], judge);
        }
        for broker in image.brokers() {
            self.see(Owner::Node(broker.id), &[("epoch", broker.epoch)], judge);
        }
        for topic in image.topics() {
            for (index, it) in topic.partitions.iter() {
                let at = topic.id_of(*index);
                let epochs = [
                    ("leader epoch", it.leader_epoch.0.into()),
                    ("partition epoch", it.partition_epoch.0.into()),
                ];
                self.see(Owner::Partition(at), &epochs, judge);
                let Some(head) = &it.head else {
                    // If the topic is tiered again, it begins anew.
                    self.values.remove(&Owner::Head(at));
                    continue;
                };
                let values = [
                    ("version", head.version),
                    ("start", head.start.0),
                    ("end", head.end.0),
                    ("compacted or deleted end", head.compacted.max(head.start).0),
                ];
                self.see(Owner::Head(at), &values, judge);
            }
        }
    }

    /// The coordinator may load less than it has written before.
    pub fn loaded(&mut self, node: BrokerId) {
        (self.values).retain(|owner, _| !matches!(owner, Owner::Group(id, ..) if *id == node));
    }
}

impl Owner {
    fn describe(&self) -> (about::Guard, String) {
        match self {
            Owner::Cluster => (about::quorum(), "the cluster".to_owned()),
            Owner::Feature(name) => (about::quorum(), name.clone()),
            Owner::Node(id) => (about::node(*id), format!("node {}", id.0)),
            Owner::Partition(at) => (about::partition(*at), show(*at)),
            Owner::Head(at) => (about::partition(*at), format!("the head of {}", show(*at))),
            Owner::Group(_, group, at) => (
                about::group(group),
                format!("group {group} in {}", show(*at)),
            ),
        }
    }
}

impl Inner {
    /// Checks the commits of the groups of our own consumer, at the start of each generation. Within one, a commit
    /// that has timed out can still arrive after a later one.
    pub(crate) fn check_commits(&mut self, replica: &Replica, groups: &Logged) {
        let Some(scenario) = self.scenario.clone() else {
            return;
        };
        for team in &scenario.teams {
            let name = &scenario.topics[team.topic].name;
            let found = self.catalog.image.topic(name).cloned();
            let Some((group, topic)) = groups.get(team.id.as_str()).zip(found) else {
                continue;
            };
            let generation = group.metadata.as_ref().map_or(-1, |it| it.generation_id);
            for (index, _) in topic.partitions.iter() {
                let at = topic.id_of(*index);
                let owner = Owner::Group(replica.config().me, team.id.clone(), at);
                let known = self.forward.values.get(&owner);
                let is_new = known.is_none_or(|it| it["generation"] != i64::from(generation));
                match group.offset(name, *index) {
                    Some(it) if self.is_whole(at) && self.is_whole(replica.partition()) => {
                        let values = [("generation", generation.into()), ("commit", it.offset.0)];
                        if is_new {
                            self.forward.see(owner, &values, &mut self.judge);
                        }
                    }
                    _ => drop(self.forward.values.remove(&owner)),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_value_of_each_owner_may_stay_or_rise() {
        let (mut forward, mut judge) = (Forward::default(), Judge::default());
        for (node, epoch, other) in [(1, 5, 9), (2, 3, 1), (1, 5, 9), (1, 6, 9)] {
            let values = [("epoch", epoch), ("other", other)];
            forward.see(Owner::Node(BrokerId(node)), &values, &mut judge);
        }
        assert_eq!(judge.violation, None);
        forward.see(Owner::Node(BrokerId(1)), &[("epoch", 5)], &mut judge);
        let detail = judge.violation.unwrap().detail;
        assert_eq!(detail, "the epoch of node 1 goes back from 6 to 5");
    }
}
