//! Both sides of AddPartitionsToTxn: the leader that asks, and the coordinator that answers.

use std::collections::BTreeMap;

use env::Env;
use flow::wait::rare_pause;
use futures_util::future::{BoxFuture, FutureExt};
use metadata::names::TRANSACTIONS_TOPIC;
use protocol::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use protocol::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use protocol::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use shard::ledger::Client;
use shard::{ShardMessage, Verification, Writer};
use txn::{AddPartitions, Partitions, Producer, VerifyPartitions, by_topic};
use types::{ErrorCode, sometimes};

use crate::coordinators;
use crate::coordinators::lanes::{Batched, Lanes};
use crate::coordinators::{Coordinators, Origin};

impl Batched for AddPartitionsToTxnRequest {
    type Item = AddPartitionsToTxnTransaction;
    type Result = AddPartitionsToTxnResult;

    fn of(transactions: Vec<Self::Item>) -> Self {
        AddPartitionsToTxnRequest {
            transactions,
            ..Default::default()
        }
    }

    fn results(response: AddPartitionsToTxnResponse) -> Result<Vec<Self::Result>, ErrorCode> {
        match ErrorCode(response.error_code) {
            ErrorCode::NONE => Ok(response.results_by_transaction),
            error => Err(error),
        }
    }
}

/// Asks the coordinator of `writer`, and tells the shards.
pub(crate) async fn verify<E: Env>(
    coordinators: &Coordinators<E>,
    lanes: &Lanes<E, AddPartitionsToTxnRequest>,
    writer: Writer,
    all: Vec<Verification>,
) {
    let key = |it: &Verification| (it.topic.clone(), it.partition.partition.0);
    let coordinator = coordinators::leader_of(
        &coordinators.cluster.image(),
        TRANSACTIONS_TOPIC,
        &writer.transactional_id,
    );
    let question = AddPartitionsToTxnTransaction {
        transactional_id: writer.transactional_id,
        producer_id: writer.producer.id.0,
        producer_epoch: writer.producer.epoch.0,
        verify_only: !writer.adds,
        topics: by_topic(&all.iter().map(key).collect(), |name, partitions| {
            AddPartitionsToTxnTopic { name, partitions }
        }),
    };
    let answer = match coordinator {
        Some(broker) if broker == coordinators.cluster.config.node_id => {
            Some(serve(coordinators, question, Sender::Broker).await.await)
        }
        Some(broker) => lanes.call(&coordinators.cluster, broker, question).await,
        None => None,
    };
    sometimes!(Uncommon: "a verification gets no answer" if answer.is_none());
    rare_pause(&coordinators.env, "verification is late", 50).await;
    let mut errors = BTreeMap::new();
    for topic in answer.unwrap_or_default().topic_results {
        for it in topic.results_by_partition {
            errors.insert(
                (topic.name.clone(), it.partition_index),
                ErrorCode(it.partition_error_code),
            );
        }
    }
    for verification in all {
        let result = match errors.get(&key(&verification)).copied() {
            Some(ErrorCode::NONE) => Ok(()),
            error => Err(error.unwrap_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)),
        };
        let shard = coordinators.shards.queue_of(&verification.partition);
        // A shard stops only when the node stops.
        let _ = shard
            .send(ShardMessage::Verified(Box::new(verification), result))
            .await;
    }
}

pub(crate) enum Sender<'a> {
    /// The function checks that it may write to a topic.
    Producer(&'a (dyn Fn(&str) -> Result<(), ErrorCode> + Sync), Client),
    Broker,
}

/// Puts the question into the queue of the coordinator on this node. If one partition is unknown or
/// forbidden, none is added.
pub(crate) async fn serve<E: Env>(
    coordinators: &Coordinators<E>,
    question: AddPartitionsToTxnTransaction,
    sender: Sender<'_>,
) -> BoxFuture<'static, AddPartitionsToTxnResult> {
    let (image, id) = (coordinators.cluster.image(), question.transactional_id);
    let (mut partitions, mut refused) = (Partitions::new(), BTreeMap::new());
    for topic in question.topics {
        let allowed = match &sender {
            Sender::Producer(check, _) => check(&topic.name),
            Sender::Broker => Ok(()),
        };
        let known = allowed.map(|()| image.topic(&topic.name));
        for index in topic.partitions {
            let found = known.and_then(|topic| {
                topic
                    .and_then(|it| it.partition(index))
                    .ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
            });
            let key = (topic.name.clone(), index);
            refused.extend(found.err().map(|error| (key.clone(), error)));
            partitions.insert(key);
        }
    }
    let request = AddPartitions {
        transactional_id: id.clone(),
        producer: Producer::new(question.producer_id, question.producer_epoch),
        partitions: partitions.clone(),
        is_from_broker: matches!(sender, Sender::Broker),
    };
    let origin = match sender {
        Sender::Producer(_, client) => Origin::of(client),
        Sender::Broker => Origin::default(),
    };
    let outside = if !refused.is_empty() {
        sometimes!(Common: "a transaction names an unknown or forbidden partition");
        std::future::ready(Err(ErrorCode::OPERATION_NOT_ATTEMPTED)).boxed()
    } else if question.verify_only {
        super::ask(coordinators, origin, &id, VerifyPartitions(request))
            .await
            .boxed()
    } else {
        let added = super::ask(coordinators, origin, &id, request).await;
        async { added.await.map(|()| Partitions::new()) }.boxed()
    };
    Box::pin(async move {
        let outside = outside.await;
        let error = |key| match &outside {
            Ok(outside) if outside.contains(&key) => ErrorCode::TRANSACTION_ABORTABLE,
            Ok(_) => ErrorCode::NONE,
            Err(error) => *refused.get(&key).unwrap_or(error),
        };
        let topic_results = by_topic(&partitions, |name, indexes| {
            let result = |partition_index| AddPartitionsToTxnPartitionResult {
                partition_index,
                partition_error_code: error((name.clone(), partition_index)).0,
            };
            AddPartitionsToTxnTopicResult {
                results_by_partition: indexes.into_iter().map(result).collect(),
                name,
            }
        });
        AddPartitionsToTxnResult {
            transactional_id: id,
            topic_results,
        }
    })
}
