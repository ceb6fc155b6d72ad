//! AddOffsetsToTxn (key 25): adds the partition with a group's offsets to a transaction.

use env::Env;
use metadata::names::OFFSETS_TOPIC;
use protocol::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, Str};
use txn::{AddPartitions, Producer};
use types::ErrorCode;

use super::Call;
use crate::cluster::auto_create;
use crate::coordinators::{self, Origin, transactions};
use crate::guard::{Group, Read, TransactionalId, Write, needs};
use crate::net::answer::Reply;

needs!(AddOffsetsToTxnRequest: Write on TransactionalId, Read on Group);

pub(crate) async fn handle<E: Env>(call: Call<'_, E>, request: AddOffsetsToTxnRequest) -> Reply {
    let (to, id) = (call.to, request.transactional_id);
    let respond = move |error: Option<ErrorCode>| AddOffsetsToTxnResponse {
        error_code: transactions::error_for(error, to.version >= 2),
        ..Default::default()
    };
    let allowed = call
        .access
        .check(Write, TransactionalId, &id)
        .and_then(|()| call.access.check(Read, Group, &request.group_id));
    if allowed.is_err() {
        return to.now(&respond(allowed.err()));
    }
    // A producer sends this before it looks for the group's coordinator.
    let created = auto_create::internal_topic(&call.context.cluster, OFFSETS_TOPIC).await;
    let found = coordinators::partition_of(&call.context.image(), OFFSETS_TOPIC, &request.group_id);
    let Ok(found) = created.and(found) else {
        return to.now(&respond(Some(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)));
    };
    let add = AddPartitions {
        transactional_id: id.clone(),
        producer: Producer::new(request.producer_id, request.producer_epoch),
        partitions: [(Str::from_static(OFFSETS_TOPIC), found.partition.0)].into(),
        is_from_broker: false,
    };
    let asked = transactions::ask(
        &call.context.coordinators,
        Origin::of(call.client()),
        &id,
        add,
    )
    .await;
    to.later(async move { respond(asked.await.err()) })
}
