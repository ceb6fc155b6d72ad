//! The shipped group coordinator with its log. It has the group `g`, which reads the topic `t`.

use std::collections::BTreeMap;
use std::fmt::{self, Debug};
use std::hash::{Hash, Hasher};
use std::sync::{Arc, LazyLock};

use group::{GroupConfig, GroupCoordinator, Record, Request, Response, Soft};
use metadata::Image;
use protocol::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::{MetadataRecord, OffsetCommitRequest, PartitionRecord, Str, TopicRecord};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;
use state_machine::{Decision, KeyValue, Kind, LogRecord, StateMachine, Ticket};
use types::{BrokerId, Mono, Now, ProducerId, Uuid, Wall};

pub(super) static GROUP: Str = Str::from_static("g");
pub(super) static TOPIC: Str = Str::from_static("t");
pub(super) const TOPIC_ID: Uuid = Uuid([7; 16]);
pub(super) const PARTITIONS: i32 = 2;
pub(super) const SESSION_MS: i32 = 6_000;
pub(super) const RETENTION_MS: i64 = 1_000_000;

static IMAGE: LazyLock<Arc<Image>> = LazyLock::new(|| {
    let settings = [
        ("session.timeout.ms", SESSION_MS),
        ("assignment.interval.ms", 0),
    ];
    let settings =
        settings.map(|(key, value)| (format!("group.consumer.{key}"), value.to_string()));
    let mut image = Image::new(Uuid::ZERO).on_node(BrokerId(0), BTreeMap::from(settings));
    let topic = MetadataRecord::TopicRecord(TopicRecord {
        name: TOPIC.clone(),
        topic_id: TOPIC_ID,
    });
    let partitions = (0..PARTITIONS).map(|partition_id| {
        MetadataRecord::PartitionRecord(PartitionRecord {
            partition_id,
            topic_id: TOPIC_ID,
            replicas: vec![0],
            isr: vec![0],
            leader: 0,
            leader_epoch: 0,
            partition_epoch: 0,
            ..Default::default()
        })
    });
    for record in [topic].into_iter().chain(partitions) {
        image.apply(&record).expect("the record is valid");
    }
    Arc::new(image)
});

/// As compaction leaves it. The records of open transactions have their producer.
type Log = Vec<(Option<ProducerId>, KeyValue)>;

#[derive(Clone)]
pub(super) struct Coordinator {
    core: GroupCoordinator,
    soft: Soft,
    log: Log,
    /// What the followers have, while they lag. All answers wait meanwhile.
    committed: Option<Log>,
    now_ms: i64,
    loads: u64,
    pub answers: Vec<(Ticket, Response)>,
}

impl Coordinator {
    pub fn new() -> Coordinator {
        let mut new = Coordinator {
            core: empty_core(0),
            soft: Soft::default(),
            log: Vec::new(),
            committed: None,
            now_ms: 0,
            loads: 0,
            answers: Vec::new(),
        };
        new.fail_over();
        new
    }

    pub fn lag(&mut self) {
        self.committed.get_or_insert_with(|| self.log.clone());
    }

    pub fn catch_up(&mut self) {
        self.committed = None;
    }

    pub fn lags(&self) -> bool {
        self.committed.is_some()
    }

    /// Another node loads the committed log. Returns false if the same log gives it another state.
    pub fn fail_over(&mut self) -> bool {
        let is_cut = self.lags();
        if let Some(committed) = self.committed.take() {
            self.log = committed;
            self.answers.clear();
        }
        self.loads += 1;
        let old = std::mem::replace(&mut self.core, empty_core(self.loads));
        for (producer, record) in &self.log {
            let record = Record::decode(record)
                .ok()
                .flatten()
                .expect("the core wrote it");
            replay(&mut self.core, *producer, &record);
        }
        self.soft = Soft::default();
        self.step(GroupCoordinator::activate);
        is_cut || self.core == old
    }

    pub fn ask(&mut self, ticket: Ticket, request: Request) {
        self.step(|core, soft, now, out| core.handle(soft, now, ticket, request, out));
        self.advance(0);
    }

    /// What a request would be answered. It has no effect.
    pub fn probe<R: Kind<Response> + Into<Request>>(&self, request: R) -> R::Answer {
        let mut out = Decision::default();
        self.core.handle(
            &mut self.soft.clone(),
            self.now(),
            Ticket(0),
            request.into(),
            &mut out,
        );
        out.replies
            .pop()
            .and_then(|(_, it)| R::unwrap(it))
            .expect("it is answered at once")
    }

    pub fn advance(&mut self, ms: i64) {
        self.now_ms += ms;
        while self
            .core
            .deadline(&self.soft)
            .is_some_and(|at| at <= self.now().mono)
        {
            self.step(GroupCoordinator::tick);
        }
    }

    pub fn marker(&mut self, producer: ProducerId, is_commit: bool) {
        self.core.end_transaction(producer, is_commit);
        for (owner, record) in std::mem::take(&mut self.log) {
            if is_commit || owner != Some(producer) {
                self.append(owner.filter(|it| *it != producer), record);
            }
        }
    }

    fn step(
        &mut self,
        decide: impl FnOnce(&GroupCoordinator, &mut Soft, Now, &mut Decision<Record, Response>),
    ) {
        let (now, mut out) = (self.now(), Decision::default());
        decide(&self.core, &mut self.soft, now, &mut out);
        let producer = out.transaction.map(|it| it.id);
        for record in &out.records {
            replay(&mut self.core, producer, record);
            self.append(producer, record.encode());
        }
        self.answers.append(&mut out.replies);
        self.core.check(&self.soft);
    }

    /// The log is sorted by key, because only the order within a key may matter.
    fn append(&mut self, producer: Option<ProducerId>, record: KeyValue) {
        // Compaction leaves open transactions alone. After a tombstone, their records have no effect.
        let stays =
            |owner: &Option<_>| producer.is_some() || (owner.is_some() && record.value.is_some());
        self.log
            .retain(|(owner, old)| stays(owner) || old.key != record.key);
        if record.value.is_some() {
            let at = self.log.partition_point(|(_, old)| old.key <= record.key);
            self.log.insert(at, (producer, record));
        }
    }

    fn text(&self) -> String {
        format!("{:?}", (&self.soft, &self.answers))
    }

    fn now(&self) -> Now {
        Now {
            mono: Mono(0).after_ms(self.now_ms),
            wall: Wall(self.now_ms),
        }
    }
}

pub(super) fn empty_core(seed: u64) -> GroupCoordinator {
    let config = GroupConfig {
        initial_rebalance_delay_ms: 0,
        offsets_retention_ms: RETENTION_MS,
        ..GroupConfig::default()
    };
    GroupCoordinator::new(config, IMAGE.clone(), ChaCha8Rng::seed_from_u64(seed))
}

fn replay(core: &mut GroupCoordinator, producer: Option<ProducerId>, record: &Record) {
    match producer {
        Some(producer) => core.replay_pending(producer, record),
        None => core.replay(record),
    }
}

pub(super) fn commit(
    member_id: &Str,
    epoch: i32,
    partition_index: i32,
    committed_offset: i64,
) -> OffsetCommitRequest {
    let partitions = vec![OffsetCommitRequestPartition {
        partition_index,
        committed_offset,
        ..Default::default()
    }];
    OffsetCommitRequest {
        group_id: GROUP.clone(),
        member_id: member_id.clone(),
        generation_id_or_member_epoch: epoch,
        topics: vec![OffsetCommitRequestTopic {
            name: TOPIC.clone(),
            topic_id: TOPIC_ID,
            partitions,
        }],
        ..Default::default()
    }
}

/// The log stands for the core. The soft state has no `Hash`, so its text stands for it.
impl Hash for Coordinator {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        for (producer, record) in self.log.iter().chain(self.committed.iter().flatten()) {
            (producer, &record.key, &record.value).hash(hasher);
        }
        (self.now_ms, self.lags(), self.text()).hash(hasher);
    }
}

impl PartialEq for Coordinator {
    fn eq(&self, other: &Coordinator) -> bool {
        (self.now_ms, &self.log, &self.committed) == (other.now_ms, &other.log, &other.committed)
            && self.text() == other.text()
    }
}

impl Debug for Coordinator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (self.core.groups(), &self.soft).fmt(f)
    }
}
