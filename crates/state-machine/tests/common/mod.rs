//! A simple core and a log in memory.
#![allow(clippy::unwrap_used, reason = "a test stops at the first surprise")]
#![allow(dead_code, reason = "no test file uses all of it")]

use bytes::Bytes;
use ottla_state_machine::{
    Decision, Host, KeyValue, LogRecord, Producer, Proposal, RecordError, Refused, Runtime,
    Standing, StateMachine, Ticket, Unavailable,
};
use records::control::end_transaction_batch;
use records::layout::set_base_offset;
use records::{EndTransactionMarker, TransactionResult};
use types::{LeaderEpoch, LogPosition, Mono, NextOffset, Now, Offset, ProducerEpoch, ProducerId};

pub const DAY_MS: i64 = 86_400_000;

/// A core that adds numbers.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Counter {
    pub sum: i64,
    pending: i64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Add(pub i64);

#[derive(Clone, Copy, Debug)]
pub enum Request {
    /// The answer is the sum.
    Add(i64),
    Get,
    /// The answer comes with the next `Add`.
    Watch,
    /// Adds in the transaction of producer 1, and gives the number to the host as an order.
    AddPending(i64),
}

/// Requests that wait for the next `Add`.
type Soft = Vec<Ticket>;

impl LogRecord for Add {
    fn encode(&self) -> KeyValue {
        KeyValue {
            key: None,
            value: Some(Bytes::copy_from_slice(&self.0.to_be_bytes())),
        }
    }

    fn decode(key_value: &KeyValue) -> Result<Option<Add>, RecordError> {
        let value = key_value.value.as_deref().unwrap_or_default();
        let bytes = value.try_into().map_err(|_| RecordError {
            reason: "not a number".into(),
        })?;
        Ok(Some(Add(i64::from_be_bytes(bytes))))
    }
}

impl StateMachine for Counter {
    type Request = Request;
    type Response = i64;
    type Record = Add;
    type Soft = Soft;

    fn handle(
        &self,
        soft: &mut Soft,
        _now: Now,
        ticket: Ticket,
        request: Request,
        out: &mut Decision<Add, i64>,
    ) {
        match request {
            Request::Get => out.reply(ticket, self.sum),
            Request::AddPending(number) => {
                out.record(Add(number));
                out.transaction = Some(Producer::new(1, 0));
                out.orders.push(number);
                out.reply(ticket, self.sum);
            }
            Request::Watch => soft.push(ticket),
            Request::Add(number) => {
                out.record(Add(number));
                let sum = self.sum.wrapping_add(number);
                out.reply(ticket, sum);
                for watcher in soft.drain(..) {
                    out.reply(watcher, sum);
                }
            }
        }
    }

    fn tick(&self, _soft: &mut Soft, _now: Now, _out: &mut Decision<Add, i64>) {}

    fn deadline(&self, _soft: &Soft) -> Option<Mono> {
        None
    }

    fn commit_timeout_ms(&self) -> Option<i64> {
        Some(DAY_MS)
    }

    fn activate(&self, _soft: &mut Soft, _now: Now, _out: &mut Decision<Add, i64>) {}

    fn check(&self, records: &[Add]) -> Result<(), String> {
        let mut numbers = records.iter().map(|record| record.0);
        let sum = numbers.try_fold(self.sum, i64::checked_add);
        sum.map(drop).ok_or_else(|| "the sum is too large".into())
    }

    fn replay(&mut self, record: &Add) {
        self.sum += record.0;
    }

    fn replay_pending(&mut self, _: ProducerId, record: &Add) {
        self.pending += record.0;
    }

    fn end_transaction(&mut self, _: ProducerId, committed: bool) {
        self.sum += std::mem::take(&mut self.pending) * i64::from(committed);
    }
}

/// A log with one record per batch, and the answers.
#[derive(Default)]
pub struct Log {
    pub batches: Vec<Bytes>,
    pub leads: bool,
    pub epoch: i32,
    pub committed: usize,
    pub refuses: bool,
    pub orders: Vec<i64>,
    pub reads: Vec<(u64, Offset)>,
    pub answers: Vec<(u32, Result<i64, Unavailable>)>,
}

impl Log {
    pub fn sums(&self) -> Vec<i64> {
        let mut sum = 0;
        let numbers = self.batches.iter().map(|batch| {
            let number = &batch[batch.len() - 9..batch.len() - 1];
            i64::from_be_bytes(number.try_into().unwrap())
        });
        let after = numbers.map(|number| {
            sum += number;
            sum
        });
        std::iter::once(0).chain(after).collect()
    }
}

impl Host<Counter> for Log {
    type Waiter = u32;

    fn standing(&self) -> Standing {
        Standing {
            leads: self.leads,
            position: LogPosition {
                leader_epoch: LeaderEpoch(self.epoch),
                log_end: NextOffset(self.batches.len() as i64),
            },
            high_watermark: NextOffset(self.committed as i64),
        }
    }

    fn begin(&mut self) -> (Counter, Offset) {
        (Counter::default(), Offset(0))
    }

    fn read(&mut self, load: u64, from: Offset) {
        self.reads.push((load, from));
    }

    fn append(&mut self, proposal: Proposal) -> Result<NextOffset, Refused> {
        assert_eq!(proposal.records, 1);
        if std::mem::take(&mut self.refuses) || proposal.at != self.standing().position {
            return Err(Refused);
        }
        let mut batch = proposal.batch.to_vec();
        set_base_offset(&mut batch, Offset(self.batches.len() as i64));
        self.batches.push(batch.into());
        Ok(NextOffset(self.batches.len() as i64))
    }

    fn carry_out(&mut self, order: i64) {
        self.orders.push(order);
    }

    fn answer(&mut self, waiter: u32, answer: Result<i64, Unavailable>) {
        self.answers.push((waiter, answer));
    }
}

pub struct World {
    pub log: Log,
    pub runtime: Runtime<Counter, u32>,
    pub now: Now,
    pub asked: u32,
}

impl World {
    pub fn new() -> World {
        World {
            log: Log::default(),
            runtime: Runtime::new("counter".into()),
            now: Now::default(),
            asked: 0,
        }
    }

    pub fn ask(&mut self, request: Request) -> u32 {
        self.asked += 1;
        (self.runtime).ask(self.now, request, self.asked, &mut self.log);
        self.asked
    }

    pub fn mark(&mut self, result: TransactionResult) {
        let marker = EndTransactionMarker {
            result,
            coordinator_epoch: 0,
        };
        let batch = end_transaction_batch(
            ProducerId(1),
            ProducerEpoch(0),
            marker,
            self.now.wall.into(),
        );
        let at = self.log.standing().position;
        self.log
            .append(Proposal {
                batch,
                records: 1,
                at,
            })
            .unwrap();
        self.runtime
            .marker_appended(ProducerId(1), result == TransactionResult::Commit);
    }

    pub fn follow(&mut self) {
        self.runtime.follow(self.now, &mut self.log);
    }

    pub fn elect(&mut self) {
        self.log.leads = true;
        self.log.epoch += 1;
        self.follow();
    }

    pub fn resign(&mut self) {
        self.log.leads = false;
        self.follow();
    }

    pub fn commit(&mut self) {
        self.log.committed = self.log.batches.len();
        self.follow();
    }

    pub fn later(&mut self, ms: i64) {
        self.now.mono = self.now.mono.after_ms(ms);
        self.runtime.tick(self.now, &mut self.log);
    }

    /// Completes the oldest read.
    pub fn read(&mut self, works: bool) -> bool {
        if self.log.reads.is_empty() {
            return false;
        }
        let (load, from) = self.log.reads.remove(0);
        // The log may have been truncated since the read started.
        let rest = self.log.batches.get(from.0 as usize..).unwrap_or_default();
        // Return at most two batches.
        let batches: Vec<u8> = rest.iter().take(2).flatten().copied().collect();
        let batches = works.then(|| batches.into()).ok_or("unreadable".into());
        (self.runtime).replay(self.now, load, batches, &mut self.log);
        true
    }

    pub fn answers(&mut self) -> Vec<(u32, Result<i64, Unavailable>)> {
        std::mem::take(&mut self.log.answers)
    }
}
