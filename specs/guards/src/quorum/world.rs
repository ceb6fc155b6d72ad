//! The specification with its surroundings: the records, the fetches that were sent, and the disks.

use kit::parts::Broken;

use super::spec::{Action, Key, Quorum, Replica, Role, VoteRequest};
use super::{NODES_MAX, ONE_LEADER, Probe, Step, WINNERS_COMPLETE};
use crate::log::Tip;
use crate::removal;
use crate::search::{Guarded, Nodes, Records, World, prefix};

#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub(crate) struct State {
    pub(super) spec: Quorum,
    pub logs: [Records; NODES_MAX],
    /// The records of each epoch's leader.
    terms: [Records; 8],
    /// The voters that each record names, if any.
    changes: [Nodes; 8],
    /// For each epoch, replica and epoch of its last record, the highest offset that it has fetched from. Sorted.
    fetches: Vec<(i32, i32, Tip)>,
    /// A replica that has taken a sync for granted, and the offset at which its disk stands still.
    stalled: Option<(i32, i64)>,
    pub committed: Records,
    pub records: u8,
    pub voter_changes: u8,
    pub unsynced: u8,
    pub broken: Broken,
}

pub(super) fn key(node: i32) -> Key {
    Key(node, [0; 16])
}

fn keys(nodes: Nodes) -> Vec<Key> {
    nodes.iter().map(key).collect()
}

impl State {
    pub fn new(nodes: i32, voters: i32) -> Result<State, String> {
        let mut it = State::default();
        let voters = vec![(0, (0..voters).map(key).collect())];
        for me in 0..nodes {
            it.spec.open(
                key(me),
                &Replica {
                    voters: voters.clone(),
                    ..Replica::default()
                },
            )?;
        }
        it.take(Step::Campaign { me: 0, syncs: true })?;
        for me in 1..nodes {
            it.take(Step::Vote {
                me,
                candidate: 0,
                syncs: true,
            })?;
        }
        it.take(Step::Lead { me: 0 })?;
        it.settle();
        Ok(it)
    }

    pub(super) fn replica(&self, me: i32) -> &Replica {
        &self.spec.replicas[&key(me)]
    }

    fn act(&mut self, me: i32, action: Action) -> Guarded {
        self.spec.apply(key(me), &action)
    }

    fn enter(&mut self, me: i32, epoch: i32) -> Guarded {
        match epoch == self.replica(me).epoch {
            true => Ok(()),
            false => self.act(me, Action::LearnEpoch(epoch)),
        }
    }

    fn store_vote(&mut self, me: i32, syncs: bool) -> Guarded {
        self.unsynced += u8::from(!syncs);
        let it = self.replica(me);
        match syncs {
            true => self.act(me, Action::StoreVote((it.epoch, it.vote))),
            false => Ok(()),
        }
    }

    fn write(&mut self, me: i32, base: i64, record: u8, syncs: bool) -> Guarded {
        self.logs[me as usize] = self.logs[me as usize].with(base, record);
        self.unsynced += u8::from(!syncs);
        match syncs {
            true => self.act(
                me,
                Action::Sync {
                    to: base + 1,
                    confirmed: base + 1,
                },
            ),
            false => Ok(()),
        }
    }

    fn append(&mut self, me: i32, epoch: i32, base: i64, syncs: bool) -> Guarded {
        self.act(
            me,
            Action::Append {
                epoch,
                base,
                next: base + 1,
            },
        )?;
        self.records += 1;
        let term = self.replica(me).epoch as usize;
        self.terms[term] = self.terms[term].with(base, self.records);
        self.write(me, base, self.records, syncs)
    }

    /// A disk invents no records, so the new log is a prefix of the old one. As in `mapping`, the epoch of its last
    /// record counts as stored.
    fn restart(&mut self, me: i32, end: i64, forgets: bool) -> Guarded {
        let old = self.replica(me);
        let log = prefix(&old.log, end);
        let stored = if forgets {
            (old.stored.0 - 1, None)
        } else {
            old.stored
        };
        let stored = stored.max((log.tip().epoch.unwrap_or(0), None));
        let voters = old
            .voters
            .iter()
            .filter(|(at, _)| *at <= end)
            .cloned()
            .collect();
        let new = Replica {
            epoch: stored.0,
            vote: stored.1,
            stored,
            log,
            durable: end,
            voters,
            ..Replica::default()
        };
        self.spec.open(key(me), &new)?;
        self.logs[me as usize] = self.logs[me as usize].before(end);
        Ok(())
    }

    /// A fetch arrives as it was sent. The leader is also offered one that is further than any of that replica.
    fn receive_fetches(&mut self, me: i32) {
        let (epoch, all) = (self.replica(me).epoch, self.replica(me).log.tip());
        let mut fetches = Vec::new();
        for replica in (0..self.spec.replicas.len() as i32).filter(|it| *it != me) {
            let sent = self
                .fetches
                .iter()
                .filter(|it| (it.0, it.1) == (epoch, replica))
                .map(|it| it.2);
            let is_forged = sent.clone().all(|it| it.end < all.end);
            fetches.extend(
                sent.chain(is_forged.then_some(all))
                    .map(|from| (key(replica), from)),
            );
        }
        for (replica, from) in fetches {
            // One that is refused has not arrived.
            let _ = self.act(me, Action::ReceiveFetch { replica, from });
        }
    }

    /// A fetch that was sent only adds choices, so a replica follows and fetches as soon as the guards allow it.
    fn send_fetches(&mut self, me: i32) {
        let it = self.replica(me);
        let leader = self.spec.terms.get(&it.epoch).and_then(|it| it.leader);
        if let Some(Key(leader, _)) =
            leader.filter(|leader| it.role == Role::Unattached && *leader != key(me))
        {
            let _ = self.act(me, Action::BecomeFollower { leader });
        }
        let it = self.replica(me);
        if !matches!(it.role, Role::Follower { .. }) {
            return;
        }
        let epoch = it.epoch;
        for from in [it.log.tip_at(it.durable), it.log.tip()] {
            if from.end > 0 && self.act(me, Action::SendFetch { from }).is_ok() {
                match self
                    .fetches
                    .binary_search_by_key(&(epoch, me, from.epoch), |it| (it.0, it.1, it.2.epoch))
                {
                    Ok(at) => self.fetches[at].2 = self.fetches[at].2.max(from),
                    Err(at) => self.fetches.insert(at, (epoch, me, from)),
                }
            }
        }
    }

    fn receive_answer(&mut self, me: i32) -> Guarded {
        let it = self.replica(me);
        self.act(
            me,
            Action::ReceiveAnswer {
                epoch: it.epoch,
                from: it.log.tip(),
            },
        )
    }

    fn probe(&mut self, me: i32, probe: Probe) -> Guarded {
        match probe {
            Probe::LearnCommit { to } => {
                self.act(me, Action::LearnCommit { to })?;
                self.committed
                    .confirm(self.logs[me as usize], to, &mut self.broken);
            }
            Probe::InstallSnapshot { epoch, end } => {
                let (at, records) = (
                    self.spec.terms[&epoch].log.tip_at(end),
                    self.terms[epoch as usize].before(end),
                );
                let mut changes = (0..end).map(|it| self.changes[usize::from(records.at(it))]);
                let voters = changes
                    .rfind(|it| it.0 != 0)
                    .map_or_else(|| self.replica(me).voters[0].1.clone(), keys);
                self.act(me, Action::InstallSnapshot { at, voters })?;
                self.logs[me as usize] = records;
                self.committed.confirm(records, end, &mut self.broken);
            }
        }
        Ok(())
    }

    fn synced(&self, me: i32) -> i64 {
        let (durable, stalled) = (
            self.replica(me).durable,
            self.stalled.filter(|it| it.0 == me),
        );
        stalled.map_or(durable, |it| it.1.min(durable))
    }

    /// Whether `me` would win in a new epoch with its first `end` records, after all others have lost power.
    fn could_win(&self, me: i32, end: i64) -> bool {
        let it = self.replica(me);
        let Some((_, voters)) = it.voters.iter().rfind(|(at, _)| *at <= end) else {
            return false;
        };
        let agrees = |voter: &&Key| {
            self.replica(voter.0).log.tip_at(self.synced(voter.0)) <= it.log.tip_at(end)
        };
        2 * voters.iter().filter(agrees).count() > voters.len()
    }
}

impl World for State {
    type Step = Step;

    fn take(&mut self, step: Step) -> Result<bool, String> {
        match step {
            Step::Campaign { me, syncs } => {
                self.act(me, Action::Campaign)?;
                self.store_vote(me, syncs)?;
            }
            Step::Vote {
                me,
                candidate,
                syncs,
            } => {
                let (epoch, log_end) = (
                    self.replica(candidate).epoch,
                    self.replica(candidate).log.tip(),
                );
                let (candidate, voter) = (key(candidate), key(me));
                let asked = Some(VoteRequest {
                    epoch,
                    candidate,
                    voter,
                    log_end,
                });
                self.enter(me, epoch)?;
                self.act(me, Action::Vote { candidate, asked })?;
                self.store_vote(me, syncs)?;
            }
            Step::Lead { me } => {
                let epoch = self.replica(me).epoch;
                let before = self.spec.terms.get(&epoch).and_then(|it| it.leader);
                self.act(me, Action::BecomeLeader)?;
                self.terms[epoch as usize] = self.logs[me as usize];
                self.broken.unless(before.is_none(), ONE_LEADER);
            }
            Step::Follow {
                me,
                leader,
                epoch,
                syncs,
            } => {
                self.enter(me, epoch)?;
                self.act(me, Action::BecomeFollower { leader })?;
                self.store_vote(me, syncs)?;
            }
            Step::Sync { me, is_confirmed } => {
                let (to, durable) = (self.replica(me).log.end, self.replica(me).durable);
                let confirmed = if is_confirmed { to } else { durable };
                self.act(me, Action::Sync { to, confirmed })?;
                self.stalled = self.stalled.or((!is_confirmed).then_some((me, durable)));
                self.store_vote(me, true)?;
            }
            Step::Restart { me, keeps, forgets } => self.restart(me, keeps, forgets)?,
            Step::Append {
                me,
                epoch,
                base,
                syncs,
            } => self.append(me, epoch, base, syncs)?,
            Step::ChangeVoters { me, voters } => {
                let it = self.replica(me);
                if it.latest_voters() != keys(voters) {
                    self.append(me, it.epoch, it.log.end, true)?;
                    self.act(
                        me,
                        Action::ChangeVoters {
                            voters: keys(voters),
                        },
                    )?;
                    self.changes[usize::from(self.records)] = voters;
                    self.voter_changes += 1;
                }
            }
            Step::Found { me } => self.act(
                me,
                Action::Found {
                    voters: vec![key(me)],
                },
            )?,
            Step::Commit { me, to } => {
                let it = self.replica(me);
                // With all guards, only a leader can use them.
                let can_use = it.role == Role::Leader || removal::is_any_removed();
                if can_use && to > it.high_watermark {
                    self.receive_fetches(me);
                }
                self.act(me, Action::Commit { to })?;
                self.committed
                    .commit(self.logs[me as usize], to, &mut self.broken);
            }
            Step::Copy { me, epoch, syncs } => {
                self.receive_answer(me)?;
                let it = self.replica(me);
                let (base, record) = (it.log.end, self.terms[it.epoch as usize].at(it.log.end));
                let voters =
                    Some(keys(self.changes[usize::from(record)])).filter(|it| !it.is_empty());
                self.act(
                    me,
                    Action::Copy {
                        epoch,
                        base,
                        next: base + 1,
                        voters,
                    },
                )?;
                self.write(me, base, record, syncs)?;
            }
            Step::Truncate { me, to } => {
                self.receive_answer(me)?;
                self.act(me, Action::Truncate { to })?;
                self.logs[me as usize] = self.logs[me as usize].before(to);
            }
            Step::Probe { me, probe } => return self.probe(me, probe).map(|()| false),
        }
        Ok(true)
    }

    fn judge(&mut self) -> bool {
        let holds = (0..self.spec.replicas.len() as i32).all(|me| {
            let mut ends = self.synced(me)..=self.replica(me).log.end;
            ends.all(|end| {
                self.logs[me as usize]
                    .before(end)
                    .starts_with(self.committed)
                    || !self.could_win(me, end)
            })
        });
        self.broken.unless(holds, WINNERS_COMPLETE);
        self.broken == Broken::default()
    }

    fn settle(&mut self) {
        (0..self.spec.replicas.len() as i32).for_each(|me| self.send_fetches(me));
        for it in self.spec.replicas.values_mut() {
            // These can arrive again when they are needed.
            it.matched.clear();
            if it.role != Role::Leader {
                // A replica without a high watermark may do all that one with it may.
                (it.epoch_start, it.high_watermark) = (0, 0);
            }
        }
        let Quorum { replicas, terms } = &mut self.spec;
        let has = |role, epoch| {
            replicas
                .values()
                .any(|it| (it.role, it.epoch) == (role, epoch))
        };
        // Nobody can count the votes or the fetches of such an epoch any more.
        let is_decided = |epoch| {
            !has(Role::Candidate, epoch) && replicas.values().all(|it| it.stored.0 >= epoch)
        };
        // Without a guard, a leader that has restarted might still count.
        let is_counted = |epoch| {
            has(Role::Leader, epoch) || removal::is_any_removed() && has(Role::Unattached, epoch)
        };
        self.fetches.retain(|it| is_counted(it.0));
        for (&epoch, term) in terms.iter_mut() {
            term.votes.retain(|_, _| !is_decided(epoch));
            term.fetched.retain(|_, _| is_counted(epoch));
        }
        terms.retain(|_, it| *it != Default::default());
    }
}
