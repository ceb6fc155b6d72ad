//! Aborts the open transaction of a transactional id.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::TransactionDescription;
use client::{Admin, Isolation, TopicPartition};
use env_tokio::TokioEnv;

use crate::effect::Effect;
use crate::exit::Failure;
use crate::range::ends_of_each;

pub const ENDED: &str = "this transaction has ended";

pub fn is_open(txn: &TransactionDescription) -> bool {
    *txn.state == *"Ongoing"
}

/// A fence names only the id. Older producers keep their epoch, so only its start tells a transaction from the next.
pub fn effect(txn: &TransactionDescription) -> Effect {
    let started = txn.started.filter(|_| is_open(txn)).map_or(-1, |it| it.0);
    let identity = format!("{} {} {started}", txn.producer_id.0, txn.producer_epoch.0);
    let mut effect = Effect::default();
    effect.object(
        format!("the transaction of {}", txn.id),
        identity,
        ENDED.to_owned(),
    );
    effect
}

/// Aborts whichever transaction the id has open. It creates an unknown id, so describe the id first.
pub async fn fence(admin: &mut Admin<TokioEnv>, id: &str) -> Result<(), Failure> {
    let fenced = admin.fence_producer(&id.into()).await;
    fenced.map_err(|error| Failure::client(&format!("fencing {id}"), &error))?;
    Ok(())
}

/// For each of these partitions and producers, the records from the start of the open transaction on.
pub async fn records_at_most(
    admin: &mut Admin<TokioEnv>,
    open: &[(TopicPartition, i64)],
) -> BTreeMap<(TopicPartition, i64), i64> {
    let partitions = BTreeSet::from_iter(open.iter().map(|it| it.0.clone()));
    let partitions = Vec::from_iter(partitions);
    let producers = admin.describe_producers(partitions.clone()).await;
    let ends = ends_of_each(admin, &partitions, Isolation::ReadUncommitted).await;
    let count = |(at, id): &(TopicPartition, i64)| {
        let mut producers = producers.get(at)?.as_ref().ok()?.iter();
        let first = producers.find(|it| it.producer_id == *id);
        let first = first.map(|it| it.current_txn_start_offset);
        let ends = ends.found.get(at)?;
        let count = first.filter(|it| *it >= 0).map_or(0, |it| ends.lag(it));
        Some(((at.clone(), *id), count))
    };
    open.iter().filter_map(count).collect()
}
