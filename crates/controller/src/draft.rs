//! A decision in the making: its records, and the image that they lead to.
//!
//! Each step of a decision sees the steps before it. For example, a broker is fenced first, and
//! then its partitions find that their leader is fenced.

use std::sync::Arc;

use metadata::topic::numbers;
use metadata::{Image, PartitionRegistration, TopicImage};
use protocol::{BeginTransactionRecord, EndTransactionRecord, MetadataRecord};
use types::{BrokerId, ErrorCode, Uuid, knob};

use crate::Record;
use crate::brokers::Brokers;
use crate::decided::RECORDS_MAX;
use crate::partition::{Change, Outcome, Rules};

pub(crate) struct Draft {
    image: Image,
    /// The brokers of `image`, if they were needed since they last changed.
    brokers: Option<Arc<Brokers>>,
    records: Vec<MetadataRecord>,
}

impl Draft {
    pub fn new(image: &Image) -> Draft {
        Draft {
            image: image.clone(),
            brokers: None,
            records: Vec::new(),
        }
    }

    pub fn image(&self) -> &Image {
        &self.image
    }

    pub fn push(&mut self, record: MetadataRecord) {
        if !matches!(record, MetadataRecord::PartitionChangeRecord(_)) {
            self.brokers = None;
        }
        // The runtime checks the whole decision, and refuses one with a record that does not fit.
        let _ = self.image.apply(&record);
        self.records.push(record);
    }

    pub fn extend(&mut self, records: Vec<MetadataRecord>) {
        for record in records {
            self.push(record);
        }
    }

    /// Decides about one partition, and returns its new state. After an error nothing has changed.
    pub fn change(
        &mut self,
        topic_id: Uuid,
        index: i32,
        event: impl FnOnce(&mut Change<'_>) -> Result<(), ErrorCode>,
    ) -> Result<&PartitionRegistration, ErrorCode> {
        let of_image = || Arc::new(Brokers::of(&self.image));
        let brokers = self.brokers.get_or_insert_with(of_image).clone();
        let (topic, before) = self.find(topic_id, index)?;
        let mut change = Change::new(before, Rules::of(&topic.config), &brokers);
        event(&mut change)?;
        if let Some(outcome) = change.finish() {
            if outcome.is_unclean {
                log_unclean_election(topic, index, before, &outcome);
            }
            for id in &outcome.old_logs {
                log_old_log(topic, index, *id, &outcome);
            }
            let mut record = outcome.record;
            (record.topic_id, record.partition_id) = (topic_id, index);
            self.push(record.into());
        }
        Ok(self.find(topic_id, index)?.1)
    }

    /// Decides about all partitions that `is_concerned` selects.
    pub fn change_all(
        &mut self,
        is_concerned: impl Fn(&PartitionRegistration) -> bool,
        event: impl Fn(&mut Change<'_>),
    ) {
        for topic in self.image.clone().topics() {
            self.change_topic(topic, &is_concerned, &event);
        }
    }

    /// Decides about all partitions with a replica on this broker.
    pub fn change_replicas_of(&mut self, id: BrokerId, event: impl Fn(&mut Change<'_>)) {
        self.change_all(|partition| partition.replicas.contains(&id), event);
    }

    pub fn change_topic(
        &mut self,
        topic: &TopicImage,
        is_concerned: impl Fn(&PartitionRegistration) -> bool,
        event: impl Fn(&mut Change<'_>),
    ) {
        for (index, _) in topic.partitions.iter().filter(|(_, it)| is_concerned(it)) {
            let changed = self.change(topic.id, *index, |change| {
                event(change);
                Ok(())
            });
            changed.expect("the partition exists");
        }
    }

    pub fn find(
        &self,
        topic_id: Uuid,
        index: i32,
    ) -> Result<(&TopicImage, &PartitionRegistration), ErrorCode> {
        let topic = self.image.topic_by_id(topic_id);
        let topic = topic.ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
        let partition = topic.partition(index);
        Ok((
            topic,
            partition.ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?,
        ))
    }

    /// Adds the records to `out`: as a transaction, if they need more than one batch.
    pub fn write(mut self, out: &mut Vec<Record>) {
        if out.len() + self.records.len() > batch_records_max() {
            out.push(Record::new(BeginTransactionRecord::default().into()));
            self.records.push(EndTransactionRecord::default().into());
        }
        out.extend(self.records.into_iter().map(Record::new));
    }
}

/// A draft with more records becomes a transaction, whose batches have so many.
pub(crate) fn batch_records_max() -> usize {
    knob!("records in a metadata batch": RECORDS_MAX, 2..=6)
}

fn log_unclean_election(
    topic: &TopicImage,
    partition: i32,
    before: &PartitionRegistration,
    outcome: &Outcome,
) {
    let leader = outcome.record.leader;
    let of_leader = outcome
        .reports
        .get(&BrokerId(leader))
        .and_then(|it| it.extent);
    let logs = outcome.reports.values().filter_map(|it| it.extent);
    let last_in_sync = [&before.isr[..], &before.elr, &before.last_known_elr].concat();
    tracing::warn!(
        event = "unclean_election",
        topic = %topic.name,
        partition,
        leader,
        log_end = of_leader.map(|it| it.log_end.0),
        committed_at_least = logs.map(|it| it.high_watermark.0).max(),
        last_leader_epoch = before.leader_epoch.0,
        last_in_sync = ?numbers(&last_in_sync),
        "unclean election: no replica that surely has all committed records is available. \
         Records beyond the end of the new leader's log are lost"
    );
}

fn log_old_log(topic: &TopicImage, partition: i32, broker: BrokerId, outcome: &Outcome) {
    let end_of = |id| Some(outcome.reports.get(&id)?.extent?.log_end.0);
    tracing::warn!(
        event = "old_log_found",
        topic = %topic.name,
        partition,
        broker = broker.0,
        log_end = end_of(broker),
        leader = outcome.record.leader,
        leader_log_end = end_of(BrokerId(outcome.record.leader)),
        "a replica lacks records that it had acknowledged, as after a restore of its disk. \
         Another replica has them, and leads"
    );
}
