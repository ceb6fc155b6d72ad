//! The ACLs with which a link locks clients out of a source, and how to tell them from an operator's.
//!
//! A lockout denies everybody Write on a topic, or Read on a group. An operator can have the same rule. So a link adds a
//! *label*: a rule for a user that does not exist, with the id of the link in its name. The label stays with the lockout
//! when the link is deleted, and every other link can read it.

use std::collections::BTreeSet;

use protocol::Str;
use security::Principal;
use security::acl::{Acl, Operation, Pattern, Permission, Resource, WILDCARD};
use types::Uuid;

const LABEL_PREFIX: &str = "User:ottla-link-";

/// The rule that keeps clients away from a topic or a group.
#[must_use]
pub fn denial(resource: Resource, name: &Str) -> Acl {
    Acl {
        resource,
        pattern: Pattern::Literal,
        name: name.clone(),
        principal: Principal::EVERYONE,
        host: Str::from_static(WILDCARD),
        operation: match resource {
            Resource::Group => Operation::Read,
            _ => Operation::Write,
        },
        permission: Permission::Deny,
    }
}

/// All rules of one lockout. With `keeps_open`, two more let everybody read a topic that had no ACL.
#[must_use]
pub fn rules(link: Uuid, resource: Resource, name: &Str, keeps_open: bool) -> Vec<Acl> {
    let denial = denial(resource, name);
    let label = Acl {
        principal: Principal::user(&format!("ottla-link-{link}")),
        operation: match keeps_open {
            true => Operation::DescribeConfigs,
            false => Operation::Describe,
        },
        ..denial.clone()
    };
    let opening = [Operation::Read, Operation::DescribeConfigs].map(|operation| Acl {
        operation,
        permission: Permission::Allow,
        ..denial.clone()
    });
    let opening = opening.into_iter().filter(|_| keeps_open);
    [label].into_iter().chain(opening).chain([denial]).collect()
}

/// If this rule is a label: its link, and all rules of its lockout.
#[must_use]
pub fn labelled(acl: &Acl) -> Option<(Uuid, Vec<Acl>)> {
    let link = acl.principal.as_str().strip_prefix(LABEL_PREFIX)?;
    let link = link.parse().ok()?;
    let keeps_open = acl.operation == Operation::DescribeConfigs;
    let rules = rules(link, acl.resource, &acl.name, keeps_open);
    rules.contains(acl).then_some((link, rules))
}

/// The rules that operators have made, sorted.
#[must_use]
pub fn without_lockouts(acls: &[Acl]) -> Vec<Acl> {
    let lockouts = BTreeSet::from_iter(acls.iter().filter_map(labelled).flat_map(|it| it.1));
    let own = BTreeSet::from_iter(acls.iter().filter(|it| !lockouts.contains(*it)));
    own.into_iter().cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_label_makes_a_rule_a_lockout() {
        let frozen = denial(Resource::Topic, &"frozen".into());
        let mut acls = vec![frozen.clone()];
        acls.extend(rules(Uuid([1; 16]), Resource::Topic, &"open".into(), true));
        acls.extend(rules(
            Uuid([2; 16]),
            Resource::Group,
            &"frozen".into(),
            false,
        ));
        assert_eq!(without_lockouts(&acls), [frozen]);
    }
}
