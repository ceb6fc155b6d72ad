//! Checks that the keys of an input are in the partitions in which a join or an aggregate expects them.
//!
//! Joined topics may have another partitioner than the declared one, if they all have the same. So a
//! task keeps, for each input, the set of partitioners that agree with its keys.

use client::{ConsumerRecord, Offset, TopicPartition};

use super::Task;
use crate::error::Fault;
use crate::graph::Node;
use crate::partitioner::Partitioner;

const KNOWN: [Partitioner; 3] = [Partitioner::Murmur2, Partitioner::Crc32, Partitioner::Fnv1a];

/// A task stops at so many keys that no partitioner explains, and a join at two that another one
/// explains. Fewer can be markers that a producer has sent to each partition.
const STRAYS_MAX: u8 = 10;

/// A set of indexes into [`KNOWN`]. The next index stands for a partitioner of the user.
type Candidates = u8;

#[derive(Default)]
pub(super) struct Placement {
    /// The number of partitions, if an operator relies on the partition of the keys.
    size: i32,
    declared: Candidates,
    candidates: Candidates,
    /// The other inputs of its joins.
    partners: Vec<usize>,
    /// Whether keys that no partitioner explains would give wrong results.
    is_checked: bool,
    strays: u8,
    /// A hash of its key.
    last_stray: u32,
    /// How many keys are not where the declared partitioner puts them, and the offset of the last one.
    misplaced: Option<(u64, Offset)>,
}

impl Placement {
    /// What a commit keeps for a checked input.
    pub fn stored(&self) -> Option<i64> {
        let sets = u32::from_be_bytes([0, self.declared, self.candidates, self.strays]);
        self.is_checked
            .then_some(i64::from(sets) << 32 | i64::from(self.last_stray))
    }

    pub fn restore(&mut self, number: i64) {
        [_, self.declared, self.candidates, self.strays, ..] = number.to_be_bytes();
        self.last_stray = number as u32;
    }
}

impl Task {
    pub(super) fn set_up_placements(&mut self) {
        let own = &self.plan.subtopologies()[self.id.subtopology];
        for (input, &source) in own.sources.iter().enumerate() {
            let (node, topic) = (
                &self.plan.graph().nodes[source],
                &self.partitions[input].topic,
            );
            let declared = self.plan.graph().partitioner(topic);
            let declared = 1 << (KNOWN.iter().position(|it| it == declared)).unwrap_or(KNOWN.len());
            let it = &mut self.inputs[input].placement;
            if it.declared != declared {
                let others = node.reading.as_ref().map_or(0, |_| (1 << KNOWN.len()) - 1);
                (it.declared, it.candidates, it.strays) = (declared, declared | others, 0);
            }
            let is_keyed = node.reading.as_ref().is_some_and(|it| it.is_keyed);
            let facts = self.work.facts(topic).filter(|_| is_keyed);
            it.size = facts.map_or(1, |it| it.partitions);
            let mut groups = own.copartition_groups.iter().map(|group| {
                let internal = group.repartition_source_topics.iter();
                let internal = internal.map(|it| it + own.source_topics.len());
                Vec::from_iter(group.source_topics.iter().copied().chain(internal))
            });
            it.partners = groups.find(|it| it.contains(&input)).unwrap_or_default();
            it.partners.retain(|it| *it != input);
            it.is_checked =
                !it.partners.is_empty() || node.reading.as_ref().is_some_and(|it| it.is_grouped);
        }
    }

    /// Fails if a join would miss the partners of a record, or an aggregate its earlier records. It
    /// changes nothing that a second call for the same record would see.
    pub(super) fn check_key(
        &mut self,
        input: usize,
        source: &Node,
        record: &ConsumerRecord,
    ) -> Result<(), Fault> {
        let it = &self.inputs[input].placement;
        let (2.., Some(key), Some(reading)) = (it.size, &record.key, &source.reading) else {
            return Ok(());
        };
        let declared = self.plan.graph().partitioner(&record.at.topic);
        let asked = if it.is_checked { it.candidates } else { 0 } | it.declared;
        let mut fitting: Candidates = 0;
        for index in (0..=KNOWN.len()).filter(|index| asked & (1 << index) != 0) {
            let partitioner = KNOWN.get(index).unwrap_or(declared);
            let fits = |key: &[u8]| partitioner.partition(key, it.size) == record.at.partition;
            if fits(key) || (reading.partial_key)(key).is_some_and(|it| fits(&it)) {
                fitting |= 1 << index;
            }
        }
        let of_partner = |it: &usize| self.inputs[*it].placement.candidates;
        let shared = it
            .partners
            .iter()
            .map(of_partner)
            .fold(!0, |all, it| all & it);
        let it = &mut self.inputs[input].placement;
        if fitting & it.declared == 0 && it.misplaced.is_none_or(|(_, last)| last != record.offset)
        {
            it.misplaced = Some((
                it.misplaced.map_or(0, |(count, _)| count) + 1,
                record.offset,
            ));
        }
        let left = fitting & it.candidates;
        if !it.is_checked || left & shared != 0 {
            it.candidates = left;
            return Ok(());
        }
        let hash = Partitioner::Murmur2.partition(key, i32::MAX) as u32;
        let strays = it.strays + u8::from(it.strays == 0 || it.last_stray != hash);
        if strays == it.strays || strays < if left == 0 { STRAYS_MAX } else { 2 } {
            (it.strays, it.last_stray) = (strays, hash);
            return Ok(());
        }
        if it.partners.is_empty() {
            return Err(Fault::broken(format_args!(
                "no partitioner explains the keys of {} up to offset {}, so the records of a key could count in several tasks. If the topic has got more partitions, or its producers ignore the keys, call `repartition` on its stream. Otherwise give its `Source` their partitioner, or call `assume_partitioned`",
                record.at, record.offset
            )));
        }
        let partners = it.partners.iter().map(|it| &*self.partitions[*it].topic);
        Err(Fault::broken(format_args!(
            "the key at offset {} of {} is not partitioned like those of {}, so a join would miss its partners. Give each `Source` the partitioner of its producers (librdkafka has `Partitioner::Crc32`), or call `repartition` before the join",
            record.offset,
            record.at,
            Vec::from_iter(partners).join(" and ")
        )))
    }

    /// The inputs that have had keys of other partitions since the last call. Each has their count,
    /// and the offset of the last one.
    pub fn take_misplaced(&mut self) -> Vec<(TopicPartition, u64, Offset)> {
        let inputs = self.partitions.iter().zip(&mut self.inputs);
        let take = |(at, input): (&TopicPartition, &mut super::Input)| {
            let (count, offset) = input.placement.misplaced.take()?;
            Some((at.clone(), count, offset))
        };
        inputs.filter_map(take).collect()
    }
}
