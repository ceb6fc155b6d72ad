//! A coordinator sends markers only after its log has committed the outcome. Otherwise its successor
//! could choose the other outcome.

use std::path::Path;

use metadata::names::TRANSACTIONS_TOPIC as TOPIC;
use protocol::record::decode_value;
use protocol::{TransactionLogValue, WriteTxnMarkersRequest};
use records::Batches;
use world::{NodeId, World};

use crate::history::History;
use crate::oracles::about;

/// PrepareCommit and PrepareAbort.
const PREPARED: [i8; 2] = [2, 3];

pub(super) fn judge(
    world: &World,
    history: &History,
    from: NodeId,
    request: &WriteTxnMarkersRequest,
) {
    if history.lock().has_lost_in(|name| name == TOPIC) {
        return;
    }
    let uncommitted = uncommitted(world, history, from);
    // Only with version 2 does an epoch name one transaction.
    for marker in request
        .markers
        .iter()
        .filter(|it| it.transaction_version >= 2)
    {
        let is_early = uncommitted.iter().any(|it| {
            PREPARED.contains(&it.transaction_status)
                && (it.producer_id, it.producer_epoch)
                    == (marker.producer_id, marker.producer_epoch)
        });
        history.judge("T3", !is_early, || {
            let _about = about::producer(marker.producer_id);
            format!("{marker:?} is sent before its outcome is committed")
        });
    }
}

/// What the node has written to its newest segments, above the high watermarks.
fn uncommitted(world: &World, history: &History, node: NodeId) -> Vec<TransactionLogValue> {
    let Some(topic) = history.lock().catalog.image.topic(TOPIC).cloned() else {
        return Vec::new();
    };
    let mut values = Vec::new();
    for index in (0..).take_while(|it| topic.partition(*it).is_some()) {
        let dir = Path::new("/data").join(format!("{TOPIC}-{index}"));
        let Some(name) = world
            .list(node, &dir)
            .into_iter()
            .rfind(|it| it.ends_with(".log"))
        else {
            continue;
        };
        let end = history.committed_end(topic.id_of(index));
        let batches =
            Batches::new(world.written_bytes(node, &dir.join(name))).map_while(Result::ok);
        for batch in batches.filter(|it| it.header().base_offset.0 >= end) {
            let records = batch.records(1 << 20).into_iter().flatten().flatten();
            values.extend(
                records.filter_map(|it| decode_value::<TransactionLogValue>(it.value?).ok()),
            );
        }
    }
    values
}
