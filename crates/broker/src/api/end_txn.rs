//! EndTxn (key 26): commits or aborts a transaction.

use env::Env;
use protocol::{EndTxnRequest, EndTxnResponse};
use txn::{EndTransaction, LAST_EPOCH, Producer};
use types::ErrorCode;

use super::Call;
use crate::coordinators::{Origin, transactions};
use crate::guard::{TransactionalId, Write, needs};
use crate::net::answer::Reply;

needs!(EndTxnRequest: Write on TransactionalId);

pub(crate) async fn handle<E: Env>(call: Call<'_, E>, request: EndTxnRequest) -> Reply {
    let (to, id) = (call.to, request.transactional_id);
    let respond = move |result: Result<Producer, ErrorCode>| {
        let next = result
            .ok()
            .filter(|_| to.version >= 5)
            .unwrap_or(Producer::NONE);
        EndTxnResponse {
            error_code: transactions::error_for(result.err(), to.version >= 2),
            producer_id: next.id.0,
            producer_epoch: next.epoch.0,
            ..Default::default()
        }
    };
    if let Err(error) = call.access.check(Write, TransactionalId, &id) {
        return to.now(&respond(Err(error)));
    }
    let mut end = EndTransaction {
        transactional_id: id.clone(),
        producer: Producer::new(request.producer_id, request.producer_epoch),
        committed: request.committed,
        bumps: to.version >= 5,
        unused_id: None,
    };
    if end.bumps && end.producer.epoch == LAST_EPOCH {
        match call.context.coordinators.producer_ids.next().await {
            Ok(id) => end.unused_id = Some(id),
            Err(_) => return to.now(&respond(Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS))),
        }
    }
    let asked = transactions::ask(&call.context.coordinators, Origin::default(), &id, end).await;
    to.later(async move { respond(asked.await) })
}
