//! Decides as Kafka's StandardAuthorizer does (KIP-801). The first of these that applies decides:
//!
//! 1. A super user is allowed.
//! 2. A rule denies.
//! 3. A rule allows.
//! 4. The resource has no rule at all, and `allow.everyone.if.no.acl.found` allows.
//! 5. The client is refused.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use crate::Principal;
use crate::acl::{Acl, Operation, Pattern, Permission, WILDCARD};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authorizer {
    pub super_users: BTreeSet<Principal>,
    pub allow_everyone_if_no_acl_found: bool,
}

/// Who wants to do what.
#[derive(Clone, Copy, Debug)]
pub struct Action<'a> {
    pub principal: &'a Principal,
    pub address: IpAddr,
    pub operation: Operation,
}

/// What has decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict<'a> {
    SuperUser,
    Rule(&'a Acl),
    Unprotected,
    NoRule,
}

impl Verdict<'_> {
    #[must_use]
    pub fn allows(self) -> bool {
        match self {
            Verdict::SuperUser | Verdict::Unprotected => true,
            Verdict::Rule(acl) => acl.permission == Permission::Allow,
            Verdict::NoRule => false,
        }
    }
}

impl fmt::Display for Verdict<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Verdict::SuperUser => f.write_str("the principal is in super.users"),
            Verdict::Rule(acl) => acl.fmt(f),
            Verdict::Unprotected => {
                f.write_str("the resource has no rule, and allow.everyone.if.no.acl.found is true")
            }
            Verdict::NoRule => f.write_str("no rule allows it"),
        }
    }
}

impl Authorizer {
    /// `super_users` are separated by semicolons, because the names in certificates have commas.
    ///
    /// # Errors
    /// One of them is not a principal.
    pub fn new(
        super_users: &str,
        allow_everyone_if_no_acl_found: bool,
    ) -> Result<Authorizer, String> {
        let names = super_users
            .split(';')
            .map(str::trim)
            .filter(|it| !it.is_empty());
        Ok(Authorizer {
            super_users: names.map(Principal::parse).collect::<Result<_, _>>()?,
            allow_everyone_if_no_acl_found,
        })
    }

    /// Decides about one resource. `acls` are the rules that cover it.
    /// Those of other principals only show that it is protected, so one of them is enough.
    pub fn decide<'a>(
        &self,
        action: Action<'_>,
        acls: impl IntoIterator<Item = &'a Acl>,
    ) -> Verdict<'a> {
        if self.super_users.contains(action.principal) {
            return Verdict::SuperUser;
        }
        let (mut allowing, mut is_protected) = (None, false);
        for acl in acls {
            is_protected = true;
            if action.meets(acl) {
                if acl.permission == Permission::Deny {
                    return Verdict::Rule(acl);
                }
                allowing = allowing.or(Some(acl));
            }
        }
        match allowing {
            Some(acl) => Verdict::Rule(acl),
            None if self.allow_everyone_if_no_acl_found && !is_protected => Verdict::Unprotected,
            None => Verdict::NoRule,
        }
    }

    /// Whether the action is allowed on at least one resource of a type (KIP-679). `acls` are the
    /// rules of that type. Those of other principals only show whether the name `*` has a rule.
    pub fn allows_any<'a>(
        &self,
        action: Action<'_>,
        acls: impl IntoIterator<Item = &'a Acl>,
    ) -> bool {
        if self.super_users.contains(action.principal) {
            return true;
        }
        let is_wildcard = |acl: &Acl| acl.pattern == Pattern::Literal && acl.name == WILDCARD;
        let mut are_all_protected = !self.allow_everyone_if_no_acl_found;
        let (denying, allowing): (Vec<&Acl>, Vec<&Acl>) = (acls.into_iter())
            .inspect(|acl| are_all_protected |= is_wildcard(acl))
            .filter(|acl| action.meets(acl))
            .partition(|acl| acl.permission == Permission::Deny);
        let cancels = |deny: &Acl, allow: &Acl| {
            let is_as_wide = deny.pattern == Pattern::Prefixed || allow.pattern == Pattern::Literal;
            is_wildcard(deny) || (is_as_wide && !is_wildcard(allow) && deny.covers(&allow.name))
        };
        !are_all_protected
            || allowing
                .iter()
                .any(|allow| !denying.iter().any(|deny| cancels(deny, allow)))
    }
}

impl Action<'_> {
    fn meets(&self, acl: &Acl) -> bool {
        use Operation::*;
        // Whoever may use a resource may see it. A denial implies nothing.
        let is_implied = acl.permission == Permission::Allow
            && matches!(
                (self.operation, acl.operation),
                (Describe, Read | Write | Delete | Alter) | (DescribeConfigs, AlterConfigs)
            );
        (acl.operation == All || acl.operation == self.operation || is_implied)
            && (acl.principal == *self.principal || acl.principal == Principal::EVERYONE)
            && (acl.host == WILDCARD || is_in_network(self.address, &acl.host) == Some(true))
    }
}

/// `network` is an address, with or without `/bits`. Returns `None` if it is neither.
#[must_use]
pub fn is_in_network(address: IpAddr, network: &str) -> Option<bool> {
    let as_bits = |address: IpAddr| match address.to_canonical() {
        IpAddr::V4(it) => (u128::from(it.to_bits()), 32u32),
        IpAddr::V6(it) => (it.to_bits(), 128),
    };
    let (first, prefix) = match network.split_once('/') {
        Some((first, prefix)) => (first, Some(prefix.parse().ok()?)),
        None => (network, None),
    };
    let ((first, width), (address, own_width)) = (as_bits(first.parse().ok()?), as_bits(address));
    let ignored = width.checked_sub(prefix.unwrap_or(width))?;
    Some(width == own_width && (first ^ address).unbounded_shr(ignored) == 0)
}
