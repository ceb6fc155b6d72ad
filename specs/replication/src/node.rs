//! A broker's side: it keeps the log and carries out the effects of its replica, as a shard does.

use kit::parts::{Shared, agree, end, id};
use partition::{
    Acks, BatchMeta, Condition, Copying, Cut, Defect, Durability, Effect, Fence, FetchPosition,
    Fetching, Follower, Health, Input, Isolation, LeaderAnswer, LeaderOffsets, LogState, Obstacles,
    Origin, Readable, Recovered, Replica, ReplicaConfig, Report, Treatment,
};
use types::{
    ErrorCode, LeaderEpoch, Mono, NextOffset, Offset, PartitionIndex, ProducerEpoch, ProducerId,
    Sequence, TimestampMs, TopicPartition, Uuid,
};

use super::control::{Metadata, Request};
use super::{
    AGREEMENT_TRUE, ANSWERS_TRUE, BEST_LOG_LEADS, COMMITTED_STAYS, EPOCHS_GROW, FULLER_TAKES_OVER,
    METADATA_APPLIED, Message, NODES, ONLY_REPLICAS, State,
};

/// No completion outlives its replica here. The model `single` covers those that do.
const FENCE: Fence = Fence(0);

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub(super) struct Record {
    pub epoch: LeaderEpoch,
    /// Says which process wrote it, when and where. Also the token of the request.
    value: u64,
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub(super) struct Node {
    pub log: Vec<Record>,
    pub synced: usize,
    pub is_slow: bool,
    pub is_damaged: bool,
    pub had_old_disk: bool,
    condition: Condition,
    /// What this broker knows.
    pub metadata: Shared<Metadata>,
    pub replica: Replica,
}

impl Node {
    pub fn new(n: usize, metadata: &Shared<Metadata>) -> Node {
        Node {
            log: Vec::new(),
            synced: 0,
            is_slow: false,
            is_damaged: false,
            had_old_disk: false,
            condition: Condition::default(),
            metadata: metadata.clone(),
            replica: open(n, metadata, &[]),
        }
    }

    /// The records that are as safe as the topic demands.
    pub fn held(&self) -> &[Record] {
        match self.replica.config().durability {
            Durability::Synced => &self.log[..self.synced],
            Durability::Replicated => &self.log,
        }
    }

    pub fn review(&self, n: usize) -> (Condition, Option<Report>) {
        let (mut condition, faulty) = (self.condition, self.is_damaged.then_some(Offset(0)));
        let report = condition.review(&self.replica, faulty, false, self.metadata.membership(n));
        (condition, report)
    }

    pub fn waits_for_disk(&self) -> bool {
        self.held().len() < self.log.len()
    }
}

impl State {
    pub(super) fn produce(&mut self, n: usize) {
        let node = &self.nodes[n];
        let (process, at) = (node.metadata.epoch(n), node.replica.position());
        let parts = [n as i64, process, at.leader_epoch.0.into(), at.log_end.0];
        let value = parts
            .iter()
            .fold(0, |value, part| value * 100 + *part as u64);
        let input = Input::Append {
            token: value,
            batch: batch_at(self.nodes[n].log.len()),
            acks: Acks::All,
            origin: Origin::Client,
            expected: None,
        };
        self.step(n, input, Some(value));
    }

    pub(super) fn learn(&mut self, n: usize) {
        self.judge_decision();
        let metadata = self.control.metadata.clone();
        self.nodes[n].metadata = metadata.clone();
        if !metadata.partition.replicas.contains(&id(n)) {
            *self.nodes[n] = Node::new(n, &metadata);
            return self.judge_opened(n, true);
        }
        let ReplicaConfig {
            durability,
            min_insync_replicas,
            ..
        } = config(n, &metadata);
        let settings = || Input::ConfigChanged {
            durability,
            min_insync_replicas,
        };
        let replica = &self.nodes[n].replica;
        let are_first = replica.takes_settings_first(min_insync_replicas);
        if are_first {
            self.step(n, settings(), None);
        }
        self.take_role(n, &metadata);
        if !are_first {
            self.step(n, settings(), None);
        }
        if self.nodes[n].replica.is_leader() {
            // The same settings make the leader compute its high watermark again.
            let expected = (
                self.nodes[n].replica.high_watermark(),
                metadata.partition.partition_epoch,
            );
            self.step(n, settings(), None);
            let replica = &self.nodes[n].replica;
            self.broken.unless(
                (replica.high_watermark(), replica.partition_epoch()) == expected,
                METADATA_APPLIED,
            );
        }
        self.treat_damage(n);
    }

    fn take_role(&mut self, n: usize, metadata: &Metadata) {
        let node = &self.nodes[n];
        let role = metadata.assignment().role(&node.replica, &node.condition);
        let Some(role) = role.filter(|_| node.metadata.partition.replicas.contains(&id(n))) else {
            return;
        };
        let before = node.replica.partition_epoch();
        self.step(n, role.input, None);
        self.broken.unless(
            self.nodes[n].replica.partition_epoch() >= before,
            EPOCHS_GROW,
        );
    }

    /// The new process gets a role only from metadata that contains its registration.
    pub(super) fn restart(&mut self, n: usize, has_its_disk: bool) {
        self.control.register(n, has_its_disk);
        self.judge_decision();
        let node = &mut *self.nodes[n];
        node.metadata = self.control.metadata.clone();
        let kept = if has_its_disk { node.synced } else { 0 };
        self.reopen(n, kept, !has_its_disk);
        self.learn(n);
    }

    pub(super) fn restart_with_old_disk(&mut self, n: usize) {
        let node = &mut *self.nodes[n];
        (node.synced, node.had_old_disk) = (1, true);
        self.restart(n, true);
    }

    fn reopen(&mut self, n: usize, kept: usize, is_loss: bool) {
        let node = &mut *self.nodes[n];
        node.log.truncate(kept);
        node.synced = kept;
        node.is_damaged &= kept > 0;
        node.condition = Condition::default();
        node.replica = open(n, &node.metadata, &node.log);
        let metadata = node.metadata.clone();
        self.judge_opened(n, is_loss);
        self.take_role(n, &metadata);
    }

    pub(super) fn judge_opened(&mut self, n: usize, is_loss: bool) {
        let replica = &self.nodes[n].replica;
        (self.refinement).judge(&mut self.broken, |it| it.opened(replica, &mut |_| is_loss));
    }

    pub(super) fn judge_decision(&mut self) {
        let control = &self.control;
        self.refinement.judge(&mut self.broken, |it| {
            it.decided(&control.metadata.partition, &mut |_| control.was_unclean)
        });
    }

    pub(super) fn damage(&mut self, n: usize) {
        self.control.lost_copies += 1;
        self.nodes[n].is_damaged = true;
        self.treat_damage(n);
    }

    fn treat_damage(&mut self, n: usize) {
        let (condition, report) = self.nodes[n].review(n);
        self.nodes[n].condition = condition;
        if let Some(report) = report.filter(|it| it.health != Health::Sound) {
            self.control.post(Request::Report(id(n), report));
        }
        if condition.trial().is_some() {
            self.reopen(n, 0, true);
        }
    }

    pub(super) fn fail_to_write(&mut self, n: usize) {
        let membership = self.nodes[n].metadata.membership(n);
        if let Some(report) = Defect::Unusable.report(membership, None) {
            let is_synced = self.nodes[n].replica.config().durability == Durability::Synced;
            self.control.lost_copies += usize::from(!is_synced);
            self.control.post(Request::Report(id(n), report));
        }
    }

    /// The report of `n` arrives after those of the others.
    pub(super) fn report(&mut self, n: usize) {
        let order = (1..=NODES).map(|step| (n + step) % NODES);
        let reports = order.filter_map(|n| Some((id(n), self.nodes[n].review(n).1?)));
        let reports: Vec<_> = reports.collect();
        let last_known = self.control.metadata.partition.last_known_elr.clone();
        self.control.hear(&reports);
        if self.control.was_unclean {
            let metadata = &self.control.metadata;
            let is_complete = |n: usize| self.nodes[n].log.starts_with(&self.committed);
            let mut last_known = last_known.iter().map(|id| id.0 as usize);
            let is_avoidable = last_known.any(|n| is_complete(n) && !metadata.is_fenced(n));
            let is_avoided = is_complete(metadata.partition.leader.0 as usize);
            self.broken
                .unless(is_avoided || !is_avoidable, BEST_LOG_LEADS);
        }
    }

    pub(super) fn fetch_of(&self, n: usize) -> Option<Message> {
        let node = &self.nodes[n];
        let ask = Fetching::default().ask(&node.replica, &node.condition, Obstacles::default());
        Some(Message::Fetch {
            from: n,
            at: ask?.at,
            to: usize::try_from(node.metadata.partition.leader.0).ok()?,
            broker_epoch: node.metadata.epoch(n),
        })
    }

    /// Returns the answer. An error changes nothing at the follower, so it is not sent.
    pub(super) fn deliver(&mut self, message: Message) -> Option<Message> {
        match message {
            Message::Fetch {
                from,
                to,
                broker_epoch,
                at,
            } => return self.answer(to, from, broker_epoch, at),
            // The process that it was for has ended.
            Message::Answer {
                to, broker_epoch, ..
            }
            | Message::Metadata {
                to, broker_epoch, ..
            } if broker_epoch != self.nodes[to].metadata.epoch(to) => {}
            Message::Answer {
                to,
                asked,
                answer,
                high_watermark,
                record,
                ..
            } => self.copy(to, asked, answer, high_watermark, record),
            Message::Metadata { to, metadata, .. } => self.take_role(to, &metadata),
        }
        None
    }

    /// An answer has at most one record, so that a follower can stop at any offset.
    fn answer(
        &mut self,
        n: usize,
        from: usize,
        broker_epoch: i64,
        at: FetchPosition,
    ) -> Option<Message> {
        let known = &self.nodes[n].metadata;
        let is_active = known.epoch(from) == broker_epoch && !known.is_fenced(from);
        let follower = Follower {
            id: id(from),
            broker_epoch,
            is_active,
        };
        self.step(n, Input::FollowerFetched { follower, at }, None);
        let Node { replica, log, .. } = &*self.nodes[n];
        let offset = at.log_end.position();
        let readable = replica.readable(
            Isolation::LogEnd,
            Some(at.leader_epoch),
            at.last_epoch,
            offset,
        );
        let (answer, record) = match readable.ok()? {
            Readable::Diverging(end) => (LeaderAnswer::Diverging(end), None),
            Readable::UpTo(_) => {
                let follower = &self.nodes[from];
                let is_late = !follower
                    .replica
                    .fetch_position()
                    .is_some_and(|it| it.reads_like(&at));
                self.broken
                    .unless(is_late || log.starts_with(&follower.log), AGREEMENT_TRUE);
                let offsets = LeaderOffsets {
                    log_start: Offset(0),
                    high_watermark: replica.high_watermark(),
                };
                (
                    LeaderAnswer::Agreed(offsets),
                    log.get(offset.0 as usize).copied(),
                )
            }
        };
        Some(Message::Answer {
            to: from,
            broker_epoch,
            asked: at,
            answer,
            high_watermark: replica.high_watermark(),
            record,
        })
    }

    fn copy(
        &mut self,
        n: usize,
        asked: FetchPosition,
        answer: LeaderAnswer,
        high_watermark: NextOffset,
        record: Option<Record>,
    ) {
        let node = &mut *self.nodes[n];
        let now = || node.metadata.membership(n);
        if node.condition.treat(asked, answer, high_watermark, now) != Treatment::Apply {
            return;
        }
        self.step(n, Input::LeaderAnswered { asked, answer }, None);
        if let Some((mut copying, record)) = Copying::of(asked, answer, end(0)).zip(record) {
            let (offset, batch) = (asked.log_end.position(), batch_at(asked.log_end.0 as usize));
            let input = copying.offer(&self.nodes[n].replica, record.epoch, offset, batch);
            self.step(n, input, Some(record.value));
        }
    }

    pub(super) fn sync(&mut self, n: usize) {
        let node = &mut *self.nodes[n];
        if !node.is_slow {
            node.synced = node.log.len();
            let upto = end(node.synced);
            self.step(n, Input::Synced { fence: FENCE, upto }, None);
        }
    }

    /// `value` belongs to the batch of the input.
    pub(super) fn step(&mut self, n: usize, input: Input, value: Option<u64>) {
        let mut effects = Vec::new();
        let replica = &mut self.nodes[n].replica;
        replica.step(Mono(0), input.clone(), &mut effects);
        replica.check_all();
        self.refinement.judge(&mut self.broken, |it| {
            it.stepped(replica, &input, &effects, &mut |_| false)
        });
        for effect in effects {
            self.carry_out(n, effect, value);
        }
    }

    fn carry_out(&mut self, n: usize, effect: Effect, value: Option<u64>) {
        let log = &mut self.nodes[n].log;
        match effect {
            Effect::Append {
                base_offset,
                leader_epoch: epoch,
                ..
            } => {
                assert_eq!(base_offset.end_before(), end(log.len()));
                log.push(Record {
                    epoch,
                    value: value.expect("the input has a batch"),
                });
                self.step(
                    n,
                    Input::Written {
                        fence: FENCE,
                        upto: base_offset.next(),
                    },
                    None,
                );
            }
            Effect::Sync { .. } => self.sync(n),
            Effect::HighWatermarkMoved { high_watermark, .. } => {
                let visible = &log[..high_watermark.0 as usize];
                let agrees = agree(visible, &self.committed);
                self.committed
                    .extend(visible.iter().skip(self.committed.len()));
                self.has_forked |= !agrees && self.nodes.iter().any(|it| it.had_old_disk);
                self.broken
                    .unless(agrees || self.has_forked, COMMITTED_STAYS);
            }
            Effect::Appended { token, result } => {
                let is_it = |record: &Record| record.value == token;
                let is_true = match result {
                    Ok(at) => self
                        .committed
                        .get(at.base_offset.0 as usize)
                        .is_some_and(is_it),
                    Err(
                        ErrorCode::REQUEST_TIMED_OUT | ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND,
                    ) => true,
                    Err(_) => !log.iter().any(is_it),
                };
                self.broken.unless(is_true || self.has_forked, ANSWERS_TRUE);
            }
            Effect::ChangeIsr(change) => {
                let replicas = &self.nodes[n].metadata.partition.replicas;
                self.broken.unless(
                    change.joining.is_none_or(|(id, _)| replicas.contains(&id)),
                    ONLY_REPLICAS,
                );
                self.control.send(n, change);
            }
            Effect::Cut(Cut::Truncate { to }) => {
                let node = &self.nodes[n];
                let leader = &self.nodes[node.metadata.partition.leader.0 as usize];
                let holds = !self.is_fuller(&node.log, &leader.log);
                self.broken.unless(holds, FULLER_TAKES_OVER);
                self.reopen(n, to.0 as usize, false);
            }
            other => panic!("no disk fails and no log start moves in this model: {other:?}"),
        }
    }
}

/// One idempotent producer writes all records.
fn batch_at(offset: usize) -> BatchMeta {
    BatchMeta {
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(0),
        base_sequence: Sequence(offset as i32),
        ..BatchMeta::plain(1, TimestampMs(0))
    }
}

fn config(n: usize, metadata: &Metadata) -> ReplicaConfig {
    ReplicaConfig {
        me: id(n),
        partition: TopicPartition {
            topic_id: Uuid::ZERO,
            partition: PartitionIndex(0),
        },
        durability: match metadata.rules.durability {
            metadata::Durability::Synced => Durability::Synced,
            metadata::Durability::Replicated => Durability::Replicated,
        },
        min_insync_replicas: metadata.rules.min_insync_replicas as i32,
    }
}

fn open(n: usize, metadata: &Metadata, records: &[Record]) -> Replica {
    let mut log = LogState::default();
    for (offset, record) in records.iter().enumerate() {
        log.apply(
            Mono(0),
            record.epoch,
            Offset(offset as i64),
            &batch_at(offset),
        );
    }
    let log_end = end(records.len());
    let recovered = Recovered {
        fence: FENCE,
        log_start: Offset(0),
        log_end,
        durable_end: log_end,
        high_watermark: None,
        log,
    };
    Replica::new(config(n, metadata), recovered)
}
