//! One node: it keeps the disk, carries out the effects of its replica, and checks them.

use std::collections::BTreeMap;
use std::mem::discriminant;

use kit::parts::{Broken, Refinement, Shared, agree, end, id};
use partition::{EpochCache, EpochEntry};
use raft::{
    Batch, Effect, ElectionState, Fence, Input, Outcome, QuorumConfig, QuorumReplica, Recovered,
    ReplicaKey, Reply, Request, Role, SnapshotId, Timer, VoterSet,
};
use refinement::quorum::Quorum;
use types::{BrokerId, LeaderEpoch, Mono, Offset, Uuid};

use super::network::{Asked, Message};
use super::{
    CLAIMS_DURABLE, COMMIT_RULE, COMMITTED_STAYS, LEADER_COMPLETE, ONE_CHANGE, ONE_LEADER,
    ONLY_VOTERS, PRE_VOTE_HARMLESS, Start, State, TAKES_PART, VOTERS, VOTERS_OF_LOG, VOTES_DURABLE,
};

/// An epoch has one leader, so epoch and offset identify an entry.
#[derive(Clone, Debug, PartialEq, Hash)]
pub(super) struct Entry {
    pub epoch: LeaderEpoch,
    voters: Option<VoterSet>,
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub(super) struct Disk {
    pub config: QuorumConfig,
    /// Includes the entries of the snapshot.
    pub log: Vec<Entry>,
    durable: usize,
    election: ElectionState,
    pub snapshot: SnapshotId,
    /// Only a node whose disk has gone back compares logs when it starts. A comparison only withholds
    /// votes, so on the other nodes it would add states and no behaviour.
    has_gone_back: bool,
}

impl Disk {
    fn new(config: QuorumConfig) -> Disk {
        Disk {
            config,
            log: Vec::new(),
            durable: 0,
            election: ElectionState::NONE,
            snapshot: SnapshotId::default(),
            has_gone_back: false,
        }
    }

    /// The voters after the first `count` entries.
    fn voters(&self, count: usize) -> &VoterSet {
        let last = self.log[..count]
            .iter()
            .rev()
            .find_map(|it| it.voters.as_ref());
        last.unwrap_or(&self.config.voters)
    }

    /// A process that starts on this disk after a power loss.
    fn boot(mut self, refinement: &mut Refinement<Quorum>, broken: &mut Broken) -> Node {
        self.log.truncate(self.durable);
        let first = self.snapshot.end.0 as usize;
        let entries = || (0..).map(Offset).zip(&self.log).skip(first);
        let recovered = Recovered {
            fence: Fence(0),
            election: self.election,
            snapshot: self.snapshot,
            epochs: EpochCache::from_entries(entries().map(|(start, it)| EpochEntry {
                epoch: it.epoch,
                start,
            })),
            log_end: end(self.durable),
            durable_end: end(self.durable),
            voters: entries()
                .filter_map(|(at, it)| Some((at, it.voters.clone()?)))
                .collect(),
            committed: end(0),
            may_be_old: self.has_gone_back,
        };
        let config = QuorumConfig {
            voters: self.voters(first).clone(),
            ..self.config.clone()
        };
        refinement.judge(broken, |it| it.opened(&config, &recovered, &mut |_| false));
        Node {
            replica: QuorumReplica::new(config, recovered),
            disk: Shared::new(self),
            is_slow: false,
            unsynced: Vec::new(),
            outbox: Vec::new(),
            asking: BTreeMap::new(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub(super) struct Node {
    pub replica: QuorumReplica,
    pub disk: Shared<Disk>,
    pub is_slow: bool,
    /// The completions of the writes that are running, oldest first.
    pub unsynced: Vec<Input>,
    /// Requests that are not sent yet, sorted. Without a receiver, any node will do.
    pub outbox: Vec<(Option<BrokerId>, Request)>,
    /// Requests that are not answered yet, by token.
    pub asking: BTreeMap<u64, Asked>,
}

impl Node {
    pub fn new(n: usize, start: Start, refinement: &mut Refinement<Quorum>) -> Node {
        let key = |n| ReplicaKey {
            id: id(n),
            directory_id: Uuid([1; 16]),
        };
        let mut config = QuorumConfig::new(key(n), VoterSet::default(), 0);
        config.election_timeout_ms = 0;
        match start {
            Start::Founding => config.founders = (0..VOTERS).map(|n| (id(n), Vec::new())).collect(),
            Start::Leaderless | Start::Led => config.voters = VoterSet::new((0..VOTERS).map(key)),
        }
        Disk::new(config).boot(refinement, &mut Broken::default())
    }

    /// Votes are written one after another. Syncs of the log end in any order.
    pub fn can_complete(&self) -> impl Iterator<Item = usize> {
        let is_vote = |it: &Input| matches!(it, Input::ElectionPersisted(_));
        let first_vote = self.unsynced.iter().position(is_vote);
        (0..self.unsynced.len())
            .filter(move |at| !is_vote(&self.unsynced[*at]) || Some(*at) == first_vote)
    }

    fn complete(&mut self, index: usize) -> Input {
        let completion = self.unsynced.remove(index);
        match completion {
            Input::ElectionPersisted(state) => self.disk.election = state,
            Input::Synced { fence, upto } if fence == self.replica.fence() => {
                self.disk.durable = self.disk.durable.max(upto.0 as usize)
            }
            _ => {}
        }
        completion
    }

    fn append(&mut self, at: Offset, epoch: LeaderEpoch, voters: Option<VoterSet>) {
        assert_eq!(at.end_before(), end(self.disk.log.len()));
        self.disk.log.push(Entry { epoch, voters });
    }
}

impl State {
    pub(super) fn restart(&mut self, n: usize) {
        self.close_connections(n);
        *self.nodes[n] =
            Disk::clone(&self.nodes[n].disk).boot(&mut self.refinement, &mut self.broken);
        self.run(n, Input::Start);
    }

    pub(super) fn resign_and_restart(&mut self, n: usize) {
        self.nodes[n].is_slow = false;
        self.run(n, Input::Resign);
        for (to, request) in std::mem::take(&mut self.nodes[n].outbox) {
            if let (Some(to), Request::EndEpoch { .. }) = (to, &request) {
                self.late.push(Message::Request {
                    to: to.0 as usize,
                    asked: (request, None),
                });
            }
        }
        self.restart(n);
    }

    pub(super) fn lose_disk(&mut self, n: usize) {
        // Requests end with their connections. Founding relies on it: an old fetch could tell the new
        // process that a founder's log is still empty.
        self.late
            .retain(|it| !matches!(it, Message::Request { to, .. } if *to == n));
        let disk = &mut *self.nodes[n].disk;
        self.lost_disks
            .push((disk.config.me, disk.log[..disk.durable].to_vec()));
        disk.config.me.directory_id.0[0] += 1;
        *disk = Disk::new(disk.config.clone());
        self.restart(n);
    }

    /// The disk goes back to its state in [`Start::Led`].
    pub(super) fn roll_back(&mut self, n: usize) {
        self.late
            .retain(|it| !matches!(it, Message::Request { to, .. } if *to == n));
        let disk = &mut *self.nodes[n].disk;
        self.lost_disks
            .push((disk.config.me, disk.log[..disk.durable].to_vec()));
        disk.has_gone_back = true;
        disk.log.truncate(1);
        (disk.durable, disk.snapshot) = (1, SnapshotId::default());
        disk.election = ElectionState {
            leader_epoch: disk.log[0].epoch,
            leader_id: BrokerId::NONE,
            voted: (n == 0).then_some(disk.config.me),
        };
        self.refinement.judge(&mut self.broken, |it| {
            it.roll_back(id(n));
            Ok::<(), refinement::Refusal>(())
        });
        self.restart(n);
    }

    pub(super) fn time_out(&mut self, n: usize) {
        let (disk, committed) = (&self.nodes[n].disk, &self.committed.0);
        let is_needed = disk.log.starts_with(committed)
            && disk.voters(committed.len()).contains(disk.config.me);
        self.run(n, Input::TimerFired(Timer::Election));
        let waits = matches!(
            self.nodes[n].replica.role(),
            Role::Unattached | Role::Follower { .. }
        );
        self.broken.unless(!(is_needed && waits), TAKES_PART);
    }

    pub(super) fn make_snapshot(&mut self, n: usize) {
        let Node { replica, disk, .. } = &mut *self.nodes[n];
        let count = replica.high_watermark().0 as usize;
        let snapshot = SnapshotId {
            end: end(count),
            epoch: disk.log[count - 1].epoch,
        };
        self.broken.unless(
            replica.voters().as_of(snapshot.end) == disk.voters(count),
            VOTERS_OF_LOG,
        );
        (disk.snapshot, disk.durable) = (snapshot, disk.durable.max(count));
        self.run(n, Input::SnapshotMade(snapshot));
    }

    /// The disk is slow until it has nothing left to do.
    pub(super) fn sync_slowly(&mut self, n: usize, index: usize) {
        let node = &mut *self.nodes[n];
        let completion = node.complete(index);
        node.is_slow = !node.unsynced.is_empty();
        self.run(n, completion);
    }

    /// `entries` came with the input. Returns the answers that the replica gives.
    pub(super) fn step(&mut self, n: usize, input: Input, entries: &[Entry]) -> Vec<Message> {
        let (mut inputs, mut answers) = (vec![input], Vec::new());
        while let Some(input) = inputs.pop() {
            let Node {
                replica,
                outbox,
                disk,
                ..
            } = &mut *self.nodes[n];
            let standing = |it: &QuorumReplica| (it.epoch(), discriminant(it.role()));
            let (before, mut effects) = (standing(replica), Vec::new());
            replica.step(Mono(0), input.clone(), &mut effects);
            self.refinement.judge(&mut self.broken, |it| {
                it.stepped(disk.config.me, replica, &input, &effects)
            });
            if let Input::Request { request, .. } = &input {
                check_vote(request, before.0, replica, disk, &effects, &mut self.broken);
            }
            if standing(replica) != before {
                for (_, request) in outbox.drain(..) {
                    // The replica must hear of a lost fetch, or it would never send another.
                    if matches!(request, Request::Fetch { .. }) {
                        inputs.push(Input::Unanswered { request });
                    }
                }
            }
            for effect in effects {
                self.carry_out(n, effect, entries, &mut inputs, &mut answers);
            }
            self.check(n);
            let node = &mut *self.nodes[n];
            if inputs.is_empty() && !node.is_slow && !node.unsynced.is_empty() {
                inputs.push(node.complete(0));
            }
        }
        answers
    }

    fn carry_out(
        &mut self,
        n: usize,
        effect: Effect,
        entries: &[Entry],
        inputs: &mut Vec<Input>,
        answers: &mut Vec<Message>,
    ) {
        let node = &mut *self.nodes[n];
        match effect {
            Effect::PersistElection(state) => node.unsynced.push(Input::ElectionPersisted(state)),
            Effect::Sync { upto, fence } => node.unsynced.push(Input::Synced { fence, upto }),
            Effect::AppendLeaderChange {
                base_offset,
                epoch,
                granting,
                ..
            } => {
                node.append(base_offset, epoch, None);
                self.elected(n, epoch, &granting);
            }
            Effect::Append {
                base_offset, epoch, ..
            } => node.append(base_offset, epoch, None),
            Effect::AppendVoters {
                base_offset,
                epoch,
                voters,
                ..
            } => {
                let mut open = node.disk.log.iter().skip(self.committed.0.len());
                self.broken.unless(
                    open.all(|it| it.voters.is_none() && it.epoch == epoch),
                    ONE_CHANGE,
                );
                node.append(base_offset, epoch, Some(voters));
            }
            Effect::AppendFetched { batches, .. } => {
                node.disk.log.extend_from_slice(&entries[..batches])
            }
            Effect::Truncate { to, .. } => {
                node.disk.log.truncate(to.0 as usize);
                node.disk.durable = node.disk.durable.min(to.0 as usize);
            }
            Effect::FetchSnapshot { snapshot, .. } => {
                answers.extend(self.install(n, snapshot, entries))
            }
            Effect::SetTimer {
                timer: Timer::Retry,
                ..
            } => inputs.push(Input::TimerFired(Timer::Retry)),
            Effect::Send { to, request } => self.send(n, to, request),
            Effect::Answer { token, reply } => answers.extend(self.answer(n, token, reply)),
            Effect::AnswerRecords {
                token,
                epoch,
                from,
                upto,
                high_watermark,
            } => {
                // One entry at a time, so that a follower can stop at any offset.
                let (base, entry) = (
                    from.position(),
                    node.disk.log.get(from.0 as usize).filter(|_| from < upto),
                );
                let batch = entry.cloned().map(|Entry { epoch, voters }| Batch {
                    base,
                    next: base.next(),
                    epoch,
                    voters,
                });
                let outcome = Outcome::Records {
                    high_watermark,
                    batches: batch.into_iter().collect(),
                };
                answers.extend(self.answer(
                    n,
                    token,
                    Reply {
                        epoch,
                        leader: id(n),
                        outcome,
                    },
                ));
            }
            Effect::CommittedUpto(end) => self.commit(n, end.0 as usize),
            Effect::Resigned { reason, .. } => assert_eq!(reason, None),
            Effect::SetTimer { .. }
            | Effect::BecameLeader { .. }
            | Effect::LostLeadership { .. }
            | Effect::Rejected { .. }
            | Effect::VotersChanged { .. } => {}
        }
    }

    fn install(&mut self, n: usize, snapshot: SnapshotId, entries: &[Entry]) -> Vec<Message> {
        let Node { replica, disk, .. } = &mut *self.nodes[n];
        if snapshot.end > replica.high_watermark() {
            (disk.log, disk.durable, disk.snapshot) = (entries.to_vec(), entries.len(), snapshot);
        }
        let voters = disk.voters(entries.len()).clone();
        self.step(n, Input::SnapshotInstalled { snapshot, voters }, &[])
    }

    fn send(&mut self, n: usize, to: Option<BrokerId>, request: Request) {
        let Node { disk, outbox, .. } = &mut *self.nodes[n];
        if let Request::Fetch { from, .. } = request {
            self.broken
                .unless(from <= end(disk.durable), CLAIMS_DURABLE);
            outbox.retain(|(_, it)| !matches!(it, Request::Fetch { .. }));
        }
        outbox.push((to, request));
        outbox.sort();
        outbox.dedup();
    }

    fn answer(&mut self, n: usize, token: u64, reply: Reply) -> Option<Message> {
        let Node { disk, asking, .. } = &mut *self.nodes[n];
        let (request, from) = asking.remove(&token).expect("a request is answered once");
        if let Request::Vote {
            epoch,
            candidate,
            voter,
            is_pre_vote: false,
            ..
        } = request
            && reply.outcome == (Outcome::Vote { granted: true })
        {
            let stored = (disk.election.leader_epoch, disk.election.voted);
            let is_stored = stored.0 > epoch || stored == (epoch, Some(candidate));
            self.broken
                .unless(is_stored && voter == disk.config.me, VOTES_DURABLE);
        }
        let entries = match &reply.outcome {
            Outcome::Records { batches, .. } => batches
                .iter()
                .map(|it| disk.log[it.base.0 as usize].clone())
                .collect(),
            Outcome::Snapshot(snapshot) => disk.log[..snapshot.end.0 as usize].to_vec(),
            _ => Vec::new(),
        };
        Some(Message::Answer {
            to: from?,
            request,
            reply,
            entries,
        })
    }

    fn elected(&mut self, n: usize, epoch: LeaderEpoch, granting: &[ReplicaKey]) {
        let (disk, (committed, committed_in)) = (&self.nodes[n].disk, &*self.committed);
        self.broken
            .unless(self.led & (1 << epoch.0) == 0, ONE_LEADER);
        self.led |= 1 << epoch.0;
        let earlier = committed_in.iter().take_while(|it| **it < epoch).count();
        self.broken
            .unless(disk.log.starts_with(&committed[..earlier]), LEADER_COMPLETE);
        self.broken.unless(
            holds_for_majority(disk, |it| granting.contains(it)),
            ONLY_VOTERS,
        );
    }

    fn commit(&mut self, n: usize, count: usize) {
        let Node { replica, disk, .. } = &*self.nodes[n];
        let entries = &disk.log[..count];
        self.broken
            .unless(agree(entries, &self.committed.0), COMMITTED_STAYS);
        if count <= self.committed.0.len() {
            return;
        }
        let has_them = |voter: &ReplicaKey| {
            let alive = self
                .nodes
                .iter()
                .map(|it| (&it.disk.config.me, &it.disk.log[..it.disk.durable]));
            let mut disks = alive.chain(self.lost_disks.iter().map(|(key, log)| (key, &log[..])));
            disks.any(|(key, log)| key == voter && log.starts_with(entries))
        };
        let is_safe =
            entries[count - 1].epoch == replica.epoch() && holds_for_majority(disk, has_them);
        self.broken.unless(is_safe, COMMIT_RULE);
        self.committed.0 = entries.to_vec();
        self.committed.1.resize(count, replica.epoch());
    }

    fn check(&mut self, n: usize) {
        let Node { replica, disk, .. } = &*self.nodes[n];
        assert_eq!(replica.log_end(), end(disk.log.len()));
        self.broken
            .unless(replica.durable_end() <= end(disk.durable), CLAIMS_DURABLE);
        let voters = disk.voters(disk.log.len());
        if voters.is_empty() {
            // The cluster is not founded yet.
            return;
        }
        self.broken
            .unless(replica.voters().latest() == voters, VOTERS_OF_LOG);
        if matches!(replica.role(), Role::Candidate(_)) {
            let was_voter =
                (0..=disk.log.len()).any(|count| disk.voters(count).contains(disk.config.me));
            self.broken.unless(was_voter, ONLY_VOTERS);
        }
    }
}

/// The replica was in the epoch `before`, and has just got this request.
fn check_vote(
    request: &Request,
    before: LeaderEpoch,
    replica: &QuorumReplica,
    disk: &Disk,
    effects: &[Effect],
    broken: &mut Broken,
) {
    let Request::Vote {
        epoch,
        candidate,
        voter,
        last_epoch,
        log_end,
        is_pre_vote,
    } = *request
    else {
        return;
    };
    let is_complete = disk
        .log
        .last()
        .is_none_or(|last| (last_epoch, log_end) >= (last.epoch, end(disk.log.len())));
    // The wait of a replica that has just started is bounded by a timer, which this model lacks.
    let is_free = !replica.is_comparing();
    if is_pre_vote {
        broken.unless(replica.epoch() <= before.max(epoch), PRE_VOTE_HARMLESS);
        let has_no_leader = matches!(
            replica.role(),
            Role::Follower {
                has_heard: false,
                ..
            }
        );
        let refuses = |it: &Effect| matches!(it, Effect::Answer { reply, .. } if reply.outcome == Outcome::Vote { granted: false });
        broken.unless(
            !(has_no_leader && is_complete && is_free && effects.iter().any(refuses)),
            TAKES_PART,
        );
    } else if epoch > before && voter == disk.config.me && is_complete && is_free {
        broken.unless(replica.election().voted == Some(candidate), TAKES_PART);
    }
}

/// Counts by itself, because the core's way to count is under test.
fn holds_for_majority(disk: &Disk, holds: impl Fn(&ReplicaKey) -> bool) -> bool {
    let voters = disk.voters(disk.log.len());
    2 * voters.iter().filter(holds).count() > voters.iter().count()
}
