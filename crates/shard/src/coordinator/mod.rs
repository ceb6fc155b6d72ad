//! Group, transaction and share coordinators: replayed cores that store their records in a topic.
//!
//! A new coordinator needs a core, an implementation of [`Coordinates`], and a line in
//! [`on_topic`]. `state_machine::Runtime` runs all of them.

pub(crate) mod backlog;
mod holdings;
pub(crate) mod questions;

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use env::{Clock, Entropy, Env};
use flow::wait::rare_pause;
use group::GroupCoordinator;
use partition::{Fence, Replica};
use share::coordinator::ShareCoordinator;
use state_machine::{
    Footprint, Host, Proposal, Refused, Runtime, Standing, StateMachine, Step, Unavailable,
};
use storage::error::ReadError;
use tokio::sync::oneshot;
use txn::TransactionCoordinator;
use types::{ErrorCode, NextOffset, Offset, ProducerId, TopicPartition, sometimes};

use self::holdings::Holdings;
use super::partition::Partition;
use super::{DeleteRecords, ShardConfig};
use crate::errands::Errand;
use crate::ledger::{Client, Kind, Ledger};
use crate::partition::recovery::Tally;
use crate::task::timers::{Alarm, Timer};
use crate::task::work::{Job, Work};
use crate::{MarkerOrder, ReplicaObserver, Writer};

/// How much to read at once during a replay. The shard does nothing else while it replays them.
const REPLAY_BYTES: usize = 128 * 1024;

/// How often a load that waits for memory tries again.
const LOAD_PAUSE_MS: i64 = 20;

/// A coordinator core.
pub(crate) trait Coordinates:
    StateMachine<Request: Send, Response: Send, Record: Send, Soft: Send>
    + Footprint
    + Send
    + Sized
    + 'static
{
    /// The topic for its records.
    const TOPIC: &'static str;
    const KIND: Kind;

    /// A core without any state.
    fn new<E: Env>(env: &E, config: &ShardConfig, partition: TopicPartition) -> Self;

    /// The number of groups, for the summary of a start.
    fn count(&self) -> usize {
        0
    }

    /// Gives the core the newest metadata, before each step.
    fn refresh(&mut self, _replica: &Replica, _config: &ShardConfig) {}

    /// Tells the core how much jumps of the wall clock lengthen its expiry, before each tick.
    fn doubt_clock(&mut self, _lead_ms: impl FnOnce(i64) -> i64) {}

    /// Whether this request only stores something. A disk without room refuses it before the core decides,
    /// because a refused append would load the core again.
    fn only_stores(request: &Self::Request) -> bool;

    /// See [`Host::carry_out`].
    fn carry_out<E: Env>(_order: Self::Response, _: &mut Partition<E>, _: &mut Work<E>) {}

    /// See [`Host::observe`].
    fn show(_step: Step<'_, Self>, _: &Replica, _: &dyn ReplicaObserver) {}
}

impl Coordinates for GroupCoordinator {
    const TOPIC: &'static str = metadata::names::OFFSETS_TOPIC;
    const KIND: Kind = Kind::Groups;

    fn new<E: Env>(env: &E, config: &ShardConfig, partition: TopicPartition) -> GroupCoordinator {
        // Each load needs other member ids.
        let load = env.clock().mono().0 ^ (partition.partition.0 as u64).reverse_bits();
        let random = env.entropy().stream("member-ids", load);
        GroupCoordinator::new((*config.group).clone(), config.replication.image(), random)
    }

    fn refresh(&mut self, _: &Replica, config: &ShardConfig) {
        self.observe(config.replication.image());
    }

    fn doubt_clock(&mut self, lead_ms: impl FnOnce(i64) -> i64) {
        self.set_clock_lead(lead_ms(self.surroundings().0.offsets_retention_ms));
    }

    fn only_stores(request: &group::Request) -> bool {
        use group::Request::{CopyOffsets, OffsetCommit, TxnOffsetCommit};
        matches!(
            request,
            OffsetCommit(_) | TxnOffsetCommit(_) | CopyOffsets(_)
        )
    }

    fn count(&self) -> usize {
        self.groups().len()
    }

    fn show(step: Step<'_, Self>, replica: &Replica, observer: &dyn ReplicaObserver) {
        observer.groups_stepped(replica, step);
    }

    fn carry_out<E: Env>(order: group::Response, partition: &mut Partition<E>, work: &mut Work<E>) {
        if let group::Response::StateWork(order) = order {
            (work.node.config.errands).add(Errand::ShareState(partition.state.id, order));
        }
    }
}

impl Coordinates for TransactionCoordinator {
    const TOPIC: &'static str = metadata::names::TRANSACTIONS_TOPIC;
    const KIND: Kind = Kind::Transactions;

    fn new<E: Env>(env: &E, config: &ShardConfig, _: TopicPartition) -> TransactionCoordinator {
        let mut settings = config.transactions;
        if env.buggify("epochs of a producer run out") {
            settings.first_epoch.0 = txn::LAST_EPOCH.0 - 2;
        }
        TransactionCoordinator::new(settings, config.errands.next_load())
    }

    fn refresh(&mut self, _: &Replica, config: &ShardConfig) {
        let image = config.replication.image();
        self.trim(image.broker_config().client_state_trim_before);
    }

    fn doubt_clock(&mut self, lead_ms: impl FnOnce(i64) -> i64) {
        self.set_clock_lead(lead_ms(self.config().id_expiration_ms));
    }

    fn only_stores(request: &txn::Request) -> bool {
        use txn::Request::{AddPartitions, EndTransaction, InitProducer};
        matches!(
            request,
            InitProducer(_) | AddPartitions(_) | EndTransaction(_)
        )
    }

    fn show(step: Step<'_, Self>, replica: &Replica, observer: &dyn ReplicaObserver) {
        observer.transactions_stepped(replica, step);
    }

    fn carry_out<E: Env>(order: txn::Response, partition: &mut Partition<E>, work: &mut Work<E>) {
        let replica = &partition.state.replica;
        if let txn::Response::Markers(markers) = order {
            work.node.config.errands.add(Errand::Markers(MarkerOrder {
                coordinator: replica.partition(),
                coordinator_epoch: replica.leader_epoch(),
                markers,
            }));
        }
    }
}

impl Coordinates for ShareCoordinator {
    const TOPIC: &'static str = metadata::names::SHARE_STATE_TOPIC;
    const KIND: Kind = Kind::Shares;

    fn new<E: Env>(_: &E, config: &ShardConfig, _: TopicPartition) -> ShareCoordinator {
        ShareCoordinator::new(config.replication.image())
    }

    fn only_stores(request: &Self::Request) -> bool {
        use share::coordinator::Request::{Initialize, Write};
        matches!(request, Initialize(_) | Write(_))
    }

    fn refresh(&mut self, replica: &Replica, config: &ShardConfig) {
        self.observe(config.replication.image(), replica.log_end());
    }

    fn carry_out<E: Env>(order: Self::Response, partition: &mut Partition<E>, work: &mut Work<E>) {
        if let share::coordinator::Response::Prune(before) = order {
            sometimes!(Uncommon: "the share coordinator deletes old records");
            // Nobody waits for the result. If it fails, the next pruning deletes these records.
            let order = DeleteRecords {
                partition: partition.state.id,
                before,
                timeout_ms: 0,
                reply: oneshot::channel().0,
            };
            partition.delete_records(work, order);
        }
    }
}

/// The coordinator for a partition of this topic, if the topic has one.
pub(crate) fn on_topic<E: Env>(
    topic: &str,
    partition: TopicPartition,
    life: Fence,
    ledger: &Arc<Ledger>,
) -> Option<Box<dyn Coordinator<E>>> {
    match topic {
        <GroupCoordinator as Coordinates>::TOPIC => Some(Box::new(
            Hosted::<GroupCoordinator>::new(partition, life, ledger),
        )),
        <TransactionCoordinator as Coordinates>::TOPIC => {
            Some(Box::new(Hosted::<TransactionCoordinator>::new(
                partition, life, ledger,
            )))
        }
        <ShareCoordinator as Coordinates>::TOPIC => Some(Box::new(
            Hosted::<ShareCoordinator>::new(partition, life, ledger),
        )),
        _ => None,
    }
}

/// A coordinator on its partition, with any core.
pub(crate) trait Coordinator<E: Env>: Send {
    fn step(&mut self, partition: &mut Partition<E>, work: &mut Work<E>, event: Event);
    fn is_loading(&self) -> bool;
    /// Whether requests should wait, because it replays its log.
    fn is_worth_waiting_for(&self) -> bool;
}

/// An event for a coordinator.
pub(crate) enum Event {
    /// The leader or the high watermark of the partition has changed.
    Partition,
    /// Its timer has fired.
    Timer,
    /// A read of its log has ended.
    Read(ReadLog),
    Asked(Box<dyn Question>),
    /// A marker was appended to its log.
    Marker {
        producer_id: ProducerId,
        committed: bool,
    },
}

/// Batches of a coordinator's log.
pub(crate) struct ReadLog {
    /// The fence of the coordinator. An earlier coordinator may have used the same load numbers.
    life: Fence,
    load: u64,
    batches: Result<bytes::Bytes, ReadError>,
}

/// A request to a coordinator with any core.
pub trait Question: Any + Send {
    fn refuse(self: Box<Self>, error: ErrorCode);
    fn take_writer(&mut self) -> Option<Box<Writer>>;
}

type Reply<M> = oneshot::Sender<Result<<M as StateMachine>::Response, ErrorCode>>;

pub struct Asked<M: StateMachine> {
    pub request: M::Request,
    /// Set if the records of the request belong to a transaction.
    pub writer: Option<Box<Writer>>,
    /// Who holds the state that the request creates. Requests of nodes have none, and are never refused for lack of room.
    pub client: Option<Client>,
    /// It is dropped with the request, when the coordinator has decided or refused.
    pub unread: Option<oneshot::Sender<()>>,
    pub reply: Reply<M>,
}

impl<M: Coordinates> Question for Asked<M> {
    fn take_writer(&mut self) -> Option<Box<Writer>> {
        self.writer.take()
    }

    fn refuse(self: Box<Self>, error: ErrorCode) {
        // The caller may have gone.
        let _ = self.reply.send(Err(error));
    }
}

struct Hosted<M: Coordinates> {
    life: Fence,
    runtime: Runtime<M, Reply<M>>,
    alarm: Alarm,
    /// Whether it is already counted in the summary of the start.
    is_counted: bool,
    holdings: Holdings,
    /// The load and the offset of a read that has not begun.
    next_read: Option<(u64, Offset)>,
}

impl<M: Coordinates> Hosted<M> {
    fn new(partition: TopicPartition, life: Fence, ledger: &Arc<Ledger>) -> Hosted<M> {
        let name = format!("{}-{}", M::TOPIC, partition.partition.0);
        Hosted {
            life,
            runtime: Runtime::new(name),
            alarm: Alarm::default(),
            is_counted: false,
            holdings: Holdings::new(ledger, M::KIND),
            next_read: None,
        }
    }

    /// Tells the ledger whether the core loads, and starts the next read if there is memory for it.
    fn load_on<E: Env>(&mut self, partition: &mut Partition<E>, work: &mut Work<E>) {
        let (loading, holdings) = (self.runtime.loading_core(), &mut self.holdings);
        let is_active = self.runtime.core().is_some();
        if !is_active {
            holdings.reset(loading.map_or(0, M::stored_bytes));
        }
        let replicas = partition.state.registration.replicas.len();
        (holdings.seat).lead(usize::from(is_active || loading.is_some()) * replicas);
        let Some(core) = loading else {
            self.next_read = None;
            return holdings.seat.end_load();
        };
        let may_load = |_: &mut _| holdings.seat.may_load(core.stored_bytes());
        if let Some((load, from)) = self.next_read.take_if(may_load) {
            read(partition, work, self.life, load, from);
        }
    }
}

impl<E: Env, M: Coordinates> Coordinator<E> for Hosted<M> {
    fn step(&mut self, partition: &mut Partition<E>, work: &mut Work<E>, event: Event) {
        let now = work.node.now();
        let (runtime, life) = (&mut self.runtime, self.life);
        // A new trim is due at once. If the runtime saw that as it wakes, it would take it for a timer that is late.
        let refreshes_last = runtime.is_loading() || matches!(event, Event::Partition);
        if !refreshes_last && let Some(core) = runtime.core_mut() {
            core.refresh(&partition.state.replica, &work.node.config);
        }
        let mut host = OnPartition {
            partition,
            work,
            holdings: &mut self.holdings,
            next_read: &mut self.next_read,
            client: None,
        };
        let bytes = host.holdings.bytes();
        match event {
            Event::Partition => runtime.follow(now, &mut host),
            Event::Marker {
                producer_id,
                committed,
            } => {
                let keys = runtime.core().map(|it| it.keys_in_transaction(producer_id));
                runtime.marker_appended(producer_id, committed);
                if let Some((core, soft)) = runtime.state() {
                    let keys = keys.iter().flatten().map(|it| &**it);
                    host.holdings.measure((core, soft), keys, None);
                    host.observe(Step::Marked(core, producer_id));
                }
            }
            Event::Timer => {
                self.alarm.rang(now.mono);
                if let Some(core) = runtime.core_mut() {
                    core.doubt_clock(|limit_ms| host.work.node.clock_lead_ms(limit_ms));
                }
                runtime.tick(now, &mut host);
            }
            Event::Read(read) if read.life != life => {}
            Event::Read(ReadLog { load, batches, .. }) => match batches {
                // The segment was compacted meanwhile.
                Err(ReadError::Replaced | ReadError::Gone) => {
                    runtime.read_again(now, load, &mut host)
                }
                batches => {
                    if let Err(error) = &batches {
                        host.partition.read_failed(host.work, life, error);
                    }
                    let batches = batches.map_err(|error| error.to_string());
                    runtime.replay(now, load, batches, &mut host);
                }
            },
            Event::Asked(question) => {
                let question: Box<dyn Any> = question;
                // The topic determines the type of the requests, so others do not arrive here.
                if let Ok(asked) = question.downcast::<Asked<M>>() {
                    let over_budget = || {
                        let (state, client) = runtime.state().zip(asked.client.as_ref())?;
                        host.holdings
                            .admit(now.mono, state, &asked.request, client)
                            .err()
                    };
                    let state = &host.partition.state;
                    if state.would_use_reserve(None)
                        && M::only_stores(&asked.request)
                        && state.replica.is_leader()
                    {
                        state.leave_isr_for_disk();
                        asked.refuse(ErrorCode::COORDINATOR_NOT_AVAILABLE);
                    } else if let Some(error) = over_budget() {
                        asked.refuse(error);
                    } else {
                        host.client = asked.client;
                        runtime.ask(now, asked.request, asked.reply, &mut host);
                    }
                }
            }
        }
        self.load_on(partition, work);
        if self.holdings.bytes() > bytes || self.next_read.is_some() {
            work.node.config.ledger.watch(now.mono);
        }
        let runtime = &mut self.runtime;
        // A trim can also have begun during a load, and the next step may be far away.
        if refreshes_last && let Some(core) = runtime.core_mut() {
            core.refresh(&partition.state.replica, &work.node.config);
        }
        if let Some(core) = runtime.core()
            && !std::mem::replace(&mut self.is_counted, true)
        {
            work.tally += Tally::of_coordinator(core.count());
        }
        let timer = Timer::Coordinator(partition.state.id);
        let next_try = self.next_read.map(|_| now.mono.after_ms(LOAD_PAUSE_MS));
        work.timers
            .set(&mut self.alarm, runtime.next_tick().or(next_try), timer);
        work.slice.spend(
            match work.node.env.buggify("a step of a coordinator takes long") {
                true => Duration::MAX,
                false => work.node.env.clock().mono().since(now.mono),
            },
        );
    }

    fn is_loading(&self) -> bool {
        self.runtime.is_loading()
    }

    fn is_worth_waiting_for(&self) -> bool {
        // Brokers ask the others for many clients in one request. All of those would wait.
        M::TOPIC == metadata::names::OFFSETS_TOPIC && self.runtime.is_loading()
    }
}

/// Connects a coordinator to its partition.
struct OnPartition<'a, E: Env> {
    partition: &'a mut Partition<E>,
    work: &'a mut Work<E>,
    holdings: &'a mut Holdings,
    next_read: &'a mut Option<(u64, Offset)>,
    /// The sender of the request that is being decided.
    client: Option<Client>,
}

impl<E: Env, M: Coordinates> Host<M> for OnPartition<'_, E> {
    type Waiter = Reply<M>;

    fn standing(&self) -> Standing {
        let replica = &self.partition.state.replica;
        Standing {
            // Below min ISR nothing commits, and each refused append would load the core again.
            leads: replica.is_leader()
                && replica.has_min_isr()
                && !self.partition.state.may_have_successor(),
            position: replica.position(),
            high_watermark: replica.high_watermark(),
        }
    }

    fn is_replicated(&self) -> bool {
        self.partition.state.registration.replicas.len() > 1
    }

    fn begin(&mut self) -> (M, Offset) {
        assert!(
            self.partition.state.replica.has_min_isr(),
            "a coordinator loads only if its writes can commit"
        );
        self.holdings.reset(0);
        let core = M::new(
            &self.work.node.env,
            &self.work.node.config,
            self.partition.state.id,
        );
        (core, self.partition.state.replica.log_start())
    }

    fn read(&mut self, load: u64, from: Offset) {
        *self.next_read = Some((load, from));
    }

    fn decided(&mut self, core: &M, soft: &M::Soft, records: &[M::Record]) {
        (self.holdings).decided((core, soft), records, self.client.as_ref());
    }

    fn append(&mut self, proposal: Proposal) -> Result<NextOffset, Refused> {
        // Asked twice, because the core rests after each refusal.
        if (0..2).all(|_| {
            self.work
                .node
                .env
                .buggify("coordinator's append is refused")
        }) {
            return Err(Refused);
        }
        self.partition.propose(self.work, proposal)
    }

    fn carry_out(&mut self, order: M::Response) {
        M::carry_out(order, self.partition, self.work);
    }

    fn observe(&self, step: Step<'_, M>) {
        if let Some(observer) = self.work.node.config.observer.as_deref().filter(|_| E::SIM) {
            M::show(step, &self.partition.state.replica, observer);
        }
    }

    fn answer(&mut self, waiter: Reply<M>, answer: Result<M::Response, Unavailable>) {
        let answer = answer.map_err(|why| match why {
            Unavailable::Loading => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
            Unavailable::Failed => ErrorCode::COORDINATOR_NOT_AVAILABLE,
            Unavailable::NotLeader
                if self.partition.state.registration.leader == self.work.node.config.me =>
            {
                ErrorCode::COORDINATOR_NOT_AVAILABLE
            }
            Unavailable::NotLeader => ErrorCode::NOT_COORDINATOR,
        });
        // The caller may have gone.
        let _ = waiter.send(answer);
    }
}

/// Starts to read a part of a coordinator's log.
fn read<E: Env>(
    partition: &mut Partition<E>,
    work: &mut Work<E>,
    life: Fence,
    load: u64,
    from: Offset,
) {
    let id = partition.state.id;
    let end = partition.state.replica.log_end();
    let env = work.node.env.clone();
    let bytes = if env.buggify("coordinator replays one batch") {
        1
    } else {
        REPLAY_BYTES
    };
    let plan = (partition.state.driver.log)
        .reads()
        .read(from, end, bytes, true);
    work.recovering += 1;
    work.jobs.push(Box::pin(async move {
        rare_pause(&env, "coordinator loads slowly", 50).await;
        let read = match plan {
            Ok(plan) => plan.run().await,
            Err(error) => Err(error),
        };
        let batches = read.map(|read| protocol::Records::from_chunks(read.chunks).into_bytes());
        let read = ReadLog {
            life,
            load,
            batches,
        };
        Job::Replay(id, read)
    }));
}
