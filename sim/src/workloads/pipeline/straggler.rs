//! Writes transactions by hand, and sends requests as a slow network would deliver them: a Produce
//! together with the abort, and requests of one transaction in the middle of the next (KIP-890).
//!
//! Version 1 cannot tell two transactions of one epoch apart, so it gets only the first kind.

use checker::{Step, Type};
use client::{Result, TopicPartition as Place};
use futures_util::future::{FutureExt, join};
use protocol::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use tokio::sync::Notify;
use types::ErrorCode;
use world::seed::Draw;

use super::wire::{Epoch, Wire};
use super::{Actor, INPUT, send_step};
use crate::oracles::about;

const ENOUGH_ROUNDS: usize = 12;

/// Writes until a transaction commits after the last fault. Leaves the next one open.
pub(super) async fn run(actor: &mut Actor<'_>) {
    let mut straggler = Straggler {
        wire: Wire::new(actor),
        second_wire: Wire::new(actor),
        current: Epoch::default(),
        ended: Vec::new(),
        rounds: 0,
    };
    // After any error, it takes a new epoch.
    while let Err(error) = straggler.live(actor).await {
        straggler.wire = Wire::new(actor);
        actor.back_off(&error).await;
    }
}

struct Straggler<'a> {
    wire: Wire<'a>,
    second_wire: Wire<'a>,
    current: Epoch,
    /// Earlier epochs, and whether they were asked to commit.
    ended: Vec<(Epoch, bool)>,
    rounds: usize,
}

impl Straggler<'_> {
    async fn live(&mut self, actor: &mut Actor<'_>) -> Result<()> {
        self.take_over(actor).await?;
        let inputs = actor.spec.inputs();
        while self.goes_on(actor) {
            self.rounds += 1;
            let first = actor.dice.index(inputs.len());
            let places = [first, first + usize::from(actor.dice.chance(800_000))]
                .map(|it| inputs[it % inputs.len()].clone());
            // The commit would make a record visible that has slipped past the abort.
            if actor.dice.chance(700_000) {
                self.abort_in_a_race(actor, &places).await?;
                // Without that commit, no marker would end its transaction.
                if actor.spec.version_1 && actor.dice.chance(300_000) {
                    self.take_over(actor).await?;
                }
            }
            self.commit(actor, &places).await?;
            if actor.dice.coin() {
                self.note_stable_offset(actor, &places[0]).await?;
            }
            if actor.dice.chance(100_000) {
                self.take_over(actor).await?;
            }
            if actor.dice.chance(300_000) {
                actor
                    .client
                    .pause(&mut actor.dice, actor.spec.pause_ms_max)
                    .await;
            }
        }
        self.commit(actor, &inputs).await?;
        self.wire.add(&self.current, &inputs).await?;
        let value = doomed_value(actor, &inputs[0]);
        self.wire
            .produce(&mut self.current, &inputs[0], value)
            .await
            .map(drop)
    }

    fn goes_on(&self, actor: &Actor<'_>) -> bool {
        actor.goes_on(self.rounds, ENOUGH_ROUNDS)
    }

    /// Starts as a new producer. Then the old one asks for a new epoch (KIP-360).
    async fn take_over(&mut self, actor: &Actor<'_>) -> Result<()> {
        let new = self.wire.init(actor.spec.timeout_ms, None).await?;
        let old = std::mem::replace(&mut self.current, new);
        if (old.producer_id, old.number) == (self.current.producer_id, self.current.number - 1)
            && let Ok(got) = self.wire.init(actor.spec.timeout_ms, Some(&old)).await
        {
            // After the transactional id has expired, anybody gets a new producer id.
            actor.judge("T8", got.producer_id != old.producer_id, || {
                let _about = about::producer(old.producer_id);
                format!("{old:?} was fenced, and got {got:?}")
            });
        }
        Ok(())
    }

    /// Fetches while the marker of the last transaction is under way.
    async fn note_stable_offset(&mut self, actor: &mut Actor<'_>, at: &Place) -> Result<()> {
        for _ in 0..2 {
            let bounds = self.wire.bounds(at).await?;
            actor.note_bounds(at, bounds);
            actor.client.pause(&mut actor.dice, 2).await;
        }
        Ok(())
    }

    async fn commit(&mut self, actor: &mut Actor<'_>, places: &[Place]) -> Result<()> {
        let mut steps: Vec<_> = places
            .iter()
            .map(|at| send_step(at, actor.new_value()))
            .collect();
        actor.note(Type::Invoke, &steps);
        let written = self.write(actor, places, &mut steps).await;
        written.inspect_err(|_| actor.note(Type::Fail, &steps))?;
        actor.client.history.lock().journal.offer(&steps);
        let next = self.wire.end(self.current.clone(), true).await;
        actor.note(if next.is_ok() { Type::Ok } else { Type::Info }, &steps);
        let ended = self.current.clone();
        self.advance(next?, true);
        if actor.dice.chance(200_000) {
            self.wire.end(ended, true).await.inspect_err(|error| {
                actor.judge(
                    "T11",
                    error.code() != Some(ErrorCode::INVALID_TXN_STATE),
                    || format!("a commit succeeded, and its repetition got {error}"),
                );
            })?;
        }
        Ok(())
    }

    async fn write(
        &mut self,
        actor: &mut Actor<'_>,
        places: &[Place],
        steps: &mut [Step],
    ) -> Result<()> {
        self.wire.add(&self.current, places).await?;
        for (at, step) in places.iter().zip(steps) {
            if let Step::Send { value, offset, .. } = step {
                *offset = Some(self.wire.produce(&mut self.current, at, *value).await?);
            }
            if !actor.spec.version_1 && self.goes_on(actor) && actor.dice.coin() {
                self.send_late(actor).await;
            }
            if self.goes_on(actor) && actor.dice.chance(200_000) {
                self.send_late_marker(actor, at).await?;
            }
        }
        Ok(())
    }

    /// Sends the marker of the transaction before, or one of a replaced coordinator.
    async fn send_late_marker(&mut self, actor: &Actor<'_>, at: &Place) -> Result<()> {
        let Some(epoch @ 0..) = self.wire.coordinator_epoch(&self.current, at).await? else {
            return Ok(());
        };
        let (invariant, transaction_version, coordinator_epoch) = match actor.spec.version_1 {
            true => ("T13", 1, epoch - 1),
            false => ("T12", 2, epoch),
        };
        let marker = WritableTxnMarker {
            producer_id: self.current.producer_id,
            producer_epoch: self.current.number,
            transaction_result: false,
            topics: vec![WritableTxnMarkerTopic {
                name: at.topic.clone(),
                partition_indexes: vec![at.partition],
            }],
            coordinator_epoch,
            transaction_version,
            ..Default::default()
        };
        let result = self.wire.mark(at, marker.clone()).await;
        actor.judge(invariant, result.is_err(), || {
            let _about = about::partition(at);
            format!("{at} took the late {marker:?}")
        });
        Ok(())
    }

    /// The current transaction has a record, so all earlier ones are complete.
    async fn send_late(&mut self, actor: &mut Actor<'_>) {
        let Some((mut old, commit)) = self.ended.iter().nth_back(actor.dice.index(2)).cloned()
        else {
            return;
        };
        if actor.dice.coin() {
            let is_invented = actor.dice.coin();
            if is_invented {
                old.number = old.number.saturating_add(1_000);
            }
            // The checker sees it if this ends the current transaction.
            let result = self.wire.end(old.clone(), commit).await;
            actor.judge("T8", !is_invented || result.is_err(), || {
                let _about = about::producer(old.producer_id);
                format!("nobody has got {old:?}, and it ended a transaction")
            });
            return actor.client.history.exercised("late-end-txn");
        }
        let at = Place::new(INPUT, actor.dice.below(actor.spec.partitions as u64) as i32);
        let result = self.wire.produce(&mut old, &at, actor.new_value()).await;
        actor.judge("T4", result.is_err(), || {
            let _about = (about::partition(&at), about::producer(old.producer_id));
            format!("{at} took a record of {old:?} during {:?}", self.current)
        });
    }

    async fn abort_in_a_race(&mut self, actor: &mut Actor<'_>, places: &[Place; 2]) -> Result<()> {
        let (client, [first, second]) = (actor.client, places);
        self.wire.add(&self.current, places).await?;
        let values = [(); 2].map(|()| doomed_value(actor, first));
        let codes = self
            .wire
            .produce_both(&mut self.current, first, values)
            .await?;
        actor.judge(
            "P4",
            codes != [ErrorCode::NONE, ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER],
            || format!("{first} took a batch, and refused the next one as out of order"),
        );
        codes
            .iter()
            .try_for_each(|it| client::Error::check(it.0, None))?;
        // The race must not be decided by the time to connect.
        self.second_wire.bounds(second).await?;
        let delays = [3, 10].map(|ms| actor.dice.magnitude(1, ms) - 1);
        let (value, epoch) = (doomed_value(actor, second), self.current.clone());
        // Some aborts come only when the batch is overdue. Its leader can change meanwhile.
        let patience_ms = actor
            .dice
            .chance(400_000)
            .then(|| actor.dice.between(20, 200));
        let answered = Notify::new();
        let produce = async {
            client.sleep_ms(delays[0]).await;
            let sent = self.second_wire.produce(&mut self.current, second, value);
            sent.inspect(|_| answered.notify_one()).await
        };
        let abort = async {
            let delay = client.sleep_ms(patience_ms.unwrap_or(delays[1]));
            env::race(answered.notified(), delay).await;
            self.wire.end(epoch, false).await
        };
        let (produced, next) = join(produce, abort).await;
        client.history.exercised(if produced.is_ok() {
            "produce-before-abort"
        } else {
            "produce-after-abort"
        });
        self.advance(next?, false);
        produced.map(drop).or_else(|error| {
            if actor.spec.version_1 {
                Err(error)
            } else {
                Ok(())
            }
        })
    }

    fn advance(&mut self, next: Option<Epoch>, commit: bool) {
        if let Some(next) = next {
            self.ended
                .push((std::mem::replace(&mut self.current, next), commit));
        }
    }
}

/// A value that must never become visible.
fn doomed_value(actor: &Actor<'_>, at: &Place) -> u64 {
    let value = actor.new_value();
    actor.note(Type::Fail, &[send_step(at, value)]);
    value
}
