//! Copies the leader's log, and finds the leader.
//!
//! There is one fetch at a time. It starts at the end of the log, and only when the whole log is
//! durable, because the leader takes this offset for the match index of the replica (Raft).

use types::{BrokerId, LeaderEpoch, Mono, NextOffset, sometimes};

use crate::election::Role;
use crate::message::{Batch, Effect, Fence, Outcome, Refusal, Reply, Request, SnapshotId, Timer};
use crate::quorum::QuorumReplica;
use crate::voters::VoterSet;

impl QuorumReplica {
    /// Sends a fetch if none is in flight and the log is durable.
    pub(crate) fn fetch(&mut self, out: &mut Vec<Effect>) {
        let to = match self.role {
            Role::Leader(_) | Role::Resigned => return,
            Role::Follower { leader, .. } => Some(leader),
            // The old leader may still be there.
            Role::Prospective { lost, .. } => Some(lost).filter(|lost| *lost != BrokerId::NONE),
            Role::Unattached | Role::Candidate(_) => None,
        };
        let all_is_durable = self.durable_end == self.log_end;
        if self.asked.is_some() || !all_is_durable {
            return;
        }
        let request = Request::Fetch {
            epoch: self.election.leader_epoch,
            replica: self.config.me,
            from: self.log_end,
            last_epoch: self.last_epoch(),
            high_watermark: self.high_watermark,
        };
        self.asked = Some(request.clone());
        self.send_when_vote_durable(Effect::Send { to, request }, out);
    }

    pub(crate) fn reply(
        &mut self,
        now: Mono,
        request: Request,
        reply: Reply,
        out: &mut Vec<Effect>,
    ) {
        if self.role == Role::Resigned {
            return;
        }
        let Reply {
            epoch,
            leader,
            outcome,
        } = reply;
        let is_leaders_own = matches!(
            outcome,
            Outcome::Records { .. } | Outcome::Diverging { .. } | Outcome::Snapshot(_)
        );
        // The other replica has not noticed yet that the leader is gone.
        let is_old_news = epoch == self.election.leader_epoch
            && !is_leaders_own
            && matches!(self.role, Role::Prospective { lost, .. } if lost == leader);
        sometimes!(Common: "a voter hears of the leader that it has given up" if is_old_news);
        let is_awaited = self.asked.as_ref() == Some(&request);
        if is_awaited {
            self.asked = None;
        }
        if !is_old_news {
            self.observe_epoch(now, epoch, leader, out);
        }
        match request {
            Request::Vote {
                epoch: asked_in,
                voter,
                is_pre_vote,
                ..
            } => {
                if let Outcome::Vote { granted } = outcome {
                    self.vote_answered(now, asked_in, voter, is_pre_vote, granted, out);
                }
            }
            Request::BeginEpoch { voter, .. } => {
                if outcome == Outcome::Noted {
                    self.leader_acknowledged(voter);
                }
            }
            Request::EndEpoch { .. } => {}
            Request::Fetch { .. } => {
                // Ignore answers to fetches that were sent in another role or at another end of the
                // log.
                if is_awaited && self.asked.is_none() {
                    self.fetched(now, epoch, outcome, out);
                }
            }
        }
    }

    fn fetched(&mut self, now: Mono, epoch: LeaderEpoch, outcome: Outcome, out: &mut Vec<Effect>) {
        let Role::Follower { leader, .. } = self.role else {
            // The other replica did not know the leader.
            return self.retry_later(now, out);
        };
        if epoch != self.election.leader_epoch {
            sometimes!(Uncommon: "an answer of the quorum leader is from an old epoch");
            return self.retry_later(now, out);
        }
        let has_moved = match outcome {
            Outcome::Records {
                high_watermark,
                batches,
            } => {
                let is_empty = batches.is_empty();
                self.append_fetched(high_watermark, batches, out) || is_empty
            }
            Outcome::Diverging { epoch, end } => self.truncate(epoch, end, out),
            // A leader offers its snapshot only to a replica that lacks the last record in it.
            Outcome::Snapshot(snapshot) if snapshot.end <= self.committed_end() => {
                return self.resign_as_ahead(snapshot.end, out);
            }
            Outcome::Snapshot(snapshot) => {
                let from = leader;
                out.push(Effect::FetchSnapshot { from, snapshot });
                return self.leader_is_alive(now, out);
            }
            Outcome::Refused(_) | Outcome::Vote { .. } | Outcome::Noted => {
                return self.retry_later(now, out);
            }
        };
        self.leader_is_alive(now, out);
        if has_moved {
            self.fetch(out);
        } else {
            // An immediate retry would get the same answer.
            self.retry_later(now, out);
        }
    }

    pub(crate) fn retry_later(&self, now: Mono, out: &mut Vec<Effect>) {
        if self.role != Role::Resigned {
            self.set_timer(Timer::Retry, now, self.config.retry_backoff_ms, out);
        }
    }

    /// There was a sign of life from the leader.
    pub(crate) fn leader_is_alive(&mut self, now: Mono, out: &mut Vec<Effect>) {
        if let Role::Follower { has_heard, .. } = &mut self.role {
            *has_heard = true;
            self.set_follower_timer(now, out);
        }
    }

    /// Returns whether records were appended.
    fn append_fetched(
        &mut self,
        leader_high_watermark: NextOffset,
        batches: Vec<Batch>,
        out: &mut Vec<Effect>,
    ) -> bool {
        let mut taken = 0;
        for batch in batches {
            let follows = batch.base == self.log_end.position()
                && batch.next > self.log_end
                && batch.epoch >= self.last_epoch()
                && batch.epoch <= self.election.leader_epoch;
            if !follows {
                sometimes!(Rare: "fetched metadata do not continue the log");
                // A correct leader does not send this. Keep the batches before it.
                break;
            }
            self.epochs.assign(batch.epoch, batch.base);
            if let Some(voters) = batch.voters {
                self.voters.note(batch.base, voters);
            }
            self.log_end = batch.next;
            taken += 1;
        }
        if taken > 0 {
            out.push(Effect::AppendFetched {
                batches: taken,
                fence: self.fence,
            });
            self.request_sync(out);
        }
        // A log with a record of the leader's epoch has all that earlier leaders have committed.
        if self.last_epoch() == self.epoch() && leader_high_watermark <= self.log_end {
            self.comparison = None;
        }
        let committed = leader_high_watermark.min(self.log_end);
        if committed > self.high_watermark {
            self.high_watermark = committed;
            out.push(Effect::CommittedUpto(committed));
        }
        taken > 0
    }

    /// Removes records that the leader does not have. Its records of `epoch` end at `end`. Returns
    /// whether something was removed.
    fn truncate(&mut self, epoch: LeaderEpoch, end: NextOffset, out: &mut Vec<Effect>) -> bool {
        let ours = self.epochs.end_offset_for(epoch, self.log_end);
        let to = ours.map_or(end, |ours| ours.end.min(end));
        if to < self.committed_end() {
            self.resign_as_ahead(to, out);
            return false;
        }
        if to >= self.log_end {
            return false;
        }
        sometimes!(Uncommon: "a truncation takes back a change of voters"
            if self.voters.latest_offset() >= Some(to.position()));
        sometimes!(Common: "the metadata log is truncated");
        // Ignore disk operations that were started before. They concern removed records.
        self.fence = Fence(self.fence.0 + 1);
        self.log_end = to;
        self.durable_end = self.durable_end.min(to);
        self.epochs.truncate_from_end(to);
        self.voters.truncate_from_end(to);
        out.push(Effect::Truncate {
            to,
            fence: self.fence,
        });
        true
    }

    fn resign_as_ahead(&mut self, differs_at: NextOffset, out: &mut Vec<Effect>) {
        let reason = format!(
            "the leader's log differs at offset {differs_at} or before, but offsets up to {} were committed",
            self.committed_end()
        );
        self.is_ahead = true;
        self.resign(Some(reason), out);
    }

    pub(crate) fn snapshot_installed(
        &mut self,
        now: Mono,
        snapshot: SnapshotId,
        voters: VoterSet,
        out: &mut Vec<Effect>,
    ) {
        if snapshot.end <= self.high_watermark {
            sometimes!(Rare: "a fetched snapshot has nothing new");
            // The log has already passed this snapshot.
            return self.fetch(out);
        }
        sometimes!(Common: "a snapshot replaces uncommitted metadata"
            if self.high_watermark < self.log_end);
        self.fence = Fence(self.fence.0 + 1);
        self.asked = None;
        self.is_founding = false;
        self.snapshot = snapshot;
        self.epochs = partition::EpochCache::default();
        self.voters = crate::voters::VoterHistory::new(voters, []);
        self.log_end = snapshot.end;
        self.durable_end = snapshot.end;
        self.high_watermark = snapshot.end;
        self.leader_is_alive(now, out);
        self.fetch(out);
    }

    pub(crate) fn request_failed(&mut self, now: Mono, request: &Request, out: &mut Vec<Effect>) {
        match request {
            Request::Fetch { .. } => {
                if self.asked.as_ref() != Some(request) {
                    return;
                }
                self.asked = None;
            }
            Request::EndEpoch { .. } => return,
            Request::Vote { .. } | Request::BeginEpoch { .. } => {}
        }
        self.retry_later(now, out);
    }

    /// Repeats requests without an answer.
    pub(crate) fn retry(&mut self, out: &mut Vec<Effect>) {
        self.fetch(out);
        self.request_votes(out);
        self.announce(out);
    }
}

/// The error if a fetch has another epoch than the replica that gets it.
pub(crate) fn check_epoch(asked: LeaderEpoch, current: LeaderEpoch) -> Option<Refusal> {
    match asked.cmp(&current) {
        std::cmp::Ordering::Less => Some(Refusal::FencedEpoch),
        std::cmp::Ordering::Equal => None,
        std::cmp::Ordering::Greater => Some(Refusal::UnknownEpoch),
    }
}
