//! The rights of the sender of one request.
//!
//! A node that starts has old ACLs or none. Until it is ready, only super users have rights.

use std::fmt::Display;
use std::sync::Arc;

use env::Env;
use metadata::{Image, TopicImage};
use protocol::ApiKey;
use security::Principal;
use security::acl::CLUSTER;
use security::authorizer::{Action, Verdict};
use types::{ErrorCode, Uuid};

use super::{
    Alter, AlterConfigs, Cluster, ClusterAction, Create, Delete, Guard, Identity, Need, Operation,
    Resource, Topic,
};
use crate::cluster::ClusterView;
use crate::guard::rejections::Reason;

/// How much of a resource's name is logged.
const LOGGED_BYTES_MAX: usize = 256;

#[derive(Clone)]
pub(crate) struct Access {
    api: ApiKey,
    needs: &'static [Need],
    /// `None` for an anonymous client without an authorizer: there is nothing to check or to audit.
    subject: Option<Subject>,
}

#[derive(Clone)]
struct Subject {
    identity: Arc<Identity>,
    guard: Arc<Guard>,
    /// `None` while the node starts.
    image: Option<Arc<Image>>,
}

impl Access {
    pub fn new<E: Env>(
        guard: &Arc<Guard>,
        cluster: &ClusterView<E>,
        identity: &Arc<Identity>,
        api: ApiKey,
        needs: &'static [Need],
    ) -> Access {
        let matters = guard.authorizer.is_some() || identity.principal != Principal::ANONYMOUS;
        let subject = matters.then(|| Subject {
            identity: identity.clone(),
            guard: guard.clone(),
            image: guard.image_if_ready(cluster),
        });
        Access {
            api,
            needs,
            subject,
        }
    }

    /// Whether `identity` may act as a node of the cluster.
    pub fn is_of_node<E: Env>(
        guard: &Arc<Guard>,
        cluster: &ClusterView<E>,
        identity: &Arc<Identity>,
    ) -> bool {
        Access::new(
            guard,
            cluster,
            identity,
            ApiKey::API_VERSIONS,
            &[(ClusterAction, Cluster)],
        )
        .allows_cluster(ClusterAction)
    }

    /// The rights as they are now, for a request that has waited.
    pub fn renewed<E: Env>(&self, guard: &Arc<Guard>, cluster: &ClusterView<E>) -> Access {
        match &self.subject {
            Some(it) => Access::new(guard, cluster, &it.identity, self.api, self.needs),
            None => self.clone(),
        }
    }

    /// The rights by the ACLs of another image.
    pub fn under(&self, image: &Arc<Image>) -> Access {
        let mut access = self.clone();
        if let Some(Subject {
            image: Some(own), ..
        }) = &mut access.subject
        {
            *own = image.clone();
        }
        access
    }

    /// For what the client has asked for. Refusals and administration go to the audit log.
    pub fn check(
        &self,
        operation: Operation,
        resource: Resource,
        name: &str,
    ) -> Result<(), ErrorCode> {
        let Some(subject) = self.subject_for(operation, resource) else {
            return Ok(());
        };
        let verdict = subject.decide(operation, resource, name);
        let name = &name[..name.floor_char_boundary(LOGGED_BYTES_MAX)];
        if verdict.allows() {
            if matches!(operation, Create | Delete | Alter | AlterConfigs) {
                self.audit_some(format_args!("{operation} {resource} {name}"));
            }
            return Ok(());
        }
        let Subject {
            guard, identity, ..
        } = subject;
        let _ = guard.rejections.count(Reason::Unauthorized);
        guard
            .audit
            .refused(identity, self.api, (operation, resource), name, verdict);
        Err(resource.refusal())
    }

    pub fn check_cluster(&self, operation: Operation) -> Result<(), ErrorCode> {
        self.check(operation, Cluster, CLUSTER)
    }

    /// As [`Access::check`] for a topic, but the same right on the cluster is enough.
    pub fn check_cluster_or_topic(
        &self,
        operation: Operation,
        name: &str,
    ) -> Result<(), ErrorCode> {
        if self.allows_cluster(operation) {
            self.audit_some(format_args!(
                "{operation} {Topic} {name:.LOGGED_BYTES_MAX$}"
            ));
            return Ok(());
        }
        self.check(operation, Topic, name)
    }

    /// For what is only left out of an answer. It logs nothing.
    pub fn allows(&self, operation: Operation, resource: Resource, name: &str) -> bool {
        (self.subject_for(operation, resource))
            .is_none_or(|it| it.decide(operation, resource, name).allows())
    }

    pub fn allows_cluster(&self, operation: Operation) -> bool {
        self.allows(operation, Cluster, CLUSTER)
    }

    /// Whether the client has the right on at least one resource of the type.
    pub fn allows_any(&self, operation: Operation, resource: Resource) -> bool {
        self.subject_for(operation, resource).is_none_or(|it| {
            match (&it.guard.authorizer, &it.image) {
                (Some(authorizer), Some(image)) => {
                    let acls = image
                        .security()
                        .acls
                        .deciding_any(&it.identity.principal, resource);
                    authorizer.allows_any(it.action(operation), acls)
                }
                // No rule counts, so all names are alike.
                _ => it.decide(operation, resource, "").allows(),
            }
        })
    }

    /// Finds a topic. A client without the right does not learn whether it exists.
    pub fn topic<'a>(
        &self,
        operation: Operation,
        image: &'a Image,
        name: &str,
    ) -> Result<&'a Arc<TopicImage>, ErrorCode> {
        self.check(operation, Topic, name)?;
        image
            .topic(name)
            .ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    }

    pub fn topic_by_id<'a>(
        &self,
        operation: Operation,
        image: &'a Image,
        id: Uuid,
    ) -> Result<&'a Arc<TopicImage>, ErrorCode> {
        let topic = image.topic_by_id(id).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
        self.check(operation, Topic, &topic.name).map(|()| topic)
    }

    /// The field `authorized_operations` (KIP-430).
    pub fn operations(&self, is_asked: bool, resource: Resource, name: &str) -> i32 {
        if !is_asked {
            return i32::MIN;
        }
        let is_allowed = |operation| {
            self.subject
                .as_ref()
                .is_none_or(|it| it.decide(operation, resource, name).allows())
        };
        let allowed = resource.operations().iter().filter(|it| is_allowed(**it));
        allowed.fold(0, |bits, operation| bits | 1 << *operation as i8)
    }

    pub fn cluster_operations(&self, is_asked: bool) -> i32 {
        match is_asked && !self.allows_cluster(super::Describe) {
            true => 0,
            false => self.operations(is_asked, Cluster, CLUSTER),
        }
    }

    /// As [`Access::audit`] for what ordinary users can ask for. They must not be able to fill the disk.
    pub fn audit_some(&self, change: impl Display) {
        if let Some(it) = &self.subject {
            it.guard
                .audit
                .allowed(&it.identity, self.api, &change, true);
        }
    }

    /// Logs a change that the client has asked for, and has the right to make.
    pub fn audit(&self, change: impl Display) {
        if let Some(it) = &self.subject {
            it.guard
                .audit
                .allowed(&it.identity, self.api, &change, false);
        }
    }

    fn subject_for(&self, operation: Operation, resource: Resource) -> Option<&Subject> {
        debug_assert!(
            self.needs.contains(&(operation, resource)),
            "{} has not stated {operation} on {resource}",
            self.api
        );
        self.subject.as_ref()
    }
}

impl Subject {
    fn action(&self, operation: Operation) -> Action<'_> {
        Action {
            principal: &self.identity.principal,
            address: self.identity.address,
            operation,
        }
    }

    fn decide<'a>(
        &'a self,
        operation: Operation,
        resource: Resource,
        name: &'a str,
    ) -> Verdict<'a> {
        match (&self.guard.authorizer, &self.image) {
            (None, _) => Verdict::Unprotected,
            (Some(it), Some(image)) => it.decide(
                self.action(operation),
                image
                    .security()
                    .acls
                    .deciding(&self.identity.principal, resource, name),
            ),
            (Some(it), None) if it.super_users.contains(&self.identity.principal) => {
                Verdict::SuperUser
            }
            (Some(_), None) => Verdict::NoRule,
        }
    }
}

/// The result of [`Access::topic`], if the topic has this partition.
pub(crate) fn with_partition(
    topic: Result<&Arc<TopicImage>, ErrorCode>,
    index: i32,
) -> Result<&Arc<TopicImage>, ErrorCode> {
    match topic?.partitions.contains_key(&index) {
        true => topic,
        false => Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
    }
}
