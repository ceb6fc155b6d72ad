//! The coordinator as a replayed core: its state, its start and its timers.

use std::collections::BTreeMap;

use protocol::Str;
use state_machine::{Decision, StateMachine, Ticket};
use types::{Mono, Now, ProducerEpoch, TimestampMs, knob, sometimes};

use crate::draft::Draft;
use crate::footprint::bytes_of;
use crate::record::Record;
use crate::requests::{Request, Response};
use crate::soft::{Soft, Timer};
use crate::transaction::{State, Transaction};

/// How long an answer waits for its commit. Then the client looks for the coordinator again.
const COMMIT_TIMEOUT_MS: i64 = 5_000;
/// A new coordinator leaves an open transaction at least so long, or its whole timeout if that is
/// shorter. Its producer may have had nobody to commit with.
const GRACE_MS: i64 = 10_000;
/// No grace lasts longer after the timeout, however often the coordinator moves.
const OVERDUE_MS_MAX: i64 = 60_000;
/// The ids that one tick checks for expiry. Flink uses a new id for each checkpoint.
const EXAMINED_MAX: usize = 1_000;

pub(crate) type Out = Decision<Record, Response>;
pub(crate) type With<'a> = state_machine::With<'a, TransactionCoordinator>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TransactionConfig {
    pub timeout_ms_max: i32,
    pub id_expiration_ms: i64,
    pub expiration_check_ms: i64,
    /// How long a broker's request waits for the markers of the transaction before it.
    pub wait_ms_max: i64,
    /// The epoch of a new transactional id: 0, except in tests of the last epochs.
    pub first_epoch: ProducerEpoch,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TransactionCoordinator {
    pub(crate) config: TransactionConfig,
    pub(crate) load: u64,
    transactions: BTreeMap<Str, Transaction>,
    clock_lead_ms: i64,
    /// The memory of `transactions`.
    pub(crate) stored_bytes: usize,
    /// Idle ids that were last used before this time are deleted.
    trim_before: Option<TimestampMs>,
}

impl TransactionCoordinator {
    /// `load` must differ from that of each earlier coordinator whose markers are still under way.
    #[must_use]
    pub fn new(config: TransactionConfig, load: u64) -> TransactionCoordinator {
        TransactionCoordinator {
            config,
            load,
            transactions: BTreeMap::new(),
            clock_lead_ms: 0,
            stored_bytes: 0,
            trim_before: None,
        }
    }

    /// Sets `ottla.client.state.trim.before`. A new time starts a search for expired ids.
    pub fn trim(&mut self, before: Option<TimestampMs>) {
        self.trim_before = before;
    }

    /// Ids expire so much later than the wall clock says, because it has jumped ahead.
    pub fn set_clock_lead(&mut self, ms: i64) {
        self.clock_lead_ms = ms;
    }

    #[must_use]
    pub fn config(&self) -> &TransactionConfig {
        &self.config
    }

    #[must_use]
    pub fn transactions(&self) -> &BTreeMap<Str, Transaction> {
        &self.transactions
    }

    /// Goes on with the search for expired ids. The next tick has the next part.
    fn expire_ids(&self, soft: &mut Soft, now: Now, out: &mut Out) {
        let from = soft.expire_from.take().unwrap_or_default();
        let mut rest = self.transactions.range(from..);
        for (id, txn) in rest
            .by_ref()
            .take(knob!("transactional ids examined in a tick": EXAMINED_MAX))
        {
            let idle_ms =
                (now.wall.0.saturating_sub(self.clock_lead_ms)).saturating_sub(txn.updated.0);
            let is_trimmed = self.trim_before.is_some_and(|it| txn.updated < it);
            if txn.state.is_idle() && (idle_ms >= self.config.id_expiration_ms || is_trimmed) {
                sometimes!(Rare: "a transactional id expires");
                out.record(Record {
                    transactional_id: id.clone(),
                    value: None,
                });
            }
        }
        soft.expire_from = rest.next().map(|(id, _)| id.clone());
        soft.expire_at = match soft.expire_from {
            // With the old time, the next part would go before all timers that became due since.
            Some(_) => now.mono,
            None => now.mono.after_ms(self.config.expiration_check_ms),
        };
    }

    fn draft<'a>(&'a self, id: &Str, soft: &'a mut Soft, now: Now, out: &'a mut Out) -> Draft<'a> {
        Draft::new(
            With {
                core: self,
                soft,
                now,
                out,
            },
            id,
        )
    }
}

/// When a new coordinator aborts an open transaction.
fn inherited_deadline(txn: &Transaction, now: Now) -> Mono {
    // The clock of the last leader may have been ahead.
    let used_ms = now.wall.0.saturating_sub(txn.started.0).max(0);
    let timeout_ms = i64::from(txn.timeout_ms);
    let left_ms = timeout_ms.saturating_sub(used_ms);
    let grace_ms = GRACE_MS.min(timeout_ms).min(left_ms + OVERDUE_MS_MAX);
    now.mono.after_ms(left_ms.max(grace_ms))
}

impl StateMachine for TransactionCoordinator {
    type Request = Request;
    type Response = Response;
    type Record = Record;
    type Soft = Soft;

    /// Each record is a valid state, so the log may end after any of them.
    const BATCH_RECORDS_MAX: usize = 16;

    fn handle(&self, soft: &mut Soft, now: Now, ticket: Ticket, request: Request, out: &mut Out) {
        request.decide(
            With {
                core: self,
                soft,
                now,
                out,
            },
            ticket,
        );
    }

    fn tick(&self, soft: &mut Soft, now: Now, out: &mut Out) {
        // An id with a timeout has no other timer, and the other timers write nothing. So no
        // draft misses the records of another.
        while let Some((timer, id)) = soft.timers.pop_due(now.mono) {
            let mut draft = self.draft(&id, soft, now, out);
            match timer {
                Timer::Timeout => {
                    sometimes!(Common: "a transaction times out");
                    tracing::info!(
                        event = "transaction_timed_out",
                        transactional_id = &*id,
                        "a transaction is aborted: it has taken longer than its transaction.timeout.ms"
                    );
                    draft.fence();
                }
                Timer::Markers => draft.order_markers(),
                Timer::Brokers | Timer::Producers => draft.refuse_waiting(timer),
            }
        }
        if std::mem::replace(&mut soft.trim_before, self.trim_before) != self.trim_before {
            (soft.expire_at, soft.expire_from) = (now.mono, None);
        }
        if soft.expire_at <= now.mono {
            self.expire_ids(soft, now, out);
        }
    }

    fn deadline(&self, soft: &Soft) -> Option<Mono> {
        let expiry = match soft.trim_before == self.trim_before {
            true => soft.expire_at,
            false => Mono(0),
        };
        let expiry = (!self.transactions.is_empty()).then_some(expiry);
        soft.timers.next().into_iter().chain(expiry).min()
    }

    fn commit_timeout_ms(&self) -> Option<i64> {
        Some(COMMIT_TIMEOUT_MS)
    }

    fn activate(&self, soft: &mut Soft, now: Now, out: &mut Out) {
        soft.expire_at = now.mono.after_ms(self.config.expiration_check_ms);
        for (id, txn) in &self.transactions {
            if txn.state == State::Ongoing {
                sometimes!(Common: "a new coordinator finds an open transaction");
                soft.timers
                    .set(Timer::Timeout, id, inherited_deadline(txn, now));
            } else if txn.state.is_prepared() {
                sometimes!(Common: "a new coordinator finds a prepared commit"
                    if txn.state == State::PrepareCommit);
                sometimes!(Uncommon: "a new coordinator finds a prepared abort"
                    if txn.state == State::PrepareAbort);
                self.draft(id, soft, now, out).begin_markers(txn.clone());
            }
        }
    }

    fn check(&self, records: &[Record]) -> Result<(), String> {
        let mut states = BTreeMap::new();
        for Record {
            transactional_id: id,
            value,
        } in records
        {
            let state_of = |txn: Option<&Transaction>| txn.map_or(State::Empty, |it| it.state);
            let next = state_of(value.as_ref());
            let last = states
                .insert(id, next)
                .unwrap_or_else(|| state_of(self.transactions.get(id)));
            if !last.may_become(next) {
                return Err(format!(
                    "the transaction {id} goes from {last:?} to {next:?}"
                ));
            }
        }
        Ok(())
    }

    fn replay(&mut self, record: &Record) {
        let id = &record.transactional_id;
        let old = match &record.value {
            Some(txn) => self.transactions.insert(id.clone(), txn.clone()),
            None => self.transactions.remove(id),
        };
        self.stored_bytes += bytes_of(id, record.value.as_ref());
        self.stored_bytes -= bytes_of(id, old.as_ref());
    }
}
