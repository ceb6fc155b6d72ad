//! Answers requests of other replicas: votes, and announcements of leaders.

use types::{BrokerId, LeaderEpoch, Mono, NextOffset, sometimes};

use crate::election::Role;
use crate::message::{Effect, Outcome, Refusal, Reply, Request};
use crate::quorum::QuorumReplica;
use crate::voters::ReplicaKey;

/// One wrong request must not use up all epochs. A replica that really is further behind learns the
/// epoch from the answers to its own requests.
const EPOCH_JUMP_MAX: i32 = 100;

/// The answer after this replica has resigned.
pub(crate) fn stopped() -> Reply {
    Reply {
        epoch: LeaderEpoch::NONE,
        leader: BrokerId::NONE,
        outcome: Outcome::Refused(Refusal::NotLeader),
    }
}

impl QuorumReplica {
    pub(crate) fn answer(
        &mut self,
        now: Mono,
        token: u64,
        request: Request,
        out: &mut Vec<Effect>,
    ) {
        if self.role == Role::Resigned {
            sometimes!(Uncommon: "a request reaches a voter that has resigned");
            let reply = stopped();
            return out.push(Effect::Answer { token, reply });
        }
        let (Request::Vote { epoch, .. }
        | Request::BeginEpoch { epoch, .. }
        | Request::EndEpoch { epoch, .. }
        | Request::Fetch { epoch, .. }) = request;
        if epoch.0 > self.epoch().0.saturating_add(EPOCH_JUMP_MAX) {
            return self.answer_request(token, Outcome::Refused(Refusal::UnknownEpoch), out);
        }
        self.compare_with_sender(now, &request, out);
        let outcome = match request {
            Request::Vote {
                epoch,
                candidate,
                voter,
                last_epoch,
                log_end,
                is_pre_vote,
            } => {
                let candidate_end = (last_epoch, log_end);
                self.answer_vote(
                    now,
                    epoch,
                    candidate,
                    voter,
                    candidate_end,
                    is_pre_vote,
                    out,
                )
            }
            Request::BeginEpoch {
                epoch,
                leader,
                voter,
            } => self.begin_epoch(now, epoch, leader, voter, out),
            Request::EndEpoch {
                epoch,
                leader,
                successors,
            } => self.end_epoch(now, epoch, leader, &successors, out),
            Request::Fetch {
                epoch,
                replica,
                from,
                last_epoch,
                high_watermark,
            } => {
                return self.answer_fetch(
                    now,
                    token,
                    epoch,
                    replica,
                    from,
                    last_epoch,
                    high_watermark,
                    out,
                );
            }
        };
        self.answer_request(token, outcome, out);
    }

    pub(crate) fn answer_request(&mut self, token: u64, outcome: Outcome, out: &mut Vec<Effect>) {
        let reply = Reply {
            epoch: self.election.leader_epoch,
            leader: self.election.leader_id,
            outcome,
        };
        self.send_when_vote_durable(Effect::Answer { token, reply }, out);
    }

    fn answer_vote(
        &mut self,
        now: Mono,
        epoch: LeaderEpoch,
        candidate: ReplicaKey,
        voter: ReplicaKey,
        candidate_end: (LeaderEpoch, NextOffset),
        is_pre_vote: bool,
        out: &mut Vec<Effect>,
    ) -> Outcome {
        if epoch < self.election.leader_epoch {
            sometimes!(Common: "a candidate asks in an old epoch");
            return Outcome::Refused(Refusal::FencedEpoch);
        }
        if voter != self.config.me {
            sometimes!(Uncommon: "a candidate asks a voter that has a new disk");
            return Outcome::Refused(Refusal::WrongVoter);
        }
        self.observe_epoch(now, epoch, BrokerId::NONE, out);
        // The candidate's log must be at least as complete as ours, because ours can contain
        // committed records (Raft §5.4.1).
        let is_up_to_date = candidate_end >= (self.last_epoch(), self.log_end);
        let epoch_of_vote = LeaderEpoch(epoch.0.saturating_add(is_pre_vote.into()));
        // An observer votes, too: it may not know yet that it is a voter.
        let granted = is_up_to_date
            && self.may_support(candidate.id, candidate_end, epoch_of_vote)
            && match self.role {
                Role::Leader(_) | Role::Resigned => false,
                Role::Follower { has_heard, .. } => is_pre_vote && !has_heard,
                Role::Candidate(_) => is_pre_vote,
                Role::Unattached | Role::Prospective { .. } => {
                    is_pre_vote || self.election.voted.is_none_or(|voted| voted == candidate)
                }
            };
        sometimes!(Common: "a voter refuses a candidate with a shorter log" if !is_up_to_date);
        sometimes!(Common: "a voter has already voted for another"
            if is_up_to_date && !granted && !is_pre_vote);
        sometimes!(Common: "a node votes before it knows that it is a voter"
            if granted && !self.is_voter());
        if granted && !is_pre_vote && self.election.voted != Some(candidate) {
            self.role = Role::Unattached;
            self.election.voted = Some(candidate);
            out.push(Effect::PersistElection(self.election));
            self.set_election_timer(now, out);
        }
        let own_end = (self.last_epoch(), self.log_end);
        if !granted && (candidate_end, candidate) < (own_end, self.config.me) {
            self.break_tie(now, is_pre_vote, out);
        }
        Outcome::Vote { granted }
    }

    fn begin_epoch(
        &mut self,
        now: Mono,
        epoch: LeaderEpoch,
        leader: BrokerId,
        voter: ReplicaKey,
        out: &mut Vec<Effect>,
    ) -> Outcome {
        if epoch < self.election.leader_epoch {
            sometimes!(Uncommon: "a replaced quorum leader announces itself");
            return Outcome::Refused(Refusal::FencedEpoch);
        }
        if voter != self.config.me {
            return Outcome::Refused(Refusal::WrongVoter);
        }
        self.observe_epoch(now, epoch, leader, out);
        Outcome::Noted
    }

    /// The leader has resigned. The voters with the longest logs start an election first.
    fn end_epoch(
        &mut self,
        now: Mono,
        epoch: LeaderEpoch,
        leader: BrokerId,
        successors: &[ReplicaKey],
        out: &mut Vec<Effect>,
    ) -> Outcome {
        if epoch < self.election.leader_epoch {
            return Outcome::Refused(Refusal::FencedEpoch);
        }
        self.observe_epoch(now, epoch, BrokerId::NONE, out);
        let followed =
            matches!(self.role, Role::Follower { leader: followed, .. } if followed == leader);
        if followed {
            sometimes!(Common: "a quorum leader hands over to its followers");
            self.ended_epoch = epoch;
            self.step_down(out);
            self.fetch(out);
        }
        if self.role == Role::Unattached && self.may_lead() {
            let place = successors.iter().position(|key| *key == self.config.me);
            let place = i64::try_from(place.unwrap_or(successors.len())).unwrap_or(i64::MAX);
            let rest = place.saturating_mul(self.config.election_timeout_ms / 10);
            let rest = rest.min(self.config.election_timeout_ms);
            self.set_timer(crate::message::Timer::Election, now, rest, out);
        }
        Outcome::Noted
    }
}
