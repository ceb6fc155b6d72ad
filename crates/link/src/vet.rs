//! The permissions that a step needs at the source. They are checked before it begins.
//!
//! The source says what the link's user may do. To try an operation instead would fill its audit log with refusals.

use std::collections::BTreeSet;

use client::{CoordinatorKind, Error, Repeat};
use metadata::Image;
use metadata::links::{Action, ItemKind, ItemState, Link, Part};
use protocol::metadata_request::MetadataRequestTopic;
use protocol::{
    DescribeClusterRequest, DescribeClusterResponse, DescribeGroupsRequest, MetadataRequest,
    OttlaAlterLinkRequest, Str,
};
use security::acl::{Operation, Permission, Resource};

use crate::lockout::{self, GroupLockouts};
use crate::site::{Site, some};
use crate::source::{Client, Source, failed, is_forbidden};

/// The outer error says why the source gives no answer, and the inner one what the link's user lacks.
pub(crate) type Verdict = Result<Result<(), String>, String>;

pub(crate) async fn step(mut site: Site, request: OttlaAlterLinkRequest) -> Result<(), String> {
    let image = site.host.image();
    let Some(link) = image
        .links()
        .named(&request.name)
        .filter(|_| !request.is_forced)
    else {
        return Ok(());
    };
    site.link = link.id;
    let mut new = Link::clone(link);
    new.definition = link
        .definition
        .clone()
        .with(&request.settings)
        .unwrap_or(new.definition);
    let action = Action::try_from(request.action)?;
    let begins_to_forward = action == Action::Alter
        && new.definition.forwards
        && !link.definition.forwards
        && !link.has_failed_over;
    let returning = image.links().items_of(link.id, ItemKind::Group);
    let returning = Vec::from_iter(
        returning
            .filter(|(_, it)| *it == ItemState::Moved)
            .map(|(name, _)| name),
    );
    let returns = action == Action::Abandon
        && !returning.is_empty()
        && image
            .topics_of_link(link.id)
            .all(|(_, it)| !it.phase.is_switched());
    if !begins_to_forward && !returns && action != Action::MoveGroups {
        return Ok(());
    }
    let mut source = Source::default();
    let client = source.open(&site, &new, client::Topics::None).await?;
    if returns {
        return may_commit(client, &image, link, &returning).await?;
    }
    if begins_to_forward {
        let copies = image
            .topics_of_link(link.id)
            .filter(|(_, it)| !it.phase.is_switched() && !it.is_gone);
        let names = Vec::from_iter(copies.map(|(it, _)| it.name.clone()));
        let closed = lacking(client, &names, Operation::Write).await?;
        if !closed.is_empty() {
            return Err(format!(
                "the link's user needs Write on {} at the source, to forward the records of producers",
                some(closed)
            ));
        }
    }
    may_lock_out_groups(client, &new).await?
}

fn has(operations: i32, operation: Operation) -> bool {
    operations & (1 << operation as i8) != 0
}

/// Those of the topics on which the link's user lacks this permission.
async fn lacking(
    client: &mut Client,
    topics: &[Str],
    operation: Operation,
) -> Result<Vec<Str>, String> {
    if topics.is_empty() {
        return Ok(Vec::new());
    }
    let topic = |name: &Str| MetadataRequestTopic {
        name: Some(name.clone()),
        ..Default::default()
    };
    let request = |_| MetadataRequest {
        topics: Some(topics.iter().map(topic).collect()),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    let cluster = client.cluster();
    let response = cluster
        .call_any(Repeat::Always, cluster.deadline(), request, |_| Ok(()))
        .await;
    let topics = response
        .map_err(failed("describe topics"))?
        .topics
        .into_iter();
    let lacking =
        topics.filter(|it| it.error_code == 0 && !has(it.topic_authorized_operations, operation));
    Ok(lacking.filter_map(|it| it.name).collect())
}

/// A link that may not set a lockout may not lift it either, so it could not even cancel its promotion.
pub(crate) async fn may_seal(client: &mut Client, topics: &[Str]) -> Verdict {
    let closed = lacking(client, topics, Operation::AlterConfigs).await?;
    Ok(match closed.is_empty() {
        true => Ok(()),
        false => Err(format!(
            "the link's user needs AlterConfigs on {} at the source, to seal it",
            some(closed)
        )),
    })
}

pub(crate) async fn may_alter_cluster(client: &mut Client) -> Result<bool, String> {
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
    let response = response.map_err(failed("describe the cluster"))?;
    Ok(has(
        response.cluster_authorized_operations,
        Operation::Alter,
    ))
}

pub(crate) async fn may_lock_out_groups(client: &mut Client, link: &Link) -> Verdict {
    let definition = &link.definition;
    if definition.leaves_groups_unfenced
        || !definition.copies(Part::Groups)
        || may_alter_cluster(client).await?
    {
        return Ok(Ok(()));
    }
    Ok(match GroupLockouts::of(client).await {
        Ok(GroupLockouts::Acls(acls)) if acls.iter().all(|it| it.resource != Resource::Group) => {
            Ok(())
        }
        _ => Err(format!(
            "the link's user needs Alter on the source cluster, to lock out each group that moves; give it that permission, or let groups move without a lockout with {}",
            text::escape::command!("ottla link forward {} --unfenced", link.name)
        )),
    })
}

async fn may_commit(client: &mut Client, image: &Image, link: &Link, groups: &[&Str]) -> Verdict {
    let has_acl = |group| image.links().has_item(link.id, ItemKind::GroupAcl, group);
    let acls = match groups.iter().any(|it| has_acl(it)) {
        true => lockout::list_acls(client).await?.unwrap_or_default(),
        false => Vec::new(),
    };
    let allowing = |operation| {
        (acls.iter()).filter(move |it| {
            it.permission == Permission::Allow
                && [operation, Operation::All].contains(&it.operation)
        })
    };
    let admins = allowing(Operation::Alter).filter(|it| it.resource == Resource::Cluster);
    let admins = BTreeSet::from_iter(admins.map(|it| &it.principal));
    let mut closed: Vec<&Str> = Vec::new();
    for group in groups {
        // The lockout denies Read to the link, too. So look at a group beside it, and at the rules of those who can set one.
        let may = match has_acl(group) {
            true => {
                let mut rules = allowing(Operation::Read)
                    .filter(|it| it.resource == Resource::Group && it.covers(group));
                rules.any(|it| admins.contains(&it.principal))
                    || may_read(client, &format!("{group}~").into()).await?
            }
            false => may_read(client, group).await?,
        };
        closed.extend((!may).then_some(*group));
    }
    Ok(match closed.is_empty() {
        true => Ok(()),
        false => Err(format!(
            "the link's user needs Read on the group {} at the source, to carry its offsets back; with --force, the group goes back without them, and reads again what it has read here",
            some(closed)
        )),
    })
}

async fn may_read(client: &mut Client, group: &Str) -> Result<bool, String> {
    let request = DescribeGroupsRequest {
        groups: vec![group.clone()],
        include_authorized_operations: true,
    };
    let cluster = client.cluster();
    let deadline = cluster.deadline();
    let asked = async {
        let connection = cluster
            .coordinator(CoordinatorKind::Group, group, client::Lane::Main, deadline)
            .await?;
        // Later versions name no operations for a group that is missing, or has another protocol.
        let version = connection.version::<DescribeGroupsRequest>(3, 5)?;
        let response = connection.send(&request, version)?.answer(deadline).await?;
        let described = response.groups.into_iter().next().unwrap_or_default();
        Error::check(described.error_code, None).map(|()| described.authorized_operations)
    };
    match asked.await {
        Ok(operations) => Ok(has(operations, Operation::Read)),
        Err(error) if is_forbidden(&error) => Ok(false),
        Err(error) => Err(failed("describe a group")(error)),
    }
}
