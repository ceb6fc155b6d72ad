//! Estimates the memory of transactional ids, for the budget of the node.

use protocol::Str;
use state_machine::{Demand, Footprint, Need, entry_bytes, text_bytes};
use types::ErrorCode;

use crate::coordinator::TransactionCoordinator;
use crate::record::Record;
use crate::requests::Request;
use crate::soft::Soft;
use crate::transaction::Transaction;

/// The timers of an open transaction, and the first nodes of its sets of partitions.
const OPEN_BYTES: usize = 1_200;

impl Footprint for TransactionCoordinator {
    fn stored_bytes(&self) -> usize {
        self.stored_bytes
    }

    fn keys(&self) -> impl Iterator<Item = &str> {
        self.transactions().keys().map(Str::as_str)
    }

    fn bytes_of(&self, _: &Soft, id: &str) -> usize {
        bytes_of(id, self.transactions().get(id))
    }

    fn resized<'a>(_: &'a Soft, records: &'a [Record]) -> impl Iterator<Item = &'a str> {
        records.iter().map(|it| it.transactional_id.as_str())
    }

    fn demand<'a>(&self, _: &Soft, request: &'a Request) -> Option<Demand<'a>> {
        let (key, need, bytes) = match request {
            Request::InitProducer(it) => {
                let id = &it.transactional_id;
                let is_new = !self.transactions().contains_key(id);
                (id, Need::New, is_new.then(|| id_bytes(id))?)
            }
            Request::AddPartitions(it) => {
                let known = &self.transactions().get(&it.transactional_id)?.partitions;
                let bytes = partitions_bytes(it.partitions.difference(known));
                (&it.transactional_id, Need::Work, bytes)
            }
            _ => return None,
        };
        (bytes > 0).then_some(Demand {
            key,
            need,
            bytes,
            refusal: ErrorCode::THROTTLING_QUOTA_EXCEEDED,
        })
    }
}

pub(crate) fn bytes_of(id: &str, txn: Option<&Transaction>) -> usize {
    txn.map_or(0, |txn| {
        let open = usize::from(!txn.state.is_idle()) * OPEN_BYTES;
        id_bytes(id) + open + partitions_bytes(txn.partitions.iter())
    })
}

fn id_bytes(id: &str) -> usize {
    entry_bytes::<(Str, Transaction)>() + text_bytes(id.len())
}

/// A transaction that ends has a second set, with the partitions that lack its marker.
fn partitions_bytes<'a>(partitions: impl Iterator<Item = &'a (Str, i32)>) -> usize {
    let bytes = |it: &(Str, i32)| 2 * entry_bytes::<(Str, i32)>() + text_bytes(it.0.len());
    partitions.map(bytes).sum()
}
