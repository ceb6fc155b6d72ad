//! InitProducerId (key 22): an id and an epoch for an idempotent or transactional producer.

use env::Env;
use protocol::{InitProducerIdRequest, InitProducerIdResponse};
use txn::{InitProducer, Producer};
use types::ErrorCode;

use super::Call;
use crate::coordinators::{Origin, transactions};
use crate::guard::{IdempotentWrite, Topic, TransactionalId, Write, needs};
use crate::net::answer::Reply;

needs!(InitProducerIdRequest: Write on TransactionalId, Write on Topic, IdempotentWrite on Cluster);

pub(crate) async fn handle<E: Env>(call: Call<'_, E>, request: InitProducerIdRequest) -> Reply {
    let to = call.to;
    let respond = move |result: Result<Producer, ErrorCode>| {
        let producer = result.unwrap_or(Producer::NONE);
        InitProducerIdResponse {
            error_code: transactions::error_for(result.err(), to.version >= 4),
            producer_id: producer.id.0,
            producer_epoch: producer.epoch.0,
            ..Default::default()
        }
    };
    let allowed = match &request.transactional_id {
        Some(id) => call.access.check(Write, TransactionalId, id),
        None if call.access.allows_any(Write, Topic) => Ok(()),
        None => call.access.check_cluster(IdempotentWrite),
    };
    if let Err(error) = allowed {
        return to.now(&respond(Err(error)));
    }
    if (request.producer_id == -1) != (request.producer_epoch == -1) {
        return to.now(&respond(Err(ErrorCode::INVALID_REQUEST)));
    }
    let unused_id = match call.context.coordinators.producer_ids.next().await {
        Ok(id) => id,
        // librdkafka and Java give up after other codes.
        Err(_) if request.transactional_id.is_some() => {
            return to.now(&respond(Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)));
        }
        Err(error) => return to.now(&respond(Err(error))),
    };
    let Some(id) = request.transactional_id else {
        // A producer without a transactional id that asks again simply gets a new id.
        return to.now(&respond(Ok(Producer::new(unused_id.0, 0))));
    };
    let current = Producer::new(request.producer_id, request.producer_epoch);
    if current == Producer::NONE {
        // `ottla txn abort ID` sends the same request as a producer that starts.
        call.access.audit_some(format_args!(
            "take over TransactionalId {:.256}, and abort what it has open",
            &*id
        ));
    }
    let init = InitProducer {
        transactional_id: id.clone(),
        timeout_ms: request.transaction_timeout_ms,
        current: (current != Producer::NONE).then_some(current),
        unused_id,
    };
    let asked = transactions::ask(
        &call.context.coordinators,
        Origin::of(call.client()),
        &id,
        init,
    )
    .await;
    to.later(async move { respond(asked.await) })
}
