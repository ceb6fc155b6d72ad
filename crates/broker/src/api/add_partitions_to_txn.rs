//! AddPartitionsToTxn (key 24). Producers send versions up to 3. Brokers send later versions, for
//! several transactions at once.

use env::Env;
use futures_util::future::join_all;
use protocol::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use protocol::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use protocol::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use types::ErrorCode;

use super::Call;
use crate::coordinators::transactions;
use crate::coordinators::transactions::verification::{self, Sender};
use crate::guard::{ClusterAction, Topic, TransactionalId, Write, needs};
use crate::net::answer::Reply;

needs!(AddPartitionsToTxnRequest: Write on TransactionalId, Write on Topic, ClusterAction on Cluster);

/// The memory that one partition needs on its way to the coordinator and back.
pub(super) const PARTITION_BYTES: usize = 320;

pub(crate) async fn handle<E: Env>(
    mut call: Call<'_, E>,
    request: AddPartitionsToTxnRequest,
) -> Reply {
    let topics = request
        .transactions
        .iter()
        .flat_map(|it| &it.topics)
        .chain(&request.v3_and_below_topics);
    let count: usize = topics.map(|it| it.partitions.len()).sum();
    call.reserve_answer((count + request.transactions.len()) * PARTITION_BYTES)
        .await;
    match call.to.version {
        ..=3 => from_producer(call, request).await,
        _ => from_broker(call, request).await,
    }
}

async fn from_producer<E: Env>(call: Call<'_, E>, request: AddPartitionsToTxnRequest) -> Reply {
    let question = AddPartitionsToTxnTransaction {
        transactional_id: request.v3_and_below_transactional_id,
        producer_id: request.v3_and_below_producer_id,
        producer_epoch: request.v3_and_below_producer_epoch,
        verify_only: false,
        topics: request.v3_and_below_topics,
    };
    let allowed = call
        .access
        .check(Write, TransactionalId, &question.transactional_id);
    let check_topic = |name: &str| {
        allowed?;
        call.access.check(Write, Topic, name)?;
        // Sorting partitions by a very long name would keep the thread for minutes.
        metadata::names::check(name).or(Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION))
    };
    let errors: Vec<_> = question
        .topics
        .iter()
        .map(|it| check_topic(&it.name).err())
        .collect();
    if allowed.is_err() || errors.iter().any(Option::is_some) {
        return call.to.now(&refusal(question, errors));
    }
    let asked = verification::serve(
        &call.context.coordinators,
        question,
        Sender::Producer(&check_topic, call.client()),
    )
    .await;
    let knows_fenced = call.to.version >= 2;
    call.to.later(async move {
        let mut topics = asked.await.topic_results;
        for it in topics
            .iter_mut()
            .flat_map(|it| &mut it.results_by_partition)
        {
            it.partition_error_code =
                transactions::error_for(Some(ErrorCode(it.partition_error_code)), knows_fenced);
        }
        AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below: topics,
            ..Default::default()
        }
    })
}

/// `errors` has one entry for each topic.
fn refusal(
    question: AddPartitionsToTxnTransaction,
    errors: Vec<Option<ErrorCode>>,
) -> AddPartitionsToTxnResponse {
    let topics = question
        .topics
        .into_iter()
        .zip(errors)
        .map(|(topic, error)| {
            let result = |partition_index| AddPartitionsToTxnPartitionResult {
                partition_index,
                partition_error_code: error.unwrap_or(ErrorCode::OPERATION_NOT_ATTEMPTED).0,
            };
            AddPartitionsToTxnTopicResult {
                name: topic.name,
                results_by_partition: topic.partitions.into_iter().map(result).collect(),
            }
        });
    AddPartitionsToTxnResponse {
        results_by_topic_v3_and_below: topics.collect(),
        ..Default::default()
    }
}

async fn from_broker<E: Env>(call: Call<'_, E>, request: AddPartitionsToTxnRequest) -> Reply {
    if let Err(error) = call.access.check_cluster(ClusterAction) {
        return call.to.now(&AddPartitionsToTxnResponse {
            error_code: error.0,
            ..Default::default()
        });
    }
    let mut asked = Vec::new();
    for question in request.transactions {
        asked.push(verification::serve(&call.context.coordinators, question, Sender::Broker).await);
    }
    call.to.later(async move {
        AddPartitionsToTxnResponse {
            results_by_transaction: join_all(asked).await,
            ..Default::default()
        }
    })
}
