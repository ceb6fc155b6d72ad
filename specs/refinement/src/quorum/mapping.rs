//! Maps the steps of [`raft::QuorumReplica`] to actions.

use raft::{
    Effect, Input, Outcome, QuorumConfig, QuorumReplica, Recovered, ReplicaKey, Request, Timer,
    VoterSet,
};
use types::{LeaderEpoch, NextOffset};

use super::spec::{Action, Key, Quorum, Replica, Role, VoteRequest};
use crate::log::{Log, Tip};
use crate::{Environment, Fault, Refusal};

/// What the core and the specification must agree on, beside the voters. A log changes only at its end.
#[derive(Debug, PartialEq)]
struct State {
    role: Role,
    epoch: i32,
    vote: Option<Key>,
    log_end: Tip,
    durable: i64,
    high_watermark: i64,
}

impl State {
    fn of_core(core: &QuorumReplica) -> State {
        State {
            role: match core.role() {
                raft::Role::Unattached | raft::Role::Prospective { .. } | raft::Role::Resigned => {
                    Role::Unattached
                }
                raft::Role::Follower { leader, .. } => Role::Follower { leader: leader.0 },
                raft::Role::Candidate(_) => Role::Candidate,
                raft::Role::Leader(_) => Role::Leader,
            },
            epoch: core.epoch().0,
            vote: core.election().voted.map(key),
            log_end: tip(core.last_epoch(), core.log_end()),
            durable: core.durable_end().0,
            high_watermark: core.high_watermark().0,
        }
    }

    fn of_spec(it: &Replica) -> State {
        State {
            role: it.role,
            epoch: it.epoch,
            vote: it.vote,
            log_end: it.log.tip(),
            durable: it.durable,
            high_watermark: it.high_watermark,
        }
    }
}

impl Quorum {
    /// The host makes a replica from what is on its disk.
    pub fn opened(
        &mut self,
        config: &QuorumConfig,
        found: &Recovered,
        environment: Environment<'_>,
    ) -> Result<(), Refusal> {
        let (me, snapshot) = (
            key(config.me),
            tip(found.snapshot.epoch, found.snapshot.end),
        );
        let later = (found.epochs.entries().iter()).filter(|it| Some(it.epoch.0) > snapshot.epoch);
        let epochs = (snapshot
            .epoch
            .map(|epoch| (epoch, snapshot.end - 1))
            .into_iter())
        .chain(later.map(|it| (it.epoch.0, it.start.0)));
        let log = Log::new(0, found.log_end.0, epochs);
        // A follower copies records before its new epoch is durable.
        let stored = (found.election.leader_epoch.0, found.election.voted.map(key))
            .max((log.tip().epoch.unwrap_or(0), None));
        let changes = (found.voters.iter()).map(|(at, voters)| (at.next().0, keys(voters)));
        let replica = Replica {
            epoch: stored.0,
            vote: stored.1,
            stored,
            log,
            durable: found.durable_end.0,
            high_watermark: snapshot.end,
            voters: [(0, keys(&config.voters))]
                .into_iter()
                .chain(changes)
                .collect(),
            ..Replica::default()
        };
        let mut result = self.open(me, &replica);
        if result.is_err() && environment(Fault::LoseDurableState) {
            self.lose_disk(me, stored);
            result = self.open(me, &replica);
        }
        result.map_err(|guard| Refusal::of(&format_args!("Open"), guard))
    }

    /// The replica `me` has handled `input`, and has returned `effects`.
    pub fn stepped(
        &mut self,
        me: ReplicaKey,
        core: &QuorumReplica,
        input: &Input,
        effects: &[Effect],
    ) -> Result<(), Refusal> {
        let mut step = Step {
            spec: self,
            me: key(me),
            core,
            after: State::of_core(core),
            input,
        };
        step.take_input()?;
        step.take_part_in_election()?;
        effects
            .iter()
            .try_for_each(|effect| step.carry_out(effect))?;
        step.finish()
    }
}

struct Step<'a> {
    spec: &'a mut Quorum,
    me: Key,
    core: &'a QuorumReplica,
    after: State,
    input: &'a Input,
}

impl<'a> Step<'a> {
    fn act(&mut self, action: Action) -> Result<(), Refusal> {
        (self.spec.apply(self.me, &action)).map_err(|guard| Refusal::of(&action, guard))
    }

    /// The replica in the specification, after the actions so far.
    fn now(&self) -> &Replica {
        (self.spec.replicas.get(&self.me)).expect("a replica is opened before it steps")
    }

    fn take_input(&mut self) -> Result<(), Refusal> {
        let heard = match self.input {
            Input::Request {
                request:
                    Request::Vote { epoch, .. }
                    | Request::BeginEpoch { epoch, .. }
                    | Request::EndEpoch { epoch, .. }
                    | Request::Fetch { epoch, .. },
                ..
            } => epoch.0,
            Input::Reply { reply, .. } => reply.epoch.0,
            // A replica that gives up on comparing logs skips epochs.
            Input::TimerFired(Timer::Comparison) => self.after.epoch,
            _ => 0,
        };
        if heard.min(self.after.epoch) > self.now().epoch {
            self.act(Action::LearnEpoch(heard))?;
        }
        match *self.input {
            Input::ElectionPersisted(it) => {
                self.act(Action::StoreVote((it.leader_epoch.0, it.voted.map(key))))
            }
            Input::TimerFired(Timer::CheckQuorum) => self.act(Action::CheckQuorum),
            Input::Synced { fence, upto } if self.after.durable > self.now().durable => {
                self.act(Action::Sync {
                    to: self.after.durable,
                    confirmed: if fence == self.core.fence() {
                        upto.0
                    } else {
                        0
                    },
                })
            }
            Input::Request {
                request:
                    Request::Fetch {
                        epoch,
                        replica,
                        from,
                        last_epoch,
                        ..
                    },
                ..
            } if (self.now().role, self.now().epoch) == (Role::Leader, epoch.0) => {
                self.act(Action::ReceiveFetch {
                    replica: key(replica),
                    from: tip(last_epoch, from),
                })
            }
            Input::SnapshotInstalled {
                snapshot,
                ref voters,
            } if self.after.high_watermark != self.now().high_watermark => {
                self.act(Action::InstallSnapshot {
                    at: tip(snapshot.epoch, snapshot.end),
                    voters: keys(voters),
                })
            }
            _ => Ok(()),
        }
    }

    fn take_part_in_election(&mut self) -> Result<(), Refusal> {
        let State {
            role, epoch, vote, ..
        } = self.after;
        let is_new = (epoch, vote) != (self.now().epoch, self.now().vote);
        match vote {
            Some(vote) if is_new && vote == self.me => {
                if self.now().latest_voters().is_empty() {
                    self.act(Action::Found {
                        voters: keys(self.core.voters().latest()),
                    })?;
                }
                self.act(Action::Campaign)?;
            }
            Some(candidate) if is_new => self.act(Action::Vote {
                candidate,
                asked: vote_request(self.input),
            })?,
            _ => {}
        }
        match role {
            Role::Leader
                if role != self.now().role && !matches!(self.input, Input::TimerFired(_)) =>
            {
                self.act(Action::BecomeLeader)
            }
            Role::Follower { leader } if role != self.now().role => {
                self.act(Action::BecomeFollower { leader })
            }
            _ => Ok(()),
        }
    }

    fn carry_out(&mut self, effect: &Effect) -> Result<(), Refusal> {
        match *effect {
            Effect::AppendLeaderChange {
                base_offset, epoch, ..
            } => self.act(Action::Append {
                epoch: epoch.0,
                base: base_offset.0,
                next: base_offset.next().0,
            }),
            Effect::Append {
                base_offset, epoch, ..
            } => self.act(Action::Append {
                epoch: epoch.0,
                base: base_offset.0,
                next: self.after.log_end.end,
            }),
            Effect::AppendVoters {
                base_offset,
                epoch,
                ref voters,
                ..
            } => {
                self.act(Action::Append {
                    epoch: epoch.0,
                    base: base_offset.0,
                    next: base_offset.next().0,
                })?;
                self.act(Action::ChangeVoters {
                    voters: keys(voters),
                })
            }
            Effect::AppendFetched { batches: count, .. } => {
                let Some(Outcome::Records { batches, .. }) = self.receive_answer()? else {
                    return Ok(());
                };
                batches.iter().take(count).try_for_each(|it| {
                    self.act(Action::Copy {
                        epoch: it.epoch.0,
                        base: it.base.0,
                        next: it.next.0,
                        voters: it.voters.as_ref().map(keys),
                    })
                })
            }
            Effect::Truncate { to, .. } => match self.receive_answer()? {
                Some(_) => self.act(Action::Truncate { to: to.0 }),
                None => Ok(()),
            },
            Effect::CommittedUpto(to) if self.now().role == Role::Leader => {
                self.act(Action::Commit { to: to.0 })
            }
            Effect::CommittedUpto(to) => self.act(Action::LearnCommit { to: to.0 }),
            Effect::Send {
                request:
                    Request::Fetch {
                        epoch,
                        from,
                        last_epoch,
                        ..
                    },
                ..
            } if epoch.0 == self.now().epoch => self.act(Action::SendFetch {
                from: tip(last_epoch, from),
            }),
            _ => Ok(()),
        }
    }

    fn finish(&mut self) -> Result<(), Refusal> {
        if self.after.role == Role::Unattached && self.now().role != Role::Unattached {
            self.act(Action::StepDown)?;
        }
        let (now, voters) = (self.now(), self.core.voters().latest());
        Refusal::unless_equal(&State::of_spec(now), &self.after)?;
        if voters
            .iter()
            .map(key)
            .eq(now.latest_voters().iter().copied())
        {
            return Ok(());
        }
        Refusal::unless_equal(&now.latest_voters(), &&keys(voters)[..])
    }

    /// Without an answer there is no action, and nothing explains a change of the log.
    fn receive_answer(&mut self) -> Result<Option<&'a Outcome>, Refusal> {
        let Input::Reply {
            request: Request::Fetch {
                from, last_epoch, ..
            },
            reply,
        } = self.input
        else {
            return Ok(None);
        };
        self.act(Action::ReceiveAnswer {
            epoch: reply.epoch.0,
            from: tip(*last_epoch, *from),
        })?;
        Ok(Some(&reply.outcome))
    }
}

fn vote_request(input: &Input) -> Option<VoteRequest> {
    match *input {
        Input::Request {
            request:
                Request::Vote {
                    epoch,
                    candidate,
                    voter,
                    last_epoch,
                    log_end,
                    is_pre_vote: false,
                },
            ..
        } => Some(VoteRequest {
            epoch: epoch.0,
            candidate: key(candidate),
            voter: key(voter),
            log_end: tip(last_epoch, log_end),
        }),
        _ => None,
    }
}

fn tip(epoch: LeaderEpoch, end: NextOffset) -> Tip {
    Tip {
        epoch: (end.0 > 0).then_some(epoch.0),
        end: end.0,
    }
}

fn key(it: ReplicaKey) -> Key {
    Key(it.id.0, it.directory_id.0)
}

fn keys(voters: &VoterSet) -> Vec<Key> {
    voters.iter().map(key).collect()
}
