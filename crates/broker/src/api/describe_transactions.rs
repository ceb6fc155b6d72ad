//! DescribeTransactions (key 65): the state of transactional ids.

use env::Env;
use protocol::describe_transactions_response::{TopicData, TransactionState};
use protocol::{DescribeTransactionsRequest, DescribeTransactionsResponse, Str};
use txn::{Transaction, by_topic};

use super::Call;
use super::repeats::Repeats;
use crate::coordinators::{Origin, transactions};
use crate::guard::{Describe, Topic, TransactionalId, needs};
use crate::net::answer::Reply;

needs!(DescribeTransactionsRequest: Describe on TransactionalId, Describe on Topic);

pub(crate) async fn handle<E: Env>(
    call: Call<'_, E>,
    request: DescribeTransactionsRequest,
) -> Reply {
    let (mut named, mut response) = (Repeats::new(), DescribeTransactionsResponse::default());
    for id in request.transactional_ids {
        if !named.admit(id.clone()) {
            continue;
        }
        let describe = txn::Describe {
            transactional_id: id.clone(),
        };
        let found = match call.access.check(Describe, TransactionalId, &id) {
            Ok(()) => {
                transactions::ask(&call.context.coordinators, Origin::default(), &id, describe)
                    .await
                    .await
            }
            Err(error) => Err(error),
        };
        response.transaction_states.push(match found {
            Ok(txn) => state_of(id, &txn),
            Err(error) => TransactionState {
                error_code: error.0,
                transactional_id: id,
                ..Default::default()
            },
        });
    }
    for state in &mut response.transaction_states {
        state
            .topics
            .retain(|it| call.access.allows(Describe, Topic, &it.topic));
    }
    call.to.now(&response)
}

fn state_of(transactional_id: Str, txn: &Transaction) -> TransactionState {
    TransactionState {
        error_code: 0,
        transactional_id,
        transaction_state: Str::from_static(txn.state.name()),
        transaction_timeout_ms: txn.timeout_ms,
        transaction_start_time_ms: txn.started.0,
        producer_id: txn.producer.id.0,
        producer_epoch: txn.producer.epoch.0,
        topics: by_topic(&txn.partitions, |topic, partitions| TopicData {
            topic,
            partitions,
        }),
    }
}
