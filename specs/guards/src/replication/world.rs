//! The specification with its surroundings: the records, the fetches that were sent, the disks, and the ELR.

use kit::parts::Broken;

use super::spec::{Action, Decision, Node, Replica, Replication, Role, Rules};
use super::{CANDIDATES_COMPLETE, NODES, Probe, READS_COMMITTED, Step};
use crate::log::Tip;
use crate::removal;
use crate::search::{Guarded, Records, World, prefix};

#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub(crate) struct State {
    pub(super) spec: Replication,
    pub logs: [Records; NODES as usize],
    /// The records of each leader epoch's log.
    terms: [Records; 8],
    /// For each leader epoch, follower and epoch of its last record, the fetch that has claimed most. Sorted.
    fetches: Vec<Fetch>,
    /// A replica that has taken a sync for granted, and the offset at which its disk stands still.
    stalled: Option<(Node, i64)>,
    pub committed: Records,
    pub records: u8,
    pub decisions: u8,
    pub unsynced: u8,
    pub broken: Broken,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Fetch {
    epoch: i32,
    follower: Node,
    last_epoch: Option<i32>,
    held: i64,
    end: i64,
}

impl State {
    pub fn new(isr: Node, min_isr: usize) -> Result<State, String> {
        let mut it = State::default();
        let first = Decision {
            leader: Some(0),
            isr: (0..isr).collect(),
            has_complete_replica: true,
            replicas: (0..NODES).collect(),
            replication_factor: NODES as usize,
            ..Decision::default()
        };
        it.spec.decide(&first, false)?;
        for me in 0..NODES {
            it.spec.open(
                me,
                &empty(Rules {
                    needs_sync: true,
                    min_isr,
                }),
            )?;
            it.learn(me, 0)?;
        }
        it.settle();
        Ok(it)
    }

    pub(super) fn last_decision(&self) -> &Decision {
        self.spec
            .decisions
            .values()
            .next_back()
            .expect("the start has one")
    }

    fn replica(&self, me: Node) -> &Replica {
        &self.spec.replicas[&me]
    }

    /// The controller forms the ELR as KIP-966 says, and elects only from the ISR and the ELR.
    fn decide(&mut self, leader: Node, isr: Vec<Node>, epochs: (i32, i32)) -> Guarded {
        let old = self.last_decision();
        let is_short = isr.len() < self.replica(0).rules.min_isr;
        let was_complete = |it: &Node| old.isr.contains(it) || old.eligible.contains(it);
        let new = Decision {
            leader_epoch: old.leader_epoch + epochs.0,
            partition_epoch: old.partition_epoch + epochs.1,
            leader: Some(leader),
            eligible: (0..NODES)
                .filter(|it| is_short && was_complete(it) && !isr.contains(it))
                .collect(),
            isr,
            ..old.clone()
        };
        if new.leader_epoch < 0 {
            return Err(String::new());
        }
        self.spec.decide(&new, false)?;
        self.decisions += 1;
        Ok(())
    }

    fn learn(&mut self, me: Node, decision: i32) -> Guarded {
        let decision = &self.spec.decisions[&decision];
        if decision.leader == Some(me) {
            return self.lead(me, decision.clone());
        }
        let (leader_epoch, partition_epoch) = (decision.leader_epoch, decision.partition_epoch);
        self.spec.apply(
            me,
            &Action::BecomeFollower {
                leader_epoch,
                partition_epoch,
            },
        )
    }

    fn lead(&mut self, me: Node, decision: Decision) -> Guarded {
        let epoch = decision.leader_epoch as usize;
        self.spec.apply(me, &Action::BecomeLeader(decision))?;
        self.terms[epoch] = self.logs[me as usize];
        Ok(())
    }

    /// A follower that keeps all its records and its epoch has nothing else to lose. This only saves time.
    fn is_idle_restart(&self, me: Node, keeps: i64, decision: i32) -> bool {
        let it = self.replica(me);
        (it.role, it.partition_epoch, it.durable, it.log.end)
            == (Role::Follower, decision, keeps, keeps)
            && self.spec.decisions[&decision].leader_epoch == it.leader_epoch
    }

    /// A disk invents no records, so the new log is a prefix of the old one.
    fn open(&mut self, me: Node, end: i64, high_watermark: i64) -> Guarded {
        let old = self.replica(me);
        let log = prefix(&old.log, end);
        let new = Replica {
            log,
            written: end,
            durable: end,
            owed: end,
            high_watermark,
            ..empty(old.rules)
        };
        self.spec.open(me, &new)?;
        self.logs[me as usize] = self.logs[me as usize].before(end);
        Ok(())
    }

    /// The disk has `record` at `base`.
    fn write(&mut self, me: Node, base: i64, record: u8, syncs: bool) -> Guarded {
        self.logs[me as usize] = self.logs[me as usize].with(base, record);
        let to = base + 1;
        self.spec.apply(me, &Action::Write { to, confirmed: to })?;
        self.unsynced += u8::from(!syncs);
        if syncs {
            self.spec.apply(me, &Action::Sync { to, confirmed: to })?;
        }
        Ok(())
    }

    /// A fetch arrives as it was sent. The leader is also offered a claim that is higher than any of that follower.
    fn receive_fetches(&mut self, me: Node, newcomer: Option<Node>) {
        let it = self.replica(me);
        // It has never led, or has forgotten that.
        if it.decision.isr.is_empty() {
            return;
        }
        let (epoch, all) = (it.leader_epoch, it.log.tip());
        let counts = |node: &Node| {
            it.decision.isr.contains(node) || [it.joining, newcomer].contains(&Some(*node))
        };
        let mut fetches = Vec::new();
        for follower in (0..NODES).filter(|it| *it != me).filter(counts) {
            let sent = self
                .fetches
                .iter()
                .filter(|it| (it.epoch, it.follower) == (epoch, follower));
            let is_forged = sent.clone().all(|it| it.held < all.end);
            fetches.extend(sent.map(|it| {
                (
                    follower,
                    Tip {
                        epoch: it.last_epoch,
                        end: it.end,
                    },
                    it.held,
                )
            }));
            fetches.extend(is_forged.then_some((follower, all, all.end)));
        }
        for (follower, from, held) in fetches {
            // One that is refused has not arrived.
            let _ = self.spec.apply(
                me,
                &Action::ReceiveFetch {
                    follower,
                    from,
                    held,
                },
            );
        }
    }

    /// A fetch that was sent only adds choices, so each is sent as soon as the guards allow it.
    fn send_fetches(&mut self, me: Node) {
        let it = self.replica(me);
        let (epoch, tip, durable) = (it.leader_epoch, it.log.tip(), it.durable);
        let leaders = self
            .spec
            .terms
            .get(&epoch)
            .map_or(tip, |it| it.log.tip_at(tip.end));
        let claims = [(tip, durable), (tip, tip.end), (leaders, durable)];
        for (from, held) in claims {
            if self
                .spec
                .apply(me, &Action::SendFetch { epoch, from, held })
                .is_err()
            {
                continue;
            }
            let new = Fetch {
                epoch,
                follower: me,
                last_epoch: from.epoch,
                held,
                end: from.end,
            };
            let key = |it: &Fetch| (it.epoch, it.follower, it.last_epoch);
            match self.fetches.binary_search_by_key(&key(&new), key) {
                Ok(at) => self.fetches[at] = self.fetches[at].max(new),
                Err(at) => self.fetches.insert(at, new),
            }
        }
    }

    /// No replica goes back to older metadata, so what all have passed can go.
    fn forget_the_past(&mut self) {
        let last = self.last_decision().partition_epoch;
        let Replication {
            decisions,
            replicas,
            terms,
            ..
        } = &mut self.spec;
        let oldest = replicas.values().map(|it| it.leader_epoch).min();
        for it in decisions
            .values_mut()
            .filter(|it| it.partition_epoch < last)
        {
            if it
                .leader
                .is_some_and(|leader| replicas[&leader].partition_epoch > it.partition_epoch)
            {
                // Only followers still need it.
                let Decision {
                    leader_epoch,
                    partition_epoch,
                    ..
                } = *it;
                *it = Decision {
                    leader_epoch,
                    partition_epoch,
                    ..Decision::default()
                };
            }
        }
        decisions.retain(|at, it| Some(it.leader_epoch) >= oldest || *at == last);
        let can_be_led = |epoch| {
            decisions
                .values()
                .any(|it| it.leader_epoch == epoch && it.leader.is_some())
        };
        self.fetches.retain(|it| can_be_led(it.epoch));
        for (&epoch, term) in terms.range_mut(0..) {
            if !can_be_led(epoch) {
                (term.fetched, term.is_shared) = Default::default();
            }
            if Some(epoch) < oldest {
                (*term, self.terms[epoch as usize]) = Default::default();
            }
        }
        terms.retain(|_, it| *it != Default::default());
    }

    fn probe(&mut self, me: Node, probe: Probe) -> Guarded {
        let log = self.logs[me as usize];
        match probe {
            Probe::LearnCommit { to, .. } if to == 0 || self.replica(me).role != Role::Follower => {
            }
            Probe::LearnCommit { told, to } => {
                let _ = self.spec.apply(
                    me,
                    &Action::ReceiveAgreement {
                        high_watermark: told,
                    },
                );
                self.spec.apply(me, &Action::LearnCommit { to })?;
                self.committed.confirm(log, to, &mut self.broken);
            }
            Probe::DeleteRecords { before } => {
                self.spec.apply(me, &Action::DeleteRecords { before })?;
                self.broken.unless(
                    self.committed.starts_with(log.before(before)),
                    READS_COMMITTED,
                );
            }
            Probe::TakeBack { to } => {
                self.spec.apply(me, &Action::TakeBack { to })?;
                self.logs[me as usize] = log.before(to);
            }
            Probe::OpenAhead => {
                let ahead = self.committed.end() + 1;
                if ahead <= log.end() {
                    self.open(me, log.end(), ahead)?;
                    self.committed.confirm(log, ahead, &mut self.broken);
                }
            }
        }
        Ok(())
    }
}

impl World for State {
    type Step = Step;

    fn take(&mut self, step: Step) -> Result<bool, String> {
        match step {
            Step::Decide {
                leader,
                isr,
                leader_epoch,
                partition_epoch,
            } => {
                self.decide(
                    leader,
                    isr.iter().collect(),
                    (leader_epoch, partition_epoch),
                )?;
            }
            Step::Learn { me, decision } => self.learn(me, decision)?,
            Step::Restart {
                me,
                keeps,
                decision,
            } if self.is_idle_restart(me, keeps, decision) => {}
            Step::Restart {
                me,
                keeps,
                decision,
            } => {
                self.open(me, keeps, 0)?;
                self.learn(me, decision)?;
            }
            Step::Usurp { me } => {
                let (it, last) = (self.replica(me), self.last_decision());
                if it.role == Role::Leader && it.decision.isr.len() > 1 {
                    let partition_epoch = last.partition_epoch + 1;
                    self.lead(
                        me,
                        Decision {
                            isr: vec![me],
                            partition_epoch,
                            ..it.decision.clone()
                        },
                    )?;
                }
            }
            Step::Append {
                me,
                epoch,
                base,
                syncs,
            } => {
                self.spec.apply(
                    me,
                    &Action::Append {
                        epoch,
                        base,
                        next: base + 1,
                    },
                )?;
                self.records += 1;
                let term = self.replica(me).leader_epoch as usize;
                self.terms[term] = self.terms[term].with(base, self.records);
                self.write(me, base, self.records, syncs)?;
            }
            Step::Sync { me, is_confirmed } => {
                let (to, durable) = (self.replica(me).log.end, self.replica(me).durable);
                let confirmed = if is_confirmed { to } else { durable };
                self.spec.apply(me, &Action::Sync { to, confirmed })?;
                self.stalled = self.stalled.or((!is_confirmed).then_some((me, durable)));
            }
            Step::Propose { me, joining } => {
                self.receive_fetches(me, Some(joining));
                let staying = self.replica(me).decision.isr.clone();
                self.spec.apply(
                    me,
                    &Action::ProposeIsr {
                        staying,
                        joining: Some(joining),
                    },
                )?;
            }
            Step::Commit { me, to } => {
                if to > self.replica(me).high_watermark {
                    self.receive_fetches(me, None);
                }
                self.spec.apply(me, &Action::Commit { to })?;
                self.committed
                    .commit(self.logs[me as usize], to, &mut self.broken);
            }
            Step::Copy {
                me,
                epoch,
                base,
                syncs,
            } => {
                let it = self.replica(me);
                let record = self.terms[it.leader_epoch as usize].at_or_invented(base);
                if it.role == Role::Follower {
                    let _ = self
                        .spec
                        .apply(me, &Action::ReceiveAgreement { high_watermark: 0 });
                }
                self.spec.apply(
                    me,
                    &Action::Copy {
                        epoch,
                        base,
                        next: base + 1,
                    },
                )?;
                self.write(me, base, record, syncs)?;
            }
            Step::Truncate { me, to, asked_in } => {
                let it = self.replica(me);
                let (leader_epoch, partition_epoch) = (it.leader_epoch, it.partition_epoch);
                self.spec.apply(
                    me,
                    &Action::Truncate {
                        to: Some(to),
                        asked_in: Some(asked_in),
                    },
                )?;
                self.open(me, to, 0)?;
                self.spec.apply(
                    me,
                    &Action::BecomeFollower {
                        leader_epoch,
                        partition_epoch,
                    },
                )?;
            }
            Step::Probe { me, probe } => return self.probe(me, probe).map(|()| false),
        }
        Ok(true)
    }

    fn judge(&mut self) -> bool {
        let last = self.last_decision();
        let has_all = |&me: &Node| {
            let stalled = self.stalled.filter(|it| it.0 == me);
            let synced = stalled.map_or(self.replica(me).durable, |it| it.1);
            self.logs[me as usize]
                .before(synced)
                .starts_with(self.committed)
        };
        let holds = last
            .isr
            .iter()
            .chain(&last.eligible)
            .chain(&last.leader)
            .all(has_all);
        self.broken.unless(holds, CANDIDATES_COMPLETE);
        self.broken == Broken::default()
    }

    fn settle(&mut self) {
        (0..NODES).for_each(|me| self.send_fetches(me));
        for it in self.spec.replicas.values_mut() {
            // Both can arrive again when they are needed.
            it.matched.clear();
            it.agreed = None;
            if it.role != Role::Leader {
                // A replica without a high watermark may do all that one with it may.
                (it.epoch_start, it.high_watermark) = (0, 0);
                // With all guards, only a leader can use it.
                if !removal::is_any_removed() {
                    it.decision = Decision::default();
                }
            }
        }
        self.spec.proposed.sort_unstable();
        self.spec.proposed.dedup();
        self.forget_the_past();
    }
}

/// A replica without a role and without records.
fn empty(rules: Rules) -> Replica {
    Replica {
        leader_epoch: -1,
        partition_epoch: -1,
        rules,
        ..Replica::default()
    }
}
