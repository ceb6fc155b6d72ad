//! The task with this node's copy of the metadata log.
//!
//! ```text
//!                    requests                     committed records
//!  handlers --> controller (if this node leads) --> log --> image --> shards and handlers
//! ```
//!
//! * `node`: what the task needs of the node that runs it
//! * `open`, `identity`, `owner`: what the node finds on its disk
//! * `missed`, `ahead`, `marks`: when it stops, because its metadata are not those of its cluster
//! * `repair`, `salvage`, `recover`: what an operator can do on a stopped node
//! * `log`, `store`, `state_file`, `committed`: the Raft replica and its files
//! * `network`, `serve`, `transfer`, `wire`: requests to and from other replicas
//! * `replay`: applies committed records to the image and publishes it to the node
//! * `snapshot`: writes snapshots, so that old segments can be deleted
//! * `controller`: decides requests. It answers when the records are committed, applied and
//!   published, so a client that created a topic can use it at once.
//!
//! None of them waits for the disk or the network. If the disk is full, appends can be rolled back. They were not
//! acknowledged. The log is opened again, and changes are refused until there is space.

mod error;
mod handle;
mod node;

mod identity;
mod open;
pub mod owner;

mod ahead;
mod marks;
pub mod missed;

mod recover;
mod repair;
mod salvage;

mod committed;
mod log;
mod state_file;
mod store;

mod network;
mod serve;
mod transfer;
pub mod voters;
pub mod wire;

mod checkpoint;
mod controller;
mod history;
mod replay;
mod room;
mod sample;
mod snapshot;

use std::collections::BTreeMap;
use std::sync::Arc;

use ::controller::{Controller, Request, Response};
use bytes::Bytes;
use env::{Clock, Either, Either3, Env, race, race3};
use flow::wait::{pause, within};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use metadata::Image;
use partition::EpochCache;
use peers::Peers;
use raft::{ElectionState, Endpoint, Input, ReplicaKey};
use rand_chacha::ChaCha8Rng;
use state_machine::Runtime;
use storage::Logs;
use storage::error::{ReadError, StorageError};
use storage::log::Log;
use storage::log::driver::{Done, RETRY_MS, next_job};
use tokio::sync::Notify;
use types::{BrokerId, ErrorCode, Mono, NextOffset, Now, TopicPartition, Uuid, knob};

use self::checkpoint::Snapshot;
use self::committed::CommittedFile;
use self::handle::{Mailbox, Message, Question, Reply};
use self::log::MetadataLog;
use self::network::{Call, Failure, Network};
use self::open::Opened;
use self::replay::Replay;
use self::snapshot::Snapshots;
use self::state_file::StateFile;
use self::transfer::Download;
use self::wire::Answered;

pub use self::error::QuorumError;
pub use self::handle::{Leader, QuorumHandle, Status};
pub use self::history::History;
pub use self::identity::Identity;
pub use self::marks::check_marks;
pub use self::node::{Publish, QuorumObserver, QuorumSettings};
pub use self::open::{Found, Repairs, has_metadata_log, has_partitions};
pub use self::recover::{QuorumRecovery, RecoveryRequest, found_quorum, recover_quorum};
pub use self::repair::{METADATA_REPAIR, repair_metadata, verify_metadata};
pub use self::sample::{QuorumCounts, QuorumSample};
pub use self::transfer::{PIECE_BYTES_MAX, read_piece};

pub const METADATA_PARTITION: TopicPartition = TopicPartition::new(Uuid::METADATA_TOPIC, 0);

/// How long a leader that stops tries to tell the other voters.
const RESIGN_MS: i64 = 200;

/// How many requests to accept before the next disk operation starts. They share one write and one
/// sync.
const QUESTIONS_PER_TURN: usize = 64;

/// The input for the task.
pub struct QuorumParts<E: Env> {
    pub peers: Peers<E>,
    /// Where this node serves the quorum, if others can reach it.
    pub endpoint: Option<Endpoint>,
    pub logs: Logs<E::Disk>,
    pub found: Found<E>,
    /// The image of an empty log.
    pub empty: Image,
    pub publisher: Arc<dyn Publish<E>>,
    pub mailbox: Mailbox,
    /// For topic ids.
    pub random: ChaCha8Rng,
    /// Notified when the disk is full.
    pub ran_out: Arc<Notify>,
}

/// A finished operation.
enum Job<E: Env> {
    /// A write or a sync of the log.
    Log(Done<E>),
    Cut(Result<Box<(Log<E::Disk>, EpochCache)>, StorageError>),
    /// The log was opened again.
    Opened(Result<Box<Opened<E>>, StorageError>),
    /// `quorum-state` was written.
    Stored(ElectionState, Result<(), StorageError>),
    /// `quorum-committed` was written, unless this is `None`.
    CommittedStored(Option<NextOffset>),
    /// Committed records for the image.
    Committed {
        generation: u64,
        batches: Result<Bytes, ReadError>,
    },
    /// Records for the controller.
    Replay {
        load: u64,
        batches: Result<Bytes, String>,
    },
    /// Records for another replica.
    Served {
        generation: u64,
        to: Reply<Answered>,
        answered: Result<Answered, ReadError>,
    },
    /// The image is published up to this offset.
    Published(NextOffset),
    /// A snapshot was written or deleted.
    Snapshot(Result<Option<Snapshot>, StorageError>),
    Called(Call, Result<Answered, Failure>),
    /// A piece of the leader's snapshot, and whether it is the last.
    Piece(Result<(Download, bool), String>),
    Downloaded(Result<Box<(Snapshot, Image)>, String>),
}

type Jobs<E> = Vec<BoxFuture<'static, Job<E>>>;

/// The metadata log and its users, except the controller.
struct Quorum<E: Env> {
    env: E,
    me: ReplicaKey,
    founders: BTreeMap<BrokerId, Vec<Endpoint>>,
    settings: Arc<metadata::BrokerConfig>,
    features: &'static [metadata::features::SupportedFeature],
    observer: Option<Arc<dyn QuorumObserver>>,
    /// When this process started, if it had no metadata log then.
    started_empty: Option<Mono>,
    /// Whether this process has known another voter.
    has_had_other_voters: bool,
    next_reminder: Mono,
    empty: Image,
    logs: Logs<E::Disk>,
    /// `None` while it is being opened again.
    log: Option<MetadataLog<E>>,
    must_reopen: bool,
    secrets: ::controller::Secrets,
    has_file: bool,
    /// Grows when records leave the end of the log. Reads from before are ignored.
    generation: u64,
    state_file: StateFile<E::Disk>,
    /// The content of the file. While `is_storing`, it is being written.
    stored: ElectionState,
    is_storing: bool,
    committed: CommittedFile,
    /// False once a replica of this process has compared its log with the others.
    may_be_old: bool,
    is_ahead_of_recovery: bool,
    network: Network<E>,
    is_downloading: bool,
    replay: Replay<E>,
    snapshots: Snapshots,
    counts: QuorumCounts,
    random: ChaCha8Rng,
    ran_out: Arc<Notify>,
    /// Operations to start at the end of this turn.
    jobs: Jobs<E>,
    /// Requests to other nodes. A stop does not wait for them.
    calls: FuturesUnordered<BoxFuture<'static, Job<E>>>,
}

pub struct QuorumTask<E: Env> {
    quorum: Quorum<E>,
    controller: Runtime<Controller, Reply<Response>>,
    mailbox: Mailbox,
    jobs: FuturesUnordered<BoxFuture<'static, Job<E>>>,
}

impl<E: Env> QuorumTask<E> {
    pub fn new(config: &QuorumSettings, parts: QuorumParts<E>) -> QuorumTask<E> {
        let (env, found) = (parts.peers.env.clone(), parts.found);
        let bootstrap = [&config.bootstrap_servers[..], &found.identity.voters].concat();
        let mut quorum = Quorum {
            me: found.identity.key,
            founders: found.founders(config, parts.endpoint.as_ref()),
            features: config.features,
            observer: config.observer.clone(),
            started_empty: found.is_empty().then(|| env.clock().mono()),
            has_had_other_voters: false,
            next_reminder: Mono(0),
            settings: parts.empty.broker_config().clone(),
            empty: parts.empty,
            secrets: config.secrets.clone(),
            has_file: config.has_file,
            state_file: StateFile::new(env.disk().clone(), parts.logs.path()),
            committed: CommittedFile::new(parts.logs.path(), found.committed),
            may_be_old: true,
            is_ahead_of_recovery: false,
            logs: parts.logs,
            log: None,
            must_reopen: false,
            generation: 0,
            stored: found.election,
            is_storing: false,
            network: Network::new(
                parts.peers,
                parts.endpoint,
                config.voters.clone(),
                bootstrap,
            ),
            is_downloading: false,
            replay: Replay::new(found.image, parts.publisher),
            snapshots: found.snapshots,
            counts: QuorumCounts::default(),
            random: parts.random,
            ran_out: parts.ran_out,
            jobs: Vec::new(),
            calls: FuturesUnordered::new(),
            env,
        };
        quorum.begin(found.opened);
        QuorumTask {
            quorum,
            controller: Runtime::new("controller".into()),
            mailbox: parts.mailbox,
            jobs: FuturesUnordered::new(),
        }
    }

    /// Runs until it is told to stop, all handles are dropped, or the disk fails.
    pub async fn run(mut self) -> Result<(), QuorumError> {
        let clock = self.quorum.env.clock().clone();
        loop {
            let now = self.quorum.now();
            replay::check_features(&self.quorum.replay.image, self.quorum.features)?;
            if self.quorum.is_ahead() {
                let Quorum { env, logs, .. } = &self.quorum;
                return Err(ahead::mark(env.disk(), logs.path()).await);
            }
            let has_other_voters = self.quorum.voter_ids().nth(1).is_some();
            self.quorum.has_had_other_voters |= has_other_voters;
            self.quorum.tick(now.mono);
            let reminder = self.quorum.remind_silent_voters(now.mono);
            if let Some(controller) = self.controller.core_mut() {
                controller.set_voters(self.quorum.voter_ids());
            }
            self.controller.tick(now, &mut self.quorum);
            let deadline = self
                .quorum
                .start()?
                .into_iter()
                .chain(self.controller.next_tick())
                .chain(reminder)
                .min();
            self.jobs.extend(self.quorum.jobs.drain(..));
            self.publish_status();
            let sleep = async {
                match deadline {
                    Some(at) => clock.sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            let job = race(next_job(&mut self.jobs), next_job(&mut self.quorum.calls));
            let mail = race(self.mailbox.messages.recv(), self.mailbox.questions.recv());
            match race3(job, mail, sleep).await {
                Either3::First(Either::First(job) | Either::Second(job)) => self.finish(job)?,
                Either3::Second(Either::First(message)) => match message {
                    Some(Message::Raft(asked, reply)) => {
                        if self.quorum.is_missed(&asked) {
                            let Quorum { env, logs, .. } = &self.quorum;
                            return Err(missed::mark(env.disk(), logs.path()).await);
                        }
                        self.quorum.serve(asked, reply);
                    }
                    Some(Message::Describe(reply)) => drop(reply.send(self.quorum.describe())),
                    Some(Message::ChangeVoters(change, reply)) => {
                        self.quorum.change_voters(change, reply)
                    }
                    Some(Message::Sample(reply)) => drop(reply.send(self.sample())),
                    Some(Message::SnapshotDamaged) => self.quorum.snapshots.make_due(),
                    Some(Message::StepDown) => self
                        .quorum
                        .step(Input::TimerFired(raft::Timer::CheckQuorum)),
                    Some(Message::Reconfigure(settings)) => {
                        self.quorum.replay.reconfigure(settings)
                    }
                    Some(Message::Stop) | None => break,
                },
                Either3::Second(Either::Second(Some(question))) => self.ask_all(question),
                Either3::Second(Either::Second(None)) => break,
                Either3::Third(()) => {}
            }
            while let Some(Some(job)) = self.jobs.next().now_or_never() {
                self.finish(job)?;
            }
        }
        self.stop().await
    }

    fn ask_all(&mut self, first: Question) {
        let now = self.quorum.now();
        let more = std::iter::from_fn(|| self.mailbox.questions.try_recv().ok());
        for (request, reply) in std::iter::once(first)
            .chain(more)
            .take(knob!("requests to the controller in a turn": QUESTIONS_PER_TURN))
        {
            let is_full = |log: &MetadataLog<E>| log.replica.is_leader() && !log.store.has_room();
            // Sessions run out meanwhile, and most heartbeats write nothing.
            let is_heartbeat = matches!(request, Request::BrokerHeartbeat(_));
            let pressure = self.quorum.logs.placement().dirs()[0].space.pressure();
            let is_withheld = pressure == storage::Pressure::Exhausted
                && self.controller.core().is_some()
                && room::only_adds(&request);
            if is_withheld || (self.quorum.log.as_ref().is_none_or(is_full) && !is_heartbeat) {
                // The caller may have gone.
                let _ = reply.send(Err(ErrorCode::KAFKA_STORAGE_ERROR));
            } else {
                self.controller.ask(now, request, reply, &mut self.quorum);
            }
        }
    }

    fn publish_status(&self) {
        let old = self.mailbox.status.borrow();
        let is_active = self.controller.core().is_some();
        let (leader, voters) = match &self.quorum.log {
            Some(MetadataLog { replica, .. }) => {
                let id = Some(replica.leader_id()).filter(|id| *id != BrokerId::NONE);
                let leader = |id| Leader {
                    id,
                    epoch: replica.epoch(),
                    address: self.quorum.address_of(id),
                };
                (id.map(leader), replica.voters().latest())
            }
            None => (old.leader.clone(), &old.voters),
        };
        if (&leader, is_active, voters) == (&old.leader, old.is_active, &old.voters) {
            return;
        }
        if is_active && !old.is_active && !voters.is_only(self.quorum.me) {
            tracing::info!(
                event = "controller_elected",
                epoch = self.quorum.stored.leader_epoch.0,
                "this node is the active controller"
            );
        }
        let voters = voters.clone();
        let last_leader = leader.clone().or_else(|| old.last_leader.clone());
        drop(old);
        self.mailbox.status.send_replace(Status {
            leader,
            last_leader,
            is_active,
            voters,
        });
    }

    fn finish(&mut self, job: Job<E>) -> Result<(), QuorumError> {
        let (now, quorum) = (self.quorum.now(), &mut self.quorum);
        match job {
            Job::Log(done) => quorum.written(done),
            Job::Cut(Ok(cut)) => {
                if let Some(log) = &mut quorum.log {
                    log.store.opened(cut.0, cut.1);
                }
                quorum.apply_changes();
            }
            Job::Opened(Ok(opened)) => quorum.begin(*opened),
            Job::Cut(Err(error)) | Job::Opened(Err(error)) => {
                if !error.is_full() && !error.is_starved() {
                    return Err(error.into());
                }
                quorum.ran_out.notify_one();
                quorum.drop_log();
            }
            Job::Stored(state, result) => quorum.stored(state, result)?,
            Job::CommittedStored(end) => quorum.committed.finish(now.mono, end),
            Job::Committed { generation, .. } if generation != quorum.generation => {
                quorum.replay.is_reading = false
            }
            Job::Committed { batches, .. } => {
                let bytes = batches.as_ref().map_or(0, Bytes::len);
                let Some(last) = quorum.replay.finish(batches)? else {
                    return Ok(());
                };
                let unclean = std::mem::take(&mut quorum.replay.unclean_elections);
                if self.controller.core().is_some() {
                    quorum.counts.unclean_elections += unclean;
                }
                quorum.snapshots.applied(now.mono, bytes, &last);
                if quorum.env.buggify("quorum: early snapshot") {
                    quorum.snapshots.make_due();
                }
            }
            Job::Served { generation, .. } if generation != quorum.generation => {}
            Job::Served { to, answered, .. } => match answered {
                Ok(answered) => drop(to.send(Ok(answered))),
                // The image has these records, so the other replica can get a snapshot instead.
                Err(_) if self.controller.core().is_some() => quorum.snapshots.make_due(),
                Err(error @ ReadError::Faulty { .. }) => quorum.fail(error.to_string()),
                Err(_) => {}
            },
            Job::Snapshot(result) => {
                quorum.snapshots.finish(now.mono, result);
                quorum.step(Input::SnapshotMade(quorum.snapshots.newest.id));
            }
            Job::Replay { load, batches } => self.controller.replay(now, load, batches, quorum),
            Job::Published(end) => quorum.replay.published(end),
            Job::Called(call, result) => quorum.called(call, result)?,
            Job::Piece(Ok((download, is_last))) => quorum.piece_arrived(download, is_last),
            Job::Downloaded(Ok(found))
                if recover::has_left_out(&found.1, quorum.committed_end()) =>
            {
                quorum.is_ahead_of_recovery = true;
            }
            Job::Downloaded(Ok(found)) => {
                let (snapshot, image) = *found;
                let may_forget = quorum.may_be_forgotten_by(snapshot.id);
                if quorum.replay.must_restart_for(&image, may_forget) {
                    return Err(QuorumError::Recovered);
                }
                quorum.install(snapshot, image);
            }
            Job::Piece(Err(reason)) | Job::Downloaded(Err(reason)) => {
                quorum.download_failed(&reason)
            }
        }
        Ok(())
    }

    /// Resigns, waits for the disk, and closes the log.
    async fn stop(mut self) -> Result<(), QuorumError> {
        self.mailbox.messages.close();
        self.mailbox.questions.close();
        self.quorum.step(Input::Resign);
        let env = self.quorum.env.clone();
        while self.quorum.network.is_resigning()
            && let Some(job) = within(&env, RESIGN_MS, next_job(&mut self.quorum.calls)).await
        {
            self.finish(job)?;
        }
        self.finish_jobs().await?;
        self.quorum.start_last_writes();
        self.jobs.extend(self.quorum.jobs.drain(..));
        self.finish_jobs().await?;
        match self.quorum.log {
            Some(log) => Ok(log.store.close().await?),
            None => Ok(()),
        }
    }

    async fn finish_jobs(&mut self) -> Result<(), QuorumError> {
        while let Some(job) = self.jobs.next().await {
            self.finish(job)?;
        }
        Ok(())
    }
}

impl<E: Env> Quorum<E> {
    fn now(&self) -> Now {
        let clock = self.env.clock();
        Now {
            mono: clock.mono(),
            wall: clock.wall(),
        }
    }

    /// The disk was full. The log is opened again after a pause.
    fn drop_log(&mut self) {
        self.may_be_old &= (self.log.as_ref()).is_none_or(|log| log.replica.is_comparing());
        (self.log, self.must_reopen) = (None, true);
        self.generation += 1;
    }

    fn reopen(&mut self) {
        let (env, logs) = (self.env.clone(), self.logs.clone());
        let (cluster_id, snapshot) = (self.empty.cluster_id(), self.snapshots.newest.clone());
        self.jobs.push(Box::pin(async move {
            pause(&env, RETRY_MS).await;
            Job::Opened(
                open::reopen(&env, &logs, cluster_id, snapshot)
                    .await
                    .map(Box::new),
            )
        }));
    }

    /// Starts the operations that are needed. Returns when the next turn is due.
    fn start(&mut self) -> Result<Option<Mono>, QuorumError> {
        if let Some(log) = &self.log
            && let Some(reason) = &log.failure
        {
            match &log.store.driver {
                Some(driver) if driver.is_to_be_reopened() => self.drop_log(),
                Some(driver) if !driver.is_busy() => {
                    return Err(QuorumError::Failed(reason.clone()));
                }
                _ => return Ok(None),
            }
        }
        // The next replica takes `stored` for durable.
        if !self.is_storing && std::mem::take(&mut self.must_reopen) {
            self.reopen();
        }
        let Some(log) = &mut self.log else {
            return Ok(None);
        };
        let (env, jobs, replica) = (&self.env, &mut self.jobs, &log.replica);
        let mut next_snapshot = None;
        if let Some(files) = log.store.log() {
            room::keep_log_short(files, &mut self.snapshots);
            self.replay
                .start(env, files, replica.high_watermark(), self.generation, jobs);
            let image = &self.replay.image;
            if image.position().0 <= replica.high_watermark() {
                self.snapshots
                    .start(env, files, image, replica.voters(), jobs);
                next_snapshot = self.snapshots.deadline();
            }
        }
        // A cut deletes all temporary files of the directory, so it must not overlap with storing a vote.
        let may_cut = !self.is_storing;
        log.store.start(env, &self.logs, may_cut, jobs);
        let is_cut_done = log.store.driver.is_some();
        let may_store = !self.is_storing && is_cut_done;
        let next_note = match replica.voters().latest().is_only(self.me) {
            true => None,
            false => self.committed.start(env, env.clock().mono(), replica, jobs),
        };
        let deadline = [log.deadline(), next_snapshot, next_note];
        let deadline = deadline.into_iter().flatten().min();
        if let Some(state) = log.to_store.take_if(|_| may_store) {
            self.store(
                state,
                if self.env.buggify("quorum: store the vote late") {
                    100
                } else {
                    0
                },
            );
        }
        Ok(deadline)
    }

    /// The node stops, and no other write is running.
    fn start_last_writes(&mut self) {
        // Nobody carries out what the replica has asked for since it resigned.
        self.jobs.clear();
        let Some(log) = &mut self.log else { return };
        let voters = log.replica.voters();
        if !voters.latest().is_only(self.me) {
            self.committed.write(&self.env, &mut self.jobs);
        } else if let Some(files) = log.store.log()
            && self.snapshots.is_behind()
            && self.replay.image.position().0 <= log.replica.high_watermark()
        {
            // No other voter has a copy. With a snapshot, one bad block in the log costs nothing.
            self.snapshots.make_due();
            (self.snapshots).write_if_due(
                &self.env,
                files,
                &self.replay.image,
                voters,
                &mut self.jobs,
            );
        }
    }

    /// Writes `state` to `quorum-state`.
    fn store(&mut self, state: ElectionState, after_ms: i64) {
        (self.is_storing, self.stored) = (true, state);
        let (env, file) = (self.env.clone(), self.state_file.clone());
        self.jobs.push(Box::pin(async move {
            pause(&env, after_ms).await;
            Job::Stored(state, file.store(state).await)
        }));
    }

    fn stored(
        &mut self,
        state: ElectionState,
        result: Result<(), StorageError>,
    ) -> Result<(), QuorumError> {
        match result {
            Ok(()) => {
                self.is_storing = false;
                self.step(Input::ElectionPersisted(state));
            }
            Err(error) if error.is_full() || error.is_starved() => {
                self.ran_out.notify_one();
                self.store(state, RETRY_MS);
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }
}
