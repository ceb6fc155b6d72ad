//! Proves that the user sees all topics and groups. A broker leaves the others out of its lists, without an error.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use admin::exit::{Exit, Failure};
use admin::output::{printable, some};
use anyhow::{Result, bail};
use client::admin::ResourceKind;
use client::{Admin, Error, Repeat};
use env_tokio::TokioEnv;
use metadata::names;
use protocol::{ListConfigResourcesRequest, ListConfigResourcesResponse, Str};
use security::acl::{Acl, Pattern, Resource, WILDCARD};
use types::ErrorCode;

/// Ends a name that no ACL is likely to mention.
const ANY_NAME: &str = "ottla-backup-probe";

/// Fails unless each topic that the backup `wants` is among the `visible` ones.
pub(super) async fn check_topics(
    admin: &mut Admin<TokioEnv>,
    visible: &[client::Topic],
    wants: impl Fn(&str) -> bool,
) -> Result<()> {
    let next = "give it Read and DescribeConfigs on `topic:*`, or name the topics with `--topic`";
    let refuse = |what: String| {
        Failure::new(Exit::NotAuthorised, format!("no backup was made: {what}")).next(next)
    };
    let failed = |error| Failure::client("looking for topics that this user cannot see", &error);
    let all = all_topics(admin).await.map_err(failed)?;
    let is_exact = all.is_some();
    let mut names = match all {
        Some(names) => names,
        None => match acls(admin).await {
            Err(error) if is_forbidden(&error) => bail!(
                refuse("this user cannot find out whether it sees all topics".to_owned())
                    .next("give it Describe and DescribeConfigs on the cluster, or name the topics with `--topic`")
            ),
            acls => samples(&acls.map_err(failed)?),
        },
    };
    let visible = BTreeSet::from_iter(visible.iter().map(|it| &it.name));
    names.retain(|it| !visible.contains(it) && !names::is_internal(it) && wants(it));
    let hidden = hidden(admin, &names).await.map_err(failed)?;
    if hidden.is_empty() {
        return Ok(());
    }
    let hidden = Vec::from_iter(
        hidden
            .iter()
            .map(|it| printable(&it.replace(ANY_NAME, "*"))),
    );
    bail!(refuse(match is_exact {
        true => format!("this user may not describe the topics {}", some(&hidden)),
        false => format!(
            "this user would not see topics with the names {}",
            some(&hidden)
        ),
    }))
}

/// With Describe on the cluster, brokers list all groups. The list of ACLs needs the same right, and says so.
pub(super) async fn check_groups(admin: &mut Admin<TokioEnv>) -> Result<()> {
    match acls(admin).await {
        Err(error) if is_forbidden(&error) => {
            let what = "no backup was made: this user cannot find out whether it sees all groups";
            let next = "give it Describe on the cluster, or add `--skip groups`";
            bail!(Failure::new(Exit::NotAuthorised, what).next(next))
        }
        Err(error) => bail!(Failure::client("reading the ACLs", &error)),
        Ok(_) => Ok(()),
    }
}

/// Whether the user may not describe this topic, and the topic may exist.
pub(super) async fn is_hidden(admin: &mut Admin<TokioEnv>, topic: &str) -> client::Result<bool> {
    let name = Str::from(topic);
    if hidden(admin, std::slice::from_ref(&name)).await?.is_empty() {
        return Ok(false);
    }
    Ok((all_topics(admin).await?).is_none_or(|all| all.contains(&name)))
}

/// The ACLs. A cluster without an authorizer has none.
pub(super) async fn acls(admin: &mut Admin<TokioEnv>) -> client::Result<Vec<Acl>> {
    match admin.list_acls().await {
        Err(error) if error.code() == Some(ErrorCode::SECURITY_DISABLED) => Ok(Vec::new()),
        acls => acls,
    }
}

/// The names of all topics, or of all groups that have settings, whatever the user's rights on them are. That needs
/// DescribeConfigs on the cluster. `None` before Kafka 4.1.
pub(super) async fn names_of(
    admin: &mut Admin<TokioEnv>,
    kind: ResourceKind,
) -> client::Result<Option<Vec<Str>>> {
    let knows_kinds = AtomicBool::new(false);
    let request = |version| {
        knows_kinds.store(version > 0, Ordering::Relaxed);
        ListConfigResourcesRequest {
            resource_types: Vec::from_iter((version > 0).then_some(kind as i8)),
        }
    };
    let check = |it: &ListConfigResourcesResponse| Error::check(it.error_code, None);
    let cluster = admin.cluster();
    let deadline = cluster.deadline();
    let listed = match (cluster.call_any(Repeat::Always, deadline, request, check)).await {
        Err(Error::Unsupported { .. }) => return Ok(None),
        listed => listed?.config_resources,
    };
    let names = listed.into_iter().map(|it| it.resource_name);
    Ok(knows_kinds.into_inner().then(|| names.collect()))
}

async fn all_topics(admin: &mut Admin<TokioEnv>) -> client::Result<Option<Vec<Str>>> {
    match names_of(admin, ResourceKind::Topic).await {
        Err(error) if is_forbidden(&error) => Ok(None),
        names => names,
    }
}

/// A name for each set of rules that can apply to a topic. Whoever may describe these names may describe all.
fn samples(acls: &[Acl]) -> Vec<Str> {
    let rules = acls.iter().filter(|it| it.resource == Resource::Topic);
    let samples = rules.map(|it| match it.pattern {
        Pattern::Literal if it.name == WILDCARD => ANY_NAME.to_owned(),
        Pattern::Literal => it.name.to_string(),
        Pattern::Prefixed => format!("{}{ANY_NAME}", it.name),
    });
    let samples = BTreeSet::from_iter(samples.chain([ANY_NAME.to_owned()]));
    let valid = samples.into_iter().filter(|it| names::check(it).is_ok());
    valid.map(Str::from).collect()
}

/// The names that the user may not describe. A broker checks that right before it looks for the topic.
async fn hidden(admin: &mut Admin<TokioEnv>, names: &[Str]) -> client::Result<Vec<Str>> {
    let mut hidden = Vec::new();
    for some in names.chunks(1000) {
        for (name, topic) in admin.describe_topics(some).await? {
            if topic.is_err_and(|it| it.code() == Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED)) {
                hidden.push(name);
            }
        }
    }
    Ok(hidden)
}

fn is_forbidden(error: &Error) -> bool {
    error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED)
}
