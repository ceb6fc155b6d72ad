//! Checks the offsets of groups without members, which only one client changes: a list of them has exactly what was
//! committed and cannot have expired (G19), and nothing that was deleted (G20).

use std::collections::{BTreeMap, BTreeSet};

use client::{CommittedOffset, TopicPartition};

use super::{Judge, about};

/// The offsets of a group, by partition. No two commits have the same offset.
pub(crate) type Offsets = BTreeMap<TopicPartition, CommittedOffset>;

#[derive(Debug, Default)]
struct Account {
    confirmed: Offsets,
    /// The result of a change that was not confirmed. Such a request can arrive at any later time.
    pending: Option<Offsets>,
    /// The offsets whose deletion was confirmed.
    deleted: BTreeSet<i64>,
}

/// By the id of the group.
#[derive(Debug, Default)]
pub(crate) struct Accounts(BTreeMap<String, Account>);

impl Accounts {
    /// Begins a group that nobody has used. Returns its id.
    pub fn open(&mut self, prefix: &str) -> String {
        let id = format!("{prefix}-{}", self.0.len());
        self.0.insert(id.clone(), Account::default());
        id
    }

    pub fn all(&self) -> Vec<String> {
        self.0.keys().cloned().collect()
    }

    /// A request is about to be sent. The last one must have been confirmed.
    pub fn changing(&mut self, group: &str, change: impl FnOnce(&mut Offsets)) {
        let account = self.0.get_mut(group).expect("it was opened");
        change(account.pending.insert(account.confirmed.clone()));
    }

    pub fn confirmed(&mut self, group: &str) {
        let account = self.0.get_mut(group).expect("it was opened");
        let new = account.pending.take().expect("a change has begun");
        let old = std::mem::replace(&mut account.confirmed, new);
        let gone = (old.iter()).filter(|(at, _)| !account.confirmed.contains_key(at));
        account.deleted.extend(gone.map(|(_, it)| it.offset.0));
    }

    /// The current coordinator has listed the offsets of the group.
    pub fn listed(
        &self,
        group: &str,
        found: &Offsets,
        may_have_expired: impl Fn(i64) -> bool,
        judge: &mut Judge,
    ) {
        let (_about, account) = (about::group(group), &self.0[group]);
        let is_deleted = |it: &&CommittedOffset| account.deleted.contains(&it.offset.0);
        let revived = found.values().find(is_deleted);
        if !account.deleted.is_empty() {
            judge.check("G20", revived.is_none(), || {
                format!("group {group} has {revived:?}, whose deletion was confirmed")
            });
        }
        let fits = |all: &Offsets| {
            let is_due = |(at, it): &(&TopicPartition, &CommittedOffset)| {
                found.contains_key(at) || !may_have_expired(it.offset.0)
            };
            all.iter().filter(is_due).eq(found)
        };
        let is_possible = fits(&account.confirmed) || account.pending.as_ref().is_some_and(fits);
        judge.check("G19", is_possible, || {
            let (confirmed, pending) = (&account.confirmed, &account.pending);
            format!("group {group} has {found:?}; confirmed is {confirmed:?}, and unanswered is {pending:?}")
        });
    }
}

#[cfg(test)]
mod tests {
    use types::Offset;

    use super::*;

    fn at(index: i32) -> TopicPartition {
        TopicPartition::new("t", index)
    }

    fn offsets(pairs: &[(i32, i64)]) -> Offsets {
        let one = |(index, offset): &(i32, i64)| {
            (at(*index), CommittedOffset::new(Offset(*offset), None))
        };
        pairs.iter().map(one).collect()
    }

    #[test]
    fn a_change_is_whole_and_a_deletion_stays() {
        let mut accounts = Accounts::default();
        let group = accounts.open("g");
        accounts.changing(&group, |it| *it = offsets(&[(0, 1), (1, 2)]));
        accounts.confirmed(&group);
        accounts.changing(&group, |it| drop(it.remove(&at(0))));
        accounts.confirmed(&group);
        accounts.changing(&group, |it| *it = offsets(&[(0, 3), (1, 4)]));
        for (found, expected) in [
            (&[(1, 2)][..], None),
            (&[(0, 3), (1, 4)], None),
            (&[(0, 3), (1, 2)], Some("G19")),
            (&[], Some("G19")),
            (&[(1, 4)], None),
            (&[(0, 3)], Some("G19")),
            (&[(0, 1), (1, 2)], Some("G20")),
        ] {
            let mut judge = Judge::default();
            accounts.listed(&group, &offsets(found), |it| it == 3, &mut judge);
            assert_eq!(
                judge.violation.map(|it| it.invariant),
                expected,
                "{found:?}"
            );
        }
    }
}
