//! What model M5 does not show: times, the number of syncs, and requests that no correct client sends.
#![allow(clippy::unwrap_used, reason = "a test stops at the first surprise")]

use ottla_txn::{
    AddPartitions, EndTransaction, InitProducer, MarkersWritten, Producer, Record, Request,
    Response, Soft, TransactionConfig, TransactionCoordinator,
};
use state_machine::{Decision, LogRecord, StateMachine, Ticket};
use types::{ErrorCode, Now, ProducerEpoch, ProducerId};

struct Host {
    core: TransactionCoordinator,
    soft: Soft,
    now: Now,
}

impl Host {
    /// Has an open transaction of epoch 0 in partition 0, with a timeout of 15 s.
    fn new() -> Host {
        let config = TransactionConfig {
            timeout_ms_max: 15_000,
            id_expiration_ms: 2_000,
            expiration_check_ms: 1_000,
            wait_ms_max: 100,
            first_epoch: ProducerEpoch(0),
        };
        let mut host = Host {
            core: TransactionCoordinator::new(config, 0),
            soft: Soft::default(),
            now: Now::default(),
        };
        assert_eq!(host.init(None), "write Empty 0; epoch 0");
        assert_eq!(host.add(0, 0), "write Ongoing 0; added");
        host
    }

    /// Replays a decision from its bytes, and describes it.
    fn apply(&mut self, out: Decision<Record, Response>) -> String {
        self.core.check(&out.records).unwrap();
        let mut said = Vec::new();
        for record in out.records {
            assert_eq!(Record::decode(&record.encode()), Ok(Some(record.clone())));
            self.core.replay(&record);
            said.push(record.value.map_or("delete".into(), |it| {
                format!("write {:?} {}", it.state, it.producer.epoch)
            }));
        }
        for response in out
            .orders
            .into_iter()
            .chain(out.replies.into_iter().map(|it| it.1))
        {
            said.push(match response {
                Response::Markers(it) => format!(
                    "mark {:?}",
                    Vec::from_iter(it.partitions.iter().map(|it| it.1))
                ),
                Response::InitProducer(Ok(it)) | Response::EndTransaction(Ok(it)) => {
                    format!("epoch {}", it.epoch)
                }
                Response::AddPartitions(Ok(())) => "added".into(),
                Response::InitProducer(Err(error))
                | Response::EndTransaction(Err(error))
                | Response::AddPartitions(Err(error)) => error.name().into(),
                _ => continue,
            });
        }
        said.join("; ")
    }

    fn ask(&mut self, request: impl Into<Request>) -> String {
        let mut out = Decision::default();
        self.core.handle(
            &mut self.soft,
            self.now,
            Ticket(0),
            request.into(),
            &mut out,
        );
        self.apply(out)
    }

    fn wait(&mut self, ms: i64) -> String {
        self.now.mono = self.now.mono.after_ms(ms);
        self.now.wall.0 += ms;
        let mut out = Decision::default();
        if self
            .core
            .deadline(&self.soft)
            .is_some_and(|at| at <= self.now.mono)
        {
            self.core.tick(&mut self.soft, self.now, &mut out);
        }
        self.apply(out)
    }

    fn fail_over(&mut self) -> String {
        let mut out = Decision::default();
        self.soft = Soft::default();
        self.core.activate(&mut self.soft, self.now, &mut out);
        self.apply(out)
    }

    fn init(&mut self, epoch: Option<i16>) -> String {
        self.ask(InitProducer {
            transactional_id: "id".into(),
            timeout_ms: 15_000,
            current: epoch.map(|it| Producer::new(7, it)),
            unused_id: ProducerId(7),
        })
    }

    fn add(&mut self, epoch: i16, partition: i32) -> String {
        self.ask(AddPartitions {
            transactional_id: "id".into(),
            producer: Producer::new(7, epoch),
            partitions: [("t".into(), partition)].into(),
            is_from_broker: true,
        })
    }

    fn commit(&mut self, epoch: i16) -> String {
        self.ask(EndTransaction {
            transactional_id: "id".into(),
            producer: Producer::new(7, epoch),
            committed: true,
            bumps: true,
            unused_id: None,
        })
    }

    fn marked(&mut self, partition: i32, error: ErrorCode) -> String {
        self.ask(MarkersWritten {
            transactional_id: "id".into(),
            load: 0,
            results: vec![(("t".into(), partition), error)],
        })
    }
}

#[test]
fn one_decision_ends_a_transaction_and_begins_the_next() {
    let mut host = Host::new();
    assert_eq!(host.commit(0), "write PrepareCommit 1; mark [0]; epoch 1");
    assert_eq!(host.add(1, 1) + &host.add(1, 2), "");
    assert_eq!(
        host.marked(0, ErrorCode::NONE),
        "write CompleteCommit 1; write Ongoing 1; added; added"
    );
    assert_eq!(
        host.commit(1),
        "write PrepareCommit 2; mark [1, 2]; epoch 2"
    );
}

#[test]
fn a_repeated_end_of_version_1_does_not_wait_for_the_next_transaction() {
    let mut host = Host::new();
    let commit = EndTransaction {
        transactional_id: "id".into(),
        producer: Producer::new(7, 0),
        committed: true,
        bumps: false,
        unused_id: None,
    };
    host.ask(commit.clone());
    assert_eq!(host.add(0, 1) + &host.ask(commit), "");
    assert_eq!(
        host.marked(0, ErrorCode::NONE),
        "write CompleteCommit 0; write Ongoing 0; epoch 0; added"
    );
}

#[test]
fn only_missing_markers_are_repeated_and_requests_do_not_wait_for_ever() {
    let mut host = Host::new();
    host.add(0, 1);
    host.commit(0);
    host.add(1, 0);
    host.init(None);
    host.marked(0, ErrorCode::NONE);
    assert_eq!(host.wait(2), "mark [1]");
    host.marked(1, ErrorCode::NOT_ENOUGH_REPLICAS);
    assert_eq!(host.wait(3), "");
    assert_eq!(host.wait(1), "mark [1]");
    assert_eq!(host.wait(94), "CONCURRENT_TRANSACTIONS");
    assert_eq!(host.wait(2_900), "CONCURRENT_TRANSACTIONS");
    assert_eq!(host.fail_over(), "mark [0, 1]");
}

#[test]
fn a_new_producer_needs_one_request_and_the_old_one_cannot_disturb_it() {
    let mut host = Host::new();
    assert_eq!(host.init(None), "write PrepareAbort 1; mark [0]");
    assert_eq!(
        host.marked(0, ErrorCode::NONE),
        "write CompleteAbort 1; write Empty 2; epoch 2"
    );
    assert_eq!(host.init(Some(1)), "PRODUCER_FENCED");
    host.add(2, 0);
    for epoch in [i16::MIN, 0, 1, 3, i16::MAX] {
        for answer in [
            host.init(Some(epoch)),
            host.add(epoch, 1),
            host.commit(epoch),
        ] {
            assert_eq!(answer, "PRODUCER_FENCED", "epoch {epoch}");
        }
    }
}

#[test]
fn a_timeout_survives_a_fail_over_and_its_producer_can_go_on() {
    // In the last two cases, the transaction is overdue when its new coordinator starts.
    for (clock_jump_ms, left_ms) in [
        (0, 12_000),
        (-1_000_000, 15_000),
        (20_000, 10_000),
        (70_000, 2_000),
    ] {
        let mut host = Host::new();
        host.wait(3_000);
        host.now.wall.0 += clock_jump_ms;
        host.fail_over();
        host.add(0, 0);
        assert_eq!(host.wait(left_ms - 1), "");
        assert_eq!(host.wait(1), "write PrepareAbort 1; mark [0]");
        host.marked(0, ErrorCode::NONE);
        host.fail_over();
        assert_eq!(host.commit(0), "PRODUCER_FENCED");
        assert_eq!(host.init(Some(0)), "epoch 1");
    }
}

#[test]
fn an_id_expires_only_without_a_transaction() {
    let mut host = Host::new();
    assert_eq!(host.wait(4_000), "");
    host.commit(0);
    assert_eq!(host.wait(4_000), "");
    host.marked(0, ErrorCode::NONE);
    assert_eq!(host.wait(1_000), "");
    assert_eq!(host.wait(1_000), "delete");
    assert_eq!(host.add(1, 0), "INVALID_PRODUCER_ID_MAPPING");
    assert_eq!(host.core.deadline(&host.soft), None);
}

#[test]
fn many_ids_expire_in_parts() {
    let mut host = Host::new();
    for number in 0..1_500 {
        host.ask(InitProducer {
            transactional_id: format!("checkpoint-{number}").into(),
            timeout_ms: 15_000,
            current: None,
            unused_id: ProducerId(100 + number),
        });
    }
    let deleted = [2_000, 0, 0].map(|ms| host.wait(ms).matches("delete").count());
    assert_eq!(deleted, [1_000, 500, 0]);
}
