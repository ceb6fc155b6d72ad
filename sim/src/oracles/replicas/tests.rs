//! Each check of the register fails for a history with its mistake.

use types::{LeaderEpoch, NextOffset, Offset, PartitionIndex};

use super::*;

const AT: TopicPartition = TopicPartition {
    topic_id: Uuid([9; 16]),
    partition: PartitionIndex(0),
};

struct Run {
    register: Register,
    judge: Judge,
    terms: Terms,
    last: Consequences,
}

impl Run {
    /// Nodes 1 and 2 are in sync and have committed offset 0. Only node 1, the leader, has offset 1.
    fn new() -> Run {
        let mut run = Run {
            register: Register::new(AT),
            judge: Judge::default(),
            terms: Terms {
                synced: true,
                copies_min: 2,
                ..Terms::default()
            },
            last: Consequences::default(),
        };
        run.isr(0, &[1, 2]).leads(1, 0);
        run.stores(1, 0, 0)
            .stores(2, 0, 0)
            .commits(1, 1)
            .stores(1, 1, 0);
        assert_eq!(run.verdict(), None);
        run
    }

    fn tell(&mut self, node: i32, seen: Seen) -> &mut Run {
        self.last = (self.register).seen((BrokerId(node), 1), &seen, self.terms, &mut self.judge);
        self
    }

    fn isr(&mut self, partition_epoch: i32, isr: &[i32]) -> &mut Run {
        let isr: Vec<_> = isr.iter().copied().map(BrokerId).collect();
        self.tell(
            1,
            Seen::Assigned {
                partition: AT,
                partition_epoch,
                leader: BrokerId(1),
                replicas: 3,
                isr: BrokerSet::of(&isr),
                elr: BrokerSet::default(),
            },
        )
    }

    fn leads(&mut self, node: i32, epoch: i32) -> &mut Run {
        self.tell(
            node,
            Seen::BecameLeader {
                partition: AT,
                leader_epoch: LeaderEpoch(epoch),
                log_end: NextOffset(0),
            },
        )
    }

    fn appends(&mut self, node: i32, offset: i64, epoch: i32, crc: u32) -> &mut Run {
        self.tell(
            node,
            Seen::Appended {
                partition: AT,
                leader_epoch: LeaderEpoch(epoch),
                base_offset: Offset(offset),
                next_offset: NextOffset(offset + 1),
                crc,
            },
        )
    }

    fn stores(&mut self, node: i32, offset: i64, epoch: i32) -> &mut Run {
        let (partition, upto) = (AT, NextOffset(offset + 1));
        self.appends(node, offset, epoch, 0)
            .tell(node, Seen::Synced { partition, upto })
    }

    fn commits(&mut self, node: i32, to: i64) -> &mut Run {
        self.tell(
            node,
            Seen::HighWatermark {
                partition: AT,
                high_watermark: NextOffset(to),
            },
        )
    }

    fn cuts(&mut self, node: i32, to: i64) -> &mut Run {
        let (partition, to) = (AT, NextOffset(to));
        self.tell(node, Seen::Truncated { partition, to })
    }

    fn verdict(&self) -> Option<&'static str> {
        self.judge.violation.as_ref().map(|it| it.invariant)
    }
}

#[test]
fn each_mistake_is_seen() {
    assert_eq!(Run::new().appends(2, 1, 0, 7).verdict(), Some("R1"));
    assert_eq!(Run::new().leads(3, 1).verdict(), Some("R2"));
    assert_eq!(Run::new().isr(1, &[1, 2, 3]).verdict(), Some("R3"));
    assert_eq!(Run::new().leads(2, 0).verdict(), Some("R4"));
    assert_eq!(
        Run::new().stores(3, 1, 0).commits(1, 2).verdict(),
        Some("R5")
    );
    assert_eq!(
        Run::new().appends(2, 1, 0, 0).commits(1, 2).verdict(),
        Some("R7")
    );
    assert_eq!(
        Run::new().stores(2, 1, 0).commits(2, 2).verdict(),
        Some("R13")
    );
    assert_eq!(Run::new().cuts(2, 0).verdict(), Some("R14"));
}

#[test]
fn a_new_leader_abandons_only_what_it_lacks() {
    let mut run = Run::new();
    assert_eq!(run.leads(2, 1).last.abandoned, vec![1..2; 1]);
    assert!(run.register.has_stale_leader());
    assert_eq!(run.appends(1, 2, 0, 0).last.abandoned, vec![2..3; 1]);
    assert_eq!(run.cuts(1, 1).verdict(), None);
    assert!(
        Run::new()
            .stores(2, 1, 0)
            .leads(2, 1)
            .last
            .abandoned
            .is_empty()
    );
}

#[test]
fn a_damaged_replica_leaves_the_isr_before_it_cuts() {
    for (isr, verdict) in [(&[1][..], None), (&[1, 2], Some("R14"))] {
        let mut run = Run::new();
        run.terms.is_damaged = true;
        assert_eq!(run.isr(1, isr).cuts(2, 0).verdict(), verdict);
    }
}

#[test]
fn a_loss_excuses_candidates_only_at_the_lost_offsets() {
    for (end, verdict) in [(2, None), (3, Some("R3"))] {
        let mut run = Run::new();
        (run.terms.may_lose_committed, run.terms.copies_min) = (true, 1);
        run.isr(1, &[3]).leads(3, 1);
        run.terms.may_lose_committed = false;
        for offset in 0..end {
            run.stores(3, offset, 1).commits(3, offset + 1);
        }
        assert_eq!(run.isr(2, &[2, 3]).verdict(), verdict);
    }
}

#[test]
fn a_replaced_leader_that_is_elected_again_regains_only_what_it_has_committed() {
    let mut run = Run::new();
    (run.terms.may_lose_committed, run.terms.copies_min) = (true, 1);
    run.isr(1, &[3]).leads(3, 1);
    run.commits(1, 2).stores(1, 2, 0);
    assert_eq!(run.register.committed_end(), 0);
    run.isr(2, &[1]).leads(1, 2).register.regains_by_upload(3);
    assert_eq!((run.register.committed_end(), run.verdict()), (2, None));
}

#[test]
fn a_log_start_from_before_newer_records_keeps_a_replica_out_of_the_isr() {
    let starts_at = |offset| Seen::LogStart {
        partition: AT,
        log_start: Offset(offset),
        by_request: true,
    };
    for (start, verdict) in [(2, None), (3, Some("X10"))] {
        let mut run = Run::new();
        run.terms.copies_min = 1;
        run.tell(3, starts_at(start)).isr(1, &[1]).leads(1, 1);
        run.stores(1, 2, 1).commits(1, 3).stores(3, 2, 1);
        assert_eq!(run.isr(2, &[1, 3]).verdict(), verdict);
    }
}

#[test]
fn a_leader_whose_log_starts_inside_another_batch_lacks_the_committed_one() {
    for (may_lose_committed, verdict) in [(true, None), (false, Some("R2"))] {
        let mut run = Run::new();
        run.terms.may_lose_committed = may_lose_committed;
        let other = Batch { epoch: 1, next: 5 };
        run.register.copies.entry(BrokerId(3)).or_insert(LogCopy {
            batches: Batches::from([(0, other)]),
            start: 1,
            end: 5,
            ..LogCopy::default()
        });
        assert_eq!(run.leads(3, 2).last.lost, Some(0..2));
        assert_eq!(run.cuts(2, 0).verdict(), verdict);
    }
}
