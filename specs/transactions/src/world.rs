//! Carries messages between the cores, as the broker does, and checks the invariants.

use std::collections::BTreeMap;

use kit::parts::{Broken, Shared, Spent};
use partition::{Admission, Effect, Gate, Replica};
use state_machine::{Decision, LogRecord, StateMachine, Ticket};
use txn::{
    AddPartitions, EndTransaction, InitProducer, LAST_EPOCH, MarkersWritten, Partitions, Producer,
    Record, Request, Response, Soft, State, Transaction, TransactionConfig, TransactionCoordinator,
    VerifyPartitions,
};
use types::{ErrorCode, Mono, Now, ProducerEpoch, ProducerId, Sequence, TimestampMs};

use super::client::{Client, Step};
use super::{ASKED, ATOMIC, ENDS, EPOCH, Event, FENCED, KNOWN, SEPARATE, SERVED, Transactions};
use crate::batches;

const ID: &str = "id";
const TOPIC: &str = "t";
/// All requests arrive at time 0, so the time of a timer tells its kind.
const TIMEOUT_MS: i32 = 60_000;
const CONFIG: TransactionConfig = TransactionConfig {
    timeout_ms_max: TIMEOUT_MS,
    id_expiration_ms: i64::MAX,
    expiration_check_ms: i64::MAX,
    wait_ms_max: 100,
    first_epoch: ProducerEpoch(0),
};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Message {
    Request(Client),
    Verify(usize, Producer),
    Verified(usize, Producer, Result<(), ErrorCode>),
    /// Each delivery writes one marker. The last one reports to the coordinator.
    Order(Order),
    /// Nobody waits for this one.
    Marker(usize, Marker),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Order {
    marker: Marker,
    load: u64,
    pub missing: Vec<usize>,
    results: Vec<(usize, ErrorCode)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Marker {
    producer: Producer,
    committed: bool,
    is_bumped: bool,
    coordinator_epoch: i32,
}

#[derive(Clone, Debug, PartialEq, Hash)]
struct Coordinator {
    core: TransactionCoordinator,
    soft: Soft,
    epoch: i32,
    load: u64,
    /// The messages that it has not answered yet, and whether the answer will arrive.
    waiting: BTreeMap<Ticket, (Message, bool)>,
}

#[derive(Clone, Debug, PartialEq, Hash)]
struct Partition {
    replica: Replica,
    gate: Gate<(Client, bool)>,
    /// The transaction whose records have no marker yet.
    open: Option<(ProducerId, u8)>,
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub(crate) struct World {
    clients: Vec<Client>,
    coordinator: Shared<Coordinator>,
    partitions: [Shared<Partition>; 2],
    pub network: Vec<Message>,
    /// By the number of the transaction.
    wants_commit: [bool; 8],
    outcomes: [Option<bool>; 8],
    may_fail: bool,
    pub spent: Spent,
    pub broken: Broken,
}

impl World {
    pub fn new(model: &Transactions) -> World {
        let producer = Producer::new(0, model.first_epoch);
        let mut client = Client {
            step: Step::Init,
            producer,
            sequence: Sequence(0),
            transaction: 0,
            transactions_end: model.transactions,
            bumps: model.version >= 2,
        };
        client.begin();
        let mut replica = instant::open(0, &[]);
        instant::lead(&mut replica, 0, 1);
        let partition = Shared::new(Partition {
            replica,
            gate: Gate::default(),
            open: None,
        });
        let mut world = World {
            clients: vec![client],
            coordinator: Shared::new(Coordinator {
                core: TransactionCoordinator::new(CONFIG, 0),
                soft: Soft::default(),
                epoch: 0,
                load: 0,
                waiting: BTreeMap::new(),
            }),
            partitions: [partition.clone(), partition],
            network: vec![Message::Request(client)],
            wants_commit: [false; 8],
            outcomes: [None; 8],
            may_fail: false,
            spent: Spent::default(),
            broken: Broken::default(),
        };
        world.load(Transaction {
            producer,
            previous_id: None,
            next_id: None,
            is_bumped: false,
            timeout_ms: TIMEOUT_MS,
            state: State::Empty,
            partitions: Partitions::new(),
            started: TimestampMs(0),
            updated: TimestampMs(0),
        });
        world
    }

    fn stored(&self) -> &Transaction {
        self.coordinator
            .core
            .transactions()
            .values()
            .next()
            .expect("the id does not expire")
    }

    /// Starts a coordinator on a compacted log. Those who waited for the last one ask again.
    fn load(&mut self, stored: Transaction) {
        let bytes = Record {
            transactional_id: ID.into(),
            value: Some(stored),
        }
        .encode();
        let it = &mut *self.coordinator;
        it.load += 1;
        (it.core, it.soft) = (
            TransactionCoordinator::new(CONFIG, it.load),
            Soft::default(),
        );
        it.core.replay(
            &Record::decode(&bytes)
                .ok()
                .flatten()
                .expect("it was just encoded"),
        );
        self.network
            .extend(std::mem::take(&mut it.waiting).into_values().map(|it| it.0));
        self.decide(|core, soft, out| core.activate(soft, Now::default(), out));
    }

    /// Returns whether the event is possible now.
    pub fn happen(&mut self, event: Event) -> bool {
        let first = self.clients[0];
        self.may_fail |= matches!(event, Event::Timeout | Event::Successor);
        match event {
            Event::Timeout => return self.tick(true),
            Event::GiveUp if matches!(first.step, Step::Produce(_)) => {
                self.answer(first, Err(ErrorCode::REQUEST_TIMED_OUT))
            }
            Event::Successor => {
                let transaction = first.transactions_end;
                let next = Client {
                    step: Step::Init,
                    producer: Producer::NONE,
                    sequence: Sequence(0),
                    transaction,
                    transactions_end: transaction + 1,
                    ..first
                };
                self.clients.push(next);
                self.network.push(Message::Request(next));
            }
            Event::FailOver | Event::Reload => {
                self.coordinator.epoch += i32::from(event == Event::FailOver);
                self.load(self.stored().clone());
            }
            _ => return false,
        }
        true
    }

    fn timer(&self, is_timeout: bool) -> Option<Mono> {
        let timeout = Mono(0).after_ms(TIMEOUT_MS.into());
        let at = self.coordinator.core.deadline(&self.coordinator.soft);
        at.filter(|at| {
            if is_timeout {
                *at == timeout
            } else {
                *at < timeout
            }
        })
    }

    pub fn tick(&mut self, is_timeout: bool) -> bool {
        let Some(mono) = self.timer(is_timeout) else {
            return false;
        };
        self.decide(|core, soft, out| {
            core.tick(
                soft,
                Now {
                    mono,
                    ..Now::default()
                },
                out,
            )
        });
        true
    }

    pub fn deliver(&mut self, message: Message, event: Option<Event>) {
        if !matches!(event, Some(Event::Duplicate | Event::LoseAnswer)) {
            let at = self
                .network
                .binary_search(&message)
                .expect("it is under way");
            self.network.remove(at);
        }
        let is_heard = event != Some(Event::LoseAnswer);
        let request = match message.clone() {
            Message::Request(
                client @ Client {
                    step: Step::Produce(at),
                    ..
                },
            ) => return self.produce(at, client, is_heard),
            Message::Request(client) => self.request_of(client),
            Message::Verify(at, producer) if self.clients[0].bumps => add(at, producer).into(),
            Message::Verify(at, producer) => VerifyPartitions(add(at, producer)).into(),
            Message::Verified(at, producer, answer) => return self.verified(at, producer, answer),
            Message::Marker(at, marker) => {
                self.write_marker(at, marker, false);
                return;
            }
            Message::Order(order) if !order.missing.is_empty() => {
                return self.carry_out(order, event);
            }
            Message::Order(Order { load, results, .. }) => {
                let results = results
                    .iter()
                    .map(|(at, error)| ((TOPIC.into(), *at as i32), *error))
                    .collect();
                MarkersWritten {
                    transactional_id: ID.into(),
                    load,
                    results,
                }
                .into()
            }
        };
        let waiting = &mut self.coordinator.waiting;
        let ticket = Ticket(waiting.keys().last().map_or(0, |it| it.0 + 1));
        waiting.insert(ticket, (message, is_heard));
        self.decide(|core, soft, out| core.handle(soft, Now::default(), ticket, request, out));
    }

    fn request_of(
        &self,
        Client {
            step,
            producer,
            bumps,
            ..
        }: Client,
    ) -> Request {
        let (transactional_id, unused_id) =
            (ID.into(), ProducerId(self.stored().producer.id.0 + 1));
        match step {
            Step::Init => InitProducer {
                transactional_id,
                timeout_ms: TIMEOUT_MS,
                current: (producer != Producer::NONE).then_some(producer),
                unused_id,
            }
            .into(),
            Step::Add(at) => add(at, producer).into(),
            _ => EndTransaction {
                transactional_id,
                producer,
                committed: step == Step::Commit,
                bumps,
                unused_id: (producer.epoch == LAST_EPOCH).then_some(unused_id),
            }
            .into(),
        }
    }

    fn decide(
        &mut self,
        decide: impl FnOnce(&TransactionCoordinator, &mut Soft, &mut Decision<Record, Response>),
    ) {
        let (it, mut out) = (&mut *self.coordinator, Decision::default());
        decide(&it.core, &mut it.soft, &mut out);
        it.core
            .check(&out.records)
            .expect("the transitions are legal");
        out.records.iter().for_each(|record| it.core.replay(record));
        for order in out.orders {
            if let Response::Markers(txn::Markers {
                producer,
                committed,
                is_bumped,
                load,
                partitions,
                ..
            }) = order
            {
                self.network.push(Message::Order(Order {
                    marker: Marker {
                        producer,
                        committed,
                        is_bumped,
                        coordinator_epoch: it.epoch,
                    },
                    load,
                    missing: partitions.iter().rev().map(|it| it.1 as usize).collect(),
                    results: Vec::new(),
                }));
            }
        }
        for (ticket, response) in out.replies {
            let asked = self
                .coordinator
                .waiting
                .remove(&ticket)
                .expect("it is answered once");
            let answer = match response {
                Response::InitProducer(answer) | Response::EndTransaction(answer) => answer,
                Response::AddPartitions(Err(error)) | Response::VerifyPartitions(Err(error)) => {
                    Err(error)
                }
                Response::VerifyPartitions(Ok(outside)) if !outside.is_empty() => {
                    Err(ErrorCode::TRANSACTION_ABORTABLE)
                }
                _ => Ok(Producer::NONE),
            };
            match asked {
                (Message::Request(client), true) => self.answer(client, answer),
                (Message::Verify(at, producer), _) => {
                    self.network
                        .push(Message::Verified(at, producer, answer.map(drop)))
                }
                _ => {}
            }
        }
    }

    /// A producer that has moved on ignores the answer.
    fn answer(&mut self, asked: Client, answer: Result<Producer, ErrorCode>) {
        let Some(client) = self.clients.iter_mut().find(|it| **it == asked) else {
            return;
        };
        if answer == Err(ErrorCode::CONCURRENT_TRANSACTIONS) {
            return self.network.push(Message::Request(asked));
        }
        client.answered(answer);
        let is_served = matches!(answer, Ok(_) | Err(ErrorCode::REQUEST_TIMED_OUT));
        self.broken.unless(is_served || self.may_fail, SERVED);
        self.broken
            .unless(client.producer.epoch <= LAST_EPOCH, EPOCH);
        self.wants_commit[usize::from(asked.transaction)] |= client.step == Step::Commit;
        if client.step != Step::Done {
            self.network.push(Message::Request(*client));
        }
        if answer.is_ok() && matches!(asked.step, Step::Commit | Step::Abort) {
            self.ended(asked.transaction, asked.step == Step::Commit);
        }
    }

    fn ended(&mut self, transaction: u8, committed: bool) {
        let at = usize::from(transaction);
        self.broken
            .unless(!committed || self.wants_commit[at], ASKED);
        self.broken.unless(
            *self.outcomes[at].get_or_insert(committed) == committed,
            ATOMIC,
        );
    }

    fn produce(&mut self, at: usize, client: Client, is_heard: bool) {
        let (it, Producer { id, epoch }) = (&mut *self.partitions[at], client.producer);
        match it
            .gate
            .admit(&it.replica, id, epoch, true, (client, is_heard))
        {
            Admission::Pass(write) => self.write(at, &[write], Ok(())),
            Admission::Refuse(write, error) => self.write(at, &[write], Err(error)),
            Admission::Verify => self.network.push(Message::Verify(at, client.producer)),
            Admission::Wait => {}
        }
    }

    fn verified(&mut self, at: usize, producer: Producer, answer: Result<(), ErrorCode>) {
        let it = &mut *self.partitions[at];
        let (writes, verdict) = it
            .gate
            .verified(&it.replica, producer.id, producer.epoch, answer);
        self.write(at, &writes, verdict);
    }

    fn write(&mut self, at: usize, writes: &[(Client, bool)], admitted: Result<(), ErrorCode>) {
        for (client, is_heard) in writes {
            let it = &mut *self.partitions[at];
            let is_new =
                admitted.and_then(|()| it.append(batches::data(client.producer, client.sequence)));
            if is_new == Ok(true) {
                let before = it.open.replace((client.producer.id, client.transaction));
                self.broken.unless(before.is_none(), SEPARATE);
            }
            if *is_heard {
                self.answer(*client, is_new.map(|_| Producer::NONE));
            }
        }
    }

    fn carry_out(&mut self, mut order: Order, event: Option<Event>) {
        let at = order.missing.remove(0);
        match event {
            Some(Event::LateMarker) => self.network.push(Message::Marker(at, order.marker)),
            _ => order.results.push((
                at,
                self.write_marker(at, order.marker, event == Some(Event::Elect)),
            )),
        }
        // Any other refusal would meet each repetition, too.
        let is_final = |(_, error): &(usize, ErrorCode)| {
            matches!(
                *error,
                ErrorCode::NONE
                    | ErrorCode::INVALID_PRODUCER_EPOCH
                    | ErrorCode::TRANSACTION_COORDINATOR_FENCED
            )
        };
        self.broken.unless(order.results.iter().all(is_final), ENDS);
        self.network.push(Message::Order(order));
    }

    fn write_marker(&mut self, at: usize, marker: Marker, is_elsewhere: bool) -> ErrorCode {
        let (it, Producer { id, epoch }) = (&mut *self.partitions[at], marker.producer);
        let gate = if is_elsewhere {
            &mut Gate::default()
        } else {
            &mut it.gate
        };
        let result = gate
            .admit_marker(&it.replica, id, epoch, marker.is_bumped)
            .and_then(|()| {
                it.append(batches::marker(
                    marker.producer,
                    marker.committed,
                    marker.coordinator_epoch,
                ))
            });
        if is_elsewhere {
            let epoch = it.replica.leader_epoch().0 + 2;
            instant::lead(&mut it.replica, epoch, 1);
        }
        if let Some((_, transaction)) = it.open.take_if(|open| result.is_ok() && open.0 == id) {
            self.ended(transaction, marker.committed);
        }
        result.err().unwrap_or(ErrorCode::NONE)
    }

    pub fn check(&mut self) {
        let stored = self.stored();
        let is_known = (0..).zip(&self.partitions).all(|(at, it)| {
            it.open.is_none_or(|(id, _)| {
                id == stored.producer.id && stored.partitions.iter().any(|it| it.1 == at)
            })
        });
        let is_ordered =
            |it: &Message| matches!(it, Message::Order(it) if it.load == self.coordinator.load);
        let ends = match stored.state {
            State::Ongoing => self.timer(true).is_some(),
            state => {
                state.is_idle()
                    || self.timer(false).is_some()
                    || self.network.iter().any(is_ordered)
            }
        };
        self.broken.unless(is_known, KNOWN);
        self.broken.unless(ends, ENDS);
        self.broken.unless(self.fences(), FENCED);
    }

    fn fences(&self) -> bool {
        let (first, Producer { id, epoch }) = (self.clients[0], self.stored().producer);
        let invented = Client {
            step: Step::Commit,
            producer: Producer::new(id.0, epoch.0.saturating_add(1)),
            ..first
        };
        let is_replaced = self
            .clients
            .get(1)
            .is_some_and(|it| it.producer != Producer::NONE);
        let zombie = is_replaced.then_some(Client {
            step: Step::Init,
            ..first
        });
        !zombie
            .into_iter()
            .chain([invented])
            .any(|it| self.would_serve(it))
    }

    fn would_serve(&self, client: Client) -> bool {
        let (it, mut out) = (&self.coordinator, Decision::default());
        it.core.handle(
            &mut it.soft.clone(),
            Now::default(),
            Ticket(0),
            self.request_of(client),
            &mut out,
        );
        matches!(
            out.replies[..],
            [(
                _,
                Response::InitProducer(Ok(_)) | Response::EndTransaction(Ok(_))
            )]
        )
    }

    pub fn has_ended(&self) -> bool {
        self.network.is_empty()
            && self.stored().state.is_idle()
            && self.clients.iter().all(|it| it.step == Step::Done)
    }
}

impl Partition {
    /// Returns false for a duplicate.
    fn append(&mut self, batch: partition::BatchMeta) -> Result<bool, ErrorCode> {
        match instant::append(&mut self.replica, batch).pop() {
            Some(Effect::Appended { result, .. }) => result.map(|it| !it.duplicate),
            other => panic!("an append ends with its answer, not with {other:?}"),
        }
    }
}

fn add(at: usize, producer: Producer) -> AddPartitions {
    AddPartitions {
        transactional_id: ID.into(),
        producer,
        partitions: [(TOPIC.into(), at as i32)].into(),
        // This decides only how long it waits, and the model fires timers at any time.
        is_from_broker: false,
    }
}
