//! The leader: proposals, the progress of the voters, and the high watermark.

use std::collections::{BTreeMap, BTreeSet};

use types::{BrokerId, LeaderEpoch, Mono, NextOffset, sometimes};

use crate::election::{Leadership, Role};
use crate::follower::check_epoch;
use crate::message::{
    ChangeRefusal, Effect, Outcome, Refusal, Rejection, Request, SnapshotId, Timer,
};
use crate::quorum::QuorumReplica;
use crate::voters::{ReplicaKey, VoterChange, VoterSet};

/// A fetch that waits for new records or a higher high watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Parked {
    token: u64,
    from: NextOffset,
    high_watermark: NextOffset,
}

/// The largest number of replicas whose progress the leader stores. It limits the memory that
/// unknown replicas can use.
const REPLICAS_MAX: usize = 10_000;

impl QuorumReplica {
    pub(crate) fn lead(&mut self, now: Mono, granted: BTreeSet<ReplicaKey>, out: &mut Vec<Effect>) {
        sometimes!(Uncommon: "a quorum leader is elected with unsynced records"
            if self.durable_end < self.log_end);
        sometimes!(Uncommon: "a quorum leader is elected after its own removal"
            if !self.is_voter());
        let epoch = self.election.leader_epoch;
        let epoch_start = self.log_end;
        let granting = granted.iter().copied().collect();
        self.asked = None;
        self.comparison = None;
        self.election.leader_id = self.config.me.id;
        self.role = Role::Leader(Leadership {
            epoch_start,
            granted,
            held: BTreeMap::new(),
            is_confirmed: false,
            heard: BTreeSet::new(),
            changing: None,
            has_removed: false,
        });
        self.epochs.assign(epoch, epoch_start.position());
        self.record_founders(out);
        out.push(Effect::AppendLeaderChange {
            base_offset: self.log_end.position(),
            epoch,
            leader: self.config.me.id,
            voters: self.voters.latest().iter().collect(),
            granting,
            fence: self.fence,
        });
        self.log_end = self.log_end.position().next();
        self.request_sync(out);
        self.announce(out);
        self.set_quorum_timer(now, out);
        self.advance_high_watermark(now, out);
    }

    /// Announces the leader to all voters that have not fetched yet.
    pub(crate) fn announce(&mut self, out: &mut Vec<Effect>) {
        let Role::Leader(leadership) = &self.role else {
            return;
        };
        let me = self.config.me;
        let unaware: Vec<ReplicaKey> = (self.voters.latest().iter())
            .filter(|voter| *voter != me && !leadership.held.contains_key(voter))
            .collect();
        for voter in unaware {
            let request = Request::BeginEpoch {
                epoch: self.election.leader_epoch,
                leader: me.id,
                voter,
            };
            let to = Some(voter.id);
            self.send_when_vote_durable(Effect::Send { to, request }, out);
        }
    }

    /// A voter knows the leader now and will fetch.
    pub(crate) fn leader_acknowledged(&mut self, voter: ReplicaKey) {
        if let Role::Leader(leadership) = &mut self.role {
            leadership.held.entry(voter).or_default();
        }
    }

    pub(crate) fn propose(
        &mut self,
        token: u64,
        records: u32,
        epoch: LeaderEpoch,
        out: &mut Vec<Effect>,
    ) {
        let current = self.election.leader_epoch;
        let reason = if !self.is_leader() {
            Some(Rejection::NotLeader {
                leader: self.leader_id(),
                epoch: current,
            })
        } else if epoch != current {
            Some(Rejection::WrongEpoch { current })
        } else {
            (records == 0).then_some(Rejection::Empty)
        };
        if let Some(reason) = reason {
            sometimes!(Rare: "a proposal to the quorum is rejected");
            out.push(Effect::Rejected { token, reason });
            return;
        }
        out.push(Effect::Append {
            token,
            base_offset: self.log_end.position(),
            epoch: current,
            fence: self.fence,
        });
        self.log_end = NextOffset(self.log_end.0 + i64::from(records));
        self.request_sync(out);
        self.wake_parked(out);
    }

    /// Writes a new set of voters. It is in effect at once, before it is committed (KIP-853).
    pub(crate) fn change_voters(
        &mut self,
        token: u64,
        change: &VoterChange,
        out: &mut Vec<Effect>,
    ) {
        if let Err(refusal) = self.try_change_voters(token, change, out) {
            let result = Err(refusal);
            out.push(Effect::VotersChanged { token, result });
        }
    }

    fn try_change_voters(
        &mut self,
        token: u64,
        change: &VoterChange,
        out: &mut Vec<Effect>,
    ) -> Result<(), ChangeRefusal> {
        let Role::Leader(leadership) = &mut self.role else {
            return Err(ChangeRefusal::NotLeader);
        };
        if !leadership.is_confirmed {
            sometimes!(Rare: "a change of voters comes before the first commit");
            return Err(ChangeRefusal::NotLeader);
        }
        let last_change = self.voters.latest_offset();
        let is_committed = last_change.is_none_or(|at| at.is_before(self.high_watermark));
        if !is_committed {
            sometimes!(Common: "a change of voters comes during another");
            return Err(ChangeRefusal::ChangeUnderWay);
        }
        if let VoterChange::Add(voter, _) = change {
            let held = leadership.held.get(voter);
            if held.is_none_or(|held| *held < self.high_watermark) {
                sometimes!(Common: "a new voter has not caught up");
                return Err(ChangeRefusal::NotCaughtUp);
            }
        }
        let latest = self.voters.latest();
        let voters = (latest.changed(change)).ok_or(ChangeRefusal::DoesNotApply)?;
        if voters.is_empty() {
            sometimes!(Rare: "the last voter is to be removed");
            return Err(ChangeRefusal::LastVoter);
        }
        sometimes!(Common: "a voter is added" if matches!(change, VoterChange::Add(..)));
        sometimes!(Uncommon: "a quorum leader removes itself" if !voters.contains(self.config.me));
        leadership.has_removed |= matches!(change, VoterChange::Remove(_));
        leadership.changing = Some((token, self.log_end.position().next()));
        self.append_voters(voters, out);
        self.request_sync(out);
        self.wake_parked(out);
        Ok(())
    }

    pub(crate) fn append_voters(&mut self, voters: VoterSet, out: &mut Vec<Effect>) {
        let base_offset = self.log_end.position();
        out.push(Effect::AppendVoters {
            base_offset,
            epoch: self.election.leader_epoch,
            voters: voters.clone(),
            fence: self.fence,
        });
        self.voters.note(base_offset, voters);
        self.log_end = base_offset.next();
    }

    pub(crate) fn answer_fetch(
        &mut self,
        now: Mono,
        token: u64,
        epoch: LeaderEpoch,
        replica: ReplicaKey,
        from: NextOffset,
        last_epoch: LeaderEpoch,
        high_watermark: NextOffset,
        out: &mut Vec<Effect>,
    ) {
        if from == NextOffset(0) {
            self.meet_founder(now, replica, epoch, out);
        }
        // A candidate can become an observer before any voter has heard of its epoch. It can never
        // follow a leader of an earlier epoch, and it sends only fetches. A voter that was alone
        // for its whole epoch keeps it: the fetch is from another quorum with the same cluster id.
        let has_shrunk = matches!(&self.role, Role::Leader(it) if it.has_removed);
        let is_alone = self.voters.latest().is_only(self.config.me) && !has_shrunk;
        let is_unheard_epoch = last_epoch <= self.epoch() && self.epoch() < epoch;
        if self.is_leader() && !is_alone && is_unheard_epoch {
            sometimes!(Rare: "a quorum leader learns of a later epoch from a fetch");
            self.observe_epoch(now, epoch, BrokerId::NONE, out);
        }
        if let Some(refusal) = check_epoch(epoch, self.election.leader_epoch) {
            sometimes!(Common: "a fetch of the quorum has another epoch");
            return self.answer_request(token, Outcome::Refused(refusal), out);
        }
        let Role::Leader(leadership) = &mut self.role else {
            return self.answer_request(token, Outcome::Refused(Refusal::NotLeader), out);
        };
        // The disk of the replica may have gone back to an earlier state. A late fetch only delays a commit.
        if let Some(held) = leadership.held.get_mut(&replica) {
            *held = from.min(*held);
        }
        let is_voter = self.voters.latest().contains(replica);
        if is_voter && leadership.heard.insert(replica) {
            self.count_fetching_voter(now, out);
        }
        if let Some(outcome) = self.log_difference(from, last_epoch) {
            return self.answer_request(token, outcome, out);
        }
        let Role::Leader(leadership) = &mut self.role else {
            unreachable!("the role was checked above")
        };
        if is_voter || leadership.held.len() < REPLICAS_MAX {
            leadership.held.insert(replica, from);
        }
        let parked = Parked {
            token,
            from,
            high_watermark,
        };
        if let Some(older) = self.parked.insert(replica, parked) {
            sometimes!(Common: "a replica of the quorum has two fetches waiting");
            // The replica sends a new fetch, so it no longer waits for the old one.
            self.answer_records(older, out);
        }
        // This can end the leadership. Then waiting fetches get an answer.
        self.advance_high_watermark(now, out);
        self.wake_parked(out);
    }

    /// The answer to a replica whose log differs from ours. `from` is the end of its log, and
    /// `last_epoch` is the epoch of its last record.
    fn log_difference(&self, from: NextOffset, last_epoch: LeaderEpoch) -> Option<Outcome> {
        let SnapshotId { end, epoch } = self.snapshot;
        let ours = self.epochs.end_offset_for(last_epoch, self.log_end);
        if from < end || last_epoch < epoch || (from == end && last_epoch != epoch) {
            // The snapshot would hide that the replica has other records, which it may know to be committed.
            if let Some(ours) = ours.filter(|it| it.end < from) {
                return Some(Outcome::Diverging {
                    epoch: last_epoch,
                    end: ours.end,
                });
            }
            sometimes!(Common: "a replica of the quorum needs a snapshot" if end > NextOffset(0));
            return (end > NextOffset(0)).then_some(Outcome::Snapshot(self.snapshot));
        }
        if from == end {
            return None;
        }
        match ours {
            Some(ours) if ours.epoch == last_epoch && from <= ours.end => None,
            Some(ours) => Some(Outcome::Diverging {
                epoch: ours.epoch,
                end: ours.end,
            }),
            // The leader never saw this epoch, so records of this epoch are not committed.
            None => Some(Outcome::Diverging {
                epoch: self.last_epoch(),
                end: self.log_end,
            }),
        }
    }

    pub(crate) fn fetch_expired(&mut self, token: u64, out: &mut Vec<Effect>) {
        let waits = |entry: &(&ReplicaKey, &Parked)| entry.1.token == token;
        if let Some(replica) = self.parked.iter().find(waits).map(|(replica, _)| *replica)
            && let Some(parked) = self.parked.remove(&replica)
        {
            self.answer_records(parked, out);
        }
    }

    /// The end of what other replicas may fetch.
    ///
    /// The only voter sends the record that adds a second one when it is durable. If a crash took it, the other node
    /// would ask this one for its vote, and that is how a node learns that it has an old disk.
    fn shared_end(&self) -> NextOffset {
        let me = self.config.me;
        let grows =
            self.voters.as_of(self.durable_end).is_only(me) && !self.voters.latest().is_only(me);
        if grows {
            self.durable_end
        } else {
            self.log_end
        }
    }

    /// Answers fetches for which there is something new.
    pub(crate) fn wake_parked(&mut self, out: &mut Vec<Effect>) {
        let (end, committed) = (self.shared_end(), self.high_watermark);
        let has_news = |parked: &Parked| parked.from < end || parked.high_watermark < committed;
        let woken: Vec<ReplicaKey> = (self.parked.iter())
            .filter(|(_, parked)| has_news(parked))
            .map(|(replica, _)| *replica)
            .collect();
        for replica in woken {
            if let Some(parked) = self.parked.remove(&replica) {
                self.answer_records(parked, out);
            }
        }
    }

    fn answer_records(&mut self, parked: Parked, out: &mut Vec<Effect>) {
        let records = Effect::AnswerRecords {
            token: parked.token,
            epoch: self.election.leader_epoch,
            from: parked.from,
            upto: self.shared_end().max(parked.from),
            high_watermark: self.high_watermark,
        };
        self.send_when_vote_durable(records, out);
    }

    /// Commits records that a majority of voters has on disk. Records of earlier epochs are
    /// committed only together with a record of this epoch, because they could still be replaced
    /// (Raft §5.4.2).
    pub(crate) fn advance_high_watermark(&mut self, now: Mono, out: &mut Vec<Effect>) {
        let me = self.config.me;
        let own_end = self.durable_end;
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        leadership.held.insert(me, own_end);
        let held = &leadership.held;
        let voters = self.voters.latest();
        let end_of = |voter| held.get(&voter).copied();
        let Some(committed) = voters.held_by_majority(end_of) else {
            return;
        };
        let epoch_start = leadership.epoch_start;
        let own_epoch = committed > epoch_start;
        let news = committed > self.high_watermark;
        if !own_epoch || !news {
            sometimes!(Common: "only records of older epochs are on a majority" if news);
            return;
        }
        self.high_watermark = committed;
        let is_first = !std::mem::replace(&mut leadership.is_confirmed, true);
        let changed = leadership.changing.take_if(|(_, end)| *end <= committed);
        sometimes!(Common: "the quorum commits before its leader has synced"
            if own_end < committed);
        out.push(Effect::CommittedUpto(committed));
        if is_first {
            out.push(Effect::BecameLeader {
                epoch: self.election.leader_epoch,
                start: epoch_start.position(),
            });
        }
        self.wake_parked(out);
        if let Some((token, _)) = changed {
            let result = Ok(());
            out.push(Effect::VotersChanged { token, result });
        }
        if !self.may_lead() {
            sometimes!(Common: "a removed quorum leader steps down");
            // This replica was removed from the voters, and the removal is committed now.
            self.announce_resignation(out);
            self.step_down(out);
            self.wait_for_leader(now, out);
        }
    }

    fn set_quorum_timer(&mut self, now: Mono, out: &mut Vec<Effect>) {
        if !self.voters.latest().is_only(self.config.me) {
            let patience = self.config.fetch_timeout_ms * 3 / 2;
            self.set_timer(Timer::CheckQuorum, now, patience, out);
        }
    }

    /// A voter has fetched. When a majority has, the leader can continue.
    fn count_fetching_voter(&mut self, now: Mono, out: &mut Vec<Effect>) {
        let me = self.config.me;
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        leadership.heard.insert(me);
        if self.voters.latest().is_majority(&leadership.heard) {
            leadership.heard.clear();
            self.set_quorum_timer(now, out);
        }
    }

    /// A leader without contact to a majority must stop answering clients.
    pub(crate) fn check_quorum(&mut self, now: Mono, out: &mut Vec<Effect>) {
        let only_me = self.voters.latest().is_only(self.config.me);
        if matches!(self.role, Role::Leader(_)) && !only_me {
            sometimes!(Common: "a quorum leader hears no majority and steps down");
            self.step_down(out);
            self.wait_for_leader(now, out);
        }
    }

    /// Asks the voters to elect another leader. Those with the longest logs come first.
    pub(crate) fn announce_resignation(&mut self, out: &mut Vec<Effect>) {
        let Role::Leader(leadership) = &self.role else {
            return;
        };
        let me = self.config.me;
        let end = |voter: &ReplicaKey| leadership.held.get(voter).copied().unwrap_or_default();
        let mut successors: Vec<ReplicaKey> = self.voters.latest().iter().collect();
        successors.retain(|voter| *voter != me);
        successors.sort_by_key(|voter| std::cmp::Reverse(end(voter)));
        for voter in &successors {
            let request = Request::EndEpoch {
                epoch: self.election.leader_epoch,
                leader: me.id,
                successors: successors.clone(),
            };
            let to = Some(voter.id);
            out.push(Effect::Send { to, request });
        }
    }

    /// Answers everybody who waits for this leader.
    pub(crate) fn lost_leadership(&mut self, leadership: Leadership, out: &mut Vec<Effect>) {
        for parked in std::mem::take(&mut self.parked).into_values() {
            self.answer_request(parked.token, Outcome::Refused(Refusal::NotLeader), out);
        }
        if let Some((token, _)) = leadership.changing {
            sometimes!(Uncommon: "a quorum leader is replaced during a change of voters");
            let result = Err(ChangeRefusal::NotLeader);
            out.push(Effect::VotersChanged { token, result });
        }
        out.push(Effect::LostLeadership {
            epoch: self.election.leader_epoch,
        });
    }
}
