//! What keeps producers and groups away from the source.
//!
//! Ottla has a seal for a topic and for a group. Kafka has only ACLs, which `metadata::links::lockouts` describes.

use std::collections::{BTreeMap, BTreeSet};

use client::Error;
use client::admin::{ConfigChange, Resource as Configured, ResourceKind};
use metadata::links::{ItemKind, LEVEL, Link, LinkedTopic, Lockout, SEALED_BY, lockouts};
use protocol::describe_configs_request::DescribeConfigsResource;
use protocol::{DescribeAclsRequest, DescribeConfigsRequest, Str};
use security::Principal;
use security::acl::{Acl, Operation, Pattern, Permission, Resource, WILDCARD};
use types::{ErrorCode, Mono, Uuid};

use crate::site::some;
use crate::source::{self, Client, Connection, failed};
use crate::vet;

/// A topic with the lockout that it has, or is to get.
pub(crate) type LockedTopic = (Str, LinkedTopic);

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

/// Sets the kind of lockout for each topic. The inner error says why the source can have none.
pub(crate) async fn choose(
    client: &mut Client,
    topics: &mut [LockedTopic],
) -> Result<Result<(), String>, String> {
    let mut topics = Vec::from_iter(topics.iter_mut().filter(|(_, it)| !it.terms.is_unfenced));
    if topics.is_empty() || source::level(client).await? > 0 {
        topics
            .iter_mut()
            .for_each(|(_, it)| it.lockout = Lockout::Seal);
        let names = Vec::from_iter(topics.iter().map(|(name, _)| name.clone()));
        return vet::may_seal(client, &names).await;
    }
    let Some(acls) = list_acls(client).await? else {
        let why = "the source has no authorizer, so nothing can keep producers away from it; stop them, and add --unfenced";
        return Ok(Err(why.to_owned()));
    };
    if !vet::may_alter_cluster(client).await? {
        return Ok(Err("the link's user needs Alter on the source cluster, to create the ACL that is the lockout".to_owned()));
    }
    // An attempt that was interrupted can have left its rules.
    let own = BTreeSet::from_iter(rules_of(topics[0].1.link, &acls).flatten());
    let others = Vec::from_iter(acls.iter().filter(|it| !own.contains(*it)).cloned());
    let mut open = Vec::new();
    for (name, topic) in topics {
        let is_denied = (others.binary_search(&lockouts::denial(Resource::Topic, name))).is_ok();
        topic.lockout = match has_acl(&others, Resource::Topic, name) {
            true if is_denied => Lockout::FoundAcl,
            true => Lockout::Acl,
            false => Lockout::OpeningAcl,
        };
        if topic.lockout == Lockout::OpeningAcl && !topic.terms.allows_everyone {
            open.push(name.clone());
        }
    }
    Ok(match open.is_empty() {
        true => Ok(()),
        false => Err(format!(
            "the source has no ACL for {}. If it has allow.everyone.if.no.acl.found=true, add --allow-everyone, so \
             that readers keep their access. Otherwise only super users can write there, and no lockout stops them: \
             add --unfenced",
            some(open)
        )),
    })
}

/// The rules of each lockout that this link has at the source.
fn rules_of(link: Uuid, acls: &[Acl]) -> impl Iterator<Item = Vec<Acl>> {
    let labelled = acls.iter().filter_map(lockouts::labelled);
    labelled.filter_map(move |(owner, rules)| (owner == link).then_some(rules))
}

/// The ACLs that a link creates for the lockout of a topic.
pub(crate) fn acls(name: &Str, topic: &LinkedTopic) -> Vec<Acl> {
    match topic.lockout {
        Lockout::Acl | Lockout::OpeningAcl => lockouts::rules(
            topic.link,
            Resource::Topic,
            name,
            topic.lockout == Lockout::OpeningAcl,
        ),
        Lockout::None | Lockout::FoundAcl | Lockout::Seal => Vec::new(),
    }
}

pub(crate) async fn place(client: &mut Client, topics: &[LockedTopic]) -> Result<(), String> {
    let sealed = topics.iter().filter(|(_, it)| it.lockout == Lockout::Seal);
    let seals = sealed.map(|(name, it)| (Configured::topic(name.clone()), it.seal()));
    change_seals(client, seals.collect(), ConfigChange::Append).await?;
    create(
        client,
        topics
            .iter()
            .flat_map(|(name, it)| acls(name, it))
            .collect(),
    )
    .await
}

/// Lifts what any attempt of the link has set for these topics. It changes nothing if there is nothing.
pub(crate) async fn lift(
    client: &mut Client,
    link: &Link,
    topics: &[LockedTopic],
) -> Result<(), String> {
    if topics.is_empty() {
        return Ok(());
    }
    if source::level(client).await? == 0 {
        let names = BTreeSet::from_iter(topics.iter().map(|(name, _)| name));
        let listed = list_acls(client).await?.unwrap_or_default();
        let own = rules_of(link.id, &listed)
            .flatten()
            .filter(|it| it.resource == Resource::Topic && names.contains(&it.name));
        let known = topics.iter().flat_map(|(name, it)| acls(name, it));
        return delete(client, own.chain(known).collect()).await;
    }
    let resources = Vec::from_iter(
        topics
            .iter()
            .map(|(name, _)| Configured::topic(name.clone())),
    );
    let (keys, prefix) = ([Str::from_static(SEALED_BY)], format!("{}:", link.id));
    let described = client
        .describe_configs(&resources, Some(&keys), false, false)
        .await;
    let mut seals = BTreeMap::<Str, BTreeSet<String>>::new();
    for (topic, entries) in described.map_err(failed("describe the settings of topics"))? {
        let values = entries
            .iter()
            .flatten()
            .filter_map(|it| it.value.as_deref());
        let own = values
            .flat_map(|it| it.split(','))
            .filter(|it| it.starts_with(&prefix));
        seals.insert(topic.name, own.map(str::to_owned).collect());
    }
    // The broker that has answered can lag.
    for (name, topic) in topics.iter().filter(|(_, it)| it.lockout == Lockout::Seal) {
        seals.entry(name.clone()).or_default().insert(topic.seal());
    }
    let seals = seals.into_iter().filter(|(_, it)| !it.is_empty());
    let seals = seals.map(|(name, it)| (Configured::topic(name), Vec::from_iter(it).join(",")));
    change_seals(client, seals.collect(), ConfigChange::Subtract).await
}

/// What the source offers to keep the members of a group away.
pub(crate) enum GroupLockouts {
    Seals,
    /// With the rules that the source has. Without an authorizer, it has none.
    Acls(Vec<Acl>),
}

impl GroupLockouts {
    pub async fn of(client: &mut Client) -> Result<GroupLockouts, String> {
        Ok(match source::level(client).await? >= LEVEL {
            true => GroupLockouts::Seals,
            false => GroupLockouts::Acls(list_acls(client).await?.unwrap_or_default()),
        })
    }

    /// A group without ACLs gets no lockout, because that would end `allow.everyone.if.no.acl.found` for the link, too.
    /// Nor does one that an operator has locked out.
    pub fn kind(&self, group: &Str) -> Option<ItemKind> {
        let GroupLockouts::Acls(acls) = self else {
            return Some(ItemKind::GroupSeal);
        };
        let denial = lockouts::denial(Resource::Group, group);
        let is_locked =
            acls.contains(&denial) && lockouts::without_lockouts(acls).contains(&denial);
        (has_acl(acls, Resource::Group, group) && !is_locked).then_some(ItemKind::GroupAcl)
    }
}

/// A group, and the kind of item that stands for its lockout.
pub(crate) type LockedGroup = (Str, ItemKind);

fn group_parts(link: &Link, groups: &[LockedGroup]) -> (Vec<(Configured, String)>, Vec<Acl>) {
    let with = |kind| {
        groups
            .iter()
            .filter(move |(_, it)| *it == kind)
            .map(|(name, _)| name)
    };
    let seal = |name: &Str| {
        (
            Configured {
                kind: ResourceKind::Group,
                name: name.clone(),
            },
            link.seal(),
        )
    };
    let rules = with(ItemKind::GroupAcl)
        .flat_map(|it| lockouts::rules(link.id, Resource::Group, it, false));
    (
        with(ItemKind::GroupSeal).map(seal).collect(),
        rules.collect(),
    )
}

pub(crate) async fn place_for_groups(
    client: &mut Client,
    link: &Link,
    groups: &[LockedGroup],
) -> Result<(), String> {
    let (seals, rules) = group_parts(link, groups);
    change_seals(client, seals, ConfigChange::Append).await?;
    create(client, rules).await
}

pub(crate) async fn lift_for_groups(
    client: &mut Client,
    link: &Link,
    groups: &[LockedGroup],
) -> Result<(), String> {
    let (seals, rules) = group_parts(link, groups);
    change_seals(client, seals, ConfigChange::Subtract).await?;
    delete(client, rules.into_iter().collect()).await
}

async fn create(client: &mut Client, rules: Vec<Acl>) -> Result<(), String> {
    match rules.is_empty() {
        true => Ok(()),
        false => (client.create_acls(&rules).await).map_err(failed("create an ACL")),
    }
}

/// The labels go last, so that no rule of a lockout ever looks like an operator's.
async fn delete(client: &mut Client, rules: BTreeSet<Acl>) -> Result<(), String> {
    let (labels, rest): (Vec<_>, Vec<_>) = rules
        .into_iter()
        .partition(|it| lockouts::labelled(it).is_some());
    for rules in [rest, labels].iter().filter(|it| !it.is_empty()) {
        (client.delete_acls(rules).await).map_err(failed("delete an ACL"))?;
    }
    Ok(())
}

pub(crate) async fn change_seals(
    client: &mut Client,
    seals: Vec<(Configured, String)>,
    change: fn(String) -> ConfigChange,
) -> Result<(), String> {
    let change = |(resource, seal)| (resource, vec![(SEALED_BY.to_owned(), change(seal))]);
    let changes = Vec::from_iter(seals.into_iter().map(change));
    let failed = failed("change a seal");
    for (_, result) in client
        .alter_configs(&changes, false)
        .await
        .map_err(&failed)?
    {
        match result {
            // A deleted topic needs no lockout.
            Err(error) if error.code() != Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
                return Err(failed(error));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Those of the topics whose lockout this very broker knows. A topic that is to have none counts, too.
pub(crate) async fn known_to(
    connection: &Connection,
    topics: &[&LockedTopic],
    deadline: Mono,
) -> client::Result<BTreeSet<Str>> {
    let with =
        |is_wanted: fn(Lockout) -> bool| topics.iter().filter(move |(_, it)| is_wanted(it.lockout));
    let mut known =
        BTreeSet::from_iter(with(|it| it == Lockout::None).map(|(name, _)| name.clone()));
    let denied = BTreeSet::from_iter(
        with(|it| !matches!(it, Lockout::None | Lockout::Seal)).map(|(name, _)| name),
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
    let sealed = with(|it| it == Lockout::Seal).map(|(name, it)| (name.clone(), it.seal()));
    let sealed = BTreeMap::from_iter(sealed);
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
