//! Tests a quorum with faults: lost messages, power losses, and changing voters.
//!
//! After every step the test checks that each epoch has one leader, and that all replicas have the
//! same committed record at each offset (Raft's state machine safety). After the faults end, new
//! records must be committed on all replicas.

use std::collections::{BTreeMap, BTreeSet};

use ottla_raft::{
    Batch, Effect, ElectionState, Fence, Input, Outcome, QuorumConfig, QuorumReplica, Recovered,
    ReplicaKey, Reply, Request, SnapshotId, Timer, VoterChange, VoterSet,
};
use partition::{EpochCache, EpochEntry};
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};
use types::{BrokerId, LeaderEpoch, Mono, NextOffset, Offset, Uuid};

/// Options of a test run.
#[derive(Clone, Copy, Debug)]
pub struct Faults {
    pub replicas: i32,
    /// How long there are faults.
    pub faults_ms: i64,
    /// Whether voters are added and removed, and lose their disks.
    pub voters_change: bool,
    /// Whether elections are frequent and disks are slow.
    pub fast_elections: bool,
}

impl Faults {
    pub fn of(seed: u64) -> Faults {
        Faults {
            replicas: 1 + (seed % 5) as i32,
            faults_ms: 40_000,
            voters_change: seed % 5 >= 2 && seed.is_multiple_of(2),
            fast_elections: seed.is_multiple_of(3),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Record {
    epoch: i32,
    value: u64,
    voters: Option<VoterSet>,
}

#[derive(Clone, Debug)]
enum Event {
    Timer(usize, Timer, u64),
    Persisted(usize, u64, ElectionState),
    Synced(usize, u64, Fence, usize),
    Request(usize, usize, u64, Request),
    Reply(usize, u64, Request, Reply, Vec<Record>),
    Lost(usize, u64, Request),
    Expired(usize, u64, u64),
    SnapshotCame(usize, u64, usize, SnapshotId),
    Crash,
    Restart(usize),
    Cut,
    Heal,
    LoseDisk,
    Propose,
    ChangeVoters,
    MakeSnapshot,
}

struct Node {
    key: ReplicaKey,
    replica: Option<QuorumReplica>,
    /// Increases with each restart, so that operations of an earlier process are ignored.
    life: u64,
    log: Vec<Record>,
    durable: usize,
    election: ElectionState,
    snapshot: SnapshotId,
    committed: usize,
    timers: BTreeMap<Timer, u64>,
    /// The requests that wait for an answer, by token.
    asking: BTreeMap<u64, (usize, u64, Request)>,
}

pub struct World {
    faults: Faults,
    random: ChaCha8Rng,
    now: i64,
    events: BTreeMap<(i64, u64), Event>,
    counter: u64,
    nodes: Vec<Node>,
    cut: BTreeSet<(usize, usize)>,
    /// All records that were ever committed.
    register: Vec<Record>,
    leaders: BTreeMap<i32, (usize, u64)>,
    faults_active: bool,
    /// Proposals from an earlier epoch.
    stale: BTreeSet<u64>,
    pub disks_lost: usize,
    pub changes: usize,
    pub snapshots: usize,
    pub truncations: usize,
}

fn key(id: usize, disk: u8) -> ReplicaKey {
    let mut directory_id = [0; 16];
    directory_id[0] = id as u8 + 1;
    directory_id[1] = disk;
    ReplicaKey {
        id: BrokerId(id as i32 + 1),
        directory_id: Uuid(directory_id),
    }
}

impl World {
    pub fn new(seed: u64, faults: Faults) -> World {
        let count = faults.replicas as usize;
        let nodes = (0..count).map(|id| Node {
            key: key(id, 0),
            replica: None,
            life: 0,
            log: Vec::new(),
            durable: 0,
            election: ElectionState::NONE,
            snapshot: SnapshotId::default(),
            committed: 0,
            timers: BTreeMap::new(),
            asking: BTreeMap::new(),
        });
        let mut world = World {
            faults,
            random: ChaCha8Rng::seed_from_u64(seed),
            now: 0,
            events: BTreeMap::new(),
            counter: 0,
            nodes: nodes.collect(),
            cut: BTreeSet::new(),
            register: Vec::new(),
            leaders: BTreeMap::new(),
            faults_active: true,
            stale: BTreeSet::new(),
            disks_lost: 0,
            changes: 0,
            snapshots: 0,
            truncations: 0,
        };
        for node in 0..count {
            world.at(0, Event::Restart(node));
        }
        for event in [
            Event::Propose,
            Event::MakeSnapshot,
            Event::Crash,
            Event::Cut,
        ] {
            world.at(1, event);
        }
        if faults.voters_change {
            world.at(500, Event::ChangeVoters);
            world.at(10_000, Event::LoseDisk);
        }
        world
    }

    /// Runs until the faults end, then checks that new records are committed everywhere.
    pub fn run(&mut self) {
        self.run_for(self.faults.faults_ms);
        self.recover();
    }

    /// A new voter stands for election unheard, and a power loss takes the record that made it a voter.
    /// Then the leader removes both other voters. Needs three replicas, and ends like [`World::run`].
    pub fn shrink_behind_a_candidate(&mut self) {
        self.faults_active = false;
        self.run_for(5_000);
        let leads = |it: &Node| it.replica.as_ref().unwrap().is_leader();
        let leader = self.nodes.iter().position(leads).unwrap();
        let (candidate, other) = ((leader + 1) % 3, (leader + 2) % 3);
        let [leader_key, candidate_key, other_key] =
            [leader, candidate, other].map(|it| self.nodes[it].key);
        let change = |world: &mut World, change| {
            world.step(leader, Input::ChangeVoters { token: 0, change }, &[]);
        };
        change(self, VoterChange::Remove(candidate_key));
        let removed = self.nodes[leader].log.len() as i64;
        // After a restart, only a snapshot tells the candidate that its removal was committed.
        while self.nodes[candidate].snapshot.end.0 < removed {
            self.next();
        }
        // Without new records, the candidate's log stays as long as the others.
        self.events.retain(|_, it| !matches!(it, Event::Propose));
        self.run_for(500);
        change(self, VoterChange::Add(candidate_key, Vec::new()));
        let epoch = self.nodes[leader].election.leader_epoch;
        while !self.nodes[candidate].replica.as_ref().unwrap().is_voter() {
            self.next_without_syncs(candidate);
        }
        self.cut.insert((candidate, leader));
        self.step(candidate, Input::TimerFired(Timer::Election), &[]);
        while self.nodes[candidate].election.leader_epoch == epoch {
            // The other voter suspects the leader for a moment, so it grants the pre-vote.
            let leader = leader_key.id;
            self.step(other, Input::LeaderGone { leader }, &[]);
            self.nodes[other].timers.remove(&Timer::Election);
            self.next_without_syncs(candidate);
        }
        (self.events).retain(|_, it| !matches!(it, Event::Request(from, ..) if *from == candidate));
        let this = &mut self.nodes[candidate];
        this.log.truncate(this.durable);
        self.stop(candidate);
        self.at(1, Event::Propose);
        for voter in [candidate_key, other_key] {
            self.run_for(500);
            change(self, VoterChange::Remove(voter));
        }
        self.run_for(500);
        let replica = self.nodes[leader].replica.as_ref().unwrap();
        assert!(replica.voters().latest().iter().eq([leader_key]) && replica.epoch() == epoch);
        self.recover();
    }

    fn run_for(&mut self, ms: i64) {
        let end = self.now + ms;
        while self.now < end {
            self.next();
        }
    }

    fn next_without_syncs(&mut self, node: usize) {
        (self.events).retain(|_, it| !matches!(it, Event::Synced(at, ..) if *at == node));
        self.next();
    }

    /// Ends the faults, and checks that new records are committed everywhere.
    fn recover(&mut self) {
        self.faults_active = false;
        self.cut.clear();
        for node in 0..self.nodes.len() {
            if self.nodes[node].replica.is_none() {
                self.at(1, Event::Restart(node));
            }
        }
        let before = self.register.len();
        self.run_for(20_000);
        let committed = self.register.len();
        assert!(
            committed > before + 100,
            "too few records were committed after the faults: {before} -> {committed}"
        );
        for node in &self.nodes {
            assert!(
                node.committed + 50 > committed,
                "{:?} lags behind: {} of {committed}; {:?}",
                node.key.id,
                node.committed,
                node.replica
            );
        }
    }

    fn draw(&mut self, below: u64) -> u64 {
        self.random.next_u64() % below.max(1)
    }

    fn at(&mut self, after: i64, event: Event) {
        self.counter += 1;
        self.events.insert((self.now + after, self.counter), event);
    }

    /// Usually short, sometimes long.
    fn delay(&mut self) -> i64 {
        let tail = self.faults_active && self.draw(20) == 0;
        let spread = if tail { 3_000 } else { 20 };
        1 + self.draw(spread) as i64
    }

    fn next(&mut self) {
        let ((at, _), event) = self.events.pop_first().expect("something always happens");
        self.now = at;
        match event {
            Event::Timer(node, timer, number) => {
                if self.nodes[node].timers.get(&timer) == Some(&number) {
                    self.step(node, Input::TimerFired(timer), &[]);
                }
            }
            Event::Persisted(node, life, state) => {
                if self.nodes[node].life == life {
                    // A later state replaces an earlier one, in whichever order the events come.
                    let stored = &mut self.nodes[node].election;
                    if (state.leader_epoch, state.voted) > (stored.leader_epoch, stored.voted) {
                        *stored = state;
                    }
                    self.step(node, Input::ElectionPersisted(state), &[]);
                }
            }
            Event::Synced(node, life, fence, upto) => {
                if self.nodes[node].life == life {
                    // The log may have been truncated since the sync started.
                    let this = &mut self.nodes[node];
                    this.durable = this.durable.max(upto.min(this.log.len()));
                    let upto = NextOffset(upto as i64);
                    self.step(node, Input::Synced { fence, upto }, &[]);
                }
            }
            Event::Request(from, to, life, request) => self.request(from, to, life, request),
            Event::Reply(node, life, request, reply, records) => {
                if self.nodes[node].life == life {
                    self.step(node, Input::Reply { request, reply }, &records);
                }
            }
            Event::Lost(node, life, request) => {
                if self.nodes[node].life == life {
                    self.step(node, Input::Unanswered { request }, &[]);
                }
            }
            Event::Expired(node, life, token) => {
                if self.nodes[node].life == life {
                    self.step(node, Input::FetchExpired { token }, &[]);
                }
            }
            Event::SnapshotCame(node, life, from, snapshot) => {
                self.install(node, life, from, snapshot);
            }
            Event::Crash => self.crash(),
            Event::Restart(node) => self.restart(node),
            Event::Cut => {
                if self.faults_active {
                    let count = self.nodes.len() as u64;
                    let (a, b) = (self.draw(count) as usize, self.draw(count) as usize);
                    let whole = self.draw(3) == 0;
                    for other in 0..self.nodes.len() {
                        if other == b || whole {
                            self.cut.insert((a, other));
                            // Some network failures affect only one direction.
                            if self.draw(3) > 0 {
                                self.cut.insert((other, a));
                            }
                        }
                    }
                    let (heal, next) = (self.draw(4_000) as i64, self.draw(3_000) as i64);
                    self.at(heal, Event::Heal);
                    self.at(next, Event::Cut);
                }
            }
            Event::Heal => self.cut.clear(),
            Event::LoseDisk => self.lose_disk(),
            Event::Propose => {
                let next = if self.faults_active {
                    self.draw(40) as i64
                } else {
                    100
                };
                self.at(next + 1, Event::Propose);
                let leading = |node: &Node| node.replica.as_ref().is_some_and(|r| r.is_leader());
                let leaders: Vec<usize> = (0..self.nodes.len())
                    .filter(|node| leading(&self.nodes[*node]))
                    .collect();
                for node in leaders {
                    let epoch = self.nodes[node].replica.as_ref().unwrap().epoch();
                    // Some proposals have an old epoch.
                    let stale = i32::from(self.faults_active && self.draw(10) == 0);
                    self.counter += 1;
                    let token = self.counter;
                    if stale > 0 {
                        self.stale.insert(token);
                    }
                    let input = Input::Propose {
                        token,
                        records: 1,
                        epoch: LeaderEpoch(epoch.0 - stale),
                    };
                    self.step(node, input, &[]);
                }
            }
            Event::ChangeVoters => {
                let next = 500 + self.draw(4_000) as i64;
                self.at(next, Event::ChangeVoters);
                if self.faults_active {
                    self.change_voters();
                }
            }
            Event::MakeSnapshot => {
                let next = 200 + self.draw(2_000) as i64;
                self.at(next, Event::MakeSnapshot);
                let node = self.draw(self.nodes.len() as u64) as usize;
                let this = &mut self.nodes[node];
                if this.replica.is_some() && this.committed > this.snapshot.end.0 as usize {
                    let end = this.committed;
                    let epoch = LeaderEpoch(this.log[end - 1].epoch);
                    let end = NextOffset(end as i64);
                    this.snapshot = SnapshotId { end, epoch };
                    // The snapshot contains these records, so a power loss does not lose them.
                    this.durable = this.durable.max(this.committed);
                    self.snapshots += 1;
                    let made = self.nodes[node].snapshot;
                    self.step(node, Input::SnapshotMade(made), &[]);
                }
            }
        }
    }

    fn request(&mut self, from: usize, to: usize, life: u64, request: Request) {
        let lost = self.cut.contains(&(from, to)) || self.nodes[to].replica.is_none();
        if lost {
            let refused = !self.cut.contains(&(from, to)) && self.nodes[to].replica.is_none();
            let after = if refused { 1 } else { 2_000 };
            self.at(after, Event::Lost(from, life, request.clone()));
            if refused && matches!(request, Request::Fetch { .. }) {
                let leader = self.nodes[to].key.id;
                if self.nodes[from].life == life {
                    self.step(from, Input::LeaderGone { leader }, &[]);
                }
            }
            return;
        }
        self.counter += 1;
        let token = self.counter;
        self.nodes[to]
            .asking
            .insert(token, (from, life, request.clone()));
        if matches!(request, Request::Fetch { .. }) {
            let life = self.nodes[to].life;
            self.at(500, Event::Expired(to, life, token));
        }
        self.step(to, Input::Request { token, request }, &[]);
    }

    fn install(&mut self, node: usize, life: u64, from: usize, snapshot: SnapshotId) {
        let end = snapshot.end.0 as usize;
        if self.nodes[node].life != life {
            return;
        }
        let source = &self.nodes[from];
        if source.replica.is_none() || source.snapshot != snapshot {
            // There is a newer snapshot.
            return self.step(node, Input::SnapshotFailed, &[]);
        }
        let content = source.log[..end].to_vec();
        let voters = voters_of(&content, self.faults.replicas);
        let this = &mut self.nodes[node];
        if this.committed >= end {
            let input = Input::SnapshotInstalled { snapshot, voters };
            return self.step(node, input, &[]);
        }
        this.log = content;
        this.durable = end;
        this.snapshot = snapshot;
        self.committed(node, end);
        self.step(node, Input::SnapshotInstalled { snapshot, voters }, &[]);
    }

    fn crash(&mut self) {
        if !self.faults_active {
            return;
        }
        let next = 100
            + self.draw(if self.faults.fast_elections {
                500
            } else {
                3_000
            }) as i64;
        self.at(next, Event::Crash);
        // Sometimes all nodes crash at once.
        let all = self.draw(10) == 0;
        let one = self.draw(self.nodes.len() as u64) as usize;
        for node in 0..self.nodes.len() {
            if (node != one && !all) || self.nodes[node].replica.is_none() {
                continue;
            }
            let unsynced = (self.nodes[node].log.len() - self.nodes[node].durable) as u64;
            let kept = self.draw(unsynced + 1) as usize;
            let this = &mut self.nodes[node];
            this.log.truncate(this.durable + kept);
            this.durable = this.log.len();
            self.stop(node);
            let rest = self.draw(if all || self.faults.fast_elections {
                50
            } else {
                5_000
            }) as i64;
            self.at(1 + rest, Event::Restart(node));
        }
    }

    fn restart(&mut self, node: usize) {
        if self.nodes[node].replica.is_some() {
            return;
        }
        let seed = self.random.next_u64();
        let this = &mut self.nodes[node];
        let start = this.snapshot.end.0 as usize;
        let committed = std::mem::replace(&mut this.committed, start);
        let mut epochs = EpochCache::default();
        let mut voters = Vec::new();
        for (offset, record) in this.log.iter().enumerate() {
            let start = Offset(offset as i64);
            let epoch = LeaderEpoch(record.epoch);
            if epochs
                .latest()
                .is_none_or(|EpochEntry { epoch: last, .. }| last < epoch)
            {
                epochs.assign(epoch, start);
            }
            if let Some(set) = &record.voters {
                voters.push((start, set.clone()));
            }
        }
        epochs.truncate_from_start(Offset(start as i64));
        let log_end = NextOffset(this.log.len() as i64);
        let recovered = Recovered {
            fence: Fence(this.life << 32),
            election: this.election,
            snapshot: this.snapshot,
            epochs,
            log_end,
            durable_end: log_end,
            voters,
            committed: NextOffset(committed as i64),
            // With a wait after each start, too few elections would succeed between the crashes.
            may_be_old: seed.is_multiple_of(4),
        };
        let first = VoterSet::new((0..self.faults.replicas as usize).map(|id| key(id, 0)));
        let mut config = QuorumConfig::new(this.key, first, seed);
        if self.faults.fast_elections {
            config.election_timeout_ms = 60;
            config.fetch_timeout_ms = 700;
        }
        this.replica = Some(QuorumReplica::new(config, recovered));
        this.life += 1;
        this.timers.clear();
        self.step(node, Input::Start, &[]);
    }

    /// Asks a leader to change the voters. If a voter has lost its disk, it is replaced first.
    fn change_voters(&mut self) {
        let leading = |node: &Node| {
            let role = node.replica.as_ref().map(QuorumReplica::role);
            matches!(role, Some(ottla_raft::Role::Leader(_)))
        };
        let leaders: Vec<usize> = (0..self.nodes.len())
            .filter(|node| leading(&self.nodes[*node]))
            .collect();
        let node = self.draw(self.nodes.len() as u64) as usize;
        for leader in leaders {
            let replica = self.nodes[leader].replica.as_ref().unwrap();
            let voters = replica.voters().latest();
            let lost = |voter: &ReplicaKey| self.nodes.iter().all(|node| node.key != *voter);
            let voter = self.nodes[node].key;
            let change = if let Some(lost) = voters.iter().find(lost) {
                VoterChange::Remove(lost)
            } else if !voters.contains(voter) {
                VoterChange::Add(voter, Vec::new())
            } else if voters.iter().count() > 2 {
                VoterChange::Remove(voter)
            } else {
                continue;
            };
            self.counter += 1;
            let token = self.counter;
            self.step(leader, Input::ChangeVoters { token, change }, &[]);
        }
    }

    /// A node restarts with an empty disk, if enough others have the data.
    fn lose_disk(&mut self) {
        let next = 5_000 + self.draw(5_000) as i64;
        self.at(next, Event::LoseDisk);
        let node = self.draw(self.nodes.len() as u64) as usize;
        let old = self.nodes[node].key;
        let is_safe = |known: &Node| {
            // In every possible set of voters, a majority must still have the committed records.
            let is_intact = |voter: &ReplicaKey| {
                *voter != old && self.nodes.iter().any(|other| other.key == *voter)
            };
            let voters = voters_of(&known.log, self.faults.replicas);
            let intact = voters.iter().filter(is_intact).count();
            intact >= voters.majority() && voters.iter().count() > 2
        };
        if !self.faults_active || !self.nodes.iter().all(is_safe) {
            return;
        }
        self.disks_lost += 1;
        self.stop(node);
        let this = &mut self.nodes[node];
        this.key = key(node, old.directory_id.0[1] + 1);
        this.log.clear();
        this.durable = 0;
        this.election = ElectionState::NONE;
        this.snapshot = SnapshotId::default();
        self.at(1, Event::Restart(node));
    }

    fn stop(&mut self, node: usize) {
        let this = &mut self.nodes[node];
        this.replica = None;
        this.life += 1;
        for (from, life, request) in std::mem::take(&mut this.asking).into_values() {
            self.at(1, Event::Lost(from, life, request));
        }
    }

    fn step(&mut self, node: usize, input: Input, records: &[Record]) {
        let now = Mono(self.now as u64 * 1_000_000);
        let Some(replica) = &mut self.nodes[node].replica else {
            return;
        };
        let mut out = Vec::new();
        replica.step(now, input, &mut out);
        let has_cut = out
            .iter()
            .any(|effect| matches!(effect, Effect::Truncate { .. }));
        for effect in out {
            self.carry_out(node, effect, records);
        }
        if has_cut && let Some(replica) = &self.nodes[node].replica {
            let named = voters_of(&self.nodes[node].log, self.faults.replicas);
            assert_eq!(
                replica.voters().latest(),
                &named,
                "the last voters in the log count"
            );
        }
    }

    fn append(&mut self, node: usize, epoch: LeaderEpoch, value: u64, voters: Option<VoterSet>) {
        let epoch = epoch.0;
        let record = Record {
            epoch,
            value,
            voters,
        };
        self.nodes[node].log.push(record);
    }

    fn carry_out(&mut self, node: usize, effect: Effect, records: &[Record]) {
        let life = self.nodes[node].life;
        match effect {
            Effect::PersistElection(state) => {
                let is_slow = self.faults.fast_elections && self.faults_active;
                let slow = if is_slow { self.draw(300) } else { 0 };
                let after = self.delay() + slow as i64;
                self.at(after, Event::Persisted(node, life, state));
            }
            Effect::AppendLeaderChange { epoch, .. } => {
                let before = self.leaders.insert(epoch.0, (node, life));
                assert_eq!(before, None, "epoch {epoch} has two leaders");
                let this = &self.nodes[node];
                assert_eq!(
                    (this.election.leader_epoch, this.election.voted),
                    (epoch, Some(this.key)),
                    "a leader's own vote is durable"
                );
                let last_change = this.log.iter().rposition(|record| record.voters.is_some());
                let sets = [this.log.len(), this.committed.max(last_change.unwrap_or(0))]
                    .map(|end| voters_of(&this.log[..end], self.faults.replicas));
                assert!(
                    sets.iter().any(|voters| voters.contains(this.key)),
                    "the leader is a voter, or was one before the last change"
                );
                self.append(node, epoch, 0, None);
                if self.faults.voters_change && self.draw(3) == 0 {
                    self.change_voters();
                }
            }
            Effect::Append { token, epoch, .. } => {
                assert!(!self.stale.contains(&token), "decided in another epoch");
                self.append(node, epoch, token, None);
            }
            Effect::AppendVoters { epoch, voters, .. } => {
                self.changes += 1;
                self.append(node, epoch, 1, Some(voters));
            }
            Effect::AppendFetched { batches, .. } => {
                self.nodes[node].log.extend_from_slice(&records[..batches]);
            }
            Effect::Truncate { to, .. } => {
                self.truncations += 1;
                let this = &mut self.nodes[node];
                let committed = this.committed;
                assert!(to.0 as usize >= committed, "{committed} cut to {to}");
                this.log.truncate(to.0 as usize);
                this.durable = this.durable.min(this.log.len());
            }
            Effect::Sync { upto, fence } => {
                let after = self.delay();
                self.at(after, Event::Synced(node, life, fence, upto.0 as usize));
            }
            Effect::SetTimer { timer, at } => {
                self.counter += 1;
                let number = self.counter;
                self.nodes[node].timers.insert(timer, number);
                let after = (at.0 / 1_000_000) as i64 - self.now;
                self.at(after.max(0), Event::Timer(node, timer, number));
            }
            Effect::Send { to, request } => {
                let to = match to {
                    Some(id) => id.0 as usize - 1,
                    None => self.draw(self.nodes.len() as u64) as usize,
                };
                let after = self.delay();
                self.at(after, Event::Request(node, to, life, request.clone()));
                // A request that seemed lost can still arrive, even twice.
                if self.faults_active && self.draw(50) == 0 {
                    let after = self.delay() * 10;
                    self.at(after, Event::Request(node, to, life, request));
                }
            }
            Effect::Answer { token, reply } => self.answer(node, token, reply, Vec::new()),
            Effect::AnswerRecords {
                token,
                epoch,
                from,
                upto,
                high_watermark,
            } => {
                let log = &self.nodes[node].log;
                let outline = |offset: usize| Batch {
                    base: Offset(offset as i64),
                    next: NextOffset(offset as i64 + 1),
                    epoch: LeaderEpoch(log[offset].epoch),
                    voters: log[offset].voters.clone(),
                };
                let (from, upto) = (from.0 as usize, upto.0.min(from.0 + 20) as usize);
                let batches = (from..upto).map(outline).collect();
                let records = log[from..upto].to_vec();
                let outcome = Outcome::Records {
                    high_watermark,
                    batches,
                };
                let reply = Reply {
                    epoch,
                    leader: self.nodes[node].key.id,
                    outcome,
                };
                self.answer(node, token, reply, records);
            }
            Effect::FetchSnapshot { from, snapshot } => {
                let after = self.delay();
                let from = from.0 as usize - 1;
                self.at(after, Event::SnapshotCame(node, life, from, snapshot));
            }
            Effect::CommittedUpto(end) => self.committed(node, end.0 as usize),
            Effect::Resigned { reason, .. } => panic!("{:?}: {reason:?}", self.nodes[node].key.id),
            Effect::BecameLeader { start, .. } => assert!(
                self.nodes[node].committed > start.0 as usize,
                "a leader's first commit has a record of its own epoch"
            ),
            Effect::LostLeadership { .. }
            | Effect::Rejected { .. }
            | Effect::VotersChanged { .. } => {}
        }
    }

    fn answer(&mut self, node: usize, token: u64, reply: Reply, records: Vec<Record>) {
        let asking = self.nodes[node].asking.remove(&token);
        let (from, life, request) = asking.expect("a request is answered once");
        if let Request::Vote {
            epoch,
            candidate,
            is_pre_vote: false,
            ..
        } = request
            && reply.outcome == (Outcome::Vote { granted: true })
        {
            let stored = self.nodes[node].election;
            assert!(
                (stored.leader_epoch, stored.voted) >= (epoch, Some(candidate)),
                "a vote is durable before it is sent"
            );
        }
        if self.cut.contains(&(node, from)) {
            return self.at(2_000, Event::Lost(from, life, request));
        }
        let after = self.delay();
        self.at(after, Event::Reply(from, life, request, reply, records));
    }

    /// Called when a replica has committed all records below `end`.
    fn committed(&mut self, node: usize, end: usize) {
        let this = &mut self.nodes[node];
        assert!(end <= this.log.len(), "what is committed is in the log");
        let known = end.min(self.register.len());
        let checked = std::mem::replace(&mut this.committed, end);
        for offset in checked..known {
            assert_eq!(
                this.log[offset], self.register[offset],
                "{:?} has another record at offset {offset} than what was committed there",
                this.key.id
            );
        }
        self.register.extend_from_slice(&this.log[known..end]);
    }
}

fn voters_of(log: &[Record], replicas: i32) -> VoterSet {
    let named = log.iter().rev().find_map(|record| record.voters.clone());
    named.unwrap_or_else(|| VoterSet::new((0..replicas as usize).map(|id| key(id, 0))))
}
