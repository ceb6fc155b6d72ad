//! What keeps producers and groups away from the source.
//!
//! Ottla has a seal for a topic, which its partitions enforce. Kafka has only ACLs.

use std::collections::BTreeSet;

use client::admin::{ConfigChange, Resource as Configured, ResourceKind};
use client::{Error, Repeat};
use metadata::features::LINKS_VERSION;
use metadata::links::{Fence, LinkedTopic, SEALED_BY};
use protocol::describe_configs_request::DescribeConfigsResource;
use protocol::{
    DescribeAclsRequest, DescribeClusterRequest, DescribeClusterResponse, DescribeConfigsRequest,
    Str,
};
use security::Principal;
use security::acl::{Acl, Operation, Pattern, Permission, Resource, WILDCARD};
use types::{ErrorCode, Mono};

use crate::site::some;
use crate::source::{Client, Connection, failed};

/// A topic with the fence that it has, or is to get.
pub(crate) type Fenced = (Str, LinkedTopic);

fn for_everyone(
    permission: Permission,
    operation: Operation,
    resource: Resource,
    name: &Str,
) -> Acl {
    Acl {
        resource,
        pattern: Pattern::Literal,
        name: name.clone(),
        principal: Principal::EVERYONE,
        host: Str::from_static(WILDCARD),
        operation,
        permission,
    }
}

pub(crate) fn of_topic(topic: &Str) -> Acl {
    for_everyone(Permission::Deny, Operation::Write, Resource::Topic, topic)
}

pub(crate) fn of_group(group: &Str) -> Acl {
    for_everyone(Permission::Deny, Operation::Read, Resource::Group, group)
}

/// The ACLs that a link creates for this fence, and deletes to lift it.
pub(crate) fn acls(topic: &Str, fence: Fence) -> Vec<Acl> {
    let allow = |operation| for_everyone(Permission::Allow, operation, Resource::Topic, topic);
    match fence {
        Fence::Acl => vec![of_topic(topic)],
        Fence::OpeningAcl => vec![
            allow(Operation::Read),
            allow(Operation::DescribeConfigs),
            of_topic(topic),
        ],
        Fence::None | Fence::FoundAcl | Fence::Seal => Vec::new(),
    }
}

/// `None` if the source has no authorizer.
pub(crate) async fn list_acls(client: &mut Client) -> Result<Option<Vec<Acl>>, String> {
    match client.list_acls().await {
        Err(error) if error.code() == Some(ErrorCode::SECURITY_DISABLED) => Ok(None),
        listed => listed.map(Some).map_err(failed("describe the ACLs")),
    }
}

/// The first ACL of a resource ends `allow.everyone.if.no.acl.found` for it.
pub(crate) fn has_acl(acls: &[Acl], resource: Resource, name: &str) -> bool {
    acls.iter()
        .any(|it| it.resource == resource && it.covers(name))
}

pub(crate) async fn can_seal(client: &mut Client) -> Result<bool, String> {
    let versions = client
        .api_versions()
        .await
        .map_err(failed("connect to a broker"))?;
    Ok(versions.supports_feature(LINKS_VERSION))
}

/// Sets the kind of fence for each topic. The inner error says why the source can have none.
pub(crate) async fn choose(
    client: &mut Client,
    topics: &mut [Fenced],
) -> Result<Result<(), String>, String> {
    let mut topics = Vec::from_iter(topics.iter_mut().filter(|(_, it)| !it.terms.is_unfenced));
    if topics.is_empty() || can_seal(client).await? {
        topics.iter_mut().for_each(|(_, it)| it.fence = Fence::Seal);
        return may_seal(client, topics.iter().map(|(name, _)| name)).await;
    }
    let Some(acls) = list_acls(client).await? else {
        let why = "the source has no authorizer, so nothing can keep producers away from it; stop them, and add --unfenced";
        return Ok(Err(why.to_owned()));
    };
    if !may_alter_cluster(client).await? {
        return Ok(Err("the link's user needs Alter on the source cluster, to create the ACL that is the fence".to_owned()));
    }
    let mut open = Vec::new();
    for (name, topic) in topics {
        topic.fence = match has_acl(&acls, Resource::Topic, name) {
            true if acls.binary_search(&of_topic(name)).is_ok() => Fence::FoundAcl,
            true => Fence::Acl,
            false => Fence::OpeningAcl,
        };
        if topic.fence == Fence::OpeningAcl && !topic.terms.allows_everyone {
            open.push(name.clone());
        }
    }
    Ok(match open.is_empty() {
        true => Ok(()),
        false => Err(format!(
            "the source has no ACL for {}. If it has allow.everyone.if.no.acl.found=true, add --allow-everyone, so \
             that readers keep their access. Otherwise only super users can write there, and no fence stops them: \
             add --unfenced",
            some(open)
        )),
    })
}

/// A link that may not set a fence may not lift it either, so it could not even cancel its promotion.
async fn may_seal(
    client: &mut Client,
    topics: impl Iterator<Item = &Str>,
) -> Result<Result<(), String>, String> {
    let change = vec![(
        SEALED_BY.to_owned(),
        ConfigChange::Append("trial".to_owned()),
    )];
    let changes = Vec::from_iter(topics.map(|it| (Configured::topic(it.clone()), change.clone())));
    let failed = failed("alter the settings of a topic");
    for (topic, result) in client
        .alter_configs(&changes, true)
        .await
        .map_err(&failed)?
    {
        match result {
            Err(error) if error.is_retriable() => return Err(failed(error)),
            Err(error) if error.code() == Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => {
                return Ok(Err(format!(
                    "the link's user needs AlterConfigs on {} at the source, to seal it",
                    topic.name
                )));
            }
            Err(error) => {
                return Ok(Err(format!(
                    "the source cannot seal {}: {error}",
                    topic.name
                )));
            }
            Ok(()) => {}
        }
    }
    Ok(Ok(()))
}

async fn may_alter_cluster(client: &mut Client) -> Result<bool, String> {
    let request = |_| DescribeClusterRequest {
        include_cluster_authorized_operations: true,
        ..Default::default()
    };
    let (cluster, check) = (client.cluster(), |it: &DescribeClusterResponse| {
        Error::check(it.error_code, None)
    });
    let response = cluster
        .call_any(Repeat::Always, cluster.deadline(), request, check)
        .await;
    let operations = response
        .map_err(failed("describe the cluster"))?
        .cluster_authorized_operations;
    Ok(operations & (1 << Operation::Alter as i8) != 0)
}

pub(crate) async fn place(client: &mut Client, topics: &[Fenced]) -> Result<(), String> {
    change_seals(client, seals(topics), ConfigChange::Append).await?;
    match all_acls(topics) {
        acls if acls.is_empty() => Ok(()),
        acls => client
            .create_acls(&acls)
            .await
            .map_err(failed("create an ACL")),
    }
}

pub(crate) async fn lift(client: &mut Client, topics: &[Fenced]) -> Result<(), String> {
    change_seals(client, seals(topics), ConfigChange::Subtract).await?;
    match all_acls(topics) {
        acls if acls.is_empty() => Ok(()),
        acls => client
            .delete_acls(&acls)
            .await
            .map_err(failed("delete an ACL")),
    }
}

fn all_acls(topics: &[Fenced]) -> Vec<Acl> {
    topics
        .iter()
        .flat_map(|(name, it)| acls(name, it.fence))
        .collect()
}

fn seals(topics: &[Fenced]) -> Vec<(Str, String)> {
    let sealed = topics.iter().filter(|(_, it)| it.fence == Fence::Seal);
    sealed.map(|(name, it)| (name.clone(), it.seal())).collect()
}

pub(crate) async fn change_seals(
    client: &mut Client,
    seals: Vec<(Str, String)>,
    change: fn(String) -> ConfigChange,
) -> Result<(), String> {
    let change = |(topic, seal)| {
        (
            Configured::topic(topic),
            vec![(SEALED_BY.to_owned(), change(seal))],
        )
    };
    let changes = Vec::from_iter(seals.into_iter().map(change));
    let failed = failed("alter the settings of a topic");
    for (_, result) in client
        .alter_configs(&changes, false)
        .await
        .map_err(&failed)?
    {
        match result {
            // A deleted topic needs no fence.
            Err(error) if error.code() != Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
                return Err(failed(error));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Those of the topics whose fence this very broker knows. A topic that is to have none counts, too.
pub(crate) async fn known_to(
    connection: &Connection,
    topics: &[&Fenced],
    deadline: Mono,
) -> client::Result<BTreeSet<Str>> {
    let with =
        |is_wanted: fn(Fence) -> bool| topics.iter().filter(move |(_, it)| is_wanted(it.fence));
    let mut known = BTreeSet::from_iter(with(|it| it == Fence::None).map(|(name, _)| name.clone()));
    let denied = BTreeSet::from_iter(
        with(|it| !matches!(it, Fence::None | Fence::Seal)).map(|(name, _)| name),
    );
    if !denied.is_empty() {
        let request = |_| DescribeAclsRequest {
            resource_type_filter: Resource::Topic as i8,
            resource_name_filter: None,
            pattern_type_filter: Pattern::Literal as i8,
            principal_filter: Some(Principal::EVERYONE.as_str().into()),
            host_filter: Some(Str::from_static(WILDCARD)),
            operation: Operation::Write as i8,
            permission_type: Permission::Deny as i8,
        };
        let response = connection.call(request, deadline).await?;
        Error::check(response.error_code, response.error_message.as_deref())?;
        let names = response.resources.into_iter().map(|it| it.resource_name);
        known.extend(names.filter(|it| denied.contains(it)));
    }
    let sealed = with(|it| it == Fence::Seal).map(|(name, it)| (name.clone(), it.seal()));
    let sealed = std::collections::BTreeMap::from_iter(sealed);
    if !sealed.is_empty() {
        let resource = |name: &Str| DescribeConfigsResource {
            resource_type: ResourceKind::Topic as i8,
            resource_name: name.clone(),
            configuration_keys: Some(vec![Str::from_static(SEALED_BY)]),
        };
        let request = |_| DescribeConfigsRequest {
            resources: sealed.keys().map(resource).collect(),
            ..Default::default()
        };
        for result in connection.call(request, deadline).await?.results {
            let values = result.configs.iter().filter_map(|it| it.value.as_deref());
            let own = sealed.get(&result.resource_name).map(String::as_str);
            if values
                .flat_map(|it| it.split(','))
                .any(|it| Some(it) == own)
            {
                known.insert(result.resource_name.clone());
            }
        }
    }
    Ok(known)
}
