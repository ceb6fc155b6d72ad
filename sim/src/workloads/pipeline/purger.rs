//! Deletes records while transactions are open, as Kafka Streams does in a repartition topic.
//!
//! It plays two producers, and takes one step at a time. So it knows what a consumer must get.

use std::collections::{BTreeMap, BTreeSet};

use client::{Admin, Consumer, Result, Start, TopicPartition as Place};
use types::Offset;
use world::SimEnv;
use world::seed::Draw;

use super::audit::OVERDUE_MS;
use super::wire::{Epoch, Wire};
use super::{Actor, POLL, PURGED, RETRY_MS};
use crate::history::partition_of;
use crate::oracles::about;

struct Purger<'a, 'b> {
    actor: &'a mut Actor<'b>,
    at: Place,
    wire: Wire<'b>,
    admin: Admin<SimEnv>,
    consumer: Consumer<SimEnv>,
    /// Whether each record is committed, unless that is unknown or it may be deleted.
    outcomes: BTreeMap<i64, bool>,
}

struct Transaction {
    id: protocol::Str,
    epoch: Epoch,
    offsets: Vec<i64>,
}

pub(super) async fn run(actor: &mut Actor<'_>) {
    let client = actor.client;
    let mut purger = Purger {
        at: Place::new(PURGED, 0),
        wire: Wire::new(actor),
        admin: Admin::new(&client.env, client.options()),
        consumer: Consumer::new(&client.env, client.options(), actor.reading()),
        outcomes: BTreeMap::new(),
        actor,
    };
    let mut open = [None, None];
    while !purger.actor.is_draining() {
        let done = match purger.actor.dice.index(12) {
            0 => purger.delete().await,
            1 => purger.read().await,
            number => purger.advance(&mut open[number % 2]).await,
        };
        match done {
            Ok(()) => client.pause(&mut purger.actor.dice, 20).await,
            Err(error) => purger.actor.back_off(&error).await,
        }
    }
    while let Err(error) = purger.read_when_stable().await {
        purger.actor.back_off(&error).await;
    }
}

impl Purger<'_, '_> {
    /// After an error, the transaction is left to its timeout.
    async fn advance(&mut self, open: &mut Option<Transaction>) -> Result<()> {
        let mut txn = match open.take() {
            Some(txn) => txn,
            None => self.begin().await?,
        };
        self.wire.id = txn.id.clone();
        if !txn.offsets.is_empty() && self.actor.dice.chance(300_000) {
            return self.end(txn).await;
        }
        let offset = self.wire.produce(&mut txn.epoch, &self.at, 0).await?;
        self.outcomes.insert(offset, false);
        txn.offsets.push(offset);
        *open = Some(txn);
        Ok(())
    }

    /// With an old id, the next marker would end a transaction that hangs, and so hide it.
    async fn begin(&mut self) -> Result<Transaction> {
        self.wire.id = format!("purger-{:x}", self.actor.dice.word()).into();
        let epoch = self.wire.init(self.actor.spec.timeout_ms, None).await?;
        (self.wire.add(&epoch, std::slice::from_ref(&self.at))).await?;
        Ok(Transaction {
            id: self.wire.id.clone(),
            epoch,
            offsets: Vec::new(),
        })
    }

    async fn end(&mut self, mut txn: Transaction) -> Result<()> {
        let commits = self.actor.dice.coin();
        (txn.offsets).retain(|it| commits && self.outcomes.remove(it).is_some());
        self.wire.end(txn.epoch, commits).await?;
        (self.outcomes).extend(txn.offsets.into_iter().map(|it| (it, true)));
        Ok(())
    }

    async fn delete(&mut self) -> Result<()> {
        let history = &self.actor.client.history;
        let Some(id) = history.lock().catalog.image.topic(PURGED).map(|it| it.id) else {
            return Ok(());
        };
        let (at, kept) = (partition_of(id, 0), self.actor.dice.magnitude(1, 20) - 1);
        let before = (history.committed_end(at) - kept as i64).max(0);
        history.deleting_records(at, before);
        self.outcomes = self.outcomes.split_off(&before);
        let asked = [(self.at.clone(), Some(Offset(before)))].into();
        let mut results = self.admin.delete_records(asked).await.into_values();
        results.try_for_each(|it| it.map(|_| history.exercised("transactions-purged")))
    }

    /// Reads from the oldest known record on, until a poll gets no further.
    async fn read(&mut self) -> Result<()> {
        let Some(mut from) = self.outcomes.keys().next().copied() else {
            return Ok(());
        };
        let (at, stable) = (
            &self.at,
            self.wire.bounds_after(&self.at, from, 0).await?.last_stable,
        );
        (self.consumer).assign([(at.clone(), Start::Offset(Offset(from), None))]);
        while from < stable {
            let records = self.consumer.poll(POLL).await?;
            let got = BTreeSet::from_iter(records.iter().map(|it| it.offset.0));
            let position = self.consumer.position(at).map(|(offset, _)| offset.0);
            let Some(to) = position.filter(|to| *to > from) else {
                break;
            };
            for (offset, &is_committed) in self.outcomes.range(from..to) {
                let detail = || match is_committed {
                    true => format!("a consumer of {at} skips the committed offset {offset}"),
                    false => format!("a consumer of {at} gets the uncommitted offset {offset}"),
                };
                (self.actor).judge("T6", got.contains(offset) == is_committed, detail);
            }
            from = to;
        }
        Ok(())
    }

    async fn read_when_stable(&mut self) -> Result<()> {
        let (at, actor) = (&self.at, &self.actor);
        for waited_ms in (0..).step_by(RETRY_MS as usize) {
            let bounds = (self.wire.bounds_after(at, self.wire.committed_end(at), 0)).await?;
            let (stable, end) = (bounds.last_stable, bounds.high_watermark);
            if stable == end {
                break;
            }
            actor.judge("V7", waited_ms < actor.spec.timeout_ms + OVERDUE_MS, || {
                let _about = about::record(at, stable);
                format!("{at} ends at {end}, and its last stable offset stays at {stable}")
            });
            actor.client.sleep_ms(RETRY_MS).await;
        }
        self.read().await
    }
}
