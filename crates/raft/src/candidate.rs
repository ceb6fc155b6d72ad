//! Elections: the pre-vote, then the vote.

use std::collections::BTreeSet;

use types::{BrokerId, LeaderEpoch, Mono, sometimes};

use crate::election::{Ballot, Role};
use crate::message::{Effect, Request, Timer};
use crate::quorum::QuorumReplica;
use crate::voters::ReplicaKey;

impl QuorumReplica {
    pub(crate) fn election_timeout(&mut self, now: Mono, out: &mut Vec<Effect>) {
        match self.role {
            Role::Leader(_) | Role::Resigned => return,
            Role::Unattached
            | Role::Prospective { .. }
            | Role::Candidate(_)
            | Role::Follower { .. } => {}
        }
        sometimes!(Uncommon: "a candidate's time runs out"
            if matches!(self.role, Role::Candidate(_)));
        if self.may_lead() {
            self.start_pre_vote(now, out);
        } else {
            sometimes!(Common: "an observer loses its leader");
            self.step_down(out);
            self.fetch(out);
        }
    }

    /// Starts a pre-vote: asks the others whether they would vote for this replica. Without it, a
    /// replica that was disconnected for a while would return with a higher epoch and end a working
    /// leadership (KIP-996).
    pub(crate) fn start_pre_vote(&mut self, now: Mono, out: &mut Vec<Effect>) {
        let lost = match self.role {
            Role::Follower { leader, .. } => leader,
            Role::Prospective { lost, .. } => lost,
            _ => BrokerId::NONE,
        };
        self.step_down(out);
        let ballot = Ballot {
            granted: BTreeSet::from([self.config.me]),
            refused: BTreeSet::new(),
        };
        if self.voters.latest().is_majority(&ballot.granted) {
            return self.campaign(now, out);
        }
        self.role = Role::Prospective { ballot, lost };
        self.set_election_timer(now, out);
        self.request_votes(out);
        // The old leader may still be there.
        self.fetch(out);
    }

    /// Votes for itself in the next epoch. The vote counts only when it is durable. Otherwise the
    /// replica could lead, lose power, forget its vote, and lead again in the same epoch.
    pub(crate) fn campaign(&mut self, now: Mono, out: &mut Vec<Effect>) {
        let epoch = self.election.leader_epoch.0;
        let Some(next) = epoch.checked_add(1) else {
            return self.resign(Some("there are no epochs left".to_string()), out);
        };
        sometimes!(Rare: "a voter stands for election before its addition is durable"
            if !self.voters.as_of(self.durable_end).contains(self.config.me));
        self.enter_epoch(LeaderEpoch(next), Some(self.config.me), out);
        self.role = Role::Candidate(Ballot::default());
        if !self.voters.latest().is_only(self.config.me) {
            self.set_election_timer(now, out);
            self.request_votes(out);
        }
    }

    pub(crate) fn count_own_vote(&mut self, now: Mono, out: &mut Vec<Effect>) {
        if let Role::Candidate(ballot) = &mut self.role
            && ballot.granted.insert(self.config.me)
        {
            if !self.voters.latest().is_only(self.config.me) {
                // The other voters are asked only now.
                self.set_election_timer(now, out);
            }
            self.count_votes(now, out);
        }
    }

    /// Asks all voters that have not answered in this round.
    pub(crate) fn request_votes(&mut self, out: &mut Vec<Effect>) {
        let (ballot, is_pre_vote) = match &self.role {
            Role::Prospective { ballot, .. } => (ballot, true),
            Role::Candidate(ballot) => (ballot, false),
            _ => return,
        };
        let me = self.config.me;
        let has_answered =
            |voter: &ReplicaKey| ballot.granted.contains(voter) || ballot.refused.contains(voter);
        let asked: Vec<ReplicaKey> = (self.voters.latest().iter())
            .filter(|voter| *voter != me && !has_answered(voter))
            .collect();
        for voter in asked {
            let request = Request::Vote {
                epoch: self.election.leader_epoch,
                candidate: me,
                voter,
                last_epoch: self.last_epoch(),
                log_end: self.log_end,
                is_pre_vote,
            };
            let to = Some(voter.id);
            self.send_when_vote_durable(Effect::Send { to, request }, out);
        }
    }

    pub(crate) fn vote_answered(
        &mut self,
        now: Mono,
        epoch: LeaderEpoch,
        voter: ReplicaKey,
        was_pre_vote: bool,
        granted: bool,
        out: &mut Vec<Effect>,
    ) {
        // The answer to a pre-vote is not a vote, even if the epoch is the same.
        let ballot = match &mut self.role {
            Role::Prospective { ballot, .. } if was_pre_vote => ballot,
            Role::Candidate(ballot) if !was_pre_vote => ballot,
            _ => return,
        };
        if epoch != self.election.leader_epoch {
            sometimes!(Uncommon: "a vote arrives from an earlier epoch");
            return;
        }
        if granted {
            ballot.granted.insert(voter);
        } else {
            ballot.refused.insert(voter);
        }
        self.count_votes(now, out);
    }

    fn count_votes(&mut self, now: Mono, out: &mut Vec<Effect>) {
        let voters = self.voters.latest();
        let (Role::Prospective { ballot, .. } | Role::Candidate(ballot)) = &self.role else {
            return;
        };
        if voters.is_majority(&ballot.granted) {
            if matches!(self.role, Role::Prospective { .. }) {
                let next = LeaderEpoch(self.epoch().0.saturating_add(1));
                let own_end = (self.last_epoch(), self.log_end);
                return match self.may_support(self.config.me.id, own_end, next) {
                    true => self.campaign(now, out),
                    false => self.begin_wait(now, out),
                };
            }
            sometimes!(Rare: "a candidate wins before its own vote is durable"
                if !ballot.granted.contains(&self.config.me));
            // There is a majority, but the own vote is not durable yet. This replica leads when it
            // is.
            if ballot.granted.contains(&self.config.me) {
                let granted = ballot.granted.clone();
                self.lead(now, granted, out);
            }
        } else if voters.is_majority(&ballot.refused) {
            sometimes!(Common: "a majority refuses to vote for a candidate");
            // The election is lost. If no other candidate wins, the next round starts soon.
            let rest = self.random_ms(self.config.election_timeout_ms);
            self.set_timer(Timer::Election, now, rest, out);
        }
    }

    pub(crate) fn leader_gone(&mut self, now: Mono, gone: BrokerId, out: &mut Vec<Effect>) {
        if let Role::Follower { leader, has_heard } = &mut self.role
            && *leader == gone
        {
            sometimes!(Common: "a voter has evidence that its leader is gone");
            *has_heard = false;
            if std::mem::replace(&mut self.suspects_leader, true) {
                return;
            }
            // All followers notice this at about the same time. They take turns, so that they do not
            // split the vote. If the leader is still there, the pre-vote fails and nothing happens.
            let is_before_me = |voter: &ReplicaKey| voter.id != gone && *voter < self.config.me;
            let place = match self.may_lead() {
                true => self.voters.latest().iter().filter(is_before_me).count() as i64,
                false => 0,
            };
            let turn_ms = self.config.election_timeout_ms / 20;
            self.set_timer(Timer::Election, now, turn_ms / 4 + place * turn_ms, out);
        }
    }

    /// This replica has refused its vote to a worse candidate. If both wait for each other's vote,
    /// the better one tries again soon.
    pub(crate) fn break_tie(&mut self, now: Mono, is_pre_vote: bool, out: &mut Vec<Effect>) {
        let part = match &self.role {
            Role::Prospective { ballot, .. } if !ballot.refused.is_empty() => 20,
            Role::Candidate(_) if !is_pre_vote => 5,
            _ => return,
        };
        sometimes!(Uncommon: "a voter with a better log breaks a tie");
        self.set_timer(
            Timer::Election,
            now,
            self.config.election_timeout_ms / part,
            out,
        );
    }
}
