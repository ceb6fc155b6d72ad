//! No principal does what its rules forbid (A1), or is refused what they allow (A2, A3).
//!
//! Each committed change of a password or a rule makes a new policy. A node may lag, so an answer is
//! right if some policy explains it that is not older than what the node had shown before the request.
//! The oldest such policy is what the node has shown from then on. A new process must have all that
//! was committed before it.
//!
//! The policies come from the records on the disks. No code of the authorizer decides here.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use protocol::MetadataRecord;
use security::acl::{Acl, Operation, Pattern, Permission, Resource};
use types::{BrokerId, Uuid};

use super::{Judge, about};

/// What a user tries.
#[derive(Clone, Copy, Debug)]
pub enum Deed {
    /// It logs in with this password.
    LogIn(&'static str),
    /// It sends a request that needs this right.
    Use(Operation, Resource, &'static str),
}

/// The passwords and rules at one offset of the metadata log.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    /// By user. In the simulator, a password is its own salt.
    salts: BTreeMap<String, Bytes>,
    rules: BTreeMap<Uuid, Acl>,
}

impl Policy {
    /// All rules.
    #[must_use]
    pub fn rules(&self) -> BTreeSet<&Acl> {
        self.rules.values().collect()
    }

    /// Whether `user` may do it.
    #[must_use]
    pub fn permits(&self, user: &str, deed: Deed) -> bool {
        match deed {
            Deed::LogIn(password) => self.salts.get(user).is_some_and(|salt| salt == password),
            Deed::Use(operation, resource, name) => self.grants(user, operation, resource, name),
        }
    }

    fn grants(&self, user: &str, operation: Operation, resource: Resource, name: &str) -> bool {
        let has = |permission, operation| {
            self.rules.values().any(|it| {
                let covers = match it.pattern {
                    Pattern::Literal => [name, "*"].contains(&&*it.name),
                    Pattern::Prefixed => name.starts_with(&*it.name),
                };
                covers
                    && (it.permission, it.resource) == (permission, resource)
                    && [operation, Operation::All].contains(&it.operation)
                    && [user, "*"].contains(&it.principal.name())
            })
        };
        let allows = |operation| has(Permission::Allow, operation);
        let is_implied = operation == Operation::Describe
            && (allows(Operation::Read) || allows(Operation::Write));
        (allows(operation) || is_implied) && !has(Permission::Deny, operation)
    }
}

/// What is known of a node at some moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shown {
    /// How many of its processes have ended.
    pub stops: u32,
    /// The index of the oldest policy that it may have.
    policy: usize,
}

/// All policies, and how far each node is.
#[derive(Debug)]
pub struct Policies {
    all: Vec<Policy>,
    shown: BTreeMap<BrokerId, Shown>,
    /// By the number of a record: what the nodes had shown when it was sent.
    records: Vec<BTreeMap<BrokerId, Shown>>,
    /// By the number of a record: whether it was read, or else refused.
    fates: BTreeMap<usize, bool>,
}

impl Default for Policies {
    fn default() -> Policies {
        Policies {
            all: vec![Policy::default()],
            shown: BTreeMap::new(),
            records: Vec::new(),
            fates: BTreeMap::new(),
        }
    }
}

impl Policies {
    /// Takes the next committed record.
    pub fn commit(&mut self, record: &MetadataRecord) {
        let mut next = self.newest().clone();
        match record {
            MetadataRecord::AccessControlEntryRecord(it) => next
                .rules
                .extend(Acl::from_record(it).map(|acl| (it.id, acl))),
            MetadataRecord::RemoveAccessControlEntryRecord(it) => drop(next.rules.remove(&it.id)),
            MetadataRecord::UserScramCredentialRecord(it) => {
                drop(next.salts.insert(it.name.to_string(), it.salt.clone()))
            }
            MetadataRecord::RemoveUserScramCredentialRecord(it) => {
                drop(next.salts.remove(&*it.name))
            }
            _ => return,
        }
        self.all.push(next);
    }

    /// The last committed policy.
    #[must_use]
    pub fn newest(&self) -> &Policy {
        &self.all[self.all.len() - 1]
    }

    /// The process of a node has ended.
    pub fn stopped(&mut self, node: BrokerId) {
        let shown = self.shown.entry(node).or_default();
        (shown.stops, shown.policy) = (shown.stops + 1, self.all.len() - 1);
    }

    /// Call it before a request is sent.
    #[must_use]
    pub fn shown(&self, node: BrokerId) -> Shown {
        self.shown.get(&node).copied().unwrap_or_default()
    }

    /// A node has allowed or refused a deed.
    pub fn decided(
        &mut self,
        (node, before): (BrokerId, Shown),
        user: &str,
        deed: Deed,
        is_allowed: bool,
        judge: &mut Judge,
    ) {
        let _about = about::user(user);
        let holds = self.explain(node, before, |it| it.permits(user, deed) == is_allowed);
        let (invariant, verb) = if is_allowed {
            ("A1", "allows")
        } else {
            ("A2", "refuses")
        };
        judge.check(invariant, holds, || {
            format!(
                "node {} {verb} {user} to {deed:?}, {}",
                node.0,
                self.against(before)
            )
        });
    }

    /// A node has listed its rules.
    pub fn listed(&mut self, (node, before): (BrokerId, Shown), rules: &[Acl], judge: &mut Judge) {
        let _about = about::node(node);
        let set = rules.iter().collect();
        let holds = self.explain(node, before, |it| it.rules() == set);
        judge.check("A3", holds, || {
            format!(
                "node {} lists {:?}, {}",
                node.0,
                texts(&set),
                self.against(before)
            )
        });
    }

    /// The number for a record that is sent now.
    pub fn new_record(&mut self) -> usize {
        self.records.push(self.shown.clone());
        self.records.len() - 1
    }

    /// What a node had shown before a record was sent. A fetch that gets the record needs its right
    /// at least then, however long it has waited.
    #[must_use]
    pub fn shown_before(&self, record: usize, node: BrokerId) -> Shown {
        self.records[record].get(&node).copied().unwrap_or_default()
    }

    /// A record was read, or else its writer was refused.
    pub fn met(&mut self, record: usize, is_read: bool, judge: &mut Judge) {
        judge.check(
            "A1",
            *self.fates.entry(record).or_insert(is_read) == is_read,
            || format!("record {record} is in the log, although its writer was refused"),
        );
    }

    fn explain(&mut self, node: BrokerId, before: Shown, fits: impl Fn(&Policy) -> bool) -> bool {
        let found = (before.policy..self.all.len()).find(|index| fits(&self.all[*index]));
        let shown = self.shown.entry(node).or_default();
        shown.policy = shown.policy.max(found.unwrap_or(0));
        found.is_some()
    }

    fn against(&self, before: Shown) -> String {
        let policy = &self.all[before.policy];
        format!(
            "against the passwords {:?} with the rules {:?}, and against {} later policies",
            policy.salts,
            texts(&policy.rules()),
            self.all.len() - 1 - before.policy
        )
    }
}

fn texts(rules: &BTreeSet<&Acl>) -> Vec<String> {
    rules.iter().map(ToString::to_string).collect()
}
