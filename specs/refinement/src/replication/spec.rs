//! The abstract state of a partition, and the actions that may change it.
//!
//! `specs/guards` compiles this file too, and removes each guard in turn. A guard that it cannot show to be needed
//! says why.

use std::collections::BTreeMap;

use crate::log::{Log, Tip};

pub(super) type Node = i32;

/// The state of one partition in the whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub struct Replication {
    /// What the controller has decided, by partition epoch.
    pub(super) decisions: BTreeMap<i32, Decision>,
    /// The replicas that a leader has proposed for the ISR, each with its partition epoch.
    pub(super) proposed: Vec<(i32, Node)>,
    pub(super) replicas: BTreeMap<Node, Replica>,
    /// By leader epoch. They stand in for the messages: a replica may learn what was true at some time.
    pub(super) terms: BTreeMap<i32, Term>,
}

#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub(super) struct Decision {
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    pub leader: Option<Node>,
    pub isr: Vec<Node>,
    /// The ELR and the last known ELR.
    pub eligible: Vec<Node>,
    /// Whether the ISR or the ELR has a member. If not, the best log leads (KIP-966).
    pub has_complete_replica: bool,
    /// Whether an eligible replica has restarted. If so, a better log can lead in its place.
    pub compares_logs: bool,
    pub replicas: Vec<Node>,
    /// Without the replicas that a reassignment is adding.
    pub replication_factor: usize,
}

/// What has happened in one leader epoch.
#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub(super) struct Term {
    pub leader: Option<Node>,
    pub log: Log,
    pub high_watermark: i64,
    /// The highest offset that each follower has fetched from.
    pub fetched: BTreeMap<Node, i64>,
    /// Whether the leader has got a fetch of one of its replicas, or somebody has copied from it.
    pub is_shared: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Role {
    #[default]
    Idle,
    Leader,
    Follower,
    /// It waits to be opened again.
    Ended,
}

#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub(super) struct Replica {
    pub role: Role,
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    pub log: Log,
    pub written: i64,
    pub durable: i64,
    pub high_watermark: i64,
    pub rules: Rules,
    /// The end of the records that the next opened log must have.
    pub owed: i64,
    /// The leader epoch and partition epoch of its last role. Like `joining`, it outlasts the process.
    pub last_role: Option<(i32, i32)>,
    /// As a leader: the decision that it acts on.
    pub decision: Decision,
    /// As a leader: its log end when the epoch began.
    pub epoch_start: i64,
    /// As a leader: how much of its log each follower has shown in this epoch.
    pub matched: BTreeMap<Node, i64>,
    /// As a leader: whom it has proposed for the ISR in this partition epoch.
    pub joining: Option<Node>,
    /// As a follower: the leader's high watermark, once the leader has agreed with its log.
    pub agreed: Option<i64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
pub(super) struct Rules {
    pub needs_sync: bool,
    pub min_isr: usize,
}

/// An action of a replica.
#[derive(Debug)]
pub(super) enum Action {
    Configure(Rules),
    BecomeLeader(Decision),
    BecomeFollower {
        leader_epoch: i32,
        partition_epoch: i32,
    },
    Stop(Role),
    /// The disk has confirmed the offsets before `confirmed` for this log.
    Write {
        to: i64,
        confirmed: i64,
    },
    Sync {
        to: i64,
        confirmed: i64,
    },
    DeleteRecords {
        before: i64,
    },
    /// The log has refused the last append.
    TakeBack {
        to: i64,
    },

    Append {
        epoch: i32,
        base: i64,
        next: i64,
    },
    ReceiveFetch {
        follower: Node,
        from: Tip,
        held: i64,
    },
    ProposeIsr {
        staying: Vec<Node>,
        joining: Option<Node>,
    },
    Commit {
        to: i64,
    },

    SendFetch {
        epoch: i32,
        from: Tip,
        held: i64,
    },
    ReceiveAgreement {
        high_watermark: i64,
    },
    Copy {
        epoch: i32,
        base: i64,
        next: i64,
    },
    /// Without an offset it drops the whole log.
    Truncate {
        to: Option<i64>,
        asked_in: Option<i32>,
    },
    LearnCommit {
        to: i64,
    },
    ServeConsumers,
}

type Guarded = Result<(), String>;

impl Replication {
    /// The action Decide of the controller.
    pub(super) fn decide(&mut self, new: &Decision, is_unclean: bool) -> Guarded {
        guard!(
            new.leader.is_none_or(|it| new.isr.contains(&it)),
            "the leader must be in the ISR"
        );
        if let Some((_, old)) = self.decisions.last_key_value() {
            guard!(
                new.partition_epoch > old.partition_epoch,
                "the partition epoch must rise after {old:?}"
            );
            guard!(
                new.leader_epoch >= old.leader_epoch + i32::from(new.leader != old.leader),
                "the leader epoch must not fall, and must rise with another leader, after {old:?}"
            );
            for node in new.isr.iter().filter(|it| !old.isr.contains(it)) {
                let is_elected = new.leader == Some(*node)
                    && new.leader_epoch > old.leader_epoch
                    && (old.eligible.contains(node)
                        || !old.has_complete_replica
                        || old.compares_logs
                        || is_unclean);
                guard!(
                    is_elected || self.proposed.contains(&(old.partition_epoch, *node)),
                    "node {node} must be proposed by the leader, or be eligible and elected, after {old:?}"
                );
            }
        }
        (self.proposed).retain(|(epoch, _)| *epoch >= new.partition_epoch);
        self.decisions.insert(new.partition_epoch, new.clone());
        Ok(())
    }

    /// The action Open: a replica begins with what is on its disk. Its memory is gone.
    pub(super) fn open(&mut self, me: Node, new: &Replica) -> Guarded {
        let mut new = new.clone();
        if let Some(old) = self.replicas.get(&me) {
            (new.last_role, new.joining) = (old.last_role, old.joining);
            let owed = old.log.tip_at(old.owed);
            guard!(
                owed.epoch.is_none() || new.log.contains(owed),
                "the log must have what was durable, up to {owed:?}, but it has {}",
                new.log
            );
            let known = old.high_watermark.max(new.log.start);
            let committed = (self.terms.values()).fold(known, |to, it| to.max(it.high_watermark));
            guard!(
                new.high_watermark <= committed,
                "a leader must have committed the records below its high watermark {}",
                new.high_watermark
            );
        }
        self.replicas.insert(me, new);
        Ok(())
    }

    /// The action FollowBucket: an elected replica cuts its log at `to`, where the bucket ends, because the
    /// bucket's history outdates the rest. The host checks that no committed record goes.
    pub fn follow_bucket(&mut self, me: Node, to: i64) {
        if let Some(replica) = self.replicas.get_mut(&me) {
            replica.owed = replica.owed.min(to);
        }
    }

    /// The fault `LoseDurableState`.
    pub(super) fn lose_log(&mut self, me: Node) {
        self.replicas.remove(&me);
    }

    /// The fault `HideDecision`. A controller that has lost metadata uses its epochs again.
    pub(super) fn reveal(&mut self, decision: &Decision) {
        (self.decisions).insert(decision.partition_epoch, decision.clone());
    }

    /// The same fault: a replica can get metadata that are older than its last role.
    pub(super) fn forget_role(&mut self, me: Node) {
        if let Some(it) = self.replicas.get_mut(&me) {
            (it.last_role, it.joining) = (None, None);
        }
    }

    pub(super) fn has_decided(&self, decision: &Decision) -> bool {
        self.decisions
            .get(&decision.partition_epoch)
            .is_some_and(|it| {
                (it.leader, it.leader_epoch, &it.isr)
                    == (decision.leader, decision.leader_epoch, &decision.isr)
            })
    }

    pub(super) fn apply(&mut self, me: Node, action: &Action) -> Guarded {
        if let Action::BecomeLeader(decision) = action {
            guard!(
                self.has_decided(decision),
                "the controller must have decided this"
            );
        }
        let Some(it) = self.replicas.get_mut(&me) else {
            return Err("the replica must be open".to_owned());
        };
        let epoch = match action {
            Action::BecomeLeader(decision) => decision.leader_epoch,
            _ => it.leader_epoch,
        };
        let term = self.terms.entry(epoch).or_default();
        match *action {
            Action::Configure(rules) => it.rules = rules,
            Action::BecomeLeader(ref decision) => it.become_leader(me, decision, term)?,
            Action::BecomeFollower {
                leader_epoch,
                partition_epoch,
            } => {
                it.take_role((leader_epoch, partition_epoch))?;
                it.joining = None;
                it.agreed = it.agreed.filter(|_| leader_epoch == it.leader_epoch);
                (it.role, it.leader_epoch, it.partition_epoch) =
                    (Role::Follower, leader_epoch, partition_epoch);
            }
            Action::Stop(role) => it.role = role,
            Action::Write { to, confirmed } => {
                // Beyond the search: written records count only in a topic that does not sync.
                guard!(
                    to <= confirmed,
                    "the disk must have written this log so far"
                );
                it.written = to;
            }
            Action::Sync { to, confirmed } => {
                guard!(to <= confirmed, "the disk must have synced this log so far");
                it.durable = to;
                if it.role != Role::Ended {
                    it.owed = to;
                }
            }
            Action::DeleteRecords { before } => {
                guard!(
                    before <= it.high_watermark,
                    "the records must be committed, and the high watermark is {}",
                    it.high_watermark
                );
                it.log.start = before;
                if it.role == Role::Leader {
                    term.log.start = before;
                }
            }
            Action::TakeBack { to } => {
                guard!(
                    to >= it.written,
                    "the records must not be written, and the log is written up to {}",
                    it.written
                );
                it.log.truncate(to);
                if it.role == Role::Leader {
                    term.log.truncate(to);
                }
            }

            Action::Append { epoch, base, next } => {
                guard!(it.role == Role::Leader, "only a leader may append");
                guard!(
                    (epoch, base) == (it.leader_epoch, it.log.end),
                    "a leader must append in its epoch {} at its end {}",
                    it.leader_epoch,
                    it.log.end
                );
                it.log.append(epoch, base, next);
                term.log.append(epoch, base, next);
            }
            Action::ReceiveFetch {
                follower,
                from,
                held,
            } => it.receive_fetch(follower, from, held, term)?,
            Action::ProposeIsr {
                ref staying,
                joining,
            } => {
                it.propose_isr(me, staying, joining)?;
                self.proposed
                    .extend(joining.map(|node| (it.partition_epoch, node)));
            }
            Action::Commit { to } => it.commit(me, to, term)?,

            Action::SendFetch { epoch, from, held } => {
                it.send_fetch(me, epoch, from, held, term)?
            }
            Action::ReceiveAgreement { high_watermark } => {
                guard!(
                    term.log.contains(it.log.tip()),
                    "the follower's log, up to {:?}, must be a prefix of the leader's: {}",
                    it.log.tip(),
                    term.log
                );
                guard!(
                    high_watermark <= term.high_watermark,
                    "the leader must have had this high watermark, and it has {}",
                    term.high_watermark
                );
                it.agreed = it.agreed.max(Some(high_watermark));
            }
            Action::Copy { epoch, base, next } => {
                it.copy(epoch, base, next, term)?;
                term.is_shared = true;
            }
            Action::Truncate { to, asked_in } => it.truncate(to, asked_in, term)?,
            Action::LearnCommit { to } => {
                guard!(
                    Some(to) <= it.agreed,
                    "the leader of epoch {epoch} must have sent this high watermark, and it has sent {:?}",
                    it.agreed
                );
                guard!(
                    to <= it.held(),
                    "the follower must hold the records, and it holds {}",
                    it.held()
                );
                it.high_watermark = to;
            }
            Action::ServeConsumers => {
                // Beyond the search: only an unclean election makes a follower's committed records wrong.
                guard!(
                    it.agreed.is_some(),
                    "the leader of epoch {epoch} must have agreed with the follower's log"
                );
            }
        }
        Ok(())
    }
}

impl Replica {
    /// The end of the records that are as safe as the topic demands.
    fn held(&self) -> i64 {
        if self.rules.needs_sync {
            self.durable
        } else {
            self.written
        }
    }

    fn take_role(&mut self, epochs: (i32, i32)) -> Guarded {
        guard!(
            Some(epochs) >= self.last_role,
            "a replica must not go back behind the epochs {:?} of its last role",
            self.last_role
        );
        guard!(
            Some(epochs) != self.last_role || self.joining.is_none(),
            "a leader that has proposed {:?} must not begin that partition epoch again",
            self.joining
        );
        self.last_role = Some(epochs);
        Ok(())
    }

    fn become_leader(&mut self, me: Node, decision: &Decision, term: &mut Term) -> Guarded {
        self.take_role((decision.leader_epoch, decision.partition_epoch))?;
        if self.role != Role::Leader || decision.leader_epoch != self.leader_epoch {
            // Implied: the controller raises the leader epoch with each other leader.
            guard!(
                term.leader.is_none_or(|it| it == me),
                "an epoch must have one leader, and node {:?} has led this one",
                term.leader
            );
            guard!(
                !term.is_shared || self.log.contains(term.log.tip()),
                "a leader that followers have fetched from must not go on in its epoch with less than {}, and it has {}",
                term.log,
                self.log
            );
            (term.leader, term.log) = (Some(me), self.log.clone());
            term.high_watermark = term.high_watermark.max(self.high_watermark);
            self.epoch_start = self.log.end;
            self.matched.clear();
        }
        (self.role, self.agreed, self.joining) = (Role::Leader, None, None);
        (self.leader_epoch, self.partition_epoch) =
            (decision.leader_epoch, decision.partition_epoch);
        self.decision = decision.clone();
        Ok(())
    }

    fn receive_fetch(&mut self, follower: Node, from: Tip, held: i64, term: &mut Term) -> Guarded {
        term.is_shared |= self.decision.replicas.contains(&follower);
        if self.log.contains(from) {
            let sent = term.fetched.get(&follower);
            guard!(
                sent >= Some(&held) && held <= from.end,
                "the follower must have sent it in epoch {}, and it has claimed {sent:?}",
                self.leader_epoch
            );
            let matched = self.matched.entry(follower).or_default();
            *matched = held.max(*matched);
        }
        Ok(())
    }

    fn propose_isr(&mut self, me: Node, staying: &[Node], joining: Option<Node>) -> Guarded {
        let Decision { isr, replicas, .. } = &self.decision;
        guard!(self.role == Role::Leader, "the replica must be the leader");
        // Implied: the controller may drop any member, and its own guards decide who leads and who is new.
        guard!(
            staying.contains(&me) && staying.iter().all(|it| isr.contains(it)),
            "the leader must stay, and only members of the ISR {isr:?}"
        );
        let Some(node) = joining else { return Ok(()) };
        // Only for progress: another broker that has caught up has all records too, but it will not go on
        // fetching.
        guard!(
            replicas.contains(&node),
            "the new member must be one of the replicas {replicas:?}"
        );
        guard!(
            self.joining.is_none(),
            "a leader must propose one new member in a partition epoch, and it has proposed {:?}",
            self.joining
        );
        let matched = self.matched.get(&node).copied();
        guard!(
            matched >= Some(self.epoch_start),
            "the new member must have reached the start of the epoch at {}, and it has shown {matched:?}",
            self.epoch_start
        );
        guard!(
            matched >= Some(self.high_watermark),
            "the new member must have reached the high watermark {}, and it has shown {matched:?}",
            self.high_watermark
        );
        self.joining = joining;
        Ok(())
    }

    fn commit(&mut self, me: Node, to: i64, term: &mut Term) -> Guarded {
        let Decision {
            isr,
            replication_factor,
            ..
        } = &self.decision;
        guard!(self.role == Role::Leader, "only a leader may commit");
        guard!(
            to > self.high_watermark,
            "the high watermark must rise from {}",
            self.high_watermark
        );
        guard!(
            to <= self.held(),
            "the leader must hold the records, and it holds {}",
            self.held()
        );
        guard!(
            isr.len() >= self.rules.min_isr.min(*replication_factor),
            "the ISR {isr:?} must have {} members",
            self.rules.min_isr
        );
        for node in isr.iter().chain(&self.joining).filter(|it| **it != me) {
            let matched = self.matched.get(node);
            guard!(
                matched >= Some(&to),
                "node {node} is in the ISR or proposed for it, so it must have shown offset {to} in epoch {}, and it has shown {matched:?}",
                self.leader_epoch
            );
        }
        self.high_watermark = to;
        term.high_watermark = term.high_watermark.max(to);
        Ok(())
    }

    fn send_fetch(&self, me: Node, epoch: i32, from: Tip, held: i64, term: &mut Term) -> Guarded {
        // Implied: a claim counts for the epoch that the replica is in, and a leader takes only those of its own.
        guard!(
            self.role == Role::Follower && epoch == self.leader_epoch,
            "the replica must follow in this epoch"
        );
        guard!(
            from == self.log.tip(),
            "a fetch must name the end of the log and its epoch: {:?}",
            self.log.tip()
        );
        guard!(
            held <= self.held(),
            "the follower must hold what it claims, and it holds {}",
            self.held()
        );
        let fetched = term.fetched.entry(me).or_default();
        *fetched = held.max(*fetched);
        Ok(())
    }

    fn copy(&mut self, epoch: i32, base: i64, next: i64, term: &Term) -> Guarded {
        guard!(
            self.role == Role::Follower && self.agreed.is_some(),
            "the leader of epoch {} must have agreed with the follower's log",
            self.leader_epoch
        );
        guard!(
            base >= self.log.end,
            "the batch must come after the log end {}",
            self.log.end
        );
        let tip = Tip {
            epoch: Some(epoch),
            end: next,
        };
        guard!(
            term.log.has_record(tip),
            "the leader must have the batch, and it has {}",
            term.log
        );
        self.log.append(epoch, base, next);
        Ok(())
    }

    /// The host cuts the log, and opens it again.
    fn truncate(&mut self, to: Option<i64>, asked_in: Option<i32>, term: &Term) -> Guarded {
        // Implied: whatever has caused the cut, the replica must keep what its present epoch's leader has.
        guard!(
            self.role == Role::Follower && asked_in == Some(self.leader_epoch),
            "the follower must have an answer from its epoch {}",
            self.leader_epoch
        );
        guard!(
            term.leader.is_some(),
            "a leader must have begun epoch {}",
            self.leader_epoch
        );
        let common = self.log.common(&term.log);
        // Implied: the log that is opened next must have the synced part of these records, and only that was
        // claimed.
        guard!(
            to >= common.map(|it| it.end),
            "the follower must keep what the leader has, too. It has {}; the leader has {}",
            self.log,
            term.log
        );
        // If `to` is inside a batch, all of that batch goes.
        self.owed = self.owed.min(common.map_or(0, |it| it.end));
        self.role = Role::Ended;
        Ok(())
    }
}
