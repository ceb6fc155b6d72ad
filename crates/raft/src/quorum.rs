//! The state of a replica, its `step` function, and changes of the epoch.

use std::collections::{BTreeMap, VecDeque};

use partition::EpochCache;
use types::{BrokerId, LeaderEpoch, Mono, NextOffset, Offset, sometimes};

use crate::comparison::Comparison;
use crate::election::{ElectionState, Leadership, Role};
use crate::leader::Parked;
use crate::message::{Effect, Fence, Input, Recovered, Request, SnapshotId, Timer};
use crate::voters::{Endpoint, ReplicaKey, VoterHistory, VoterSet};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuorumConfig {
    pub me: ReplicaKey,
    /// The voters if neither the log nor the snapshot contains any.
    pub voters: VoterSet,
    /// The nodes that found the cluster if there are no voters at all.
    pub founders: BTreeMap<BrokerId, Vec<Endpoint>>,
    /// `controller.quorum.election.timeout.ms`: how long to wait for a leader. Up to the same time
    /// is added at random, so that two elections rarely start together.
    pub election_timeout_ms: i64,
    /// `controller.quorum.fetch.timeout.ms`: how long a follower waits for its leader. A leader
    /// waits 1.5 times as long for its voters.
    pub fetch_timeout_ms: i64,
    /// `controller.quorum.retry.backoff.ms`: the pause before a request is repeated.
    pub retry_backoff_ms: i64,
    /// The seed of the random timeouts.
    pub seed: u64,
}

impl QuorumConfig {
    /// Kafka's default timeouts.
    #[must_use]
    pub fn new(me: ReplicaKey, voters: VoterSet, seed: u64) -> QuorumConfig {
        QuorumConfig {
            me,
            voters,
            founders: BTreeMap::new(),
            election_timeout_ms: 1_000,
            fetch_timeout_ms: 2_000,
            retry_backoff_ms: 20,
            seed,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct QuorumReplica {
    pub(crate) config: QuorumConfig,
    random: u64,
    pub(crate) fence: Fence,
    pub(crate) role: Role,
    pub(crate) election: ElectionState,
    /// The state that `quorum-state` certainly contains.
    persisted: ElectionState,
    pub(crate) voters: VoterHistory,
    pub(crate) epochs: EpochCache,
    pub(crate) snapshot: SnapshotId,
    pub(crate) log_end: NextOffset,
    pub(crate) durable_end: NextOffset,
    pub(crate) high_watermark: NextOffset,
    /// See [`Recovered::committed`].
    committed_before_start: NextOffset,
    /// Whether this replica has resigned because its leader lacks committed records.
    pub(crate) is_ahead: bool,
    /// Ends when this replica leads, or has caught up with a leader.
    pub(crate) comparison: Option<Comparison>,
    /// The fetch in flight.
    pub(crate) asked: Option<Request>,
    /// Fetches of others that wait for new records.
    pub(crate) parked: BTreeMap<ReplicaKey, Parked>,
    pub(crate) founders_met: BTreeMap<BrokerId, ReplicaKey>,
    /// Whether this replica has chosen the first voters, and no snapshot contains them.
    pub(crate) is_founding: bool,
    /// Whether the election timer was shortened because the leader seems to be gone.
    pub(crate) suspects_leader: bool,
    /// The last epoch whose leader has said that it resigns. Others may still name that leader.
    pub(crate) ended_epoch: LeaderEpoch,
    /// Messages that wait until epoch and vote are durable.
    held_back: VecDeque<Effect>,
}

impl QuorumReplica {
    /// Does nothing before [`Input::Start`].
    #[must_use]
    pub fn new(config: QuorumConfig, recovered: Recovered) -> QuorumReplica {
        let mut replica = QuorumReplica {
            random: config.seed,
            fence: recovered.fence,
            role: Role::Unattached,
            election: recovered.election,
            persisted: recovered.election,
            voters: VoterHistory::new(config.voters.clone(), recovered.voters),
            epochs: recovered.epochs,
            snapshot: recovered.snapshot,
            log_end: recovered.log_end,
            durable_end: recovered.durable_end.min(recovered.log_end),
            high_watermark: recovered.snapshot.end,
            committed_before_start: recovered.committed.min(recovered.log_end),
            is_ahead: false,
            comparison: None,
            asked: None,
            parked: BTreeMap::new(),
            founders_met: BTreeMap::new(),
            is_founding: false,
            suspects_leader: false,
            ended_epoch: LeaderEpoch::NONE,
            held_back: VecDeque::new(),
            config,
        };
        let last_epoch = replica.last_epoch();
        if replica.election.leader_epoch < last_epoch {
            sometimes!(Rare: "the metadata log has a later epoch than the vote");
            // The log contains an epoch in which this replica did not vote. It copied the records
            // from that epoch's leader.
            replica.election = ElectionState {
                leader_epoch: last_epoch,
                ..ElectionState::NONE
            };
        }
        replica.comparison = (recovered.may_be_old).then(|| Comparison::new(replica.epoch()));
        replica.check();
        replica
    }

    /// Handles one input and adds the resulting effects to `out`. No input causes a panic.
    pub fn step(&mut self, now: Mono, input: Input, out: &mut Vec<Effect>) {
        match input {
            Input::Start => self.start(now, out),
            Input::TimerFired(Timer::Election) => self.election_timeout(now, out),
            Input::TimerFired(Timer::CheckQuorum) => self.check_quorum(now, out),
            Input::TimerFired(Timer::Retry) => self.retry(out),
            Input::TimerFired(Timer::Comparison) => self.end_wait(now, out),
            Input::ElectionPersisted(state) => self.election_persisted(now, state, out),
            Input::Propose {
                token,
                records,
                epoch,
            } => self.propose(token, records, epoch, out),
            Input::ChangeVoters { token, change } => self.change_voters(token, &change, out),
            Input::Request { token, request } => self.answer(now, token, request, out),
            Input::FetchExpired { token } => self.fetch_expired(token, out),
            Input::Reply { request, reply } => self.reply(now, request, reply, out),
            Input::Unanswered { request } => self.request_failed(now, &request, out),
            Input::LeaderGone { leader } => self.leader_gone(now, leader, out),
            Input::Synced { fence, upto } => self.synced(now, fence, upto, out),
            Input::SnapshotProgress => self.leader_is_alive(now, out),
            Input::SnapshotInstalled { snapshot, voters } => {
                self.snapshot_installed(now, snapshot, voters, out);
            }
            Input::SnapshotFailed => self.retry_later(now, out),
            Input::SnapshotMade(snapshot) => self.snapshot_made(snapshot),
            Input::IoFailed { fence, reason } => {
                if fence == self.fence {
                    self.resign(Some(reason), out);
                }
            }
            Input::Resign => self.resign(None, out),
        }
        self.check();
    }

    fn start(&mut self, now: Mono, out: &mut Vec<Effect>) {
        if self.role != Role::Unattached || self.asked.is_some() {
            return;
        }
        if self.durable_end < self.log_end {
            self.request_sync(out);
        }
        if self.persisted.vote() != self.election.vote() {
            out.push(Effect::PersistElection(self.election));
        }
        if self.voters.latest().is_only(self.config.me) {
            return self.campaign(now, out);
        }
        self.meet_founder(now, self.config.me, self.epoch(), out);
        if self.role == Role::Unattached {
            self.wait_for_leader(now, out);
        }
    }

    /// Looks for the leader. If there is none, a voter starts an election.
    pub(crate) fn wait_for_leader(&mut self, now: Mono, out: &mut Vec<Effect>) {
        if self.may_lead() {
            self.set_election_timer(now, out);
        }
        self.fetch(out);
    }

    fn election_persisted(&mut self, now: Mono, state: ElectionState, out: &mut Vec<Effect>) {
        if state.vote() > self.persisted.vote() {
            self.persisted = state;
        }
        if !self.is_vote_durable() {
            sometimes!(Common: "a vote is durable, and a newer one is not yet");
            return;
        }
        out.extend(self.held_back.drain(..));
        self.count_own_vote(now, out);
    }

    /// Whether epoch and vote would survive a crash.
    fn is_vote_durable(&self) -> bool {
        self.persisted.vote() == self.election.vote()
    }

    /// Sends a message when epoch and vote are durable. Otherwise a replica could vote, lose power,
    /// forget its vote, and vote again in the same epoch.
    pub(crate) fn send_when_vote_durable(&mut self, effect: Effect, out: &mut Vec<Effect>) {
        if self.is_vote_durable() {
            out.push(effect);
        } else {
            sometimes!(Common: "a message of the quorum waits for a durable vote");
            self.held_back.push_back(effect);
        }
    }

    /// Another replica has reported an epoch, and perhaps its leader.
    pub(crate) fn observe_epoch(
        &mut self,
        now: Mono,
        epoch: LeaderEpoch,
        leader: BrokerId,
        out: &mut Vec<Effect>,
    ) {
        if self.role == Role::Resigned || epoch < self.election.leader_epoch {
            return;
        }
        if epoch > self.election.leader_epoch {
            sometimes!(Uncommon: "a quorum leader learns of a later epoch" if self.is_leader());
            sometimes!(Uncommon: "a candidate learns of a later epoch"
                if matches!(self.role, Role::Candidate(_)));
            self.enter_epoch(epoch, None, out);
            if leader == BrokerId::NONE || leader == self.config.me.id {
                return self.wait_for_leader(now, out);
            }
        }
        let is_news = match self.role {
            Role::Unattached | Role::Prospective { .. } | Role::Candidate(_) => {
                epoch > self.ended_epoch
            }
            Role::Leader(_) | Role::Follower { .. } | Role::Resigned => false,
        };
        // If this replica has led this epoch and forgotten it in a crash, it must not follow
        // itself.
        if is_news && leader != BrokerId::NONE && leader != self.config.me.id {
            self.follow(now, leader, out);
        }
    }

    /// Changes to `epoch`, or votes in the current epoch.
    pub(crate) fn enter_epoch(
        &mut self,
        epoch: LeaderEpoch,
        voted: Option<ReplicaKey>,
        out: &mut Vec<Effect>,
    ) {
        assert!(
            epoch >= self.election.leader_epoch,
            "epochs only grow: {self:?}"
        );
        self.step_down(out);
        if epoch > self.election.leader_epoch {
            sometimes!(Uncommon: "an epoch ends while its messages wait"
                if !self.held_back.is_empty());
            // Drop requests of the old epoch, but keep answers.
            let is_answer = |effect: &Effect| !matches!(effect, Effect::Send { .. });
            self.held_back.retain(is_answer);
        }
        self.election = ElectionState {
            leader_epoch: epoch,
            leader_id: BrokerId::NONE,
            voted,
        };
        out.push(Effect::PersistElection(self.election));
    }

    /// Becomes unattached in the same epoch.
    pub(crate) fn step_down(&mut self, out: &mut Vec<Effect>) {
        self.asked = None;
        self.election.leader_id = BrokerId::NONE;
        let role = std::mem::replace(&mut self.role, Role::Unattached);
        if let Role::Leader(leadership) = role {
            self.lost_leadership(leadership, out);
        }
    }

    fn follow(&mut self, now: Mono, leader: BrokerId, out: &mut Vec<Effect>) {
        self.asked = None;
        self.election.leader_id = leader;
        self.role = Role::Follower {
            leader,
            has_heard: false,
        };
        self.set_follower_timer(now, out);
        self.fetch(out);
    }

    pub(crate) fn synced(
        &mut self,
        now: Mono,
        fence: Fence,
        upto: NextOffset,
        out: &mut Vec<Effect>,
    ) {
        if fence != self.fence || self.role == Role::Resigned {
            sometimes!(Rare: "a sync of the quorum is from before a cut"
                if fence != self.fence);
            return;
        }
        if upto > self.log_end {
            let reason = format!(
                "offset {upto} was synced, but the log ends at {}",
                self.log_end
            );
            return self.resign(Some(reason), out);
        }
        self.durable_end = self.durable_end.max(upto);
        self.advance_high_watermark(now, out);
        self.wake_parked(out);
        self.fetch(out);
    }

    fn snapshot_made(&mut self, snapshot: SnapshotId) {
        if snapshot.end <= self.snapshot.end || snapshot.end > self.high_watermark {
            return;
        }
        self.snapshot = snapshot;
        self.is_founding = false;
        // The epochs stay. They show where the log of a replica that needs the snapshot differs.
        self.voters.truncate_from_start(snapshot.end);
    }

    pub(crate) fn resign(&mut self, reason: Option<String>, out: &mut Vec<Effect>) {
        if self.role == Role::Resigned {
            return;
        }
        sometimes!(Common: "a replica of the quorum resigns for an error" if reason.is_some());
        sometimes!(Uncommon: "a voter resigns before its vote is durable"
            if !self.is_vote_durable());
        if reason.is_none() && self.is_vote_durable() {
            self.announce_resignation(out);
        }
        self.step_down(out);
        self.role = Role::Resigned;
        out.extend(self.held_back.drain(..).filter_map(|effect| match effect {
            // The vote was not durable, so it must not be sent.
            Effect::Answer { token, .. } | Effect::AnswerRecords { token, .. } => {
                Some(Effect::Answer {
                    token,
                    reply: crate::answers::stopped(),
                })
            }
            _ => None,
        }));
        out.push(Effect::Resigned {
            epoch: self.election.leader_epoch,
            reason,
        });
    }

    pub(crate) fn request_sync(&self, out: &mut Vec<Effect>) {
        out.push(Effect::Sync {
            upto: self.log_end,
            fence: self.fence,
        });
    }

    pub(crate) fn set_timer(&self, timer: Timer, now: Mono, after_ms: i64, out: &mut Vec<Effect>) {
        let at = now.after_ms(after_ms);
        out.push(Effect::SetTimer { timer, at });
    }

    pub(crate) fn set_election_timer(&mut self, now: Mono, out: &mut Vec<Effect>) {
        let timeout = self.config.election_timeout_ms;
        let jitter = self.random_ms(timeout);
        self.set_timer(Timer::Election, now, timeout + jitter, out);
    }

    pub(crate) fn set_follower_timer(&mut self, now: Mono, out: &mut Vec<Effect>) {
        self.suspects_leader = false;
        // Vary the timeout, so that followers do not start elections at the same time.
        let jitter = self.random_ms(self.config.election_timeout_ms / 4);
        let timeout = self.config.fetch_timeout_ms + jitter;
        self.set_timer(Timer::Election, now, timeout, out);
    }

    /// A random number from 0 to `ms_max`.
    pub(crate) fn random_ms(&mut self, ms_max: i64) -> i64 {
        let spread = u64::try_from(ms_max).unwrap_or(0) + 1;
        i64::try_from(self.next_random() % spread).unwrap_or(0)
    }

    /// SplitMix64.
    fn next_random(&mut self) -> u64 {
        if self.config.election_timeout_ms == 0 {
            // Models have no timeouts. Without random numbers they have fewer states to explore.
            return 0;
        }
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.random;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    #[must_use]
    pub fn role(&self) -> &Role {
        &self.role
    }

    /// Whether this replica leads and its state machine can decide.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        matches!(&self.role, Role::Leader(leadership) if leadership.is_confirmed)
    }

    #[must_use]
    pub fn is_voter(&self) -> bool {
        self.voters.latest().contains(self.config.me)
    }

    /// Whether this replica can become leader. This is also possible while its removal is not
    /// committed: if it has the longest log, no other replica can win (Raft §6).
    pub(crate) fn may_lead(&self) -> bool {
        // A restart forgets the high watermark. But every change before the last one is committed.
        let last_change = self.voters.latest_offset().map(Offset::end_before);
        let committed = self
            .voters
            .as_of(self.high_watermark.max(last_change.unwrap_or_default()));
        self.is_voter() || committed.contains(self.config.me)
    }

    #[must_use]
    pub fn fence(&self) -> Fence {
        self.fence
    }

    /// The highest epoch seen.
    #[must_use]
    pub fn epoch(&self) -> LeaderEpoch {
        self.election.leader_epoch
    }

    /// The start of each epoch in the log.
    #[must_use]
    pub fn epochs(&self) -> &EpochCache {
        &self.epochs
    }

    /// The leader of the current epoch, or [`BrokerId::NONE`].
    #[must_use]
    pub fn leader_id(&self) -> BrokerId {
        self.election.leader_id
    }

    /// The current epoch, its leader, and this replica's vote.
    #[must_use]
    pub fn election(&self) -> ElectionState {
        self.election
    }

    /// The current and earlier voters.
    #[must_use]
    pub fn voters(&self) -> &VoterHistory {
        &self.voters
    }

    /// The epoch of the last record. If the log is empty, that of the snapshot.
    #[must_use]
    pub fn last_epoch(&self) -> LeaderEpoch {
        let latest = self.epochs.latest();
        latest.map_or(self.snapshot.epoch, |latest| latest.epoch)
    }

    #[must_use]
    pub fn log_end(&self) -> NextOffset {
        self.log_end
    }

    #[must_use]
    pub fn durable_end(&self) -> NextOffset {
        self.durable_end
    }

    #[must_use]
    pub fn high_watermark(&self) -> NextOffset {
        self.high_watermark
    }

    /// The end of the records that this replica knows to be committed, also from before its start.
    #[must_use]
    pub fn committed_end(&self) -> NextOffset {
        self.high_watermark.max(self.committed_before_start)
    }

    /// Whether this replica has resigned because its leader lacks committed records. That happens
    /// only if voters have lost what they had on their disks.
    #[must_use]
    pub fn is_ahead_of_leader(&self) -> bool {
        self.is_ahead
    }

    /// The durable end of each replica's log, if this replica is the leader.
    pub fn progress(&self) -> impl Iterator<Item = (ReplicaKey, NextOffset)> {
        let held = match &self.role {
            Role::Leader(Leadership { held, .. }) => Some(held),
            _ => None,
        };
        held.into_iter()
            .flatten()
            .map(|(replica, end)| (*replica, *end))
    }

    /// Checks the invariants and panics if one is broken. Runs after every step, in release builds,
    /// too.
    pub fn check(&self) {
        assert!(
            self.high_watermark <= self.log_end,
            "HW <= log end: {self:?}"
        );
        assert!(
            self.durable_end <= self.log_end,
            "durable <= log end: {self:?}"
        );
        assert!(
            self.last_epoch() <= self.election.leader_epoch,
            "the log knows no later epoch: {self:?}"
        );
        match &self.role {
            Role::Unattached
            | Role::Resigned
            | Role::Prospective { .. }
            | Role::Follower { .. } => {}
            Role::Candidate(_) => {
                assert_eq!(self.election.voted, Some(self.config.me), "{self:?}");
            }
            Role::Leader(leadership) => {
                assert!(
                    leadership.epoch_start < self.log_end,
                    "a leader has written: {self:?}"
                );
                assert!(
                    self.election.voted == Some(self.config.me) && self.is_vote_durable(),
                    "the vote is durable: {self:?}"
                );
                assert!(
                    !leadership.is_confirmed || self.high_watermark > leadership.epoch_start,
                    "confirmed by its own record: {self:?}"
                );
            }
        }
    }
}
