//! A group as the log describes it.
//!
//! Each key of the log has its own place here. So the order in which compaction leaves the records
//! does not matter.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Str;
use types::{SharedMap, TimestampMs};

use super::Protocol;

/// A consumer, streams or share group. Copies share their data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group<P: Protocol> {
    epoch: Option<(i32, i64)>,
    assignment: Option<(i32, TimestampMs)>,
    pub members: SharedMap<Str, Arc<P::Member>>,
    pub targets: SharedMap<Str, Arc<BTreeSet<P::Unit>>>,
    pub currents: SharedMap<Str, Arc<Current<P>>>,
    pub shared: SharedMap<Str, Arc<P::Shared>>,
    /// An index of `currents`: units and the members that own them.
    owners: SharedMap<(P::Unit, Str), ()>,
}

/// A record about a group. `None` is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change<P: Protocol> {
    /// The group epoch, and a hash of the topics at that epoch.
    Epoch(Option<(i32, i64)>),
    /// The assignment epoch, and when it began.
    AssignmentEpoch(Option<(i32, TimestampMs)>),
    Member(Str, Option<Arc<P::Member>>),
    Target(Str, Option<Arc<BTreeSet<P::Unit>>>),
    Current(Str, Option<Arc<Current<P>>>),
    Shared(Str, Option<Arc<P::Shared>>),
}

/// What a member owns now. Each unit has the member epoch in which it was assigned (KIP-1251).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Current<P: Protocol> {
    pub epoch: i32,
    /// A member still has this epoch if it missed the last answer.
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: BTreeMap<P::Unit, i32>,
    pub revoking: BTreeMap<P::Unit, i32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// The member has its whole target of its epoch.
    Stable,
    /// The member must give up units before it gets the next epoch.
    Unrevoked,
    /// The member waits for units that others still own.
    Unreleased,
}

impl<P: Protocol> Default for Current<P> {
    fn default() -> Current<P> {
        Current {
            epoch: 0,
            previous_epoch: 0,
            state: MemberState::Stable,
            assigned: BTreeMap::new(),
            revoking: BTreeMap::new(),
        }
    }
}

impl<P: Protocol> Current<P> {
    pub fn owned(&self) -> impl Iterator<Item = &P::Unit> {
        self.assigned.keys().chain(self.revoking.keys())
    }
}

impl<P: Protocol> Default for Group<P> {
    fn default() -> Group<P> {
        Group {
            epoch: None,
            assignment: None,
            members: SharedMap::default(),
            targets: SharedMap::default(),
            currents: SharedMap::default(),
            shared: SharedMap::default(),
            owners: SharedMap::default(),
        }
    }
}

impl<P: Protocol> Group<P> {
    #[must_use]
    pub fn epoch(&self) -> i32 {
        self.epoch.map_or(0, |(epoch, _)| epoch)
    }

    #[must_use]
    pub fn assignment_epoch(&self) -> i32 {
        self.assignment.map_or(0, |(epoch, _)| epoch)
    }

    pub(crate) fn has_epoch(&self) -> bool {
        self.epoch.is_some()
    }

    pub(crate) fn metadata_hash(&self) -> i64 {
        self.epoch.map_or(0, |(_, hash)| hash)
    }

    /// When the last assignment was made. For an empty group, this is when its last member left.
    pub(crate) fn assigned_at(&self) -> TimestampMs {
        self.assignment.map_or(TimestampMs::NONE, |(_, at)| at)
    }

    pub(crate) fn current(&self, member_id: &str) -> Arc<Current<P>> {
        self.currents.get(member_id).cloned().unwrap_or_default()
    }

    pub(crate) fn target(&self, member_id: &str) -> Arc<BTreeSet<P::Unit>> {
        self.targets.get(member_id).cloned().unwrap_or_default()
    }

    pub(crate) fn owners(&self, unit: P::Unit) -> impl Iterator<Item = &Str> {
        let first = (unit, Str::new());
        let from = self.owners.range_from(&first);
        let owners = from.map_while(|((unit, owner), ())| (*unit == first.0).then_some(owner));
        owners.collect::<Vec<_>>().into_iter()
    }

    pub(crate) fn static_member(&self, instance_id: &Str) -> Option<&Str> {
        let mut members = self.members.iter();
        members.find_map(|(id, member)| (P::instance_id(member) == Some(instance_id)).then_some(id))
    }

    /// Whether every member has its whole target of the group epoch.
    #[must_use]
    pub fn is_stable(&self) -> bool {
        let mut currents = self.currents.values();
        currents.all(|it| it.epoch == self.epoch() && it.state == MemberState::Stable)
    }

    pub(crate) fn state_name(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else if self.epoch() > self.assignment_epoch() {
            "Assigning"
        } else if self.is_stable() {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// Whether the log has no record of the group.
    pub(crate) fn is_nothing(&self) -> bool {
        self.tombstones().next().is_none()
    }

    /// The records that delete the group, in the order that Kafka expects.
    pub(crate) fn tombstones(&self) -> impl Iterator<Item = Change<P>> {
        (self
            .currents
            .keys()
            .map(|id| Change::Current(id.clone(), None)))
        .chain(
            self.targets
                .keys()
                .map(|id| Change::Target(id.clone(), None)),
        )
        .chain(self.assignment.map(|_| Change::AssignmentEpoch(None)))
        .chain(
            self.members
                .keys()
                .map(|id| Change::Member(id.clone(), None)),
        )
        .chain(
            self.shared
                .keys()
                .map(|key| Change::Shared(key.clone(), None)),
        )
        .chain(self.epoch.map(|_| Change::Epoch(None)))
    }

    pub(crate) fn apply(&mut self, change: &Change<P>) {
        match change {
            Change::Epoch(value) => self.epoch = *value,
            Change::AssignmentEpoch(value) => self.assignment = *value,
            Change::Member(id, value) => set(&mut self.members, id, value.as_ref()),
            Change::Target(id, value) => set(&mut self.targets, id, value.as_ref()),
            Change::Shared(key, value) => set(&mut self.shared, key, value.as_ref()),
            Change::Current(id, value) => {
                let (id, old) = (id.detached(), self.current(id));
                for unit in old.owned() {
                    self.owners.remove(&(unit.clone(), id.clone()));
                }
                for unit in value.iter().flat_map(|new| new.owned()) {
                    self.owners.insert((unit.clone(), id.clone()), ());
                }
                set(&mut self.currents, &id, value.as_ref());
            }
        }
    }

    /// Panics if an invariant is broken.
    pub(crate) fn check(&self) {
        assert!(self.epoch() >= self.assignment_epoch());
        assert!(!self.members.is_empty() || self.epoch() == self.assignment_epoch());
        assert!(self.members.keys().eq(self.currents.keys()));
        assert!(self.targets.keys().all(|id| self.members.contains_key(id)));
        let mut instances = BTreeSet::new();
        for instance_id in self.members.values().filter_map(|it| P::instance_id(it)) {
            assert!(
                instances.insert(instance_id),
                "{instance_id} has two members"
            );
        }
        let mut owned = 0;
        for (id, current) in self.currents.iter() {
            assert!(self.assignment_epoch() >= current.epoch);
            assert_eq!(
                current.state == MemberState::Unrevoked,
                !current.revoking.is_empty()
            );
            for unit in current.owned() {
                assert!(P::is_free(self, id, unit), "{unit:?} has two owners");
                owned += 1;
            }
        }
        assert_eq!(owned, self.owners.len());
    }
}

fn set<V>(map: &mut SharedMap<Str, Arc<V>>, key: &Str, value: Option<&Arc<V>>) {
    match value {
        Some(value) => map.insert(key.detached(), value.clone()),
        None => map.remove(key),
    };
}
