//! An operator's abort of a transaction in one partition (KIP-664).
//!
//! The abort is meant for a transaction that no coordinator knows. If one does know it, a marker alone would drop this
//! partition's records, and the producer's commit would still succeed. So the leader first passes the marker to every
//! broker with coordinators. The one that has the transaction aborts all of it, and fences its producer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use env::{Clock, Either, Env, race};
use futures_util::future::join_all;
use metadata::names::TRANSACTIONS_TOPIC;
use protocol::write_txn_markers_request::WritableTxnMarker;
use protocol::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use protocol::{Str, WriteTxnMarkersRequest};
use txn::{Describe, InitProducer, List, State};
use types::{ErrorCode, ProducerId, TopicPartition};

use super::ask_partition;
use crate::coordinators::lanes::{COMMIT_MS, Lanes};
use crate::coordinators::{Coordinators, Origin};

/// The transaction version of a marker that is for the coordinators of a broker, and not for its partitions.
pub(crate) const FOR_COORDINATORS: i8 = -1;

/// Coordinators name the version of their transaction. Tools leave it out.
pub(crate) fn is_abort_of_tool(marker: &WritableTxnMarker) -> bool {
    !marker.transaction_result && marker.transaction_version == 0
}

/// Returns whether a coordinator has aborted the transaction.
///
/// # Errors
/// A coordinator does not answer, or has decided to commit. The marker must not be written then.
pub(crate) async fn ask_all<E: Env>(
    coordinators: &Coordinators<E>,
    marker: &WritableTxnMarker,
) -> Result<bool, ErrorCode> {
    let cluster = &coordinators.cluster;
    let image = cluster.image();
    let Some(topic) = image.topic(TRANSACTIONS_TOPIC) else {
        return Ok(false);
    };
    let lanes: Lanes<E, WriteTxnMarkersRequest> =
        Lanes::new(&coordinators.env, &cluster.config.security.to_brokers);
    let brokers = BTreeSet::from_iter(topic.partitions.values().map(|it| it.leader));
    let asked = brokers.into_iter().map(|broker| {
        let lanes = &lanes;
        let marker = WritableTxnMarker {
            transaction_version: FOR_COORDINATORS,
            ..marker.clone()
        };
        async move {
            match broker == cluster.config.node_id {
                true => Some(serve(coordinators, &marker).await),
                false => lanes.call(cluster, broker, marker).await,
            }
        }
    });
    let results = join_all(Vec::from_iter(asked)).await;
    let topics = results.into_iter().flatten().flat_map(|it| it.topics);
    let answers: BTreeMap<i32, ErrorCode> = (topics.filter(|it| it.name == TRANSACTIONS_TOPIC))
        .flat_map(|it| it.partitions)
        .map(|it| (it.partition_index, ErrorCode(it.error_code)))
        .collect();
    let mut is_aborted = false;
    for (index, _) in topic.partitions.iter() {
        match answers.get(index).copied() {
            Some(ErrorCode::NONE) => {}
            Some(ErrorCode::PRODUCER_FENCED) => is_aborted = true,
            Some(error @ ErrorCode::CONCURRENT_TRANSACTIONS) => return Err(error),
            _ => return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
        }
    }
    Ok(is_aborted)
}

/// The result has a partition for each coordinator of this node. `PRODUCER_FENCED` says that it has aborted the transaction.
pub(crate) async fn serve<E: Env>(
    coordinators: &Coordinators<E>,
    marker: &WritableTxnMarker,
) -> WritableTxnMarkerResult {
    let clock = coordinators.env.clock();
    let late = clock.mono().after_ms(COMMIT_MS);
    let mut partitions = Vec::new();
    for partition in coordinators.led_partitions(TRANSACTIONS_TOPIC) {
        let ended = Box::pin(end(coordinators, partition, marker));
        let error = match race(ended, clock.sleep_until(late)).await {
            Either::First(Ok(false)) => ErrorCode::NONE,
            Either::First(Ok(true)) => ErrorCode::PRODUCER_FENCED,
            Either::First(Err(error)) => error,
            Either::Second(()) => ErrorCode::REQUEST_TIMED_OUT,
        };
        partitions.push(WritableTxnMarkerPartitionResult {
            partition_index: partition.partition.0,
            error_code: error.0,
        });
    }
    WritableTxnMarkerResult {
        producer_id: marker.producer_id,
        topics: vec![WritableTxnMarkerTopicResult {
            name: Str::from_static(TRANSACTIONS_TOPIC),
            partitions,
        }],
    }
}

/// Aborts the marker's transaction if this coordinator has it, and waits for its markers. Returns whether it did.
async fn end<E: Env>(
    coordinators: &Coordinators<E>,
    coordinator: TopicPartition,
    marker: &WritableTxnMarker,
) -> Result<bool, ErrorCode> {
    let list = List {
        states: vec![State::Ongoing, State::PrepareCommit],
        producer_ids: Arc::new([ProducerId(marker.producer_id)].into()),
        older_than_ms: None,
    };
    let listed = ask_partition(coordinators, Origin::default(), Ok(coordinator), list);
    let Some(listed) = listed.await.await?.pop() else {
        return Ok(false);
    };
    let describe = Describe {
        transactional_id: listed.transactional_id.clone(),
    };
    let txn = ask_partition(coordinators, Origin::default(), Ok(coordinator), describe);
    let txn = txn.await.await?;
    let is_named = marker.topics.iter().any(|topic| {
        let has = |index: &i32| txn.partitions.contains(&(topic.name.clone(), *index));
        topic.partition_indexes.iter().any(has)
    });
    match txn.state {
        State::PrepareCommit if is_named => Err(ErrorCode::CONCURRENT_TRANSACTIONS),
        // A partition refuses an older epoch once it has a record of this transaction.
        State::Ongoing if is_named && txn.producer.epoch.0 <= marker.producer_epoch => {
            let init = InitProducer {
                transactional_id: listed.transactional_id,
                timeout_ms: txn.timeout_ms,
                current: None,
                unused_id: coordinators.producer_ids.next().await?,
            };
            let fenced = ask_partition(coordinators, Origin::default(), Ok(coordinator), init);
            match fenced.await.await {
                Ok(_) => Ok(true),
                Err(_) => Err(ErrorCode::CONCURRENT_TRANSACTIONS),
            }
        }
        _ => Ok(false),
    }
}
