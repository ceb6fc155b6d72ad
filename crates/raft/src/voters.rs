//! The set of voters, majorities, and changes.

use std::collections::{BTreeMap, BTreeSet};

use types::{BrokerId, NextOffset, Offset, Uuid};

/// A replica of the metadata log: a node and its directory. A node that has lost its directory is
/// another replica (KIP-853).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaKey {
    pub id: BrokerId,
    pub directory_id: Uuid,
}

/// The address of a voter. The core does not use it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Endpoint {
    pub listener: String,
    pub host: String,
    pub port: u16,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct VoterSet {
    voters: BTreeMap<ReplicaKey, Vec<Endpoint>>,
}

impl VoterSet {
    #[must_use]
    pub fn new(voters: impl IntoIterator<Item = ReplicaKey>) -> VoterSet {
        VoterSet::with_endpoints(voters.into_iter().map(|voter| (voter, Vec::new())))
    }

    #[must_use]
    pub fn with_endpoints(
        voters: impl IntoIterator<Item = (ReplicaKey, Vec<Endpoint>)>,
    ) -> VoterSet {
        VoterSet {
            voters: voters.into_iter().collect(),
        }
    }

    /// The voters, sorted by id.
    pub fn iter(&self) -> impl Iterator<Item = ReplicaKey> {
        self.voters.keys().copied()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.voters.is_empty()
    }

    #[must_use]
    pub fn on_node(&self, id: BrokerId) -> Option<ReplicaKey> {
        self.iter().find(|voter| voter.id == id)
    }

    #[must_use]
    pub fn endpoints(&self, voter: ReplicaKey) -> &[Endpoint] {
        self.voters.get(&voter).map_or(&[], Vec::as_slice)
    }

    /// Whether this replica with this directory is a voter.
    #[must_use]
    pub fn contains(&self, replica: ReplicaKey) -> bool {
        self.voters.contains_key(&replica)
    }

    #[must_use]
    pub fn is_only(&self, replica: ReplicaKey) -> bool {
        self.voters.len() == 1 && self.contains(replica)
    }

    /// The smallest number of voters that is more than half.
    #[must_use]
    pub fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// Whether a majority of the voters is in `replicas`.
    #[must_use]
    pub fn is_majority(&self, replicas: &BTreeSet<ReplicaKey>) -> bool {
        let votes = replicas.iter().filter(|replica| self.contains(**replica));
        votes.count() >= self.majority()
    }

    /// The offset up to which a majority of the voters has the log. `end_of` returns the end of
    /// each voter's log.
    #[must_use]
    pub fn held_by_majority(
        &self,
        end_of: impl Fn(ReplicaKey) -> Option<NextOffset>,
    ) -> Option<NextOffset> {
        let mut ends: Vec<NextOffset> = self.iter().filter_map(end_of).collect();
        ends.sort_unstable();
        ends.reverse();
        ends.get(self.majority() - 1).copied()
    }

    /// The set after a change. `None` if the change is not possible.
    #[must_use]
    pub fn changed(&self, change: &VoterChange) -> Option<VoterSet> {
        let mut changed = self.clone();
        match change {
            VoterChange::Add(voter, endpoints) => {
                if self.on_node(voter.id).is_some() {
                    return None;
                }
                changed.voters.insert(*voter, endpoints.clone());
            }
            VoterChange::Remove(voter) => {
                changed.voters.remove(voter)?;
            }
            VoterChange::Update(voter, endpoints) => {
                *changed.voters.get_mut(voter)? = endpoints.clone();
            }
        }
        Some(changed)
    }
}

/// A change of one voter (KIP-853).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum VoterChange {
    Add(ReplicaKey, Vec<Endpoint>),
    Remove(ReplicaKey),
    /// The voter has a new address.
    Update(ReplicaKey, Vec<Endpoint>),
}

/// The sets of voters in the log, with their offsets. The last one is in effect, even if it is not
/// committed. If it is truncated, the one before it is in effect again.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct VoterHistory {
    /// The voters before the first set in the log.
    base: VoterSet,
    sets: Vec<(Offset, VoterSet)>,
}

impl VoterHistory {
    #[must_use]
    pub fn new(base: VoterSet, sets: impl IntoIterator<Item = (Offset, VoterSet)>) -> VoterHistory {
        VoterHistory {
            base,
            sets: sets.into_iter().collect(),
        }
    }

    /// The current voters.
    #[must_use]
    pub fn latest(&self) -> &VoterSet {
        self.sets.last().map_or(&self.base, |(_, voters)| voters)
    }

    /// The voters at this end of the log, for a snapshot.
    #[must_use]
    pub fn as_of(&self, end: NextOffset) -> &VoterSet {
        let before = |entry: &&(Offset, VoterSet)| entry.0.is_before(end);
        self.sets
            .iter()
            .rev()
            .find(before)
            .map_or(&self.base, |(_, voters)| voters)
    }

    /// The offset of the current set of voters, if it is in the log.
    pub(crate) fn latest_offset(&self) -> Option<Offset> {
        self.sets.last().map(|(offset, _)| *offset)
    }

    pub(crate) fn note(&mut self, offset: Offset, voters: VoterSet) {
        self.sets.push((offset, voters));
    }

    pub(crate) fn truncate_from_end(&mut self, end: NextOffset) {
        self.sets.retain(|(offset, _)| offset.is_before(end));
    }

    /// Removes sets below `start`, the new start of the log.
    pub(crate) fn truncate_from_start(&mut self, start: NextOffset) {
        self.base = self.as_of(start).clone();
        self.sets.retain(|(offset, _)| !offset.is_before(start));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voters(count: i32) -> VoterSet {
        VoterSet::new((1..=count).map(key))
    }

    fn key(id: i32) -> ReplicaKey {
        ReplicaKey {
            id: BrokerId(id),
            directory_id: Uuid([id as u8; 16]),
        }
    }

    #[test]
    fn a_majority_is_more_than_half_of_the_voters_and_of_nobody_else() {
        for (count, majority) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3)] {
            let voters = voters(count);
            assert_eq!(voters.majority(), majority);
            let outsiders = (10..20).map(key).collect();
            assert!(!voters.is_majority(&outsiders));
            let enough = (1..=majority as i32).map(key).collect();
            assert!(voters.is_majority(&enough));
            let few = (2..=majority as i32).map(key).collect();
            assert!(!voters.is_majority(&few));
        }
        // The same node with another directory is another replica.
        let moved = ReplicaKey {
            directory_id: Uuid([9; 16]),
            ..key(1)
        };
        assert!(!voters(1).is_majority(&BTreeSet::from([moved])));
        assert!(!voters(1).is_only(moved));
    }

    #[test]
    fn what_a_majority_holds_is_the_median_of_all_voters() {
        let ends = |ends: &'static [i64]| {
            voters(ends.len() as i32)
                .held_by_majority(|key| {
                    let end = ends[usize::try_from(key.id.0 - 1).unwrap()];
                    (end >= 0).then_some(NextOffset(end))
                })
                .map(|end| end.0)
        };
        assert_eq!(ends(&[7]), Some(7));
        assert_eq!(ends(&[9, 3]), Some(3));
        assert_eq!(ends(&[9, 3, 5]), Some(5));
        assert_eq!(ends(&[9, 3, 5, 4]), Some(4));
        // A voter whose end is unknown (-1) still counts for the majority.
        assert_eq!(ends(&[9, -1, -1]), None);
        assert_eq!(ends(&[9, 4, -1]), Some(4));
    }

    #[test]
    fn voters_change_one_at_a_time() {
        let three = voters(3);
        let four = three.changed(&VoterChange::Add(key(4), Vec::new()));
        assert_eq!(four, Some(voters(4)));
        let other_disk = ReplicaKey {
            directory_id: Uuid([9; 16]),
            ..key(1)
        };
        for refused in [
            VoterChange::Add(other_disk, Vec::new()),
            VoterChange::Remove(other_disk),
            VoterChange::Update(key(4), Vec::new()),
        ] {
            assert_eq!(three.changed(&refused), None);
        }
        assert_eq!(three.changed(&VoterChange::Remove(key(3))), Some(voters(2)));
    }

    #[test]
    fn the_last_voters_in_the_log_count_until_they_are_cut_off() {
        let mut history = VoterHistory::new(voters(1), []);
        history.note(Offset(5), voters(2));
        history.note(Offset(9), voters(3));
        assert_eq!(history.latest(), &voters(3));
        assert_eq!(history.as_of(NextOffset(9)), &voters(2));
        assert_eq!(history.as_of(NextOffset(5)), &voters(1));
        history.truncate_from_end(NextOffset(9));
        assert_eq!(history.latest(), &voters(2));
        history.truncate_from_start(NextOffset(7));
        assert_eq!(history.latest(), &voters(2));
        assert_eq!(history.latest_offset(), None);
    }
}
