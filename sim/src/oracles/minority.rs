//! Checks that the cluster works while a minority of its nodes stays broken (V25).
//!
//! When all faults end at once, a node that returns can rescue a cluster that was stuck. Here none does.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{PartitionRegistration, TopicImage};
use types::{BrokerId, TopicPartition};

use crate::cluster::removes_voters;
use crate::faults::Fault;
use crate::faults::kinds::Broken;
use crate::history::{Inner, partition_of};
use crate::run::RECOVERY_MS;
use crate::scenario::{Role, Scenario, node_id};

/// The nodes that stay broken, and what the others still owe.
#[derive(Debug, Default)]
pub(crate) struct Minority {
    /// Each with the time until which it is broken at most.
    pub broken: BTreeMap<BrokerId, (Broken, u64)>,
    /// The partitions of the load that have taken no record since the other faults ended.
    pub unwritten: BTreeSet<TopicPartition>,
}

impl Minority {
    /// Whether the quorum has a majority without them, and no other node has lost anything.
    pub fn can_be_spared(&self, scenario: &Scenario) -> bool {
        let cluster = &scenario.cluster;
        let may_vote = (cluster.nodes.iter().enumerate())
            .filter(|(index, it)| {
                it.role != Role::Broker && self.broken.contains_key(&node_id(*index))
            })
            .count();
        let has_majority =
            may_vote == 0 || (2 * may_vote < cluster.founders().len() && !removes_voters(scenario));
        !self.broken.is_empty()
            && has_majority
            && !scenario.world.damage
            && !scenario.plans(|it| !it.keeps_data())
            // It can take the bucket until an operator acts.
            && !scenario.plans(|it| matches!(it, Fault::SecondCluster(_)))
    }

    /// The calls of a hung disk cannot be ended before this time.
    pub fn hangs_until_ns(&self) -> u64 {
        let hung = self.broken.values().filter(|it| it.0.hangs());
        hung.map(|it| it.1).max().unwrap_or(0)
    }
}

impl Inner {
    /// A node breaks. Returns until when: the storm ends before that, and so does the time that the others get.
    pub(crate) fn breaks(&mut self, node: BrokerId, state: Broken, now_ns: u64) -> u64 {
        self.minority.broken.insert(node, (state, now_ns));
        let ms = self.scenario.as_ref().map_or(0, |it| {
            it.storm_ms + RECOVERY_MS * u64::from(self.minority.can_be_spared(it))
        });
        let until_ns = now_ns + ms * 1_000_000;
        self.minority.broken.insert(node, (state, until_ns));
        until_ns
    }

    /// From now on, each partition of the load must take a record.
    pub(crate) fn demand_records(&mut self) {
        let topics = self.topics.values();
        let all = topics.flat_map(|it| (0..it.partitions).map(|index| partition_of(it.id, index)));
        self.minority.unwritten = all.collect();
    }

    /// Whether the partition must take a record, and has not.
    pub(crate) fn owes_a_record(&self, at: TopicPartition) -> bool {
        let topic = self.catalog.image.topic_by_id(at.topic_id);
        let found = topic.zip(self.catalog.image.registration(at));
        self.minority.unwritten.contains(&at)
            && found.is_some_and(|(topic, it)| self.has_enough_replicas(topic, it))
    }

    /// The partitions that could work, and do not.
    pub(crate) fn stuck_beside_minority(&self) -> Vec<String> {
        let mut stuck = Vec::new();
        for topic in self.catalog.image.topics() {
            for (index, it) in topic.partitions.iter() {
                // A disk shows that it hangs only when there is something to write.
                let state = self.minority.broken.get(&it.leader);
                let is_led = it.has_leader() && state.is_none_or(|it| it.0.hangs());
                let lacks_leader = !is_led && self.has_enough_replicas(topic, it);
                if lacks_leader || self.owes_a_record(topic.id_of(*index)) {
                    stuck.push(format!("{}-{index} ({it:?})", topic.name));
                }
            }
        }
        stuck
    }

    /// One of the other nodes may lead, and together they are as many as a commit needs.
    fn has_enough_replicas(&self, topic: &TopicImage, it: &PartitionRegistration) -> bool {
        let works = |id: &&BrokerId| !self.minority.broken.contains_key(*id);
        // The catalog does not know the files of the nodes.
        let needed = (topic.config.min_insync_replicas as usize).max(self.redundancy.min_isr);
        it.isr.iter().chain(&it.elr).any(|id| works(&id))
            && it.replicas.iter().filter(works).count() >= needed.min(it.replicas.len())
    }
}
