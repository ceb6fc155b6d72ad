//! The offsets of sources, in Java's format. Each task writes them in the transactions of its records.

use std::collections::BTreeMap;

use client::admin::Resource;
use client::table::TableError;
use client::{Admin, ErrorCode, ProducerRecord, table};
use env::Env;

use super::{decode, encode};
use crate::{ConsumerRecord, Json, Offsets, Str};

#[derive(Default)]
pub(crate) struct SourceOffsets(BTreeMap<String, Offsets>);

impl SourceOffsets {
    pub fn of(&self, connector: &str) -> Offsets {
        self.0.get(connector).cloned().unwrap_or_default()
    }

    /// The offsets of a connector whose partitions have `field`.
    pub fn having(&self, connector: &str, field: &str) -> Offsets {
        let (all, mut found) = (self.0.get(connector), Offsets::default());
        for (partition, offset) in all.into_iter().flat_map(Offsets::iter) {
            if partition.get(field).is_some() {
                found.set(partition.clone(), offset.clone());
            }
        }
        found
    }

    /// The records that store `offsets`. A null removes an offset.
    pub fn records(topic: &Str, connector: &str, offsets: &Offsets) -> Vec<ProducerRecord> {
        let record = |(partition, offset): (&Json, &Json)| ProducerRecord {
            topic: topic.clone(),
            partition: Some(0),
            key: Some(encode(&(connector, partition))),
            value: (!offset.is_null()).then(|| encode(offset)),
            ..ProducerRecord::default()
        };
        offsets.iter().map(record).collect()
    }

    /// Refuses a topic that somebody else has created in another form, such as that of Java's workers. A
    /// table checks that only before its own writes. A missing topic is about to be created.
    pub async fn check_topic<E: Env>(admin: &mut Admin<E>, name: Str) -> Result<(), TableError> {
        let is_missing =
            |it: &client::Error| it.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        let described = async {
            let mut topics = admin.describe_topics(std::slice::from_ref(&name)).await?;
            let topic = topics.pop().map(|(_, it)| it).transpose()?;
            let (resources, keys) = ([Resource::topic(name.clone())], ["cleanup.policy".into()]);
            let mut configs = admin
                .describe_configs(&resources, Some(&keys), false, false)
                .await?;
            let entries = configs.pop().map(|(_, it)| it).transpose()?;
            let policy = entries.and_then(|mut it| it.pop()?.value);
            Ok(topic.map(|it| it.partitions.len()).zip(policy))
        };
        match described.await {
            Ok(Some((partitions, policy))) if partitions != 1 || policy != "compact" => {
                Err(TableError::Unfit(format!(
                    "the topic {} must have one partition and cleanup.policy=compact, but has {partitions} and {}",
                    name.as_str(),
                    policy.as_str()
                )))
            }
            Err(error) if !is_missing(&error) => Err(TableError::NotDone(error)),
            _ => Ok(()),
        }
    }
}

impl table::State for SourceOffsets {
    fn apply(&mut self, record: &ConsumerRecord) {
        let Some(((connector, partition), offset)) = decode::<(String, Json), Json>(record) else {
            return;
        };
        let offsets = self.0.entry(connector).or_default();
        match offset {
            Some(offset) => offsets.set(partition, offset),
            None => offsets.remove(&partition),
        }
    }
}
