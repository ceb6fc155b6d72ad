//! The committed metadata. It is read from the disks of the nodes, and each batch is checked.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{Durability, Image, PartitionRegistration, TopicImage};
use protocol::{Message, MetadataRecord, Reader, VotersRecord};
use records::{Batch, ControlRecord};
use types::{BrokerId, TopicPartition, Uuid};

use super::access::Policies;
use super::{Judge, about};

/// The node ids and directory ids of the voters.
pub type Voters = BTreeSet<(i32, Uuid)>;

/// The voters that a batch names.
#[must_use]
pub fn voters_in(batch: &Batch) -> Option<Voters> {
    if !batch.header().attributes.is_control() {
        return None;
    }
    let ControlRecord::KraftVoters(value) = ControlRecord::of_batch(batch).ok()? else {
        return None;
    };
    let voters = VotersRecord::decode(&mut Reader::new(value), 0)
        .ok()?
        .voters;
    Some(
        voters
            .iter()
            .map(|it| (it.voter_id, it.voter_directory_id))
            .collect(),
    )
}

/// Before level 2 of `ottla.objects.version`, the custody is stored as settings.
fn is_custody(record: &MetadataRecord) -> bool {
    match record {
        MetadataRecord::ConfigRecord(it) => &*it.resource_name == "bucket",
        other => matches!(other, MetadataRecord::OttlaCustodyRecord(_)),
    }
}

/// The committed metadata.
#[derive(Debug)]
pub struct Catalog {
    /// The result of all batches so far.
    pub image: Image,
    /// The passwords and rules after each record.
    pub policies: Policies,
    /// The newest record beside the custody of the bucket, until somebody takes it.
    pub(crate) last_change: Option<MetadataRecord>,
    /// The names of all topics, also of deleted ones.
    names: BTreeMap<Uuid, String>,
    /// By the offset of their record.
    voters: BTreeMap<i64, Voters>,
    /// The broker epoch of each replica that joined the ISR in a partition epoch.
    joined: BTreeMap<(TopicPartition, i32, BrokerId), i64>,
    /// The broker epochs of processes that crashed while they served.
    crashed: BTreeSet<i64>,
}

impl Default for Catalog {
    fn default() -> Catalog {
        Catalog {
            image: Image::new(Uuid::ZERO),
            policies: Policies::default(),
            last_change: None,
            names: BTreeMap::new(),
            voters: BTreeMap::new(),
            joined: BTreeMap::new(),
            crashed: BTreeSet::new(),
        }
    }
}

impl Catalog {
    /// The offset of the next batch.
    #[must_use]
    pub fn end(&self) -> i64 {
        self.image.position().0.0
    }

    /// The name of a topic.
    #[must_use]
    pub fn name(&self, topic: Uuid) -> Option<&str> {
        self.names.get(&topic).map(String::as_str)
    }

    /// Whether a topic has or had this name.
    pub(crate) fn has_known(&self, name: &str) -> bool {
        self.names.values().any(|it| it == name)
    }

    /// All partitions.
    pub fn partitions(&self) -> impl Iterator<Item = &PartitionRegistration> {
        self.image
            .topics()
            .flat_map(|topic| topic.partitions.values())
            .map(|it| &**it)
    }

    /// The registered process of a broker has crashed.
    pub fn crashed(&mut self, id: BrokerId) {
        self.crashed
            .extend(self.image.broker(id).map(|it| it.epoch));
    }

    /// The epoch that a broker had when it joined an ISR.
    #[must_use]
    pub fn joined_as(&self, at: TopicPartition, partition_epoch: i32, id: BrokerId) -> Option<i64> {
        self.joined.get(&(at, partition_epoch, id)).copied()
    }

    /// How many records have named the voters.
    pub(crate) fn voter_changes(&self) -> usize {
        self.voters.len()
    }

    pub(crate) fn voter_ids(&self) -> impl Iterator<Item = BrokerId> {
        let newest = self.voters.values().next_back().into_iter();
        newest.flatten().map(|(id, _)| BrokerId(*id))
    }

    /// Checks the voters in a snapshot of the records before `end`.
    pub fn judge_snapshot(&self, end: i64, found: &Voters, judge: &mut Judge) {
        let _about = about::quorum();
        if let Some((_, due)) = self.voters.range(..end).next_back()
            && end <= self.end()
        {
            judge.check("K15", found == due, || {
                format!("the snapshot at {end} has the voters {found:?}, the log {due:?}")
            });
        }
    }

    /// Applies and checks the next batch. `may_pass_over` says whether faults or an operator allow an
    /// election that does not wait for an eligible replica.
    pub fn commit(
        &mut self,
        batch: &Batch,
        may_pass_over: impl Fn(TopicPartition, BrokerId) -> bool,
        judge: &mut Judge,
    ) {
        let (header, before) = (batch.header(), self.image.clone());
        self.image
            .advance(header.next_offset(), header.leader_epoch);
        if header.attributes.is_control() {
            return self
                .voters
                .extend(voters_in(batch).map(|it| (header.base_offset.0, it)));
        }
        for record in batch.records(16 << 20).into_iter().flatten().flatten() {
            let result = MetadataRecord::decode(record.value.unwrap_or_default())
                .map_err(|error| error.to_string())
                .inspect(|it| self.policies.commit(it))
                .and_then(|it| {
                    self.image.apply(&it).map_err(|error| error.to_string())?;
                    if !is_custody(&it) {
                        self.last_change = Some(it);
                    }
                    Ok(())
                });
            judge.check("C6", result.is_ok(), || {
                let _about = about::record(crate::history::METADATA, record.offset.0);
                format!(
                    "the metadata record at {} is invalid: {result:?}",
                    record.offset
                )
            });
        }
        let after = self.image.clone();
        for topic in after.topics() {
            self.names
                .entry(topic.id)
                .or_insert_with(|| topic.name.to_string());
            let known = before
                .topic_by_id(topic.id)
                .into_iter()
                .flat_map(|it| it.partitions.iter());
            for (index, old) in known.filter(|(_, it)| it.replicas.len() > 1) {
                let Some(new) = topic.partition(*index) else {
                    continue;
                };
                let step = Step {
                    before: &before,
                    topic,
                    at: topic.id_of(*index),
                    old,
                    new,
                };
                self.judge_restarts(&step, judge);
                self.judge_members(&step, &may_pass_over, judge);
            }
        }
    }

    fn judge_restarts(&self, step: &Step<'_>, judge: &mut Judge) {
        let _about = about::partition(step.at);
        for id in step.old.isr.iter().chain(&step.old.elr) {
            let both = step.before.broker(*id).zip(self.image.broker(*id));
            let Some((old, new)) = both.filter(|(old, new)| old.epoch != new.epoch) else {
                continue;
            };
            let lost_disk = step
                .old
                .directory(*id)
                .is_some_and(|dir| !new.log_dirs.contains(&dir));
            let lost_cache = self.crashed.contains(&old.epoch)
                && step.topic.config.acks_all == Durability::Replicated;
            let stays = step.new.isr.contains(id) || step.new.elr.contains(id);
            judge.check("C9", !(stays && (lost_disk || lost_cache)), || {
                let _about = about::node(*id);
                format!(
                    "node {} may have lost records, and stays eligible: {step}",
                    id.0
                )
            });
        }
    }

    fn judge_members(
        &mut self,
        step: &Step<'_>,
        may_pass_over: impl Fn(TopicPartition, BrokerId) -> bool,
        judge: &mut Judge,
    ) {
        let _about = about::partition(step.at);
        let Step { at, old, new, .. } = *step;
        for id in new.isr.iter().filter(|id| !old.isr.contains(id)) {
            let broker = self.image.broker(*id).filter(|it| !it.fenced);
            judge.check("C3", broker.is_some(), || {
                format!("node {} is fenced, and joins the ISR: {step}", id.0)
            });
            self.joined
                .extend(broker.map(|it| ((at, new.partition_epoch.0, *id), it.epoch)));
        }
        if !old.has_leader() && new.has_leader() {
            let is_awaited = |id: &BrokerId| {
                step.before.broker(*id) == self.image.broker(*id)
                    && new.replicas.contains(id)
                    && !may_pass_over(at, *id)
            };
            // A synced replica that reports a sound log is eligible again.
            let is_back = step.topic.config.acks_all == Durability::Synced
                && old.last_known_elr.contains(&new.leader);
            // After a restart, a better log can lead in the place of an eligible one. R2 judges that log.
            let is_compared = (old.candidates())
                .any(|id| old.uncompared.contains(&id) && self.image.is_active(id));
            let holds = old.elr.contains(&new.leader)
                || is_compared
                || is_back
                || step.topic.config.unclean_leader_election_enable
                || !old.elr.iter().any(is_awaited);
            judge.check("R16", holds, || {
                format!("an election passes over an eligible replica: {step}")
            });
        }
    }
}

/// A partition before and after a batch.
struct Step<'a> {
    before: &'a Image,
    topic: &'a TopicImage,
    at: TopicPartition,
    old: &'a PartitionRegistration,
    new: &'a PartitionRegistration,
}

impl std::fmt::Display for Step<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{}-{} goes from {:?} to {:?}",
            self.topic.name, self.at.partition.0, self.old, self.new
        )
    }
}
