//! Writes the work of all tasks since the last commit in one transaction.

use std::collections::BTreeMap;

use client::group::streams::Committer;
use client::{
    CommittedOffset, Error, ErrorCode, GroupMetadata, Offset, ProducerRecord, Str, TopicPartition,
    TransactionError, TransactionalProducer,
};
use env::Env;
use futures_util::future::try_join;
use topology::runtime::StoreId;

use crate::error::is_temporary;

/// What a transaction writes.
#[derive(Default)]
pub(crate) struct Contents {
    /// The outputs of each task, in order.
    pub outputs: Vec<Vec<ProducerRecord>>,
    /// By store and partition.
    pub changelogs: BTreeMap<(StoreId, i32), Vec<ProducerRecord>>,
    /// All inputs of every task that wrote. Only its offsets fence a member that has lost a task.
    pub offsets: BTreeMap<TopicPartition, CommittedOffset>,
}

impl Contents {
    /// The size of its key and value, and its topic.
    fn largest_record(&self) -> Option<(usize, Str)> {
        let size = |it: &ProducerRecord| it.key.iter().chain(&it.value).map(|it| it.len()).sum();
        let records = self
            .outputs
            .iter()
            .chain(self.changelogs.values())
            .flatten();
        let largest = records.max_by_key(|it| -> usize { size(it) })?;
        Some((size(largest), largest.topic.clone()))
    }
}

/// The offset after the transaction's last record in each changelog, by store and partition.
pub(crate) type Positions = Vec<((StoreId, i32), Offset)>;

/// After an error, the transaction may have been committed or not.
pub(crate) async fn commit<E: Env>(
    mut producer: TransactionalProducer<E>,
    contents: Contents,
    member: Committer,
) -> Result<(TransactionalProducer<E>, Positions), Error> {
    let member = member.metadata();
    let largest = contents.largest_record();
    let error = match write(&mut producer, contents, &member).await {
        Ok(positions) => return Ok((producer, positions)),
        Err(error) => error.cause().clone(),
    };
    // The next producer of this instance aborts the transaction, but there may be none.
    if !is_temporary(&error)
        && let Err(error) = producer.close().await
    {
        tracing::warn!(%error, "the transaction stays open until its timeout");
    }
    match (error.code(), largest) {
        (Some(code @ ErrorCode::MESSAGE_TOO_LARGE), Some((bytes, topic))) => {
            let text = format!(
                "A record of {bytes} bytes for topic {topic} is too large. Raise max.message.bytes of the topic and request_bytes_max of the producer."
            );
            Err(Error::server_with(code, Some(&text)))
        }
        _ => Err(error),
    }
}

async fn write<E: Env>(
    producer: &mut TransactionalProducer<E>,
    contents: Contents,
    member: &GroupMetadata,
) -> Result<Positions, TransactionError> {
    let transaction = producer.begin().await?;
    let records = async {
        for records in contents.outputs {
            transaction.send_all(records).await?;
        }
        let mut deliveries = Vec::new();
        for (store, records) in contents.changelogs {
            let last = transaction.send_all(records).await?;
            deliveries.extend(last.map(|delivery| (store, delivery)));
        }
        transaction.flush().await;
        let mut positions = Vec::new();
        for (store, delivery) in deliveries {
            let delivered = (delivery.await).map_err(|it| TransactionError::Aborted(it.error))?;
            // Without an offset the old position stays, and a restore repeats these records.
            positions.extend(delivered.offset.map(|last| (store, last.plus(1))));
        }
        Ok(positions)
    };
    let offsets = transaction.send_offsets(&contents.offsets, member);
    let ((), positions) = try_join(offsets, records).await?;
    transaction.commit().await?;
    Ok(positions)
}
