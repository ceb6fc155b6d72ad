//! A decision about one transactional id, and the steps that end a transaction.
//!
//! A request that arrives while markers are being written waits for them. Kafka refuses it, and the
//! client sleeps. Here the end of one transaction and the start of the next are one decision, and
//! need one sync.

use protocol::Str;
use state_machine::Producer;
use types::{ErrorCode, ProducerId, sometimes};

use crate::coordinator::With;
use crate::record::Record;
use crate::requests::{Change, Markers, Response};
use crate::soft::{Ending, Timer};
use crate::transaction::{State, Transaction};

/// The most requests that wait for the markers of one transaction.
const WAITING_MAX: usize = 256;
/// Producers wait long, because some handle a refusal badly. kafkajs does not repeat AddOffsetsToTxn,
/// and librdkafka fails if it aborts before it has repeated AddPartitionsToTxn.
const PRODUCER_WAIT_MS: i64 = 3_000;

pub(crate) struct Draft<'a> {
    pub with: With<'a>,
    pub id: Str,
}

impl<'a> Draft<'a> {
    pub fn new(with: With<'a>, id: &Str) -> Draft<'a> {
        let known = with.core.transactions().get_key_value(id);
        let id = known.map_or_else(|| id.detached(), |(id, _)| id.clone());
        Draft { with, id }
    }

    /// The state after the records of this draft.
    pub fn current(&self) -> Result<&Transaction, ErrorCode> {
        let txn = match self.with.out.records.last() {
            Some(last) if last.transactional_id == self.id => last.value.as_ref(),
            _ => self.with.core.transactions().get(&self.id),
        };
        txn.ok_or(ErrorCode::INVALID_PRODUCER_ID_MAPPING)
    }

    pub fn write(&mut self, mut txn: Transaction) {
        txn.updated = self.with.now.wall.into();
        // Several additions need only their last record.
        self.with.out.records.pop_if(|last| {
            last.transactional_id == self.id
                && last.value.as_ref().is_some_and(|it| it.state == txn.state)
        });
        self.with.out.record(Record {
            transactional_id: self.id.clone(),
            value: Some(txn),
        });
    }

    /// The answer needs a commit. A coordinator that is cut off knows only older transactions: it
    /// would confirm the end of a later one as a retry, or fence its producer.
    pub fn prove(&mut self) {
        // No producer has this id.
        self.with.out.proof = Some(Record {
            transactional_id: Str::new(),
            value: None,
        });
    }

    pub fn set_timer(&mut self, timer: Timer, ms: i64) {
        let at = self.with.now.mono.after_ms(ms);
        self.with.soft.timers.set(timer, &self.id, at);
    }

    /// Decides on a request now, or when the prepared transaction is complete.
    pub fn submit(&mut self, change: Change) {
        let is_repeated = self.current().is_ok_and(|it| change.repeats_end(it.state));
        match self.with.soft.ending.get_mut(&self.id) {
            None => change.apply(self),
            Some(ending) if ending.waiting.len() >= WAITING_MAX => change.refuse(self.with.out),
            Some(ending) => {
                let timer = change.timer();
                let ms = match timer {
                    Timer::Brokers => self.with.core.config.wait_ms_max,
                    _ => PRODUCER_WAIT_MS,
                };
                sometimes!(Uncommon: "an EndTxn is repeated while its markers are written"
                    if is_repeated);
                sometimes!(Common: "a request waits for the markers of a transaction");
                // Behind a request that opens the next transaction, it would end that one.
                let at = if is_repeated { 0 } else { ending.waiting.len() };
                ending.waiting.insert(at, change);
                self.set_timer(timer, ms);
            }
        }
    }

    pub fn refuse_waiting(&mut self, timer: Timer) {
        if let Some(ending) = self.with.soft.ending.get_mut(&self.id) {
            for change in ending.waiting.extract_if(.., |it| it.timer() == timer) {
                sometimes!(Uncommon: "a request has waited too long for markers");
                change.refuse(self.with.out);
            }
        }
    }

    /// Aborts the ongoing transaction against the will of its producer.
    pub fn fence(&mut self) {
        sometimes!(Common: "an open transaction is aborted and its producer fenced");
        let mut txn = self.current().expect("it is ongoing").clone();
        txn.state = State::PrepareAbort;
        txn.bump();
        txn.is_bumped = true;
        self.prepare(txn);
    }

    pub fn prepare(&mut self, txn: Transaction) {
        self.with.soft.timers.cancel(Timer::Timeout, &self.id);
        self.write(txn.clone());
        self.begin_markers(txn);
    }

    pub fn begin_markers(&mut self, txn: Transaction) {
        if txn.partitions.is_empty() {
            sometimes!(Uncommon: "a transaction without partitions ends");
            return self.complete();
        }
        let ending = Ending {
            missing: txn.partitions,
            ..Ending::default()
        };
        self.with.soft.ending.insert(self.id.clone(), ending);
        self.order_markers();
    }

    pub fn order_markers(&mut self) {
        let txn = self.current().expect("it is prepared");
        let markers = Markers {
            transactional_id: self.id.clone(),
            load: self.with.core.load,
            producer: txn.producer,
            committed: txn.state == State::PrepareCommit,
            is_bumped: txn.is_bumped,
            decided_at: txn.updated,
            partitions: self.with.soft.ending[&self.id].missing.clone(),
        };
        self.with.out.orders.push(Response::Markers(markers));
    }

    /// All markers are committed.
    pub fn complete(&mut self) {
        let mut txn = self.current().expect("it is prepared").clone();
        txn.state = match txn.state {
            State::PrepareCommit => State::CompleteCommit,
            _ => State::CompleteAbort,
        };
        txn.partitions.clear();
        if let Some(id) = txn.next_id.take() {
            sometimes!(Uncommon: "a transaction ends with a new producer id");
            txn.change_id(id);
        }
        self.write(txn);
        self.with.soft.timers.cancel(Timer::Brokers, &self.id);
        self.with.soft.timers.cancel(Timer::Producers, &self.id);
        let ending = self.with.soft.ending.remove(&self.id).unwrap_or_default();
        for change in ending.waiting {
            self.submit(change);
        }
    }

    /// The id and epoch for a producer that has missed the last bump.
    pub fn catch_up(&mut self, unused_id: Option<ProducerId>) -> Result<Producer, ErrorCode> {
        let mut txn = self.current()?.clone();
        if txn.is_exhausted() {
            sometimes!(Rare: "a retry finds the epochs of its producer used up");
            // A timeout has used the last epoch.
            txn.change_id(unused_id.ok_or(ErrorCode::INVALID_REQUEST)?);
            self.write(txn.clone());
        }
        Ok(txn.producer)
    }
}
