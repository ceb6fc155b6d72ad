//! Keeps the producers of one replica in the ledger.
//!
//! A leader refuses only a producer that the partition does not know. It never forgets one to make room, so a retry is
//! still recognised.

use std::collections::BTreeMap;
use std::ops::Bound;

use env::{Clock, Env};
use partition::ProducerState;
use state_machine::Need;
use types::{ErrorCode, ProducerId};

use crate::ledger::{Account, Claim, Client, Kind, Wanted};
use crate::message::Produce;
use crate::state::{Node, PartitionState};

/// Its entry in a map whose chunks are partly empty, its claim, and its part of a snapshot that is being written.
const PRODUCER_BYTES: usize = 400;

pub(crate) struct ProducerClaims {
    account: Account,
    /// The producers that have come to this replica while it was the leader.
    claims: BTreeMap<ProducerId, Claim>,
}

impl ProducerClaims {
    pub fn new<E: Env>(node: &Node<E>) -> ProducerClaims {
        ProducerClaims {
            account: node.config.ledger.account(Kind::Producers),
            claims: BTreeMap::new(),
        }
    }

    /// Call this after each step of the replica.
    pub fn count<E: Env>(&mut self, state: &PartitionState<E>) {
        let old = self.account.bytes();
        self.account
            .set(state.replica.producers().len() * PRODUCER_BYTES);
        if self.account.bytes() > old {
            state
                .node
                .config
                .ledger
                .watch(state.node.env.clock().mono());
        }
    }

    /// The replica has got to know a producer of this client.
    pub fn add(&mut self, id: ProducerId, client: &Client) {
        client.produces_as(id);
        (self.claims).insert(id, Claim::new(client, Kind::Producers, PRODUCER_BYTES));
    }

    /// Drops the claims of the producers in a range that the replica has forgotten.
    pub fn release(
        &mut self,
        producers: &ProducerState,
        from: Option<ProducerId>,
        to: Option<ProducerId>,
    ) {
        let range = (
            from.map_or(Bound::Unbounded, Bound::Included),
            to.map_or(Bound::Unbounded, Bound::Excluded),
        );
        let is_gone = |id: &ProducerId, _: &mut Claim| producers.producer(*id).is_none();
        self.claims.extract_if(range, is_gone).for_each(drop);
    }
}

/// Leaves the client in `produce` only if its producer is new to the partition.
///
/// # Errors
/// That client has no room for another producer. Clients try again after this error, or report it.
pub(crate) fn admit<E: Env>(
    state: &PartitionState<E>,
    produce: &mut Produce,
) -> Result<(), ErrorCode> {
    let id = produce.batch.header.producer_id;
    let Some(client) = produce.client.take().filter(|_| state.replica.is_leader()) else {
        return Ok(());
    };
    if state.replica.producers().producer(id).is_some() {
        client.produces_as(id);
        return Ok(());
    }
    let need = match (produce.writer.is_some(), client.has_produced_as(id)) {
        (true, _) => Need::Work,
        (false, true) => Need::Growth,
        (false, false) => Need::New,
    };
    let (node, wanted) = (
        &state.node,
        Wanted::of(Kind::Producers, need, PRODUCER_BYTES),
    );
    if !(node.config.ledger).admits(node.env.clock().mono(), &client, wanted) {
        return Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED);
    }
    produce.client = Some(client);
    Ok(())
}
