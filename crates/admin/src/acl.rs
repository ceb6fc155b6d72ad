//! Lists, creates and evaluates ACLs.

use std::net::{IpAddr, Ipv4Addr};

use anyhow::{Error, Result};
use clap::Args;
use client::Admin;
use client::admin::ConfigEntry;
use env_tokio::TokioEnv;
use security::Principal;
use security::acl::{Acl, CLUSTER, Operation, Pattern, Permission, Resource, WILDCARD};
use security::authorizer::{Action, Authorizer, is_in_network};

use crate::exit::Failure;
use crate::output::rows;

const SETTINGS: [&str; 2] = ["super.users", "allow.everyone.if.no.acl.found"];

/// Allow or deny operations. A rule that denies wins over all that allow.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla acl create shop write,create 'topic:shop-*'
  ottla acl create alice read topic:orders group:billing
  ottla acl create '*' all topic:payments --deny --host 10.1.0.0/16

Needs: Alter on the cluster
Replaces: kafka-acls.sh --add")]
pub struct Create {
    /// A user, or * for everybody.
    #[arg(value_parser = principal)]
    pub principal: Principal,
    /// Such as read,write. Others: create, delete, alter, describe, describe-configs, alter-configs, all.
    #[arg(value_parser = operations)]
    pub operations: Operations,
    /// topic:NAME, group:NAME, transactional-id:NAME or cluster. A * at the end stands for any rest.
    #[arg(required = true, value_parser = target)]
    pub resources: Vec<Target>,
    /// Deny instead of allowing.
    #[arg(long)]
    pub deny: bool,
    /// Only for clients from this address or network.
    #[arg(long, default_value = WILDCARD, value_parser = host)]
    pub host: String,
}

/// Say whether a principal may do something, and which rule decides.
///
/// The exit code is 0 if it may, else 1.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla acl check alice read topic:orders

Needs: Describe and DescribeConfigs on the cluster")]
pub struct Check {
    /// A user.
    #[arg(value_parser = principal)]
    pub principal: Principal,
    /// Such as read.
    pub operation: Operation,
    /// topic:NAME, group:NAME, transactional-id:NAME or cluster.
    #[arg(value_parser = target)]
    pub resource: Target,
    /// The address of the client, if rules depend on it.
    #[arg(long)]
    pub host: Option<IpAddr>,
}

rows! {
    /// An ACL.
    struct Rule {
        /// `Allow` or `Deny`.
        permission: String => "PERMISSION",
        /// Whom the rule is for.
        principal: String => "PRINCIPAL",
        /// What is allowed or denied.
        operation: String => "OPERATION",
        /// The type of the resource.
        resource: String => "RESOURCE",
        /// The name of the resource, its prefix, or `*`.
        name: String => "NAME",
        /// `Literal` or `Prefixed`.
        pattern: String => "PATTERN",
        /// The address or network of the client, or `*`.
        host: String => "HOST",
    }
    /// What the authorizer decides.
    struct Decision {
        /// Whether the operation is allowed.
        allowed: bool,
        /// The rule or the setting that decides.
        reason: String,
    }
}

pub async fn list(admin: &mut Admin<TokioEnv>) -> Result<Vec<Acl>, Failure> {
    admin
        .list_acls()
        .await
        .map_err(|error| Failure::client("listing ACLs", &error))
}

impl Create {
    pub fn acls(&self) -> Result<Vec<Acl>> {
        let mut acls = Vec::new();
        for Target(resource, pattern, name) in &self.resources {
            if name != WILDCARD && name.contains(WILDCARD) {
                return Err(Failure::usage(format!(
                    "{name}: a * can stand only at the end of a name"
                ))
                .into());
            }
            if *resource == Resource::Topic && name.contains(',') {
                return Err(Failure::usage(format!(
                    "{name}: write topic:A topic:B for several topics"
                ))
                .into());
            }
            for operation in &self.operations.0 {
                if *operation != Operation::All {
                    check_fit(*operation, *resource)?;
                }
                acls.push(Acl {
                    resource: *resource,
                    pattern: *pattern,
                    name: name.into(),
                    principal: self.principal.clone(),
                    host: (&self.host).into(),
                    operation: *operation,
                    permission: if self.deny {
                        Permission::Deny
                    } else {
                        Permission::Allow
                    },
                });
            }
        }
        Ok(acls)
    }
}

pub async fn create(admin: &mut Admin<TokioEnv>, args: &Create) -> Result<Vec<Acl>> {
    let acls = args.acls()?;
    admin
        .create_acls(&acls)
        .await
        .map_err(|error| Failure::client("creating ACLs", &error))?;
    Ok(acls)
}

pub async fn decide(admin: &mut Admin<TokioEnv>, args: &Check) -> Result<Decision> {
    let Target(resource, pattern, name) = &args.resource;
    check_fit(args.operation, *resource)?;
    if *pattern == Pattern::Prefixed || name == WILDCARD {
        return Err(Failure::usage("name one resource, without *").into());
    }
    let mut acls = list(admin).await?;
    // As in Kafka, these two rights on the cluster are enough, whatever the rules of the topic say.
    let asks_cluster = *resource == Resource::Topic
        && matches!(args.operation, Operation::Create | Operation::Delete);
    acls.retain(|acl| {
        (acl.resource == *resource && acl.covers(name))
            || (asks_cluster && acl.resource == Resource::Cluster)
    });
    let needs_host = |acl: &&Acl| {
        acl.host != WILDCARD && [&args.principal, &Principal::EVERYONE].contains(&&acl.principal)
    };
    if let (None, Some(acl)) = (args.host, acls.iter().find(needs_host)) {
        return Err(
            Failure::usage(format!("a rule depends on the client's address: {acl}"))
                .next("add `--host ADDRESS`")
                .into(),
        );
    }
    let action = Action {
        principal: &args.principal,
        address: args.host.unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
        operation: args.operation,
    };
    let authorizer = authorizer(admin).await?;
    let decide =
        |resource| authorizer.decide(action, acls.iter().filter(|it| it.resource == resource));
    let verdict = match decide(Resource::Cluster) {
        verdict if asks_cluster && verdict.allows() => verdict,
        _ => decide(*resource),
    };
    Ok(Decision {
        allowed: verdict.allows(),
        reason: verdict.to_string(),
    })
}

/// Whether a resource without any rule may be open to everybody. That is also so if the sender cannot find out.
pub async fn may_allow_everyone(admin: &mut Admin<TokioEnv>) -> bool {
    let Ok(entries) = settings(admin).await else {
        return true;
    };
    let is_true = |it: &str| it.trim().eq_ignore_ascii_case("true");
    let mut own = entries.iter().filter(|it| it.name == SETTINGS[1]);
    own.any(|it| it.is_sensitive || it.value.as_deref().is_some_and(is_true))
}

/// The settings of one broker's authorizer.
async fn settings(admin: &mut Admin<TokioEnv>) -> Result<Vec<ConfigEntry>> {
    let failed = |error| Failure::client("reading the settings of the authorizer", &error);
    let brokers = admin.describe_cluster(false).await.map_err(failed)?.brokers;
    let first: Vec<_> = brokers
        .iter()
        .take(1)
        .map(|(node, _)| client::admin::Resource::broker(node.id))
        .collect();
    let keys = SETTINGS.map(Into::into);
    let mut entries = Vec::new();
    for (_, described) in admin
        .describe_configs(&first, Some(&keys), false, false)
        .await
        .map_err(failed)?
    {
        entries.extend(described.map_err(failed)?);
    }
    Ok(entries)
}

async fn authorizer(admin: &mut Admin<TokioEnv>) -> Result<Authorizer> {
    let entries = settings(admin).await?;
    if let Some(hidden) = entries.iter().find(|it| it.is_sensitive) {
        tracing::warn!(
            target: "ottla::commands::acl",
            "the broker does not tell {}, so this answer leaves it out",
            hidden.name
        );
    }
    let [super_users, allows_everyone] = SETTINGS.map(|key| {
        entries
            .iter()
            .find(|it| it.name == key)
            .and_then(|it| it.value.as_deref())
            .unwrap_or_default()
    });
    Authorizer::new(
        super_users,
        allows_everyone.trim().eq_ignore_ascii_case("true"),
    )
    .map_err(Error::msg)
}

fn check_fit(operation: Operation, resource: Resource) -> Result<(), Failure> {
    if resource.operations().contains(&operation) {
        return Ok(());
    }
    let all: Vec<_> = resource
        .operations()
        .iter()
        .map(Operation::to_string)
        .collect();
    Err(
        Failure::usage(format!("a {resource} has no operation {operation}"))
            .next(format!("use one of {}", all.join(", "))),
    )
}

pub fn rules(acls: &[Acl]) -> Vec<Rule> {
    let rule = |acl: &Acl| Rule {
        permission: acl.permission.to_string(),
        principal: acl.principal.to_string(),
        operation: acl.operation.to_string(),
        resource: acl.resource.to_string(),
        name: acl.name.to_string(),
        pattern: acl.pattern.to_string(),
        host: acl.host.to_string(),
    };
    acls.iter().map(rule).collect()
}

#[derive(Clone, Debug)]
pub struct Operations(pub Vec<Operation>);

pub fn operations(text: &str) -> Result<Operations, String> {
    text.split(',')
        .map(str::parse)
        .collect::<Result<_, _>>()
        .map(Operations)
}

#[derive(Clone, Debug, PartialEq)]
pub struct Target(pub Resource, pub Pattern, pub String);

pub fn target(text: &str) -> Result<Target, String> {
    let (resource, name) = match text.split_once(':') {
        Some((resource, name)) if !name.is_empty() => (resource.parse()?, name),
        None if text.parse() == Ok(Resource::Cluster) => (Resource::Cluster, CLUSTER),
        _ => return Err("write TYPE:NAME, such as topic:orders, or `cluster`".to_owned()),
    };
    Ok(match name.strip_suffix(WILDCARD) {
        None | Some("") => Target(resource, Pattern::Literal, name.to_owned()),
        Some(prefix) => Target(resource, Pattern::Prefixed, prefix.to_owned()),
    })
}

/// Every client is a `User`. A rule for another type would never apply.
pub fn principal(text: &str) -> Result<Principal, String> {
    let typed = text
        .split_once(':')
        .filter(|(kind, _)| kind.eq_ignore_ascii_case("User"));
    match typed.map_or(text, |(_, name)| name) {
        "" => Err("write the name of a user".to_owned()),
        _ if typed.is_none() && text.contains(':') && target(text).is_ok() => Err("this is a resource, and the principal comes first; `ottla acl list --on RESOURCE` needs none".to_owned()),
        name => Ok(Principal::user(name)),
    }
}

pub fn host(text: &str) -> Result<String, String> {
    match text == WILDCARD || is_in_network(Ipv4Addr::UNSPECIFIED.into(), text).is_some() {
        true => Ok(text.to_owned()),
        false => Err("write an IP address, or a network such as 10.1.0.0/16".to_owned()),
    }
}
