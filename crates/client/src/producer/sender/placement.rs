//! Chooses the partition of each record. A record whose topic is not known yet waits here for metadata.

use std::collections::{BTreeMap, VecDeque};

use tokio::sync::oneshot;
use types::Mono;

use super::Sender;
use crate::producer::delivery::{Fate, Waiters};
use crate::producer::{Accepted, Delivery, DeliveryError};
use crate::{Error, Outcome, Result, TopicPartition};

#[derive(Debug)]
pub(super) struct Unplaced {
    record: Accepted,
    placed: oneshot::Sender<Delivery>,
}

impl Sender {
    pub(super) fn accept(&mut self, record: Accepted) -> Delivery {
        if let Some(error) = &self.fatal {
            return self.refuse(record, error.clone());
        }
        // Keep the order: earlier records of this topic may still wait.
        if !self.unplaced.contains_key(&record.record.topic)
            && let Ok(Some(partition)) = self.choose_partition(&record)
        {
            return self.queues.push(partition, record);
        }
        let (placed, delivery) = Delivery::unplaced();
        let waiting = self
            .unplaced
            .entry(record.record.topic.clone())
            .or_default();
        self.has_news |= waiting.is_empty();
        waiting.push_back(Unplaced { record, placed });
        self.metadata_wanted = true;
        delivery
    }

    /// Returns `None` if the topic is not known. An error is final only if the metadata are new.
    fn choose_partition(&mut self, accepted: &Accepted) -> Result<Option<i32>> {
        let record = &accepted.record;
        let topic = self.metadata.topic(&record.topic);
        let Some(topic) = topic.filter(|it| !it.partitions.is_empty()) else {
            return match self.metadata.topic_error(&record.topic) {
                Some(code) if !code.is_retriable() => Err(Error::server(code)),
                _ => Ok(None),
            };
        };
        let partition = match (record.partition, &record.key) {
            (Some(partition), _) => partition,
            (None, Some(key)) => {
                let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
                self.options.partitioner.partition(key, count)
            }
            (None, None) => self.sticky.choose(topic, record.bytes()),
        };
        if topic.partitions.contains_key(&partition) {
            return Ok(Some(partition));
        }
        let at = TopicPartition::new(record.topic.clone(), partition);
        Err(self.metadata.leader(&at).expect_err("it does not exist"))
    }

    /// Places the waiting records after a metadata response.
    pub(super) fn place_all(&mut self) {
        for (topic, records) in std::mem::take(&mut self.unplaced) {
            let mut left = VecDeque::new();
            for it in records {
                match self.choose_partition(&it.record) {
                    // The caller may have dropped its delivery.
                    Ok(Some(partition)) => {
                        drop(it.placed.send(self.queues.push(partition, it.record)))
                    }
                    Ok(None) => left.push_back(it),
                    Err(error) => self.fail(it, error),
                }
            }
            if !left.is_empty() {
                self.metadata_wanted = true;
                self.unplaced.insert(topic, left);
            }
        }
    }

    /// How long a record waits for the metadata of its topic.
    pub(super) fn place_deadline(&self, it: &Unplaced) -> Mono {
        let wait = self.client.timeout.min(self.options.delivery_timeout);
        it.record.at.after(wait)
    }

    pub(super) fn expire_unplaced(&mut self, now: Mono) {
        let mut unplaced = std::mem::take(&mut self.unplaced);
        for (topic, records) in &mut unplaced {
            while let Some(it) = records.pop_front_if(|it| self.place_deadline(it) <= now) {
                let error = match self.metadata.topic_error(topic) {
                    Some(code) => Error::server(code),
                    None => Error::timeout(format!("metadata of topic {}", topic.as_str()), false),
                };
                self.fail(it, error);
            }
        }
        unplaced.retain(|_, records| !records.is_empty());
        self.unplaced = unplaced;
    }

    pub(super) fn fail_unplaced(&mut self, error: &Error) {
        for it in std::mem::take(&mut self.unplaced).into_values().flatten() {
            self.fail(it, error.clone());
        }
    }

    fn fail(&mut self, it: Unplaced, error: Error) {
        // The caller may have dropped its delivery.
        let _ = it.placed.send(self.refuse(it.record, error));
    }

    /// Fails a record that is in no batch.
    fn refuse(&mut self, record: Accepted, error: Error) -> Delivery {
        self.queues.metrics.failed_records += 1;
        let mut waiters = Waiters::new(self.transaction.as_ref().map(|it| it.failure.clone()));
        let delivery = waiters.add(record.timestamp, record.room);
        let outcome = Outcome::NotDone;
        waiters.finish(Fate::Failed(
            DeliveryError { outcome, error },
            BTreeMap::new(),
        ));
        delivery
    }
}
