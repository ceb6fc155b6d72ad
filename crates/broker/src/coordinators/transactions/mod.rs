//! The traffic between transaction coordinators and partition leaders.
//!
//! Shards start it through `errands`. It is never tried again: `txn` repeats markers, and clients
//! repeat writes.
//!
//! | Module | Contents |
//! |---|---|
//! | `verification` | a leader asks whether its partition is in a transaction |
//! | `markers` | a coordinator ends a transaction in its partitions |
//! | `overrule` | an operator's abort reaches the coordinator of the transaction |

pub(crate) mod verification;

pub(crate) mod markers;

pub(crate) mod overrule;

use env::Env;
use metadata::names::TRANSACTIONS_TOPIC;
use state_machine::Kind;
use txn::TransactionCoordinator;
use types::{ErrorCode, TopicPartition};

use crate::coordinators;
use crate::coordinators::{Coordinators, Origin};

/// Puts a request into the queue of the coordinator of `transactional_id` on this node.
pub(crate) async fn ask<E: Env, R, T>(
    coordinators: &Coordinators<E>,
    origin: Origin,
    transactional_id: &str,
    request: R,
) -> impl Future<Output = Result<T, ErrorCode>> + Send + use<E, R, T>
where
    R: Kind<txn::Response, Answer = Result<T, ErrorCode>> + Into<txn::Request>,
{
    let partition = match transactional_id {
        "" => Err(ErrorCode::INVALID_REQUEST),
        id => coordinators::partition_of(&coordinators.cluster.image(), TRANSACTIONS_TOPIC, id),
    };
    ask_partition(coordinators, origin, partition, request).await
}

pub(crate) async fn ask_partition<E: Env, R, T>(
    coordinators: &Coordinators<E>,
    origin: Origin,
    partition: Result<TopicPartition, ErrorCode>,
    request: R,
) -> impl Future<Output = Result<T, ErrorCode>> + Send + use<E, R, T>
where
    R: Kind<txn::Response, Answer = Result<T, ErrorCode>> + Into<txn::Request>,
{
    let asked = coordinators
        .submit::<TransactionCoordinator, R>(partition, origin, request)
        .await;
    async move { asked.await.ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?? }
}

/// The error for a client. Old versions of each API do not know `PRODUCER_FENCED` (KIP-588).
pub(crate) fn error_for(error: Option<ErrorCode>, knows_fenced: bool) -> i16 {
    match error.unwrap_or(ErrorCode::NONE) {
        ErrorCode::PRODUCER_FENCED if !knows_fenced => ErrorCode::INVALID_PRODUCER_EPOCH.0,
        error => error.0,
    }
}
