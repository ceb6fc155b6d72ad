//! Gives each step of a coordinator to its specification, and compares each load with the state that the
//! writer of the log had.

use std::collections::BTreeMap;
use std::fmt::Debug;

use group::{GroupCoordinator, Request};
use partition::Replica;
use protocol::Str;
use refinement::groups::{Groups, Logged};
use refinement::transactions::Transactions;
use state_machine::Step;
use txn::{Transaction, TransactionCoordinator};
use types::{BrokerId, LeaderEpoch, NextOffset, Offset, TopicPartition};

use super::{Inner, METADATA};
use crate::oracles::{Judge, about};

/// The state of a coordinator after each of its writes, and its node, by the end and the epoch of that write.
#[derive(Debug)]
struct States<T>(BTreeMap<(TopicPartition, NextOffset, LeaderEpoch), (BrokerId, T)>);

impl<T> Default for States<T> {
    fn default() -> Self {
        States(BTreeMap::new())
    }
}

impl<T> States<T> {
    fn wrote(&mut self, replica: &Replica, state: T) {
        let key = (
            replica.partition(),
            replica.log_end(),
            replica.leader_epoch(),
        );
        self.0.insert(key, (replica.config().me, state));
    }

    /// A sole replica keeps its epoch after it has lost unsynced writes, and a marker can take their place.
    fn opened(&mut self, replica: &Replica) {
        let (at, end, me) = (replica.partition(), replica.log_end(), replica.config().me);
        let later =
            (at, NextOffset(end.0 + 1), LeaderEpoch(0))..(at, NextOffset(i64::MAX), LeaderEpoch(0));
        self.0.extract_if(later, |_, it| it.0 == me).for_each(drop);
    }

    /// The state after the last batch of the log, if a coordinator was active then.
    fn loaded(&self, replica: &Replica) -> Option<&T> {
        let end = replica.log_end();
        let epoch = replica.epochs().epoch_at(Offset(end.0 - 1))?;
        self.0
            .get(&(replica.partition(), end, epoch))
            .map(|it| &it.1)
    }
}

#[derive(Debug, Default)]
pub(super) struct Written {
    groups: States<Logged>,
    transactions: States<BTreeMap<Str, Transaction>>,
}

impl Written {
    pub fn opened(&mut self, replica: &Replica) {
        self.groups.opened(replica);
        self.transactions.opened(replica);
    }
}

impl Inner {
    pub(super) fn judge_groups(
        &mut self,
        spec: &mut Groups,
        replica: &Replica,
        step: &Step<'_, GroupCoordinator>,
        has_own_disk: bool,
    ) {
        let breach = spec.stepped(step).err();
        for (id, is_late) in [("G17", false), ("G18", true)] {
            let found = breach.as_ref().filter(|it| it.is_late == is_late);
            let _about = found.map(|it| about::group(&it.subject));
            self.judge.check(id, found.is_none(), || {
                found
                    .map(|it| format!("group {}: {it}", it.subject))
                    .unwrap_or_default()
            });
        }
        match step {
            _ if !has_own_disk => {}
            Step::Loaded(core) => {
                self.forward.loaded(replica.config().me);
                let is_whole = self.is_whole(replica.partition());
                if let Some(due) = self
                    .coordinators
                    .groups
                    .loaded(replica)
                    .filter(|_| is_whole)
                {
                    compare("G14", about::group, due, core.groups(), &mut self.judge);
                }
            }
            // Only a request about several groups gets no proof, and only explorers send those.
            Step::Asked(_, Request::OffsetFetchGroup(it))
                if it.require_stable
                    && self
                        .scenario
                        .as_ref()
                        .is_some_and(|it| it.explorers.is_empty()) =>
            {
                let _about = about::group(&it.group_id);
                self.judge.check("G6", it.needs_proof, || {
                    format!("the stable offsets of group {} need no commit, so a replaced coordinator would give old ones", it.group_id)
                });
            }
            Step::Asked(..) => {}
            Step::Decided { decision, .. } if decision.records.is_empty() => {}
            Step::Decided { .. } | Step::Marked(..) => {
                self.check_commits(replica, spec.logged());
                (self.coordinators.groups).wrote(replica, spec.logged().clone());
            }
        }
    }

    pub(super) fn judge_transactions(
        &mut self,
        spec: &mut Transactions,
        replica: &Replica,
        step: &Step<'_, TransactionCoordinator>,
        has_own_disk: bool,
    ) {
        let breach = spec.stepped(step).err();
        for (id, is_late) in [("T9", false), ("T14", true)] {
            let found = breach.as_ref().filter(|it| it.is_late == is_late);
            let _about = found.map(|it| about::transaction(&it.subject));
            self.judge.check(id, found.is_none(), || {
                found
                    .map(|it| format!("transactional id {}: {it}", it.subject))
                    .unwrap_or_default()
            });
        }
        match step {
            Step::Loaded(core) if has_own_disk => {
                let is_whole = self.is_whole(replica.partition());
                if let Some(due) = self
                    .coordinators
                    .transactions
                    .loaded(replica)
                    .filter(|_| is_whole)
                {
                    compare(
                        "T15",
                        about::transaction,
                        due,
                        core.transactions(),
                        &mut self.judge,
                    );
                }
            }
            Step::Decided { core, decision, .. }
                if has_own_disk && !decision.records.is_empty() =>
            {
                self.coordinators
                    .transactions
                    .wrote(replica, core.transactions().clone());
            }
            _ => {}
        }
    }

    /// After a loss, compaction may have replaced a record by one that is gone, and epochs can be used again.
    pub(crate) fn is_whole(&mut self, at: TopicPartition) -> bool {
        !(self.harmed(at).any || self.ledger.has_lost(&at) || self.ledger.has_lost(&METADATA))
    }
}

fn compare<T: Debug + PartialEq>(
    id: &'static str,
    about: fn(&str) -> about::Guard,
    due: &BTreeMap<Str, T>,
    loaded: &BTreeMap<Str, T>,
    judge: &mut Judge,
) {
    let mut names = due.keys().chain(loaded.keys());
    let other = names.find(|name| due.get(*name) != loaded.get(*name));
    let _about = other.map(|name| about(name));
    judge.check(id, other.is_none(), || {
        let name = other.cloned().unwrap_or_default();
        format!(
            "a coordinator loads {name} as {:?}, but the writer of its log had {:?}",
            loaded.get(&name),
            due.get(&name)
        )
    });
}
