//! The abstract state of the quorum, and the actions that may change it.
//!
//! `specs/guards` compiles this file too, and removes each guard in turn. A guard that it cannot show to be needed
//! says why.

use std::collections::BTreeMap;
use std::fmt;

use crate::log::{Log, Tip};

/// A node and its directory. A node with a new disk is another replica.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Key(pub i32, pub [u8; 16]);

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "node {} (directory {:02x}{:02x})",
            self.0, self.1[0], self.1[1]
        )
    }
}

/// An epoch, and the vote in it.
pub(super) type Ballot = (i32, Option<Key>);

/// The state of all replicas of the metadata log.
#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub struct Quorum {
    pub(super) replicas: BTreeMap<Key, Replica>,
    /// By epoch. They stand in for the messages: a replica may learn what was true at some time.
    pub(super) terms: BTreeMap<i32, Term>,
}

/// What has happened in one epoch.
#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub(super) struct Term {
    /// The durable vote of each voter.
    pub votes: BTreeMap<Key, Key>,
    pub leader: Option<Key>,
    pub log: Log,
    pub high_watermark: i64,
    /// The highest offset that each replica has fetched from.
    pub fetched: BTreeMap<Key, i64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Role {
    /// It knows no leader, runs a pre-vote, or has stopped.
    #[default]
    Unattached,
    Follower {
        leader: i32,
    },
    Candidate,
    Leader,
}

#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub(super) struct Replica {
    pub role: Role,
    pub epoch: i32,
    pub vote: Option<Key>,
    pub stored: Ballot,
    /// The votes that are not durable yet, each with its epoch.
    pub unstored: Vec<(i32, Key)>,
    /// It begins with the last record of the snapshot.
    pub log: Log,
    pub durable: i64,
    pub high_watermark: i64,
    /// The sets of voters, each with the end of its record. The first one is from before the log.
    pub voters: Vec<(i64, Vec<Key>)>,
    /// As a leader: its log end when the epoch began.
    pub epoch_start: i64,
    /// As a leader: how much of its log each replica has shown in this epoch.
    pub matched: BTreeMap<Key, i64>,
}

/// An action of a replica.
#[derive(Debug)]
pub(super) enum Action {
    LearnEpoch(i32),
    Vote {
        candidate: Key,
        asked: Option<VoteRequest>,
    },
    StoreVote(Ballot),
    /// The disk has confirmed the offsets before `confirmed` for this log.
    Sync {
        to: i64,
        confirmed: i64,
    },
    Found {
        voters: Vec<Key>,
    },
    Campaign,
    BecomeLeader,
    BecomeFollower {
        leader: i32,
    },
    StepDown,
    /// A leader has not heard from a majority in time.
    CheckQuorum,

    Append {
        epoch: i32,
        base: i64,
        next: i64,
    },
    ChangeVoters {
        voters: Vec<Key>,
    },
    ReceiveFetch {
        replica: Key,
        from: Tip,
    },
    Commit {
        to: i64,
    },

    SendFetch {
        from: Tip,
    },
    /// It acts on the answer to a fetch.
    ReceiveAnswer {
        epoch: i32,
        from: Tip,
    },
    Copy {
        epoch: i32,
        base: i64,
        next: i64,
        voters: Option<Vec<Key>>,
    },
    Truncate {
        to: i64,
    },
    LearnCommit {
        to: i64,
    },
    InstallSnapshot {
        at: Tip,
        voters: Vec<Key>,
    },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct VoteRequest {
    pub epoch: i32,
    pub candidate: Key,
    pub voter: Key,
    pub log_end: Tip,
}

type Guarded = Result<(), String>;

impl Quorum {
    /// The action Open: a replica begins with what is on its disk. Its memory is gone.
    pub(super) fn open(&mut self, me: Key, new: &Replica) -> Guarded {
        if let Some(old) = self.replicas.get(&me) {
            guard!(
                new.epoch > old.stored.0
                    || (new.epoch == old.stored.0
                        && old.stored.1.is_none_or(|it| new.vote == Some(it))),
                "the durable epoch and vote {:?} must stay, but it has {:?}",
                old.stored,
                new.stored
            );
            let (owed, snapshot) = (
                old.log.tip_at(old.durable),
                new.log.tip_at(new.high_watermark),
            );
            guard!(
                new.log.contains(owed)
                    || (!old.log.contains(snapshot) && self.is_committed(snapshot)),
                "the log must have what was durable, up to {owed:?}, unless a committed snapshot replaces it. It has {}",
                new.log
            );
        }
        // A write can have reached the disk before the replica heard of it.
        let unstored = Vec::from_iter(new.vote.map(|vote| (new.epoch, vote)));
        self.replicas.insert(
            me,
            Replica {
                unstored,
                ..new.clone()
            },
        );
        self.store_vote(me, new.stored)
    }

    fn is_committed(&self, tip: Tip) -> bool {
        let has_it = |term: &Term| term.high_watermark >= tip.end && term.log.contains(tip);
        self.terms.values().any(has_it)
    }

    /// The fault `LoseDurableState`. The replica may use its epochs again.
    pub(super) fn lose_disk(&mut self, me: Key, stored: Ballot) {
        self.replicas.remove(&me);
        self.terms
            .retain(|epoch, term| *epoch <= stored.0 || term.leader != Some(me));
        for (_, term) in self.terms.range_mut(stored.0..) {
            term.votes.remove(&me);
        }
    }

    /// The disk of this stopped node goes back to an earlier snapshot. What it has told others still
    /// binds it, so only its votes for itself in lost elections are forgotten.
    pub fn roll_back(&mut self, node: types::BrokerId) {
        self.replicas.retain(|key, _| key.0 != node.0);
        for term in self.terms.values_mut() {
            let leader = term.leader;
            (term.votes).retain(|voter, candidate| {
                voter.0 != node.0 || voter != candidate || leader == Some(*voter)
            });
        }
    }

    fn store_vote(&mut self, me: Key, stored: Ballot) -> Guarded {
        let it = self.replicas.get_mut(&me).expect("it is open");
        it.stored = it.stored.max(stored);
        for (epoch, candidate) in
            (it.unstored).extract_if(.., |(epoch, vote)| (*epoch, Some(*vote)) <= stored)
        {
            let first = *self
                .terms
                .entry(epoch)
                .or_default()
                .votes
                .entry(me)
                .or_insert(candidate);
            // Implied: by the guard on a second vote in memory, since a durable vote stays. One of the two is needed.
            guard!(
                first == candidate,
                "a voter must vote once in epoch {epoch}, and it has voted for {first:?}"
            );
        }
        Ok(())
    }

    pub(super) fn apply(&mut self, me: Key, action: &Action) -> Guarded {
        match *action {
            Action::StoreVote(stored) => return self.store_vote(me, stored),
            Action::InstallSnapshot { at, .. } => {
                guard!(
                    self.is_committed(at),
                    "a leader must have committed the snapshot's records"
                );
            }
            _ => {}
        }
        let it = self.replicas.get_mut(&me).expect("it is open");
        let term = self.terms.entry(it.epoch).or_default();
        match *action {
            Action::LearnEpoch(epoch) => {
                guard!(epoch > it.epoch, "the epoch must rise from {}", it.epoch);
                (it.role, it.epoch, it.vote) = (Role::Unattached, epoch, None)
            }
            Action::Vote { candidate, asked } => it.vote_for(me, candidate, asked)?,
            Action::StoreVote(_) => {}
            Action::Sync { to, confirmed } => {
                guard!(to <= confirmed, "the disk must have synced this log so far");
                it.durable = to;
            }
            Action::Found { ref voters } => {
                guard!(
                    it.latest_voters().is_empty(),
                    "the founder must know no voters"
                );
                // Beyond the search: it starts with known voters. The model M4 checks the founding.
                guard!(
                    it.log.end == 0 || voters.len() == 1,
                    "the founder's log must be empty, unless it is alone"
                );
                it.voters = vec![(0, voters.clone())];
            }
            Action::Campaign => it.campaign(me)?,
            Action::BecomeLeader => it.become_leader(me, term)?,
            Action::BecomeFollower { leader } => {
                guard!(
                    term.leader.is_some_and(|it| it.0 == leader),
                    "that node must have won epoch {}, and {:?} has",
                    it.epoch,
                    term.leader
                );
                it.role = Role::Follower { leader };
            }
            Action::StepDown => it.role = Role::Unattached,
            Action::CheckQuorum => {
                if it.role == Role::Leader && it.latest_voters() != [me] {
                    it.role = Role::Unattached;
                }
            }

            Action::Append { epoch, base, next } => {
                guard!(
                    (it.role, it.epoch, it.log.end) == (Role::Leader, epoch, base),
                    "a leader must append in its epoch {} at its end {}",
                    it.epoch,
                    it.log.end
                );
                it.log.append(epoch, base, next);
                term.log.append(epoch, base, next);
            }
            Action::ChangeVoters { ref voters } => it.change_voters(voters)?,
            Action::ReceiveFetch { replica, from } => {
                if it.log.contains(from) {
                    let sent = term.fetched.get(&replica).copied().unwrap_or(0);
                    guard!(
                        from.end <= sent,
                        "the replica must have sent it in epoch {}, and it has fetched from {sent}",
                        it.epoch
                    );
                    let matched = it.matched.entry(replica).or_default();
                    *matched = from.end.max(*matched);
                }
            }
            Action::Commit { to } => it.commit(me, to, term)?,

            // A fetch can wait for a durable vote while the log changes. No leader may count such a fetch.
            Action::SendFetch { from } if !it.log.contains(from) => {}
            Action::SendFetch { from } => {
                guard!(
                    from.end <= it.durable,
                    "the log must be durable, and it is up to {}",
                    it.durable
                );
                let fetched = term.fetched.entry(me).or_default();
                *fetched = from.end.max(*fetched);
            }
            Action::ReceiveAnswer { epoch, from } => {
                guard!(
                    matches!(it.role, Role::Follower { .. }) && epoch == it.epoch,
                    "the replica must follow in that epoch, and it is in {}",
                    it.epoch
                );
                // Implied: the guards of Copy and Truncate look at the present log.
                guard!(
                    from == it.log.tip(),
                    "the answer must be for the present end of the log: {:?}",
                    it.log.tip()
                );
            }
            Action::Copy {
                epoch,
                base,
                next,
                ref voters,
            } => {
                guard!(
                    base == it.log.end && term.log.contains(it.log.tip()),
                    "the batch must continue a prefix of the leader's log. It has {}; the leader has {}",
                    it.log,
                    term.log
                );
                it.log.append(epoch, base, next);
                guard!(
                    term.log.has_record(it.log.tip()),
                    "the leader must have the batch, and it has {}",
                    term.log
                );
                it.voters
                    .extend(voters.clone().map(|voters| (next, voters)));
            }
            Action::Truncate { to } => it.truncate(to, term)?,
            Action::LearnCommit { to } => {
                // Only for progress: a lower high watermark is still true.
                guard!(
                    to > it.high_watermark,
                    "the high watermark must rise from {}",
                    it.high_watermark
                );
                guard!(
                    to <= term.high_watermark,
                    "the leader must have had this high watermark, and it has {}",
                    term.high_watermark
                );
                guard!(
                    term.log.contains(it.log.tip_at(to)),
                    "the records must be the leader's. It has {}; the leader has {}",
                    it.log,
                    term.log
                );
                it.high_watermark = to;
            }
            Action::InstallSnapshot { at, ref voters } => {
                // Beyond the search: it ends at a snapshot, and the harm comes when that leader appends after it.
                guard!(it.role != Role::Leader, "the replica must not lead");
                // Implied: the log has such a snapshot, so the next guard allows it only if no record goes.
                guard!(
                    at.end > it.high_watermark,
                    "the snapshot must be after the high watermark {}",
                    it.high_watermark
                );
                guard!(
                    at.end >= it.log.end || !it.log.contains(at),
                    "the log must not have the snapshot's records and more, and it has {}",
                    it.log
                );
                it.log = Log::new(
                    0,
                    at.end,
                    at.epoch.map(|epoch| (epoch, at.end - 1)).into_iter(),
                );
                (it.durable, it.high_watermark) = (at.end, at.end);
                it.voters = vec![(0, voters.clone())];
            }
        }
        Ok(())
    }
}

impl Replica {
    pub fn latest_voters(&self) -> &[Key] {
        self.voters.last().map_or(&[], |(_, voters)| voters)
    }

    fn is_majority(&self, counts: impl Fn(&Key) -> bool) -> bool {
        let voters = self.latest_voters();
        2 * voters.iter().filter(|it| counts(it)).count() > voters.len()
    }

    fn vote_for(&mut self, me: Key, candidate: Key, asked: Option<VoteRequest>) -> Guarded {
        let asked =
            asked.filter(|it| (it.epoch, it.candidate, it.voter) == (self.epoch, candidate, me));
        // Implied: without a request, no log is as complete as the third guard demands.
        guard!(
            asked.is_some(),
            "the candidate must have asked {me:?} for a vote in epoch {}",
            self.epoch
        );
        // Implied: by the guard on a second durable vote, since only such a vote counts. One of the two is needed.
        guard!(
            self.vote.is_none(),
            "a voter must vote once in an epoch, and it has voted for {:?}",
            self.vote
        );
        guard!(
            asked.map(|it| it.log_end) >= Some(self.log.tip()),
            "the candidate's log must be as complete as the voter's, which ends at {:?}",
            self.log.tip()
        );
        self.vote = Some(candidate);
        self.unstored.push((self.epoch, candidate));
        Ok(())
    }

    fn campaign(&mut self, me: Key) -> Guarded {
        // A voter whose removal is not committed may have the longest log.
        let mut sets = self.voters.iter().rev().take(2);
        // Only for progress: whoever a majority of the voters elects has all committed records, but others may not
        // know it.
        guard!(
            sets.any(|(_, it)| it.contains(&me)),
            "the replica must be a voter, or be removed by the last change. The voters are {:?}",
            self.latest_voters()
        );
        (self.role, self.epoch, self.vote) = (Role::Candidate, self.epoch + 1, Some(me));
        self.unstored.push((self.epoch, me));
        Ok(())
    }

    fn become_leader(&mut self, me: Key, term: &mut Term) -> Guarded {
        let is_for_me = |voter: &Key| term.votes.get(voter) == Some(&me);
        guard!(
            self.role == Role::Candidate && is_for_me(&me),
            "the replica must be a candidate whose own vote is durable"
        );
        guard!(
            self.is_majority(is_for_me),
            "a majority of {:?} must have a durable vote for it, and the votes are {:?}",
            self.latest_voters(),
            term.votes
        );
        // Implied: two majorities of an epoch share a voter, and a leader does not become its candidate again.
        guard!(
            term.leader.is_none(),
            "epoch {} must have one leader, and {:?} has led it",
            self.epoch,
            term.leader
        );
        (term.leader, term.log, term.high_watermark) =
            (Some(me), self.log.clone(), self.high_watermark);
        (self.role, self.epoch_start) = (Role::Leader, self.log.end);
        self.matched.clear();
        Ok(())
    }

    /// Its record was just appended.
    fn change_voters(&mut self, voters: &[Key]) -> Guarded {
        let old = self.latest_voters();
        let is_founding =
            self.voters.len() == 1 && voters == old && self.log.end == self.epoch_start + 1;
        if !is_founding {
            guard!(
                self.high_watermark > self.epoch_start,
                "the leader must have committed a record of its epoch"
            );
            guard!(
                self.voters
                    .iter()
                    .all(|(end, _)| *end <= self.high_watermark),
                "the last change must be committed, and the high watermark is {}",
                self.high_watermark
            );
            let missing =
                |from: &[Key], to: &[Key]| from.iter().filter(|it| !to.contains(it)).count();
            guard!(
                missing(old, voters) + missing(voters, old) <= 1,
                "at most one of the voters {old:?} may change"
            );
        }
        self.voters.push((self.log.end, voters.to_vec()));
        Ok(())
    }

    fn commit(&mut self, me: Key, to: i64, term: &mut Term) -> Guarded {
        guard!(self.role == Role::Leader, "only a leader may commit");
        // Only for progress: a lower high watermark is still true.
        guard!(
            to > self.high_watermark,
            "the high watermark must rise from {}",
            self.high_watermark
        );
        guard!(
            to > self.epoch_start,
            "the last record must be of the leader's epoch, which starts at {}",
            self.epoch_start
        );
        self.matched.insert(me, self.durable);
        guard!(
            self.is_majority(|it| self.matched.get(it) >= Some(&to)),
            "a majority of {:?} must have synced the records, and they have shown {:?}",
            self.latest_voters(),
            self.matched
        );
        (self.high_watermark, term.high_watermark) = (to, to);
        Ok(())
    }

    fn truncate(&mut self, to: i64, term: &Term) -> Guarded {
        // Implied: the leader has these records too, so the next guard keeps them.
        guard!(
            to >= self.high_watermark,
            "the replica must keep what is committed, up to {}",
            self.high_watermark
        );
        guard!(
            self.log.common(&term.log).is_none_or(|it| it.end <= to),
            "the replica must keep what the leader has, too. It has {}; the leader has {}",
            self.log,
            term.log
        );
        self.log.truncate(to);
        self.durable = self.durable.min(to);
        self.voters.retain(|(end, _)| *end <= to);
        Ok(())
    }
}
