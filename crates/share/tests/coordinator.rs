//! The share coordinator with a log. Each record is encoded, and decoded before it is replayed.

use std::sync::Arc;

use metadata::Image;
use ottla_share::coordinator::{
    Delete, Initialize, List, Read, Record, Request, Response, ShareCoordinator, Soft, State, Write,
};
use ottla_share::{Notes, ShareKey, StateBatch, Writer};
use protocol::{MetadataRecord, PartitionRecord, RemoveTopicRecord, TopicRecord};
use state_machine::{Decision, KeyValue, Kind, LogRecord, StateMachine, Ticket};
use types::{
    BrokerId, ErrorCode, LeaderEpoch, Mono, NextOffset, Now, Offset, PartitionIndex,
    TopicPartition, Uuid, Wall,
};

const TOPIC: Uuid = Uuid([7; 16]);
const PRUNE_MS: i64 = 300_000;

struct Host {
    image: Arc<Image>,
    core: ShareCoordinator,
    soft: Soft,
    now: Now,
    log: Vec<KeyValue>,
    log_start: usize,
}

impl Host {
    fn new() -> Host {
        let mut image = Image::new(Uuid::ZERO);
        let topic = TopicRecord {
            name: "t".into(),
            topic_id: TOPIC,
        };
        let partition = PartitionRecord {
            partition_id: 0,
            topic_id: TOPIC,
            replicas: vec![1],
            isr: vec![1],
            leader: 1,
            leader_epoch: 0,
            partition_epoch: 0,
            ..Default::default()
        };
        for record in [topic.into(), partition.into()] {
            image.apply(&record).expect("a valid record");
        }
        let image = Arc::new(image);
        let mut host = Host {
            core: ShareCoordinator::new(image.clone()),
            image,
            soft: Soft::default(),
            now: Now {
                mono: Mono(0),
                wall: Wall(0),
            },
            log: Vec::new(),
            log_start: 0,
        };
        host.fail_over();
        host
    }

    /// Panics if the log leads to another state than the coordinator had.
    fn fail_over(&mut self) {
        let old = std::mem::replace(&mut self.core, ShareCoordinator::new(self.image.clone()));
        (self.log_start..self.log.len()).for_each(|at| self.replay(at));
        assert!(old.partitions().eq(self.core.partitions()));
        self.soft = Soft::default();
        (self.core).activate(&mut self.soft, self.now, &mut Decision::default());
    }

    fn replay(&mut self, at: usize) {
        let record = Record::decode(&self.log[at]).expect("a valid record");
        self.core.replay(&record.expect("a known type"));
    }

    fn decide(&mut self, request: Option<Request>) -> Option<Response> {
        let mut out = Decision::default();
        (self.core).observe(self.image.clone(), NextOffset(self.log.len() as i64));
        match request {
            Some(it) => (self.core).handle(&mut self.soft, self.now, Ticket(0), it, &mut out),
            None => self.core.tick(&mut self.soft, self.now, &mut out),
        }
        for record in out.records {
            self.log.push(record.encode());
            self.replay(self.log.len() - 1);
        }
        if let Some(Response::Prune(before)) = out.orders.pop() {
            self.log_start = before.0 as usize;
        }
        out.replies.pop().map(|(_, response)| response)
    }

    fn ask<R: Kind<Response> + Into<Request>>(&mut self, request: R) -> R::Answer {
        (self.decide(Some(request.into())).and_then(R::unwrap)).expect("an answer of its kind")
    }

    fn advance(&mut self, ms: i64) {
        self.now.mono = self.now.mono.after_ms(ms);
        while (self.core.deadline(&self.soft)).is_some_and(|at| at <= self.now.mono) {
            self.decide(None);
        }
    }

    fn initialize(&mut self, state_epoch: i32, start: i64) -> Result<(), ErrorCode> {
        self.ask(Initialize {
            key: key(),
            state_epoch,
            start_offset: Offset(start),
        })
    }

    fn read(&mut self, leader_epoch: i32) -> Result<State, ErrorCode> {
        self.ask(Read {
            key: key(),
            leader_epoch: LeaderEpoch(leader_epoch),
        })
    }

    /// Writes that the record two after `start` is accepted.
    fn write(&mut self, state_epoch: i32, leader_epoch: i32, start: i64) -> Result<(), ErrorCode> {
        self.write_after(None, (state_epoch, leader_epoch), start)
    }

    /// The same, by a leader whose log is truncated at `valid_end`.
    fn write_after(
        &mut self,
        valid_end: Option<Offset>,
        (state_epoch, leader_epoch): (i32, i32),
        start: i64,
    ) -> Result<(), ErrorCode> {
        self.ask(Write {
            key: key(),
            state_epoch,
            leader_epoch: LeaderEpoch(leader_epoch),
            start_offset: Offset(start),
            delivery_complete_count: 1,
            batches: accepted(start + 2, start + 2),
            notes: Notes {
                writer: valid_end.map(|epoch_start| Writer {
                    epoch: LeaderEpoch(leader_epoch),
                    epoch_start,
                }),
                ..Notes::default()
            },
            valid_end,
        })
    }
}

fn key() -> ShareKey {
    ShareKey {
        group_id: "g".into(),
        partition: TopicPartition {
            topic_id: TOPIC,
            partition: PartitionIndex(0),
        },
    }
}

fn accepted(first: i64, last: i64) -> Vec<StateBatch> {
    Vec::from_iter(StateBatch::from_fields(first, last, 2, 1))
}

fn state(state_epoch: i32, start: i64, batches: Vec<StateBatch>) -> Result<State, ErrorCode> {
    Ok(State {
        state_epoch,
        start_offset: Offset(start),
        batches,
        notes: Notes::default(),
    })
}

#[test]
fn a_read_fences_the_old_leader_also_after_a_fail_over() {
    let mut host = Host::new();
    assert_eq!(host.read(1), Err(ErrorCode::INVALID_REQUEST));
    host.initialize(1, 0).unwrap();
    host.read(2).unwrap();
    host.fail_over();
    assert_eq!(host.write(1, 1, 5), Err(ErrorCode::FENCED_LEADER_EPOCH));
    assert_eq!(host.read(1), Err(ErrorCode::FENCED_LEADER_EPOCH));
}

#[test]
fn late_requests_undo_nothing() {
    let mut host = Host::new();
    host.initialize(2, 0).unwrap();
    host.write(2, 0, 5).unwrap();
    host.write(2, 0, 4).unwrap();
    assert_eq!(host.initialize(2, 0), Ok(()));
    assert_eq!(host.initialize(1, 0), Err(ErrorCode::FENCED_STATE_EPOCH));
    assert_eq!(host.read(0), state(2, 5, accepted(6, 7)));
}

#[test]
fn a_reset_and_a_deletion_fence_the_old_state() {
    let mut host = Host::new();
    host.initialize(2, 0).unwrap();
    host.write(2, 0, 5).unwrap();
    host.initialize(3, 1).unwrap();
    assert_eq!(host.write(2, 0, 9), Err(ErrorCode::FENCED_STATE_EPOCH));
    assert_eq!(host.read(0), state(3, 1, Vec::new()));
    let delete = |state_epoch| Delete {
        key: key(),
        state_epoch,
    };
    assert_eq!(host.ask(delete(2)), Err(ErrorCode::FENCED_STATE_EPOCH));
    host.ask(delete(4)).unwrap();
    assert_eq!(host.write(3, 0, 9), Err(ErrorCode::FENCED_STATE_EPOCH));
    host.fail_over();
}

#[test]
fn the_log_is_pruned_when_it_is_long_and_when_it_is_time() {
    let mut host = Host::new();
    host.initialize(1, 0).unwrap();
    for start in 0..50_100 {
        host.write(1, 0, start).unwrap();
        host.advance(0);
    }
    assert_eq!(host.log.len() - host.log_start, 100);
    host.fail_over();
    host.advance(PRUNE_MS);
    let end = host.log.len();
    assert_eq!(end - host.log_start, 1);
    host.advance(PRUNE_MS);
    assert_eq!(host.log.len(), end, "an idle log does not grow");
    host.fail_over();
    assert_eq!(host.read(0), state(1, 50_099, accepted(50_099, 50_101)));
}

#[test]
fn the_state_of_a_deleted_topic_is_removed_and_then_no_timer_runs() {
    let mut host = Host::new();
    host.initialize(1, 0).unwrap();
    let removal = MetadataRecord::from(RemoveTopicRecord { topic_id: TOPIC });
    Arc::make_mut(&mut host.image).apply(&removal).unwrap();
    assert_eq!(host.read(0), Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
    host.advance(PRUNE_MS);
    assert_eq!(host.core.partitions().count(), 0);
    host.advance(PRUNE_MS);
    assert_eq!(host.log_start, host.log.len());
    assert_eq!(host.core.deadline(&host.soft), None);
}

#[test]
fn only_the_first_write_of_a_leader_truncates_the_state() {
    let mut host = Host::new();
    host.initialize(1, 0).unwrap();
    host.write(1, 0, 100).unwrap();
    host.read(1).unwrap();
    let truncate = |host: &mut Host| {
        host.write_after(Some(Offset(60)), (1, 1), 50).unwrap();
        host.fail_over();
        let state = host.read(1).unwrap();
        (state.start_offset.0, state.batches)
    };
    assert_eq!(truncate(&mut host), (60, Vec::new()));
    host.write_after(Some(Offset(60)), (1, 1), 70).unwrap();
    assert_eq!(truncate(&mut host), (70, accepted(72, 72)));
}

#[test]
fn a_broker_gets_the_list_of_its_share_partitions_or_an_error() {
    let mut host = Host::new();
    host.initialize(1, 5).unwrap();
    let known = host.image.position().0.0;
    let mut list = |leader, metadata_end| {
        let (leader, metadata_end) = (BrokerId(leader), NextOffset(metadata_end));
        host.ask(List {
            leader,
            metadata_end,
        })
        .map(|it| it.len())
    };
    assert_eq!([list(1, known), list(2, known)], [Ok(1), Ok(0)]);
    assert!(list(2, known + 1).is_err());
}
