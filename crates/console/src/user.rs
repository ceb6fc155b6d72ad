//! Applies the cluster's ACLs to what the console gets from other services than the brokers, and to what it offers.

use std::net::IpAddr;
use std::sync::Arc;

use broker_tokio::Monitor;
use metadata::Image;
use security::Principal;
use security::acl::{Acl, CLUSTER, Operation, Resource, WILDCARD};
use security::authorizer::Action;

/// The sender of one call.
#[derive(Clone)]
pub(crate) struct User {
    pub principal: Principal,
    pub address: IpAddr,
    pub monitor: Arc<dyn Monitor>,
}

impl User {
    pub fn may(&self, operation: Operation, resource: Resource, name: &str) -> bool {
        let authorizer = self.monitor.config().security.authorizer.as_ref();
        (self.monitor.image().security().acls).allow(
            authorizer,
            self.action(operation),
            resource,
            name,
        )
    }

    /// Whether there is any name for which the user has this right.
    pub fn may_any(&self, operation: Operation, resource: Resource) -> bool {
        let image = self.monitor.image();
        let rules = image
            .security()
            .acls
            .deciding_any(&self.principal, resource);
        let authorizer = self.monitor.config().security.authorizer.as_ref();
        authorizer.is_none_or(|it| it.allows_any(self.action(operation), rules))
    }

    /// Then the brokers can decide otherwise than [`User::may`], because they see the node's address.
    pub fn has_rule_with_address(&self) -> bool {
        has_rule_with_address(&self.monitor.image(), &self.principal)
    }

    /// Warnings about a change of the rules, for effects that the rules themselves do not name. The user has Alter
    /// on the cluster.
    pub fn side_effects(&self, added: &[Acl], removed: &[Acl]) -> Vec<String> {
        let Some(authorizer) = &self.monitor.config().security.authorizer else {
            return Vec::new();
        };
        let image = self.monitor.image();
        let before = || image.security().acls.iter().map(|(_, acl)| acl);
        let after = || before().filter(|it| !removed.contains(it)).chain(added);
        let mut warnings = Vec::new();
        let of_cluster =
            after().filter(|it| it.resource == Resource::Cluster && it.covers(CLUSTER));
        if !authorizer
            .decide(self.action(Operation::Alter), of_cluster)
            .allows()
        {
            warnings.push(
                "you lose the permission Alter on the cluster, so you cannot undo this".to_owned(),
            );
        }
        if authorizer.allow_everyone_if_no_acl_found {
            const WHY: &str = "because `allow.everyone.if.no.acl.found` is true";
            let protects =
                |rule: &Acl, it: &Acl| it.resource == rule.resource && it.covers(&rule.name);
            if removed
                .iter()
                .any(|rule| !after().any(|it| protects(rule, it)))
            {
                warnings.push(format!(
                    "this is the last rule of its resource, which is then open to everybody, {WHY}"
                ));
            }
            if added
                .iter()
                .any(|rule| !before().any(|it| protects(rule, it)))
            {
                warnings.push(format!("this resource is open to everybody, {WHY}. Its first rule shuts out all who have none"));
            }
        }
        warnings
    }

    fn action(&self, operation: Operation) -> Action<'_> {
        Action {
            principal: &self.principal,
            address: self.address,
            operation,
        }
    }
}

pub(crate) fn has_rule_with_address(image: &Image, principal: &Principal) -> bool {
    image.security().acls.iter().any(|(_, acl)| {
        acl.host != WILDCARD
            && (acl.principal == *principal || acl.principal == Principal::EVERYONE)
    })
}
